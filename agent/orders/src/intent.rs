//! The intent of an action, ready to be signed: its anchor, what it expects, and how long it is valid.

use std::collections::BTreeSet;

use qb_model::action::{Action, Role};
use qb_model::fields::{self, ObjectId};
use qb_model::intent::{Anchor, Expect, Intent, ObjectRef};
use qb_model::limits::{LIFETIME_MANY_MS, LIFETIME_MAX_MS};
use qb_model::proofs::verified::VerifiedSite;
use qb_model::trust::{TrustState, required, revocation, takes_many};
use qb_model::{Digest, Generation, Millis, Name, NodeId, SiteId};

use crate::error::{Error, ErrorKind};

/// How long an intent is valid, in milliseconds: enough for a slow network and a clock that is some minutes off.
const LIFE_MS: u64 = 15 * 60_000;

/// Who signs, and when.
#[derive(Debug, Clone)]
pub struct Author {
    /// The administrator.
    pub admin: Name,
    /// Whether they are an owner of a site that has other owners, who may have to sign too.
    pub is_one_of_several_owners: bool,
    /// The time on their computer.
    pub now: Millis,
    /// Random bytes for the intent's id.
    pub random: [u8; 16],
}

/// The verified site that an intent is built from, and how far it can be relied on.
#[derive(Debug, Clone)]
pub struct Signing<'a> {
    /// The site.
    pub site: &'a VerifiedSite,
    /// The record that the intent names. It is the site's head, unless records are missing.
    pub anchor: Anchor,
    /// The head of the trust log at that record.
    pub trust: Digest,
    /// Why records are missing that the site is known to have, as a sentence.
    pub incomplete: Option<&'a str>,
    /// Whether it was read at a relay, whose copy of an offline site can lack the last records.
    pub is_from_relay: bool,
    /// Members that got their present name after the last checkpoint.
    pub newly_named: &'a BTreeSet<NodeId>,
}

/// The object by whose generation sites of every release notice that a whole set of labels is outdated.
pub fn label_guard(action: &Action) -> Option<ObjectRef> {
    match action {
        Action::NodeLabel { node, .. } => Some(ObjectRef::Node(*node)),
        Action::ClusterLabel { cluster, .. } => Some(ObjectRef::Cluster(cluster.clone())),
        _ => None,
    }
}

/// The intent of an action at an anchor, which has the trust log `trust`. It holds only while objects have these
/// generations; a removal expects none.
///
/// # Errors
/// The action exceeds a limit of the format.
pub fn plain_intent(
    (site, anchor, trust): (SiteId, Anchor, Digest),
    action: &Action,
    generations: Vec<(ObjectRef, Generation)>,
    author: &Author,
) -> Result<Intent, Error> {
    let class = required(action);
    let generations = generations.into_iter().filter(|_| !class.removal);
    let mut expect =
        Vec::from_iter(generations.map(|(object, generation)| Expect::Generation { object, generation }));
    expect.extend(class.names_trust.then_some(Expect::Trust { hash: trust }));
    expect.sort_by_key(|one| one.object().to_string());
    let id = ulid::Ulid::from_parts(author.now.0, u128::from_le_bytes(author.random));
    let intent = Intent {
        v: 1,
        site,
        id: id.to_string().parse().map_err(Error::invalid)?,
        by: author.admin.clone(),
        issued_ms: author.now,
        expires_ms: author.now.plus(LIFE_MS),
        anchor,
        after: None,
        expect,
        action: action.clone(),
        note: None,
    };
    intent.check().map_err(Error::invalid)?;
    Ok(intent)
}

impl Signing<'_> {
    /// The intent of an action that holds only while the objects in `expect` are as they were verified.
    ///
    /// # Errors
    /// The action exceeds a limit of the format, or would leave too few owners.
    pub fn intent(&self, action: &Action, expect: &[ObjectRef], author: &Author) -> Result<Intent, Error> {
        let trust = &self.site.trust;
        let generations =
            expect.iter().filter_map(|object| Some((object.clone(), self.expected(action, object)?)));
        let place = (trust.site(), self.anchor, self.trust);
        let mut intent = plain_intent(place, action, generations.collect(), author)?;
        if author.is_one_of_several_owners {
            leave_time_for_owners(&mut intent, trust)?;
        }
        revocation::prepare(&mut intent, trust);
        // The site cannot check the anchor of a very late revocation, and only the anchor proves this node's name.
        if matches!(&intent.action, Action::NodeRevoke { node, .. } if self.newly_named.contains(node)) {
            // Without any note, it would count as that of an earlier release, and the node would get no successor.
            intent.note = Some("valid until it expires".to_owned());
        }
        Ok(intent)
    }

    /// The generation that an intent expects of an object; none if the site is not to check it.
    fn expected(&self, action: &Action, object: &ObjectRef) -> Option<Generation> {
        let verified = self.site.generation(object);
        match object {
            ObjectRef::Admin(_) => Some(verified.unwrap_or_default()),
            _ if label_guard(action).is_some() => verified,
            _ if !action.named_fields().is_empty() => None,
            // The order waits for an offline site, which would refuse an outdated generation.
            _ if self.is_from_relay && self.incomplete.is_some() => None,
            // The door may withhold the cluster's creation. The site refuses 0 for a cluster that exists.
            ObjectRef::Cluster(name) if !self.site.clusters.contains_key(name) => {
                Some(verified.unwrap_or_default())
            }
            _ => verified,
        }
    }

    /// Whether an action holds only typed values, or the site is sure to refuse it if its other values are outdated.
    fn tolerates_missing_records(&self, action: &Action) -> bool {
        if let Some(object) = label_guard(action) {
            return self.site.generation(&object).is_some();
        }
        let is_typed = !action.named_fields().is_empty()
            || matches!(
                action,
                Action::ClusterGrant(_) | Action::AlertSilence(_) | Action::AlertAcknowledge(_)
            );
        // Below this level the leader may be of release 0.2, which does not check for changes after the anchor.
        is_typed || (self.site.level >= fields::LEVEL && self.anchor.hash == self.site.head.hash)
    }

    /// Checks that an action does not replace a value that the signer may not know.
    ///
    /// # Errors
    /// Records are missing, and the action could undo one of them unnoticed.
    pub fn check_complete_for(&self, action: &Action) -> Result<(), Error> {
        if self.is_from_relay && self.tolerates_missing_records(action) {
            return Ok(());
        }
        match (self.incomplete, ObjectId::of(action)) {
            (Some(why), Some(object)) if !fields::removes(action) => {
                let text =
                    format!("Cannot verify the {}, so nothing was signed. {why}", object.describe(self.site));
                Err(Error::new(ErrorKind::Unreachable, text).remedy(
                    "try again when the site is online, or connect to one of its machines with --door",
                ))
            }
            _ => Ok(()),
        }
    }
}

/// Gives the other owners time to sign an intent, if it needs them.
///
/// # Errors
/// It would be refused once they have.
pub fn leave_time_for_owners(intent: &mut Intent, trust: &TrustState) -> Result<(), Error> {
    let needed = trust.owners_needed_by(&intent.by);
    let owners: Vec<_> = trust
        .admins()
        .iter()
        .filter(|(id, admin)| admin.role == Role::Owner && !trust.is_fleet_admin(id))
        .map(|(id, _)| id)
        .collect();
    let life = match &intent.action {
        Action::AdminRemove { admin, .. }
        | Action::AdminRole { admin, role: Role::Operator | Role::Viewer }
            if needed > 1
                && !trust.is_fleet_admin(&intent.by)
                && owners.contains(&admin)
                && owners.len() <= usize::from(needed) =>
        {
            let text = format!(
                "{needed} owners must sign, and without {admin} there would be fewer. Nothing was signed."
            );
            let remedy = format!("add another owner first, or: qb policy set --owners-needed {}", needed - 1);
            return Err(Error::refused(text).remedy(remedy));
        }
        // The time that it sets is that of its signature.
        action if action.sets_time().is_some() => return Ok(()),
        action if needed > 1 && takes_many(trust, required(action)) => LIFETIME_MANY_MS,
        // The policy that first asks for a second owner is signed by that one, too.
        Action::PolicySet { policy } if policy.owners_needed > 1 => LIFETIME_MAX_MS,
        _ => return Ok(()),
    };
    intent.expires_ms = intent.issued_ms.plus(life);
    Ok(())
}
