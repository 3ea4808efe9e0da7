//! What a machine signs with its node key: the intent `sso.keys` or `sso.rotate` that it would have written itself, and nothing else.

use qb_model::action::{Action, SsoKey};
use qb_model::intent::{Anchor, Expect, Intent};
use qb_model::{Digest, IntentId, Millis, NodeId, SiteId, sso};

/// How long an update is valid, in milliseconds. A machine that holds one back can bring old keys back for no longer.
const LIFE_MS: u64 = 5 * 60_000;
/// How far the time of an update may be from the signer's clock, in milliseconds.
const SKEW_MS: u64 = 2 * 60_000;

/// What a machine knows by its own copy of the site and its own clock.
#[derive(Debug, Clone, Copy)]
pub(super) struct Known<'a> {
    pub(super) me: NodeId,
    pub(super) site: SiteId,
    /// The head of the trust log.
    pub(super) trust: Digest,
    pub(super) issuer: &'a str,
    /// The machines that the owners named.
    pub(super) machines: &'a [NodeId],
    pub(super) now: Millis,
    /// Whether the update is an `sso.rotate`, which the trust log drops later.
    pub(super) is_rotation: bool,
}

/// Why a machine does not sign. The text follows the machine's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Objection {
    #[error("it or the sender is not among the machines that fetch the keys: see `qb sso show`")]
    NotNamed,
    #[error("the request is not an update of this provider's keys by this site's machines: check the sender")]
    OtherIntent,
    #[error("it has another head of the trust log: wait until both machines have caught up")]
    OtherTrust,
    #[error("its clock differs from the sender's by more than two minutes: set both clocks")]
    OtherTime,
    #[error("it received other keys from the provider: check DNS and proxies of both machines")]
    OtherKeys,
}

impl Known<'_> {
    /// The update to these keys, not signed yet.
    pub(super) fn update(&self, id: IntentId, anchor: Anchor, keys: Vec<SsoKey>) -> Result<Intent, String> {
        let issuer = self.issuer.to_owned();
        Ok(Intent {
            v: 1,
            site: self.site,
            id,
            by: sso::MACHINES.parse().map_err(|e| format!("{e}"))?,
            issued_ms: self.now,
            expires_ms: self.now.plus(LIFE_MS),
            anchor,
            after: None,
            expect: vec![Expect::Trust { hash: self.trust }],
            action: if self.is_rotation {
                Action::SsoRotate { issuer, keys }
            } else {
                Action::SsoKeys { issuer, keys }
            },
            note: None,
        })
    }

    /// Whether to sign an intent that `from` sent. `fetched` is what this machine got from the provider since then; with
    /// `None` all else is checked, so that a useless request causes no fetch.
    ///
    /// The id and the anchor are the sender's choice: the first is a label, and the site judges the second.
    pub(super) fn check(
        &self,
        from: NodeId,
        intent: &Intent,
        fetched: Option<&[SsoKey]>,
    ) -> Result<(), Objection> {
        if !self.machines.contains(&from) || !self.machines.contains(&self.me) {
            return Err(Objection::NotNamed);
        }
        let (Action::SsoKeys { keys, .. } | Action::SsoRotate { keys, .. }, [Expect::Trust { hash }]) =
            (&intent.action, intent.expect.as_slice())
        else {
            return Err(Objection::OtherIntent);
        };
        let is_rotation = matches!(intent.action, Action::SsoRotate { .. });
        let as_sender = Self { trust: *hash, now: intent.issued_ms, is_rotation, ..*self };
        let own = as_sender.update(intent.id.clone(), intent.anchor, keys.clone());
        if keys.is_empty() || own.as_ref() != Ok(intent) {
            Err(Objection::OtherIntent)
        } else if *hash != self.trust {
            Err(Objection::OtherTrust)
        } else if self.now.0.abs_diff(intent.issued_ms.0) > SKEW_MS {
            Err(Objection::OtherTime)
        } else if fetched.is_some_and(|fetched| fetched != keys) {
            Err(Objection::OtherKeys)
        } else {
            Ok(())
        }
    }
}

/// A ULID of a time and ten random bytes.
pub(super) fn intent_id(now: Millis, random: [u8; 10]) -> Result<IntentId, String> {
    const DIGITS: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";
    let bits = random.iter().fold(u128::from(now.0), |bits, byte| (bits << 8) | u128::from(*byte));
    let text: String =
        (0..26).rev().map(|at| char::from(DIGITS[((bits >> (5 * at)) & 31) as usize])).collect();
    text.parse().map_err(|e| format!("{e}"))
}

#[cfg(test)]
mod tests {
    use qb_model::action::SsoAlgorithm;

    use super::Objection::{NotNamed, OtherIntent, OtherKeys, OtherTime, OtherTrust};
    use super::*;

    const MACHINES: [NodeId; 3] = [NodeId([1; 32]), NodeId([2; 32]), NodeId([3; 32])];
    const NOW: u64 = 1_800_000_000_000;
    const KNOWN: Known<'static> = Known {
        me: MACHINES[0],
        site: SiteId(Digest([4; 32])),
        trust: Digest([5; 32]),
        issuer: "https://id.example.com",
        machines: &MACHINES,
        now: Millis(NOW),
        is_rotation: true,
    };

    fn keys(all: &[(&str, &str)]) -> Vec<SsoKey> {
        let key = |&(id, key): &(&str, &str)| SsoKey {
            id: id.into(),
            algorithm: SsoAlgorithm::Rs256,
            key: key.into(),
        };
        all.iter().map(key).collect()
    }

    fn update(sender: Known<'_>, keys: Vec<SsoKey>) -> Intent {
        let id = intent_id(sender.now, [7; 10]).expect("an id");
        sender.update(id, Anchor { index: 9, hash: Digest([6; 32]) }, keys).expect("an intent")
    }

    #[test]
    fn a_machine_signs_only_what_it_would_have_written() {
        let fetched = keys(&[("a", "A"), ("b", "B")]);
        let of = |sender| update(sender, fetched.clone());
        let changed = |change: fn(&mut Intent)| {
            let mut intent = of(KNOWN);
            change(&mut intent);
            intent
        };
        for (case, intent, expected) in [
            ("the same", of(KNOWN), Ok(())),
            ("below feature level 4", of(Known { is_rotation: false, ..KNOWN }), Ok(())),
            ("a slow clock", of(Known { now: Millis(NOW - SKEW_MS), ..KNOWN }), Ok(())),
            ("old", of(Known { now: Millis(NOW - SKEW_MS - 1), ..KNOWN }), Err(OtherTime)),
            ("for later", of(Known { now: Millis(NOW + SKEW_MS + 1), ..KNOWN }), Err(OtherTime)),
            ("another site", of(Known { site: SiteId(Digest([0; 32])), ..KNOWN }), Err(OtherIntent)),
            ("another issuer", of(Known { issuer: "https://evil.example.com", ..KNOWN }), Err(OtherIntent)),
            ("another trust log", of(Known { trust: Digest([0; 32]), ..KNOWN }), Err(OtherTrust)),
            ("a key more", update(KNOWN, keys(&[("a", "A"), ("b", "B"), ("c", "C")])), Err(OtherKeys)),
            ("a key less", update(KNOWN, keys(&[("a", "A")])), Err(OtherKeys)),
            ("a key swapped", update(KNOWN, keys(&[("a", "A"), ("b", "X")])), Err(OtherKeys)),
            ("no keys", update(KNOWN, Vec::new()), Err(OtherIntent)),
            ("a long life", changed(|i| i.expires_ms = i.expires_ms.plus(1)), Err(OtherIntent)),
            ("another author", changed(|i| i.by = "mira".parse().expect("a name")), Err(OtherIntent)),
            ("a note", changed(|i| i.note = Some("fleet order 1, step 1".into())), Err(OtherIntent)),
            ("after another", changed(|i| i.after = Some(vec![Digest([0; 32])])), Err(OtherIntent)),
            ("no trust head", changed(|i| i.expect.clear()), Err(OtherIntent)),
            (
                "a removal",
                changed(|i| i.action = Action::SsoRemove { issuer: KNOWN.issuer.into() }),
                Err(OtherIntent),
            ),
        ] {
            assert_eq!(KNOWN.check(MACHINES[1], &intent, Some(&fetched)), expected, "{case}");
        }
    }

    #[test]
    fn only_named_machines_ask_and_sign() {
        let (intent, stranger) = (update(KNOWN, keys(&[("a", "A")])), NodeId([9; 32]));
        assert_eq!(KNOWN.check(MACHINES[2], &intent, None), Ok(()));
        assert_eq!(KNOWN.check(stranger, &intent, None), Err(NotNamed));
        assert_eq!(Known { me: stranger, ..KNOWN }.check(MACHINES[2], &intent, None), Err(NotNamed));
    }
}
