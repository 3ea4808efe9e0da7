//! What stolen keys changed about single sign-on. Provider and keys are one item, since whoever sets the machines or the
//! certificate authorities also decides which keys are fetched.

use qb_model::action::{Action, SsoProvider};
use qb_model::sso::Person;
use qb_model::trust::TrustState;

use super::item::{Decision, carry_field as field};

/// The name of the item.
pub(super) const ITEM: &str = "sso";

/// The action that sets the provider and keys of `trust`; none if it has no provider.
pub(super) fn value(trust: &TrustState) -> Option<Action> {
    trust.sso().map(|sso| Action::SsoSet { provider: sso.provider.clone(), keys: sso.keys.clone() })
}

/// Applies a rightful order that follows the thief's to the value that will be restored. `present` is the [`value`] before that
/// order. Returns false if the order leaves nothing of the thief's.
pub(super) fn carry_over(earlier: &mut Option<Action>, present: Option<&Action>, order: &Action) -> bool {
    let Some(Action::SsoSet { provider: present, .. }) = present else { return false };
    let (new, new_keys) = match order {
        Action::SsoSet { provider, keys } if provider.issuer == present.issuer => (provider, keys),
        Action::SsoKeys { keys, .. } | Action::SsoRotate { keys, .. } => (present, keys),
        _ => return false,
    };
    if let Some(Action::SsoSet { provider, keys }) = earlier.as_mut().filter(|it| has_issuer(it, &new.issuer))
    {
        carry_fields(provider, present, new);
        let has_same_source =
            (&provider.machines, &provider.ca_certificates) == (&new.machines, &new.ca_certificates);
        if !new_keys.is_empty() && has_same_source {
            keys.clone_from(new_keys);
        }
        return !(provider == new && keys == new_keys);
    }
    true
}

fn has_issuer(action: &Action, issuer: &str) -> bool {
    matches!(action, Action::SsoSet { provider, .. } if provider.issuer == issuer)
}

/// Applies to `to` the fields and groups in which `new` differs from `old`.
fn carry_fields(to: &mut SsoProvider, old: &SsoProvider, new: &SsoProvider) {
    let SsoProvider {
        issuer: _,
        cli_client,
        cli_client_secret,
        portal_client,
        portal_flow,
        scopes,
        username_claim,
        valid_for_s,
        groups,
        machines,
        ca_certificates,
    } = to;
    field(cli_client, &old.cli_client, &new.cli_client);
    field(cli_client_secret, &old.cli_client_secret, &new.cli_client_secret);
    field(portal_client, &old.portal_client, &new.portal_client);
    field(portal_flow, &old.portal_flow, &new.portal_flow);
    field(scopes, &old.scopes, &new.scopes);
    field(username_claim, &old.username_claim, &new.username_claim);
    field(valid_for_s, &old.valid_for_s, &new.valid_for_s);
    field(machines, &old.machines, &new.machines);
    field(ca_certificates, &old.ca_certificates, &new.ca_certificates);
    let find =
        |of: &SsoProvider, name: &qb_model::Name| of.groups.iter().find(|it| it.name == *name).cloned();
    groups.retain(|group| find(old, &group.name) == find(new, &group.name));
    groups.extend(new.groups.iter().filter(|group| !old.groups.contains(group)).cloned());
    groups.sort_by(|a, b| a.name.cmp(&b.name));
}

/// What to do about the thief's changes, given the value before them. None if nothing is left of them.
pub(super) fn decide(earlier: Option<Action>, present: Option<Action>) -> Option<Decision> {
    if earlier == present {
        return None;
    }
    let Some(Action::SsoSet { provider: SsoProvider { issuer, .. }, keys: present_keys }) = present else {
        return Some(Decision::Manual("to undo it: qb sso set".to_owned()));
    };
    // An order without keys would keep the present ones, which may be the thief's.
    let keeps_keys = |it: &Action| {
        matches!(it, Action::SsoSet { keys, .. } if keys.is_empty())
            && has_issuer(it, &issuer)
            && !present_keys.is_empty()
    };
    let restores = earlier.filter(|it| !keeps_keys(it));
    Some(Decision::revert(restores.unwrap_or(Action::SsoRemove { issuer })))
}

/// Whether the settings from before the theft, with rightful changes since, would have given a login less than it had.
pub(super) fn owes_rights_to_thief(
    rightful: Option<&Action>,
    (credential, person): (&qb_model::sso::Credential, &Person),
    at: qb_model::Millis,
) -> bool {
    let Some(Action::SsoSet { provider, keys }) = rightful else { return true };
    !provider
        .person(keys, credential, at)
        .is_ok_and(|was| was.role >= person.role && was.class == person.class)
}

#[cfg(test)]
mod tests {
    use qb_model::NodeId;
    use qb_model::sso::example::key;

    use super::*;
    use crate::cmd::sso::settings::{defaults, put_group};

    const ISSUER: &str = "https://login.example";

    fn set(issuer: &str, groups: &str, machine: u8, keys: &[u8]) -> Action {
        let mut provider = SsoProvider { machines: vec![NodeId([machine; 32])], ..defaults(issuer, false) };
        groups.split(' ').for_each(|group| put_group(&mut provider, &group.parse().unwrap(), None));
        Action::SsoSet { provider, keys: keys.iter().copied().map(key).collect() }
    }

    #[test]
    fn a_rightful_order_after_the_theft_keeps_its_own_change_and_none_of_the_thiefs() {
        let keys = Action::SsoKeys { issuer: ISSUER.into(), keys: vec![key(2)] };
        let with_group = set(ISSUER, "ops:viewer evil:operator", 1, &[1]);
        let before = set(ISSUER, "ops:viewer", 1, &[1]);
        for (stolen, order, restored) in [
            (
                &with_group,
                &set(ISSUER, "ops:viewer evil:operator new:none", 1, &[]),
                Some(set(ISSUER, "ops:viewer new:none", 1, &[1])),
            ),
            (
                &with_group,
                &set(ISSUER, "evil:operator ops:none", 1, &[]),
                Some(set(ISSUER, "ops:none", 1, &[1])),
            ),
            (&with_group, &keys, Some(set(ISSUER, "ops:viewer", 1, &[2]))),
            (&with_group, &before, None),
            (&set(ISSUER, "ops:viewer", 1, &[9]), &keys, None),
            (
                &set(ISSUER, "ops:viewer", 1, &[9]),
                &set(ISSUER, "ops:none", 1, &[]),
                Some(set(ISSUER, "ops:none", 1, &[1])),
            ),
            (&set(ISSUER, "ops:viewer", 9, &[1]), &keys, Some(before.clone())),
            (&set("https://evil.example", "ops:viewer", 1, &[9]), &keys, Some(before.clone())),
            (&set("https://evil.example", "ops:viewer", 1, &[9]), &before, None),
            (&with_group, &Action::SsoRemove { issuer: ISSUER.into() }, None),
        ] {
            let mut earlier = Some(before.clone());
            let is_open = carry_over(&mut earlier, Some(stolen), order);
            assert_eq!(earlier.filter(|_| is_open), restored, "{stolen:?} then {order:?}");
        }
    }

    #[test]
    fn a_reversal_never_leaves_the_thiefs_keys() {
        let (stolen, remove) =
            (set(ISSUER, "ops:viewer", 1, &[9]), Action::SsoRemove { issuer: ISSUER.into() });
        let (before, unfetched) = (set(ISSUER, "ops:viewer", 1, &[1]), set(ISSUER, "ops:viewer", 1, &[]));
        for (earlier, present, wanted) in [
            (Some(&before), Some(&stolen), Some(Decision::revert(before.clone()))),
            (None, Some(&stolen), Some(Decision::revert(remove.clone()))),
            (Some(&unfetched), Some(&stolen), Some(Decision::revert(remove))),
            (Some(&before), None, Some(Decision::Manual("to undo it: qb sso set".into()))),
            (Some(&before), Some(&before), None),
            (None, None, None),
        ] {
            assert_eq!(decide(earlier.cloned(), present.cloned()), wanted);
        }
    }
}
