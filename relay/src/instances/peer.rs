//! Streams of a link that another instance holds. Each is a TCP connection to that instance, with the handshake of a link in
//! which both ends prove the relay's key. Then come the link's number, one byte that says that the stream is open, and the
//! stream's bytes.

use std::io;
use std::sync::Arc;

use qb_link::handshake::{accept, answer};
use qb_link::limits::SPOKEN;
use qb_link::{RelayEnd, Verdict};
use qb_portal::Listener;
use qb_portal::limits::ACCEPT_PAUSE;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use crate::limits::{PEER_GREETING, PEER_OPEN};
use crate::relay::Relay;
use crate::this_instance::HOST;

/// Serves the streams that other instances open.
pub(super) async fn serve(relay: Arc<Relay>, mut listener: TcpListener) {
    let greeting = Arc::new(Semaphore::new(PEER_GREETING));
    while let Ok(place) = Arc::clone(&greeting).acquire_owned().await {
        let Ok(io) = Listener::accept(&mut listener).await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let shared = Arc::clone(&relay);
        relay.spawn(async move {
            if let Err(error) = pass_on(&shared, io, place).await {
                tracing::debug!(%error, "a stream of another instance ended");
            }
        });
    }
}

async fn pass_on(relay: &Relay, io: TcpStream, place: OwnedSemaphorePermit) -> io::Result<()> {
    let opening = async {
        let end = RelayEnd {
            signer: &*relay.key,
            noise: &relay.noise,
            hosts: &[HOST.to_owned()],
            versions: &SPOKEN,
        };
        let (mut there, peer) = accept(io, &end).await.map_err(io::Error::other)?;
        if peer.node.public_key() != relay.public {
            return Err(io::Error::other("the other end does not have the relay's key"));
        }
        drop(place);
        answer(&mut there, &Verdict::Welcome).await.map_err(io::Error::other)?;
        let serial = there.read_u64().await?;
        let link = relay.site(&peer.site).and_then(|site| site.links.own(serial));
        let here = link.ok_or(io::ErrorKind::NotConnected)?.open().await?;
        there.write_u8(1).await?;
        there.flush().await.map(|()| (there, here))
    };
    let (there, here) = timeout(PEER_OPEN, opening).await??;
    let ((mut from_there, mut to_there), (mut from_here, mut to_here)) =
        (tokio::io::split(there), tokio::io::split(here));
    // Requests and tunnels end in both directions at once.
    tokio::select! {
        copied = tokio::io::copy(&mut from_there, &mut to_here) => copied.map(drop),
        copied = tokio::io::copy(&mut from_here, &mut to_there) => copied.map(drop),
    }
}
