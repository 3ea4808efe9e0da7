//! Delivers intents to sites: queued, delivered to a gateway, done by a receipt.
//!
//! Delivery is at least once: an intent is sent again until its receipt arrives or it expires. The site recognizes
//! repetitions. An intent that needs more signatures gets a second receipt later, which may get lost with a link. Therefore
//! it is sent once to each gateway that connects again.

mod order;
pub(crate) mod receipt;
pub(crate) mod undelivered;
pub(crate) mod view;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use qb_model::action::Action;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::judge::verify_author;
use qb_model::{Digest, Millis, PublicKey};
use qb_portal::paths;
use qb_portal::view::{IntentState, IntentView, Problem};
use tokio::time::Instant;

use crate::clock::now;
use crate::limits::{AGAIN_MAX, HAND, HANDING, RECEIPT_SOON};
use crate::link::request::{self, LinkRequest};
use crate::relay::Relay;
use crate::request_id;
use crate::site::{Link, LiveSite};
use crate::store::{Due, StoreError};
use order::Waiting;

/// The pause between deliveries of a revocation stops growing after so many, since other intents wait for it.
const URGENT_TRIES: u32 = 2;

/// The intents that wait, each with the size of its envelope when it was read.
type Queue = BTreeMap<Digest, (u64, Waiting)>;

/// The last delivery of an intent since the relay was started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Delivery {
    /// The link's number.
    pub(crate) link: u64,
    /// When.
    pub(crate) at: Instant,
    /// Number of deliveries.
    pub(crate) tries: u32,
    /// The size of the envelope.
    pub(crate) bytes: u64,
    /// Whether the site has reported since then that the intent needs more signatures.
    pub(crate) pending: bool,
}

/// Selects the link for the next delivery of an intent, or the time of the next attempt. `links` are the numbers of the
/// gateway and the standby.
///
/// A gateway that never received the intent gets it at once, the other one after `patience`. After that, both get it
/// alternately, with intervals that double.
pub(crate) fn next_delivery(
    deliveries: Option<Delivery>,
    links: &[u64],
    now: Instant,
    patience: Duration,
) -> Result<u64, Option<Instant>> {
    let Some(gateway) = links.first() else { return Err(None) };
    let Some(deliveries) = deliveries else { return Ok(*gateway) };
    if !links.contains(&deliveries.link) {
        return Ok(*gateway);
    }
    let doublings = deliveries.tries.saturating_sub(1).min(16);
    let due = deliveries.at + patience.saturating_mul(1 << doublings).min(AGAIN_MAX);
    if now < due {
        return Err(Some(due));
    }
    let other = links.iter().find(|link| **link != deliveries.link);
    Ok(*other.unwrap_or(gateway))
}

/// The same for an intent that needs more signatures: each gateway that connects again gets it once. A gateway that got it
/// over a link that still exists sends the next receipt by itself.
fn next_pending_delivery(deliveries: Option<Delivery>, links: &[u64]) -> Result<u64, Option<Instant>> {
    let Some(gateway) = links.first() else { return Err(None) };
    match deliveries {
        Some(deliveries) if links.contains(&deliveries.link) => Err(None),
        _ => Ok(*gateway),
    }
}

/// Deliveries that are running. Each returns its intent and the size of its envelope if the site answered.
type Deliveries<'a> = FuturesUnordered<BoxFuture<'a, Result<Option<(Digest, u64)>, StoreError>>>;

/// Delivers a site's intents as long as the relay serves it.
pub(crate) async fn run(relay: Arc<Relay>, site: Arc<LiveSite>) {
    let mut changes = site.subscribe();
    let mut deliveries: BTreeMap<Digest, Delivery> = BTreeMap::new();
    let (mut running, mut queue) = (Deliveries::new(), Queue::new());
    loop {
        changes.borrow_and_update();
        let room = HANDING - running.len();
        let selected = Box::pin(select_due(&relay, &site, &mut deliveries, &mut queue, room)).await;
        let Selection { wake, work, is_whole } = selected.unwrap_or_else(|error| {
            tracing::warn!(site = %site.name, %error, "cannot read the outbox, trying again");
            let wake = Some(Instant::now() + relay.settings().config.timing.standby_after);
            Selection { wake, ..Selection::default() }
        });
        running.extend(work.into_iter().map(|(link, intent)| deliver(&relay, &site, link, intent).boxed()));
        let wake = wake.unwrap_or_else(|| Instant::now() + AGAIN_MAX);
        loop {
            let done = tokio::select! {
                () = site.stop.cancelled() => return,
                // The sender exists as long as the site, which this task holds.
                _ = changes.changed() => break,
                () = tokio::time::sleep_until(wake) => break,
                Some(done) = running.next() => done,
            };
            match done {
                Ok(Some((digest, sent))) => {
                    queue.entry(digest).and_modify(|(bytes, waiting)| waiting.is_answered |= *bytes == sent);
                }
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(site = %site.name, %error, "cannot store the result of a delivery");
                }
            }
            // A finished delivery makes room for the next.
            if !is_whole {
                break;
            }
        }
    }
}

/// An intent to deliver, with its envelope if that was just read.
type Chosen = (Digest, Option<Vec<u8>>);

/// What is to be done for the intents of a site.
#[derive(Default)]
struct Selection {
    /// The time of the next delivery.
    wake: Option<Instant>,
    /// The deliveries that are due.
    work: Vec<(Arc<Link>, Chosen)>,
    /// Whether no intent waits for the end of another's delivery.
    is_whole: bool,
}

/// Selects the deliveries that are due, at most `room`: a gateway that does not answer must not fill the memory.
async fn select_due(
    relay: &Relay,
    site: &LiveSite,
    deliveries: &mut BTreeMap<Digest, Delivery>,
    queue: &mut Queue,
    room: usize,
) -> Result<Selection, StoreError> {
    let gateways = site.links.live();
    let unfounded = gateways.is_empty() && site.is_unfounded();
    // Of several instances, the one that holds the gateway's link delivers.
    if !unfounded && !gateways.first().is_some_and(|gateway| gateway.is_here()) {
        deliveries.clear();
        queue.clear();
        return Ok(Selection::default());
    }
    // A delivery that ends calls this again.
    if room == 0 {
        return Ok(Selection::default());
    }
    let due = relay.store.due(&site.scope(), now()).await?;
    let sizes: BTreeMap<Digest, u64> = due.iter().map(|due| (due.digest, due.bytes)).collect();
    // One that has got more signatures is sent again at once.
    deliveries.retain(|digest, last| sizes.get(digest) == Some(&last.bytes));
    queue.retain(|digest, (bytes, _)| sizes.get(digest) == Some(&*bytes));
    let patience = relay.settings().config.timing.standby_after;
    let (mut wake, mut work) = (None, Vec::new());
    let mut envelopes = read_new(relay, site, &due, queue).await?;
    let next = in_order(site, &due, queue);
    let is_whole = next.len() == due.len() && due.len() <= room;
    for (Due { digest, waits, bytes }, is_urgent) in next {
        if work.len() >= room {
            break;
        }
        let links = if unfounded { founder_links(relay, site, digest).await? } else { gateways.clone() };
        let serials: Vec<u64> = links.iter().map(|link| link.serial).collect();
        let (last, now) = (last_delivery(deliveries, digest, waits), Instant::now());
        let next = if waits {
            next_pending_delivery(last, &serials)
        } else {
            next_delivery(last, &serials, now, patience)
        };
        match next {
            Ok(serial) => {
                let tries = last.map_or(1, |last| last.tries.saturating_add(1));
                let tries = if is_urgent { tries.min(URGENT_TRIES) } else { tries };
                deliveries.insert(digest, Delivery { link: serial, at: now, tries, bytes, pending: waits });
                wake = earlier(wake, now + patience);
                if let Some(link) = links.iter().find(|link| link.serial == serial) {
                    work.push((Arc::clone(link), (digest, envelopes.remove(&digest))));
                }
            }
            Err(due) => wake = due.map_or(wake, |due| earlier(wake, due)),
        }
    }
    Ok(Selection { wake, work, is_whole })
}

/// Adds the intents that are new to `queue`. Returns the envelopes of the first, as many as are delivered at a time.
async fn read_new(
    relay: &Relay,
    site: &LiveSite,
    due: &[Due],
    queue: &mut Queue,
) -> Result<BTreeMap<Digest, Vec<u8>>, StoreError> {
    let (verified, mut envelopes) = (site.verified(), BTreeMap::new());
    for one in due {
        if !queue.contains_key(&one.digest)
            && let Some(item) = relay.store.item(&site.scope(), one.digest).await?
        {
            let waiting = Waiting::read(&item.envelope, &verified.trust, Millis(now()));
            queue.extend(waiting.map(|waiting| (one.digest, (one.bytes, waiting))));
            if envelopes.len() < HANDING {
                envelopes.insert(one.digest, item.envelope);
            }
        }
        queue.entry(one.digest).and_modify(|(_, waiting)| waiting.is_answered |= one.waits);
    }
    Ok(envelopes)
}

/// The intents that may be delivered now, each with whether it is urgent.
fn in_order(site: &LiveSite, due: &[Due], queue: &Queue) -> Vec<(Due, bool)> {
    let waiting: Vec<&Waiting> = due.iter().filter_map(|one| Some(&queue.get(&one.digest)?.1)).collect();
    let mut next = order::deliverable(&waiting, &site.verified().trust);
    // An instance of a later release may have queued orders that this one cannot read. They go last.
    if next.iter().all(|(_, is_urgent)| !is_urgent) {
        next.extend(due.iter().filter(|one| !queue.contains_key(&one.digest)).map(|one| (one.digest, false)));
    }
    let by_digest: BTreeMap<Digest, Due> = due.iter().map(|one| (one.digest, *one)).collect();
    next.into_iter().filter_map(|(digest, is_urgent)| Some((*by_digest.get(&digest)?, is_urgent))).collect()
}

/// Refuses a key whose revocation waits in the outbox. It could otherwise delete the revocation together with the site.
pub(crate) async fn refuse_if_revoked(relay: &Relay, site: &LiveSite, key: PublicKey) -> Result<(), Problem> {
    let Some(signer) = site.signatory(&key) else { return Ok(()) };
    let (due, mut queue) = (relay.store.due(&site.scope(), now()).await?, Queue::new());
    read_new(relay, site, &due, &mut queue).await?;
    if relay.fleets.has_revoked(site, &signer, signer.role)
        || queue.values().any(|(_, waiting)| waiting.revokes(&signer.admin, key, &site.verified().trust))
    {
        let detail = "An intent that takes this key's rights away waits for the site.";
        return Err(Problem::refused("revocation_waits", detail, "ask another owner: qb intent list"));
    }
    Ok(())
}

/// The last delivery of an intent. None if the intent got more signatures since, because it has to be sent again at once.
fn last_delivery(
    deliveries: &mut BTreeMap<Digest, Delivery>,
    digest: Digest,
    waits: bool,
) -> Option<Delivery> {
    let last = deliveries.get_mut(&digest)?;
    if last.pending && !waits {
        return None;
    }
    last.pending = waits;
    Some(*last)
}

/// The links of the waiting nodes that a founding intent names. Before a site has members, they receive the intent and
/// verify it themselves.
async fn founder_links(relay: &Relay, site: &LiveSite, digest: Digest) -> Result<Vec<Arc<Link>>, StoreError> {
    let item = relay.store.item(&site.scope(), digest).await?;
    let action = item
        .and_then(|item| Envelope::parse(&item.envelope).ok())
        .and_then(|envelope| Intent::parse(envelope.payload()).ok())
        .map(|intent| intent.action);
    let Some(Action::SiteFound { nodes }) = action else { return Ok(Vec::new()) };
    Ok(nodes.iter().filter_map(|node| site.links.waiting(&node.node)).filter(|link| link.is_here()).collect())
}

fn earlier(a: Option<Instant>, b: Instant) -> Option<Instant> {
    Some(a.map_or(b, |a| a.min(b)))
}

/// Delivers an intent to a gateway and stores its answer. Only a receipt proves the outcome.
async fn deliver(
    relay: &Relay,
    site: &LiveSite,
    link: Arc<Link>,
    (digest, envelope): Chosen,
) -> Result<Option<(Digest, u64)>, StoreError> {
    let scope = site.scope();
    let envelope = match envelope {
        None => relay.store.item(&scope, digest).await?.map(|item| item.envelope),
        read => read,
    };
    let Some(envelope) = envelope else { return Ok(None) };
    if is_revoked_by_fleet(relay, site, &envelope) {
        return Ok(None);
    }
    let path = paths::submit(&site.id().to_string(), Duration::ZERO);
    let question = LinkRequest::post(path, "application/json", envelope.clone().into());
    relay.counters.lock().deliveries += 1;
    tracing::debug!(site = %site.name, intent = %digest, node = %link.node, "delivering an intent");
    // A delivery may come days after the request, and several requests may bring one intent: its digest is its id.
    let sent = request_id::scope(digest.to_string(), request::send(&link, question, HAND));
    let (taken, result, is_answered) = match sent.await {
        Ok(answer) if answer.status.is_success() => {
            let state = request::decode::<IntentView>(&answer).ok().map(|intent| intent.state);
            let result = state.map(|state| view::unverified(state).to_owned());
            (Some((link.node, now())), result, state.is_some_and(|state| state != IntentState::Unknown))
        }
        Ok(answer) => (None, Some(describe_refusal(&answer)), answer.status.is_client_error()),
        Err(error) => (None, Some(format!("the gateway did not receive it: {error}")), false),
    };
    if taken.is_some() {
        let is_over = || std::future::ready((!relay.store.is_only_open(&scope, digest)).then_some(()));
        site.wait_for(RECEIPT_SOON, is_over).await;
    }
    relay.store.handed(&scope, digest, taken, result).await?;
    // Its author was removed meanwhile. It must not wait for the day on which they are added again.
    if is_answered
        && taken.is_none()
        && verify_author(&site.verified().trust, &envelope, Millis(now())).is_err()
    {
        relay.store.expire(&scope, digest, now()).await?;
    }
    Ok(is_answered.then_some((digest, envelope.len() as u64)))
}

/// Whether the site's fleet has taken rights from a signer. The intent must not overtake that entry.
fn is_revoked_by_fleet(relay: &Relay, site: &LiveSite, envelope: &[u8]) -> bool {
    if site.verified().trust.fleet().is_none() {
        return false;
    }
    let Ok(envelope) = Envelope::parse(envelope) else { return false };
    let keys = envelope.key_ids();
    keys.filter_map(|id| site.signatory(&id.key)).any(|who| relay.fleets.has_revoked(site, &who, who.role))
}

fn describe_refusal(response: &request::LinkResponse) -> String {
    let why = match request::decode::<IntentView>(response) {
        Ok(_) => "without a reason".to_owned(),
        Err(problem) => format!("{} ({})", problem.detail, problem.code),
    };
    let why: String = why.chars().take(300).flat_map(char::escape_debug).collect();
    format!("the gateway refused it: {why}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_waits_for_signatures_goes_once_to_each_gateway_that_links_anew() {
        let at = Instant::now();
        let deliveries = |link| Some(Delivery { link, at, tries: 1, bytes: 1, pending: true });
        assert_eq!(next_pending_delivery(None, &[]), Err(None), "nobody is there");
        assert_eq!(next_pending_delivery(None, &[1, 2]), Ok(1), "the relay started anew");
        assert_eq!(next_pending_delivery(deliveries(1), &[1, 2]), Err(None));
        assert_eq!(
            next_pending_delivery(deliveries(1), &[2]),
            Ok(2),
            "its link is gone, and what came over it may be"
        );
        assert_eq!(next_pending_delivery(deliveries(2), &[3, 2]), Err(None));
    }

    #[test]
    fn what_got_more_signatures_goes_at_once() {
        let (digest, at) = (Digest([1; 32]), Instant::now());
        let first = Delivery { link: 1, at, tries: 1, bytes: 1, pending: false };
        let mut deliveries = BTreeMap::from([(digest, first)]);
        assert_eq!(last_delivery(&mut deliveries, digest, false), Some(first));
        assert_eq!(last_delivery(&mut deliveries, digest, true), Some(Delivery { pending: true, ..first }));
        assert_eq!(last_delivery(&mut deliveries, digest, false), None);
    }
}
