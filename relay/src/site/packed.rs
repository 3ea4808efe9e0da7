//! A verified site as the relay holds it. The sites of a fleet share its entries and its people, which grow with the
//! fleet's history.

use std::sync::Arc;

use qb_model::Millis;
use qb_model::charter::Charter;
use qb_model::trust::{TrustEntry, TrustState};

use super::trust::{Roster, VerifiedSite};
use crate::store::{SharedEntries, SharedPeople, Snapshot, Source};

/// What a snapshot holds: the trust without log and people, the roster, and the site's time at its newest trust entry.
pub(crate) type State = (TrustState, Roster, Millis);

/// Charter, trust and roster of a site, all verified.
pub(crate) struct PackedSite {
    pub(crate) charter: Charter,
    /// The present trust. **Its log has only the site's own entries**, which is enough to verify signatures and to find an
    /// intent. Whatever needs the length, an earlier head or an earlier state must [`unpack`](Self::unpack) first.
    pub(crate) trust: TrustState,
    pub(crate) roster: Roster,
    log_time: Millis,
    shared: SharedEntries,
    /// Keeps the people in `trust` where other sites find them.
    people: Option<Arc<SharedPeople>>,
}

impl From<VerifiedSite> for PackedSite {
    fn from(site: VerifiedSite) -> Self {
        let (log, log_time) = (SharedEntries::split(site.trust.log()), site.log_time());
        let people = site.trust.fleet().and_then(|fleet| fleet.people.as_ref()).map(SharedPeople::of);
        Self::assemble(site.charter, (site.trust, site.roster, log_time), log, people)
    }
}

impl PackedSite {
    fn assemble(
        charter: Charter,
        (trust, roster, log_time): State,
        (own, shared): (Vec<TrustEntry>, SharedEntries),
        people: Option<Arc<SharedPeople>>,
    ) -> Self {
        let trust = trust.with_log(own).with_people(people.as_deref().map(SharedPeople::copy));
        Self { charter, trust, roster, log_time, shared, people }
    }

    /// Packs a site, and makes its snapshot.
    pub(crate) fn with_snapshot(site: VerifiedSite) -> (Self, Snapshot) {
        let packed = Self::from(site);
        let log = packed.shared.log_digest(packed.trust.log());
        let source = Source { site: packed.trust.site(), log, roster: packed.roster.last() };
        let trust = packed.trust.clone().with_log(Vec::new()).with_people(None);
        let state: State = (trust, packed.roster.clone(), packed.log_time);
        let snapshot = Snapshot::new(source, &state, packed.people.clone());
        (packed, snapshot)
    }

    /// The site of a snapshot. Only its charter is verified; none if that fails, or if it is another site's.
    pub(crate) fn restore(
        charter: &[u8],
        state: State,
        log: (Vec<TrustEntry>, SharedEntries),
        people: Option<Arc<SharedPeople>>,
    ) -> Option<Self> {
        let charter = Charter::verify(charter).ok().filter(|charter| charter.site_id() == state.0.site())?;
        Some(Self::assemble(charter, state, log, people))
    }

    /// The site with its whole trust log. This copies every entry.
    pub(crate) fn unpack(&self) -> VerifiedSite {
        let trust = self.trust.clone().with_log(self.whole_log());
        VerifiedSite { charter: self.charter.clone(), trust, roster: self.roster.clone() }
    }

    /// A copy of the trust log, with the fleet's entries.
    pub(crate) fn whole_log(&self) -> Vec<TrustEntry> {
        self.shared.merge(self.trust.site(), self.trust.log())
    }

    /// The number of entries in the history of the trust log, also of dropped ones.
    pub(crate) fn trust_length(&self) -> usize {
        let own: u64 = self.trust.log().iter().map(TrustEntry::span).sum();
        usize::try_from(own).unwrap_or(usize::MAX).saturating_add(self.shared.count())
    }

    /// The site's time at the newest entry of the trust log.
    pub(crate) fn log_time(&self) -> Millis {
        self.log_time
    }
}
