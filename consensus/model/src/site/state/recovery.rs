//! Recovery keys replace the owners.

use super::SiteState;
use super::apply::{Applied, StateEvent};
use crate::basics::ids::{Digest, Generation, Millis, Name};
use crate::judgement::chain::AuditKind;
use crate::judgement::trust::{RecoverError, Recovered, TrustEntry};
use crate::orders::document::{DocumentError, TrustRecover};
use crate::orders::outcome::Outcome;
use crate::signing::envelope::Envelope;

impl SiteState {
    /// Judges a `trust-recover` as it would be applied now; none if it was applied before.
    ///
    /// # Errors
    /// Recovery keys do not order this. The refusal is not recorded.
    pub fn judge_recovery(&self, envelope: &[u8]) -> Result<Option<Recovered>, RecoverError> {
        let parsed = Envelope::parse(envelope).map_err(DocumentError::from)?;
        if self.trust.log().iter().any(|entry| entry.digest == parsed.digest()) {
            return Ok(None);
        }
        let at = self.recovery_time(TrustRecover::read(&parsed)?.issued_ms);
        let recovered = Recovered::verify(&self.trust, envelope, at)?;
        let mut trust = self.trust.clone();
        trust.recover(&recovered, self.chained + 1, at, &|key| self.used_elsewhere(key))?;
        Ok(Some(recovered))
    }

    /// The site's time from which the new owners count. A thief of an owner's key may have set the clock so that no intent
    /// is valid any more: the recovery corrects it then.
    fn recovery_time(&self, issued: Millis) -> Millis {
        if self.issued_floor > issued { issued.min(self.log_time) } else { self.log_time }
    }

    pub(super) fn apply_recovery(&mut self, envelope: &[u8], events: &mut Vec<StateEvent>) -> Applied {
        let recovered = match self.judge_recovery(envelope) {
            Err(why) => return Applied::Unsigned(why.to_string()),
            Ok(None) => return self.recovered_before(envelope),
            Ok(Some(recovered)) => recovered,
        };
        if let Err(why) = self.replace_owners(&recovered, events) {
            return Applied::Ignored(why);
        }
        let outcome = Outcome::Accepted { generation: Generation(self.trust.length()) };
        let (digest, body) = (recovered.digest(), recovered.envelope().to_vec());
        let index = self.chain_up(AuditKind::Recovery, digest, Some(outcome.clone()), body);
        Applied::Intent { digest, outcome, index }
    }

    fn recovered_before(&self, envelope: &[u8]) -> Applied {
        let digest = Envelope::parse(envelope).map(|e| e.digest()).unwrap_or(Digest([0; 32]));
        let at = self.trust.log().iter().position(|entry| entry.digest == digest).unwrap_or_default();
        let index = self.trust.log().get(at).map_or(0, |entry| entry.index);
        let before: u64 = self.trust.log().iter().take(at).map(TrustEntry::span).sum();
        let first = Box::new(Outcome::Accepted { generation: Generation(before + 1) });
        Applied::Intent { digest, outcome: Outcome::Duplicate { first, index }, index }
    }

    fn replace_owners(&mut self, recovered: &Recovered, events: &mut Vec<StateEvent>) -> Result<(), String> {
        self.void_owners_intents(events);
        let at = self.recovery_time(recovered.body().issued_ms);
        let mut trust = self.trust.clone();
        let gone = trust
            .recover(recovered, self.chained + 1, at, &|key| self.used_elsewhere(key))
            .map_err(|reason| reason.to_string())?;
        self.trust = trust;
        if at < self.log_time {
            self.set_time(at);
        }
        for (admin, keys) in &gone {
            self.hold(admin, keys);
        }
        let owners: Vec<&str> = recovered.body().owners.iter().map(|o| Name::as_str(&o.admin)).collect();
        let text = format!("recovery keys replaced the owners: {} now", owners.join(", "));
        events.push(self.event("alert", "trust", text));
        Ok(())
    }
}
