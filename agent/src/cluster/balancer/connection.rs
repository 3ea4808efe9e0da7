//! Forwards one connection of a client to a server, and ends it when the server's verdict requires it.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf, copy_bidirectional_with_sizes};
use tokio::net::TcpStream;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

use super::health::Verdict;
use super::limits::{BUFFER, DRAIN_LIMIT, HANDOVER_LIMIT, HANDOVER_QUIET, QUIET, TICK};

/// The time of the last traffic, in milliseconds since a start. Tasks share it without a lock.
#[derive(Debug)]
pub(super) struct LastTraffic {
    began: Instant,
    last: AtomicU64,
    /// When the first byte was sent that has no answer yet; 0 if there is none.
    asked: AtomicU64,
    /// When a client last sent a byte.
    sent: AtomicU64,
}

impl LastTraffic {
    pub(super) fn new(began: Instant) -> Self {
        Self { began, last: AtomicU64::new(0), asked: AtomicU64::new(0), sent: AtomicU64::new(0) }
    }

    fn now(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// The server sent something.
    fn record(&self) {
        self.last.fetch_max(self.now(), Ordering::Relaxed);
        self.asked.store(0, Ordering::Relaxed);
    }

    /// A client sent something.
    fn record_sent(&self) {
        // 0 means that nobody waits.
        let now = self.now().max(1);
        self.sent.store(now, Ordering::Relaxed);
        let _ = self.asked.compare_exchange(0, now, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// Since when clients wait for an answer, in milliseconds since the start; none if nobody waits.
    pub(super) fn asked(&self) -> Option<u64> {
        Some(self.asked.load(Ordering::Relaxed)).filter(|at| *at > 0)
    }

    /// The time of the last traffic in milliseconds since the start; none before the first traffic.
    pub(super) fn last(&self) -> Option<u64> {
        Some(self.last.load(Ordering::Relaxed)).filter(|at| *at > 0)
    }

    /// Whether there was no traffic for the duration `quiet`, counted from `since` at the earliest.
    fn is_quiet(&self, since: Instant, quiet: Duration) -> bool {
        let last = self.began + Duration::from_millis(self.last.load(Ordering::Relaxed));
        last.max(since).elapsed() >= quiet
    }

    /// Whether a connection that is drained since this time ends now.
    fn is_drained(&self, since: Instant, handover: bool) -> bool {
        if handover {
            let sent = self.began + Duration::from_millis(self.sent.load(Ordering::Relaxed));
            return self.is_quiet(since.max(sent), HANDOVER_QUIET) || since.elapsed() >= HANDOVER_LIMIT;
        }
        // Only the server's bytes count: a client may repeat requests that the server never answers.
        self.is_quiet(since, QUIET) || since.elapsed() >= DRAIN_LIMIT
    }
}

/// A server's stream that records when bytes arrive.
struct MonitoredStream<'a> {
    stream: &'a mut TcpStream,
    /// The records of this connection and of the server.
    records: [&'a LastTraffic; 2],
    alarm: &'a Alarm,
}

impl AsyncRead for MonitoredStream<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = to.filled().len();
        let read = Pin::new(&mut *self.stream).poll_read(cx, to);
        if to.filled().len() > before {
            self.records.iter().for_each(|record| record.record());
        }
        read
    }
}

impl AsyncWrite for MonitoredStream<'_> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut *self.stream).poll_write(cx, bytes);
        if matches!(written, Poll::Ready(Ok(1..))) {
            self.records.iter().for_each(|record| record.record_sent());
            self.alarm.wake();
        }
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream).poll_shutdown(cx)
    }
}

/// How a connection ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// Closed by the client or the server, or failed.
    Own,
    /// The balancer drained it.
    Drained,
    /// The balancer cut it.
    Cut,
}

/// The state of a server that its connections watch.
pub(super) struct Link {
    /// The server.
    pub(super) at: SocketAddr,
    /// What happens to connections to the server. The sender is dropped when the server leaves the list.
    pub(super) verdict: watch::Receiver<Verdict>,
    /// When the server last sent a byte on any connection.
    pub(super) last_traffic: Arc<LastTraffic>,
    /// Wakes whoever decides.
    pub(super) alarm: Arc<Alarm>,
    /// See [`super::Balancer::handover`].
    pub(super) handover: Arc<AtomicBool>,
}

/// Wakes the task that decides, which sleeps while there is no traffic.
#[derive(Debug, Default)]
pub(super) struct Alarm {
    /// Signals that something changed.
    pub(super) updated: Notify,
    /// Whether that task looks at the time by itself.
    pub(super) awake: AtomicBool,
}

impl Alarm {
    fn wake(&self) {
        if !self.awake.swap(true, Ordering::Relaxed) {
            self.updated.notify_one();
        }
    }
}

/// Closes a stream with a reset, so that the other end notices an error.
pub(super) fn reset(stream: TcpStream) {
    // If the option cannot be set, the stream is closed in the normal way.
    let _ = stream.set_zero_linger();
    drop(stream);
}

/// Copies bytes in both directions until one end closes or the verdict ends the connection.
pub(super) async fn forward(mut client: TcpStream, mut server: TcpStream, link: Link) -> End {
    let traffic = LastTraffic::new(Instant::now());
    let end = {
        let mut from_server = MonitoredStream {
            stream: &mut server,
            records: [&traffic, &*link.last_traffic],
            alarm: &link.alarm,
        };
        let copied = copy_bidirectional_with_sizes(&mut client, &mut from_server, BUFFER, BUFFER);
        tokio::select! {
            copied = copied => copied.map(|_| End::Own).map_err(drop),
            end = until_ended(link.verdict, &traffic, &link.handover) => Ok(end),
        }
    };
    match end {
        Ok(End::Own) => End::Own,
        Ok(End::Drained) => End::Drained,
        Ok(End::Cut) | Err(()) => {
            reset(client);
            reset(server);
            end.unwrap_or(End::Own)
        }
    }
}

/// Returns when the verdict ends a connection.
async fn until_ended(
    mut verdict: watch::Receiver<Verdict>,
    traffic: &LastTraffic,
    handover: &AtomicBool,
) -> End {
    let mut drained_since: Option<Instant> = None;
    loop {
        let now = *verdict.borrow_and_update();
        // For a server that left the list, the last verdict stays and nobody updates it any more.
        let now = if verdict.has_changed().is_err() && now == Verdict::Keep { Verdict::Drain } else { now };
        match now {
            Verdict::Cut => return End::Cut,
            Verdict::Keep => {
                drained_since = None;
                // An error means that the server left the list: the next round handles it.
                let _ = verdict.changed().await;
            }
            Verdict::Drain => {
                let since = *drained_since.get_or_insert_with(Instant::now);
                if traffic.is_drained(since, handover.load(Ordering::Relaxed)) {
                    return End::Drained;
                }
                tokio::select! {
                    biased;
                    Ok(()) = verdict.changed() => {}
                    () = sleep(TICK) => {}
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// After how many virtual milliseconds a drained connection ends if its server sends a byte every 20 ms
    /// for the time `speaks`.
    async fn drained_after(speaks: Duration, handover: bool) -> u128 {
        let handover = AtomicBool::new(handover);
        let began = Instant::now();
        let traffic = LastTraffic::new(began);
        let (_verdict, verdicts) = watch::channel(Verdict::Drain);
        let speaking = async {
            while began.elapsed() < speaks {
                sleep(Duration::from_millis(20)).await;
                traffic.record();
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            end = until_ended(verdicts, &traffic, &handover) => assert_eq!(end, End::Drained),
            () = speaking => {}
        }
        began.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn a_drained_connection_ends_when_its_server_is_silent_and_soon_in_any_case() {
        let (quiet, tick, limit) = (QUIET.as_millis(), TICK.as_millis(), DRAIN_LIMIT.as_millis());
        for (speaks, least, most) in [
            (Duration::ZERO, quiet, quiet + tick),
            (Duration::from_millis(300), 300 + quiet, 320 + quiet + tick),
            (2 * DRAIN_LIMIT, limit, limit + tick),
        ] {
            let after = drained_after(speaks, false).await;
            assert!((least..=most).contains(&after), "{speaks:?}: {after} ms");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn after_a_handover_slow_answers_still_arrive() {
        for (speaks, least) in [(Duration::ZERO, HANDOVER_QUIET), (2 * HANDOVER_LIMIT, HANDOVER_LIMIT)] {
            let after = drained_after(speaks, true).await;
            assert!(
                (least.as_millis()..=(least + TICK).as_millis()).contains(&after),
                "{speaks:?}: {after} ms"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_verdict_that_is_gone_drains_and_one_that_cuts_stays() {
        let traffic = LastTraffic::new(Instant::now());
        for (last, want) in
            [(Verdict::Keep, End::Drained), (Verdict::Drain, End::Drained), (Verdict::Cut, End::Cut)]
        {
            let verdicts = watch::channel(last).1;
            assert_eq!(until_ended(verdicts, &traffic, &AtomicBool::new(false)).await, want, "{last:?}");
        }
    }
}
