//! Sites and fleets that are years old. The program `qb-age` makes them; this file starts copies of them.
//!
//! ```text
//! target/age/3650d-1/site/   made.json  charter.json  keys/  node-1/
//!                    fleet/  made.json  unlisting.json  keys/  relay/  early-relay/
//! ```

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use qb_model::charter::Charter;
use serde_json::Value;

use crate::binaries::{Binaries, own_dir};
use crate::command::Qb;
use crate::relay::Relay;
use crate::signing::Signatory;
use crate::site::{ADMIN, Site};

/// The variable that makes tests begin with an old site or fleet: see [`Age::new`].
pub const VARIABLE: &str = "QB_AGE";
/// The folder of the site that stands alone.
pub const SITE: &str = "site";
/// The folder of the fleet.
pub const FLEET: &str = "fleet";
/// In each of them, what was made, as JSON.
pub const DESCRIPTION: &str = "made.json";
/// The site's charter.
pub const CHARTER: &str = "charter.json";
/// The relay's folder before any site was registered there.
pub const EARLY_RELAY: &str = "early-relay";
/// The request that takes the old site off the fleet's list at that relay.
pub const UNLISTING: &str = "unlisting.json";
/// The name of the site, and of its owner's key.
pub const SITE_NAME: &str = "lyon";
/// The name of the fleet, its org and its owner's key.
pub const FLEET_NAME: &str = "acme";
/// The name and the state folder of a site's only machine.
pub const MACHINE: &str = "node-1";
/// The cluster that got all deployments.
pub const CLUSTER: &str = "legacy";

/// A history.
#[derive(Debug, Clone)]
pub struct Age(String);

impl Age {
    /// An age such as `30d` or `10y`, whose history is made if these programs have not made it yet. Or the absolute path of a
    /// history, which is used whichever programs made it.
    pub fn new(text: &str) -> Self {
        Self(text.to_owned())
    }

    /// The one that [`VARIABLE`] names.
    pub fn chosen() -> Option<Self> {
        std::env::var(VARIABLE).ok().filter(|text| !text.is_empty()).map(Self)
    }

    /// The folder [`SITE`] or [`FLEET`].
    fn folder(&self, part: &str) -> Result<PathBuf> {
        if self.0.starts_with('/') {
            return Ok(Path::new(&self.0).join(part));
        }
        let program = own_dir()?.join("qb-age");
        let ran = Command::new(&program).args([&self.0, "--only", part]).stderr(Stdio::piped()).output();
        let ran = ran.with_context(|| format!("cannot run {}: just build", program.display()))?;
        ensure!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
        Ok(Path::new(String::from_utf8(ran.stdout)?.trim()).join(part))
    }

    /// What [`SITE`] or [`FLEET`] has come to.
    ///
    /// # Errors
    /// The history cannot be made.
    pub fn description(&self, part: &str) -> Result<Value> {
        read_description(&self.folder(part)?)
    }

    /// Takes the place of [`Site::create`]: the first agent is the old site's only member, and the others are new machines.
    ///
    /// # Errors
    /// The history cannot be made or copied, or the site has another name.
    pub fn create_site(&self, site: &Site) -> Result<()> {
        ensure!(site.name == SITE_NAME, "the old site is called {SITE_NAME}, not {}", site.name);
        install_machine(&self.folder(SITE)?, site)?;
        let doors = Vec::from_iter(site.agents.iter().map(|it| format!("unix:{}", it.socket().display())));
        self.use_site(site, &site.qb, &doors)
    }

    /// Gives a computer the site's charter and its owner's keys, and makes the site its current one.
    ///
    /// # Errors
    /// A file cannot be copied.
    pub fn use_site(&self, site: &Site, qb: &Qb, doors: &[String]) -> Result<()> {
        let (from, charter) = (self.folder(SITE)?, format!("charters/{SITE_NAME}.charter.json"));
        copy(&from.join("keys"), &qb.keys())?;
        fs::create_dir_all(qb.config.with_file_name("charters"))?;
        fs::copy(from.join(CHARTER), qb.config.with_file_name(&charter))?;
        let id = Charter::verify(&fs::read(from.join(CHARTER))?)?.site_id();
        let seeds = Vec::from_iter(seeds(site).iter().map(ToString::to_string));
        let before = fs::read_to_string(&qb.config).unwrap_or_default();
        let others = Vec::from_iter(before.lines().filter(|line| !line.starts_with("current ="))).join("\n");
        let config = format!(
            "current = {SITE_NAME:?}\n{others}\n[site.{SITE_NAME:?}]\nid = \"{id}\"\ncharter = {charter:?}\ndoors = {doors:?}\n\
             key = {SITE_NAME:?}\npublisher_key = \"{SITE_NAME}-publisher\"\nseeds = {seeds:?}\n"
        );
        Ok(fs::write(&qb.config, config)?)
    }

    /// Takes the place of [`Relay::open_behind`]. The fleet's sites have reported, and are offline.
    ///
    /// # Errors
    /// The history cannot be made or copied, or the relay does not start.
    pub fn open_relay(&self, dir: &Path, [port, public]: [u16; 2], binaries: &Binaries) -> Result<Relay> {
        copy(&self.folder(FLEET)?.join("relay"), &dir.join("relay"))?;
        Relay::open_behind(dir, port, public, binaries)
    }

    /// The same with a fleet that lists no site, so that orders to all sites wait only for those of a test.
    ///
    /// # Errors
    /// As there.
    pub fn open_relay_without_sites(
        &self,
        dir: &Path,
        [port, public]: [u16; 2],
        binaries: &Binaries,
    ) -> Result<Relay> {
        let from = self.folder(FLEET)?;
        copy(&from.join(EARLY_RELAY), &dir.join("relay"))?;
        let relay = Relay::open_behind(dir, port, public, binaries)?;
        let owner = Signatory::of_file(ADMIN, &from.join(format!("keys/{FLEET_NAME}.key")))?;
        let path = format!("/v1/fleets/{}/log", fleet_id(&from)?);
        let answer = relay.log_in(&owner)?.post(&path, &fs::read(from.join(UNLISTING))?)?;
        ensure!(answer.status < 300, "the old site stays listed: {}", answer.text("detail"));
        Ok(relay)
    }

    /// Gives a computer the key of the fleet's owner, and runs `qb fleet use` there.
    ///
    /// # Errors
    /// `qb` fails.
    pub fn use_fleet(&self, qb: &Qb, relay: &Relay) -> Result<()> {
        let from = self.folder(FLEET)?;
        use_fleet(&from, &fleet_id(&from)?, qb, relay)
    }

    /// Only gives a computer that key. Returns the arguments of `qb fleet use`.
    ///
    /// # Errors
    /// The key cannot be copied.
    pub fn prepare_for_fleet(&self, qb: &Qb, relay: &Relay) -> Result<String> {
        let from = self.folder(FLEET)?;
        prepare_for_fleet(&from, &fleet_id(&from)?, qb, relay)
    }
}

/// Deletes the old site's cluster, for tests that expect to find only their own.
///
/// # Errors
/// The site refuses.
pub fn delete_cluster(site: &mut Site) -> Result<()> {
    site.wait_for_leader()?;
    site.qb.ok(&["--site", SITE_NAME, "cluster", "delete", CLUSTER, "--confirm", CLUSTER]).map(drop)
}

fn read_description(from: &Path) -> Result<Value> {
    let path = from.join(DESCRIPTION);
    Ok(serde_json::from_slice(&fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?)?)
}

fn fleet_id(from: &Path) -> Result<String> {
    Ok(read_description(from)?["id"].as_str().context("the history names no fleet")?.to_owned())
}

fn seeds(site: &Site) -> Vec<std::net::SocketAddr> {
    site.agents.iter().take(2).map(|agent| (agent.spec.address, 7444).into()).collect()
}

/// Gives a site's first agent the state of the machine in the folder `from`, and writes the enrolment file.
///
/// # Errors
/// A file cannot be copied.
pub fn install_machine(from: &Path, site: &Site) -> Result<()> {
    let charter = Charter::verify(&fs::read(from.join(CHARTER))?)?;
    fs::write(&site.enrolment, qb_model::enrolment::write(&charter, &[], &seeds(site))?)?;
    copy(&from.join(MACHINE), &site.agents.first().context("the site has no agent")?.state)
}

fn prepare_for_fleet(from: &Path, id: &str, qb: &Qb, relay: &Relay) -> Result<String> {
    copy(&from.join("keys"), &qb.keys())?;
    let keys = format!("--key {FLEET_NAME} --publisher {FLEET_NAME}-publisher");
    Ok(format!("fleet use --relay {} --relay-key={} {keys} -y -- {id}", relay.url(), relay.key))
}

/// Copies the key in the folder `from` to a computer, and runs `qb fleet use` there.
///
/// # Errors
/// `qb` fails.
pub fn use_fleet(from: &Path, id: &str, qb: &Qb, relay: &Relay) -> Result<()> {
    qb.ok(&Vec::from_iter(prepare_for_fleet(from, id, qb, relay)?.split(' '))).map(drop)
}

/// Copies a folder with its permissions. Segments of the audit archive never change, so they are linked where possible.
///
/// # Errors
/// A file cannot be copied.
pub fn copy(from: &Path, to: &Path) -> Result<()> {
    let failed = || format!("cannot copy {} to {}", from.display(), to.display());
    if from.is_dir() {
        fs::create_dir_all(to).with_context(failed)?;
        fs::set_permissions(to, from.metadata()?.permissions())?;
        for entry in fs::read_dir(from)? {
            let name = entry?.file_name();
            copy(&from.join(&name), &to.join(&name))?;
        }
    } else if from.extension().is_none_or(|end| end != "segment") || fs::hard_link(from, to).is_err() {
        fs::copy(from, to).with_context(failed)?;
    }
    Ok(())
}
