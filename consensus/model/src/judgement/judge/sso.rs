//! Signers that are no admins: people who logged in by single sign-on, and the machines that renew the provider's keys.

use std::collections::BTreeMap;

use crate::basics::ids::{Digest, Millis, PublicKey};
use crate::judgement::trust::{Signatory, TrustState};
use crate::orders::action::{Action, KeyClass, Role};
use crate::orders::intent::Intent;
use crate::orders::sso::Credential;
use crate::signing::dsse::Purpose;
use crate::signing::envelope::{Envelope, EnvelopeSignature};
use crate::signing::key::{KeyId, KeyKind, verify_kind};

/// The person with a role who made this signature of the document with this digest.
pub(super) fn person(
    trust: &TrustState,
    digest: &Digest,
    line: &EnvelopeSignature,
    at: Millis,
) -> Option<Signatory> {
    trust.sso()?;
    trust.sso_person(&Credential::of_line(digest, line)?, at).ok()?.signatory()
}

/// The machines that signed an `sso.keys` or `sso.rotate` in their own name, if they are enough. Their signatures count for nothing else,
/// so fewer of them cannot even have an intent recorded as rejected.
pub(super) fn machines(
    envelope: &Envelope,
    trust: &TrustState,
) -> Option<BTreeMap<PublicKey, (Signatory, EnvelopeSignature)>> {
    let sso = trust.sso().filter(|_| envelope.purpose() == Purpose::Intent)?;
    let by_machine = |line: &EnvelopeSignature| {
        let KeyId { kind, key } = line.keyid.parse().ok()?;
        let is_valid = kind == KeyKind::Ed25519
            && sso.is_machine(&key)
            && verify_kind(kind, Purpose::Intent, envelope.payload(), &key, &line.sig);
        is_valid.then(|| (key, line.clone()))
    };
    let lines = BTreeMap::from_iter(envelope.signatures().iter().filter_map(by_machine));
    let quorum = sso.quorum();
    #[cfg(mutant)]
    let quorum = if crate::mutant::planted("sso-one-machine") { 1 } else { quorum };
    if lines.len() < quorum {
        return None;
    }
    let intent = Intent::parse(envelope.payload()).ok()?;
    if !trust.is_sso_machines(&intent.by)
        || !matches!(intent.action, Action::SsoKeys { .. } | Action::SsoRotate { .. })
    {
        return None;
    }
    let signer =
        |key| Signatory { key, class: KeyClass::Automation, admin: intent.by.clone(), role: Role::Viewer };
    Some(lines.into_iter().map(|(key, line)| (key, (signer(key), line))).collect())
}
