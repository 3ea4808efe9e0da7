//! Starts helpers as transient services, outside the executor's sandbox. They continue if the executor ends.

use std::path::Path;
use std::time::Duration;

use futures::future::BoxFuture;
use qb_model::ids::Digest;
use tokio::time::{sleep, timeout};
use zbus::Variant;

use super::uncached;
use super::{
    LONG_ANSWER, MARK, Properties, SLICE, ServiceProxy, Systemd, SystemdError, UnitProxy, is_no_such_unit,
};
use crate::host::jobs::order::Lane;
use crate::host::jobs::runner::{HelperUnit, Helpers, ROOT, STALL_LIMIT};
use crate::service::progress::StepError;

/// How often a helper of an earlier executor is checked.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// How often a helper that has outlasted its time limit is checked, in case the signal of its end was lost.
const LOST_CHECK: Duration = Duration::from_secs(30);
/// The priority `notice` of syslog.
const NOTICE: i32 = 5;

impl Helpers for Systemd {
    fn running<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<Option<Digest>>, StepError>> {
        Box::pin(async move { Ok(self.helper(name).await?) })
    }

    fn run<'a>(&'a self, unit: &'a HelperUnit) -> BoxFuture<'a, Result<String, StepError>> {
        Box::pin(async move {
            let manager = self.manager().await?;
            let properties = properties(&self.program, unit);
            // systemd may keep a failed unit loaded, which would prevent a new one of the same name.
            let _ = manager.reset_failed_unit(&unit.name).await;
            let begin = manager.start_transient_unit(&unit.name, "fail", &properties, &[]);
            let lost = async {
                sleep(unit.limit).await;
                while !matches!(self.helper(&unit.name).await, Ok(None)) {
                    sleep(LOST_CHECK).await;
                }
            };
            // There is no limit here: systemd ends a helper that has stopped asking for more time.
            tokio::select! {
                biased;
                ended = self.job_within(&unit.name, &manager, begin, Duration::MAX) => Ok(ended?),
                () = lost => Ok("lost".to_owned()),
            }
        })
    }

    fn ended<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), StepError>> {
        Box::pin(async move {
            while self.helper(name).await?.is_some() {
                sleep(CHECK_EVERY).await;
            }
            Ok(())
        })
    }

    fn stop<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), StepError>> {
        Box::pin(async move { Ok(self.stop_named(name).await?) })
    }
}

impl Systemd {
    /// Whether a helper runs, and its mark.
    async fn helper(&self, name: &str) -> Result<Option<Option<Digest>>, SystemdError> {
        let manager = self.manager().await?;
        let bus = manager.inner().connection().clone();
        let ask = async {
            let path = manager.get_unit(name).await?;
            let unit: UnitProxy<'_> = uncached(&bus, path.clone()).await?;
            if !matches!(unit.active_state().await?.as_str(), "active" | "activating" | "deactivating") {
                return Ok(None);
            }
            let service: ServiceProxy<'_> = uncached(&bus, path).await?;
            let environment = service.environment().await?;
            let mark = |line: &String| line.strip_prefix(MARK)?.strip_prefix('=')?.parse().ok();
            Ok(Some(environment.iter().find_map(mark)))
        };
        match timeout(LONG_ANSWER, ask).await {
            Err(_) => Err(SystemdError::Late(LONG_ANSWER)),
            Ok(Err(error)) if is_no_such_unit(&error) => Ok(None),
            Ok(Err(error)) => Err(self.convert_error(name, error).await),
            Ok(Ok(mark)) => Ok(mark),
        }
    }
}

/// The properties of the unit. Helpers change the host's own mounts, links, rules and units as root: no option may
/// give them a namespace of their own.
fn properties<'a>(program: &Path, unit: &HelperUnit) -> Properties<'a> {
    let text = |path: &Path| path.to_string_lossy().into_owned();
    let word = |word: &str| Variant::from(word.to_owned());
    let exec = vec![(text(program), vec![text(program), "host".to_owned(), text(&unit.file)], false)];
    let limit = u64::try_from(unit.limit.as_micros()).unwrap_or(u64::MAX);
    let root = unit.frequent.iter().map(|root| format!("{ROOT}={}", text(root)));
    let own = [format!("{MARK}={}", unit.mark), format!("{STALL_LIMIT}={}", unit.limit.as_secs())];
    let environment: Vec<String> = own.into_iter().chain(root).collect();
    // The journal gets what the helper prints, but not systemd's three lines about each start.
    let quiet = ["SyslogLevel", "LogLevelMax"].map(|name| (name, Variant::I32(NOTICE)));
    // With NoNewPrivileges SELinux refuses the change of domain with which rpm and dpkg start the scripts of packages.
    let updates_packages = unit.name == Lane::Machine.unit();
    let mut all = vec![
        ("Description", Variant::from(format!("qb: {}", unit.title))),
        // The job ends when the service has ended.
        ("Type", word("oneshot")),
        ("ExecStart", Variant::from(exec)),
        ("Environment", Variant::from(environment)),
        ("Slice", word(SLICE)),
        ("TimeoutStartUSec", Variant::U64(limit)),
        // The helper has that limit extended while its job advances.
        ("NotifyAccess", word("main")),
        // All processes that it started end with it.
        ("KillMode", word("control-group")),
        ("TimeoutStopUSec", Variant::U64(10_000_000)),
        ("StandardOutput", word("journal")),
        ("StandardError", word("journal")),
        ("NoNewPrivileges", Variant::Bool(!updates_packages)),
        ("LimitCORE", Variant::U64(0)),
        ("UMask", Variant::U32(0o022)),
        ("CollectMode", word("inactive-or-failed")),
    ];
    all.extend(quiet.into_iter().filter(|_| unit.frequent.is_some()));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_helper_that_updates_packages_may_change_its_selinux_domain() {
        for (lane, restricted) in [(Lane::Machine, false), (Lane::Order, true), (Lane::Question, true)] {
            let unit = HelperUnit {
                name: lane.unit(),
                title: String::new(),
                file: "/job".into(),
                mark: Digest([0; 32]),
                limit: Duration::ZERO,
                frequent: None,
            };
            let all = properties(Path::new("/qb-exec"), &unit);
            assert!(all.contains(&("NoNewPrivileges", Variant::Bool(restricted))), "{}", unit.name);
        }
    }
}
