//! Reads and changes the host's own units, for helpers.

use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::timeout;

use super::{ANSWER, LONG_ANSWER, ServiceProxy, Systemd, SystemdError, UnitProxy, is_no_such_unit, uncached};
use crate::host::units::{HostUnits, UnitStatus};
use crate::service::progress::StepError;

/// The signal SIGHUP.
const HANGUP: i32 = 1;

/// Whether an error means that there is no such unit file.
fn is_no_file(error: &zbus::Error) -> bool {
    let absent = |error: &zbus::fdo::Error| matches!(error, zbus::fdo::Error::FileNotFound(_));
    is_no_such_unit(error) || matches!(error, zbus::Error::FDO(error) if absent(error))
}

impl HostUnits for Systemd {
    fn status<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<UnitStatus, StepError>> {
        Box::pin(async move { Ok(self.query(name, self.read_unit(name)).await?) })
    }

    fn reload(&self) -> BoxFuture<'_, Result<(), StepError>> {
        Box::pin(async move {
            let ask = async {
                self.manager().await.map_err(QueryError::Systemd)?.reload().await.map_err(QueryError::Bus)
            };
            Ok(self.query("all units", ask).await?)
        })
    }

    fn enable<'a>(&'a self, name: &'a str, on: bool) -> BoxFuture<'a, Result<(), StepError>> {
        Box::pin(async move {
            let ask = async {
                let manager = self.manager().await.map_err(QueryError::Systemd)?;
                if on {
                    manager.enable_unit_files(&[name], false, true).await.map_err(QueryError::Bus)?;
                } else {
                    manager.disable_unit_files(&[name], false).await.map_err(QueryError::Bus)?;
                }
                Ok(())
            };
            Ok(self.query(name, ask).await?)
        })
    }

    fn restart<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), StepError>> {
        Box::pin(async move {
            let manager = self.manager().await?;
            // systemd refuses to start a unit that failed too often.
            let _ = manager.reset_failed_unit(name).await;
            // The unit has a time limit of its own, and the helper's watchdog ends a wait in which nothing happens.
            match self
                .job_within(name, &manager, manager.restart_unit(name, "replace"), Duration::MAX)
                .await?
            {
                result if result == "done" => Ok(()),
                result => Err(SystemdError::Job { unit: name.to_owned(), result }.into()),
            }
        })
    }

    fn read_again<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), StepError>> {
        Box::pin(async move {
            let ask = async {
                let manager = self.manager().await.map_err(QueryError::Systemd)?;
                manager.kill_unit(name, "main", HANGUP).await.map_err(QueryError::Bus)
            };
            Ok(self.query(name, ask).await?)
        })
    }

    fn stop<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), StepError>> {
        Box::pin(async move { Ok(self.stop_named(name).await?) })
    }
}

/// Why a request failed.
enum QueryError {
    Systemd(SystemdError),
    Bus(zbus::Error),
}

impl Systemd {
    async fn query<T>(
        &self,
        name: &str,
        ask: impl Future<Output = Result<T, QueryError>>,
    ) -> Result<T, SystemdError> {
        match timeout(LONG_ANSWER, ask).await {
            Err(_) => Err(SystemdError::Late(LONG_ANSWER)),
            Ok(Err(QueryError::Systemd(error))) => Err(error),
            Ok(Err(QueryError::Bus(error))) => Err(self.convert_error(name, error).await),
            Ok(Ok(answer)) => Ok(answer),
        }
    }

    async fn read_unit(&self, name: &str) -> Result<UnitStatus, QueryError> {
        let manager = self.manager().await.map_err(QueryError::Systemd)?;
        let bus = manager.inner().connection().clone();
        let query = async {
            // For an unknown unit systemd loads an empty one.
            let path = manager.load_unit(name).await?;
            let unit: UnitProxy<'_> = uncached(&bus, path.clone()).await?;
            let service: ServiceProxy<'_> = uncached(&bus, path).await?;
            let enabled = match manager.get_unit_file_state(name).await {
                Ok(state) => state,
                Err(error) if is_no_file(&error) => String::new(),
                Err(error) => return Err(error),
            };
            Ok(UnitStatus {
                active: unit.active_state().await?,
                file: unit.fragment_path().await?,
                enabled,
                environment: if name.ends_with(".service") {
                    service.environment().await?
                } else {
                    Vec::new()
                },
                stale: unit.need_daemon_reload().await?,
            })
        };
        query.await.map_err(QueryError::Bus)
    }
}

impl Systemd {
    /// When systemd began, in microseconds since 1970: another value means that the machine has restarted. The kernel's
    /// name for a boot would not tell that in a container.
    pub(crate) async fn started(&self) -> Result<u64, SystemdError> {
        match timeout(ANSWER, self.manager().await?.userspace_timestamp())
            .await
            .map_err(|_| SystemdError::Late(ANSWER))?
        {
            Ok(started) => Ok(started),
            Err(error) => Err(self.convert_error("the time of its start", error).await),
        }
    }

    /// The services and mounts that have failed.
    pub(crate) async fn failed_units(&self) -> Result<Vec<String>, SystemdError> {
        let listed = timeout(ANSWER, self.manager().await?.list_units_filtered(&["failed"])).await;
        let listed = match listed.map_err(|_| SystemdError::Late(ANSWER))? {
            Ok(listed) => listed,
            Err(error) => return Err(self.convert_error("failed units", error).await),
        };
        let names = listed.into_iter().map(|unit| unit.0);
        Ok(names.filter(|name| name.ends_with(".service") || name.ends_with(".mount")).collect())
    }
}
