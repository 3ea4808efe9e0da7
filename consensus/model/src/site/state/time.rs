//! The site's time. Ticks advance it; owners can set it if all clocks were wrong. No clock
//! is read here.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::SiteState;
use super::apply::Applied;
use crate::basics::ids::{Millis, NodeId};
use crate::basics::limits::{ISSUED_AHEAD_MS, TICK_AHEAD_MS};
use crate::judgement::chain::{AuditKind, Head, tick_digest};
use crate::orders::action::Action;
use crate::orders::intent::Intent;
use crate::orders::outcome::Reason;
use crate::orders::statement::{Clock, SignedBytes};
use crate::site::command::Command;
use crate::site::ticks;

/// Which signed clocks of voters are still valid. Each names the last tick that the voter knew. One that names an
/// earlier tick than the last but one is invalid, so that a leader cannot save up old ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticks {
    /// The entry of the log that moved time last.
    pub last: u64,
    /// The one before it.
    pub before: u64,
}

impl Ticks {
    /// Time moved at this entry.
    fn moved(&mut self, entry: u64) {
        (self.before, self.last) = (self.last, entry);
    }

    /// Time was set at this entry: nothing that was signed before counts.
    fn set(&mut self, entry: u64) {
        (self.before, self.last) = (entry, entry);
    }
}

impl SiteState {
    /// What a voter signs when its clock says `ms`.
    pub fn clock(&self, node: NodeId, ms: Millis) -> Clock {
        Clock { v: 1, site: self.site, epoch: self.epoch(), node, ms, previous_tick: self.ticks.last }
    }

    /// The time that a majority of voters attests by these statements, whose signatures were verified.
    ///
    /// # Errors
    /// Too few attest a time after the site's.
    pub fn attested<'a>(&self, clocks: impl IntoIterator<Item = &'a Clock>) -> Result<Millis, String> {
        // Revoked nodes do not count, neither as voters nor for the majority.
        let seats = self.seats.values().map(|seat| seat.node);
        let voters: BTreeSet<NodeId> = seats.filter(|node| self.nodes.contains_key(node)).collect();
        let mut times = BTreeMap::new();
        for clock in clocks {
            let ours = clock.site == self.site && clock.epoch == self.epoch() && voters.contains(&clock.node);
            #[cfg(mutant)]
            let clock = &if crate::mutant::planted("old-stamps-count") {
                Clock { previous_tick: u64::MAX, ..clock.clone() }
            } else {
                clock.clone()
            };
            if ours && clock.previous_tick >= self.ticks.before && clock.ms > self.log_time {
                let time: &mut Millis = times.entry(clock.node).or_default();
                *time = clock.ms.max(*time);
            }
        }
        let have = times.len();
        ticks::attested(times.into_values().collect(), voters.len())
            .ok_or_else(|| format!("{have} of {} voters attest a later time, a majority must", voters.len()))
    }

    /// Advances the site's time if a majority attests the new one. In an idle site this adds a record to the audit chain,
    /// so that intents can name a recent head.
    pub(super) fn apply_tick(&mut self, body: &[u8]) -> Applied {
        let Some(stamps) = ticks::decode(body) else {
            return Applied::Ignored("the tick does not decode".into());
        };
        let clocks: Vec<Clock> = stamps.iter().filter_map(open).collect();
        match self.attested(&clocks) {
            Err(why) => Applied::Ignored(why),
            Ok(time) => {
                self.log_time = time;
                self.ticks.moved(self.applied);
                let newest =
                    Head { index: self.chained, hash: self.chain, log_time: self.newest_head_time() };
                if newest.is_idle(time) {
                    self.chain_up(AuditKind::Tick, tick_digest(body), None, body.to_vec());
                }
                Applied::Done
            }
        }
    }

    /// How many seconds this command would put the site's time ahead of `own`, if a voter with a synchronized clock should
    /// delay it. A time behind `own` is no problem, since a tick never moves the time back.
    pub fn runs_ahead(&self, command: &[u8], own: Millis) -> Option<u64> {
        let Ok(Command::Tick(body)) = Command::decode(command) else { return None };
        let clocks: Vec<Clock> = ticks::decode(&body)?.iter().filter_map(open).collect();
        let ahead = self.attested(&clocks).ok()?.since(own);
        #[cfg(mutant)]
        let ahead = if crate::mutant::planted("any-tick") { 0 } else { ahead };
        (ahead > TICK_AHEAD_MS).then_some(ahead / 1_000)
    }

    /// The time at which an intent takes effect: that of its signing, if it sets the site's time.
    pub(super) fn effective_time(&self, intent: &Intent) -> Result<Millis, Reason> {
        let (issued, now) = (intent.issued_ms, self.log_time);
        let Some(seen) = intent.action.sets_time() else { return Ok(now) };
        let wrong = |text: String, remedy: &str| {
            Err(Reason::Precondition { code: "site_time".into(), text, remedy: Some(remedy.into()) })
        };
        let back = matches!(intent.action, Action::TimeReset { .. });
        if seen > now {
            return wrong(
                format!("site time was never {seen} ms"),
                "sign it again: run the same command once more",
            );
        }
        // Intents may be issued slightly ahead of the site's time, so setting it back by less changes nothing.
        if back && issued.plus(ISSUED_AHEAD_MS) >= now {
            return wrong(format!("site time {now} ms is not ahead"), "if it is behind: qb site time assert");
        }
        if !back && issued <= now.plus(ISSUED_AHEAD_MS) {
            return wrong(format!("site time {now} ms is not behind"), "if it is ahead: qb site time reset");
        }
        Ok(issued)
    }

    /// Sets the site's time. If it goes back, everything that was signed before becomes invalid, and stored intents expire
    /// after an intent's longest life at the latest.
    pub(super) fn set_time(&mut self, time: Millis) {
        if time < self.log_time {
            self.issued_floor = time;
            self.replay.turn_back(time);
            self.anchors.forget();
            for open in self.pending.values_mut() {
                open.turn_back(time);
            }
        }
        self.log_time = time;
        self.ticks.set(self.applied);
    }

    /// The site's time begins with its founding.
    pub(super) fn begin_time(&mut self, at: Millis) {
        self.log_time = at;
        self.ticks.set(self.applied);
    }
}

/// A voter's statement, if its signature is valid.
fn open(stamp: &SignedBytes) -> Option<Clock> {
    stamp.open::<Clock>().ok().map(crate::orders::statement::Signed::into_value)
}
