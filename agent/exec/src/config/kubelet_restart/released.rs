//! The lock for restarts of kubelets in a site without permits, as executors of 0.3.0 take it.
//!
//! A node claims it with a label on its own Lease, and then lists all claims. It has the lock if there is no other. Of two
//! nodes, at least the later one sees the other's claim.

use std::time::Duration;

use qb_drivers::kube::Lease;
use qb_model::ids::Millis;
use serde_json::json;
use tokio::time::sleep;

use crate::kubernetes::client::Resource::Leases;
use crate::kubernetes::client::{Api, ApiError, Collection, KUBELETS, role_and_binding};

/// The namespace of the Leases by which kubelets send heartbeats.
const NAMESPACE: &str = "kube-node-lease";
/// The label of a claim. Its value is the time of the last renewal, in milliseconds since 1970.
pub(super) const CLAIM: &str = "qb.io/kubelet-restart";
/// The name of the Role, and of its binding.
const ROLE: &str = "qb-nodes-read-leases";
/// The pause between two renewals of a claim.
pub(super) const RENEW_EVERY: Duration = Duration::from_secs(20);
/// A claim counts while its time is this near to the reader's clock, so a node that died blocks no longer.
pub(super) const VALID_MS: u64 = 120_000;
/// How often the first by name checks whether the others have withdrawn their claims, and the pause in between.
const TIE_BREAK: (u32, Duration) = (5, Duration::from_millis(200));

/// Lets kubelets list the claims. A failure is only logged: nodes then restart without the lock, and log that, too.
pub(crate) async fn grant(api: &mut Api) {
    let (group, leases) = Leases.group_and_name();
    let rules = json!([{"apiGroups": [group], "resources": [leases], "verbs": ["list"]}]);
    for (list, object) in role_and_binding(Some(NAMESPACE), ROLE, &rules, KUBELETS) {
        let exists = api.get(&list.named(ROLE)).await.is_ok_and(|found| found.is_object());
        if !exists && let Err(error) = api.create(&list, &object).await {
            tracing::warn!(
                "cannot grant {NAMESPACE}/{ROLE}, so kubelets may restart at the same time: {error}"
            );
        }
    }
}

/// Whether the API server's cache has a claim of another node.
pub(super) async fn seems_taken(api: &mut Api, node: &str, now: Millis) -> Result<bool, ApiError> {
    Ok(first_other(&api.list(&claims().cached()).await?, node, now).is_some())
}

/// Returns whether `node` got the lock. If it did not, its claim is withdrawn.
pub(super) async fn acquire(api: &mut Api, node: &str, now: Millis) -> Result<bool, ApiError> {
    set_claim(api, node, Some(now)).await?;
    let result = is_alone(api, node, now).await;
    if !matches!(result, Ok(true)) {
        set_claim(api, node, None).await?;
    }
    result
}

/// Makes or renews the claim of `node`; without a time, withdraws it.
pub(super) async fn set_claim(api: &mut Api, node: &str, at: Option<Millis>) -> Result<(), ApiError> {
    let patch = json!({"metadata": {"labels": {CLAIM: at.map(|at| at.0.to_string())}}});
    api.patch(&Leases.within(NAMESPACE).named(node), &patch).await
}

async fn is_alone(api: &mut Api, node: &str, now: Millis) -> Result<bool, ApiError> {
    for _ in 0..TIE_BREAK.0 {
        match first_other(&api.list(&claims()).await?, node, now) {
            None => return Ok(true),
            Some(other) if other < node => break,
            Some(_) => sleep(TIE_BREAK.1).await,
        }
    }
    Ok(false)
}

fn claims() -> Collection {
    Leases.within(NAMESPACE).labels(CLAIM)
}

/// The first by name of the other nodes that have a valid claim.
fn first_other<'a>(leases: &'a [Lease], node: &str, now: Millis) -> Option<&'a str> {
    let claimant = |lease: &'a Lease| {
        let at: u64 = lease.metadata.labels.get(CLAIM)?.parse().ok()?;
        Some(lease.metadata.name.as_str()).filter(|name| *name != node && at.abs_diff(now.0) < VALID_MS)
    };
    leases.iter().filter_map(claimant).min()
}
