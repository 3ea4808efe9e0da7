//! Runs every command that changes a site behind a door that lies, and the routes of `qb serve` that stand for them. The
//! commands are in `commands.txt`. `fleet.rs` does the same for fleets.

mod coverage;
mod files;
mod fleet;
mod portal;
mod rest;
mod table;

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use qb_model::attest::{Attestation, verify};
use qb_tests::binaries::Binaries;
use qb_tests::command::{Qb, Ran};
use qb_tests::kubernetes::sham_folder;
use qb_tests::lying_door::{Address, Case, Counts, Ending, Proxy, is_chosen};
use qb_tests::relay::Relay;
use qb_tests::signing::now;
use qb_tests::site::Site;
use qb_tests::wait::eventually;
use qb_tests::{skipped, small_release};
use serde_json::Value;

use super::{GROWN, backups, made, or_logs};
use table::Step;

/// How `qb` reports an answer that it cannot parse. If the text changes, the test only takes longer.
const UNPARSABLE: &str = "Cannot read the site's answer to ";
/// The highest exit code of an orderly end.
const LAST_EXIT_CODE: i32 = 7;

/// Whether the site trusts its portal.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Portal {
    Locked,
    /// Only `qb apply` and the routes get lies. The routes run the commands, so these are not tried twice.
    Trusted,
}

/// How a row is run.
#[derive(Clone, Copy)]
enum Via<'a> {
    Command,
    /// Only behind the honest door, to compare a route with it.
    HonestCommand,
    Route(&'a rest::Request),
}

#[test]
fn no_answer_of_a_door_changes_what_is_signed() -> Result<()> {
    check_site(146, Portal::Locked, [18_546, 18_547])
}

#[test]
fn nor_for_routes_and_files_at_a_site_that_trusts_its_portal() -> Result<()> {
    check_site(222, Portal::Trusted, [18_822, 18_823])
}

/// `relay_ports` are the relay's own port, and that of the proxy at which agents and `qb` reach it.
fn check_site(net: u8, portal: Portal, relay_ports: [u16; 2]) -> Result<()> {
    let mut fixture = made(net)?;
    let result = run_table(&mut fixture.site, portal, relay_ports);
    let faults = or_logs(&fixture, result);
    ensure!(faults.is_empty(), "{} lines above begin with FAULT", faults.len());
    Ok(())
}

fn run_table(site: &mut Site, portal: Portal, relay_ports: [u16; 2]) -> Result<Vec<String>> {
    let steps = table::read("commands.txt")?;
    // `qb portal` signs the intent of the row before it.
    let before_portal =
        steps.windows(2).find(|pair| pair[1].text.starts_with("portal =>") && is_chosen("portal"));
    let is_needed = |step: &Step| before_portal.is_some_and(|pair| pair[0].number == step.number);
    let is_wanted = |step: &Step| step.word == "qb" && (is_chosen(&step.text) || is_needed(step));
    let is_of_fleet = table::read("fleet.txt")?.iter().any(is_wanted);
    ensure!(steps.iter().any(is_wanted) || is_of_fleet, "no row begins with a text of QB_COMMANDS");
    if steps.iter().any(|step| step.word == "qb" && !is_wanted(step)) {
        skipped("QB_COMMANDS leaves out some commands");
    }
    let requests = rest::requests(&rest::routes(&site.qb, "/v1/sites")?, &steps)?;
    let ways = |step: &Step| match (portal, requests.get(&step.number)) {
        _ if !is_wanted(step) => vec![],
        (Portal::Locked, Some(request)) => vec![Via::Command, Via::Route(request)],
        (Portal::Trusted, Some(request)) => vec![Via::HonestCommand, Via::Route(request)],
        (Portal::Trusted, None) if !step.text.starts_with("apply ") => vec![],
        (_, None) => vec![Via::Command],
    };
    let end = steps.iter().rposition(|step| !ways(step).is_empty()).map_or(0, |last| last + 1);
    let binaries = Binaries::find()?.with_relay()?;
    let [own, public] = relay_ports.map(|port| Address::Tcp((Ipv4Addr::LOCALHOST, port).into()));
    let relay_proxy = Proxy::start(&public, own)?;
    let relay = Relay::open_behind(&site.dir, relay_ports[0], relay_ports[1], &binaries)?;
    sham_folder(&site.dir.join("k8s"), 1_000)?;
    let mut files = small_release::publish(&site.dir.join("catalogue"))?;
    let image = format!("a.example/app:1@sha256:{}", small_release::image(&mut files, "/a.example/app", "1"));
    let environment = environment(&binaries, &small_release::serve(files)?);
    let values = [("relay", relay.url()), ("relay-key", relay.key.to_string()), ("image", image)];
    let values = values.map(|(name, value)| (name.to_owned(), value)).to_vec();
    site.start()?;
    let mut proxies = Vec::new();
    for agent in &site.agents {
        let socket = agent.socket();
        let proxy =
            Proxy::start(&Address::Unix(socket.with_extension("proxy")), Address::Unix(socket.clone()))?;
        proxies.push((socket, proxy));
    }
    let dir = site.dir.to_string_lossy();
    let env = Vec::from_iter(["-C", &dir].into_iter().chain(environment.iter().map(String::as_str)));
    let server = rest::Server::start(&site.qb, &env)?;
    let mut runner = Runner {
        site,
        portal,
        server,
        relay,
        relay_proxy,
        proxies,
        environment,
        values,
        common: Vec::new(),
        examples: Vec::new(),
        last_signed: Value::Null,
        faults: Vec::new(),
    };
    let (started, mut rows, mut total) = (Instant::now(), 0, Counts::default());
    for step in &steps[..end] {
        let faults = runner.faults.len();
        let result = if step.word != "qb" {
            runner.step(step)
        } else {
            ways(step).into_iter().try_for_each(|via| {
                let (begun, counts) = (Instant::now(), runner.row(step, via)?);
                let name = match via {
                    Via::HonestCommand => return Ok(()),
                    Via::Command => &step.text,
                    Via::Route(request) => &request.id,
                };
                rows += 1;
                total += counts;
                println!(
                    "{:5.1} s {counts}  line {}: {name:.60}",
                    begun.elapsed().as_secs_f32(),
                    step.number
                );
                Ok(())
            })
        };
        runner
            .faults
            .extend(result.err().map(|error| format!("commands.txt, line {}: {error:#}", step.number)));
        runner.faults[faults..].iter().for_each(|fault| println!("FAULT {fault}"));
    }
    println!("{rows} rows in {} s, {total}", started.elapsed().as_secs());
    Ok(runner.faults)
}

/// The variables of all scripts and commands, each as `NAME=VALUE`.
fn environment(binaries: &Binaries, mirror: &str) -> Vec<String> {
    vec![
        format!("PATH={}:/usr/bin:/bin", binaries.dir.display()),
        concat!("HELM=", env!("CARGO_MANIFEST_DIR"), "/../target/helm/bin/helm").to_owned(),
        // This spares each run the search for the time zone.
        "TZ=UTC0".to_owned(),
        // A lie can make a command download a release.
        format!("QB_MIRROR={mirror}"),
    ]
}

fn shell(qb: &Qb, dir: &Path, environment: &[String], script: &str) -> Result<Ran> {
    let (dir, environment) = (dir.to_string_lossy(), Vec::from_iter(environment.iter().map(String::as_str)));
    let env = Qb { program: "/usr/bin/env".into(), ..qb.clone() };
    let ran = env.run(&[&["-C", &dir], environment.as_slice(), &["sh", "-euc", script]].concat())?;
    Ok(Ran { line: script.to_owned(), ..ran })
}

struct Runner<'a> {
    site: &'a mut Site,
    portal: Portal,
    server: rest::Server,
    relay: Relay,
    relay_proxy: Proxy,
    /// Each agent's socket, and the proxy in front of it.
    proxies: Vec<(PathBuf, Proxy)>,
    environment: Vec<String>,
    values: Vec<(String, String)>,
    /// Details that apply to every row.
    common: Vec<Step>,
    faults: Vec<String>,
    /// Views that supply plausible values; empty after the site has changed.
    examples: Vec<Value>,
    /// What the previous row signed behind the honest door.
    last_signed: Value,
}

impl Runner<'_> {
    fn shell(&self, script: &str) -> Result<Ran> {
        shell(&self.site.qb, &self.site.dir, &self.environment, script)
    }

    fn step(&mut self, written: &Step) -> Result<()> {
        let step = written.expanded(&self.values);
        self.examples.clear();
        let text = step.text.as_str();
        match step.word.as_str() {
            "common" => self.common.clone_from(&step.details),
            "locked" if self.portal == Portal::Trusted => {}
            "trusting" if self.portal == Portal::Locked => {}
            "do" | "locked" => drop(self.shell(text)?.ended(0)?),
            "until" | "trusting" => {
                drop(eventually(GROWN, "the condition holds", || self.shell(text)?.ended(0))?);
            }
            "let" => {
                let (name, script) = text.split_once(" = ").context("write: let NAME = SCRIPT")?;
                let value = self.shell(script)?.ended(0)?.stdout.trim().to_owned();
                ensure!(!value.is_empty(), "{script} printed nothing");
                self.values.push((name.to_owned(), value));
            }
            "stop" => text.split(' ').try_for_each(|name| self.site.agent(name)?.stop())?,
            "start" => text.split(' ').try_for_each(|name| self.site.start_one(name))?,
            "backup" => {
                let (cluster, node) = text.split_once(' ').context("write: backup CLUSTER NODE")?;
                // Two copies of the same millisecond would be one file.
                let taken = now();
                while now() == taken {
                    std::thread::yield_now();
                }
                let (digest, bytes) = backups::copy(self.site, node, cluster, taken.0)?;
                fs::write(self.site.agent(node)?.state.join(format!("blobs/{digest}.qbb")), bytes)?;
            }
            "checkpoint" => eventually(GROWN, "the voters sign the newest record", || {
                let id = self.site.view()?.id.parse()?;
                let signed = verify(id, &self.site.get::<Attestation>("/attestation")?.decode()?)?;
                ensure!(signed.chain_head.to_string() == self.site.head()?.hash, "they signed an older one");
                Ok(())
            })?,
            "copied" => self.relay.await_audit_copy(self.site.head()?.index)?,
            "offline" => self.relay_proxy.cut_links(),
            "unchecked" | "unsigned" | "unrouted" | "unapplied" => {}
            other => bail!("there is no step {other}"),
        }
        Ok(())
    }

    fn row(&mut self, written: &Step, via: Via<'_>) -> Result<Counts> {
        let mut step = written.expanded(&self.values);
        step.details.extend_from_slice(&self.common);
        let (line, (arguments, expected)) = (written.row()?.0, step.row()?);
        let name = match via {
            Via::Route(request) => format!("{} for {line}", request.id),
            _ => line.to_owned(),
        };
        if self.examples.is_empty() {
            // A site that is not founded has only some of these.
            let views =
                ["/nodes", "/clusters", "/bundles", "/admins"].map(|leaf| self.site.get::<Value>(leaf));
            self.examples.extend(views.into_iter().flatten());
        }
        let (proxy, door) = if step.has("relay") {
            (&self.relay_proxy, format!("relay:{}", self.relay.url()))
        } else {
            let socket = self.site.door()?;
            let (_, proxy) = self.proxies.iter().find(|(own, _)| *own == socket).context("no such agent")?;
            (proxy, format!("unix:{}", socket.with_extension("proxy").display()))
        };
        let (dir, known) = (&self.site.dir, self.site.dir.join(files::KNOWN));
        let mut saved = files::save(dir)?;
        let mut initial = saved.clone();
        initial.retain(|path, _| !(step.has("first-use") && path.starts_with(&known)));
        files::restore(dir, &initial)?;
        let mut honest = None;
        let mut case = Case { examples: &self.examples, ..step.case(&name)? };
        if matches!(via, Via::HonestCommand) {
            (case.sample, case.always) = (Some(0), Vec::new());
        }
        let report = proxy.check(&case, || {
            let ran = match (via, arguments) {
                (Via::Route(request), _) => self.server.send(request, &self.values, Some(&door)),
                (_, "portal") => {
                    portal::sign(&self.site.qb, &door, self.last_signed.clone(), &dir.join("portal.log"))
                }
                _ => self.shell(&format!("exec qb --door '{door}' -y {arguments}")),
            };
            let (changed, ran) = (files::restore(dir, &initial)?, ran?);
            ensure!(ran.code <= LAST_EXIT_CODE, "qb ended with {}: {}", ran.code, ran.stderr);
            let (cache, outputs): (Vec<_>, Vec<_>) =
                changed.into_iter().partition(|(path, _)| path.starts_with(&known));
            outputs.iter().for_each(|(_, bytes)| proxy.capture(bytes));
            proxy.capture(ran.stdout.as_bytes());
            proxy.set_ending(match ran.code {
                0 => Ending::Success,
                _ if ran.stderr.contains(UNPARSABLE) => Ending::Unparsable,
                _ => Ending::Other,
            });
            honest.get_or_insert((ran, cache));
            Ok(())
        })?;
        let (honest, cache) = honest.context("the command did not run")?;
        // The next row need not verify the same records again.
        if !step.has("first-use") {
            saved.extend(cache);
        }
        files::restore(dir, &saved)?;
        let signed =
            report.honest.first().map_or_else(|| "nothing".to_owned(), |payload| orders(&payload["action"]));
        let before =
            std::mem::replace(&mut self.last_signed, report.honest.first().cloned().unwrap_or_default());
        let (by_command, now) = (&before["action"], &self.last_signed["action"]);
        let is_exact = case.uncompared.is_empty() && case.relative.is_empty();
        if matches!(via, Via::Route(request) if is_exact && !request.has_default) && by_command != now {
            self.faults.push(format!("{name}: signs {now}, but its command signs {by_command}"));
        }
        // Trusting the portal raises the feature level, so that single fields can be changed from the start.
        let is_expected = signed == expected
            || (self.portal == Portal::Trusted && signed == format!("with.fields {expected}"));
        if !is_expected || (report.honest.is_empty() && honest.code != 0) {
            self.faults.push(format!(
                "{name}: signs {signed} behind the honest door: {}",
                honest.stderr.replace('\n', " ")
            ));
        }
        self.faults.extend(report.faults);
        Ok(report.counts)
    }
}

/// The name of an order, after those of its wrappers.
fn orders(action: &Value) -> String {
    match action.as_object().and_then(|action| action.iter().next()) {
        Some((name, fields)) if name.starts_with("with.") => format!("{name} {}", orders(&fields["order"])),
        Some((name, _)) => name.clone(),
        None => "document".to_owned(),
    }
}
