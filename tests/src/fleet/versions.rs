//! Upgrades of agents on hosts: what brings them, and what runs then.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Result, bail, ensure};

use super::{AGENT, EXEC, FAR, Fleet, LATE, RELAY};
use crate::lab::Host;
use crate::releases::Release;

impl Fleet {
    /// Builds a bundle of the agent from the programs in a folder, in the admin's files; its path.
    ///
    /// # Errors
    /// `qb` refuses.
    pub fn agent_bundle(&self, version: &str, from: &Path) -> Result<String> {
        let path = self.dir.path().join(format!("agent-{version}.qbb")).display().to_string();
        let from = from.display().to_string();
        let args =
            ["bundle", "build", "--driver", "agent", "--version", version, "--from", &from, "-o", &path];
        self.run(&args)?.ended(0)?;
        Ok(path)
    }

    /// Installs a release's package of the relay.
    ///
    /// # Errors
    /// The relay does not run afterwards, or has another version.
    pub fn upgrade_relay(&self, release: &Release) -> Result<()> {
        let host = self.lab.host(FAR);
        self.install(&host, &release.packages.deb("qb-relay")?)?;
        host.is_active(RELAY)?;
        let said = host.ok(&["qb-relay", "--version"])?.stdout;
        ensure!(said.trim().ends_with(&release.version), "the relay is {said}");
        Ok(())
    }

    /// Brings the agents of all these hosts to a release, the first of them before all others, as an owner does who has
    /// its packages: one node gets the package, the others get its programs over the mesh. `qb` is the release's from
    /// then on, with the files that the old one made.
    ///
    /// # Errors
    /// One of them does not get there.
    pub fn upgrade_to(&mut self, release: &Release, hosts: &[Host]) -> Result<()> {
        let [.., first, last] = hosts else { bail!("an upgrade by both ways takes two hosts") };
        self.install(last, &release.packages.deb("qb-agent")?)?;
        self.await_version(last, &release.version)?;
        self.qb.program.clone_from(&release.binaries.qb);
        let file = self.agent_bundle(&release.version, &release.binaries.dir)?;
        // The nodes take turns.
        let limit = LATE * u32::try_from(hosts.len())?;
        let door = format!("--door=https://{}:8443", last.address());
        let wait = format!("--wait={}s", limit.as_secs());
        let args = [&door, "agent", "upgrade", &file, "--first", &first.name(), "-y", &wait];
        self.lab.in_net(|| self.qb.run_within(limit + LATE, &args, Stdio::null()))?.ended(0)?;
        hosts.iter().try_for_each(|host| self.await_version(host, &release.version))
    }

    /// Waits until both programs of a host are of this version, by what systemd runs and what the agent says.
    ///
    /// # Errors
    /// They do not get there.
    pub fn await_version(&self, host: &Host, version: &str) -> Result<()> {
        host.eventually(LATE, &format!("it runs {version}"), |host| {
            for program in ["/run/qb/bin/qb-agent", "/run/qb/bin/qb-exec"] {
                let said = host.ok(&[program, "--version"])?.stdout;
                ensure!(said.trim().ends_with(version), "{program} is {said}");
            }
            for unit in [AGENT, EXEC] {
                let state = host.property(unit, "ActiveState")?;
                ensure!(state == "active", "{unit} is {state}");
            }
            let nodes = self.local(host, "/nodes")?;
            let own = nodes.as_array().and_then(|all| all.iter().find(|n| n["name"] == host.name().as_str()));
            let agent = own.map(|n| n["facts"]["agent"].clone()).unwrap_or_default();
            ensure!(agent == version, "the site sees {agent}");
            Ok(())
        })
    }
}
