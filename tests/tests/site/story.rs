//! The story of `../story` with the driver `rehearsal`. The browser is left out: at a relay, it offers only Kubernetes.

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::command::Qb;
use qb_tests::fleet::Id;
use qb_tests::relay::Relay;
use qb_tests::site::{Layout, Site};
use qb_tests::wait::eventually;
use qb_tests::{http, packages};
use serde_json::Value;

use crate::SOON;
use crate::ways::{self, Commands, Curl, Files, Machine, SITE, Way};

const DRIVER: &str = "rehearsal";
const NET: [u8; 3] = [127, 0, 221];
const RELAY_PORT: u16 = 18_821;

type Open = fn(Commands) -> Result<Box<dyn Way>>;

const WAYS: [(&str, Open); 3] = [
    ("qb", |commands| Ok(Box::new(commands))),
    ("curl", |commands| Ok(Box::new(Curl::start(commands)?))),
    ("apply", |commands| Ok(Box::new(Files::new(commands)))),
];

/// An agent on loopback.
struct Agent {
    site: Site,
    observer: Qb,
}

impl Machine for Agent {
    fn name(&self) -> String {
        self.site.agents[0].spec.name.clone()
    }

    fn driver(&self) -> &'static str {
        DRIVER
    }

    /// The line needs root, so the agent is started with the enrolment file instead.
    fn install(&mut self, line: &str) -> Result<Id> {
        ensure!(line.contains("sha256sum"), "the install command lacks a checksum: {line}");
        self.site.start()?;
        self.observer.ok(&["site", "use", &self.site.enrolment.to_string_lossy()])?;
        eventually(SOON, "the machine waits", || {
            let nodes = self.get("/nodes")?;
            let field = |name| nodes[0][name].as_str().map(str::to_owned).context("it is not listed");
            Ok(Id { fingerprint: field("fingerprint")?, words: field("words")? })
        })
    }

    fn offer(&mut self, index: usize) -> Result<String> {
        Ok(format!("1.0.{index}"))
    }

    fn image(&self) -> Result<String> {
        bail!("a rehearsal has no images")
    }

    fn get(&self, leaf: &str) -> Result<Value> {
        http::get(&self.site.agents[0].socket(), &self.site.path(leaf))
    }

    fn qb(&self, args: &[&str]) -> Result<Value> {
        let door = format!("--door=unix:{}", self.site.agents[0].socket().display());
        self.observer.json(&[&[door.as_str()], args].concat())
    }

    fn kubectl(&self, _: &[&str]) -> Result<String> {
        bail!("a rehearsal has no Kubernetes")
    }
}

fn tell_by(_: &str, open: &Open) -> Result<Vec<String>> {
    let (dir, binaries) = (tempfile::Builder::new().prefix("qb").tempdir()?, Binaries::find()?.with_relay()?);
    let mut relay = Relay::open(dir.path(), RELAY_PORT, &binaries)?;
    packages::stock(&relay.packages(), 2_000)?;
    // A relay reads its packages when it starts.
    relay.kill();
    relay.start()?;
    let site =
        Site::open_of(&Layout { dir: dir.path().join("s"), name: SITE.into(), net: NET }, &binaries, 1)?;
    site.ports_free()?;
    let mut way = open(Commands::create_site(site.qb.clone(), &relay, DRIVER)?)?;
    let observer = Qb { config: dir.path().join("observer/config.toml"), ..site.qb.clone() };
    let mut agent = Agent { site, observer };
    ways::tell(&mut *way, &mut agent)
        .map_err(|e| anyhow!("{e:#}\n{}{}", agent.site.tails(15), relay.tail(10)))
}

#[test]
fn commands_curl_and_files_leave_equal_sites() -> Result<()> {
    ways::compare(DRIVER, &WAYS, tell_by)
}
