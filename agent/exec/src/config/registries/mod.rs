//! Brings this node to the signed registries of its cluster.
//!
//! ```text
//!   history.json (verified orders) ──> logins are opened ──> config/registries.json ──> helper: files, restart
//! ```
//! The request names only the cluster. The helper works from the stored file, so that no job holds a secret, and an upgrade
//! keeps the logins when it writes containerd's configuration anew.

pub(crate) mod on_host;

use std::path::Path;
use std::time::Duration;

use qb_drivers::registries::{Login, Setup};
use qb_model::action::{Action, RegistryLogin};
use qb_model::alerts::Metric;
use qb_model::assignment::history::{History, Owner};
use qb_model::fields;
use qb_model::ids::Name;
use qb_model::site::permit::{Operation, Phase, Request};
use zeroize::Zeroizing;

use crate::host::cluster_dir::cluster_dir;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::jobs::order::{HostJob, Lane, Work};
use crate::host::jobs::runner::Task;
use crate::service::exec::Exec;
use crate::service::progress::StepError;

/// The registries with their opened logins, in the cluster's directory.
const STORED: &str = "config/registries.json";
/// Bytes of that file: hundreds of hosts with certificates.
const STORED_BYTES: u64 = 32 << 20;
/// For how long the helper may make no progress: containerd's unit allows ten minutes for a start.
const JOB_LIMIT: Duration = Duration::from_secs(660);

/// Whether the cluster with this directory has ever had a registry on this node.
pub(crate) fn are_managed(dir: &Path) -> bool {
    dir.join(STORED).exists()
}

fn stored(dir: &Dir) -> Result<Option<Setup>, StepError> {
    let bytes = dir.read(&rel_path(STORED)?, STORED_BYTES).map_err(|e| StepError::disk(STORED, &e))?;
    // A damaged file is written anew from the signed orders.
    Ok(bytes.map(Zeroizing::new).and_then(|bytes| serde_json::from_slice(&bytes).ok()))
}

fn open_login(dir: &Dir, order: &RegistryLogin) -> Result<Option<Login>, StepError> {
    let Some(secret) = &order.secret else { return Ok(None) };
    let data = crate::security::secrets::open(
        dir,
        &RegistryLogin::scope(&order.cluster, &order.host),
        secret,
        None,
    )?;
    let login = serde_json::from_slice::<Login>(&data).ok().filter(|login| login.check().is_ok());
    login.map(Some).ok_or_else(|| {
        let remedy = format!("set it again with `qb cluster registry set {} {}`", order.cluster, order.host);
        StepError::new(format!("the login for {} is not valid", order.host), remedy)
    })
}

/// What the verified orders say, and why a login cannot be opened. Such a login stays as it was `before`, so that
/// one missing key holds back no other change.
fn wanted(dir: &Dir, history: &History, before: Option<&Setup>) -> (Setup, Result<(), StepError>) {
    let (mut setup, mut opened) = (Setup::default(), Ok(()));
    for object in history.objects() {
        match object.in_force() {
            Some(options @ Action::ClusterConfigure(_)) => {
                setup.options = fields::values(&options);
                setup.options.retain(|name, _| name.starts_with("registry."));
            }
            _ if !object.held.is_empty() => {}
            Some(Action::ClusterRegistry(set)) if !set.is_empty() => {
                setup.registries.insert(set.host.clone(), set);
            }
            Some(Action::ClusterRegistryLogin(order)) => {
                let login = open_login(dir, &order).unwrap_or_else(|error| {
                    opened = Err(error);
                    before.and_then(|before| before.logins.get(&order.host)).cloned()
                });
                setup.logins.extend(login.map(|login| (order.host, login)));
            }
            _ => {}
        }
    }
    (setup, opened)
}

impl Exec {
    /// Returns when the files are as the verified orders say, and containerd has started with them.
    ///
    /// # Errors
    /// A login cannot be opened, a file cannot be written, or containerd does not start.
    pub(crate) async fn apply_registries(&self, cluster: &Name) -> Result<(), StepError> {
        let _permit = self.0.permits.guard(Operation::Registries);
        let mut may_restart = false;
        let result = loop {
            match self.update_registries(cluster, may_restart).await {
                Ok(false) => {
                    may_restart =
                        self.0.permits.ask(Request::new(Operation::Registries, Phase::Restart, None)).await;
                }
                done => break done.map(drop),
            }
        };
        self.0.watched.lock().entry(cluster.clone()).or_default().of_registries =
            result.as_ref().err().map(|error| Metric::RegistriesStale.at(1, &error.text));
        self.0.record_result(cluster, "apply the cluster's registries", &result);
        result
    }

    /// Returns false if containerd would have to restart, and may not.
    async fn update_registries(&self, cluster: &Name, may_restart: bool) -> Result<bool, StepError> {
        // Orders and options change containerd's configuration, too.
        let _running = self.0.running.lock().await;
        self.0.check_has_cluster(cluster)?;
        self.0.check_not_adopted(cluster)?;
        let at = cluster_dir(cluster).map_err(StepError::damaged)?;
        let dir = self.0.root.sub(&at).map_err(|e| StepError::disk(&at, &e))?;
        let history = self.0.history(Owner::Cluster(cluster)).map_err(|why| StepError::new(why, ""))?;
        let before = stored(&dir)?;
        let (setup, opened) = wanted(&dir, &history, before.as_ref());
        if setup.registries.is_empty() && setup.logins.is_empty() && !are_managed(dir.path()) {
            return opened.map(|()| true);
        }
        qb_drivers::options::check(&setup.options, u32::MAX)
            .map_err(|why| StepError::new(why, format!("correct it with `qb cluster set {cluster}`")))?;
        if before.as_ref() != Some(&setup) {
            self.0.check_not_held()?;
            let bytes = Zeroizing::new(serde_json::to_vec(&setup).map_err(|_| StepError::damaged(STORED))?);
            dir.write(&rel_path(STORED)?, &bytes, 0o600).map_err(|e| StepError::disk(STORED, &e))?;
        }
        let root = Dir::open(Path::new("/")).map_err(|e| StepError::disk("/", &e))?;
        if !on_host::is_applied(&root, &dir, &setup)? {
            self.0.check_not_held()?;
            if !may_restart && on_host::needs_restart(&root, &dir, &setup)? {
                return Ok(false);
            }
            let job = HostJob::new(cluster.clone(), Work::Registries);
            let task =
                Task { lane: Lane::Options, title: "apply the cluster's registries", job, limit: JOB_LIMIT };
            self.planned_restart(cluster, self.0.run_job(task)).await?;
        }
        opened.map(|()| true)
    }
}
