//! Runs every command that changes a site behind a door that lies. The commands are in `commands.txt`.

mod table;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use qb_model::action::ACTIONS;
use qb_model::attest::{Attestation, verify};
use qb_tests::binaries::Binaries;
use qb_tests::command::{Qb, Ran};
use qb_tests::kubernetes::sham_folder;
use qb_tests::lying_door::{Address, Case, Proxy, is_chosen};
use qb_tests::relay::Relay;
use qb_tests::signing::now;
use qb_tests::site::Site;
use qb_tests::wait::eventually;
use qb_tests::{skipped, small_release};
use serde_json::Value;

use super::{GROWN, made, or_logs, t29_backups};
use table::Step;

/// Folders in which `qb` remembers something from one run to the next.
const REMEMBERED: [&str; 3] = ["known", "intents", "out"];
/// The highest exit code of an orderly end.
const LAST_EXIT_CODE: i32 = 7;

#[test]
fn the_table_has_every_command_and_every_order() -> Result<()> {
    let steps = table::read()?;
    let lines = |word: &'static str| steps.iter().filter(move |step| step.word == word);
    let rows: Vec<_> = lines("qb").map(Step::row).collect::<Result<_>>()?;
    let is_below =
        |line: &str, command: &str| line.strip_prefix(command).is_some_and(|rest| rest.starts_with(' '));
    // Another test compares this page with the help of the program.
    let page = fs::read_to_string(qb_tests::surface::root().join("docs/cli.md"))?;
    let all = Vec::from_iter(page.lines().filter_map(|line| line.strip_prefix("| [`qb ")?.split('`').next()));
    let commands = all.iter().copied().filter(|command| !all.iter().any(|other| is_below(other, command)));
    let without_row =
        commands.filter(|name| !rows.iter().any(|(line, _)| line == name || is_below(line, name)));
    let signed = BTreeSet::from_iter(rows.iter().flat_map(|(_, orders)| orders.split(' ')));
    let never_signed = ACTIONS.iter().copied().filter(|name| !signed.contains(name));
    let missing = BTreeSet::from_iter(without_row.chain(never_signed));
    let excused = lines("unchecked").chain(lines("unsigned")).flat_map(|step| step.text.split(", "));
    let excused = BTreeSet::from_iter(excused);
    let (forgotten, outdated) = (&missing - &excused, &excused - &missing);
    ensure!(missing == excused, "commands.txt needs rows for {forgotten:?}, and no excuse for {outdated:?}");
    Ok(())
}

#[test]
fn no_answer_of_a_door_changes_what_is_signed() -> Result<()> {
    let mut fixture = made(146)?;
    let result = run_table(&mut fixture.site);
    let faults = or_logs(&fixture, result);
    ensure!(faults.is_empty(), "{} lines above begin with FAULT", faults.len());
    Ok(())
}

fn run_table(site: &mut Site) -> Result<Vec<String>> {
    let steps = table::read()?;
    let is_wanted = |step: &Step| step.word == "qb" && is_chosen(&step.text);
    let last = steps.iter().rposition(is_wanted).context("no row begins with a text of QB_COMMANDS")?;
    if steps.iter().any(|step| step.word == "qb" && !is_wanted(step)) {
        skipped("QB_COMMANDS leaves out some commands");
    }
    let binaries = Binaries::find()?.with_relay()?;
    let relay = Relay::open(&site.dir, 18_546, &binaries)?;
    sham_folder(&site.dir.join("k8s"), 1_000)?;
    let mut files = small_release::publish(&site.dir.join("catalogue"))?;
    let image = format!("a.example/app:1@sha256:{}", small_release::image(&mut files, "/a.example/app", "1"));
    let environment = vec![
        format!("PATH={}:/usr/bin:/bin", binaries.dir.display()),
        // A lie can make a command download a release.
        format!("QB_MIRROR={}", small_release::serve(files)?),
    ];
    let values = [("relay", relay.url()), ("relay-key", relay.key.to_string()), ("image", image)];
    let values = values.map(|(name, value)| (name.to_owned(), value)).to_vec();
    site.start()?;
    let mut runner = Runner { site, environment, values, common: Vec::new(), faults: Vec::new(), tried: 0 };
    for step in steps[..=last].iter().filter(|step| step.word != "qb" || is_wanted(step)) {
        let (begun, tried, faults) = (Instant::now(), runner.tried, runner.faults.len());
        if let Err(error) = runner.step(step) {
            runner.faults.push(format!("commands.txt, line {}: {error:#}", step.number));
        }
        let (seconds, lies) = (begun.elapsed().as_secs_f32(), runner.tried - tried);
        println!("{seconds:6.1} s {lies:5} lies  {} {:.80}", step.word, step.text);
        runner.faults[faults..].iter().for_each(|fault| println!("FAULT {fault}"));
    }
    println!("{} lies in all", runner.tried);
    Ok(runner.faults)
}

struct Runner<'a> {
    site: &'a mut Site,
    environment: Vec<String>,
    values: Vec<(String, String)>,
    /// Details that apply to every row.
    common: Vec<Step>,
    faults: Vec<String>,
    tried: usize,
}

impl Runner<'_> {
    fn shell(&self, script: &str) -> Result<Ran> {
        let dir = self.site.dir.to_string_lossy();
        let environment = Vec::from_iter(self.environment.iter().map(String::as_str));
        let env = Qb { program: "/usr/bin/env".into(), ..self.site.qb.clone() };
        let ran = env.run(&[&["-C", &dir], environment.as_slice(), &["sh", "-euc", script]].concat())?;
        Ok(Ran { line: script.to_owned(), ..ran })
    }

    fn step(&mut self, written: &Step) -> Result<()> {
        let mut step = written.expanded(&self.values);
        if step.word == "qb" {
            step.details.extend_from_slice(&self.common);
        }
        let text = step.text.as_str();
        match step.word.as_str() {
            "qb" => self.row(written.row()?.0, &step)?,
            "common" => self.common.clone_from(&step.details),
            "do" => drop(self.shell(text)?.ended(0)?),
            "until" => drop(eventually(GROWN, "the condition holds", || self.shell(text)?.ended(0))?),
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
                let (digest, bytes) = t29_backups::copy(self.site, node, cluster, now().0)?;
                fs::write(self.site.agent(node)?.state.join(format!("blobs/{digest}.qbb")), bytes)?;
            }
            "checkpoint" => eventually(GROWN, "the voters sign the newest record", || {
                let id = self.site.view()?.id.parse()?;
                let signed = verify(id, &self.site.get::<Attestation>("/attestation")?.decode()?)?;
                ensure!(signed.chain_head.to_string() == self.site.head()?.hash, "they signed an older one");
                Ok(())
            })?,
            "unchecked" | "unsigned" => {}
            other => bail!("there is no step {other}"),
        }
        Ok(())
    }

    fn row(&mut self, name: &str, step: &Step) -> Result<()> {
        let (arguments, expected) = step.row()?;
        let socket = self.site.dir.join("proxy.sock");
        let proxy = Proxy::start(&Address::Unix(socket.clone()), Address::Unix(self.site.door()?))?;
        // A site that is not founded has only some of these.
        let examples = ["/nodes", "/clusters", "/bundles", "/admins"].map(|leaf| self.site.get(leaf).ok());
        let examples: Vec<Value> = examples.into_iter().flatten().collect();
        let saved = save(&self.site.dir)?;
        let known = if step.has("first-use") { &saved[..1] } else { &saved[..] };
        let script = format!("exec qb --door 'unix:{}' -y {arguments}", socket.display());
        let mut honest = None;
        let report = proxy.check(&Case { examples: &examples, ..step.case(name)? }, || {
            restore(&self.site.dir, known)?;
            let ran = self.shell(&script)?;
            ensure!(ran.code <= LAST_EXIT_CODE, "qb ended with {}: {}", ran.code, ran.stderr);
            let written = save(&self.site.dir)?.into_iter().filter(|file| !known.contains(file));
            written.for_each(|(_, bytes)| proxy.capture(&bytes));
            honest.get_or_insert(ran);
            Ok(())
        })?;
        restore(&self.site.dir, &saved)?;
        let honest = honest.context("the command did not run")?;
        let signed =
            report.honest.first().map_or_else(|| "nothing".to_owned(), |payload| orders(&payload["action"]));
        self.tried += report.tried;
        if signed != expected || (report.honest.is_empty() && honest.code != 0) {
            self.faults.push(format!(
                "{name}: signs {signed} behind the honest door: {}",
                honest.stderr.replace('\n', " ")
            ));
        }
        self.faults.extend(report.faults);
        Ok(())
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

/// The files that a run of `qb` may change, beginning with its configuration.
fn save(dir: &Path) -> Result<Vec<(PathBuf, Vec<u8>)>> {
    let mut paths = vec![dir.join("config.toml")];
    for folder in REMEMBERED.map(|name| dir.join(name)) {
        fs::create_dir_all(&folder)?;
        for entry in fs::read_dir(folder)? {
            paths.push(entry?.path());
        }
    }
    paths.into_iter().map(|path| Ok((path.clone(), fs::read(path)?))).collect()
}

fn restore(dir: &Path, files: &[(PathBuf, Vec<u8>)]) -> Result<()> {
    for folder in REMEMBERED.map(|name| dir.join(name)) {
        fs::remove_dir_all(&folder)?;
        fs::create_dir(&folder)?;
    }
    Ok(files.iter().try_for_each(|(path, bytes)| fs::write(path, bytes))?)
}
