//! What stolen keys changed in the trust log: admins, keys, roles, policy, publishers, relays, recovery keys and single sign-on.
//!
//! Access that they gave is reverted. Access that they took away is only listed, since the rightful owner of the key may
//! have removed that person for a reason.

use std::collections::BTreeMap;

use qb_model::action::{Action, Policy, RevokeReason, Role};
use qb_model::assignment::Citation;
use qb_model::charter::Charter;
use qb_model::judge::verify_logged;
use qb_model::proofs::verified::{Origin, SignedOrder, VerifiedSite};
use qb_model::trust::{TrustState, retrace};
use qb_model::{Millis, Name, PublicKey, sentence};

use super::item::{Decision, Finding, Scope, carry_field as field};
use super::{item, sso};
use crate::error::CliError;
use crate::sentence::short_key;

pub(super) fn invalid(why: impl std::fmt::Display) -> CliError {
    CliError::failed(format!("The site's trust log is not valid: {why}.")).remedy("qb site verify")
}

/// The trust of a site before its first change.
pub(super) fn beginning(site: &VerifiedSite) -> Result<TrustState, CliError> {
    Ok(TrustState::from_charter(&Charter::verify(site.trust.charter()).map_err(invalid)?))
}

/// The order in an envelope, if it is an intent that was validly signed under this trust.
pub(super) fn signed_order(
    trust: &TrustState,
    envelope: &[u8],
    index: u64,
    at: Millis,
) -> Option<SignedOrder> {
    let verified = verify_logged(trust, envelope, at).ok()?;
    let (intent, cites) = (verified.intent(), Citation { digest: verified.digest(), index });
    let keys = verified
        .signers()
        .iter()
        .filter(|signer| signer.admin == intent.by)
        .map(|signer| signer.key)
        .collect();
    let origin = Origin { cites, id: intent.id.clone(), at, by: intent.by.clone(), keys };
    Some(SignedOrder { origin, action: intent.action.clone() })
}

/// Replays the trust log. Keys that a stolen key added, and that are not kept, join `scope`.
pub(super) fn findings(site: &VerifiedSite, scope: &mut Scope) -> Result<Vec<Finding>, CliError> {
    let mut trust = beginning(site)?;
    // By item: the last order of a stolen key, and the action that restores what was there before the first.
    let mut changed = BTreeMap::<String, (SignedOrder, Option<Action>)>::new();
    for entry in site.trust.log() {
        let order = signed_order(&trust, &entry.envelope, entry.index, entry.log_time);
        if let Some((order, item)) = order.as_ref().and_then(|order| Some((order, item_name(&order.action)?)))
        {
            if scope.is_stolen(&order.origin) {
                let added = added_keys(&order.action);
                if !scope.keeps(&item) && !scope.reviewer.is_some_and(|own| added.contains(&own)) {
                    scope.keys.extend(added);
                }
                let earlier = changed
                    .remove(&item)
                    .map_or_else(|| value(&order.action, &trust), |(_, earlier)| earlier);
                changed.insert(item, (order.clone(), earlier));
            } else if let (Action::PolicySet { policy: new }, Some((_, Some(Action::PolicySet { policy })))) =
                (&order.action, changed.get_mut(&item))
            {
                carry_over(policy, trust.policy(), new);
            } else if item != sso::ITEM
                || !changed.get_mut(&item).is_some_and(|(_, earlier)| {
                    sso::carry_over(earlier, sso::value(&trust).as_ref(), &order.action)
                })
            {
                changed.remove(&item);
            }
        }
        retrace(&mut trust, entry).map_err(invalid)?;
        if trust.last_recovery().is_some_and(|last| last.index == entry.index) {
            // Recovery keys have chosen the owners and the next recovery keys.
            changed.remove("recovery");
            for (name, owner) in trust.admins().iter().filter(|(_, admin)| admin.role == Role::Owner) {
                let own = ["admin", "key", "role"].map(|kind| format!("{kind}/{name}"));
                changed.retain(|item, _| !own.iter().any(|own| item::selects(own, item)));
                scope.keys.retain(|key| !owner.keys.contains_key(key) || site.trust.is_compromised(key));
            }
        }
    }
    let finding = |(item, (order, earlier)): (String, (SignedOrder, Option<Action>))| {
        let decision = decide(&order.action, earlier, &site.trust, scope)?;
        Some(Finding::new(item, &order.origin, sentence::of(&order.action, site), decision))
    };
    Ok(changed.into_iter().filter_map(finding).collect())
}

/// The name for `--keep` of what an action changes. None for epochs and the site's time, which cannot be reverted.
pub(super) fn item_name(action: &Action) -> Option<String> {
    let print = |key: &PublicKey| qb_model::words::fingerprint(&key.0);
    Some(match action {
        Action::AdminAdd { admin, .. } | Action::AdminRemove { admin, .. } => format!("admin/{admin}"),
        Action::FleetJoin { .. } | Action::FleetLeave { .. } => "fleet".to_owned(),
        Action::AdminRole { admin, .. } => format!("role/{admin}"),
        Action::KeyAdd { admin, key } => format!("key/{admin}/{}", print(&key.key)),
        Action::KeyRevoke { admin, key, .. } => format!("key/{admin}/{}", print(key)),
        Action::PublisherAdd { key, .. } | Action::PublisherRemove { key } => {
            format!("publisher/{}", print(key))
        }
        Action::RelayAdd { key, .. } | Action::RelayRemove { key } => format!("relay/{}", print(key)),
        Action::RelayRegister { key, .. } => format!("org/{}", short_key(key)),
        Action::BundleFloor { driver, .. } => format!("bundle-floor/{driver}"),
        Action::PolicySet { .. } => "policy".to_owned(),
        Action::PortalSet { .. } => "portal".to_owned(),
        Action::RecoverySet { .. } => "recovery".to_owned(),
        Action::SsoSet { .. }
        | Action::SsoKeys { .. }
        | Action::SsoRotate { .. }
        | Action::SsoRemove { .. } => sso::ITEM.to_owned(),
        _ => return None,
    })
}

fn added_keys(action: &Action) -> Vec<PublicKey> {
    match action {
        Action::AdminAdd { keys, .. } => keys.iter().map(|new| new.key).collect(),
        Action::KeyAdd { key, .. } => vec![key.key],
        _ => Vec::new(),
    }
}

/// For an action that replaces a value: the action that sets the value which it has under `trust`.
fn value(action: &Action, trust: &TrustState) -> Option<Action> {
    Some(match action {
        Action::AdminRole { admin, .. } => {
            Action::AdminRole { admin: admin.clone(), role: trust.admins().get(admin)?.role }
        }
        Action::BundleFloor { driver, .. } => {
            Action::BundleFloor { driver: driver.clone(), version: trust.floors().get(driver).cloned() }
        }
        Action::PolicySet { .. } => Action::PolicySet { policy: trust.policy().clone() },
        Action::PortalSet { .. } => Action::PortalSet { trusted: trust.trusts_portal() },
        Action::RecoverySet { .. } => {
            Action::RecoverySet { recovery: trust.recovery(Millis(u64::MAX)).cloned() }
        }
        Action::SsoSet { .. }
        | Action::SsoKeys { .. }
        | Action::SsoRotate { .. }
        | Action::SsoRemove { .. } => sso::value(trust)?,
        _ => return None,
    })
}

/// Applies to `policy` the fields in which `new` differs from `old`.
fn carry_over(policy: &mut Policy, old: &Policy, new: &Policy) {
    let Policy { owners_needed, cosigned, anchor_max_age_ms, voters, browser_actions } = policy;
    field(owners_needed, &old.owners_needed, &new.owners_needed);
    field(cosigned, &old.cosigned, &new.cosigned);
    field(anchor_max_age_ms, &old.anchor_max_age_ms, &new.anchor_max_age_ms);
    field(voters, &old.voters, &new.voters);
    field(browser_actions, &old.browser_actions, &new.browser_actions);
}

/// What to do about the last action of a stolen key on an item. None if it has no effect any more.
fn decide(action: &Action, earlier: Option<Action>, now: &TrustState, scope: &Scope) -> Option<Decision> {
    let reason = RevokeReason::Compromised;
    let manual = |command: &str| Decision::Manual(format!("to undo it: {command}"));
    let is_reviewer = |admin: &Name| {
        now.admins().get(admin).zip(scope.reviewer).is_some_and(|(of, own)| of.keys.contains_key(&own))
    };
    Some(match action {
        Action::AdminAdd { admin, .. } | Action::AdminRole { admin, .. } if is_reviewer(admin) => {
            Decision::Keep("this is you")
        }
        Action::KeyAdd { key, .. } if scope.reviewer == Some(key.key) => {
            Decision::Keep("you sign with this key")
        }
        Action::AdminAdd { admin, .. } => {
            now.admins().get(admin)?;
            Decision::revert(Action::AdminRemove { admin: admin.clone(), reason })
        }
        Action::KeyAdd { admin, key } => {
            now.admins().get(admin)?.keys.get(&key.key)?;
            Decision::revert(Action::KeyRevoke { admin: admin.clone(), key: key.key, reason })
        }
        Action::FleetJoin { fleet, .. } => {
            now.fleet()?;
            if now.admins().keys().any(|admin| now.is_fleet_admin(admin) && is_reviewer(admin)) {
                manual("qb fleet leave, or check the site's labels and limits")
            } else {
                Decision::revert(Action::FleetLeave { fleet: *fleet })
            }
        }
        Action::FleetLeave { .. } => manual("qb fleet join"),
        Action::PublisherAdd { key, .. } => Decision::revert(Action::PublisherRemove { key: *key }),
        Action::RelayAdd { .. } if scope.at_relay => {
            manual("qb relay remove, unless you are connected through this relay")
        }
        Action::RelayAdd { key, .. } => Decision::revert(Action::RelayRemove { key: *key }),
        Action::KeyRevoke { key, .. } if scope.keys.contains(key) => return None,
        Action::KeyRevoke { admin, .. } => manual(&format!("qb admin add-key {admin} KEY")),
        Action::AdminRemove { admin, .. } => {
            manual(&format!("qb admin add {admin} --role ROLE --public-key KEY"))
        }
        Action::PublisherRemove { .. } => manual("qb bundle trust"),
        Action::RelayRemove { .. } | Action::RelayRegister { .. } => manual("qb relay add"),
        Action::SsoSet { .. }
        | Action::SsoKeys { .. }
        | Action::SsoRotate { .. }
        | Action::SsoRemove { .. } => sso::decide(earlier, sso::value(now))?,
        _ => match (earlier?, value(action, now)?) {
            (earlier, present) if earlier == present => return None,
            (Action::AdminRole { admin, role }, Action::AdminRole { role: present, .. })
                if role > present =>
            {
                manual(&format!("qb admin role {admin} {}", crate::sentence::role(role)))
            }
            (Action::PolicySet { mut policy }, _) => {
                policy.owners_needed = policy.owners_needed.max(now.policy().owners_needed);
                if policy == *now.policy() {
                    Decision::Keep("reverting it would lower a protection")
                } else {
                    Decision::revert(Action::PolicySet { policy })
                }
            }
            (Action::PortalSet { trusted: true }, _) => {
                Decision::Keep("reverting it would lower a protection")
            }
            (earlier, _) => Decision::revert(earlier),
        },
    })
}
