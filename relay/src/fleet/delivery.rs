//! Brings a site what it lacks of its fleet, and collects its results and its report. Each site has one task, which works
//! at the instance that holds the gateway's link.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use qb_link::fleet::{SyncRequest, SyncResponse};
use qb_model::fleet::parts::PartProof;
use qb_model::fleet::queue::MAX_OPEN;
use qb_model::fleet::rollout::SiteResult;
use qb_model::fleet::sync::{Offer, Want};
use qb_model::statement::SignedBytes;
use qb_model::{Digest, SiteId};
use qb_portal::paths;
use qb_portal::view::Problem;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::LiveFleet;
use super::archive_files::Files;
use super::archiving::Archiving;
use super::copies::Copying;
use super::reports::LatestReport;
use crate::limits::{
    ARCHIVE_WAIT, COPY_WAIT, PROBE, RESULTS_GATHER, RESULTS_SITE, SYNC, SYNC_REST, SYNC_RETRY, SYNC_RETRY_MAX,
};
use crate::link::request::{self, LinkRequest};
use crate::relay::Relay;
use crate::site::LiveSite;
use crate::store::{Store, StoreError};
use crate::this_instance::Note;

/// The exchanges with a site over one gateway.
struct Delivery {
    /// The number of the gateway's link.
    link: u64,
    /// That of the database, for which `report` and `no_voter` hold.
    generation: u64,
    /// The site's position in its last response.
    want: Option<Want>,
    /// None until it was read from the database.
    report: Option<LatestReport>,
    /// What was last stored about whether the site reaches a voter.
    no_voter: Option<bool>,
    /// Exchanges in a row that failed or made no progress.
    failures: u32,
    /// When the site is asked although nothing has happened.
    due: Instant,
    /// The position at which the site ignored an offer, as it does on a fork, and the relay's head then. The offer is not
    /// repeated before `due`: an ignored offer is a change at the site, which would lead to the next one.
    stalled: Option<(Want, u64)>,
    /// Why the site gets no entries, as it was last logged.
    withheld: Option<&'static str>,
    copying: Copying,
    archiving: Archiving,
    /// Whether the site is known not to rest on a claim alone. Until then it gets no entries.
    is_settled: bool,
}

const UNCHECKED_TIMES: &str = "it lacks a change of people from before the log was restored, whose time this relay could not check; \
    to vouch for that change, an owner of the site runs: qb relay register";
const ARCHIVE_GAP: &str = "the log was restored without the archived entries that follow the site's last one; \
    the relay reads them from a connected site that keeps them; \
    if none does, run on a computer that has them: qb fleet repair; or to skip them, an owner runs: qb fleet join SITE --again";

/// Waits for a change; for ever if there is nothing to watch.
async fn changed<T>(watched: Option<&mut watch::Receiver<T>>) {
    match watched {
        Some(watched) => drop(watched.changed().await),
        None => std::future::pending().await,
    }
}

/// Serves a site as long as the relay has it.
pub(crate) async fn run(relay: Arc<Relay>, site: Arc<LiveSite>) {
    let (mut state, mut has_news) = (None::<Box<Delivery>>, false);
    loop {
        let (mut changes, mut added) = (site.subscribe(), relay.fleets.added.subscribe());
        let (fleet, gateway) =
            (relay.fleets.joined_by(&site), site.links.own_gateway().map(|link| link.serial));
        let (mut log, mut results) =
            fleet.as_ref().map(|fleet| (fleet.log.subscribe(), fleet.results.subscribe())).unzip();
        let generation = relay.store.generation();
        state = state.filter(|delivery| Some(delivery.link) == gateway && delivery.generation == generation);
        if let Some(link) = gateway.filter(|_| !relay.fleets.by_id.read().is_empty()) {
            let delivery = state.get_or_insert_with(|| Box::new(Delivery::new(link, generation)));
            site.stop.run_until_cancelled(Box::pin(delivery.step(&relay, &site, has_news))).await;
        } else {
            state = None;
        }
        let due = state.as_ref().map(|delivery| delivery.due);
        let want = state.as_ref().and_then(|delivery| delivery.want.as_ref());
        let awaits_results = want.is_some_and(|want| !want.rollouts.is_empty());
        has_news = false;
        tokio::select! {
            () = site.stop.cancelled() => return,
            () = site.fleet_news.notified() => has_news = true,
            _ = changes.changed() => {}
            _ = added.changed(), if fleet.is_none() && site.verified().trust.fleet().is_some() => {}
            () = changed(log.as_mut()) => {}
            () = changed(results.as_mut()), if awaits_results => sleep(RESULTS_GATHER).await,
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
        }
    }
}

impl Delivery {
    fn new(link: u64, generation: u64) -> Self {
        Self {
            link,
            generation,
            want: None,
            report: None,
            no_voter: None,
            failures: 0,
            due: Instant::now(),
            stalled: None,
            withheld: None,
            copying: Copying::default(),
            archiving: Archiving::default(),
            is_settled: false,
        }
    }

    /// Exchanges with the site until there is nothing to offer, and sets the time of the next attempt.
    async fn step(&mut self, relay: &Arc<Relay>, site: &Arc<LiveSite>, has_news: bool) {
        let is_due = self.due <= Instant::now();
        if is_due {
            (self.stalled, self.due) = (None, Instant::now() + SYNC_REST);
            self.copying.forget();
            self.archiving.forget();
        }
        if let Err(error) = self.catch_up(relay, site, has_news || is_due).await {
            if self.failures == 0 {
                tracing::warn!(site = %site.name, "cannot bring the site up to date with its fleet: {error:#}");
            }
            let position = self.want.as_ref().zip(relay.fleets.joined_by(site));
            let is_forked = position.is_some_and(|(want, fleet)| !fleet.log().may_contain(&want.head));
            let longest = if is_forked { SYNC_REST } else { SYNC_RETRY_MAX };
            self.due = Instant::now() + SYNC_RETRY.saturating_mul(1 << self.failures.min(16)).min(longest);
            self.failures = self.failures.saturating_add(1);
        }
        if self.archiving.is_waiting {
            self.due = self.due.min(Instant::now() + ARCHIVE_WAIT);
        }
        if self.copying.is_waiting {
            let spread = Duration::from_millis(100 * u64::from(site.id().0.0[0]));
            self.due = self.due.min(Instant::now() + COPY_WAIT + spread);
        }
    }

    async fn catch_up(&mut self, relay: &Arc<Relay>, site: &Arc<LiveSite>, mut must_ask: bool) -> Result<()> {
        let mut member_of = relay.fleets.of_site(site);
        // Entry 0 alone lists nothing, and `qb` of release 0.3 may have sent just that.
        if let Some(fleet) = member_of.as_ref().filter(|fleet| !self.is_settled && fleet.log().head().seq > 0)
        {
            settle_claim(relay, site, fleet).await?;
            if site.is_removed() {
                return Ok(());
            }
            self.is_settled = true;
        }
        // An owner who registers a site after a restore vouches for the restored log.
        let unchecked = member_of.take_if(|fleet| {
            let is_older = Some(site.registered()) < fleet.served_since();
            is_older && site.verified().trust.fleet().is_some_and(|it| fleet.has_unchecked_times_for(it))
        });
        let withheld = &mut self.withheld;
        if unchecked.is_some() {
            note_withheld(withheld, site, Some(UNCHECKED_TIMES));
        }
        let report = match self.report.take() {
            Some(report) => report,
            None => LatestReport::load(&relay.store, site.id()).await?,
        };
        let report = self.report.insert(report);
        // A site that has left is asked until a report says so.
        let Some(fleet) = member_of.clone().or_else(|| relay.fleets.get(report.fleet()?)) else {
            return Ok(());
        };
        must_ask |= self.want.is_none() && self.failures == 0;
        let mut fill = None;
        loop {
            let position = self.want.clone().map(|want| (want, fleet.log().head().seq));
            let offer = match &position {
                Some((want, _))
                    if member_of.is_some() && want.fleet == fleet.id && position != self.stalled =>
                {
                    let (offer, has_gap) = offer(&relay.store, &fleet, site.id(), want).await?;
                    note_withheld(withheld, site, has_gap.then_some(ARCHIVE_GAP));
                    offer
                }
                _ => None,
            };
            let piece = match self.want.as_ref().filter(|want| member_of.is_some() && want.fleet == fleet.id)
            {
                Some(want) => {
                    self.copying.next_piece((&relay.store, &fleet), (site, &want.head), &mut fill).await
                }
                None => None,
            };
            let (has_offer, reaches) = (offer.is_some(), piece.as_ref().map(|piece| piece.reaches));
            let (is_asked, files) = (std::mem::take(&mut must_ask), Files { relay, fleet: &fleet });
            // The copy of the log goes first. Without a position the last exchange has failed, and the next one is not due yet.
            let archive = match member_of.is_some() && (is_asked || self.want.is_some()) && piece.is_none() {
                true => self.archiving.next_request(files, site).await,
                false => None,
            };
            if !is_asked && !has_offer && piece.is_none() && archive.is_none() {
                if position.is_some() && position != self.stalled {
                    self.failures = 0;
                }
                return Ok(());
            }
            // After an error, the position is unknown.
            let before = self.want.take();
            let copy = piece.or_else(|| self.copying.question());
            let request =
                SyncRequest { offer, report: report.digest, proof: report.proof_digest, copy, archive };
            let mut response = exchange(site, &request, self.failures).await?;
            // Perhaps only this node is cut off from the voters.
            if response.no_voter && site.links.live().len() > 1 {
                response = exchange(site, &request, self.failures ^ 1).await.unwrap_or(response);
            }
            if request.copy.is_some() {
                self.copying.record(site, reaches, response.copy);
            }
            if request.archive.is_some() {
                self.archiving.record(files, site, response.archive).await;
            } else if reaches.is_some() {
                self.archiving.note_copy();
            }
            store_results(relay, &fleet, &response.results).await?;
            if let Some(text) = response.report {
                await_people(site, response.want.as_ref().and_then(|want| want.people)).await;
                report.update(&relay.store, (site.id(), fleet.id), text, response.proof).await?;
            }
            if self.no_voter != Some(response.no_voter) {
                relay.store.set_no_voter(site.id(), response.no_voter).await?;
                self.no_voter = Some(response.no_voter);
            }
            self.want = response.want;
            if has_offer && self.want == before {
                self.stalled = position;
                bail!("it ignored an offer; it may have no leader, or follow another history of the fleet");
            }
        }
    }
}

/// Removes a site that a claim has registered, unless its fleet lists it. A stolen machine would otherwise receive the log again.
async fn settle_claim(relay: &Arc<Relay>, site: &Arc<LiveSite>, fleet: &LiveFleet) -> Result<(), StoreError> {
    match relay.store.is_claimed(site.id()).await? {
        true if fleet.log().sites().contains_key(&site.id()) => relay.store.confirm_claimed(site.id()).await,
        true => relay.remove_site(Arc::clone(site)).await,
        false => Ok(()),
    }
}

/// Logs why a site gets no entries, unless that was the `last` reason, too.
fn note_withheld(last: &mut Option<&'static str>, site: &LiveSite, why: Option<&'static str>) {
    if let Some(why) = why.filter(|why| *last != Some(*why)) {
        tracing::warn!(site = %site.name, "the site gets no entries of its fleet's log, because {why}");
    }
    *last = why;
}

/// What a site lacks, and whether the archive lacks its next entry. Parts are read as the offer turns out to need them.
async fn offer(store: &Store, fleet: &LiveFleet, site: SiteId, want: &Want) -> Result<(Option<Offer>, bool)> {
    fleet.recall_rollouts(store, want.rollouts.keys().copied().take(MAX_OPEN).collect()).await?;
    let (log, mut proofs) = (fleet.log(), BTreeMap::<Digest, Option<PartProof>>::new());
    let (archived, next) = (fleet.archived_for(store, &log, want).await?, want.head.seq.saturating_add(1));
    let has_gap = log.is_archived(next) && !archived.contains_key(&next);
    loop {
        let mut unread = None;
        let offer = Offer::with_archive(want, &log, &archived, &fleet.results.borrow(), &mut |root| {
            if !proofs.contains_key(root) {
                unread = unread.or(Some(*root));
            }
            proofs.get(root)?.clone()
        });
        let Some(root) = unread else { return Ok((offer, has_gap)) };
        proofs.insert(root, fleet.parts(store, root).await?.map(|parts| parts.proof(&site)));
    }
}

/// Sends one request. After failures, gateway and standby take turns: one of them may be cut off from the leader.
async fn exchange(site: &LiveSite, body: &SyncRequest, failures: u32) -> Result<SyncResponse> {
    let links = site.links.live();
    let link = links.get(failures as usize % links.len().max(1)).context("it is not connected")?;
    let path = paths::fleet_sync(&site.id().to_string());
    let question = LinkRequest::post(path, "application/octet-stream", body.encode().into());
    let response = request::send(link, question, SYNC).await?;
    if !response.status.is_success() {
        let problem = request::decode::<Problem>(&response).unwrap_or_else(|problem| problem);
        bail!("it answered {}: {:.300}", response.status, problem.detail.replace(char::is_control, " "));
    }
    SyncResponse::decode(&response.body).context("its response cannot be read")
}

/// Waits briefly until the site has pushed its trust log up to a people entry. Once a report confirms that a person was
/// added, they expect access to the site.
async fn await_people(site: &LiveSite, seq: Option<u64>) {
    let held = || Some(site.verified().trust.fleet()?.people.as_ref()?.head().seq);
    site.wait_for(PROBE, || std::future::ready((held() >= seq).then_some(()))).await;
}

/// Stores the results that are valid, new, and of use to another site. One task loads those of many sites together.
async fn store_results(relay: &Relay, fleet: &LiveFleet, results: &[SignedBytes]) -> Result<()> {
    let orders = results.iter().take(RESULTS_SITE).filter_map(|signed| Some(SiteResult::peek(signed)?.seq));
    let orders = Vec::from_iter(orders);
    fleet.recall_rollouts(&relay.store, orders).await?;
    let mut stored = BTreeSet::new();
    for signed in results.iter().take(RESULTS_SITE) {
        if let Some(expires) = needed_until(fleet, signed).filter(|_| stored.insert(&signed.body)) {
            relay.store.add_result(fleet.id, postcard::to_vec(signed)?, expires).await?;
            relay.fleets.changed.notify_one();
            relay.instance.iter().for_each(|instance| instance.tell(Note::Fleets));
        }
    }
    Ok(())
}

fn needed_until(fleet: &LiveFleet, signed: &SignedBytes) -> Option<u64> {
    let (log, result) = (fleet.log(), SiteResult::peek(signed)?);
    let results = fleet.results.borrow();
    let entry = results.entry(&log, result.seq)?;
    let order = entry.order()?;
    let rollout = order.rollout.as_ref()?;
    let is_new = results.tally(result.seq).is_none_or(|tally| tally.lacks(&result));
    // No wave waits for the health of the last one, which is usually the largest.
    let is_useful = !result.healthy || usize::from(result.member.wave) + 1 < rollout.waves.len();
    (is_new && is_useful && rollout.verify(&entry.digest(), signed).is_some()).then_some(order.expires_ms.0)
}
