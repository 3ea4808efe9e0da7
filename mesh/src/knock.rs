//! Knocking: how a machine that is no member asks a member to be let in. It has a port of its own with one protocol and
//! one conversation per connection. Noise authenticates both sides. Size, time and number are bounded.

mod gate;
pub(crate) mod limiter;
pub(crate) mod swarm;

use bytes::Bytes;
use futures::AsyncWriteExt;
use libp2p::swarm::{Stream, StreamProtocol};
use qb_model::wire::Form;
use tokio::time::{Instant, timeout_at};

use crate::error::KnockError;
use crate::frame::{self, FrameError, form_of};
use crate::limits::{ADMIT_BODY, KNOCK_BODY, KNOCK_LIFE};

/// The knock's protocols, the newest form of messages first.
pub(crate) const PROTOCOLS: [StreamProtocol; 2] =
    [StreamProtocol::new("/qb/knock/2"), StreamProtocol::new("/qb/knock/1")];

/// The two sides of a knock. The knocker may send small messages only, the member large ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Side {
    /// The one that knocks.
    Knocker,
    /// The member that listens.
    Member,
}

impl Side {
    fn may_send(self) -> usize {
        match self {
            Self::Knocker => KNOCK_BODY,
            Self::Member => ADMIT_BODY,
        }
    }

    fn may_receive(self) -> usize {
        match self {
            Self::Knocker => ADMIT_BODY,
            Self::Member => KNOCK_BODY,
        }
    }
}

/// The conversation of one knock: whole messages in both directions. It ends at a deadline that starts when the stream
/// opens. Dropping it closes the connection.
#[derive(Debug)]
pub struct KnockStream {
    stream: Stream,
    side: Side,
    form: Form,
    until: Instant,
}

impl KnockStream {
    pub(crate) fn new((protocol, stream): (StreamProtocol, Stream), side: Side) -> Self {
        Self { stream, side, form: form_of(&protocol), until: Instant::now() + KNOCK_LIFE }
    }

    /// The form in which both sides write.
    pub fn form(&self) -> Form {
        self.form
    }

    /// Sends one message: at most 8 KiB from the knocker, 16 MiB from the member.
    pub async fn send(&mut self, message: Bytes) -> Result<(), KnockError> {
        let (size, limit) = (message.len(), self.side.may_send());
        if size > limit {
            return Err(KnockError::TooLarge { size, limit });
        }
        let send = async {
            frame::write_bytes(&mut self.stream, &[], &message).await?;
            Ok::<_, FrameError>(self.stream.flush().await?)
        };
        timeout_at(self.until, send).await.map_err(late)?.map_err(broken)
    }

    /// Receives one message, with the limits mirrored. An end of the stream is an error.
    pub async fn recv(&mut self) -> Result<Bytes, KnockError> {
        let limit = self.side.may_receive();
        let recv = frame::read_bytes(&mut self.stream, limit);
        let got = timeout_at(self.until, recv).await.map_err(late)?.map_err(broken)?;
        got.ok_or_else(|| KnockError::Closed("end of stream".to_owned()))
    }

    /// Closes the conversation after everything sent has arrived. Call it after the last message.
    pub async fn close(mut self) -> Result<(), KnockError> {
        let close = self.stream.close();
        timeout_at(self.until, close).await.map_err(late)?.map_err(|e| broken(e.into()))
    }
}

fn late(_: tokio::time::error::Elapsed) -> KnockError {
    KnockError::Deadline(KNOCK_LIFE)
}

fn broken(error: FrameError) -> KnockError {
    match error {
        FrameError::TooLarge { size, limit } => KnockError::TooLarge { size, limit },
        error => KnockError::Closed(error.to_string()),
    }
}
