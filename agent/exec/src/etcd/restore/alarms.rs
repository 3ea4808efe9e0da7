//! Disarms the alarms that a restored store has from its backup. With `CORRUPT` or `NOSPACE` it would refuse all writes.
//!
//! They can be disarmed only while etcd runs, and the API server does not become ready before. So this runs beside the
//! steps that wait for it. A cause that still exists raises its alarm again.

use std::pin::pin;
use std::time::Duration;

use tokio::time::sleep;

use super::DATA;
use crate::etcd::upkeep::defragment;
use crate::host::Host;
use crate::host::files::rel_path;
use crate::kubernetes::etcd::{self, OWN};
use crate::service::progress::StepError;

/// Marks data whose alarms are those of its backup. It lies inside the data's directory, so that it never outlasts them.
pub(super) const MARKER: &str = "qb-restored";
const PAUSE: Duration = Duration::from_secs(1);

/// Whether this node's store was restored, and its alarms were not disarmed since.
pub(crate) fn are_pending(host: &Host) -> bool {
    host.root.path().join(DATA).join(MARKER).is_file()
}

async fn disarm(host: &Host) -> Result<(), StepError> {
    // Others may have joined after a restore that was given up. An alarm is then their own.
    if etcd::members(host, OWN).await?.len() == 1 {
        // A full database is as large after its restore, and would raise its alarm again.
        if let Err(error) = defragment::run(host).await {
            eprintln!("cannot defragment the restored etcd: {}", error.text);
        }
        let output = host.programs.run(etcd::etcdctl(host, OWN, &["alarm", "disarm"])).await?;
        etcd::without_log(output)
            .success("etcdctl alarm disarm", "`qb node logs NODE etcd` shows more; it is tried again")?;
    }
    let at = rel_path(&format!("{DATA}/{MARKER}"))?;
    host.root.remove(&at).map_err(|e| StepError::disk(&at, &e))
}

/// Runs `work`, which waits for this node's API server, and disarms pending alarms as soon as etcd answers.
///
/// # Errors
/// Those of `work`; or it has succeeded, and etcd does not answer.
pub(crate) async fn disarm_during(
    host: &Host,
    work: impl Future<Output = Result<(), StepError>>,
) -> Result<(), StepError> {
    if !are_pending(host) {
        return work.await;
    }
    let mut work = pin!(work);
    let disarmed = async {
        while disarm(host).await.is_err() {
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        ended = &mut work => ended?,
        () = disarmed => return work.await,
    }
    disarm(host).await
}
