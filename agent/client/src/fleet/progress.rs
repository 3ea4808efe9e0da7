//! What the sites have signed about an entry of the log, and waiting for that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use qb_model::action::FleetHead;
use qb_model::fleet::entry::{Body, SignedEntry};
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::parts::Parts;
use qb_model::fleet::report::OrderProgress;
use qb_model::fleet::summary::SiteInput;
use qb_model::{Millis, Name, SiteId};
use qb_portal::paths;
use qb_portal::view::FleetPartsView;
use serde::Serialize;

use super::reports::ReportFeed;
use super::select::{is_selected, labels, member_report};
use super::{Appended, FleetSession};
use crate::error::Error;
use crate::observer::Progress;
use crate::text::{clean, names};

/// How long connected sites are waited for, unless the context limits the wait.
const WAIT: Duration = Duration::from_secs(30);

/// The state of an entry at a site, worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, derive_more::Display)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// A step has failed.
    #[display("failed")]
    Failed,
    /// The site has not signed that it has the entry.
    #[display("unconfirmed")]
    Unconfirmed,
    /// The site is carrying it out.
    #[display("running")]
    Running,
    /// The site has it, and has not begun.
    #[display("waiting")]
    Waiting,
    /// The site has left it out.
    #[display("skipped")]
    Skipped,
    /// The site is past the order, and its report does not list it.
    #[display("unlisted")]
    Unlisted,
    /// The site has applied it.
    #[display("done")]
    Done,
}

impl State {
    /// Whether it may still change.
    pub fn is_open(self) -> bool {
        matches!(self, Self::Unconfirmed | Self::Running | Self::Waiting)
    }
}

/// An entry at one site.
#[derive(Debug, Serialize)]
pub struct SiteProgress {
    /// The site's name.
    pub site: Name,
    /// Its wave, from 1.
    pub wave: Option<usize>,
    /// The entry's state there.
    pub state: State,
    /// The reason for that state, not escaped.
    pub detail: String,
    /// When the site signed this.
    pub reported: Option<Millis>,
    /// Whether the relay says that the site has a link.
    pub connected: bool,
}

/// The state of an entry at a site and its reason, whether or not the entry is meant for that site.
pub fn state_at(log: &FleetLog, signed: &SignedEntry, site: &SiteInput) -> (State, String) {
    let (seq, report) = (signed.entry().seq, member_report(log, site));
    let Some(at) = report.and_then(|report| report.fleet.as_ref()) else {
        let why = match &site.report {
            Err(why) => why.as_str(),
            Ok(None) => "it has never reported",
            Ok(Some(_)) => "it has left the fleet",
        };
        return (State::Unconfirmed, why.to_owned());
    };
    // A site that has just joined is at the head before it has the people up to there.
    let has_people = || {
        log.entries().iter().rev().take_while(|it| it.entry().seq >= seq).any(|it| it.digest() == at.people)
    };
    if !log.may_contain(&FleetHead { seq: at.seq, digest: at.head }) {
        return (State::Unconfirmed, "it follows another history of the fleet".to_owned());
    }
    if at.seq < seq || (signed.entry().body.is_people() && !has_people()) {
        return (
            State::Unconfirmed,
            if site.connected { "it has not reported it yet" } else { "it is offline" }.to_owned(),
        );
    }
    if signed.order().is_none() {
        return (State::Done, String::new());
    }
    let Some(order) = at.orders.iter().find(|order| order.seq == seq) else {
        return (
            State::Unlisted,
            "the order was not meant for it then, or is too old for its report".to_owned(),
        );
    };
    let state = match order.state {
        OrderProgress::Waiting => State::Waiting,
        OrderProgress::Running => State::Running,
        OrderProgress::Done => State::Done,
        OrderProgress::Failed => State::Failed,
        OrderProgress::Skipped => State::Skipped,
        OrderProgress::Unknown => State::Unconfirmed,
    };
    (state, order.detail.clone())
}

/// An entry at each site that it concerns, worst first. `sites` must not be newer than `log`.
pub fn progress(
    log: &FleetLog,
    signed: &SignedEntry,
    parts: Option<&Parts>,
    sites: &[SiteInput],
) -> Vec<SiteProgress> {
    let (entry, mut all) = (signed.entry(), Vec::new());
    for site in sites {
        let (report, part) = (member_report(log, site), parts.and_then(|parts| parts.get(&site.id)));
        let is_meant = match signed.order() {
            Some(_) if parts.is_some() => part.is_some(),
            Some(_) if report.is_some_and(|report| report.order(entry.seq).is_some()) => true,
            Some(order) => is_selected(log, site, &order.selector, &entry.by),
            None => true,
        };
        if is_meant {
            let (state, detail) = state_at(log, signed, site);
            let wave = part.and_then(|part| part.wave).map(|member| usize::from(member.wave) + 1);
            let (reported, connected) = (report.map(|report| report.at), site.connected);
            all.push(SiteProgress { site: site.name.clone(), wave, state, detail, reported, connected });
        }
    }
    all.sort_by_key(|one| (one.state, one.wave));
    all
}

/// How many sites are in each state.
pub fn counts(all: &[SiteProgress]) -> BTreeMap<State, usize> {
    let mut counts = BTreeMap::new();
    all.iter().for_each(|one| *counts.entry(one.state).or_default() += 1);
    counts
}

/// Such as `1 failed, 29 done`.
pub fn summary(all: &[SiteProgress]) -> String {
    Vec::from_iter(counts(all).iter().map(|(state, count)| format!("{count} {state}"))).join(", ")
}

/// The sites in the states that `is_meant` chooses, with the reason of the first; none if there are none.
pub fn describe(all: &[SiteProgress], is_meant: impl Fn(State) -> bool) -> Option<String> {
    let meant = Vec::from_iter(all.iter().filter(|one| is_meant(one.state)));
    let (first, sites) = (meant.first()?, Vec::from_iter(meant.iter().map(|one| one.site.as_str())));
    let why = if first.detail.is_empty() { first.state.to_string() } else { clean(&first.detail) };
    let whose = if sites.len() > 1 { format!("{}: ", first.site) } else { String::new() };
    Some(format!("{} ({whose}{why})", names(&sites)))
}

/// Succeeds if an order is done at all its sites.
pub fn verdict(seq: u64, all: &[SiteProgress]) -> Result<(), Error> {
    let failed = describe(all, |state| !state.is_open() && state != State::Done)
        .map(|sites| Error::failed(format!("Order {seq} did not succeed at {sites}.")));
    let open = describe(all, State::is_open)
        .map(|sites| Error::still_going(format!("Order {seq} continues without this computer at {sites}.")));
    failed.or(open).map_or(Ok(()), |error| Err(error.remedy(format!("qb fleet order show {seq}"))))
}

/// The pause before the next request for reports, from 0.2 to 5 seconds. It grows with the time waited and with
/// the number of sites.
pub async fn pause(started: Instant, log: &FleetLog) {
    let pause = started.elapsed() / 20 + Duration::from_millis(log.sites().len() as u64 / 4);
    tokio::time::sleep(pause.clamp(Duration::from_millis(200), Duration::from_secs(5))).await;
}

impl FleetSession {
    /// The verified parts of an entry; none if it has none.
    pub async fn parts_of(&self, signed: &SignedEntry) -> Result<Option<Parts>, Error> {
        let Some(root) = signed.order().and_then(|order| order.parts) else { return Ok(None) };
        let view: FleetPartsView =
            self.client.get(&paths::fleet_parts(&self.config.id.to_string(), &root.to_string())).await?;
        let parts = Parts::parse(view.parts.as_bytes()).ok().filter(|parts| parts.root() == root);
        parts.map(Some).ok_or_else(|| {
            Error::refused("The relay sent other steps for single sites than the order names.")
                .remedy("tell the relay's operator")
        })
    }

    /// Like [`Self::parts_of`], but none if the relay withholds them, as from a person who lacks a role at one of their sites.
    pub async fn visible_parts(&self, signed: &SignedEntry) -> Result<Option<Parts>, Error> {
        match self.parts_of(signed).await {
            Err(error) if error.problem.as_ref().is_some_and(|problem| problem.status == 404) => Ok(None),
            parts => parts,
        }
    }

    /// The reports of the sites at which this person has a role, and then the log, so that no honest site is ahead of it.
    pub async fn reports_and_log(&mut self) -> Result<Vec<SiteInput>, Error> {
        self.next_reports_and_log(&mut ReportFeed::default()).await
    }

    async fn next_reports_and_log(&mut self, feed: &mut ReportFeed) -> Result<Vec<SiteInput>, Error> {
        let (mut sites, reader) = (self.next_reports(feed).await?, self.author()?);
        sites.retain(|site| self.log.people().role_at(&reader, &labels(&self.log, site)).is_some());
        self.refresh().await.map(|()| sites)
    }

    /// Waits until an entry has ended at all its sites, or failures have halted its rollout. Without a limit in the context, sites that
    /// are offline are not waited for. The sites in `except` are left out.
    pub async fn await_sites(
        &mut self,
        signed: &SignedEntry,
        except: &BTreeSet<SiteId>,
    ) -> Result<Vec<SiteProgress>, Error> {
        let (parts, wait, started) = (self.visible_parts(signed).await?, self.ctx.wait, Instant::now());
        let (mut reported, mut feed) = (String::new(), ReportFeed::default());
        loop {
            pause(started, &self.log).await;
            let mut sites = self.next_reports_and_log(&mut feed).await?;
            sites.retain(|site| !except.contains(&site.id));
            let all = progress(&self.log, signed, parts.as_ref(), &sites);
            let is_open = all.iter().any(|one| one.state.is_open() && (one.connected || wait.is_some()));
            if !is_open
                || halt(&self.log, signed, &all, None).is_some()
                || started.elapsed() >= wait.unwrap_or(WAIT)
            {
                return Ok(all);
            }
            if started.elapsed().as_secs() >= 2 && reported != summary(&all) {
                reported = summary(&all);
                self.ctx.observer.progress(Progress::Sites { summary: &reported });
            }
        }
    }

    /// Waits until an order is done at all its sites, as far as their signed reports show.
    ///
    /// # Errors
    /// It has failed at a site or is still going, or the relay cannot be reached.
    pub async fn follow_order(&mut self, appended: &Appended) -> Result<Vec<SiteProgress>, Error> {
        let all = self.await_sites(&self.entry(appended.seq)?, &BTreeSet::new()).await?;
        verdict(appended.seq, &all).map(|()| all)
    }

    /// The entry with this number.
    ///
    /// # Errors
    /// The log has none.
    pub fn entry(&self, seq: u64) -> Result<SignedEntry, Error> {
        let missing = || Error::failed(format!("The fleet's log has no entry {seq}."));
        self.log.get(seq).cloned().ok_or_else(missing)
    }
}

/// Why the waiting sites of a rollout do not start.
pub enum Halt {
    /// All sites of this wave, from 1, have failed. Nothing lets the rollout continue.
    LostWave(usize),
    /// So many sites have failed, which is more than it allows.
    Failures(usize),
}

/// How reported failures halt a rollout; with `allowed`, how they would if it allowed so many.
pub fn halt(
    log: &FleetLog,
    signed: &SignedEntry,
    all: &[SiteProgress],
    allowed: Option<u32>,
) -> Option<Halt> {
    let rollout = signed.order()?.rollout.as_ref().filter(|_| all.iter().any(|one| one.state.is_open()))?;
    let changed = log.entries().iter().rev().find_map(|later| match later.entry().body {
        Body::Resume { order, max_failures } if order == signed.entry().seq => max_failures,
        _ => None,
    });
    let failed = || all.iter().filter(|one| one.state == State::Failed);
    let mut waves = rollout.waves.iter().zip(1..);
    let lost =
        waves.find(|(wave, at)| failed().filter(|one| one.wave == Some(*at)).count() >= wave.sites as usize);
    let allowed = allowed.or(changed).unwrap_or(rollout.max_failures) as usize;
    let too_many = Some(failed().count()).filter(|count| *count > allowed);
    lost.map(|(_, at)| Halt::LostWave(at)).or(too_many.map(Halt::Failures))
}
