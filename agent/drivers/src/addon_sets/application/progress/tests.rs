use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::*;
use crate::addon_sets::application::hooks::Found;

const TIMEOUT_S: u32 = 60;

fn object(api: &str, kind: &str, name: &str) -> Value {
    json!({"apiVersion": api, "kind": kind, "metadata": {"name": name, "namespace": "shop"}})
}

fn hook(kind: &str, name: &str, events: &str, weight: &str, policy: Option<&str>) -> Value {
    let mut hook = object(if kind == "Job" { "batch/v1" } else { "v1" }, kind, name);
    hook["metadata"]["annotations"] =
        json!({"helm.sh/hook": events, "helm.sh/hook-weight": weight, "helm.sh/hook-delete-policy": policy});
    hook
}

fn chart() -> Vec<Value> {
    vec![
        object("apps/v1", "Deployment", "web"),
        hook("Job", "smoke", "post-install, post-upgrade", "0", Some("hook-succeeded,hook-failed")),
        hook("Job", "migrate", "pre-upgrade", "1", None),
        hook("Job", "seed", "pre-install", "x", None),
        hook("ServiceAccount", "hooks", "pre-install,pre-upgrade", "-5", Some("hook-succeeded")),
        hook("Secret", "key", "pre-install,pre-upgrade", "0", None),
        object("batch/v1", "Job", "index"),
        object("apiextensions.k8s.io/v1", "CustomResourceDefinition", "crd"),
    ]
}

/// The intent `intent`, which sets the bundle and version `number`.
fn ordered(intent: u8, number: u8) -> Ordered {
    let version = format!("{number}.0.0").parse().unwrap();
    Ordered { intent: Digest([intent; 32]), bundle: Digest([number; 32]), version, timeout_s: TIMEOUT_S }
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    None,
    PodsNeverReady,
    NoVersionIsReady,
    /// An init container waits until the post hook has been created.
    PodsNeedHook,
    PodsStayInInit,
    ObjectInvalid,
    ImagesMissing,
    Hook(&'static str, Found),
}

/// A cluster in which every version has the objects of [`chart`]. Faults are those of the ordered version.
#[derive(Default)]
struct Cluster {
    stored: String,
    /// The objects of hooks, with their marks.
    hooks: BTreeMap<String, String>,
    log: Vec<String>,
    now: u64,
    /// The node dies after every step for the first time, before it has stored the result.
    dies: bool,
    died_after: Vec<(String, Step)>,
}

impl Cluster {
    fn take(&mut self, outline: &Outline, step: &Step, version: &str, fault: Fault) -> Seen {
        let name = |number: &usize| outline.items[*number].object.name().to_owned();
        let names = |all: &[usize]| Vec::from_iter(all.iter().map(name)).join("+");
        let line = match step {
            _ if step.is_empty() => return Seen::Done,
            Step::AwaitImages if fault == Fault::ImagesMissing => return Seen::Waits("no images".into()),
            Step::Await(all)
                if names(all).contains("web")
                    && (fault == Fault::PodsStayInInit
                        || (fault == Fault::PodsNeedHook && !self.log.contains(&"run smoke".to_owned()))) =>
            {
                return Seen::WaitsInInit("web is held".into());
            }
            Step::Await(all) | Step::Check(all) if names(all).contains("web") => {
                let is_down = matches!(fault, Fault::PodsNeverReady | Fault::NoVersionIsReady);
                return if is_down { Seen::Waits("web is down".into()) } else { Seen::Done };
            }
            Step::AwaitImages | Step::Await(_) | Step::Check(_) => return Seen::Done,
            Step::Apply(all) if fault == Fault::ObjectInvalid && names(all) == "web" => {
                return Seen::of_error("web is invalid");
            }
            Step::FindHook(number, mark) => {
                return Seen::Hook(match (self.hooks.get(&name(number)), fault) {
                    (_, Fault::Hook(at, Found::Foreign)) if at == name(number) => Found::Foreign,
                    (None, _) => Found::Nothing,
                    (Some(its), _) if its != mark => Found::Earlier,
                    (_, Fault::Hook(at, found)) if at == name(number) => found,
                    _ => Found::Succeeded,
                });
            }
            Step::CreateHook(number, mark) => {
                self.hooks.insert(name(number), mark.clone());
                format!("run {}", name(number))
            }
            Step::DeleteHooks(all) => {
                self.hooks.retain(|hook, _| !all.iter().any(|number| name(number) == *hook));
                format!("delete {}", names(all))
            }
            Step::Apply(all) => format!("apply{version} {}", names(all)),
            Step::ApplyAgain(all) => format!("keep{version} {}", names(all)),
            Step::StartJobs(all) => format!("start {}", names(all)),
            Step::Prune => format!("prune{version}"),
        };
        self.log.push(line);
        Seen::Done
    }

    fn pass(&mut self, current: &Ordered, previous: Option<&Ordered>, fault: Fault) -> Report {
        let mut outline = Outline::default();
        chart().iter().for_each(|object| outline.add(object).unwrap());
        'start: loop {
            let stored = if self.stored.is_empty() { "{}" } else { &self.stored };
            let stored = serde_json::from_str(stored).unwrap();
            let mut machine = Machine::new(stored, current.clone(), previous.cloned(), Millis(self.now));
            loop {
                let active = match machine.active() {
                    Ok(active) => active.clone(),
                    Err(report) => return report,
                };
                let fault =
                    if active == *current || fault == Fault::NoVersionIsReady { fault } else { Fault::None };
                let step = machine.next(&outline);
                let seen = self.take(&outline, &step, &active.version.as_str()[..1], fault);
                let moment = (self.stored.clone(), step.clone());
                if self.dies && !self.died_after.contains(&moment) {
                    self.died_after.push(moment);
                    continue 'start;
                }
                let report = machine.after(&outline, &step, seen);
                self.stored = serde_json::to_string(&machine.progress()).unwrap();
                if let Some(report) = report {
                    return report;
                }
            }
        }
    }

    /// Passes every 10 s until one does not wait, for at most 200 s. Returns what was done, and the last report's text.
    fn set(&mut self, current: &Ordered, previous: Option<&Ordered>, fault: Fault) -> (String, String) {
        let end = self.now + 200_000;
        let text = loop {
            self.now += 10_000;
            match self.pass(current, previous, fault) {
                Report::Waits(text) if self.now >= end => break format!("waits: {text}"),
                Report::Waits(_) => {}
                Report::Ready => break "ready".to_owned(),
                Report::Failed(text, _) => break text,
            }
        };
        (std::mem::take(&mut self.log).join(", "), text)
    }

    fn with_first_version() -> Self {
        let mut cluster = Self::default();
        assert_eq!(cluster.set(&ordered(1, 1), None, Fault::None), (INSTALL.into(), "ready".into()));
        cluster
    }
}

const INSTALL: &str = "apply1 crd, run hooks, run key, run seed, delete hooks, apply1 web, start index, \
    run smoke, delete smoke, prune1";
const PRE: &str = "apply2 crd, run hooks, delete key, run key, run migrate";
const OBJECTS: &str = "delete hooks, apply2 web, start index";
const BACK: &str = "prune1, keep1 crd+key, apply1 web, prune1";

fn upgrades() -> Vec<(Fault, String, String)> {
    let back = |why: &str| format!("version 2.0.0 failed ({why}), and version 1.0.0 runs again");
    let migrate = "pre-upgrade hook Job shop/migrate";
    vec![
        (Fault::None, format!("{PRE}, {OBJECTS}, run smoke, delete smoke, prune2"), "ready".into()),
        (Fault::PodsNeedHook, format!("{PRE}, {OBJECTS}, run smoke, delete smoke, prune2"), "ready".into()),
        (
            Fault::PodsStayInInit,
            format!("{PRE}, {OBJECTS}, run smoke, delete smoke, {BACK}"),
            back("after 60 s, web is held"),
        ),
        (Fault::ImagesMissing, String::new(), "waits: no images".into()),
        (Fault::PodsNeverReady, format!("{PRE}, {OBJECTS}, {BACK}"), back("after 60 s, web is down")),
        (Fault::ObjectInvalid, format!("{PRE}, delete hooks, {BACK}"), back("web is invalid")),
        (
            Fault::Hook("migrate", Found::Failed),
            format!("{PRE}, delete hooks, {BACK}"),
            back(&format!("{migrate} has failed")),
        ),
        (
            Fault::Hook("migrate", Found::Running),
            format!("{PRE}, delete hooks, {BACK}"),
            back(&format!("after 60 s, {migrate} has not finished")),
        ),
        (
            Fault::Hook("migrate", Found::Foreign),
            format!("apply2 crd, run hooks, delete key, run key, delete hooks, {BACK}"),
            back(&format!(
                "after 60 s, {migrate} cannot run until the object of that name, which qb did not create, is deleted"
            )),
        ),
        (
            Fault::Hook("smoke", Found::Failed),
            format!("{PRE}, {OBJECTS}, run smoke, delete smoke, {BACK}"),
            back("post-upgrade hook Job shop/smoke has failed"),
        ),
        (
            Fault::NoVersionIsReady,
            format!("{PRE}, {OBJECTS}, prune1, keep1 crd+key, apply1 web"),
            "version 2.0.0 failed (after 60 s, web is down); version 1.0.0 is not ready either: web is down"
                .into(),
        ),
    ]
}

#[test]
fn an_upgrade_becomes_ready_or_goes_back_and_stays_there() {
    for (fault, steps, text) in upgrades() {
        let (mut cluster, first, second) = (Cluster::with_first_version(), ordered(1, 1), ordered(2, 2));
        assert_eq!(cluster.set(&second, Some(&first), fault), (steps, text.clone()), "{fault:?}");
        if text.ends_with("runs again") {
            assert_eq!(cluster.set(&second, Some(&first), Fault::None), (String::new(), text.clone()));
            cluster.now += REAPPLY_MS;
            assert_eq!(cluster.set(&second, Some(&first), Fault::None), ("keep1 crd+web".into(), text));
        }
    }
}

#[test]
fn a_node_that_dies_after_any_step_runs_no_hook_twice() {
    let runs = |steps: &str| {
        Vec::from_iter(steps.split(", ").filter(|step| step.starts_with("run ")).map(str::to_owned))
    };
    for (fault, steps, text) in upgrades() {
        let mut cluster = Cluster { dies: true, ..Cluster::with_first_version() };
        let (taken, report) = cluster.set(&ordered(2, 2), Some(&ordered(1, 1)), fault);
        assert_eq!((runs(&taken), report), (runs(&steps), text), "{fault:?}");
    }
}

#[test]
fn a_hook_that_is_deleted_while_it_runs_fails_and_is_not_created_again() {
    let (mut cluster, first, second) = (Cluster::with_first_version(), ordered(1, 1), ordered(2, 2));
    cluster.pass(&second, Some(&first), Fault::Hook("migrate", Found::Running));
    cluster.hooks.remove("migrate");
    let (steps, text) = cluster.set(&second, Some(&first), Fault::None);
    assert_eq!(steps, format!("{PRE}, delete hooks, {BACK}"));
    assert!(text.contains("migrate was deleted before it finished"), "{text}");
}

#[test]
fn a_post_hook_does_not_overtake_an_init_container_that_is_quick() {
    let (mut cluster, first, second) = (Cluster::with_first_version(), ordered(1, 1), ordered(2, 2));
    for _ in 0..3 {
        assert_eq!(
            cluster.pass(&second, Some(&first), Fault::PodsNeedHook),
            Report::Waits("web is held".into())
        );
        cluster.now += 10_000;
    }
    assert_eq!(cluster.pass(&second, Some(&first), Fault::PodsNeedHook), Report::Ready);
}

#[test]
fn what_follows_a_failed_upgrade() {
    let again = "apply2 crd, run hooks, delete key, run key, delete migrate, run migrate";
    for (next, steps) in [
        (ordered(3, 2), format!("{again}, {OBJECTS}, run smoke, delete smoke, prune2")),
        (ordered(3, 1), "keep1 crd+key, apply1 web, prune1".to_owned()),
    ] {
        let (mut cluster, first) = (Cluster::with_first_version(), ordered(1, 1));
        cluster.set(&ordered(2, 2), Some(&first), Fault::PodsNeverReady);
        assert_eq!(cluster.set(&next, Some(&first), Fault::None), (steps, "ready".into()));
    }
}

#[test]
fn a_new_intent_for_the_bundle_that_is_under_way_goes_on_with_its_hooks() {
    let (mut cluster, first) = (Cluster::with_first_version(), ordered(1, 1));
    cluster.pass(&ordered(2, 2), Some(&first), Fault::Hook("smoke", Found::Running));
    cluster.log.clear();
    let (steps, text) = cluster.set(&ordered(3, 2), Some(&first), Fault::None);
    assert_eq!(
        (steps.as_str(), text.as_str()),
        ("apply2 crd, apply2 web, start index, delete smoke, prune2", "ready")
    );
}

#[test]
fn a_first_version_has_nothing_to_go_back_to() {
    let (first, nothing) = (ordered(1, 1), "and a first version has nothing to go back to");
    let mut cluster = Cluster::default();
    let (_, text) = cluster.set(&first, None, Fault::PodsNeverReady);
    assert_eq!(text, format!("version 1.0.0 failed (after 60 s, web is down), {nothing}"));
    assert_eq!(
        cluster.set(&first, None, Fault::None),
        ("run smoke, delete smoke, prune1".into(), "ready".into())
    );

    let mut cluster = Cluster::default();
    let text = format!("version 1.0.0 failed (pre-install hook Job shop/seed has failed), {nothing}");
    assert_eq!(cluster.set(&first, None, Fault::Hook("seed", Found::Failed)).1, text);
    assert_eq!(cluster.set(&first, None, Fault::None), (String::new(), text));
    let (steps, text) = cluster.set(&ordered(2, 1), None, Fault::None);
    assert!(steps.contains("delete seed, run seed") && text == "ready", "{steps}: {text}");
}

#[test]
fn a_first_version_that_is_set_again_after_its_time_starts_over() {
    let mut cluster = Cluster::default();
    cluster.set(&ordered(1, 1), None, Fault::Hook("seed", Found::Running));
    let (steps, text) = cluster.set(&ordered(2, 1), None, Fault::None);
    assert!(steps.contains("delete seed, run seed") && text == "ready", "{steps}: {text}");
}

#[test]
fn only_a_version_that_was_ready_in_this_cluster_is_gone_back_to() {
    let mut cluster = Cluster::with_first_version();
    let (steps, text) = cluster.set(&ordered(2, 2), Some(&ordered(7, 7)), Fault::PodsNeverReady);
    assert_eq!(steps, format!("{PRE}, {OBJECTS}"));
    assert!(text.ends_with("the site has no earlier version to go back to"), "{text}");
}

#[test]
fn pods_that_fail_later_and_time_without_checks_cause_no_going_back() {
    let (mut cluster, first) = (Cluster::with_first_version(), ordered(1, 1));
    let second = Ordered { timeout_s: 600, ..ordered(2, 2) };
    for now in [100_000, 90_000_000, 5] {
        cluster.now = now;
        assert_eq!(
            cluster.pass(&second, Some(&first), Fault::PodsNeverReady),
            Report::Waits("web is down".into())
        );
    }
    assert_eq!(cluster.set(&second, Some(&first), Fault::None).1, "ready");
    for _ in 0..5 {
        assert_eq!(cluster.set(&second, Some(&first), Fault::PodsNeverReady).1, "waits: web is down");
    }
}
