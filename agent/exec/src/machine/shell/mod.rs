//! Root shells, commands and copies of files. [`qb_model::orders::shell`] draws the protocol.
//!
//! The agent carries frames that it cannot read or forge. The executor believes it in one point only: whether a request
//! has reached the audit.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | the frames between agent and executor |
//! | `session.rs` | in the executor: authorizes, renews and ends a session |
//! | `job.rs` | in the executor: the recording and the helper's unit |
//! | `on_host.rs` `process.rs` `upload.rs` | in the helper: runs the job as root |

mod job;
mod on_host;
mod process;
mod session;
mod upload;

use std::io;
use std::time::Duration;

use qb_model::action::SHELL_RENEW_S;
use qb_model::grant::AccessRecord;
use qb_model::ids::Digest;
use qb_model::orders::shell::{Down, QUEUE, Up};
use qb_model::statement::SignedBytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::timeout;

use crate::security::access::{CitedIntent, TrustGrounds};

pub use on_host::run_helper;

/// How long a session may wait for its first signatures, and a peer may leave a frame unread.
const PATIENCE: Duration = Duration::from_secs(SHELL_RENEW_S as u64);

/// What the executor verifies the rules for shells from.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Proof {
    /// Proof of who the administrators are.
    pub grounds: TrustGrounds,
    /// The owners' policy, if one is in force.
    pub policy: Option<CitedIntent>,
    /// The node's seal key record, which tells the executor whose it is.
    pub own: SignedBytes,
}

/// A frame from the agent. The order of the variants is a format.
#[derive(Debug, Serialize, Deserialize)]
pub enum ToExecutor {
    /// The first frame. It is sent again whenever admins or the policy change.
    Proof(Box<Proof>),
    /// A frame of `qb`.
    Client(Up),
    /// Whether the request with this digest is in the audit.
    Logged(Digest, bool),
    /// The envelope of an owner's approval.
    Approval(Vec<u8>),
}

/// A frame to the agent. The order of the variants is a format.
#[derive(Debug, Serialize, Deserialize)]
pub enum ToAgent {
    /// A frame for `qb`.
    Client(Down),
    /// The record of a request. The agent answers with [`ToExecutor::Logged`].
    Request(AccessRecord),
    /// Another record for the audit.
    Record(AccessRecord),
}

/// Starts two tasks that carry frames over a stream. The receiver closes at the stream's end, and at a frame that is
/// malformed or has over `most` bytes. Dropping the sender closes that direction after the queued frames.
pub fn frames<Out, In>(
    stream: impl AsyncRead + AsyncWrite + Send + 'static,
    most: usize,
) -> (Sender<Out>, Receiver<In>)
where
    Out: Serialize + Send + 'static,
    In: DeserializeOwned + Send + 'static,
{
    let (mut from, mut to) = tokio::io::split(stream);
    let ((sender, mut outgoing), (incoming, receiver)) = (channel::<Out>(QUEUE), channel(1));
    tokio::spawn(async move {
        while let Some(frame) = outgoing.recv().await {
            let body = postcard::to_vec(&frame).map_err(io::Error::other)?;
            let length = u32::try_from(body.len()).map_err(io::Error::other)?.to_be_bytes();
            timeout(PATIENCE, to.write_all(&[length.as_slice(), &body].concat())).await??;
            timeout(PATIENCE, to.flush()).await??;
        }
        timeout(PATIENCE, to.shutdown()).await?
    });
    tokio::spawn(async move {
        let read = async {
            while let Some(frame) = read_frame(&mut from, most).await
                && incoming.send(frame).await.is_ok()
            {}
        };
        tokio::select! {
            () = read => {}
            () = incoming.closed() => {}
        }
    });
    (sender, receiver)
}

async fn read_frame<T: DeserializeOwned>(from: &mut (impl AsyncRead + Unpin), most: usize) -> Option<T> {
    let length = from.read_u32().await.ok().filter(|length| *length as usize <= most)?;
    let mut body = Vec::new();
    from.take(length.into()).read_to_end(&mut body).await.ok()?;
    postcard::from_bytes(&body).ok()
}
