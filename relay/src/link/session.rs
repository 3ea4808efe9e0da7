//! One link, from the handshake to its end.
//!
//! ```text
//!  handshake > site registered? > first message -- a join request: the node waits until it is authorized
//!                                   '-- another: on the roster? -- yes: gateway or standby
//!                                                   '-- no: has 10 s to send a roster that contains it
//! ```

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::http::Method;
use qb_link::handshake::{accept, answer};
use qb_link::limits::{SILENCE, SPOKEN};
use qb_link::mux::streams;
use qb_link::{
    AgentPeer, LinkError, Mux, MuxEnd, NextRecord, Push, RelayEnd, RelayMessage, RosterEntry, Stream,
    Verdict, push,
};
use qb_model::statement::{Knock, SignedBytes};
use qb_model::trust::TrustEntry;
use qb_model::wire::Form;
use qb_model::{Digest, NodeId};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::end::{LinkEnd, link_end, why_closed};
use super::listed::{Listed, unknown_site};
use super::receipts;
use super::writer::{Writer, send_revocation};
use crate::clock::now;
use crate::limiter::Slot;
use crate::limits::{BATCH_BYTES, LAST_WORD, PROBE, PROVE};
use crate::link::request;
use crate::outbox::receipt::open_receipt;
use crate::relay::Relay;
use crate::site::trust::VerifyError;
use crate::site::{ExtendError, Incident, Link, LiveSite, Place};

/// The place of a link among the unfinished handshakes, and its turn.
type Greeting = (Slot<Option<IpAddr>>, OwnedSemaphorePermit);

/// Serves one link until it ends.
pub(super) async fn serve<S>(relay: Arc<Relay>, io: S, slot: Greeting)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    // At a shutdown a link has a moment to tell its agent why it ends.
    let overdue = async {
        relay.cancel.cancelled().await;
        sleep(LAST_WORD).await;
    };
    tokio::select! {
        result = handshake(&relay, io, slot) => if let Err(error) = result {
            tracing::debug!("{error}");
        },
        () = overdue => {}
    }
}

async fn handshake<S>(relay: &Arc<Relay>, io: S, slot: Greeting) -> Result<(), LinkError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let end = RelayEnd { signer: &*relay.key, noise: &relay.noise, hosts: &relay.hosts, versions: &SPOKEN };
    // Boxed, so that its room is free for the rest of the link's life.
    let (mut stream, peer) =
        Box::pin(accept(io, &end)).await.map(|(stream, peer)| (Box::new(stream), peer))?;
    // Another instance may have registered it a moment ago.
    if relay.instance.is_some()
        && relay.site(&peer.site).is_none()
        && let Err(error) = Box::pin(relay.load_site(peer.site)).await
    {
        return Err(LinkError::Io(std::io::Error::other(error)));
    }
    // A revoked node may connect as well, because it may not learn of its revocation in another way.
    let found = match relay.site(&peer.site) {
        Some(site) if site.is_served() => Ok(Found::Registered(site)),
        Some(_) => Err(unknown_site()),
        None => Box::pin(Listed::find(relay, peer.site, *slot.0.key())).await.map(Found::Listed),
    };
    let verdict = found.as_ref().map_or_else(|why| refused(why.code, &why.text), |_| Verdict::Welcome);
    answer(&mut *stream, &verdict).await?;
    let Ok(found) = found else { return Ok(()) };
    let (mux, mut incoming, mut driver) = {
        let (mux, incoming, driver) = streams(stream, MuxEnd::Relay);
        (mux, incoming, Box::pin(driver))
    };
    let site = match found {
        Found::Registered(site) => site,
        Found::Listed(listed) => tokio::select! {
            _ = &mut driver => return Ok(()),
            site = Box::pin(register(relay, listed, (&peer, &mux), &mut incoming)) => match site {
                Some(site) => site,
                None => return Ok(()),
            },
        },
    };
    let link = Link::new(&peer, mux, site.stop.child_token());
    let sent_reason = OnceLock::new();
    let session = Session {
        relay,
        site: &site,
        link: &link,
        peer: &peer,
        greeting: Some(slot),
        proven: false,
        trust: push::Parts::default(),
        roster: push::Parts::default(),
    };
    tracing::info!(site = %site.name, node = %link.node, "a link is up");
    let why = tokio::select! {
        ended = &mut driver => link_end("closed", ended.err().map_or_else(String::new, |e| e.to_string())),
        ended = session.run(incoming, &sent_reason) => ended,
    };
    // An agent that has received the reason closes the connection, which is not the reason then.
    let why = sent_reason.into_inner().unwrap_or(why);
    site.links.remove(&link);
    site.knocks.link_ended(&link.node, link.serial);
    site.notify_changed();
    *relay.counters.lock().links_ended.entry(why.code).or_default() += 1;
    tracing::info!(site = %site.name, node = %link.node, code = why.code, "a link ended: {}", why.text);
    // The last message may not be sent yet. The agent closes the connection when it has received it.
    let _ = timeout(LAST_WORD, driver).await;
    Ok(())
}

/// The site that an agent names.
enum Found {
    Registered(Arc<LiveSite>),
    Listed(Listed),
}

/// Registers a listed site, or tells its agent why not.
async fn register(
    relay: &Arc<Relay>,
    listed: Listed,
    (peer, mux): (&AgentPeer, &Mux),
    incoming: &mut mpsc::Receiver<Stream>,
) -> Option<Arc<LiveSite>> {
    let link = Link::new(peer, mux.clone(), relay.cancel.child_token());
    // In a task of its own, so that database and memory agree even if the link ends meanwhile.
    let why = match relay.tasks.spawn(listed.register(Arc::clone(relay), link)).await.ok()? {
        Ok(site) => return Some(site),
        Err(why) => why,
    };
    tracing::info!(site = %peer.site, code = why.code, "a site is not registered: {}", why.text);
    let last_word = async {
        let (mut from, to) = tokio::io::split(incoming.recv().await?);
        let mut to = push::Writer::new(to, peer.version);
        to.write(&RelayMessage::Bye { code: why.code.to_owned(), text: why.text }).await.ok()?;
        to.flush().await.ok()?;
        tokio::io::copy(&mut from, &mut tokio::io::sink()).await.ok()
    };
    // The agent may be gone already.
    let _ = timeout(LAST_WORD, last_word).await;
    None
}

fn refused(code: &str, text: &str) -> Verdict {
    Verdict::Refused { code: code.to_owned(), text: text.to_owned() }
}

struct Session<'a> {
    relay: &'a Arc<Relay>,
    site: &'a Arc<LiveSite>,
    link: &'a Arc<Link>,
    peer: &'a AgentPeer,
    /// The place among unfinished handshakes, until the first message arrives.
    greeting: Option<Greeting>,
    proven: bool,
    /// Entries of unfinished batches.
    trust: push::Parts<TrustEntry>,
    roster: push::Parts<RosterEntry>,
}

/// What the writer has to send.
struct Outgoing {
    /// The head of the trust log and the last roster entry that the relay has.
    held: watch::Sender<Option<(Digest, u64)>>,
    /// Whether the node sent a join request.
    knocked: watch::Sender<bool>,
}

impl Session<'_> {
    /// Reads and writes the messages of the push stream until one of both ends. `sent_reason` gets the reason before the agent does.
    async fn run(mut self, mut incoming: mpsc::Receiver<Stream>, sent_reason: &OnceLock<LinkEnd>) -> LinkEnd {
        let stream = match timeout(PROVE, incoming.recv()).await {
            Ok(Some(stream)) => stream,
            _ => return link_end("silent", "no push stream was opened"),
        };
        // No further stream is accepted.
        drop(incoming);
        let (mut from, to) = tokio::io::split(stream);
        let mut to = push::Writer::new(to, self.peer.version);
        let ((held, holds), (knocked, knocks)) = (watch::channel(None), watch::channel(false));
        let outgoing = Outgoing { held, knocked };
        let writer =
            Writer { relay: self.relay, site: self.site, node: self.peer.node, held: holds, knocked: knocks };
        let close = self.link.close.clone();
        let why = tokio::select! {
            why = self.read_messages(&mut from, &outgoing) => why,
            why = writer.run(&mut to) => why.err().map_or_else(|| link_end("closed", ""), LinkEnd::from),
            () = close.cancelled() => why_closed(self.relay, self.site),
        };
        let node = &self.peer.node;
        let why = if self.site.verified().roster.is_revoked(node) {
            // The message includes the trust log, which may take time. The agent may be gone already.
            let _ = timeout(PROVE, Box::pin(send_revocation((self.relay, self.site, node), &mut to))).await;
            link_end("revoked", "this node was revoked")
        } else {
            why
        };
        sent_reason.get_or_init(|| why.clone());
        let last = RelayMessage::Bye { code: why.code.to_owned(), text: why.text.clone() };
        // The agent may be gone already.
        let _ = timeout(LAST_WORD, async {
            to.write(&last).await?;
            to.flush().await?;
            // Keep reading: an agent whose writes fail would not read the last message.
            tokio::io::copy(&mut from, &mut tokio::io::sink()).await
        })
        .await;
        why
    }

    async fn read_messages(&mut self, from: &mut (impl AsyncRead + Unpin), outgoing: &Outgoing) -> LinkEnd {
        let form = push::form(self.peer.version);
        let first = match read_message(from, form, PROVE).await {
            Ok(first) => first,
            Err(why) => return why,
        };
        if self.site.verified().roster.is_revoked(&self.peer.node) {
            return link_end("revoked", "this node was revoked");
        }
        drop(self.greeting.take());
        let site = Arc::clone(self.site);
        // The place among unproven links. A node that sends a join request never becomes gateway, even if it was
        // authorized meanwhile, because it does not know that yet.
        let mut _slot = None;
        if matches!(first, Push::Knock(_)) {
            if let Err(why) = Box::pin(self.handle(first, outgoing)).await {
                return why;
            }
            self.confirm_progress(outgoing);
        } else {
            if site.verified().roster.host(&self.peer.node).is_some() {
                if let Err(why) = Box::pin(self.prove()).await {
                    return why;
                }
            } else {
                _slot = site.links.unproven();
                if _slot.is_none() {
                    return link_end("full", "this site has too many unverified links: try again");
                }
            }
            self.confirm_progress(outgoing);
            if let Err(why) = Box::pin(self.handle(first, outgoing)).await {
                return why;
            }
        }
        let until = Instant::now() + PROVE;
        loop {
            let known = self.proven || *outgoing.knocked.borrow();
            if known {
                _slot = None;
            }
            // The timeout may drop a message that is half read, because the link ends then.
            let message = tokio::select! {
                message = read_message(from, form, SILENCE) => message,
                () = sleep_until(until), if !known => {
                    return link_end("unproven", "this node is not on the roster that the relay verified");
                }
            };
            let taken = match message {
                Ok(message) => Box::pin(self.handle(message, outgoing)).await,
                Err(why) => return why,
            };
            if let Err(why) = taken {
                return why;
            }
        }
    }

    fn confirm_progress(&self, outgoing: &Outgoing) {
        let verified = self.site.verified();
        outgoing.held.send_replace(Some((verified.trust.head(), verified.roster.last())));
    }

    async fn handle(&mut self, message: Push, outgoing: &Outgoing) -> Result<(), LinkEnd> {
        match message {
            Push::Beat { agent, .. } => {
                if self.link.agent().is_none() {
                    self.link.set_agent_version(&agent);
                    self.site.notify_changed();
                }
                Ok(())
            }
            Push::Trust { entries, more } => {
                if !self.trust.add(entries, BATCH_BYTES) {
                    return Err(link_end("too_large", "a trust log is over 6 MiB"));
                }
                if more { Ok(()) } else { self.extend_trust().await }
            }
            Push::Roster { entries, more } => {
                // Entries are verified one by one, so a long roster can be processed in parts.
                let fits = self.roster.add(entries, BATCH_BYTES);
                if more && fits { Ok(()) } else { self.extend_roster(more, outgoing).await }
            }
            Push::Knock(knock) => self.knock(&knock, outgoing),
            _ if !self.proven => Err(link_end("unproven", "only a node of the roster may send this message")),
            Push::Receipt(receipt) => self.receipt(receipt, None).await,
            Push::ReceiptWithRecord(receipt, record) => {
                // The relay does not verify records, so only the link that it requests them from may add one.
                self.receipt(receipt, self.is_gateway().then_some(record)).await
            }
            Push::Event { at, kind, subject, text } => {
                // The standby sends the same events.
                if self.is_gateway() {
                    self.site.add_event(qb_portal::view::Event { seq: 0, at, kind, subject, text });
                }
                self.site.views.refresh_soon();
                Ok(())
            }
            Push::Members(hints) => {
                self.site.set_hints(hints.bounded());
                Ok(())
            }
            Push::Changed => {
                self.site.fleet_news.notify_one();
                self.site.views.refresh_soon();
                Ok(())
            }
        }
    }

    async fn extend_trust(&mut self) -> Result<(), LinkEnd> {
        let entries = self.trust.take();
        let learned = self.site.extend_trust(&self.relay.store, entries).await;
        if let Err(ExtendError::VerifiedSite(VerifyError::Fork)) = learned {
            self.site.incidents.add(Incident::Fork(self.peer.node), now());
        }
        self.relay.index(self.site);
        learned?;
        if self.site.is_served() {
            Ok(self.relay.note_sso_clients(self.site).await.map_err(ExtendError::from)?)
        } else {
            Err(link_end("unknown_site", "the site's owners removed this relay"))
        }
    }

    async fn extend_roster(&mut self, more: bool, outgoing: &Outgoing) -> Result<(), LinkEnd> {
        let entries = self.roster.take();
        let confirmed = outgoing.held.borrow().map_or(0, |(_, roster)| roster);
        self.site.extend_roster(&self.relay.store, confirmed, entries).await?;
        let verified = self.site.verified();
        if verified.roster.is_revoked(&self.peer.node) {
            return Err(link_end("revoked", "this node was revoked"));
        }
        if !self.proven && verified.roster.host(&self.peer.node).is_some() {
            self.prove().await?;
        }
        // In the middle of a roster, the agent would start again from this entry.
        if !more {
            self.confirm_progress(outgoing);
        }
        Ok(())
    }

    /// Makes the link of a node of the roster gateway or standby, unless the node has another link.
    async fn prove(&mut self) -> Result<(), LinkEnd> {
        let (site, link) = (self.site, self.link);
        let other = match site.links.add_proven(link) {
            Place::Taken => return self.proven(),
            Place::Full => {
                return Err(link_end("full", "the site's gateway and standby are already connected"));
            }
            Place::Duplicate(other) => other,
        };
        let same = other.process == link.process;
        // Either the same process connected again before the loss of its old connection was noticed, or the agent was
        // restarted. Only if both processes answer, two machines have the same key.
        if !same && answers(&other).await {
            site.incidents.add(Incident::Clone(link.node), now());
            return Err(link_end(
                "clone",
                "another process with this node's key is connected: two machines have the same key",
            ));
        }
        other.close.cancel();
        site.links.remove(&other);
        match site.links.add_proven(link) {
            Place::Taken => self.proven(),
            _ => Err(link_end("full", "the site's gateway and standby are already connected")),
        }
    }

    fn proven(&mut self) -> Result<(), LinkEnd> {
        self.proven = true;
        self.site.knocks.remove(&self.peer.node);
        self.site.views.refresh_soon();
        self.site.notify_changed();
        Ok(())
    }

    /// Handles a join request, which must have been signed for this relay and this connection.
    fn knock(&self, bytes: &SignedBytes, outgoing: &Outgoing) -> Result<(), LinkEnd> {
        let AgentPeer { site, node, channel, .. } = &self.peer;
        let knock = bytes.open::<Knock>().map_err(|e| link_end("knock", e.to_string()))?;
        let value = knock.value();
        let listener = NodeId(self.relay.public.0);
        if (value.site, value.node, value.listener, value.nonce) != (*site, *node, listener, *channel) {
            return Err(link_end("knock", "the join request was signed for another connection"));
        }
        if self.proven {
            return Ok(());
        }
        let waits = self.site.verified().roster.host(node).is_none();
        if (waits && !self.site.knocks.add(&knock, self.link.serial, now()))
            || !self.site.links.add_waiting(self.link)
        {
            return Err(link_end("full", "too many nodes of this site wait at this relay"));
        }
        outgoing.knocked.send_replace(true);
        self.site.notify_changed();
        Ok(())
    }

    fn is_gateway(&self) -> bool {
        self.site.links.gateway().is_some_and(|gateway| gateway.serial == self.link.serial)
    }

    async fn receipt(&self, bytes: SignedBytes, record: Option<NextRecord>) -> Result<(), LinkEnd> {
        let receipt = open_receipt(&bytes, self.peer.node).map_err(|e| link_end("receipt", e.to_string()))?;
        if receipt.site != self.site.id() || self.site.verified().roster.host(&receipt.node).is_none() {
            return Err(link_end("receipt", "the receipt was not signed by a node of this site's roster"));
        }
        receipts::store_receipt(self.relay, self.site, (&receipt, &bytes), record)
            .await
            .map_err(|e| link_end("relay_failed", e.to_string()))
    }
}

/// Whether the agent of a link answers a request.
async fn answers(link: &Link) -> bool {
    let question = request::LinkRequest::new(Method::GET, qb_portal::paths::HEALTHZ.to_owned());
    request::send(link, question, PROBE).await.is_ok()
}

/// Reads the next message.
async fn read_message(
    from: &mut (impl AsyncRead + Unpin),
    form: Form,
    limit: Duration,
) -> Result<Push, LinkEnd> {
    match timeout(limit, push::read::<_, Push>(from, form)).await {
        Err(_) => Err(link_end("silent", format!("no message arrived for {} s", limit.as_secs()))),
        Ok(Err(error)) => Err(error.into()),
        Ok(Ok(None)) => Err(link_end("closed", "the agent closed the push stream")),
        Ok(Ok(Some(message))) => Ok(message),
    }
}
