//! Asks the services of this node whether they work: for systemd, a frozen process runs.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

use hyper::StatusCode;
use hyper::body::Bytes;
use qb_model::alerts::Metric;
use qb_model::board::{Measure, PLANNED_RESTART, REBOOT_MS, SERVICE_SILENT, SETTLE_MS, STORE, STORE_DAMAGED};
use qb_model::ids::Name;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::API_SERVER;
use super::identity::connect_for_probe;
use crate::host::supervisor::{UnitHealth, UnitState};
use crate::kubernetes::api::KUBELET;
use crate::kubernetes::client::Api;
use crate::kubernetes::control_plane::ControlPlane;
use crate::security::tls::client::{ClientError, Connection};
use crate::service::exec::Exec;

/// Ports on the loopback that kubeadm sets: of the store's health and metrics, and of the kubelet's health.
const STORE_PORT: u16 = 2381;
const KUBELET_PORT: u16 = 10248;
/// How often services are asked: kubeadm has the kubelet start one anew that fails for 80 s.
const PROBE_EVERY: Duration = Duration::from_secs(10);
/// Every so many times the store's metrics are read, too.
const METRICS_EVERY: u32 = 3;
/// Every so many times the API server is asked over a new connection, whose handshake costs both sides more than the rest.
const CONNECT_EVERY: u32 = 30;
/// Time limit of each half of a request.
const LIMIT: Duration = Duration::from_secs(5);

async fn page(port: u16, path: &str) -> Result<(StatusCode, Bytes), ClientError> {
    Connection::open_plain(SocketAddr::from((Ipv4Addr::LOCALHOST, port)), LIMIT)
        .await?
        .get(path, "*/*", LIMIT)
        .await
}

/// Judges a health page of Kubernetes, which has a line `[-]NAME failed: …` for each check that fails.
fn checks(page: Option<(StatusCode, Bytes)>) -> Result<(), String> {
    let (status, text) = page.ok_or(SERVICE_SILENT)?;
    if status.is_success() {
        return Ok(());
    }
    let text = String::from_utf8_lossy(&text);
    let failed: Vec<&str> =
        text.lines().filter_map(|line| line.strip_prefix("[-]")?.split(' ').next()).take(3).collect();
    Err(if failed.is_empty() {
        format!("not ready: {status}")
    } else {
        format!("not ready: {}", failed.join(", "))
    })
}

/// The measure of failed units. While systemd does not answer it is the `last` one, so that its alert does not end and
/// the other measures are still reported.
fn failed_units(failed: Result<Vec<String>, String>, last: &mut Option<Measure>) -> Result<Measure, String> {
    let mut failed = match failed {
        Ok(failed) => failed,
        Err(error) => {
            tracing::debug!("cannot list failed units: {error}");
            return last.clone().ok_or(error);
        }
    };
    // These have alerts of their own.
    failed.retain(|unit| !unit.starts_with("qb-") && unit != "kubelet.service");
    failed.sort();
    Ok(last.insert(Metric::FailedUnits.at(failed.len() as u64, failed.join(", "))).clone())
}

/// The API server's page about its readiness. The connection stays `open` as long as the server is ready.
async fn readiness(node: &ControlPlane, open: &mut Option<Api>) -> Option<(StatusCode, Bytes)> {
    if let Some(mut api) = open.take()
        && let Ok(page) = api.readiness().await
        && page.0.is_success()
    {
        *open = Some(api);
        return Some(page);
    }
    open.insert(connect_for_probe(node).await.ok()?.with_timeout(LIMIT)).readiness().await.ok()
}

/// The runtime speaks HTTP/2, whose server answers a greeting with its settings.
async fn runtime(socket: &str) -> Result<(), String> {
    let greet = async {
        let mut socket = UnixStream::connect(socket).await?;
        socket.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await?;
        socket.read_u8().await
    };
    timeout(LIMIT, greet).await.ok().and_then(Result::ok).map(drop).ok_or_else(|| SERVICE_SILENT.to_owned())
}

impl Exec {
    /// Starts asking. It ends with this executor.
    pub(super) fn start_probes(&self) {
        self.spawn_loop(|ticker| async move {
            let mut api = None;
            for turn in 0_u32.. {
                let Some(exec) = ticker.next_tick(PROBE_EVERY).await else { return };
                api = api.filter(|_| turn % CONNECT_EVERY != 0);
                let clusters = exec.clusters().unwrap_or_default();
                exec.0.watched.lock().retain(|cluster, _| clusters.contains(cluster));
                for cluster in clusters.iter().filter(|cluster| exec.is_kubernetes(cluster)) {
                    tokio::join!(
                        exec.probe_node(cluster),
                        exec.probe_control_plane(cluster, &mut api, turn % METRICS_EVERY == 0)
                    );
                }
            }
        });
    }

    async fn probe_node(&self, cluster: &Name) {
        // An order stops and starts them, and says itself what it waits for.
        let should_run = Path::new("/").join(KUBELET).exists() && self.0.running.try_lock().is_ok();
        let kubelet = async { checks(page(KUBELET_PORT, "/healthz").await.ok()) };
        let socket = self.runtime_socket(cluster);
        let (kubelet, runtime) =
            if should_run { tokio::join!(kubelet, runtime(&socket)) } else { (Ok(()), Ok(())) };
        let mut all = self.0.watched.lock();
        let observed = all.entry(cluster.clone()).or_default();
        observed.probed("kubelet", kubelet);
        observed
            .probed(crate::lifecycle::adoption::runtime_unit(&socket).trim_end_matches(".service"), runtime);
    }

    async fn probe_control_plane(&self, cluster: &Name, open: &mut Option<Api>, with_metrics: bool) {
        let Some(node) = ControlPlane::find(&self.0, cluster) else { return };
        let api = timeout(LIMIT, readiness(&node, open));
        // The health of this member; that of the whole store would be the same on all.
        let (api, store) = tokio::join!(api, page(STORE_PORT, "/health?serializable=true"));
        let metrics =
            if with_metrics && store.is_ok() { page(STORE_PORT, "/metrics").await.ok() } else { None };
        let mut all = self.0.watched.lock();
        let observed = all.entry(cluster.clone()).or_default();
        observed.probed(API_SERVER, checks(api.ok().flatten()));
        observed.store = observed.store.with_probe(store.as_ref().ok().map(|(_, page)| &page[..]));
        if !observed.store_is_unwell() {
            observed.is_store_damaged = false;
        }
        if self.0.permits.is_restart_elsewhere() {
            observed.figures.expect_elections(Instant::now());
        }
        if let Some((_, page)) = metrics {
            observed.figures.read(&String::from_utf8_lossy(&page), Instant::now());
        }
    }

    /// Runs work that restarts services of this node, and reports meanwhile that this is planned. After work that failed,
    /// whatever is down is a fault at once, also while it is tried again.
    pub(crate) async fn planned_restart<T, E>(
        &self,
        cluster: &Name,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let expect_for = |ms: u64, failed: Option<bool>| {
            let mut all = self.0.watched.lock();
            let observed = all.entry(cluster.clone()).or_default();
            let was_recent =
                observed.restart_failed.is_some_and(|at| at.elapsed() < Duration::from_millis(SETTLE_MS));
            observed.restart_failed = failed.unwrap_or(was_recent).then(Instant::now);
            observed.restarts_until =
                observed.restart_failed.is_none().then(|| Instant::now() + Duration::from_millis(ms));
        };
        expect_for(REBOOT_MS, None);
        let done = work.await;
        expect_for(SETTLE_MS, Some(done.is_err()));
        self.read_until_healthy(cluster);
        done
    }

    /// Marks the units that run and do not work, and adds etcd or the API server if one of them is unhealthy.
    pub(crate) fn add_probes(&self, cluster: &Name, units: &mut Vec<UnitHealth>) {
        let all = self.0.watched.lock();
        let Some(observed) = all.get(cluster) else { return };
        for unit in units.iter_mut().filter(|unit| unit.state == UnitState::Running) {
            if let Some(trouble) = observed.trouble(&unit.name) {
                *unit = UnitHealth::unhealthy(&unit.name, trouble);
            }
        }
        if observed.restarts_until.is_some_and(|until| Instant::now() < until) {
            units
                .push(UnitHealth { state: UnitState::Running, ..UnitHealth::unhealthy(PLANNED_RESTART, "") });
        }
        if observed.is_store_damaged {
            units.push(UnitHealth { state: UnitState::Running, ..UnitHealth::unhealthy(STORE_DAMAGED, "") });
        }
        // No API server is ready without its store.
        let store = observed.store.trouble().map(|trouble| UnitHealth::unhealthy(STORE, trouble));
        units
            .extend(store.or_else(|| Some(UnitHealth::unhealthy(API_SERVER, observed.trouble(API_SERVER)?))));
    }

    /// What this executor and its helpers measure for alerts.
    pub(crate) async fn measures(&self) -> Vec<Measure> {
        let mut all = Vec::from_iter(self.stuck_maintenance());
        all.extend(self.failed_settings());
        if let Some(systemd) = self.0.supervisor.systemd() {
            static LAST: tokio::sync::Mutex<Option<Measure>> = tokio::sync::Mutex::const_new(None);
            let failed = systemd.failed_units().await.map_err(|e| e.to_string());
            match failed_units(failed, &mut *LAST.lock().await) {
                Ok(measure) => all.push(measure),
                Err(why) => tracing::warn!("cannot list failed units: {why}"),
            }
        }
        let clusters = self.clusters().unwrap_or_default();
        for node in clusters.iter().filter_map(|cluster| ControlPlane::find(&self.0, cluster)) {
            let first = crate::security::certificates::expiry::authorities(&node.root).into_iter().min();
            all.extend(first.map(|authority| authority.measure(crate::host::clock::now())));
        }
        for (cluster, observed) in self.0.watched.lock().iter() {
            all.extend(
                observed
                    .of_host
                    .iter()
                    .chain(&observed.of_policies)
                    .chain(&observed.of_options)
                    .chain(&observed.of_registries)
                    .chain(&observed.unsigned_options)
                    .chain(&observed.figures.measures)
                    .cloned(),
            );
            all.extend(observed.groups.measure());
            all.extend(
                self.0.problems().backing_up(cluster).map(|error| Metric::BackupFailed.at(1, &error.text)),
            );
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_units_keep_their_last_value_while_systemd_does_not_answer() {
        let (mut last, one) = (None, Ok(Metric::FailedUnits.at(1, "nfs.mount")));
        assert!(failed_units(Err("timeout".into()), &mut last).is_err());
        assert_eq!(failed_units(Ok(vec!["nfs.mount".into(), "kubelet.service".into()]), &mut last), one);
        assert_eq!(failed_units(Err("timeout".into()), &mut last), one);
    }
}
