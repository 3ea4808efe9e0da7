//! The order of deliveries. Revocations go first, one at a time, so that nothing else that waited can use the rights that
//! they take away.

use std::collections::{BTreeMap, BTreeSet};

use qb_model::action::{Action, RevokeReason, Role};
use qb_model::envelope::Envelope;
use qb_model::fields::ObjectId;
use qb_model::intent::Intent;
use qb_model::judge::verify_authority;
use qb_model::trust::{TrustState, revocation};
use qb_model::{Digest, Millis, Name, PublicKey};

/// An admin, or one of their keys.
type Signer<'a> = (&'a Name, Option<PublicKey>);

/// What the order of deliveries depends on.
#[derive(Debug)]
pub(super) struct Waiting {
    digest: Digest,
    by: Name,
    /// The keys that its signatures name.
    keys: Vec<PublicKey>,
    /// Its action, if that takes rights away.
    revocation: Option<Action>,
    /// The grant, token or nodes that it adds or revokes.
    objects: Vec<String>,
    /// Whether it is a revocation with all the signatures that it needs.
    is_complete: bool,
    /// Whether the site has applied, refused or postponed it. Only what it revokes still waits for it then.
    pub(super) is_answered: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// Withdraws a revocation that waits.
    Withdrawal,
    /// An owner revokes an admin, a role, a key, or logins by single sign-on.
    ByOwner,
    /// Another admin revokes one of their own keys.
    OwnKey,
    /// Any other revocation.
    Revocation,
    Ordinary,
}

impl Waiting {
    /// None if the bytes are not an intent.
    pub(super) fn read(bytes: &[u8], trust: &TrustState, now: Millis) -> Option<Self> {
        let envelope = Envelope::parse(bytes).ok()?;
        let Intent { by, action, .. } = Intent::parse(envelope.payload()).ok()?;
        let keys = envelope.key_ids();
        let objects = match action.base() {
            Action::TokenMint { token, .. } | Action::TokenRevoke { token } => vec![token.to_string()],
            Action::NodeAuthorize { nodes } => nodes.iter().map(|named| named.node.to_string()).collect(),
            Action::NodeRevoke { node, .. } => vec![node.to_string()],
            other => Vec::from_iter(ObjectId::of(other).map(|id| id.to_string())),
        };
        let digest = envelope.digest();
        let revokes = revocation::takes_rights(&action, trust) && trust.applied_at(&digest).is_none();
        Some(Self {
            digest,
            by,
            keys: keys.map(|id| id.key).collect(),
            revocation: revokes.then(|| action.base().clone()),
            objects,
            is_complete: revokes && verify_authority(trust, bytes, now).is_ok(),
            is_answered: false,
        })
    }

    fn signers(&self) -> impl Iterator<Item = Signer<'_>> {
        self.keys.iter().copied().map(Some).chain([None]).map(|key| (&self.by, key))
    }

    /// The admin or key that it revokes.
    fn target(&self) -> Option<Signer<'_>> {
        match self.revocation.as_ref()? {
            Action::AdminRemove { admin, .. } | Action::AdminRole { admin, .. } => Some((admin, None)),
            Action::KeyRevoke { admin, key, .. } => Some((admin, Some(*key))),
            Action::SsoRevoke { person, .. } => Some((person, None)),
            _ => None,
        }
    }

    /// Whether this is an urgent revocation of an admin's key or role, with all the signatures that it needs.
    pub(super) fn revokes(&self, admin: &Name, key: PublicKey, trust: &TrustState) -> bool {
        let is_target =
            self.target().is_some_and(|(name, only)| name == admin && only.is_none_or(|only| only == key));
        is_target && self.is_complete && self.rank(trust) != Rank::Ordinary
    }

    fn rank(&self, trust: &TrustState) -> Rank {
        // People who log in by single sign-on are no admins, and revoke none.
        if self.is_complete && trust.is_sso_name(&self.by) {
            return Rank::Revocation;
        }
        let author = trust.admins().get(&self.by);
        let author = author.filter(|admin| self.keys.iter().any(|key| admin.keys.contains_key(key)));
        let (Some(action), Some(author)) = (&self.revocation, author) else { return Rank::Ordinary };
        let is_theft = matches!(
            action,
            Action::AdminRemove { reason: RevokeReason::Compromised, .. }
                | Action::KeyRevoke { reason: RevokeReason::Compromised, .. }
        );
        match self.target() {
            // Admins who step down or replace their key still want what they signed before.
            Some(target) if !is_theft && self.signers().any(|signer| signer == target) => Rank::Ordinary,
            Some(_) if author.role == Role::Owner => Rank::ByOwner,
            Some(_) => Rank::OwnKey,
            None if matches!(action, Action::SsoRemove { .. }) && author.role == Role::Owner => Rank::ByOwner,
            // It may close the link that the others need.
            None if matches!(action, Action::RelayRemove { .. }) => Rank::Ordinary,
            None => Rank::Revocation,
        }
    }

    /// Whether this withdraws a revocation of the same author that is about somebody else.
    fn withdraws(&self, revocations: &BTreeMap<Digest, &Self>) -> bool {
        let Some(Action::IntentCancel { intent }) = &self.revocation else { return false };
        revocations.get(intent).is_some_and(|other| {
            other.by == self.by && other.revocation.as_ref().and_then(revocation::subject) != Some(&self.by)
        })
    }
}

/// Sorts a queue, which has the oldest intent first, by urgency.
fn sorted<'a>(queue: &[&'a Waiting], trust: &TrustState) -> Vec<(Rank, &'a Waiting)> {
    let urgent = queue.iter().filter(|one| one.rank(trust) != Rank::Ordinary);
    let revocations: BTreeMap<Digest, &Waiting> = urgent.map(|one| (one.digest, *one)).collect();
    let revoked_objects: BTreeSet<&String> = revocations.values().flat_map(|one| &one.objects).collect();
    let mut revoked_by = BTreeMap::<Signer<'_>, Vec<Digest>>::new();
    for one in revocations.values() {
        if let Some(target) = one.target() {
            revoked_by.entry(target).or_default().push(one.digest);
        }
    }
    let mut all = Vec::new();
    for &one in queue {
        let is_revoked =
            one.signers().filter_map(|signer| revoked_by.get(&signer)).flatten().any(|by| *by != one.digest);
        let rank = match one.rank(trust) {
            _ if !is_revoked && one.withdraws(&revocations) => Rank::Withdrawal,
            // A grant that arrived after its own revocation would stay in force.
            Rank::Ordinary if one.objects.iter().any(|object| revoked_objects.contains(object)) => {
                Rank::Revocation
            }
            rank => rank,
        };
        all.push((rank, is_revoked && rank < Rank::Revocation, one));
    }
    all.sort_by_key(|(rank, is_revoked, _)| (*rank, *is_revoked));
    all.into_iter().map(|(rank, _, one)| (rank, one)).collect()
}

/// The intents of a queue that may be delivered now, in order, each with whether it is urgent. The list ends with the first
/// urgent one that the site has not answered, and leaves out what a key signed whose revocation has no receipt yet.
pub(super) fn deliverable(queue: &[&Waiting], trust: &TrustState) -> Vec<(Digest, bool)> {
    #[cfg(mutant)]
    if qb_model::mutant::planted("revocations-wait-in-line") {
        return queue.iter().map(|one| (one.digest, false)).collect();
    }
    let (mut revoked, mut next) = (BTreeSet::new(), Vec::new());
    for (rank, one) in sorted(queue, trust) {
        if one.signers().any(|signer| revoked.contains(&signer)) {
            continue;
        }
        let is_urgent = rank != Rank::Ordinary;
        next.push((one.digest, is_urgent));
        if is_urgent && !one.is_answered {
            break;
        }
        revoked.extend(one.target().filter(|_| is_urgent && one.is_complete));
    }
    next
}
