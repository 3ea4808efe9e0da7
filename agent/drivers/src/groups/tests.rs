#![allow(clippy::unwrap_used)]

use proptest::prelude::*;
use qb_model::action::{NodeRole, TaintEffect};
use qb_model::board::{GroupCheck, GroupProgress, GroupStep, PendingNode};
use serde_json::{Value, json};

use super::files::{Files, Record};
use super::marks::Before;
use super::rollout::{GroupMember, Member, Rollout};
use super::*;
use crate::options::Published;

fn values(text: &str) -> Values {
    let pairs = text.split_whitespace().map(|word| word.split_once('=').unwrap_or((word, "")));
    pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn labels(text: &str) -> Vec<Label> {
    values(text).into_iter().map(|(key, value)| Label { key, value }).collect()
}

fn group(name: &str, selector: &str, priority: u16, settings: &str) -> NodeGroup {
    NodeGroup {
        cluster: "prod".parse().unwrap(),
        name: name.parse().unwrap(),
        selector: selector.to_owned(),
        priority,
        labels: labels(&format!("pool={name}")),
        taints: Vec::new(),
        settings: labels(settings),
    }
}

#[test]
fn the_highest_priority_wins_and_then_the_first_name() {
    let groups = [
        group("all", "", 0, "kubelet.maxPods=100 kubelet.podPidsLimit=999"),
        group("gpu", "kind=gpu", 10, "kubelet.maxPods=40"),
        group("big", "size in (l,xl)", 10, "kubelet.maxPods=200"),
    ];
    for (machine, pool, pods, conflicts) in [
        ("", "all", "100", 0),
        ("kind=gpu", "gpu", "40", 2),
        ("kind=gpu size=xl", "big", "200", 4),
        ("kind=cpu size=s", "all", "100", 0),
    ] {
        let got = Effective::of(&groups, &labels(machine));
        assert_eq!(got.settings, values(&format!("kubelet.maxPods={pods} kubelet.podPidsLimit=999")));
        assert_eq!((got.marks["pool"].as_str(), got.conflicts.len()), (pool, conflicts), "{machine}");
        assert_eq!(got, Effective::of(groups.iter().rev(), &labels(machine)));
    }
}

#[test]
fn settings_as_people_type_them() {
    for (name, value, expected) in [
        ("kubelet.maxpods", " 060", Some("kubelet.maxPods=60")),
        ("Runtime", "NVIDIA", Some("runtime=nvidia")),
        ("kubelet.serializeImagePulls", "false", Some("kubelet.serializeImagePulls=off")),
        ("kubelet.evictionHard.nodefs.available", "10%", Some("kubelet.evictionHard.nodefs.available=10%")),
        ("kubelet.evictionHard.nodefs.available", "90%", None),
        ("kubelet.kubeReserved.memory", "1GB", None),
        ("kubelet.maxPods", "60\nreadOnlyPort: 1", None),
        ("kubelet.allowedUnsafeSysctls", "*", None),
        ("audit-log", "off", None),
        ("runtime", "/bin/sh", None),
    ] {
        let got = read(name, value).ok().map(|(name, value)| format!("{name}={value}"));
        assert_eq!(got.as_deref(), expected, "{name}={value}");
    }
    assert!(check(&values("kubelet.maxpods=60")).is_err());
    assert!(rows().iter().all(|row| row.name == RUNTIME || table::flag(row.name).is_some()));
}

const KUBELET: &str = "evictionHard:\n  memory.available: 100Mi\n  nodefs.available: 1Gi\nmaxPods: 77\n";
const CONTAINERD: &str =
    "version = 2\n\n[plugins.\"io.containerd.grpc.v1.cri\".containerd.runtimes.runc]\nruntime_type = \"x\"\n";

fn apply(record: &mut Record, files: &mut Files, settings: &str, options: &Published) -> Value {
    let wanted = values(settings);
    record.take_over(&wanted, files).unwrap();
    *files = record.render(&wanted, files, options).unwrap();
    record.settle(wanted.clone());
    assert_eq!(record.render(&wanted, files, options).unwrap(), *files, "a second run changes nothing");
    let config = Value::Object(files::parse(files.kubelet.as_ref().unwrap()).unwrap());
    assert_eq!(files::mismatch(&wanted, &config), None);
    config
}

#[test]
fn a_removal_brings_back_what_was_there() {
    let first = Files { kubelet: Some(KUBELET.to_owned()), runtime: CONTAINERD.to_owned() };
    let (mut record, mut files, none) = (Record::default(), first.clone(), Published::default());
    let settings = "kubelet.maxPods=40 kubelet.kubeReserved.cpu=250m kubelet.cpuCFSQuota=off \
                    kubelet.evictionHard.memory.available=5% runtime=nvidia";
    let expected = json!({
        "cpuCFSQuota": false, "evictionHard": {"memory.available": "5%", "nodefs.available": "1Gi"},
        "kubeReserved": {"cpu": "250m"}, "maxPods": 40,
    });
    assert_eq!(apply(&mut record, &mut files, settings, &none), expected);
    let runtime: toml::Value = toml::from_str(&files.runtime).unwrap();
    let runtime = &runtime["plugins"]["io.containerd.grpc.v1.cri"]["containerd"];
    let default = &runtime["runtimes"][runtime["default_runtime_name"].as_str().unwrap()];
    assert_eq!(default["options"]["BinaryName"].as_str(), Some(files::NVIDIA_PROGRAM));
    assert_eq!(apply(&mut record, &mut files, "kubelet.maxPods=50", &none)["maxPods"], 50);
    apply(&mut record, &mut files, "", &none);
    assert_eq!((files, record), (first, Record::default()));
}

#[test]
fn a_group_wins_over_an_option_which_returns_afterwards() {
    let options = Published::default().next(&values("kubelet.maxPods=200 kubelet.podPidsLimit=999"), true);
    let (mut record, mut files) =
        (Record::default(), Files { kubelet: Some(KUBELET.to_owned()), runtime: String::new() });
    assert_eq!(apply(&mut record, &mut files, "kubelet.maxPods=40", &options)["maxPods"], 40);
    let left = files::options_besides(&options, |name| record.before.contains_key(name));
    let text = left.kubelet(files.kubelet.as_ref().unwrap()).unwrap().unwrap();
    assert!(text.contains("maxPods: 40") && text.contains("podPidsLimit: 999"), "{text}");
    assert_eq!(apply(&mut record, &mut files, "", &options)["maxPods"], 200);
}

#[test]
fn one_threshold_keeps_the_kubelets_other_defaults() {
    let mut files = Files { kubelet: Some("\u{feff}kind: x\r\n".to_owned()), runtime: String::new() };
    let settings = "kubelet.evictionHard.memory.available=1Gi";
    let config = apply(&mut Record::default(), &mut files, settings, &Published::default());
    assert_eq!(config["evictionHard"]["nodefs.available"], "10%");
}

#[test]
fn an_upgrade_keeps_the_settings() {
    let (mut record, mut files) =
        (Record::default(), Files { kubelet: Some(KUBELET.to_owned()), runtime: String::new() });
    let settings = "kubelet.maxPods=40 kubelet.evictionHard.memory.available=1Gi kubelet.kubeReserved.cpu=1m";
    apply(&mut record, &mut files, settings, &Published::default());
    let (live, new) = (files.kubelet.unwrap(), format!("{KUBELET}newField: true\n"));
    let (merged, _) = crate::kubeadm::manual_edits::kubelet(Some(KUBELET), &live, &new).unwrap().unwrap();
    let mut files = Files { kubelet: Some(merged), runtime: String::new() };
    assert_eq!(record.render(&values(settings), &files, &Published::default()).unwrap(), files);
    let config = apply(&mut record, &mut files, "", &Published::default());
    assert_eq!(config, Value::Object(files::parse(&new).unwrap()));
}

#[test]
fn flags_and_other_values_of_a_running_kubelet_are_named() {
    let settings = values("kubelet.maxPods=40 runtime=nvidia");
    let arguments = ["kubelet", "--max-pods-x=1", "--max-pods=9"].map(str::to_owned);
    assert_eq!(files::overriding(&settings, &arguments), Some(("--max-pods=9", "kubelet.maxPods")));
    assert_eq!(
        files::mismatch(&settings, &json!({"maxPods": 9})).unwrap(),
        "kubelet.maxPods=9 instead of 40"
    );
}

#[test]
fn a_joining_node_registers_with_a_taint_once() {
    for (arguments, expected) in [
        ("{node-ip: a}", r#"{"node-ip":"a","register-with-taints":"qb.io/joining:NoSchedule"}"#),
        ("[]", r#"[{"name":"register-with-taints","value":"qb.io/joining:NoSchedule"}]"#),
    ] {
        let config =
            format!("---\nnodeRegistration: {{kubeletExtraArgs: {arguments}, name: 'no'}}\n---\nkind: x\n");
        let text = files::with_joining_taint(&config).unwrap();
        let first = format!(r#"nodeRegistration: {{"kubeletExtraArgs":{expected},"name":"no"}}"#);
        assert_eq!(text, format!("---\n{first}\n---\nkind: \"x\"\n"));
        assert_eq!(files::with_joining_taint(&text).unwrap(), text);
    }
    assert!(files::with_joining_taint("kind: x").is_err());
    let flags = "ARGS=\"--node-ip=a --register-with-taints=qb.io/joining:NoSchedule\"\n";
    assert_eq!(files::without_joining_taint(flags), "ARGS=\"--node-ip=a\"\n");
}

/// A Node and its record.
struct Played(Value, Before);

impl Played {
    fn new() -> Self {
        let taints =
            json!([{"key": "qb.io/joining", "effect": "NoSchedule"}, {"key": "z", "effect": "NoExecute"}]);
        let metadata = json!({"labels": {"a": "theirs", "b": "x"}, "annotations": {}});
        Self(json!({"metadata": metadata, "spec": {"taints": taints}}), Before::new())
    }

    /// Takes the first `steps` of the changes, and returns whether the Node had to change.
    fn round(&mut self, marks: &str, own: &[String], is_ready: bool, steps: usize) -> bool {
        let desired = Effective { marks: values(marks), ..Effective::default() };
        let node = serde_json::from_value(self.0.clone()).unwrap();
        let changes = marks::changes(&desired, own, &self.1, &node, is_ready);
        self.1 = if steps > 2 { changes.settled } else { changes.extended };
        if let Some(patch) = changes.patch.as_ref().filter(|_| steps > 1) {
            let labels = self.0["metadata"]["labels"].as_object_mut().unwrap();
            labels.extend(patch["metadata"]["labels"].as_object().unwrap().clone());
            labels.retain(|_, value| !value.is_null());
            self.0["spec"] = patch["spec"].clone();
        }
        changes.patch.is_some()
    }

    fn taints(&self) -> Vec<&str> {
        self.0["spec"]["taints"].as_array().unwrap().iter().map(|one| one["key"].as_str().unwrap()).collect()
    }
}

#[test]
fn the_joining_taint_stays_until_the_node_is_ready() {
    let mut node = Played::new();
    node.round("gpu:NoSchedule", &[], false, 3);
    assert_eq!(node.taints(), ["qb.io/joining", "z", "gpu"]);
    node.round("gpu:NoSchedule", &[], true, 3);
    assert_eq!(node.taints(), ["z", "gpu"]);
    assert!(!node.round("gpu:NoSchedule", &[], true, 3));
}

#[test]
fn a_nodes_own_label_wins_and_hands_over_without_a_gap() {
    let mut node = Played::new();
    node.round("a=group", &["a".to_owned()], true, 3);
    assert_eq!(node.0["metadata"]["labels"]["a"], "theirs");
    let own = json!({"kept": json!({"labels": ["a", "b"], "taints": []}).to_string()});
    let answer = json!({"kind": "List", "items": [
        {"kind": "Node", "metadata": {"resourceVersion": "1", "labels": node.0["metadata"]["labels"]}},
        {"kind": "ConfigMap", "metadata": {"name": "qb-node-n1"}, "data": own},
        {"kind": "ConfigMap", "metadata": {"name": marks::RECORDS}, "data": {"n1": json!(node.1).to_string()}},
    ]});
    let none =
        crate::marks::NodeMarks { host: "n1".parse().unwrap(), labels: Vec::new(), taints: Vec::new() };
    let patch = crate::marks::changes(&none, answer.to_string().as_bytes()).unwrap().unwrap().patch.unwrap();
    assert_eq!(serde_json::from_str::<Value>(&patch).unwrap()["metadata"]["labels"], json!({"b": null}));
    node.round("a=group", &[], true, 3);
    assert_eq!(node.0["metadata"]["labels"]["a"], "group");
    node.round("", &[], true, 3);
    assert_eq!(node.0["metadata"]["labels"], json!({"b": "x"}));
}

proptest! {
    #[test]
    fn whatever_was_set_and_interrupted_a_removal_leaves_what_others_set(
        history in prop::collection::vec(("([a-c]=[xy] |[yz]:NoExecute=[xy] ){0,4}", 1..4_usize), 0..8),
    ) {
        let (mut node, mut untouched) = (Played::new(), Played::new());
        untouched.round("", &[], true, 3);
        for (marks, steps) in &history {
            node.round(marks, &[], true, *steps);
        }
        node.round("", &[], true, 3);
        prop_assert_eq!((node.0, node.1), (untouched.0, Before::new()));
    }
}

/// Members h0, h1, ... by letters: waiting, applying, done, failed, or silent while (x) waiting or (y) applying. Upper case is
/// a control plane node, and `o` a worker that waits with other settings.
fn rollout(letters: &str) -> Rollout {
    let member = |(at, letter): (usize, char)| {
        let step = match letter.to_ascii_lowercase() {
            'a' | 'y' => GroupStep::Applying,
            'd' => GroupStep::Applied,
            'f' => GroupStep::Failed,
            _ => GroupStep::Waiting,
        };
        let settings = if letter == 'o' { "kubelet.maxPods=30" } else { "kubelet.maxPods=40" };
        let effective = Effective::of(&[group("g", "", 0, settings)], &[]);
        let (host, is_applied) = (format!("h{at}").parse().unwrap(), step == GroupStep::Applied);
        Member {
            listed: GroupMember { host, labels: Vec::new(), own: Vec::new(), is_applied },
            role: if letter.is_uppercase() { NodeRole::ControlPlane } else { NodeRole::Worker },
            progress: Some(GroupProgress {
                settings: digest(&effective.settings),
                step,
                text: String::new(),
            }),
            effective,
            is_silent: matches!(letter, 'x' | 'y'),
        }
    };
    Rollout { members: letters.chars().enumerate().map(member).collect(), ..Rollout::default() }
}

#[test]
fn one_node_goes_first_and_a_failure_halts_those_with_the_same_settings() {
    for (letters, expected) in [
        ("wwwW", vec![0]),
        ("awwW", vec![]),
        ("wawW", vec![]),
        ("dwwwW", vec![1, 2]),
        ("dddwwwwww", vec![3, 4, 5, 6]),
        ("ddWW", vec![2]),
        ("ddAW", vec![]),
        ("fwwW", vec![0]),
        ("dwfw", vec![2]),
        ("fwoo", vec![0, 2]),
        ("xww", vec![0, 1]),
        ("yww", vec![]),
    ] {
        let all = rollout(letters);
        let due =
            letters.chars().enumerate().filter(|(_, letter)| "wWfox".contains(*letter)).map(|(at, _)| at);
        let going = Vec::from_iter(due.filter(|at| all.turn(&all.members[*at].listed.host).is_ok()));
        assert_eq!(going, expected, "{letters}");
    }
    assert!(Rollout { is_busy: true, ..rollout("w") }.turn(&"h0".parse().unwrap()).is_err());
}

#[test]
fn a_node_counts_as_done_only_after_a_current_check() {
    let mut all = rollout("dd");
    let steps = |all: &Rollout| Vec::from_iter(all.statuses().into_iter().map(|(_, step, _)| step));
    assert_eq!(steps(&all), [GroupStep::Waiting; 2]);
    let pending = vec![PendingNode { host: "h1".to_owned(), has_failed: true, text: String::new() }];
    all.checks = Some(vec![GroupCheck { desired: all.desired(), pending }]);
    assert_eq!(steps(&all), [GroupStep::Applied, GroupStep::Failed]);
    assert!(all.unfinished().unwrap().starts_with("the groups are not applied on h1"));
    all.members.iter_mut().for_each(|member| member.effective = Effective::default());
    assert_eq!(steps(&all), [GroupStep::Waiting; 2], "the removal has not been checked");
    all.checks = Some(Vec::new());
    assert_eq!((steps(&all), all.unfinished()), (Vec::new(), None));
}

#[test]
fn a_plan_names_changes_restarts_and_conflicts() {
    let all = group("all", "", 0, "kubelet.maxPods=100 kubelet.podPidsLimit=999");
    let taint = Taint { key: "gpu".to_owned(), effect: TaintEffect::NoExecute, value: "a100".to_owned() };
    let gpu = NodeGroup { taints: vec![taint], ..group("gpu", "", 1, "kubelet.maxPods=40 runtime=nvidia") };
    let (old, new) = (Effective::of([&all], &[]), Effective::of([&all, &gpu], &[]));
    let expected = "\
~ nodes h2, h3  groups: all > gpu, all
+ nodes h2, h3  taint gpu=a100:NoExecute
~ nodes h2, h3  label pool=all > pool=gpu
~ nodes h2, h3  kubelet.maxPods=100 > kubelet.maxPods=40
+ nodes h2, h3  runtime=nvidia
! nodes h2, h3  running pods that do not tolerate NoExecute are evicted, on all of them at once
! nodes h2, h3  the kubelet restarts, on one node first; pods keep running
! nodes h2, h3  containerd restarts, on one node first; running pods keep their runtime
! nodes h2, h3  pool=gpu of gpu wins over all of all
! nodes h2, h3  kubelet.maxPods=40 of gpu wins over 100 of all";
    assert_eq!(plan::lines(&["h2", "h3"], &old, &new).join("\n"), expected);
    assert_eq!(plan::lines(&["h2"], &new, &new), [""; 0]);
}
