//! Makes samples of a release's files: runs a small site through all its features and packs its folders.
//! Every later release opens them whole; the crates that own the formats test that.

mod since_0_2;
mod since_0_3;

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use rustix::process::{Pid, Signal};
use serde_json::Value;

use crate::binaries::Binaries;
use crate::command::{Qb, Ran};
use crate::http;
use crate::relay::Relay;
use crate::releases::{feature_level, version_of};
use crate::site::{Layout, Site};
use crate::wait::eventually;

/// Machines of the site: a voter with an executor of its own, and two that follow it.
const MACHINES: u8 = 3;
/// How long anything may take that should take some seconds.
const SOON: Duration = Duration::from_secs(60);
/// What is no state: it belongs to a process or to this machine, or is room on the disk.
const NOT_KEPT: [&str; 6] = ["lock", "agent.sock", "exec.sock", "machine", "log", "run"];
/// Begin the names of files that hold room on the disk, or what others were taking over.
const PASSING: [&str; 2] = ["reserve-", "shared-"];
/// The passphrase of what is sealed.
const PASSPHRASE: &str = "correct horse";

struct Maker {
    site: Site,
    relay: Relay,
    into: PathBuf,
    /// The release's feature level: `since_0_2` needs 2, and `since_0_3` needs 3.
    level: u32,
}

/// Makes the samples with a release's programs; machines have the addresses 127.0.`net`.*.
///
/// # Errors
/// A command fails, or a folder cannot be packed.
pub fn make(binaries: &Binaries, into: &Path, net: u8) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let relay = Relay::open(dir.path(), 18_400 + u16::from(net), binaries)?;
    let layout = Layout { dir: dir.path().join("s"), name: "lyon".into(), net: [127, 0, net] };
    let mut site = Site::open_of(&layout, binaries, MACHINES)?;
    site.ports_free()?;
    site.agents.first_mut().context("a site has machines")?.executor = Some(binaries.exec.clone());
    fs::create_dir_all(into)?;
    let level = feature_level(&version_of(&binaries.qb)?);
    let mut maker = Maker { site, relay, into: into.to_owned(), level };
    let made = maker.begin().and_then(|()| maker.live()).and_then(|()| maker.end());
    made.map_err(|e| e.context(maker.site.tails(10)))
}

impl Maker {
    /// `qb` where the site lies, by paths that hold anywhere else.
    fn qb(&self, args: &str, code: i32) -> Result<Ran> {
        let qb = Qb { program: "/usr/bin/env".into(), config: "config.toml".into(), ..self.site.qb.clone() };
        let (dir, program) = (self.site.dir.to_string_lossy(), self.site.qb.program.to_string_lossy());
        let pass = "QB_PASSPHRASE_FILE=passphrase";
        let begin = ["-C", &dir, pass, &program];
        qb.run(&begin.into_iter().chain(args.split(' ')).collect::<Vec<_>>())?.ended(code)
    }

    fn all(&self, lines: &[&str]) -> Result<()> {
        lines.iter().try_for_each(|line| self.qb(line, 0).map(drop))
    }

    /// A site with a relay. Its first machine votes alone.
    fn begin(&mut self) -> Result<()> {
        let passphrase = self.site.dir.join("passphrase");
        fs::write(&passphrase, PASSPHRASE)?;
        fs::set_permissions(&passphrase, fs::Permissions::from_mode(0o600))?;
        let (first, url, key) = (&self.site.agents[0], self.relay.url(), self.relay.key);
        let (seed, door) = (first.spec.address, first.url());
        let create = format!(
            "site create lyon --admin mira --no-passphrase --enroll site.enroll.json --seed {seed}:7444 \
             --add-door {door} --relay {url} --relay-key {key}"
        );
        self.all(&[&create, "key new sealed", &format!("relay register {url} --org acme -y")])?;
        self.site.start()?;
        let door = self.site.door()?;
        eventually(SOON, "machines knock", || {
            let nodes: Vec<Value> = http::get(&door, "/v1/sites/lyon/nodes")?;
            ensure!(nodes.len() == usize::from(MACHINES), "{}", nodes.len());
            Ok(())
        })?;
        self.all(&[
            "node authorize --waiting -y",
            "policy set --voters node-1 -y",
            "site backup lyon.sealed",
        ])?;
        eventually(SOON, "everybody is in", || {
            let pool =
                self.site.nodes()?.iter().filter(|n| n.state == "pool" && n.report_age_ms.is_some()).count();
            ensure!(pool == usize::from(MACHINES), "{pool}");
            Ok(())
        })
    }

    /// Labels, a cluster, an admin, a token; a backup and an export of all of it.
    fn live(&mut self) -> Result<()> {
        let ana = self.qb("key export-public sealed", 0)?.stdout;
        self.all(&[
            "node label node-2 row=7 -y",
            "cluster create clus100 -y",
            "cluster attach clus100 --control-plane node-1 node-2 -y",
            &format!("admin add ana --role operator --public-key {} -y", ana.trim()),
            "token mint --label rack=r7 -y -o rack.token",
        ])?;
        if self.level >= 3 {
            // A rollout needs a healthy site, so it comes before the channels that fail.
            self.fleet()?;
        }
        if self.level >= 2 {
            self.standing_orders()?;
            if self.level >= 3 {
                self.application()?;
                self.passkey()?;
                self.sign_on()?;
            }
            self.alert()?;
            self.sealed_backups()?;
        }
        self.qb("audit export -o audit.json", 0)?;
        // A backup is what voters signed last, which may be a moment ago.
        let (backup, last) = (self.site.dir.join("lyon.backup"), self.site.head()?.index);
        eventually(SOON, "a backup with everything", || {
            let taken = self.qb("site backup lyon.backup --no-passphrase -o json", 0)?.json()?;
            let site = taken["site"].as_str().context("it names no site")?.parse()?;
            let (records, _) = qb_model::backup::read(site, &fs::read(&backup)?)?.state.chain_head();
            let whole = records >= last;
            if !whole {
                fs::remove_file(&backup)?;
            }
            ensure!(whole, "{taken}");
            Ok(())
        })
    }

    /// Packs everything: while nothing runs, and once more when the voter is gone and another one went on.
    fn end(&mut self) -> Result<()> {
        self.relay.await_audit_copy(self.site.head()?.index)?;
        self.site.stop()?;
        // It waits at the relay, and on the computer that signed it.
        let url = self.relay.url();
        self.qb(&format!("--door relay:{url} node label node-2 late=yes -y --wait=1s"), 5)?;
        let pid = i32::try_from(self.relay.pid()?).ok().and_then(Pid::from_raw).context("no process")?;
        rustix::process::kill_process(pid, Signal::TERM)?;
        eventually(SOON, "the relay ends", || {
            ensure!(self.relay.ended());
            Ok(())
        })?;
        let (voter, follower) = (self.site.agents[0].state.clone(), self.site.agents[1].state.clone());
        self.pack("voter", &voter, |path| !path.starts_with("exec"))?;
        self.pack("executor", &voter.join("exec"), |_| true)?;
        self.pack("follower", &follower, |path| !path.starts_with("blobs"))?;
        let relay = self.relay.packages().with_extension("");
        self.pack("relay", &relay, |_| true)?;
        if self.level >= 2 {
            self.postgres(&relay)?;
        }
        let dir = self.site.dir.clone();
        let of_qb = ["config.toml", "keys", "known", "charters", "intents", "fleets", "secret-checks.key"];
        self.pack("qb", &dir, |path| of_qb.iter().any(|own| path.starts_with(own)))?;
        let made = ["lyon.backup", "lyon.sealed", "audit.json", "rack.token", "site.enroll.json"];
        self.pack("files", &dir, |path| made.iter().any(|own| path.starts_with(own)))?;
        self.site.start_one("node-2")?;
        self.site.start_one("node-3")?;
        let door = format!("--door unix:{}", self.site.agents[1].socket().display());
        eventually(SOON, "the others go on", || {
            self.qb(&format!("{door} site recover --confirm lyon --force"), 0).map(drop)
        })?;
        self.site.stop()?;
        let carries = self.site.agents.iter().find(|agent| agent.state.join("raft-1/seat").is_file());
        let carries = carries.context("nobody carries the site on")?.state.clone();
        self.pack("survivor", &carries, |path| !path.starts_with("exec") && !path.starts_with("blobs"))
    }

    fn pack(&self, name: &str, from: &Path, kept: impl Fn(&Path) -> bool) -> Result<()> {
        let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::best()));
        let mut left = vec![from.to_owned()];
        let mut files = Vec::new();
        while let Some(dir) = left.pop() {
            for entry in fs::read_dir(&dir).with_context(|| format!("cannot read {}", dir.display()))? {
                let path = entry?.path();
                let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
                let local = path.strip_prefix(from)?.to_owned();
                let passing = PASSING.iter().any(|begin| name.starts_with(begin));
                if NOT_KEPT.contains(&name.as_str()) || passing || !kept(&local) {
                } else if path.is_dir() {
                    left.push(path);
                } else {
                    files.push(local);
                }
            }
        }
        files.sort();
        for local in files {
            let bytes = anywhere(fs::read(from.join(&local))?);
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes.len() as u64);
            header.set_mode(fs::metadata(from.join(&local))?.permissions().mode() & 0o777);
            tar.append_data(&mut header, &local, bytes.as_slice())?;
        }
        let mut file = fs::File::create(self.into.join(format!("{name}.tar.gz")))?;
        file.write_all(&tar.into_inner()?.finish()?)?;
        Ok(())
    }
}

/// Without the name of this machine's kernel, which a relay keeps with what it shows last. Lengths stay.
fn anywhere(mut bytes: Vec<u8>) -> Vec<u8> {
    let system = rustix::system::uname();
    let kernel = system.release().to_bytes();
    // A dump of PostgreSQL has it in hexadecimal.
    let hex: String = kernel.iter().map(|byte| format!("{byte:02x}")).collect();
    for (name, zero) in [(kernel, "0"), (hex.as_bytes(), "30")] {
        let mut at = 0;
        while let Some(found) = bytes[at..].windows(name.len()).position(|part| part == name) {
            at += found;
            bytes[at..at + name.len()].copy_from_slice(zero.repeat(kernel.len()).as_bytes());
        }
    }
    bytes
}
