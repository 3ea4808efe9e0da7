//! Which segments belong to the site's history, which one to write next, and what is lacking. Pure.

use std::collections::BTreeSet;

use qb_backup::{Segment, SegmentError, Span};
use qb_model::Digest;
use qb_model::chain::AuditRecord;

/// A segment ends with each record whose number is a multiple of this, so that all machines come to cut alike.
const RECORDS: u64 = 1_000;
/// It also ends once it has so many bytes of bodies, without those of refused intents.
const BODY_BYTES: usize = 1 << 20;
/// Bytes of refused intents that a segment keeps. A viewer can send them for ever, and must not displace the history.
const REFUSED_BYTES: usize = 64 << 10;

/// The records that the replicated state holds.
pub(super) struct Recent<'a> {
    /// The head before record 1.
    pub(super) beginning: Digest,
    pub(super) records: Vec<&'a AuditRecord>,
}

impl Recent<'_> {
    pub(super) fn get(&self, index: u64) -> Option<&AuditRecord> {
        let place = index.checked_sub(self.records.first()?.index)?;
        self.records.get(usize::try_from(place).ok()?).copied()
    }

    fn head_at(&self, index: u64) -> Option<Digest> {
        if index == 0 { Some(self.beginning) } else { self.get(index).map(|record| record.head) }
    }

    /// The number from which on the state has every record with its body, and the head before it.
    pub(super) fn whole_from(&self) -> u64 {
        let oldest = self.records.first().filter(|first| first.index > 1);
        let last_gone = self.records.iter().rfind(|record| record.lacks_body()).or(oldest);
        last_gone.map_or(1, |record| record.index + 1)
    }

    /// The segments that the hash chain leads back to, oldest first. Others lie before a gap, are ahead of the state, or
    /// hold history that a restore of the site has discarded. `all` is sorted.
    pub(super) fn linked(&self, all: &[Span]) -> Vec<Span> {
        let (mut linked, mut awaited) = (Vec::new(), BTreeSet::new());
        for span in all.iter().rev() {
            if awaited.contains(&(span.last, span.head))
                || self.head_at(span.last).is_some_and(|head| Span::short(&head) == span.head)
            {
                awaited.insert((span.first - 1, span.before));
                linked.push(*span);
            }
        }
        linked.reverse();
        linked
    }

    /// The next segment that the state can supply. Gaps before the newest segment are filled only if there `is_room`,
    /// since they may have been made for room.
    pub(super) fn unwritten(&self, linked: &[Span], is_room: bool) -> Option<Result<Segment, SegmentError>> {
        let mut first = self.whole_from();
        for span in linked {
            if is_room && first < span.first {
                return self.cut(first, span.first - 1);
            }
            first = first.max(span.last + 1);
        }
        self.cut(first, u64::MAX)
    }

    /// The segment that begins at `first` and ends at `most` or earlier; none while it is not full.
    fn cut(&self, first: u64, most: u64) -> Option<Result<Segment, SegmentError>> {
        let mut bytes = 0;
        let last = (first..).map_while(|index| self.get(index)).find(|record| {
            bytes += if record.is_refused() { 0 } else { record.body.len() };
            record.index == most || record.index.is_multiple_of(RECORDS) || bytes >= BODY_BYTES
        })?;
        let mut refused = 0;
        let keep = |record: &AuditRecord| {
            refused += if record.is_refused() { record.body.len() } else { 0 };
            if record.is_refused() && refused > REFUSED_BYTES {
                record.without_body()
            } else {
                record.clone()
            }
        };
        let records = (first..=last.index).filter_map(|index| self.get(index)).map(keep).collect();
        Some(Segment::new(self.head_at(first - 1)?, records))
    }

    /// The newest record that only another machine can supply.
    pub(super) fn lacking(&self, linked: &[Span]) -> Option<u64> {
        let mut wanted = self.whole_from() - 1;
        for span in linked.iter().rev() {
            if span.last >= wanted {
                wanted = wanted.min(span.first - 1);
            }
        }
        (wanted > 0).then_some(wanted)
    }

    /// The part of another machine's segment that ends with record `wanted` and is not among `all`, which is sorted. None
    /// unless the hash chain leads back to it.
    pub(super) fn accept(&self, all: &[Span], wanted: u64, offered: &Segment) -> Option<Segment> {
        let is_continued = |own: &&Span| {
            own.last < wanted && offered.head_at(own.last).is_some_and(|head| Span::short(&head) == own.head)
        };
        let first = all.iter().rfind(is_continued).map_or(offered.span().first, |own| own.last + 1);
        let part = offered.part(first, wanted)?;
        let with_it = Vec::from_iter(BTreeSet::from_iter(all.iter().copied().chain([part.span()])));
        (self.linked(&with_it).contains(&part.span()) && part.check_bodies().is_ok()).then_some(part)
    }
}

#[cfg(test)]
mod tests {
    use qb_model::chain::{AuditKind, Head, tick_digest};
    use qb_model::outcome::{Outcome, Reason};
    use qb_model::{Millis, SiteId};

    use super::*;

    const BEGINNING: Digest = Digest([7; 32]);

    /// 3,500 ticks. Chains with different `fork`s differ from the earlier of the two on.
    fn chain(fork: u64) -> Vec<AuditRecord> {
        let mut head = Head::beginning(SiteId(BEGINNING));
        let tick = |index: u64| {
            let body = vec![u8::from(index >= fork)];
            let record =
                AuditRecord::after(&head, Millis(1), AuditKind::Tick, tick_digest(&body), None, body);
            head = record.head();
            record
        };
        (1..=3_500).map(tick).collect()
    }

    fn recent(records: &[AuditRecord]) -> Recent<'_> {
        Recent { beginning: BEGINNING, records: records.iter().collect() }
    }

    fn write_all(recent: &Recent<'_>, all: &mut Vec<Span>) -> Vec<Segment> {
        let next = || {
            let segment = recent.unwritten(&recent.linked(all), true)?.unwrap();
            all.push(segment.span());
            all.sort();
            Some(segment)
        };
        std::iter::from_fn(next).collect()
    }

    fn ends(spans: &[Span]) -> Vec<(u64, u64)> {
        spans.iter().map(|span| (span.first, span.last)).collect()
    }

    #[test]
    fn a_gap_is_filled_from_the_state_unless_it_was_made_for_room() {
        let (records, mut all) = (chain(0), Vec::new());
        let state = recent(&records);
        write_all(&state, &mut all);
        assert_eq!(ends(&all), [(1, 1_000), (1_001, 2_000), (2_001, 3_000)]);
        let gone = all.remove(0);
        assert_eq!(state.unwritten(&all, false), None);
        assert_eq!(state.unwritten(&all, true).unwrap().unwrap().span(), gone);
    }

    #[test]
    fn history_that_a_restore_discarded_is_not_served() {
        let (lost, restored, mut all) = (chain(9_999), chain(1_500), Vec::new());
        write_all(&recent(&lost), &mut all);
        assert_eq!(ends(&recent(&restored).linked(&all)), [(1, 1_000)]);
        let written = write_all(&recent(&restored), &mut all);
        let linked = recent(&restored[2_900..]).linked(&all);
        assert_eq!(linked, [all[0], written[0].span(), written[1].span()]);
    }

    #[test]
    fn a_new_voter_accepts_only_what_the_chain_leads_back_to() {
        let (records, forged) = (chain(9_999), chain(1));
        let theirs = write_all(&recent(&records), &mut Vec::new());
        let wrong = write_all(&recent(&forged), &mut Vec::new());
        // This machine has voted before, until record 400.
        let (state, mut all) = (recent(&records[2_499..]), vec![theirs[0].part(1, 400).unwrap().span()]);
        write_all(&state, &mut all);
        for place in [2, 1, 0] {
            let wanted = state.lacking(&state.linked(&all)).unwrap();
            assert_eq!(state.accept(&all, wanted, &wrong[place]), None);
            all.push(state.accept(&all, wanted, &theirs[place]).unwrap().span());
            all.sort();
        }
        let linked = state.linked(&all);
        assert_eq!(ends(&linked), [(1, 400), (401, 1_000), (1_001, 2_000), (2_001, 2_500), (2_501, 3_000)]);
        assert_eq!(state.lacking(&linked), None);
    }

    #[test]
    fn refused_intents_take_little_room() {
        let mut head = Head::beginning(SiteId(BEGINNING));
        let refuse = |_| {
            let outcome = Some(Outcome::Rejected(Reason::NotFounded {}));
            let record =
                AuditRecord::after(&head, Millis(1), AuditKind::Intent, BEGINNING, outcome, vec![1; 8_192]);
            head = record.head();
            record
        };
        let records = Vec::from_iter((0..RECORDS).map(refuse));
        let written = write_all(&recent(&records), &mut Vec::new());
        let kept: usize = written[0].records().iter().map(|record| record.body.len()).sum();
        assert_eq!((written.len(), kept), (1, REFUSED_BYTES));
    }
}
