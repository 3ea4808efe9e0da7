//! The owners and changes of the newest trust log that this node accepted, as a digest. A compacted log must lead through them.
//! Also at which audit record that log ended: a head does not fix when a rotation came, and a later one would revive old keys.
//!
//! This is a file beside the floor, since executors of earlier releases refuse a floor with more fields.

use std::io;

use qb_drivers::RelPath;
use qb_model::ids::Digest;
use qb_model::trust::{TrustEntry, TrustState, reaches};
use serde::{Deserialize, Serialize};

use super::errors::FloorError;
use crate::host::dir::Dir;

/// Bytes of the file: two digests and a number.
const FILE_BYTES: u64 = 1024;

#[derive(Debug, Serialize, Deserialize)]
struct Stored {
    trust_head: Digest,
    owners: Digest,
    /// The audit index of the log's last entry.
    index: u64,
}

impl Stored {
    /// Whether a log that ends with `head` says that the stored head came later than it did.
    fn is_delayed_in(&self, log: &[TrustEntry], head: Digest) -> bool {
        let heads = log.iter().skip(1).map(|next| next.parent).chain([head]);
        let reaching = log.iter().zip(heads).find(|(_, head)| reaches(head, &self.trust_head));
        reaching.is_some_and(|(entry, _)| entry.index > self.index)
    }
}

/// Checks a verified log against the stored owners, and stores its own.
pub(super) fn follow(root: &Dir, path: &RelPath, trust: &TrustState) -> Result<(), FloorError> {
    let (head, log) = (trust.head(), trust.log());
    let failed = |verb| move |e: io::Error| FloorError::OwnersFile(verb, e);
    let bytes = root.read(path, FILE_BYTES).map_err(failed("read"))?;
    let stored = bytes.map(|bytes| serde_json::from_slice::<Stored>(&bytes)).transpose();
    let stored = stored.map_err(io::Error::other).map_err(failed("parsed"))?;
    if stored.as_ref().is_some_and(|stored| stored.is_delayed_in(log, head)) {
        return Err(FloorError::DelayedRotation);
    }
    if stored.as_ref().is_some_and(|stored| stored.trust_head == head) {
        return Ok(());
    }
    if stored.is_some_and(|old| !trust.had_owners(&old.trust_head, || old.owners)) {
        return Err(FloorError::OtherOwners);
    }
    let owners = trust.owners_digest();
    let next = Stored { trust_head: head, owners, index: log.last().map_or(0, |last| last.index) };
    let bytes = serde_json::to_vec(&next).map_err(io::Error::other).map_err(failed("written"))?;
    root.write(path, &bytes, 0o600).map_err(failed("written"))
}

#[cfg(test)]
mod tests {
    use qb_model::action::{Action, KeyClass, NewKey, RevokeReason};
    use qb_model::charter::{Charter, CharterBody, Founder};
    use qb_model::dsse::{SecretKey, Signer as _};
    use qb_model::intent::{Anchor, Expect, Intent};
    use qb_model::sso::example;
    use qb_model::trust::retrace;
    use qb_model::{Millis, Nonce16};

    use super::*;

    const NOW: Millis = Millis(1_750_000_000_000);
    const OWNERS: [&str; 2] = ["mallory", "olga"];
    const MALLORY: u8 = 0;
    const OLGA: u8 = 1;

    fn key(owner: u8) -> SecretKey {
        SecretKey::from_bytes(&[owner + 1; 32])
    }

    fn founded() -> TrustState {
        let founder = |owner: u8| Founder {
            admin: OWNERS[usize::from(owner)].parse().unwrap(),
            name: "An owner".into(),
            keys: vec![NewKey { key: key(owner).public_key(), class: KeyClass::Cli, expires_ms: None }],
        };
        let body = CharterBody {
            v: 1,
            name: "lyon".parse().unwrap(),
            nonce: Nonce16([1; 16]),
            founders: vec![founder(MALLORY), founder(OLGA)],
            recovery: None,
            relays: Vec::new(),
            issued_ms: NOW,
        };
        TrustState::from_charter(
            &Charter::verify(&body.sign(&[&key(MALLORY), &key(OLGA)]).to_bytes()).unwrap(),
        )
    }

    /// The trust after an owner's order at this audit index.
    fn after(trust: &TrustState, index: u64, owner: u8, action: Action) -> TrustState {
        let intent = Intent {
            v: 1,
            site: trust.site(),
            id: "01JD0000000000000000000000".parse().unwrap(),
            by: OWNERS[usize::from(owner)].parse().unwrap(),
            issued_ms: NOW,
            expires_ms: NOW.plus(60_000),
            anchor: Anchor { index: 1, hash: Digest([1; 32]) },
            after: None,
            expect: vec![Expect::Trust { hash: trust.head() }],
            action,
            note: None,
        };
        let (digest, envelope) = (intent.digest(), intent.sign(&[&key(owner)]).unwrap().to_bytes());
        let mut next = trust.clone();
        retrace(&mut next, &TrustEntry { parent: trust.head(), digest, index, log_time: NOW, envelope })
            .unwrap();
        next
    }

    /// What an executor says to `shown` after it has accepted `seen`.
    fn shown_after(seen: &TrustState, shown: &TrustState) -> Result<(), FloorError> {
        let temp = tempfile::tempdir().unwrap();
        let (root, path) = (Dir::open(temp.path()).unwrap(), "owners.json".parse().unwrap());
        follow(&root, &path, seen).unwrap();
        follow(&root, &path, shown)
    }

    #[test]
    fn a_removed_owner_cannot_compact_their_removal_away() {
        let removal =
            Action::AdminRemove { admin: "mallory".parse().unwrap(), reason: RevokeReason::Retired };
        let seen = after(&founded(), 2, OLGA, removal);
        let (mut hidden, entry) = (founded(), &seen.log()[0]);
        let envelope = format!("dropped change {} provider ", entry.digest).into_bytes();
        retrace(&mut hidden, &TrustEntry { envelope, ..*entry }).unwrap();
        let compacted = |trust: &TrustState, by| {
            after(trust, 3, by, Action::TrustCompact { summary: trust.summary_digest() })
        };
        assert!(matches!(shown_after(&seen, &compacted(&hidden, MALLORY)), Err(FloorError::OtherOwners)));
        shown_after(&seen, &compacted(&seen, OLGA)).unwrap();
    }

    #[test]
    fn a_rotation_cannot_be_moved_behind_an_order_that_old_keys_signed() {
        let issuer = "https://login.example";
        let order = qb_model::action::descriptions().into_iter().find(|order| order.class.name == "sso.set");
        let set = after(&founded(), 2, OLGA, serde_json::from_value(order.unwrap().example).unwrap());
        let rotated = |trust: &TrustState, index, seed| {
            after(
                trust,
                index,
                OLGA,
                Action::SsoRotate { issuer: issuer.into(), keys: vec![example::key(seed)] },
            )
        };
        let (seen, delayed) = (rotated(&set, 3, 2), rotated(&set, 900, 2));
        assert_eq!(seen.head(), delayed.head());
        for shown in [rotated(&delayed, 901, 3), delayed] {
            assert!(matches!(shown_after(&seen, &shown), Err(FloorError::DelayedRotation)));
        }
        shown_after(&seen, &rotated(&seen, 901, 3)).unwrap();
    }
}
