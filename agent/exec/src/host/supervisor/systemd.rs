//! Units as transient services of systemd, over D-Bus. They have a slice of their own, log to the journal, and systemd
//! restarts them. They continue to run when the executor ends. The next executor finds them by a mark in their
//! environment, and leaves those alone that run with the right record.

mod bus;
mod helper;
mod host;
mod report;
mod shell;
mod shutdown;

use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::StreamExt as _;
use qb_drivers::StandIn;
use qb_model::ids::{Digest, Millis, Name};
use tokio::sync::Mutex;
use tokio::time::timeout;
use zbus::{Connection, OwnedObjectPath, Variant};

use super::{UnitHealth, UnitKey, UnitRecord, UnitState};
use crate::host::dir::Dir;
use crate::service::progress::StepError;
use bus::{ManagerProxy, ServiceProxy, UnitProxy, uncached};
use report::ServiceReport;

/// The slice of all units of clusters: `systemctl status qb-workloads.slice` shows them.
const SLICE: &str = "qb-workloads.slice";
/// The environment variable that marks a unit with the digest of its record.
const MARK: &str = "QB_UNIT";
/// Time limit for an answer of systemd.
const ANSWER: Duration = Duration::from_secs(10);
/// The same for steps, where a late answer would fail a stage. Reloading all units is slow on a slow machine.
const LONG_ANSWER: Duration = Duration::from_secs(120);
/// Time limit of a job, besides the unit's own time to stop. systemd gives a unit 90 s to start, and a container runtime
/// may need them after a power cut.
const JOB: Duration = Duration::from_secs(100);
/// The process number of systemd. It never ends, so that units do not end with the executor.
const INIT: &str = "1";

type Properties<'a> = Vec<(&'a str, Variant<'a>)>;

/// Why a request to systemd failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SystemdError {
    /// D-Bus does not work.
    #[error("cannot reach systemd over D-Bus: {0}")]
    Bus(zbus::Error),
    /// systemd does not answer.
    #[error("systemd does not answer within {} s", .0.as_secs())]
    Late(Duration),
    /// systemd refuses.
    #[error("systemd refuses {unit}: {why}")]
    Refused {
        /// The unit.
        unit: String,
        /// Its error message.
        why: String,
    },
    /// The job failed.
    #[error("the job of {unit} ended as {result}")]
    Job {
        /// The unit.
        unit: String,
        /// systemd's result.
        result: String,
    },
}

impl From<SystemdError> for StepError {
    fn from(error: SystemdError) -> Self {
        let remedy = match &error {
            SystemdError::Bus(_) | SystemdError::Late(_) => {
                "install and start D-Bus: `apt-get install dbus` or `dnf install dbus`, then `systemctl start dbus`; it is tried again by itself".to_owned()
            }
            SystemdError::Refused { unit, .. } | SystemdError::Job { unit, .. } => {
                format!("`qb node logs NODE '{unit}'` shows why; it is tried again")
            }
        };
        Self::new(error.to_string(), remedy)
    }
}

/// A client of systemd.
pub(crate) struct Systemd {
    program: PathBuf,
    /// The connection, as long as it works.
    bus: Mutex<Option<Connection>>,
    #[cfg(test)]
    reconnects: bool,
}

/// A unit that systemd has loaded.
#[derive(Debug)]
struct LoadedUnit {
    health: UnitHealth,
    /// The mark in its environment.
    mark: Option<Digest>,
    active: String,
}

impl Systemd {
    /// A client that connects at its first request. `program` contains the stand-ins.
    pub(crate) fn new(program: PathBuf) -> Self {
        Self {
            program,
            bus: Mutex::new(None),
            #[cfg(test)]
            reconnects: true,
        }
    }

    /// Starts a unit. One that runs with the same record is left as it is.
    pub(super) async fn run(
        &self,
        key: &UnitKey,
        dir: &Dir,
        record: &UnitRecord,
    ) -> Result<(), SystemdError> {
        let name = unit_name(key);
        if let Some(seen) = self.find(key.stand_in.name(), &name).await? {
            let lives = matches!(seen.active.as_str(), "active" | "activating" | "reloading");
            if lives && seen.mark == Some(record.mark()) {
                tracing::info!(unit = name, "it runs already, and is left as it is");
                return Ok(());
            }
            self.stop_named(&name).await?;
        }
        let properties = properties(&self.program, key, dir.path(), record);
        let manager = self.manager().await?;
        self.job(&name, &manager, manager.start_transient_unit(&name, "fail", &properties, &[])).await
    }

    /// Stops a unit; returns when its processes have ended.
    pub(super) async fn stop(&self, key: &UnitKey) -> Result<(), SystemdError> {
        self.stop_named(&unit_name(key)).await
    }

    /// Requests a restart without waiting for it, since the unit may be this program's own. With `if_up` a stopped
    /// unit stays stopped.
    pub(crate) async fn restart(&self, name: &str, if_up: bool) -> Result<(), SystemdError> {
        let manager = self.manager().await?;
        let ask = async {
            match if_up {
                true => manager.try_restart_unit(name, "replace").await,
                false => manager.restart_unit(name, "replace").await,
            }
        };
        match timeout(ANSWER, ask).await {
            Err(_) => Err(SystemdError::Late(ANSWER)),
            Ok(Err(error)) => Err(self.convert_error(name, error).await),
            Ok(Ok(_)) => Ok(()),
        }
    }

    /// A report about a service; none if it is not loaded.
    pub(crate) async fn report(&self, name: &str) -> Result<Option<ServiceReport>, SystemdError> {
        let manager = self.manager().await?;
        let bus = manager.inner().connection().clone();
        let ask = async {
            let service: ServiceProxy<'_> = uncached(&bus, manager.get_unit(name).await?).await?;
            Ok(ServiceReport {
                pid: Some(service.main_pid().await?).filter(|pid| *pid != 0),
                result: service.result().await?,
                status: service.exec_main_status().await?,
                restarts: service.n_restarts().await?,
                status_text: service.status_text().await?,
            })
        };
        match timeout(ANSWER, ask).await {
            Err(_) => Err(SystemdError::Late(ANSWER)),
            Ok(Err(error)) if is_no_such_unit(&error) => Ok(None),
            Ok(Err(error)) => Err(self.convert_error(name, error).await),
            Ok(Ok(report)) => Ok(Some(report)),
        }
    }

    async fn stop_named(&self, name: &str) -> Result<(), SystemdError> {
        let manager = self.manager().await?;
        match self.job(name, &manager, manager.stop_unit(name, "replace")).await {
            Err(SystemdError::Refused { why, .. }) if why.contains(NO_SUCH_UNIT) => Ok(()),
            Err(error) => Err(error),
            Ok(()) => {
                // systemd may keep a failed unit loaded, which would prevent a new one of the same name. Usually there
                // is none.
                let _ = manager.reset_failed_unit(name).await;
                Ok(())
            }
        }
    }

    /// The units of a cluster.
    pub(super) async fn units_of(&self, cluster: &Name) -> Result<Vec<(UnitHealth, Digest)>, SystemdError> {
        let mut all = Vec::new();
        for stand_in in [StandIn::ApiServer, StandIn::NodeService] {
            let key = UnitKey { cluster: cluster.clone(), stand_in };
            let seen = self.find(stand_in.name(), &unit_name(&key)).await?;
            all.extend(seen.and_then(|seen| Some((seen.health, seen.mark?))));
        }
        Ok(all)
    }

    /// The state of the host's own units, if they run or restart. It is asked for every few seconds, so it takes one request,
    /// and has neither process nor restarts.
    pub(crate) async fn health(&self, names: &[&str]) -> Result<Vec<UnitHealth>, SystemdError> {
        let listed = timeout(ANSWER, self.manager().await?.list_units_by_names(names)).await;
        let listed = match listed.map_err(|_| SystemdError::Late(ANSWER))? {
            Ok(listed) => listed,
            Err(error) => return Err(self.convert_error(&names.join(", "), error).await),
        };
        let health = |(name, _, _, active, ..): bus::Listed| {
            let label = name.strip_suffix(".service").unwrap_or(&name);
            Some(UnitHealth { state: state_of(&active)?, ..UnitHealth::unhealthy(label, "") })
        };
        Ok(listed.into_iter().filter_map(health).collect())
    }

    /// A loaded unit; none if it does not exist or has ended for good.
    async fn find(&self, label: &str, name: &str) -> Result<Option<LoadedUnit>, SystemdError> {
        let manager = self.manager().await?;
        let bus = manager.inner().connection().clone();
        let ask = async {
            let path = match manager.get_unit(name).await {
                Err(error) if is_no_such_unit(&error) => return Ok(None),
                path => path?,
            };
            let unit: UnitProxy<'_> = uncached(&bus, path.clone()).await?;
            let service: ServiceProxy<'_> = uncached(&bus, path).await?;
            let active = unit.active_state().await?;
            let Some(state) = state_of(&active) else { return Ok(None) };
            let health = UnitHealth {
                name: label.to_owned(),
                state,
                restarts: service.n_restarts().await?,
                since: Millis(unit.state_change_timestamp().await? / 1_000),
                pid: Some(service.main_pid().await?).filter(|pid| *pid != 0),
                detail: String::new(),
                address: None,
            };
            let environment = service.environment().await?;
            let mark =
                environment.iter().find_map(|line| line.strip_prefix(MARK)?.strip_prefix('=')?.parse().ok());
            Ok(Some(LoadedUnit { health, mark, active }))
        };
        let asked = timeout(ANSWER, ask).await.map_err(|_| SystemdError::Late(ANSWER));
        match asked {
            // It ended between two requests.
            Ok(Err(error)) if is_no_such_unit(&error) => Ok(None),
            Ok(Err(error)) => Err(self.convert_error(name, error).await),
            Ok(Ok(seen)) => Ok(seen),
            Err(late) => Err(late),
        }
    }

    /// Waits until the job that a call starts has succeeded.
    async fn job(
        &self,
        name: &str,
        manager: &ManagerProxy<'_>,
        begin: impl Future<Output = zbus::Result<OwnedObjectPath>>,
    ) -> Result<(), SystemdError> {
        match self.job_within(name, manager, begin, JOB).await? {
            result if result == "done" => Ok(()),
            result => Err(SystemdError::Job { unit: name.to_owned(), result }),
        }
    }

    /// Waits for the end of the job that a call starts, and returns systemd's result.
    async fn job_within(
        &self,
        name: &str,
        manager: &ManagerProxy<'_>,
        begin: impl Future<Output = zbus::Result<OwnedObjectPath>>,
        limit: Duration,
    ) -> Result<String, SystemdError> {
        let wait = async {
            // Subscribes first: the job may end at once.
            let mut removed = manager.receive_job_removed().await?;
            let job = begin.await?;
            while let Some(signal) = removed.next().await {
                let args = signal.args()?;
                if *args.job() == job {
                    return Ok(Some(args.result().clone()));
                }
            }
            Ok(None)
        };
        match timeout(limit, wait).await {
            Err(_) => Err(SystemdError::Late(limit)),
            Ok(Err(error)) => Err(self.convert_error(name, error).await),
            Ok(Ok(result)) => Ok(result.unwrap_or_else(|| "lost: the D-Bus connection closed".to_owned())),
        }
    }

    /// Converts an error. A broken connection is replaced at the next request.
    async fn convert_error(&self, name: &str, error: zbus::Error) -> SystemdError {
        match error {
            zbus::Error::MethodError(code, text, _) => {
                let why = format!("{code}: {}", text.unwrap_or_default());
                SystemdError::Refused { unit: name.to_owned(), why }
            }
            // The bus works, and systemd refuses.
            zbus::Error::FDO(error) => {
                SystemdError::Refused { unit: name.to_owned(), why: error.to_string() }
            }
            error => {
                #[cfg(test)]
                if !self.reconnects {
                    return SystemdError::Bus(error);
                }
                *self.bus.lock().await = None;
                SystemdError::Bus(error)
            }
        }
    }

    async fn manager(&self) -> Result<ManagerProxy<'static>, SystemdError> {
        let mut held = self.bus.lock().await;
        let bus = match &*held {
            Some(bus) => bus.clone(),
            None => {
                let made = timeout(LONG_ANSWER, Connection::system()).await;
                let made = made.map_err(|_| SystemdError::Late(LONG_ANSWER))?.map_err(SystemdError::Bus)?;
                let manager = ManagerProxy::new(&made).await.map_err(SystemdError::Bus)?;
                // systemd reports jobs only to subscribers.
                manager.subscribe().await.map_err(SystemdError::Bus)?;
                held.insert(made).clone()
            }
        };
        ManagerProxy::new(&bus).await.map_err(SystemdError::Bus)
    }
}

/// A unit's state by its `ActiveState`; none if it has ended for good.
fn state_of(active: &str) -> Option<UnitState> {
    match active {
        "active" | "reloading" => Some(UnitState::Running),
        "activating" => Some(UnitState::Restarting),
        "deactivating" => Some(UnitState::Stopping),
        _ => None,
    }
}

const NO_SUCH_UNIT: &str = "org.freedesktop.systemd1.NoSuchUnit";

fn is_no_such_unit(error: &zbus::Error) -> bool {
    match error {
        zbus::Error::MethodError(code, _, _) => code.as_str() == NO_SUCH_UNIT,
        // The D-Bus object of an unloaded unit does not exist either.
        zbus::Error::FDO(error) => matches!(**error, zbus::fdo::Error::UnknownObject(_)),
        _ => false,
    }
}

/// `qb-CLUSTER-UNIT.service`, with systemd's escaping: everything except letters, digits, `:`, `_` and `.` becomes
/// `\xNN`, so that two clusters never share a name.
fn unit_name(key: &UnitKey) -> String {
    format!("qb-{}-{}.service", escaped(&key.cluster.to_string()), key.stand_in.name())
}

fn escaped(text: &str) -> String {
    let mut out = String::new();
    for (at, byte) in text.bytes().enumerate() {
        let plain = byte.is_ascii_alphanumeric() || b":_".contains(&byte) || (byte == b'.' && at > 0);
        if plain {
            out.push(char::from(byte));
        } else {
            out.push_str(&format!("\\x{byte:02x}"));
        }
    }
    out
}

/// The properties of the unit. systemd escapes the values.
fn properties<'a>(program: &Path, key: &UnitKey, dir: &Path, record: &UnitRecord) -> Properties<'a> {
    let text = |path: &Path| path.to_string_lossy().into_owned();
    let micros = |millis: u32| Variant::U64(u64::from(millis) * 1_000);
    let mut argv = vec![text(program), "stand-in".to_owned(), key.stand_in.name().to_owned()];
    argv.extend(["--config".to_owned(), record.config.to_string(), "--parent".to_owned(), INIT.to_owned()]);
    let exec = vec![(text(program), argv, false)];
    let word = |word: &str| Variant::from(word.to_owned());
    vec![
        ("Description", Variant::from(format!("qb: {} of cluster {}", key.stand_in.name(), key.cluster))),
        ("Type", word("exec")),
        ("ExecStart", Variant::from(exec)),
        ("WorkingDirectory", Variant::from(text(dir))),
        ("Environment", Variant::from(vec![format!("{MARK}={}", record.mark())])),
        ("Slice", word(SLICE)),
        ("Restart", word("always")),
        ("RestartUSec", micros(record.defaults.restart_first_ms)),
        // Restarts are never given up: what the unit waits for may come back.
        ("StartLimitIntervalUSec", Variant::U64(0)),
        ("TimeoutStopUSec", micros(record.defaults.stop_ms)),
        ("StandardOutput", word("journal")),
        ("StandardError", word("journal")),
        ("NoNewPrivileges", Variant::Bool(true)),
        ("ProtectSystem", word("strict")),
        ("ReadWritePaths", Variant::from(vec![text(dir)])),
        ("LimitCORE", Variant::U64(0)),
        ("CollectMode", word("inactive-or-failed")),
    ]
}

#[cfg(test)]
#[path = "systemd_tests.rs"]
mod tests;
