//! A company with three shops, at a terminal: each task is one command, and at most one confirmation.

use std::io::{BufReader, Read as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::many_sites::{Company, await_nodes};
use qb_tests::site::Site;
use qb_tests::wait::eventually;

const SHOPS: [&str; 3] = ["lyon", "nice", "pau"];
const TEMPLATE: &str = "template: shop
labels: {region: $(region)}
machines: [node-1]
clusters:
  till: {driver: rehearsal}
alerts:
  thresholds:
    store-slow: {warning: 200, critical: 900}
";
const ROWS: &str = "Name;Region\r\nlyon;east\r\nnice;south\r\npau;south\r\n";

/// Types `qb LINE` at a terminal, and returns what that shows. The command must ask once if there is an answer, and otherwise
/// not at all.
fn type_in(company: &Company, line: &str, answer: Option<&str>) -> Result<String> {
    let mut terminal = Command::new("timeout")
        .args([
            "300",
            "script",
            "--quiet",
            "--return",
            "-c",
            &format!("stty cols 400; \"$QB\" {line}"),
            "/dev/null",
        ])
        .env_clear()
        .envs([("PATH", "/usr/bin:/bin"), ("TERM", "xterm"), ("NO_COLOR", "1")])
        .envs([("QB", &company.qb.program), ("QB_CONFIG", &company.qb.config)])
        .current_dir(company.dir.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let (mut keys, screen) = terminal.stdin.take().zip(terminal.stdout.take()).context("no pipes")?;
    let (mut shown, mut questions) = (Vec::new(), 0);
    for byte in BufReader::new(screen).bytes() {
        shown.push(byte?);
        if shown.ends_with(b"[y/N] ") || shown.ends_with(b" to sign: ") {
            questions += 1;
            writeln!(keys, "{}", answer.unwrap_or("n"))?;
        }
    }
    let (ended, shown) = (terminal.wait()?, String::from_utf8_lossy(&shown).into_owned());
    eprintln!("$ qb {line}\n{shown}");
    ensure!(ended.success(), "qb {line} ended with {ended}");
    ensure!(questions == usize::from(answer.is_some()), "qb {line} asked {questions} questions");
    Ok(shown)
}

fn has(text: &str, words: &[&str]) -> Result<()> {
    ensure!(words.iter().all(|word| text.contains(word)), "not all of {words:?} are in:\n{text}");
    Ok(())
}

/// Copies the only box to the machine of a site, and switches that on.
fn ship(company: &Company, site: &mut Site) -> Result<()> {
    let folder =
        std::fs::read_dir(company.dir.path().join("fleets/acme/boxes"))?.next().context("no box")??.path();
    std::fs::copy(folder.join("site.enroll.json"), &site.enrolment)?;
    std::fs::DirBuilder::new().mode(0o700).create(&site.agents[0].state)?;
    std::fs::copy(folder.join("join.token"), site.agents[0].state.join("join.token"))?;
    site.start()
}

fn tasks(company: &Company, sites: &mut [Site]) -> Result<()> {
    let (read, confirm) =
        (|line: &str| type_in(company, line, None), |line: &str| type_in(company, line, Some("y")));
    for site in &mut sites[..3] {
        site.create()?;
        site.start()?;
        await_nodes(site, "waiting", company.limit())?;
        company.run(&format!("--site {} node authorize --waiting -y", site.name))?;
        await_nodes(site, "pool", company.limit())?;
    }
    confirm("fleet join --all")?;

    // A colleague makes a key, is added, and types the line that this prints.
    read("--config ana/config.toml key new ana --no-passphrase")?;
    let key = r#""$("$QB" --config ana/config.toml key export-public ana)""#;
    let added = confirm(&format!("fleet admin add ana --role operator --public-key={key}"))?;
    let line = added.lines().find_map(|line| line.split_once("ana types: qb ")).context("no line for ana")?.1;
    read(&format!("--config ana/config.toml {}", line.trim()))?;
    has(&read("--config ana/config.toml node list --all-sites")?, &SHOPS)?;

    // A template for the three, and then one more row.
    let folder = company.dir.path().join("shops");
    std::fs::create_dir(&folder)?;
    std::fs::write(folder.join("template.yaml"), TEMPLATE)?;
    std::fs::write(folder.join("sites.csv"), ROWS)?;
    read("bundle build --driver rehearsal --version 1.0.0 -o till.qbb")?;
    read("fleet bundle push till.qbb")?;
    confirm("apply -f shops --wait=3m")?;
    std::fs::write(folder.join("sites.csv"), format!("{ROWS}oslo;north\r\n"))?;
    confirm("apply -f shops")?;
    ship(company, &mut sites[3])?;
    eventually(company.limit(), "all four shops report their cluster", || {
        let status = company.status()?;
        let is_ready = |at: usize| status["sites"][at]["report"]["clusters"][0]["state"] == "ready";
        ensure!((0..4).all(is_ready), "{status}");
        has(
            &company
                .run(&format!("apply -f {} --plan", folder.display()))
                .map(|ran| ran.stdout + &ran.stderr)?,
            &["Nothing to do"],
        )
    })?;

    // The exit code of the status depends on alerts about the machine that runs this test.
    has(&read("fleet status --versions || true")?, &["rehearsal", "1.0.0", "agent", "lyon"])?;
    has(&confirm("node policy --consent on --sites region=south")?, &["confirmed by 2 sites"])?;
    let rollout =
        "alert threshold store-elections --warning 9 --all-sites --waves 1,10%,rest --soak 2s --wait=4m";
    has(&confirm(rollout)?, &["wave 3: 2 sites", "confirmed by 4 sites"])?;
    let signed = confirm("alert threshold store-elections --warning 8 --all-sites --waves 1,rest --soak 1h")?;
    let order =
        signed.split_once("qb fleet order show ").and_then(|(_, rest)| rest.split_whitespace().next());
    let order = order.context("the order's number is not shown")?;
    for (verb, state) in [("pause", "paused:"), ("resume", "running:"), ("withdraw", "withdrawn:")] {
        has(&confirm(&format!("fleet order {verb} {order}"))?, &["confirmed by 4 sites"])?;
        has(&read(&format!("fleet order show {order}"))?, &[state])?;
    }
    has(&type_in(company, "fleet admin remove ana", Some("ana"))?, &["confirmed by 4 sites"])?;
    for site in sites {
        let admins: serde_json::Value = site.get("/admins")?;
        ensure!(!admins.to_string().contains("fleet-ana"), "{}: {admins}", site.name);
    }
    Ok(())
}

#[test]
fn each_task_is_one_command_and_one_confirmation() -> Result<()> {
    let company = Company::create(92)?;
    let machines =
        SHOPS.into_iter().chain(["oslo"]).enumerate().map(|(number, name)| company.machines(name, number, 1));
    let mut sites = machines.collect::<Result<Vec<_>>>()?;
    tasks(&company, &mut sites).map_err(|error| {
        let agents = String::from_iter(sites.iter().map(|site| site.tails(10)));
        anyhow!("{agents}{}\n{error:#}", company.service.tails(10))
    })
}
