//! The calling side of a lane: one stream, many requests on it, answers in any order.
//!
//! ```text
//!  request() --> queue --> writer ==stream==> peer          writer and reader are one task;
//!      ^                                       |            when either ends, every request
//!      +---- pending by id <----- reader <=====+            that still waits gets `Closed`
//! ```

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use libp2p::swarm::ConnectionId;
use parking_lot::Mutex;
use qb_model::wire::Form;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::{Duration, Instant, timeout, timeout_at};

use crate::error::RequestError;
use crate::frame::{self, Frame, FrameError, Head, form_of};
use crate::handler::{Lane, Question};
use crate::limits::{FRAMES_QUEUED, LANE_IDLE, WRITE_STALL};
use crate::streams::{InUse, Opened};
use crate::tasks::Tasks;

type Reply = oneshot::Sender<Result<Bytes, RequestError>>;

/// A lane with a stream of its own. Clones share the stream.
#[derive(Clone)]
pub(crate) struct LaneClient {
    queue: mpsc::Sender<Frame>,
    pending: Arc<Pending>,
    turns: Arc<Semaphore>,
    form: Form,
    connection: InUse,
}

/// A request with its deadline.
pub(crate) struct LaneRequest<'a> {
    pub(crate) kind: u8,
    pub(crate) question: Question<'a>,
    pub(crate) deadline: Duration,
    pub(crate) until: Instant,
}

impl LaneClient {
    /// Takes over a new stream: sends `hello` first, then requests in the form that its protocol stands for.
    pub(crate) fn start(opened: Opened, hello: Frame, lane: Lane, tasks: &Tasks) -> Self {
        let Opened { protocol, stream, connection } = opened;
        let (queue, frames) = mpsc::channel(FRAMES_QUEUED);
        let pending = Arc::new(Pending::default());
        let turns = Arc::new(Semaphore::new(lane.outstanding()));
        tasks.spawn(run(stream, hello, lane, frames, pending.clone()));
        Self { queue, pending, turns, form: form_of(&protocol), connection }
    }

    /// The connection that the stream is on.
    pub(crate) fn connection(&self) -> ConnectionId {
        self.connection.connection
    }

    /// Whether the stream still lives.
    pub(crate) fn is_open(&self) -> bool {
        self.pending.0.lock().is_some()
    }

    /// Sends a request and waits for the answer.
    pub(crate) async fn request(&self, request: &LaneRequest<'_>, lane: Lane) -> Result<Bytes, RequestError> {
        let body = (request.question)(self.form)?;
        let (size, limit) = (body.len(), lane.max_body());
        if size > limit {
            return Err(RequestError::TooLarge { size, limit });
        }
        let late = |_| RequestError::Deadline(request.deadline);
        let _turn = timeout_at(request.until, self.turns.acquire())
            .await
            .map_err(late)?
            .map_err(|_| RequestError::Closed)?;
        let (reply, answer) = oneshot::channel();
        let id = self.pending.insert(reply).ok_or(RequestError::Closed)?;
        let _waiting = Waiting { lane: self, id };
        let left = request.until.saturating_duration_since(Instant::now());
        let deadline_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX).max(1);
        let head = Head::Request { id, kind: request.kind, deadline_ms };
        let frame = Frame { head, body };
        timeout_at(request.until, self.queue.send(frame))
            .await
            .map_err(late)?
            .map_err(|_| RequestError::Closed)?;
        let answer = timeout_at(request.until, answer).await.map_err(late)?;
        answer.map_err(|_| RequestError::Closed)?
    }
}

/// Removes a request when its caller has the answer or gave up. In the latter case it sends a cancellation, if the queue
/// has room; otherwise the deadline ends the work at the peer.
struct Waiting<'a> {
    lane: &'a LaneClient,
    id: u64,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if self.lane.pending.take(self.id).is_some() {
            let head = Head::Cancel { id: self.id };
            let _ = self.lane.queue.try_send(Frame { head, body: Bytes::new() });
        }
    }
}

/// Requests that wait, by number. `None` once the stream is gone.
struct Pending(Mutex<Option<Table>>);

#[derive(Default)]
struct Table {
    next: u64,
    waiting: HashMap<u64, Reply>,
}

impl Default for Pending {
    fn default() -> Self {
        Self(Mutex::new(Some(Table::default())))
    }
}

impl Pending {
    fn insert(&self, reply: Reply) -> Option<u64> {
        let mut table = self.0.lock();
        let table = table.as_mut()?;
        table.next += 1;
        table.waiting.insert(table.next, reply);
        Some(table.next)
    }

    fn take(&self, id: u64) -> Option<Reply> {
        self.0.lock().as_mut()?.waiting.remove(&id)
    }

    /// Closes the table unless a request waits. Later requests open a new stream.
    fn close_if_idle(&self) -> bool {
        let mut table = self.0.lock();
        let idle = table.as_ref().is_none_or(|t| t.waiting.is_empty());
        if idle {
            *table = None;
        }
        idle
    }
}

/// Ends the table when the task ends, in whatever way.
struct CloseOnDrop(Arc<Pending>);

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        *self.0.0.lock() = None; // Dropping the replies tells every caller.
    }
}

async fn run<S>(stream: S, hello: Frame, lane: Lane, frames: mpsc::Receiver<Frame>, pending: Arc<Pending>)
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let _close = CloseOnDrop(pending.clone());
    let (reader, writer) = stream.split();
    // Neither is cancel safe; both end with the stream.
    let ended = tokio::select! {
        ended = read(reader, lane, &pending) => ended,
        ended = write(writer, hello, frames, &pending) => ended,
    };
    if let Err(error) = ended {
        tracing::debug!(?lane, %error, "lane ended");
    }
}

async fn read<R: AsyncRead + Unpin>(mut from: R, lane: Lane, pending: &Pending) -> Result<(), FrameError> {
    while let Some(Frame { head, body }) = frame::read_frame(&mut from, lane.max_body()).await? {
        let (id, answer) = match head {
            Head::Answer { id } => (id, Ok(body)),
            Head::Refusal { id } => {
                (id, Err(RequestError::Refused(String::from_utf8_lossy(&body).into_owned())))
            }
            Head::Hello { .. } | Head::Request { .. } | Head::Cancel { .. } => {
                return Err(FrameError::Malformed);
            }
        };
        if let Some(reply) = pending.take(id) {
            let _ = reply.send(answer); // Nobody waits any more: the answer came late.
        }
    }
    Ok(())
}

async fn write<W: AsyncWrite + Unpin>(
    mut to: W,
    hello: Frame,
    mut frames: mpsc::Receiver<Frame>,
    pending: &Pending,
) -> Result<(), FrameError> {
    let mut next = Some(hello);
    loop {
        while let Some(frame) = next {
            write_in_time(&mut to, &frame).await?;
            next = frames.try_recv().ok();
        }
        flush_in_time(&mut to).await?;
        next = match timeout(LANE_IDLE, frames.recv()).await {
            Ok(Some(frame)) => Some(frame),
            Ok(None) => return Ok(()),
            Err(_) if pending.close_if_idle() => return Ok(()),
            Err(_) => None,
        };
    }
}

/// Writes a frame, or gives the stream up if the peer does not receive it in time.
pub(crate) async fn write_in_time<W: AsyncWrite + Unpin>(
    to: &mut W,
    frame: &Frame,
) -> Result<(), FrameError> {
    timeout(WRITE_STALL, frame::write_frame(to, frame)).await.map_err(|_| stalled())?
}

/// Flushes, or gives the stream up if the peer does not receive the data in time.
pub(crate) async fn flush_in_time<W: AsyncWrite + Unpin>(to: &mut W) -> Result<(), FrameError> {
    Ok(timeout(WRITE_STALL, to.flush()).await.map_err(|_| stalled())??)
}

fn stalled() -> FrameError {
    std::io::Error::new(std::io::ErrorKind::TimedOut, "the peer is not reading data").into()
}
