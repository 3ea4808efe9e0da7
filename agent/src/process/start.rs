//! Everything that happens before the agent runs. It locks the state directory, records the start, reads site
//! and identity, and determines the address to listen on.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Result, bail};

use super::starts::Record;
use crate::context::config;
use crate::context::config::{Config, Options};
use crate::context::enrolment;
use crate::context::enrolment::Enrolment;
use crate::context::events;
use crate::context::files;
use crate::context::files::{Lock, LockError};
use crate::context::identity::Identity;
use crate::context::text::words_of;
use crate::host;
use crate::host::address;
use crate::host::address::Choice;
use crate::host::clock;
use crate::membership::bootstrap;

/// Pause between two checks whether the machine has a usable address.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// With each check, systemd is asked to extend the start's time limit by this much. It is far longer than the
/// pause, so that a late check does no harm.
const EXTEND: Duration = Duration::from_secs(30);
/// Pause before the agent continues if it cannot record its start. The disk has a problem then, so the start
/// will probably fail, and systemd would try again at once.
const UNRECORDED_PAUSE: Duration = Duration::from_secs(10);

/// An agent that is ready to run, except for its address.
pub struct Prepared {
    /// The options that it was started with.
    pub options: Options,
    /// All that is not configuration.
    pub parts: Parts,
}

/// Locks the state directory, records the start, and reads site and identity. If the agent crashed several
/// times in a row, a systemd service first waits, so that a crash loop does not burden the machine.
///
/// # Errors
/// Another agent uses the state directory, another user owns it, or site or identity cannot be read.
pub fn prepare(mut options: Options) -> Result<Prepared> {
    let state = options.state_dir();
    files::make_dir(&state)?;
    let me = rustix::process::geteuid().as_raw();
    if let Some(owner) = files::owner(&state)?.filter(|owner| *owner != me) {
        bail!(
            "the state directory {0} belongs to user {owner}, but this agent runs as user {me}: start the agent as that user \
            (systemctl start qb-agent), or change the owner with `chown -R {me} {0}`",
            state.display()
        );
    }
    let lock = files::lock(&state).inspect_err(|e| {
        if let LockError::File(e) = e {
            delay_start(UNRECORDED_PAUSE, &e.to_string());
        }
    })?;
    let now = events::now();
    let (record, error) = Record::begin(&state, now);
    let pause = if error.is_some() { UNRECORDED_PAUSE } else { record.starts().pause(now) };
    let count = record.starts().crashes(now);
    let crashes = || format!("the agent crashed and restarted {count} times within 10 min");
    delay_start(pause, &error.map_or_else(crashes, |e| e.to_string()));
    let chosen = enrolment::choose(options.enroll.as_deref(), &state)?;
    let identity = Identity::open(&state.join("identity"), true)?;
    let mut notices: Vec<String> = chosen.notice.iter().cloned().collect();
    if let Err(e) = chosen.save(&state) {
        notices.push(format!("cannot update the stored copy of the enrolment file: {e}"));
    }
    if let Some(name) = bootstrap::listed_name(&state, options.host_name.as_ref()) {
        options.host_name = Some(name);
    }
    Ok(Prepared { options, parts: Parts { enrolment: chosen.enrolment, identity, record, notices, lock } })
}

/// Delays the start of a systemd service. An agent that a person starts by hand does not wait, so that the
/// person sees an error at once.
fn delay_start(pause: Duration, why: &str) {
    if qb_service::is_managed() && !pause.is_zero() {
        qb_service::status(&format!("waiting {} s before it starts: {why}", pause.as_secs()));
        // Nothing else runs yet, so blocking the thread is fine, and a signal simply ends the process.
        std::thread::sleep(pause);
    }
}

impl Prepared {
    /// Logs the site and the node that start, and all notices.
    pub fn log(&self) {
        let node = &self.parts.identity.node;
        let version = qb_exec::version();
        tracing::info!(
            site = %self.parts.enrolment.site,
            %node,
            "qb-agent {version} starts: site {}, node {}",
            enrolment::site_label(&self.parts.enrolment),
            words_of(&node.0)
        );
        for notice in &self.parts.notices {
            tracing::error!("{notice}");
        }
        let charter = qb_model::charter::Charter::verify(&self.parts.enrolment.charter);
        if let Ok(charter) = charter {
            let known = clock::Known { charter: charter.body().issued_ms, log: qb_model::Millis(0) };
            if let Some(wrong) = clock::wrong(events::now(), known) {
                tracing::error!("{wrong}");
            }
        }
    }

    /// Waits until the machine has the address to listen on. Returns the complete configuration and the
    /// remaining parts.
    ///
    /// # Errors
    /// The machine has several addresses, and an administrator has to choose one.
    pub async fn with_address(self) -> Result<(Config, Parts)> {
        let mut reported = String::new();
        let address = loop {
            let of_cluster =
                super::address::of_member(self.options.exec_socket.as_deref(), self.options.address).await;
            let why = match self.find_address(of_cluster)? {
                Ok(address) => break address,
                Err(why) => why,
            };
            if reported != why {
                tracing::warn!("{why}");
                qb_service::status(&why);
                reported = why;
            }
            qb_service::extend(EXTEND);
            tokio::time::sleep(CHECK_INTERVAL).await;
        };
        Ok((self.options.at(address, host::runtime_dir().as_deref()), self.parts))
    }

    /// The address to listen on, or the reason why the agent has to wait for it.
    /// `of_cluster` is the one that the executor uses, which also replaces a configured one that is gone.
    fn find_address(&self, of_cluster: Option<IpAddr>) -> Result<Result<IpAddr, String>> {
        if let Some(address) = self.options.address.filter(|own| host::has_address(*own)).or(of_cluster) {
            return Ok(Ok(address));
        }
        if let Some(configured) = self.options.address {
            return Ok(Err(format!("waiting until this machine has the configured address {configured}")));
        }
        match address::choose(&address::see(&self.parts.enrolment.seeds)) {
            Choice::Take(address) => {
                tracing::info!(%address, "listening on {address}: it has a route to the site, or is the machine's only address");
                Ok(Ok(address))
            }
            Choice::Wait => {
                Ok(Err("waiting until this machine has an address that other machines can reach".to_owned()))
            }
            Choice::Ask(own) => bail!("{}", address::ask(&own, config::FILE)),
        }
    }
}

/// The parts of a [`Prepared`] agent that are not in its [`Config`].
pub struct Parts {
    /// The site that the node belongs to.
    pub enrolment: Enrolment,
    /// The node's key and incarnation.
    pub identity: Identity,
    /// The history of the agent's starts.
    pub record: Record,
    /// Messages for administrators that came up during the start.
    pub notices: Vec<String>,
    /// The lock on the state directory, held as long as the agent runs.
    pub lock: Lock,
}
