//! Takes a step of a rotation on this host. It can be interrupted anywhere, and goes on from its record.
//!
//! ```text
//!   others healthy? ──> files ──> others healthy? ──> new pods, which serve again ──> record: taken
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use qb_drivers::host_step::Part;
use qb_drivers::kubeadm::rotation::{SIGNER, blocks, restarted};
use qb_model::assignment::Citation;
use qb_model::state::RotationStep;
use tokio::time::{Instant, sleep};

use super::files::{self, PKI};
use super::keys::Keys;
use super::record::{self, Begun, Record};
use super::{kubelet, objects};
use crate::config::options::stored::required;
use crate::host::Host;
use crate::host::clock;
use crate::host::files::rel_path;
use crate::kubernetes::containers::{REMEDY, running, signal};
use crate::kubernetes::kubeadm::MANIFESTS;
use crate::kubernetes::static_pods::Watchdog;
use crate::kubernetes::{api, etcd};
use crate::security::certificates::on_host::{self as renewal, check_others};
use crate::security::certificates::serving;
use crate::service::progress::StepError;

/// How long a part may take to end. By then an API server has answered all requests but watches, for which it would wait
/// a minute.
const END_LIMIT: Duration = Duration::from_secs(10);
/// How long a part may take to serve again while nothing advances.
const START_LIMIT: Duration = Duration::from_secs(180);
const POLL_PAUSE: Duration = Duration::from_millis(500);

/// Takes a step that the executor found due. `server` is the address of this node's API server; none on a worker.
///
/// # Errors
/// What failed or is waited for.
pub(crate) async fn take(
    host: &Host,
    cites: Citation,
    step: RotationStep,
    server: Option<&str>,
) -> Result<(), StepError> {
    if let (RotationStep::Keys, Some(server)) = (step, server) {
        return record::begin(&host.dir, cites, &Keys::make(host, server).await?, true);
    }
    let mut record = Record::read(&host.dir)?.ok_or_else(|| StepError::damaged(record::FILE))?;
    match step {
        // An earlier helper has outlived its executor, and finished.
        _ if step <= record.taken => {}
        RotationStep::Secrets => objects::refresh(host).await?,
        RotationStep::Finish => objects::finish(host).await?,
        _ => change_node(host, &mut record, step, server).await?,
    }
    Record { taken: step, begun: None, ..record }.store(&host.dir)?;
    if step >= RotationStep::Distrust {
        record::delete_keys(&host.dir)?;
        let signer = rel_path(&format!("{PKI}/{SIGNER}"))?;
        host.root.remove(&signer).map_err(|e| StepError::disk(&signer, &e))?;
    }
    Ok(())
}

/// Takes the bridge to the old authority out of the API server's certificate, before kubeadm renews that. kubeadm would drop
/// it anyway, and its releases from before 2022 refuse such a file.
pub(crate) fn drop_bridge(host: &Host) -> Result<(), StepError> {
    if Record::read(&host.dir)?.is_none() {
        return Ok(());
    }
    let Some(text) = crate::config::options::stored::read(&host.root, serving::FILE)? else { return Ok(()) };
    let first = blocks(&text).into_iter().next().map(|pem| (serving::FILE.to_owned(), pem.into()));
    files::write((&host.root, &host.dir), first.as_slice())
}

async fn change_node(
    host: &Host,
    record: &mut Record,
    step: RotationStep,
    server: Option<&str>,
) -> Result<(), StepError> {
    if record.begun.is_none() && server.is_some() {
        check_others(host).await?;
        if step == RotationStep::Distrust {
            objects::replace_tokens(host).await?;
        }
    }
    if !record.begun.get_or_insert_default().is_written {
        record.store(&host.dir)?;
        let dirs = (&host.root, &host.dir);
        files::write(dirs, &files::changes(dirs, step, &record::keys(&host.dir)?, clock::now())?)?;
        crate::config::options::on_host::write_keys(host)?;
        if step == RotationStep::Switch {
            // An unfinished renewal would put its copies of the old certificates back.
            host.dir.remove(&rel_path(renewal::FILE)?).map_err(|e| StepError::disk(renewal::FILE, &e))?;
        }
        let mut old = BTreeMap::new();
        for part in restarted(step).iter().filter(|_| server.is_some()) {
            old.insert(*part, running(host, part.name()).await?);
        }
        record.begun = Some(Begun { is_written: true, old });
        record.store(&host.dir)?;
    }
    if step == RotationStep::Kubelets {
        return kubelet::renew(host, &record.authority).await;
    }
    match (server, &record.begun) {
        (Some(server), Some(begun)) => restart(host, step, begun.old.clone(), server).await,
        _ => Ok(()),
    }
}

/// Has the kubelet replace the pods of some parts, and waits until they serve from new containers. `old` are the containers
/// that ran with the old files.
///
/// All parts restart together. They depend on this node's etcd anyway, and before the kubelet starts a new etcd, it would
/// wait 34 s for an API server that runs without one.
async fn restart(
    host: &Host,
    step: RotationStep,
    mut old: BTreeMap<Part, BTreeSet<String>>,
    server: &str,
) -> Result<(), StepError> {
    let (mut manifests, mut interrupts_api) = (Vec::new(), false);
    for (part, old) in &mut old {
        let path = format!("{MANIFESTS}/{}.yaml", part.name());
        let (manifest, present) = (required(&host.root, &path)?, running(host, part.name()).await?);
        let marked = files::marked(&manifest, step);
        let is_new = marked != *manifest;
        interrupts_api |= *part <= Part::ApiServer && (is_new || !present.is_disjoint(old));
        if is_new {
            old.extend(present);
            manifests.push((path, marked.into()));
        }
    }
    if interrupts_api {
        check_others(host).await?;
    }
    files::write((&host.root, &host.dir), &manifests)?;
    let (since, mut timer) = (Instant::now(), host.stall_timer(START_LIMIT));
    let mut watchdog = Watchdog::start();
    loop {
        let (mut awaited, mut is_one_absent) = (None, false);
        for (part, old) in &old {
            let present = running(host, part.name()).await?;
            if since.elapsed() > END_LIMIT {
                signal(host, "SIGKILL", &(&present & old)).await?;
            }
            is_one_absent |= present.is_empty();
            let is_replaced = !present.is_empty() && present.is_disjoint(old);
            if awaited.is_none() && !(is_replaced && serves(host, *part, server).await?) {
                awaited = Some(part.name());
            }
        }
        let Some(name) = awaited else { return Ok(()) };
        host.status.set(&format!("restarting {name}"));
        if is_one_absent {
            watchdog.pod_is_missing(host).await;
        }
        if let Err(stalled) = timer.check() {
            return Err(StepError::new(
                format!("{name} does not serve after its restart, and {stalled}"),
                REMEDY,
            ));
        }
        sleep(POLL_PAUSE).await;
    }
}

/// Whether a part that runs is ready for requests.
async fn serves(host: &Host, part: Part, server: &str) -> Result<bool, StepError> {
    match part {
        Part::Etcd => Ok(etcd::is_healthy(host).await),
        Part::ApiServer => api::is_ready(host, server, None).await,
        Part::ControllerManager | Part::Scheduler => Ok(true),
    }
}
