//! Turns the tunnel, the input and the output of a session into channels, so that none of them can block a renewal.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::time::Duration;

use qb_model::orders::shell::{CHUNK_BYTES, Down, FRAME_BYTES, Message, QUEUE, Up, WINDOW};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::time::timeout;

use crate::access::question::Tunnel;

/// After this time without a frame, several pings are missing, and the tunnel counts as lost.
const SILENCE: Duration = Duration::from_secs(90);
/// Most chunks of a terminal that wait for the machine. Each key can be one.
const TYPED_AHEAD: usize = 1_024;

/// Holds input back while the machine has not acknowledged [`WINDOW`] chunks.
#[derive(Default)]
pub(super) struct Backlog {
    waiting: VecDeque<Vec<u8>>,
    unacknowledged: usize,
}

impl Backlog {
    /// Whether to read another chunk. A terminal is read ahead, or `~.` could not close a session that hangs.
    pub(super) fn has_room(&self, is_terminal: bool) -> bool {
        self.waiting.len() < if is_terminal { TYPED_AHEAD } else { 1 }
    }

    pub(super) fn push(&mut self, chunk: Vec<u8>) {
        self.waiting.push_back(chunk);
    }

    /// Notes that the machine has consumed one chunk.
    pub(super) fn acknowledge(&mut self) {
        self.unacknowledged = self.unacknowledged.saturating_sub(1);
    }

    /// The oldest chunk, if it may be sent now.
    pub(super) fn pop(&mut self) -> Option<Vec<u8>> {
        if self.unacknowledged >= WINDOW {
            return None;
        }
        let chunk = self.waiting.pop_front()?;
        self.unacknowledged += 1;
        Some(chunk)
    }
}

/// Carries frames over the tunnel. The receiver closes when that breaks.
pub(super) fn frames(tunnel: Tunnel) -> (Sender<Up>, Receiver<Down>) {
    let (mut from, mut to) = tokio::io::split(tunnel);
    let ((sender, mut outgoing), (incoming, receiver)) = (channel::<Up>(QUEUE), channel(1));
    tokio::spawn(async move {
        while let Some(frame) = outgoing.recv().await {
            let body = postcard::to_vec(&frame).map_err(io::Error::other)?;
            let length = u32::try_from(body.len()).map_err(io::Error::other)?.to_be_bytes();
            to.write_all(&[length.as_slice(), &body].concat()).await?;
            to.flush().await?;
        }
        to.shutdown().await
    });
    tokio::spawn(async move {
        while let Ok(Some(frame)) = timeout(SILENCE, read_frame(&mut from)).await
            && incoming.send(frame).await.is_ok()
        {}
    });
    (sender, receiver)
}

async fn read_frame(from: &mut (impl AsyncRead + Unpin)) -> Option<Down> {
    let length = from.read_u32().await.ok().filter(|length| *length as usize <= FRAME_BYTES)?;
    let mut body = vec![0; length as usize];
    from.read_exact(&mut body).await.ok()?;
    postcard::from_bytes(&body).ok()
}

/// Reads chunks on a thread. The last one is empty, or an error.
pub(super) fn read(mut from: Box<dyn Read + Send>, to: Sender<io::Result<Vec<u8>>>) {
    std::thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            let chunk = match from.read(&mut buffer) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                read => read.map(|count| buffer[..count].to_vec()),
            };
            let has_more = chunk.as_ref().is_ok_and(|bytes| !bytes.is_empty());
            if to.blocking_send(chunk).is_err() || !has_more {
                return;
            }
        }
    });
}

/// Writes chunks of output on a thread, and reports the result of each.
pub(super) fn writer(mut to: impl Write + Send + 'static) -> (Sender<Message>, Receiver<io::Result<()>>) {
    let ((sender, mut chunks), (results, receiver)) = (channel(WINDOW), channel(WINDOW));
    std::thread::spawn(move || {
        while let Some(chunk) = chunks.blocking_recv() {
            let result = match chunk {
                Message::Stdout(bytes) => to.write_all(&bytes).and_then(|()| to.flush()),
                Message::Stderr(bytes) => io::stderr().write_all(&bytes),
                _ => Err(io::ErrorKind::InvalidData.into()),
            };
            if results.blocking_send(result).is_err() {
                return;
            }
        }
    });
    (sender, receiver)
}

#[cfg(test)]
mod tests {
    use super::{Backlog, WINDOW};

    #[test]
    fn only_a_terminal_is_read_on_while_the_machine_takes_no_input() {
        let mut backlog = Backlog::default();
        for _ in 0..WINDOW {
            backlog.push(vec![0]);
            assert_eq!(backlog.pop(), Some(vec![0]));
        }
        backlog.push(vec![1]);
        assert!(backlog.has_room(true) && !backlog.has_room(false));
        backlog.push(vec![2]);
        assert_eq!(backlog.pop(), None);
        backlog.acknowledge();
        assert_eq!([backlog.pop(), backlog.pop()], [Some(vec![1]), None]);
    }
}
