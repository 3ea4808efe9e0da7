//! Imports the images of an upgrade as soon as it begins, while this node goes on with its version. When the first node is
//! upgraded, kubeadm gives the new kube-proxy and DNS to all others, and they must find their images there.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use qb_exec::Supplies;
use qb_model::Digest;
use qb_model::assignment::Assignment;
use qb_model::board::{ImagesAhead, Unfinished};
use tokio::sync::watch;

use super::grounds::grounds;
use crate::context::node::Node;
use crate::software::bundles::{self, Bundles};

/// Pause after an attempt that failed, or while the bundle is still on its way.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// An encoded [`Unfinished`].
type Trouble = (String, String);

/// Imports images ahead for as long as the agent runs.
pub async fn run(node: Arc<Node>, bundles: Arc<Bundles>, shown: watch::Sender<Option<ImagesAhead>>) {
    let mut state = node.state.clone();
    loop {
        let coming = state.latest().coming_upgrade(&node.id());
        let has = |bundle: &Digest| shown.borrow().as_ref().is_some_and(|a| a.bundle == *bundle && a.done);
        let Some(order) = coming.filter(|order| !has(&order.bundle)) else {
            tokio::select! {
                changed = state.changed() => if changed.is_err() { return },
                () = node.cancel.cancelled() => return,
            }
            continue;
        };
        let bundle = order.bundle;
        let imported = import(&node, &bundles, order, &shown).await;
        if node.cancel.is_cancelled() {
            return;
        }
        let (done, trouble) = (imported.is_ok(), imported.err().unwrap_or_default());
        let ahead = ImagesAhead { bundle, done, trouble };
        // A wait is not logged: it says something else each time.
        if let Some(Unfinished::Failed { cause, .. }) = ahead.unfinished() {
            tracing::warn!("cannot import the images of the coming upgrade yet: {cause}");
        }
        shown.send_replace(Some(ahead));
        node.report_now.notify_one();
        if !done {
            tokio::select! {
                () = tokio::time::sleep(RETRY_PAUSE) => {}
                () = node.cancel.cancelled() => return,
            }
        }
    }
}

async fn import(
    node: &Arc<Node>,
    bundles: &Arc<Bundles>,
    order: Assignment,
    shown: &watch::Sender<Option<ImagesAhead>>,
) -> Result<(), Trouble> {
    let itself = |why: String| Unfinished::Waiting(&why).encode();
    let exec = node.exec.get().ok_or_else(|| {
        Unfinished::Failed { cause: "the executor is not up", remedy: "systemctl status qb-exec" }.encode()
    })?;
    let grounds = grounds(&node.site(), &order)
        .map_err(|cause| Unfinished::Failed { cause, remedy: "qb audit verify" }.encode())?;
    bundles::publisher::check(bundles, &order.bundle).await?;
    // This is also called while nothing arrives, and then the trouble of the last attempt still applies.
    let (digest, before) = (order.bundle, AtomicU32::new(u32::MAX));
    let go_on = |_: &str| {
        if bundles::received(bundles, &digest).is_some_and(|now| now > before.swap(now, Ordering::Relaxed))
            && shown.send_if_modified(|last| last.take().is_some())
        {
            node.report_now.notify_one();
        }
        true
    };
    let bundle = bundles::get_unless_unpacked(bundles, (&order.cluster, &digest), go_on).await;
    let bundle = bundle.map_err(itself)?;
    let supplies = Supplies { bundle, ..Supplies::default() };
    exec.import_ahead(node.seal_record(), (order, grounds), supplies)
        .await
        .map_err(|error| (error.text, error.remedy))
}
