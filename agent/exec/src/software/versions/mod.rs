//! Upgrades of qb's own two programs. A signed order installs another version, which is on trial until it has proved
//! that it works. Otherwise the previous version runs again. docs/design/agent-upgrade.md describes how an
//! upgrade reaches a node.
//!
//! | file | what |
//! |---|---|
//! | `state.rs` | the stored state, changed by the executor and by each start of a unit |
//! | `pick.rs`, `start.rs` | decides which program a unit starts; sets the link to it |
//! | `trial.rs` | decides the next action of an upgrade |
//! | `files.rs` | unpacks and checks the programs; sets links |
//! | `init.rs` | restarts the two units |
//! | `watch.rs` | for how long a phase of an upgrade lasts, and the last problem |
//!
//! An order names the version ([`Versions::install`]). The new agent confirms that it works ([`Versions::confirm`]),
//! first to the old executor, then to the new one. `pick` runs before each start of a unit, and counts the starts.
//! Every step is stored before it is done, and the stored state is compared with what was started.

mod files;
mod init;
mod pick;
mod start;
mod state;
mod trial;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use qb_drivers::agent::{AgentBundle, Host};
use qb_drivers::bundle::BundleError;
use qb_model::agent_order::{AgentGrounds, AgentOrder, VerifiedAgentOrder};
use qb_model::ids::{Digest, Version};
use qb_model::statement::SignedBytes;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::service::exec::Exec;
use crate::service::exec::OrderError;
use crate::software::bundle::Bundle;
use init::Init;
use state::{State, Store, Trial};
use trial::{Act, Phase};
use watch::TrialWatch;

pub use start::{Places, Start, pick_program};
pub use state::{Ended, Program, StoreError, Target};

/// Pauses between two checks of the stored state: during a trial, and otherwise. Starts of units change the state,
/// too.
const CHECK_EVERY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(5));
/// An order to install another version, with its proofs. Everything in it is verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Upgrade {
    /// The order.
    pub order: AgentOrder,
    /// The signed intents that the order cites.
    pub grounds: AgentGrounds,
    /// The node's seal key record for this executor's key. It proves that the caller has the node's key.
    pub own: SignedBytes,
    /// Size of the bundle in bytes.
    pub bundle: u64,
}

/// The state of upgrades.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionsView {
    /// The version of the running executor.
    pub runs: String,
    /// The version on trial.
    pub trial: Option<OnTrial>,
    /// How the last trial ended.
    pub ended: Option<Ended>,
}

/// A version on trial.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OnTrial {
    /// Digest of the order that started it.
    pub order: Digest,
    /// The version.
    pub version: Version,
    /// Whether its agent has confirmed that it works.
    pub confirmed: bool,
}

/// Why an upgrade was refused. Nothing was changed.
#[derive(Debug, thiserror::Error)]
pub enum UpgradeError {
    /// Somebody holds this machine with the hold file.
    #[error("this node is held on this machine: rm {0}, then order the upgrade again")]
    Held(String),
    /// The order is not valid.
    #[error(transparent)]
    Order(#[from] OrderError),
    /// Another order with this generation was started before.
    #[error("another agent order with generation {0} was started before: qb audit verify")]
    Another(u64),
    /// The version of the package is as new, or newer.
    #[error(
        "the package on this machine has version {packaged}, the order is for {version}: order a newer one"
    )]
    Packaged {
        /// Version of the package.
        packaged: Version,
        /// Version in the order.
        version: Version,
    },
    /// The ordered bundle runs already.
    #[error("this bundle is already installed and running: nothing to do")]
    Runs,
    /// The bundle is not valid for this machine.
    #[error(transparent)]
    Bundle(#[from] BundleError),
    /// The bundle cannot be unpacked.
    #[error("the version cannot be unpacked: {0}; check the disk, then order the upgrade again")]
    Unpack(#[source] std::io::Error),
    /// The stored state cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The executor was not started by its unit.
    #[error(
        "this executor was not started by its unit, which picks the version: systemctl restart qb-exec, then order the upgrade again"
    )]
    NotPicked,
    /// The confirmation does not come from the agent on trial.
    #[error("the caller is not the agent on trial: {0}")]
    NotOnTrial(String),
}

/// The result of verifying an order.
pub(crate) enum VerifiedUpgrade {
    /// This or another upgrade is in progress, or the order has ended.
    Known(VersionsView),
    /// The agent may send the bundle.
    Send(Box<VerifiedAgentOrder>),
}

/// Upgrades on this machine. Clones share everything.
#[derive(Clone)]
pub struct Versions(Arc<Inner>);

struct Inner {
    exec: Exec,
    store: Store,
    init: Init,
    own: Version,
    wake: Notify,
}

impl Versions {
    /// Opens the upgrades of an executor under systemd. None for an executor without systemd, where nothing would
    /// start another version. `own` is the version of this program.
    ///
    /// # Errors
    /// The directory of versions cannot be made.
    pub fn open(exec: &Exec, own: Version) -> Result<Option<Self>, StoreError> {
        if exec.0.supervisor.systemd().is_none() {
            return Ok(None);
        }
        Self::with(exec.clone(), Init::Systemd(exec.clone()), own).map(Some)
    }

    fn with(exec: Exec, init: Init, own: Version) -> Result<Self, StoreError> {
        let store = Store::open(exec.0.root.path())?;
        Ok(Self(Arc::new(Inner { exec, store, init, own, wake: Notify::new() })))
    }

    /// The state of upgrades.
    ///
    /// # Errors
    /// The stored state cannot be read.
    pub fn view(&self) -> Result<VersionsView, StoreError> {
        Ok(self.view_of(&self.0.store.read()?))
    }

    fn view_of(&self, state: &State) -> VersionsView {
        let trial = state.trial.as_ref().map(|trial| OnTrial {
            order: trial.order,
            version: trial.of.version.clone(),
            confirmed: trial.confirmed,
        });
        VersionsView { runs: self.0.own.to_string(), trial, ended: state.ended.clone() }
    }

    /// Verifies an order against its signed intent and the stored state. An order that was started before is not
    /// started again.
    pub(crate) fn verify(&self, upgrade: Upgrade) -> Result<VerifiedUpgrade, UpgradeError> {
        let exec = &self.0.exec;
        let state = self.0.store.read()?;
        let digest = upgrade.order.digest();
        let verified =
            exec.verify_agent_order(&upgrade.own, upgrade.order, &upgrade.grounds, state.generation)?;
        let order = verified.order();
        if state.order.is_some_and(|started| order.generation == state.generation && started != digest) {
            return Err(UpgradeError::Another(order.generation.0));
        }
        if state.trial.is_some() || state.ended.as_ref().is_some_and(|ended| ended.order == digest) {
            return Ok(VerifiedUpgrade::Known(self.view_of(&state)));
        }
        self.check_order(&state, order)?;
        Ok(VerifiedUpgrade::Send(Box::new(verified)))
    }

    /// Checks an order without its bundle.
    fn check_order(&self, state: &State, order: &AgentOrder) -> Result<(), UpgradeError> {
        if self.0.exec.is_held() {
            return Err(UpgradeError::Held(self.0.exec.0.config.hold.display().to_string()));
        }
        let packaged = state.packaged.clone().ok_or(UpgradeError::NotPicked)?;
        if state.started.exec.is_none() {
            return Err(UpgradeError::NotPicked);
        }
        if !packaged.precedence(&order.version).is_lt() {
            return Err(UpgradeError::Packaged { packaged, version: order.version.clone() });
        }
        if state.current.as_ref().is_some_and(|current| current.digest == order.bundle) {
            return Err(UpgradeError::Runs);
        }
        Ok(())
    }

    /// Verifies and unpacks the bundle, and starts its trial. From now on the trial ends by itself, even if processes
    /// are killed.
    pub(crate) fn install(
        &self,
        verified: &VerifiedAgentOrder,
        bundle: &Bundle,
    ) -> Result<VersionsView, UpgradeError> {
        let order = verified.order();
        // The lock prevents cleanups and other trials meanwhile.
        let started = self.0.store.change(|state| {
            if state.trial.is_some() {
                return Ok(self.view_of(state));
            }
            self.check_order(state, order)?;
            let host = Host { arch: std::env::consts::ARCH, agent: &self.0.own };
            let fit = AgentBundle::fit(bundle.head().clone(), order, &host, &state.floors)?;
            let of = files::install(&self.0.store, &fit, bundle).map_err(UpgradeError::Unpack)?;
            let mut floors = state.floors.clone();
            floors.raise(&of.publisher, fit.head().manifest());
            let trial = Trial {
                of,
                order: order.digest(),
                agent_starts: 0,
                exec_starts: 0,
                confirmed: false,
                floors,
            };
            tracing::info!(version = %order.version, "installed for a trial: the agent is started again");
            state.try_out(trial, order.generation, verified.publishers());
            Ok::<_, UpgradeError>(self.view_of(state))
        })??;
        self.0.wake.notify_one();
        Ok(started)
    }

    /// The agent with this process number confirms that it works. After the first confirmation the new executor is
    /// started. The confirmation to the new executor ends the trial.
    pub(crate) async fn confirm(
        &self,
        pid: Option<u32>,
        version: &Version,
    ) -> Result<VersionsView, UpgradeError> {
        let before = self.0.store.read()?;
        let Some(trial) = &before.trial else { return Ok(self.view_of(&before)) };
        self.is_on_trial(&before, pid, version).await?;
        let (order, on_trial) = (trial.order, trial.of.target());
        let state = self.0.store.change(|state| {
            let mine = state.started.exec == Some(on_trial) && self.0.own == *version;
            match &mut state.trial {
                Some(trial) if trial.order == order && !trial.confirmed => trial.confirmed = true,
                Some(trial) if trial.order == order && mine => state.complete(),
                _ => {}
            }
            state.clone()
        })?;
        if state.trial.is_none() && before.trial.is_some() {
            tracing::info!("version {version} runs: its trial is over");
            self.0.store.sweep()?;
        }
        self.0.wake.notify_one();
        Ok(self.view_of(&state))
    }

    /// The caller must be the main process of the agent's unit, and the unit must have started the version on trial.
    /// Only root can change the link to the version.
    async fn is_on_trial(
        &self,
        state: &State,
        pid: Option<u32>,
        version: &Version,
    ) -> Result<(), UpgradeError> {
        let not = |why: String| Err(UpgradeError::NotOnTrial(why));
        let Some(trial) = &state.trial else { return Ok(()) };
        if *version != trial.of.version {
            return not(format!("it is of version {version}, {} is on trial", trial.of.version));
        }
        if state.started.agent != Some(trial.of.target()) {
            return not("it was started before the trial began".to_owned());
        }
        match self.0.init.agent_pid().await {
            Ok(Some(main)) if pid == Some(main) => Ok(()),
            Ok(main) => not(format!("it is process {pid:?}, the agent's unit runs {main:?}")),
            Err(why) => not(why),
        }
    }

    /// Supervises upgrades for as long as the executor runs.
    pub async fn run(&self, stop: CancellationToken) {
        if let Err(error) = self.0.store.sweep() {
            tracing::warn!("{error}");
        }
        let mut watch = TrialWatch::default();
        loop {
            let pause = match self.0.store.read() {
                Ok(state) => {
                    self.turn(&state, &mut watch).await;
                    if state.trial.is_some() && !watch.is_stuck() { CHECK_EVERY.0 } else { CHECK_EVERY.1 }
                }
                Err(error) => {
                    watch.record_problem(error.to_string());
                    CHECK_EVERY.1
                }
            };
            tokio::select! {
                () = self.0.wake.notified() => {}
                () = crate::host::clock::next_round(pause) => {}
                () = stop.cancelled() => return,
            }
        }
    }

    async fn turn(&self, state: &State, watch: &mut TrialWatch) {
        let waited = watch.waited(Phase::of(state));
        let act = trial::next(state, self.0.exec.is_held(), waited);
        match act {
            Act::Nothing => watch.no_restart_needed(),
            Act::RestartAgent | Act::RestartSelf => {
                let which = if act == Act::RestartAgent { Program::Agent } else { Program::Exec };
                if watch.due(which)
                    && let Err(why) = self.0.init.restart(which).await
                {
                    watch.record_problem(format!("{} cannot be started again: {why}", which.name()));
                }
            }
            Act::GiveUp => self.give_up(state, watch).await,
        }
    }

    async fn give_up(&self, state: &State, watch: &mut TrialWatch) {
        let Some(phase) = Phase::of(state) else { return };
        let which = if phase.confirmed { Program::Exec } else { Program::Agent };
        let parts = [phase.missed(state), self.0.init.unit_report(which).await, watch.problem().to_owned()];
        let why: Vec<String> = parts.into_iter().filter(|part| !part.is_empty()).collect();
        let why = format!("{}; `qb node logs NODE {}` shows more", why.join(": "), which.name());
        let given_up = self.0.store.change(|state| {
            // Unless the trial has advanced in this very moment.
            let same = Phase::of(state) == Some(phase);
            if same {
                state.give_up(why.clone());
            }
            same
        });
        match given_up {
            Ok(same) => {
                if same {
                    tracing::error!("rolling back to the previous version: {why}");
                }
                if let Err(error) = self.0.store.sweep() {
                    tracing::error!("{error}");
                }
                self.0.wake.notify_one();
            }
            // The loop is not woken: with a full disk it would retry without a pause.
            Err(error) => watch.stuck(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests;
