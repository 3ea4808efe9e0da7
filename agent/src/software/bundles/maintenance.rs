//! Fetches the bundles that this node has to store, and deletes those that are not used any more.

use std::sync::Arc;
use std::time::Duration;

use qb_model::Digest;
use qb_model::state::NodePhase;
use tokio::time::Instant;

use super::in_use::references;
use super::origin::Inbox;
use super::{Bundles, RETRY_PAUSE, backups, releases, start_fetch};
use crate::membership::roster::SMALL_SITE;
use crate::software::store::retention;

/// Interval at which the folder for copied files is checked.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Interval at which unused bundles are deleted.
const DELETE_INTERVAL: Duration = Duration::from_secs(600);

/// Fetches the bundles that this node will need before they are ordered ([`retention::needed`]), so that a
/// cluster does not depend on the node to which its bundle was pushed. Also deletes unused bundles.
pub async fn maintain(bundles: Arc<Bundles>) {
    let mut state = bundles.node.state.clone();
    let (mut inbox, mut last_deletion, mut deleted) = (Inbox::default(), Instant::now(), None);
    let mut reviewed = bundles.store.changes();
    loop {
        let site = bundles.node.site();
        let votes = bundles.node.raft().raft_id.is_some();
        let mut missing = false;
        if let Some(record) = site.nodes().get(&bundles.node.id()) {
            let mine = match &record.phase {
                NodePhase::Attached { cluster, .. } => Some(cluster),
                NodePhase::Pool | NodePhase::Detaching { .. } => None,
            };
            let needed =
                retention::needed(&references(&site), mine, votes || site.nodes().len() <= SMALL_SITE);
            let stored = bundles.store.list();
            let was_let_go = |bundle: &Digest| bundles.store.since_fetched(bundle).is_some();
            for bundle in needed.into_iter().filter(|bundle| !stored.contains(bundle) && !was_let_go(bundle))
            {
                start_fetch(&bundles, &bundle);
                missing = true;
            }
        }
        if site.nodes().contains_key(&bundles.node.id()) {
            inbox.import(&bundles).await;
            let ordered = Some(site.deleted_backups());
            if last_deletion.elapsed() >= DELETE_INTERVAL || deleted != ordered {
                (last_deletion, deleted) = (Instant::now(), ordered);
                delete_unused(&bundles);
            } else if reviewed != bundles.store.changes() {
                // A new copy of a backup is recorded while its signer still has its role.
                reviewed = bundles.store.changes();
                if let Err(error) = backups::review(&bundles) {
                    tracing::warn!("{error}");
                }
            }
        }
        let pause = if missing { RETRY_PAUSE } else { CHECK_INTERVAL };
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            () = bundles.node.next_round(pause) => {}
            () = bundles.node.cancel.cancelled() => return,
        }
    }
}

/// Deletes unused bundles. The previous bundle of each cluster is kept, to go back to it.
fn delete_unused(bundles: &Bundles) {
    let mut uses = bundles.store.uses();
    if uses.update(&references(&bundles.node.site()))
        && let Err(error) = bundles.store.write_uses(&uses)
    {
        // Without a record of what was used before, nothing is deleted.
        tracing::warn!("{error}");
        return;
    }
    let keep_ms = u64::from(bundles.node.config.bundle_hours) * 3_600_000;
    releases::delete_abandoned(bundles, Duration::from_millis(keep_ms));
    // In this order, a copy of a backup that arrives meanwhile is either not listed, or busy, or reviewed.
    let (mut ages, mut busy) = (bundles.store.ages(), bundles.fetches.digests());
    let (kept, surplus) = match backups::review(bundles) {
        Ok(reviewed) => reviewed,
        Err(error) => {
            tracing::warn!("{error}");
            return;
        }
    };
    busy.extend(kept);
    busy.extend(bundles.node.site().fleet_bundles().into_keys());
    for (digest, age) in &mut ages {
        if surplus.contains(digest) {
            *age = u64::MAX;
        }
    }
    for digest in retention::deletable(&ages, &uses, &busy, keep_ms) {
        match bundles.store.remove(&digest) {
            Ok(()) => tracing::info!(%digest, "deleted a bundle that is not used any more"),
            Err(error) => tracing::warn!("{error}"),
        }
    }
}
