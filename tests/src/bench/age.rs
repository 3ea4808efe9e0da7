//! What age costs: the same figures for a young and an old history, and the ratios of their medians.

mod pages;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::idle::{anonymous_kib, leave_alone};
use super::{cores, ms, print};
use crate::age::{Age, FLEET, SITE, SITE_NAME};
use crate::binaries::Binaries;
use crate::command::Qb;
use crate::http;
use crate::many_sites::await_nodes;
use crate::meter::Meter;
use crate::relay::Relay;
use crate::site::{Layout, Site};
use crate::views::{Head, Node};
use crate::wait::eventually;

/// How long anything may take, such as copying an audit archive to a new voter.
const LIMIT: Duration = Duration::from_secs(600);
/// The relay's port, and that of the meter in front of it.
const PORTS: [u16; 2] = [18_472, 18_473];
/// The largest ratio that is wanted.
const GOAL: f64 = 1.5;

/// The values of each figure. A name ends with its unit.
#[derive(Default)]
struct Samples(BTreeMap<String, Vec<f64>>);

impl Samples {
    fn add(&mut self, figure: &str, value: f64) {
        self.0.entry(figure.to_owned()).or_default().push(value);
    }

    /// Least, median and greatest value.
    fn spread(&self, figure: &str) -> Result<[f64; 3]> {
        let mut sorted = self.0.get(figure).with_context(|| format!("{figure} was not measured"))?.clone();
        sorted.sort_by(f64::total_cmp);
        Ok([0, sorted.len() / 2, sorted.len() - 1].map(|at| sorted[at]))
    }

    /// Runs commands of `qb`, and adds their time, their processor time and the bytes that a meter passes to them.
    fn commands(&mut self, figure: &str, qb: &Qb, meter: &Meter, lines: &[&str]) -> Result<()> {
        let script = String::from_iter(lines.iter().map(|line| format!("\"$0\" {line} >/dev/null; ")));
        let mut command = Command::new("bash");
        command.args(["-ec", &format!("TIMEFORMAT='%3R %3U %3S'; time {{ {script}}}")]).arg(&qb.program);
        command.env("QB_CONFIG", &qb.config).env("QB_NO_INPUT", "1").env("LC_ALL", "C");
        let mut said = String::new();
        let bytes = meter.count(|| {
            let ran = command.output()?;
            said = String::from_utf8_lossy(&ran.stderr).into_owned();
            ensure!(ran.status.success(), "{lines:?} failed: {said}");
            Ok(())
        })?;
        let times = said.lines().last().unwrap_or_default().split(' ').map(str::parse::<f64>);
        let [real, user, system] = times.collect::<Result<Vec<_>, _>>()?[..] else {
            anyhow::bail!("bash printed no times: {said}");
        };
        self.add(&format!("{figure}_ms"), (real * 1e3).round());
        self.add(&format!("{figure}_cpu_ms"), ((user + system) * 1e3).round());
        self.add(&format!("{figure}_bytes"), bytes as f64);
        Ok(())
    }
}

/// Measures two histories, each figure `rounds` times. `only` may be [`SITE`] or [`FLEET`].
///
/// # Errors
/// A history cannot be made, or something that is measured does not happen at all.
pub fn run(young: &str, old: &str, rounds: u8, only: Option<&str>) -> Result<()> {
    let binaries = Binaries::find()?.with_relay()?;
    print("setup", &json!({ "young": young, "old": old, "cores": cores(), "bin_dir": binaries.dir }))?;
    for part in [SITE, FLEET].into_iter().filter(|part| only.is_none_or(|only| only == *part)) {
        let measure = |age: &str| {
            let (age, mut samples) = (Age::new(age), Samples::default());
            let mut description = age.description(part)?;
            description["inputs"].take();
            print(&format!("age_{part}"), &description)?;
            let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
            let measure = if part == SITE { site } else { fleet };
            measure(&age, &binaries, dir.path(), rounds, &mut samples).map(|()| samples)
        };
        let (young, old) = (measure(young)?, measure(old)?);
        for (figure, values) in &young.0 {
            let (young, old) = (young.spread(figure)?, old.spread(figure)?);
            let ratio = (old[1] / young[1] * 100.0).round() / 100.0;
            let spread = |[min, median, max]: [f64; 3]| json!({ "min": min, "median": median, "max": max });
            print(
                &format!("age_{figure}"),
                &json!({ "n": values.len(), "young": spread(young), "old": spread(old), "ratio": ratio,
                    "within_goal": ratio <= GOAL }),
            )?;
        }
    }
    Ok(())
}

/// `qb` on a computer that has no files yet.
fn new_computer(binaries: &Binaries, dir: &Path, name: &str) -> Qb {
    Qb {
        program: binaries.qb.clone(),
        config: dir.join(name).join("config.toml"),
        roots: None,
        kubectl: None,
    }
}

fn site(age: &Age, binaries: &Binaries, dir: &Path, rounds: u8, samples: &mut Samples) -> Result<()> {
    let layout = Layout { dir: dir.join("s"), name: SITE_NAME.into(), net: [127, 252, 0] };
    let mut site = Site::open_of(&layout, binaries, 3 + rounds)?;
    site.ports_free()?;
    age.create_site(&site)?;
    let newcomers = site.agents.split_off(3);
    let measure = || -> Result<()> {
        three_voters(&mut site)?;
        let socket = dir.join("meter.sock");
        let meter = Meter::start_unix(&socket, &site.agents[0].socket())?;
        let door = [format!("unix:{}", socket.display())];
        for round in 0..rounds {
            let qb = new_computer(binaries, dir, &format!("computer-{round}"));
            age.use_site(&site, &qb, &door)?;
            samples.commands(
                "site_command",
                &qb,
                &meter,
                &[&format!("node label node-1 round={round} -y")],
            )?;
            // This one waits until the voters have signed the order, so that the next downloads only once.
            let file = dir.join(format!("{round}.backup"));
            qb.ok(&["site", "backup", &format!("{}.first", file.display()), "--no-passphrase"])?;
            samples.commands(
                "backup",
                &qb,
                &meter,
                &[&format!("site backup {} --no-passphrase", file.display())],
            )?;
            pages::of_site(&qb, &site.agents[0].url(), samples)?;
        }
        (0..rounds).try_for_each(|_| restart(&mut site, samples))?;
        newcomers.into_iter().try_for_each(|agent| {
            site.agents.push(agent);
            join(&mut site, samples)
        })
    };
    measure().inspect_err(|_| eprintln!("{}", site.tails(10)))
}

/// Adds two machines, and waits until they vote and have the audit archive, so that the site is at rest.
fn three_voters(site: &mut Site) -> Result<()> {
    site.start()?;
    eventually(LIMIT, "two machines are authorized", || {
        site.qb.ok(&["node", "authorize", "node-2", "node-3", "-y"])
    })?;
    await_nodes(site, "pool", LIMIT)?;
    eventually(LIMIT, "three voters have the archive", || {
        ensure!(site.view()?.voters.len() == 3, "they do not vote");
        for agent in &site.agents {
            let names =
                Vec::from_iter(std::fs::read_dir(agent.state.join("audit")).into_iter().flatten().flatten());
            let has_first =
                names.iter().any(|it| it.file_name().to_string_lossy().starts_with("0000000001-"));
            ensure!(has_first, "{} has {} segments", agent.spec.name, names.len());
        }
        site.qb.ok(&["site", "verify"]).map(drop)
    })
}

/// Restarts a voter that does not lead, and reads its memory when it has been at rest for a while.
fn restart(site: &mut Site, samples: &mut Samples) -> Result<()> {
    let leader = site.wait_for_leader()?;
    let name = if leader == "node-2" { "node-3" } else { "node-2" };
    let (head, path) = (site.head()?, site.path("/head?consistency=linearizable"));
    site.agent(name)?.stop()?;
    let (begun, socket) = (Instant::now(), site.agent(name)?.socket());
    site.start_one(name)?;
    eventually(LIMIT, "the voter is up to date", || {
        ensure!(http::get::<Head>(&socket, &path)?.index >= head.index, "it is behind");
        Ok(())
    })?;
    samples.add("voter_start_ms", ms(begun.elapsed()));
    leave_alone(Duration::from_secs(10))?;
    samples.add("voter_memory_kib", anonymous_kib(site.agent(name)?.pid()?)? as f64);
    Ok(())
}

/// From the order that authorizes the last agent, until its own door shows it in the pool. It is then stopped and revoked.
fn join(site: &mut Site, samples: &mut Samples) -> Result<()> {
    let name = site.agents.last().context("there is no agent")?.spec.name.clone();
    let (socket, path) = (site.agent(&name)?.socket(), site.path("/nodes"));
    site.start_one(&name)?;
    eventually(LIMIT, "the machine knocks", || site.qb.ok(&["node", "authorize", &name, "--plan"]))?;
    let begun = Instant::now();
    site.qb.ok(&["node", "authorize", &name, "-y"])?;
    eventually(LIMIT, "the machine is in the pool", || {
        let nodes: Vec<Node> = http::get(&socket, &path)?;
        ensure!(nodes.iter().any(|it| it.name == name && it.state == "pool" && it.waiting_on.is_none()));
        Ok(())
    })?;
    samples.add("join_ms", ms(begun.elapsed()));
    site.agent(&name)?.stop()?;
    site.qb.ok(&["node", "revoke", &name, "--confirm", &name]).map(drop)
}

fn fleet(age: &Age, binaries: &Binaries, dir: &Path, rounds: u8, samples: &mut Samples) -> Result<()> {
    let [server, public] = PORTS.map(|port| (Ipv4Addr::LOCALHOST, port).into());
    let meter = Meter::start(public, server)?;
    let mut relay = age.open_relay(dir, PORTS, binaries)?;
    samples.add("relay_database_bytes", database_bytes(&dir.join("relay/relay.sqlite"))?);
    let mut measure = |relay: &mut Relay, round: u8| -> Result<()> {
        relay.stop()?;
        let begun = Instant::now();
        relay.start()?;
        samples.add("relay_start_ms", ms(begun.elapsed()));
        samples.add("relay_memory_kib", anonymous_kib(relay.pid()?)? as f64);
        let qb = new_computer(binaries, dir, &format!("computer-{round}"));
        let order = format!(
            "alert threshold store-slow --warning {} --critical 500 --all-sites -y --no-wait",
            101 + round
        );
        samples.commands("fleet_command", &qb, &meter, &[&age.prepare_for_fleet(&qb, relay)?, &order])?;
        let qb = new_computer(binaries, dir, &format!("viewer-{round}"));
        age.use_fleet(&qb, relay)?;
        samples.commands("fleet_status_first", &qb, &meter, &["fleet status"])?;
        samples.commands("fleet_status", &qb, &meter, &["fleet status"])?;
        pages::of_fleet(&qb, relay, &meter, samples)
    };
    (0..rounds)
        .try_for_each(|round| measure(&mut relay, round))
        .inspect_err(|_| eprintln!("{}", relay.tail(10)))
}

/// The bytes of all tables and indexes, without archived entries of fleets and their parts.
fn database_bytes(path: &Path) -> Result<f64> {
    let database = rusqlite::Connection::open_with_flags(path, rusqlite::OpenFlags::SQLITE_OPEN_READ_ONLY)?;
    let sql = "SELECT total(pgsize) + (SELECT total(bytes - archived) FROM fleets) FROM dbstat JOIN sqlite_schema USING (name)
               WHERE tbl_name NOT IN ('fleet_entries', 'fleet_parts')";
    Ok(database.query_row(sql, [], |row| row.get(0))?)
}
