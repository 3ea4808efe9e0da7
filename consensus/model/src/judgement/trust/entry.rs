//! The entries of a trust log, their heads, and the placeholders that stand for dropped entries.
//!
//! A *change* moves the head by a hash. A *rotation* (`sso.rotate`) keeps the first 24 bytes of the head and counts up its
//! last four. So a placeholder for rotations cannot hide a change, and an earlier head can still be told from a later one.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::people::short::{self, ShortEntry};
use super::state::Members;
use crate::basics::ids::{Digest, Millis, Name, PublicKey};
use crate::basics::json;
use crate::orders::action::{Action, NewKey};
use crate::orders::intent::Intent;
use crate::signing::dsse::Purpose;
use crate::signing::envelope::Envelope;

/// Separates the trust log's hashes from all others.
const DOMAIN: &[u8] = b"qb/trust/1\0";
/// Bytes at the start of a head that rotations keep.
const KEPT: usize = 24;
// Wording is fixed: placeholders are stored.
const ROTATIONS: &str = "dropped rotations ";
// Wording is fixed: placeholders are stored.
const CHANGE: &str = "dropped change ";
/// The subject of the changes that set or remove the identity provider.
pub(super) const SIGN_ON: &str = "sign-on";
/// The subject of `sso.keys`.
pub(super) const PROVIDER_KEYS: &str = "provider";

/// One applied action on trust, or a placeholder for dropped ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustEntry {
    /// The head before it: the site's digest for the first.
    pub parent: Digest,
    /// The intent, the `trust-recover`, or the fleet's people entry. Zeros for dropped rotations.
    pub digest: Digest,
    /// Its record in the audit chain; for dropped rotations, that of the first.
    pub index: u64,
    /// Log time when it was applied.
    pub log_time: Millis,
    /// Its envelope, with the signatures that verified; or the text of a placeholder.
    #[serde(with = "serde_bytes")]
    pub envelope: Vec<u8>,
}

impl TrustEntry {
    /// The head after it.
    pub fn head(&self) -> Digest {
        self.head_of(Envelope::skim(&self.envelope).as_ref())
    }

    /// [`Self::head`] for a caller that has read its envelope, if it has one.
    pub(crate) fn head_of(&self, envelope: Option<&Envelope>) -> Digest {
        match self.dropped_rotations().or_else(|| envelope.is_some_and(is_rotation).then_some(1)) {
            Some(count) => rotated(&self.parent, count),
            None => next_trust_head(&self.parent, &self.digest, self.index, self.log_time),
        }
    }

    /// Whether it stands for dropped entries.
    pub fn is_placeholder(&self) -> bool {
        self.dropped_rotations().is_some() || self.is_dropped_change() || self.is_short()
    }

    /// Whether it is the short form of a fleet's change of people, which is a kind of placeholder.
    pub fn is_short(&self) -> bool {
        self.envelope.starts_with(short::PREFIX.as_bytes())
    }

    /// For how many entries of the site's history it stands.
    pub fn span(&self) -> u64 {
        self.dropped_rotations().map_or(1, u64::from)
    }

    /// Its intent; none for other documents and placeholders. Neither signatures nor bounds are checked.
    pub(crate) fn intent(&self) -> Option<Intent> {
        intent_in(&Envelope::skim(&self.envelope)?)
    }

    /// What [`Self::intent`] orders.
    pub(super) fn action(&self) -> Option<Action> {
        Some(self.intent()?.action)
    }

    /// The value of `digest` for a placeholder with this text; none for other texts.
    pub(crate) fn placeholder_digest(text: &str) -> Option<Digest> {
        if text.starts_with(ROTATIONS) {
            return Some(Digest([0; 32]));
        }
        if let Some(short) = ShortEntry::parse(text.as_bytes()) {
            return Some(short.digest);
        }
        text.strip_prefix(CHANGE)?.split(' ').next()?.parse().ok()
    }

    /// The number of rotations that it stands for, if it is their placeholder.
    pub(super) fn dropped_rotations(&self) -> Option<u32> {
        let count = self.envelope.strip_prefix(ROTATIONS.as_bytes())?;
        std::str::from_utf8(count).ok()?.parse().ok().filter(|count| *count > 0)
    }

    /// The placeholder for the rotations between two heads.
    pub(super) fn for_rotations(parent: Digest, head: &Digest, index: u64, log_time: Millis) -> Self {
        let envelope = format!("{ROTATIONS}{}", rotations(head).saturating_sub(rotations(&parent)));
        Self { parent, digest: Digest([0; 32]), index, log_time, envelope: envelope.into_bytes() }
    }

    pub(super) fn is_dropped_change(&self) -> bool {
        self.envelope.starts_with(CHANGE.as_bytes())
    }

    /// What a change is about, as its placeholder says it. None for the kinds that are never dropped. These words are stored.
    pub(super) fn subject(&self) -> Option<String> {
        if let Some(rest) = self.envelope.strip_prefix(CHANGE.as_bytes()) {
            return Some(
                std::str::from_utf8(rest)
                    .unwrap_or_default()
                    .split(' ')
                    .nth(1)
                    .unwrap_or_default()
                    .to_owned(),
            );
        }
        Some(match &self.action()? {
            Action::AdminAdd { admin, .. }
            | Action::AdminRemove { admin, .. }
            | Action::AdminRole { admin, .. } => {
                format!("admin:{admin}")
            }
            Action::KeyAdd { admin, key: NewKey { key, .. } } | Action::KeyRevoke { admin, key, .. } => {
                format!("key:{admin}:{key}")
            }
            Action::SsoRevoke { person, .. } => format!("logins:{person}"),
            Action::SsoKeys { .. } => PROVIDER_KEYS.to_owned(),
            Action::SsoSet { .. } | Action::SsoRemove { .. } => SIGN_ON.to_owned(),
            Action::PublisherAdd { key, .. } | Action::PublisherRemove { key } => format!("publisher:{key}"),
            Action::TrustCompact { .. } => "compaction".to_owned(),
            _ => return None,
        })
    }

    /// Takes away every right that this dropped change can have ended, so that a placeholder prolongs none.
    pub(super) fn end_rights(&self, members: &mut Members) {
        let subject = self.subject().unwrap_or_default();
        let mut words = subject.splitn(3, ':');
        match (words.next(), words.next().and_then(|name| name.parse::<Name>().ok()), words.next()) {
            (Some("admin"), Some(admin), _) => drop(members.admins.remove(&admin)),
            (Some("key"), Some(admin), Some(key)) => {
                if let Some(admin) = members.admins.get_mut(&admin) {
                    admin.keys.retain(|held, _| held.to_string() != key);
                }
            }
            (Some("logins"), Some(person), _) => members.sso_revoke(&person, &[], self.log_time),
            (Some(PROVIDER_KEYS), ..) => members.forget_sso_keys(),
            (Some(SIGN_ON), ..) => members.sso = None,
            (Some("publisher"), ..) => {
                members.publishers.retain(|key, _| subject != format!("publisher:{key}"));
            }
            _ => {}
        }
    }

    /// The placeholder for this change. It carries a piece of the summary that `trust.compact` signs.
    pub(super) fn as_dropped(&self, piece: &[u8]) -> Self {
        let subject = self.subject().unwrap_or_default();
        let envelope = format!("{CHANGE}{} {subject} {}", self.digest, STANDARD.encode(piece)).into_bytes();
        Self { envelope, ..*self }
    }

    /// The piece of the summary in a placeholder for a change; empty for other entries.
    pub(super) fn piece(&self) -> Vec<u8> {
        let last =
            self.envelope.strip_prefix(CHANGE.as_bytes()).and_then(|rest| rest.rsplit(|c| *c == b' ').next());
        last.and_then(|text| STANDARD.decode(text).ok()).unwrap_or_default()
    }
}

/// The keys that an envelope's signatures name.
pub(crate) fn signing_keys(envelope: &[u8]) -> Vec<PublicKey> {
    let Ok(envelope) = Envelope::parse(envelope) else { return Vec::new() };
    envelope.key_ids().map(|id| id.key).collect()
}

fn intent_in(envelope: &Envelope) -> Option<Intent> {
    (envelope.purpose() == Purpose::Intent).then(|| json::from_slice(envelope.payload()).ok())?
}

fn is_rotation(envelope: &Envelope) -> bool {
    // This spares most entries the parser. JSON can spell the order's name differently only with an escape.
    let may_be = |text: &str| text.contains("sso.rotate") || text.contains('\\');
    std::str::from_utf8(envelope.payload()).is_ok_and(may_be)
        && intent_in(envelope).is_some_and(|intent| matches!(intent.action, Action::SsoRotate { .. }))
}

/// SHA-256 of the domain, parent, digest, index and log time; numbers as 8 bytes, big endian.
pub fn next_trust_head(parent: &Digest, digest: &Digest, index: u64, log_time: Millis) -> Digest {
    let mut hash = Sha256::new();
    hash.update(DOMAIN);
    hash.update(parent.0);
    hash.update(digest.0);
    hash.update(index.to_be_bytes());
    hash.update(log_time.0.to_be_bytes());
    Digest(hash.finalize().into())
}

/// The number of rotations since the last change, as a head shows it.
pub(super) fn rotations(head: &Digest) -> u32 {
    match head.0 {
        [.., 0, 0, 0, 0, a, b, c, d] => u32::from_be_bytes([a, b, c, d]),
        _ => 0,
    }
}

/// The head after `count` more rotations.
pub(super) fn rotated(head: &Digest, count: u32) -> Digest {
    let mut next = *head;
    next.0[KEPT..].copy_from_slice(&u64::from(rotations(head).saturating_add(count)).to_be_bytes());
    next
}

/// Whether `later` is the head `earlier`, or follows from it by rotations alone.
pub fn reaches(later: &Digest, earlier: &Digest) -> bool {
    later == earlier || (later.0[..KEPT] == earlier.0[..KEPT] && rotations(earlier) < rotations(later))
}

/// Whether a log has or had this head. Nothing is verified.
pub fn has_head(log: &[TrustEntry], head: &Digest) -> bool {
    log.iter().any(|entry| reaches(&entry.parent, head))
        || log.last().is_some_and(|last| reaches(&last.head(), head))
}
