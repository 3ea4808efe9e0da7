//! Fleets of real processes: a relay, some sites, and the laptop of their owner.

mod addon_upgrades;
mod archive_files;
mod bootstrap;
mod bundles;
mod charts;
mod checkpoints;
mod cli;
mod downloads;
mod from_sites;
mod generated;
mod history;
mod library;
mod lifetime;
mod orders;
mod pipelines;
mod portal;
mod rebuild;
mod rest;
mod rollouts;
mod routes;
mod secrets;
mod ssh_agent;
mod transfers;
mod trust;
mod view;
mod yaml;

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use qb_tests::age::{Age, SITE_NAME, delete_cluster};
use qb_tests::binaries::Binaries;
use qb_tests::command::Qb;
use qb_tests::relay::Relay;
use qb_tests::site::{Layout, Site};
use qb_tests::wait::eventually;

use super::SOON;

/// The fleet `acme` of the org `acme`. Its owner is `mira`, who signs with the key `acme`.
pub(crate) struct Fleet {
    /// Founded sites. Their `qb` is the laptop's, so commands need `--site`.
    sites: Vec<Site>,
    pub(crate) relay: Relay,
    /// `qb` on the laptop.
    pub(crate) qb: Qb,
    /// The laptop's folder, in which scripts run.
    pub(crate) dir: PathBuf,
    pub(crate) binaries: Binaries,
    net: u8,
    _temporary: tempfile::TempDir,
}

impl Fleet {
    /// Runs a test on a new fleet without sites, and adds the logs to a failure. Each test has its own `net`: its sites
    /// use the addresses 127.`net`.*.*, and its relay the port 19,400 + `net`. With `QB_AGE`, the fleet
    /// and the site `lyon` are old ones.
    fn test(net: u8, test: impl FnOnce(&mut Self) -> Result<()>) {
        Self::test_behind(net, 19_400 + u16::from(net), test);
    }

    /// The same for a relay that is known by another port, where something passes its connections on.
    pub(crate) fn test_behind(net: u8, public: u16, test: impl FnOnce(&mut Self) -> Result<()>) {
        let mut fleet = Self::open(net, public).expect("a relay starts");
        if let Err(error) = fleet.create().and_then(|()| test(&mut fleet)) {
            let agents: String = fleet.sites.iter().map(|site| site.tails(15)).collect();
            panic!("{agents}--- relay\n{}\n{error:#}", fleet.relay.tail(15));
        }
    }

    fn create(&self) -> Result<()> {
        if let Some(age) = Age::chosen() {
            return age.use_fleet(&self.qb, &self.relay);
        }
        self.shell(
            r#"qb key new acme --no-passphrase
            qb fleet create acme --relay "$RELAY" --relay-key="$RELAY_KEY" --org acme --admin mira --key acme -y"#,
        )
    }

    fn open(net: u8, public: u16) -> Result<Self> {
        let temporary = tempfile::Builder::new().prefix("qb").tempdir()?;
        let (dir, binaries) = (temporary.path().to_owned(), Binaries::find()?.with_relay()?);
        let port = 19_400 + u16::from(net);
        let relay = match Age::chosen() {
            Some(age) => age.open_relay_without_sites(&dir, [port, public], &binaries)?,
            None => Relay::open_behind(&dir, port, public, &binaries)?,
        };
        let qb =
            Qb { program: binaries.qb.clone(), config: dir.join("config.toml"), roots: None, kubectl: None };
        Ok(Self { sites: Vec::new(), relay, qb, dir, binaries, net, _temporary: temporary })
    }

    /// Adds the machines `node-1`, `node-2`, ... of a site. Nothing is created or started.
    fn machines(&mut self, name: &str, agents: u8) -> Result<&mut Site> {
        let net = [127, self.net, u8::try_from(self.sites.len())?];
        let layout = Layout { dir: self.dir.join(name), name: name.into(), net };
        let mut site = Site::open_of(&layout, &self.binaries, agents)?;
        site.ports_free()?;
        site.qb = self.qb.clone();
        self.sites.push(site);
        self.site(name)
    }

    /// Founds a site with a key of its own. It knows neither the relay nor the fleet.
    pub(crate) fn found(&mut self, name: &str, agents: u8) -> Result<()> {
        let site = self.machines(name, agents)?;
        let age = Age::chosen().filter(|_| name == SITE_NAME);
        age.as_ref().map_or_else(|| site.create(), |age| age.create_site(site))?;
        site.start()?;
        if age.is_some() {
            delete_cluster(site)?;
        }
        let new = usize::from(agents) - usize::from(age.is_some());
        if new > 0 {
            super::waiting(site, new)?;
            site.qb.ok(&["--site", name, "node", "authorize", "--waiting", "-y"])?;
        }
        eventually(SOON, "all nodes are in the pool", || {
            let mut nodes = site.nodes()?;
            nodes.retain(|node| node.state != "revoked");
            ensure!(nodes.iter().all(|node| node.state == "pool" && node.waiting_on.is_none()), "{nodes:?}");
            Ok(())
        })
    }

    /// Founds a site, and lets it join with these labels. It has sent its first report when this returns.
    fn join(&mut self, name: &str, agents: u8, labels: &[&str]) -> Result<()> {
        self.found(name, agents)?;
        let mut args = vec!["fleet", "join", name, "-y"];
        args.extend(labels.iter().flat_map(|label| ["--label", label]));
        self.qb.ok(&args).map(drop)
    }

    fn site(&mut self, name: &str) -> Result<&mut Site> {
        self.sites
            .iter_mut()
            .find(|site| site.name == name)
            .with_context(|| format!("there is no site {name}"))
    }

    /// Runs a script on the laptop, with `$RELAY` and `$RELAY_KEY`. `fails CODE WORDS COMMAND...` asserts a command's exit
    /// code and output, which stays in the file `said`.
    fn shell(&self, script: &str) -> Result<()> {
        let tools = r#"qb() { "$0" "$@"; }
            fails() { c=$1 w=$2; shift 2; s=0; "$@" >said 2>&1 || s=$?; cat said >&2; test $s = $c; grep -q -- "$w" said; }"#;
        let ran = Command::new("sh")
            .args(["-euxc", &format!("{tools}\n{script}")])
            .arg(&self.qb.program)
            .current_dir(&self.dir)
            .env_clear()
            .envs(std::env::var_os("QB_MUTANT").map(|fault| ("QB_MUTANT", fault)))
            .env("PATH", "/usr/bin:/bin")
            .env("QB_CONFIG", &self.qb.config)
            .env("RELAY", self.relay.url())
            .env("RELAY_KEY", self.relay.key.to_string())
            .output()?;
        ensure!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
        Ok(())
    }

    /// Repeats a script until it succeeds.
    fn soon(&self, script: &str) -> Result<()> {
        eventually(SOON, "the script succeeds", || self.shell(script))
    }
}
