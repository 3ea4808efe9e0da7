//! Messages of the relay on the push stream: keep-alives, how much of the site's history it has, and to a waiting node
//! that it was authorized.

use std::io;

use qb_link::{Admission, RelayMessage, push};
use qb_model::{Digest, NodeId};
use tokio::io::AsyncWrite;
use tokio::sync::watch;
use tokio::time::interval;

use crate::limits::BEAT;
use crate::relay::Relay;
use crate::site::LiveSite;

/// Writes the messages of one link.
pub(super) struct Writer<'a> {
    pub(super) relay: &'a Relay,
    pub(super) site: &'a LiveSite,
    pub(super) node: NodeId,
    /// The head of the trust log and the last roster entry that the relay has.
    pub(super) held: watch::Receiver<Option<(Digest, u64)>>,
    /// Whether the node sent a join request.
    pub(super) knocked: watch::Receiver<bool>,
}

/// Sends a revoked node the signed revocation.
pub(super) async fn send_revocation(
    (relay, site, node): (&Relay, &LiveSite, &NodeId),
    to: &mut push::Writer<impl AsyncWrite + Unpin>,
) -> io::Result<()> {
    let verified = site.verified();
    let Some(index) = verified.roster.revocation(node) else { return Ok(()) };
    let envelope = relay.store.roster_entry(site.id(), index).await.map_err(io::Error::other)?;
    let Some(envelope) = envelope else { return Ok(()) };
    for part in push::relay_trust_batches(verified.whole_log()) {
        to.write(&part).await?;
    }
    to.write(&RelayMessage::Revoked(envelope)).await?;
    to.flush().await?;
    tracing::info!(site = %site.name, %node, "notified a node that it was revoked");
    Ok(())
}

impl Writer<'_> {
    /// Writes messages until the stream fails or the senders are dropped.
    pub(super) async fn run(mut self, to: &mut push::Writer<impl AsyncWrite + Unpin>) -> io::Result<()> {
        let mut keep_alive = interval(BEAT);
        let mut changes = self.site.subscribe();
        let mut waits = false;
        loop {
            tokio::select! {
                _ = keep_alive.tick() => to.write(&RelayMessage::Beat).await?,
                changed = self.held.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    let held = *self.held.borrow_and_update();
                    if let Some((trust, roster)) = held {
                        to.write(&RelayMessage::Held { trust, roster }).await?;
                    }
                }
                changed = self.knocked.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    waits = *self.knocked.borrow_and_update() && !Box::pin(self.send_admission(to)).await?;
                }
                _ = changes.changed(), if waits => waits = !Box::pin(self.send_admission(to)).await?,
            }
            to.flush().await?;
        }
    }

    /// Sends the node its authorization, if it was authorized and the address of a member is known. Returns whether it did.
    async fn send_admission(&self, to: &mut push::Writer<impl AsyncWrite + Unpin>) -> io::Result<bool> {
        let verified = self.site.verified();
        let hints = self.site.hints();
        let Some(index) = verified.roster.entry(&self.node).filter(|_| !hints.members.is_empty()) else {
            return Ok(false);
        };
        let envelope =
            self.relay.store.roster_entry(self.site.id(), index).await.map_err(io::Error::other)?;
        let Some(envelope) = envelope else { return Ok(false) };
        for part in push::relay_trust_batches(verified.whole_log()) {
            to.write(&part).await?;
        }
        let admission = Admission { index, envelope, hints };
        to.write(&RelayMessage::Admit(Box::new(admission))).await?;
        tracing::info!(site = %self.site.name, node = %self.node, "notified a node that it was authorized");
        Ok(true)
    }
}
