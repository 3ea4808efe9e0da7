//! In the helper: asks etcd's members.

use crate::host::Host;
use crate::kubernetes::etcd;
use crate::service::progress::StepError;

pub(super) const REMEDY: &str = "`qb node logs NODE etcd` shows more; it is tried again";

/// Runs etcdctl, and returns what it printed.
pub(super) async fn ask(host: &Host, endpoints: &str, args: &[&str]) -> Result<Vec<u8>, StepError> {
    let output = host.programs.run(etcd::etcdctl(host, endpoints, args)).await?;
    etcd::without_log(output).success(&format!("etcdctl {}", args.join(" ")), REMEDY)
}

/// Has a member complete a linearizable read. `endpoint health` would also fail for an alarm of any member.
pub(super) async fn read_with_quorum(host: &Host, endpoint: &str) -> Result<(), StepError> {
    ask(host, endpoint, &["get", "health"]).await.map(drop)
}
