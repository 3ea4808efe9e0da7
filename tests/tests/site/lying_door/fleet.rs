//! Runs every command that changes a fleet or many sites behind a relay that lies, and with the keys of people who have fewer
//! rights. The commands are in `fleet.txt`, and are repeated as requests to `qb serve`.

use std::net::Ipv4Addr;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use qb_model::action::{KeyClass, Role};
use qb_tests::command::Ran;
use qb_tests::kubernetes::sham_folder;
use qb_tests::lying_door::{Address, Case, Counts, Ending, Lie, Proxy, Report, is_chosen, sample};
use qb_tests::relay::Relay;
use qb_tests::signing::Signatory;
use qb_tests::wait::eventually;
use qb_tests::{skipped, small_release};
use serde_json::{Value, json};

use super::table::{self, Step};
use super::{LAST_EXIT_CODE, Portal, UNPARSABLE, Via, coverage, files, orders, rest};
use crate::GROWN;
use crate::access::fleet::{self as rights, People};
use crate::fleet::Fleet;

/// Those who try the rows beside the owner, by the name of their key.
const CALLERS: [(&str, Role, KeyClass); 4] = [
    ("viewer-cli", Role::Viewer, KeyClass::Cli),
    ("operator-cli", Role::Operator, KeyClass::Cli),
    ("operator-automation", Role::Operator, KeyClass::Automation),
    ("owner-automation", Role::Owner, KeyClass::Automation),
];
/// How `qb` refuses `--all-sites`.
const ONE_SITE: [&str; 2] = ["neither --sites nor --all-sites", "is ordered site by site"];
/// Entries that people with a role do not sign alone.
pub(super) const WITHOUT_A_ROLE: [&str; 3] = ["found", "recover", "approved"];

#[test]
fn no_answer_of_a_relay_changes_an_entry_and_each_person_signs_as_documented() {
    check_fleet(187, Portal::Locked);
}

#[test]
fn nor_for_routes_and_templates_in_a_fleet_that_trusts_its_portal() {
    check_fleet(189, Portal::Trusted);
}

fn check_fleet(net: u8, portal: Portal) {
    // The relay's own port, and that of the proxy at which agents and `qb` reach it.
    let ports = [19_400 + u16::from(net), 19_700 + u16::from(net)];
    let [own, public] = ports.map(|port| Address::Tcp((Ipv4Addr::LOCALHOST, port).into()));
    let proxy = Proxy::start(&public, own).expect("the port is free");
    Fleet::test_behind(net, ports[1], |fleet| {
        let faults = run_table(fleet, &proxy, portal)?;
        ensure!(faults.is_empty(), "{} faults:\n{}", faults.len(), faults.join("\n"));
        Ok(())
    });
}

fn run_table(fleet: &mut Fleet, proxy: &Proxy, portal: Portal) -> Result<Vec<String>> {
    let steps = table::read("fleet.txt")?;
    let requests = rest::requests(&rest::routes(&fleet.qb, "/v1/fleets")?, &steps)?;
    let ways = |step: &Step| match (portal, requests.get(&step.number)) {
        _ if step.word != "qb" || !is_chosen(&step.text) => vec![],
        (Portal::Locked, _) if step.has("trusted") => vec![],
        (Portal::Locked, Some(request)) => vec![Via::Command, Via::Route(request)],
        (Portal::Trusted, Some(request)) => vec![Via::HonestCommand, Via::Route(request)],
        (Portal::Trusted, None) if !step.text.starts_with("apply ") && !step.has("trusted") => vec![],
        (_, None) => vec![Via::Command],
    };
    if steps.iter().any(|step| step.word == "qb" && !is_chosen(&step.text)) {
        skipped("QB_COMMANDS leaves out some commands");
    }
    let Some(last) = steps.iter().rposition(|step| !ways(step).is_empty()) else { return Ok(Vec::new()) };
    let mut runner = Runner::start(fleet, proxy, portal)?;
    let (started, mut total) = (Instant::now(), Counts::default());
    for step in &steps[..=last] {
        let faults = runner.faults.len();
        let result = match step.word.as_str() {
            "qb" => {
                ways(step).into_iter().try_for_each(|via| runner.row(step, via).map(|counts| total += counts))
            }
            _ => runner.step(step, &steps),
        };
        runner.faults.extend(result.err().map(|error| format!("fleet.txt, line {}: {error:#}", step.number)));
        runner.faults[faults..].iter().for_each(|fault| println!("FAULT {fault}"));
    }
    println!("all rows in {} s, {total}", started.elapsed().as_secs());
    runner.finish()
}

struct Runner<'a> {
    fleet: &'a mut Fleet,
    proxy: &'a Proxy,
    portal: Portal,
    server: rest::Server,
    environment: Vec<String>,
    values: Vec<(String, String)>,
    /// Details that apply to every row.
    common: Vec<Step>,
    faults: Vec<String>,
    /// What the previous row signed behind the honest relay.
    last_signed: Value,
    /// The bodies of all those entries.
    bodies: Vec<Value>,
    /// How many rows somebody with fewer rights has tried.
    turn: usize,
    /// A relay that no site has.
    _other: Relay,
}

impl<'a> Runner<'a> {
    /// Founds the sites `lyon` and `nice`, which have not joined yet.
    fn start(fleet: &'a mut Fleet, proxy: &'a Proxy, portal: Portal) -> Result<Self> {
        if portal == Portal::Trusted {
            fleet.replace_by_trusted()?;
        }
        fleet.relay.restart_with_settings("alert_networks = ['127.0.0.1/32']\n")?;
        fleet.found("lyon", 1)?;
        fleet.found("nice", 1)?;
        sham_folder(&fleet.dir.join("k8s"), 1_000)?;
        let mut files = small_release::Files::from([("/hook".to_owned(), ("text/plain", b"ok".to_vec()))]);
        let image =
            format!("a.example/app:1@sha256:{}", small_release::image(&mut files, "/a.example/app", "1"));
        let web = small_release::serve(files)?;
        let environment = super::environment(&fleet.binaries, &web);
        let name = fleet.qb.ok(&["fleet", "list", "-o", "name"])?.stdout.trim().to_owned();
        let (relay, key) = (fleet.relay.url(), fleet.relay.key.to_string());
        let values = [("fleet", name), ("relay", relay), ("relay-key", key), ("image", image), ("web", web)];
        let other = Relay::open(&fleet.dir.join("other"), fleet.relay.public.port() + 1, &fleet.binaries)?;
        let values =
            values.into_iter().chain([("other-relay", other.url()), ("other-key", other.key.to_string())]);
        let values = Vec::from_iter(values.map(|(name, value)| (name.to_owned(), value)));
        let dir = fleet.dir.to_string_lossy();
        let env = Vec::from_iter(["-C", &dir].into_iter().chain(environment.iter().map(String::as_str)));
        let server = rest::Server::start(&fleet.qb, &env)?;
        let (common, faults, last_signed, bodies, turn) = Default::default();
        let runner = Self {
            fleet,
            proxy,
            portal,
            server,
            environment,
            values,
            common,
            faults,
            last_signed,
            bodies,
            turn,
            _other: other,
        };
        for (name, ..) in CALLERS {
            let (role, class) = name.split_once('-').context("a caller has role and class in its name")?;
            let add = format!(
                r#"qb key new {name} --no-passphrase
                qb fleet admin add {name} --role {role} --class {class} --public-key="$(qb key export-public {name})" -y --no-wait"#
            );
            runner.shell(&add)?.ended(0)?;
        }
        Ok(runner)
    }

    fn shell(&self, script: &str) -> Result<Ran> {
        super::shell(&self.fleet.qb, &self.fleet.dir, &self.environment, script)
    }

    fn step(&mut self, written: &Step, steps: &[Step]) -> Result<()> {
        let step = written.expanded(&self.values);
        let text = step.text.as_str();
        match (step.word.as_str(), self.portal) {
            ("common", _) => self.common.clone_from(&step.details),
            ("locked" | "others", Portal::Trusted) | ("trusting", Portal::Locked) => {}
            ("do" | "locked" | "trusting", _) => drop(self.shell(text)?.ended(0)?),
            ("until", _) => drop(eventually(GROWN, "the condition holds", || self.shell(text)?.ended(0))?),
            ("let", _) => {
                let (name, script) = text.split_once(" = ").context("write: let NAME = SCRIPT")?;
                let value = self.shell(script)?.ended(0)?.stdout.trim().to_owned();
                ensure!(!value.is_empty(), "{script} printed nothing");
                self.values.push((name.to_owned(), value));
            }
            ("others", _) => {
                for (command, examples) in coverage::for_one_site(steps)? {
                    let refuses = |example: &String| {
                        let example = table::expand(&example.replace("KEY", "{spare}"), &self.values);
                        let ran = self.shell(&format!("exec qb --all-sites {example}"));
                        ran.is_ok_and(|ran| {
                            ran.code == 2 && ONE_SITE.iter().any(|words| ran.stderr.contains(words))
                        })
                    };
                    let fault =
                        format!("qb {command} does not refuse --all-sites, and fleet.txt has no row for it");
                    self.faults.extend((!examples.iter().any(refuses)).then_some(fault));
                }
            }
            ("unchecked" | "unsigned", _) => {}
            (other, _) => bail!("there is no step {other}"),
        }
        Ok(())
    }

    /// Checks a row that is signed with the key `key`. Returns how its honest run ended, too.
    fn check(&self, step: &Step, via: Via<'_>, case: &Case<'_>, key: &str) -> Result<(Report, Ran)> {
        let (dir, (arguments, _)) = (&self.fleet.dir, step.row()?);
        let saved = files::save(dir)?;
        let mut initial = saved.clone();
        initial.retain(|path, _| !(step.has("first-use") && path.starts_with(dir.join(files::CACHE))));
        // A request cannot name a key.
        for (_, bytes) in initial.iter_mut().filter(|(path, _)| path.ends_with("fleet.json")) {
            let mut config: Value = serde_json::from_slice(bytes)?;
            config["key"] = key.into();
            *bytes = serde_json::to_vec(&config)?;
        }
        files::restore(dir, &initial)?;
        let mut honest = None;
        let report = self.proxy.check(case, || {
            let ran = match via {
                Via::Route(request) => self.server.send(request, &self.values, None),
                _ => self.shell(&format!("exec qb -y {arguments}")),
            };
            let (_, ran) = (files::restore(dir, &initial)?, ran?);
            ensure!(ran.code <= LAST_EXIT_CODE, "qb ended with {}: {}", ran.code, ran.stderr);
            self.proxy.set_ending(match ran.code {
                0 => Ending::Success,
                _ if ran.stderr.contains(UNPARSABLE) => Ending::Unparsable,
                _ => Ending::Other,
            });
            honest.get_or_insert(ran);
            Ok(())
        });
        files::restore(dir, &saved)?;
        Ok((report?, honest.context("the command did not run")?))
    }

    fn row(&mut self, written: &Step, via: Via<'_>) -> Result<Counts> {
        let (begun, mut step) = (Instant::now(), written.expanded(&self.values));
        step.details.extend_from_slice(&self.common);
        let (line, expected) = written.row()?;
        let name = match via {
            Via::Route(request) => format!("{} for {line}", request.id),
            _ => line.to_owned(),
        };
        let mut case = Case { needs_proof: true, is_withheld: step.has("withheld"), ..step.case(&name)? };
        // These have another path in each run.
        case.omitted.push("POST /fleet/bundles/*");
        if case.is_withheld {
            // Otherwise each run would wait half a minute for the sites.
            let offline =
                |at| Lie::set("GET /fleet/reports", &format!("/sites/{at}/disconnected_ms"), json!(1));
            case.given.extend([0, 1].map(offline));
            case.omitted.push("*/disconnected_ms:*");
        }
        if matches!(via, Via::HonestCommand) {
            (case.sample, case.always) = (Some(0), Vec::new());
        }
        let (report, honest) = self.check(&step, via, &case, "acme")?;
        let first = report.honest.first().cloned().unwrap_or_default();
        let mut names = match (first.get("body"), first.get("action")) {
            (Some(body), _) => rights::names(body)?,
            (None, Some(action)) => vec![orders(action)],
            (None, None) => vec!["nothing".to_owned()],
        };
        let (signed, may_succeed) = (names.join(" "), first.is_null() && !step.has("fails"));
        if signed != expected || (honest.code == 0) != may_succeed {
            let (code, said) = (honest.code, honest.stderr.replace('\n', " "));
            self.faults.push(format!(
                "{name}: signs {signed} behind the honest relay, and ends with {code}: {said}"
            ));
        }
        let before = std::mem::replace(&mut self.last_signed, first.clone());
        if matches!(via, Via::Route(_)) {
            let fault = |error| format!("{name}: unlike its command, it {error:#}");
            self.faults.extend(case.compare("", &[before], &report.honest).err().map(fault));
        }
        self.faults.extend(report.faults);
        if first.get("body").is_some()
            && !WITHOUT_A_ROLE.contains(&signed.as_str())
            && !matches!(via, Via::HonestCommand)
        {
            self.bodies.push(first["body"].clone());
            let later = step.details.iter().filter(|detail| detail.word == "then");
            names.extend(later.flat_map(|detail| detail.text.split(' ')).map(str::to_owned));
            self.try_callers(&step, via, &Case { sample: Some(0), always: Vec::new(), ..case }, &names)?;
        }
        println!(
            "{:5.1} s {}  line {}: {name:.60}",
            begun.elapsed().as_secs_f32(),
            report.counts,
            step.number
        );
        Ok(report.counts)
    }

    /// Has those with fewer rights run a row behind the honest relay: all of them, or in a sample each in turn. What the manual
    /// does not allow them must not even be sent.
    fn try_callers(&mut self, step: &Step, via: Via<'_>, case: &Case<'_>, names: &[String]) -> Result<()> {
        self.turn += 1;
        let count = if sample(1) == Some(1) { 1 } else { CALLERS.len() };
        for (key, role, class) in CALLERS.into_iter().cycle().skip(self.turn).take(count) {
            let ((report, ran), expected) =
                (self.check(step, via, case, key)?, rights::expected(names, role, class)?);
            if report.honest.is_empty() == (expected == "allowed") || ran.code == 0 {
                let (name, sent, said) = (case.name, report.honest.len(), ran.stderr.replace('\n', " "));
                self.faults.push(format!(
                    "{name}: {key} sends {sent} entries, but the manual says {expected}: {said}"
                ));
            }
        }
        Ok(())
    }

    /// Sends the relay the entries of all rows from people with each role and key; in a trusted fleet again after its lock.
    fn finish(mut self) -> Result<Vec<String>> {
        let (fleet, is_trusted) = (&*self.fleet, self.portal == Portal::Trusted);
        let shown = fleet.qb.json(&["fleet", "show"])?;
        let id = shown["id"].as_str().context("the fleet has no id")?.parse()?;
        let people = People::add(
            fleet.relay.door(),
            id,
            &Signatory::of_file("mira", &fleet.dir.join("keys/acme.key"))?,
        )?;
        self.faults.extend(people.mismatches(&self.bodies, is_trusted)?);
        if is_trusted {
            fleet.qb.ok(&["fleet", "lock", "--no-passphrase", "-y", "--no-wait"])?;
            self.faults.extend(people.mismatches(&self.bodies, false)?);
        }
        Ok(self.faults)
    }
}
