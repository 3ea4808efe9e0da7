//! The agent's end: connects to the relay, serves its requests, sends news of the site, and connects again when the link
//! ends.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use qb_model::dsse::Signer;
use qb_model::statement::SignedBytes;
use qb_model::trust::TrustEntry;
use qb_model::{Digest, Millis, Nonce, PublicKey, SiteId};
use tokio::io::AsyncWrite;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use crate::backoff;
use crate::dial::{self, DialConfig, DialError};
use crate::handshake::{self, AgentEnd, LinkError, RelayPeer};
use crate::limits::{ADMIT_BYTES, BEAT, PUSH_QUEUE, RECORDS_SINCE, SILENCE, SPOKEN, STEADY};
use crate::mux::{self, MuxEnd, Stream};
use crate::noise::StaticKey;
use crate::push::{self, Admission, Hints, NextRecord, Push, RelayMessage, RosterEntry};

/// The data of the site that the uplink sends. Each method reads a local copy.
pub trait Source: Send + Sync + 'static {
    /// The site's time.
    fn log_time(&self) -> Millis;
    /// The site's epoch.
    fn epoch(&self) -> u64;
    /// The entries of the trust log after `head`; all of them if `head` is not in it, or if the site may have dropped some since.
    fn trust_after(&self, head: &Digest) -> Vec<TrustEntry>;
    /// The accepted `site.found`, `node.authorize` and `node.revoke` after record `index` of the
    /// audit chain, by index.
    fn roster_after(&self, index: u64) -> Vec<RosterEntry>;
    /// The signed join request (`knock.v1`) with the relay's key as listener and this nonce, while this node waits to be
    /// authorized. None for a member.
    fn knock(&self, relay: PublicKey, nonce: Nonce) -> Option<SignedBytes>;
    /// Addresses of members, for nodes that are authorized through the relay. None while this node waits itself.
    fn hints(&self) -> Option<Hints>;
    /// Called when the relay reports that this node was authorized. The documents must be verified. Must not block.
    fn admitted(&self, admission: Admission, trust: Vec<TrustEntry>);
    /// Called when the relay reports that this node was revoked. The signed intent must be verified. Must not block.
    fn revoked(&self, envelope: Vec<u8>, trust: Vec<TrustEntry>);
}

/// Configuration of the connection to one relay.
pub struct UplinkConfig {
    /// How to connect.
    pub dial: DialConfig,
    /// The pin: the relay's key in the site's trust state.
    pub relay: PublicKey,
    /// The site.
    pub site: SiteId,
    /// The node's key.
    pub signer: Arc<dyn Signer + Send + Sync>,
    /// How often the agent was started.
    pub incarnation: u64,
    /// The data of the site.
    pub source: Arc<dyn Source>,
}

/// State of the link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LinkState {
    /// The first connection attempt is running.
    Dialling,
    /// Connected, as gateway, standby or waiting node.
    Up {
        /// The relay's key.
        relay: PublicKey,
    },
    /// Not connected. The next attempt follows after the pause.
    Down {
        /// The reason, with what to do.
        why: String,
        /// The pause.
        pause: Duration,
    },
}

/// Sends messages through an [`Uplink`]. Copies share the uplink.
#[derive(Clone)]
pub struct UplinkHandle {
    queue: mpsc::Sender<Push>,
    changed: Arc<Notify>,
    state: watch::Receiver<LinkState>,
}

impl UplinkHandle {
    /// Sends a signed receipt (`receipt.v1`) for an intent. False if the queue is full or the uplink has ended; the relay then
    /// sends the intent again.
    pub fn receipt(&self, receipt: SignedBytes) -> bool {
        self.queue.try_send(Push::Receipt(receipt)).is_ok()
    }

    /// The same with the receipt's audit record, which a relay of an earlier release requests instead.
    pub fn receipt_with_record(&self, receipt: SignedBytes, record: NextRecord) -> bool {
        // A record that no relay takes must not wait in the queue, which counts messages and not bytes.
        self.queue.try_send(Push::ReceiptWithRecord(receipt, record).for_version(RECORDS_SINCE)).is_ok()
    }

    /// Sends an event. False if the queue is full. Events may get lost, because the relay reads the views as well.
    pub fn event(&self, at: Millis, kind: &str, subject: &str, text: &str) -> bool {
        let own = str::to_owned;
        self.queue
            .try_send(Push::Event { at, kind: own(kind), subject: own(subject), text: own(text) })
            .is_ok()
    }

    /// Notifies the relay that the site's state changed. New entries of trust log and roster are sent automatically.
    pub fn changed(&self) {
        self.changed.notify_one();
    }

    /// The state of the link, and its changes.
    pub fn state(&self) -> watch::Receiver<LinkState> {
        self.state.clone()
    }
}

/// The task behind an [`UplinkHandle`].
pub struct Uplink {
    config: UplinkConfig,
    noise: StaticKey,
    queue: mpsc::Receiver<Push>,
    changed: Arc<Notify>,
    state: watch::Sender<LinkState>,
}

/// Why a link ended.
#[derive(Debug, thiserror::Error)]
enum Ended {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error(transparent)]
    Link(#[from] LinkError),
    #[error("link: {0}")]
    Io(#[from] io::Error),
    #[error("link: the streams ended: {0}")]
    Mux(String),
    #[error("link: the relay sent nothing for 45 s")]
    Silent,
    #[error("link: the relay ended it: {0}")]
    Bye(String),
}

impl Uplink {
    /// An uplink and its handle. Nothing happens until [`Self::run`].
    ///
    /// # Errors
    /// The system has no random bytes.
    pub fn new(config: UplinkConfig) -> io::Result<(Self, UplinkHandle)> {
        let (sender, queue) = mpsc::channel(PUSH_QUEUE);
        let (state, watched) = watch::channel(LinkState::Dialling);
        let changed = Arc::new(Notify::new());
        let handle = UplinkHandle { queue: sender, changed: changed.clone(), state: watched };
        Ok((Self { config, noise: StaticKey::generate()?, queue, changed, state }, handle))
    }

    /// Maintains the link until `stop` is ready. Each request of the relay is passed to `accept` as a stream to be served as
    /// HTTP/1.1. `accept` must not block.
    pub async fn run(mut self, mut accept: impl FnMut(Stream) + Send, stop: impl Future<Output = ()> + Send) {
        let mut stop = std::pin::pin!(stop);
        let mut attempt = 0;
        loop {
            let begun = Instant::now();
            let why = tokio::select! {
                () = &mut stop => return,
                why = self.once(&mut accept) => why,
            };
            attempt = if begun.elapsed() >= STEADY { 0 } else { attempt };
            let pause = backoff::pause(attempt, backoff::random());
            attempt = attempt.saturating_add(1);
            tracing::warn!(relay = %self.config.dial.url, pause_ms = pause.as_millis(), "{why}, trying again");
            self.state.send_replace(LinkState::Down { why: why.to_string(), pause });
            tokio::select! {
                () = &mut stop => return,
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// One link, from connecting to its end.
    async fn once(&mut self, accept: &mut (impl FnMut(Stream) + Send)) -> Ended {
        match self.link(accept).await {
            Ok(never) => match never {},
            Err(why) => why,
        }
    }

    async fn link(
        &mut self,
        accept: &mut (impl FnMut(Stream) + Send),
    ) -> Result<std::convert::Infallible, Ended> {
        let (io, target) = dial::dial(&self.config.dial).await?;
        let end = AgentEnd {
            signer: &*self.config.signer,
            noise: &self.noise,
            site: self.config.site,
            incarnation: self.config.incarnation,
            epoch: self.config.source.epoch(),
            host: &target.authority,
            relay: self.config.relay,
            versions: &SPOKEN,
        };
        let (stream, peer) = handshake::connect(io, &end).await?;
        let (mux, mut incoming, driver) = mux::streams(stream, MuxEnd::Agent);
        let serve = async {
            while let Some(stream) = incoming.recv().await {
                accept(stream);
            }
            Ended::Mux("no more requests".into())
        };
        let push = async {
            let stream = mux.open().await?;
            let pushing = Pushing {
                source: &*self.config.source,
                url: &self.config.dial.url,
                queue: &mut self.queue,
                changed: &self.changed,
                state: &self.state,
            };
            pushing.run(stream, &peer).await
        };
        // Whichever ends first ends the link; dropping the others loses nothing but the link.
        tokio::select! {
            ended = driver => Err(Ended::Mux(ended.err().map_or_else(|| "closed".into(), |e| e.to_string()))),
            ended = serve => Err(ended),
            ended = push => ended,
        }
    }
}

/// The push stream of one link.
struct Pushing<'a> {
    source: &'a dyn Source,
    url: &'a str,
    queue: &'a mut mpsc::Receiver<Push>,
    changed: &'a Notify,
    state: &'a watch::Sender<LinkState>,
}

/// What the relay has of the site.
struct RelayProgress {
    trust: Digest,
    roster: u64,
    /// The members' addresses that were last sent over this link.
    hints: Option<Hints>,
}

impl Pushing<'_> {
    async fn run(self, stream: Stream, peer: &RelayPeer) -> Result<std::convert::Infallible, Ended> {
        let (mut from, to) = tokio::io::split(stream);
        let (form, mut to) = (push::form(peer.version), push::Writer::new(to, peer.version));
        let (set_position, position) = watch::channel(None);
        let (source, url, state, relay) = (self.source, self.url, self.state, peer.relay);
        let listen = async {
            let mut log = push::Parts::default();
            loop {
                let message = timeout(SILENCE, push::read::<_, RelayMessage>(&mut from, form))
                    .await
                    .map_err(|_| Ended::Silent)?;
                match message?.ok_or_else(|| Ended::Mux("the relay closed the push stream".into()))? {
                    RelayMessage::Beat => {}
                    RelayMessage::Held { trust, roster } => {
                        if set_position.send_replace(Some((trust, roster))).is_none() {
                            tracing::info!(relay = %url, "link is up");
                            state.send_replace(LinkState::Up { relay });
                        }
                    }
                    RelayMessage::Bye { code, text } => return Err(Ended::Bye(format!("{text} ({code})"))),
                    RelayMessage::Trust(entries) => {
                        if !log.add(entries, ADMIT_BYTES) {
                            return Err(Ended::Mux("the relay sends a trust log that is over 6 MiB".into()));
                        }
                    }
                    RelayMessage::Admit(admission) => source.admitted(*admission, log.take()),
                    RelayMessage::Revoked(envelope) => source.revoked(envelope, log.take()),
                }
            }
        };
        tokio::select! {
            ended = listen => ended,
            ended = self.send_messages(&mut to, peer, position) => ended,
        }
    }

    /// Sends queued messages and keep-alives.
    async fn send_messages<W>(
        self,
        to: &mut push::Writer<W>,
        peer: &RelayPeer,
        mut position: watch::Receiver<Option<(Digest, u64)>>,
    ) -> Result<std::convert::Infallible, Ended>
    where
        W: AsyncWrite + Unpin,
    {
        if let Some(knock) = self.source.knock(peer.relay, peer.channel) {
            to.write(&Push::Knock(knock)).await?;
        }
        let mut held: Option<RelayProgress> = None;
        let mut beat = interval(BEAT);
        beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            // Every arm is cancel-safe; what was taken from a queue is written before the next turn.
            tokio::select! {
                _ = beat.tick() => to.write(&self.beat()).await?,
                Ok(()) = position.changed() => {
                    let hints = held.take().and_then(|held| held.hints);
                    held = (*position.borrow_and_update()).map(|(trust, roster)| RelayProgress { trust, roster, hints });
                    self.catch_up(to, &mut held).await?;
                }
                // Changes and queued messages wait until the relay has accepted the link.
                () = self.changed.notified(), if held.is_some() => {
                    self.catch_up(to, &mut held).await?;
                    to.write(&Push::Changed).await?;
                }
                next = self.queue.recv(), if held.is_some() => match next {
                    Some(message) => {
                        // What a receipt rests on goes first.
                        self.catch_up(to, &mut held).await?;
                        to.write(&message.for_version(peer.version)).await?;
                    }
                    None => return Err(Ended::Mux("the uplink was shut down".into())),
                },
            }
            to.flush().await?;
        }
    }

    fn beat(&self) -> Push {
        Push::Beat { log_time: self.source.log_time(), agent: env!("CARGO_PKG_VERSION").to_owned() }
    }

    /// Sends the entries and the addresses that the relay lacks.
    async fn catch_up<W: AsyncWrite + Unpin>(
        &self,
        to: &mut push::Writer<W>,
        held: &mut Option<RelayProgress>,
    ) -> Result<(), Ended> {
        let Some(held) = held else { return Ok(()) };
        let trust = self.source.trust_after(&held.trust);
        if let Some(last) = trust.last() {
            held.trust = last.head();
        }
        let roster = self.source.roster_after(held.roster);
        if let Some(last) = roster.last() {
            held.roster = last.index;
        }
        for message in push::trust_batches(trust).into_iter().chain(push::roster_batches(roster)) {
            to.write(&message).await?;
        }
        let hints = self.source.hints().map(Hints::bounded);
        if let Some(new) = hints.filter(|new| held.hints.as_ref() != Some(new)) {
            held.hints = Some(new.clone());
            to.write(&Push::Members(new)).await?;
        }
        Ok(())
    }
}
