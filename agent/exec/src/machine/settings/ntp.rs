//! Sets the servers of the time service that runs on this machine, in a drop-in file of qb's own.

use crate::host::Host;
use crate::host::files::rel_path;
use crate::host::owned_files::OwnedFiles;
use crate::host::programs::{Call, SystemProgram};
use crate::service::progress::StepError;

const HEADER: &str = "# Written by `qb node set-ntp`.\n";
const MODE: u32 = 0o644;

/// A time service that qb can configure.
struct Service {
    /// Its unit, without `.service`. On Debian, `chronyd` is an alias.
    name: &'static str,
    /// The drop-in file, below the root.
    file: &'static str,
    /// The content of that file for at least one server.
    render: fn(&[String]) -> String,
    /// Makes the service read the file.
    reload: (SystemProgram, &'static [&'static str]),
    /// Prints the servers of the running service.
    list: (SystemProgram, &'static [&'static str]),
    /// What to do if the service ignores the file.
    remedy: &'static str,
}

const SERVICES: [Service; 2] = [
    Service {
        name: "chronyd",
        file: "etc/chrony/sources.d/qb.sources",
        render: |servers| servers.iter().flat_map(|server| ["server ", server, " iburst prefer\n"]).collect(),
        reload: (SystemProgram::Chronyc, &["reload", "sources"]),
        list: (SystemProgram::Chronyc, &["-c", "-N", "sources", "-a"]),
        remedy: "add `sourcedir /etc/chrony/sources.d` to chrony.conf and restart chronyd; this needs chrony 4.0 or newer",
    },
    Service {
        name: "systemd-timesyncd",
        file: "etc/systemd/timesyncd.conf.d/qb.conf",
        // The empty assignment drops the servers of earlier files.
        render: |servers| format!("[Time]\nNTP=\nNTP={}\n", servers.join(" ")),
        reload: (SystemProgram::Systemctl, &["try-restart", "systemd-timesyncd.service"]),
        list: (SystemProgram::Timedatectl, &["show-timesync", "--value", "--property=SystemNTPServers"]),
        remedy: "remove NTP= from the files that `systemd-analyze cat-config systemd/timesyncd.conf` lists after qb.conf, and restart the service",
    },
];

impl Service {
    async fn is_running(&self, host: &Host) -> Result<bool, StepError> {
        Ok(host.units.status(&format!("{}.service", self.name)).await?.active == "active")
    }

    async fn run(&self, host: &Host, (program, args): (SystemProgram, &[&str])) -> Result<String, StepError> {
        let output = host.programs.run(Call::system(program, args.iter().copied())).await?;
        let printed = output.success(program.of().0, &format!("check `systemctl status {}`", self.name))?;
        Ok(String::from_utf8_lossy(&printed).into_owned())
    }

    /// Whether the running service lists all of these servers.
    async fn has(&self, host: &Host, servers: &[String]) -> Result<bool, StepError> {
        let listed = self.run(host, self.list).await?;
        Ok(servers.iter().all(|server| listed.split([' ', ',', '\n']).any(|word| word == server)))
    }

    async fn set(&self, host: &Host, servers: &[String]) -> Result<String, StepError> {
        let (path, content) = (rel_path(self.file)?, format!("{HEADER}{}", (self.render)(servers)));
        let mut files = OwnedFiles::open(&host.dir, &host.root)?;
        if !files.has(&path, content.as_bytes(), MODE)? {
            // The file gets its final content last, so that an interrupted reload is repeated.
            files.write(&path, format!("{content}# Not loaded yet.\n").as_bytes(), MODE)?;
            self.run(host, self.reload).await?;
            files.write(&path, content.as_bytes(), MODE)?;
        }
        if !self.has(host, servers).await? {
            return Err(StepError::new(format!("{} ignores /{path}", self.name), self.remedy));
        }
        Ok(format!("has configured {} with the time servers {}", self.name, servers.join(", ")))
    }

    async fn reset(&self, host: &Host) -> Result<(), StepError> {
        let (path, mut files) = (rel_path(self.file)?, OwnedFiles::open(&host.dir, &host.root)?);
        if files.is_foreign(&path)? || files.paths().any(|known| *known == path) {
            // The file is removed last, so that an interrupted reset is repeated. A foreign file fails here.
            files.write(&path, HEADER.as_bytes(), MODE)?;
            if self.is_running(host).await? {
                self.run(host, self.reload).await?;
            }
            files.remove(&path)?;
        }
        Ok(())
    }
}

/// Sets the servers, or removes qb's files if there are none. Returns what it observed.
///
/// # Errors
/// No supported service runs, it ignores the file, or somebody else has written that file.
pub(super) async fn apply(host: &Host, servers: &[String]) -> Result<String, StepError> {
    if servers.is_empty() {
        for service in &SERVICES {
            service.reset(host).await?;
        }
        return Ok("uses the time servers of its own configuration".to_owned());
    }
    for service in &SERVICES {
        if service.is_running(host).await? {
            return service.set(host, servers).await;
        }
    }
    Err(StepError::new(
        "neither chrony nor systemd-timesyncd is running",
        "install one of them and run `timedatectl set-ntp true`",
    ))
}
