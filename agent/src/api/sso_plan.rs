//! What the orders about single sign-on would change, as lines of a plan.

use qb_model::NodeId;
use qb_model::action::{Action, Role, SsoGroup, SsoKey, SsoProvider};
use qb_model::words::{fingerprint, span};

/// The lines for an `sso.*` order; none for others. `old` is the present provider with its keys, and `host` names a node.
pub(super) fn lines(
    action: &Action,
    old: Option<(&SsoProvider, &[SsoKey])>,
    host: impl Fn(&NodeId) -> String,
) -> Vec<String> {
    match action {
        Action::SsoSet { provider, keys } => set(provider, keys, old, host),
        Action::SsoKeys { keys, .. } | Action::SsoRotate { keys, .. } => {
            changed_keys(old.map_or(&[], |(_, keys)| keys), keys)
        }
        Action::SsoRevoke { person, compromised } => {
            let mut lines = vec![format!(
                "- logins of {person}  end now; only the provider can keep them from logging in again"
            )];
            let held = |key: &qb_model::PublicKey| {
                format!(
                    "! key {}  counts as compromised: its unfinished orders are held",
                    fingerprint(&key.0)
                )
            };
            lines.extend(compromised.iter().map(held));
            lines
        }
        Action::SsoRemove { issuer } => {
            let groups = old.iter().flat_map(|(provider, _)| &provider.groups);
            [removed_provider(issuer)].into_iter().chain(groups.map(removed_group)).collect()
        }
        _ => Vec::new(),
    }
}

fn set(
    new: &SsoProvider,
    keys: &[SsoKey],
    old: Option<(&SsoProvider, &[SsoKey])>,
    host: impl Fn(&NodeId) -> String,
) -> Vec<String> {
    let same = old.filter(|(old, _)| old.issuer == new.issuer);
    let mut lines = Vec::new();
    if same.is_none() {
        lines.extend(old.map(|(old, _)| removed_provider(&old.issuer)));
        lines.push(format!("+ provider {}", new.issuer));
    }
    let before = same.map(|(old, _)| settings(old, &host));
    for (at, (name, value)) in settings(new, &host).into_iter().enumerate() {
        match before.as_ref().map(|before| &before[at].1) {
            None => lines.push(format!("+ {name}  {value}")),
            Some(was) if *was != value => lines.push(format!("~ {name}  {was} > {value}")),
            Some(_) => {}
        }
    }
    let old_groups = same.map_or(&[][..], |(old, _)| &old.groups);
    let is_gone = |old: &&SsoGroup| new.groups.iter().all(|group| group.name != old.name);
    lines.extend(old_groups.iter().filter(is_gone).map(removed_group));
    for group in new.groups.iter().filter(|group| !old_groups.contains(group)) {
        lines.push(match old_groups.iter().find(|old| old.name == group.name) {
            Some(old) => format!("~ group {}  {} > {}", group.name, membership(old), membership(group)),
            None => format!("+ group {}  {}", group.name, membership(group)),
        });
        if group.role == Some(Role::Operator) {
            lines.push(format!(
                "! group {}  whoever the provider puts in it can become root on the site's machines",
                group.name
            ));
        }
    }
    let old_keys = same.map_or(&[][..], |(_, keys)| keys);
    if !keys.is_empty() {
        lines.extend(changed_keys(old_keys, keys));
    } else if old_keys.is_empty() {
        lines.push(
            "! signing keys  none yet: nobody can log in until the machines have fetched them".to_owned(),
        );
    }
    lines
}

/// The settings of a provider besides its issuer and groups, each with its name.
fn settings(provider: &SsoProvider, host: impl Fn(&NodeId) -> String) -> [(&'static str, String); 9] {
    let or = |text: String, empty: &str| if text.is_empty() { empty.to_owned() } else { text };
    let client = |id: &Option<String>| or(id.clone().unwrap_or_default(), "none");
    let digest = |text: &String| fingerprint(&<sha2::Sha256 as sha2::Digest>::digest(text).into());
    let flow = match provider.portal_flow {
        qb_model::action::SsoFlow::Code => "code",
        qb_model::action::SsoFlow::Implicit => "implicit",
    };
    let life = provider.valid_for_s.map(|seconds| span(u64::from(seconds) * 1_000));
    let machines = Vec::from_iter(provider.machines.iter().map(host)).join(", ");
    [
        ("client of qb", client(&provider.cli_client)),
        ("secret of that client", client(&provider.cli_client_secret.as_ref().map(digest))),
        ("client of the portal", client(&provider.portal_client)),
        ("flow of the portal", flow.to_owned()),
        ("scopes", format!("openid {}", provider.scopes.join(" ")).trim_end().to_owned()),
        ("claim of the user name", provider.username_claim.clone()),
        (
            "length of a login",
            life.map_or_else(|| "that of its ID token".to_owned(), |life| life.to_string()),
        ),
        ("signing keys renewed by", or(machines, "owners")),
        (
            "further certificate authorities",
            or(Vec::from_iter(provider.ca_certificates.iter().map(digest)).join(", "), "none"),
        ),
    ]
}

fn membership(group: &SsoGroup) -> String {
    let role = match group.role {
        None => "grants only",
        Some(Role::Viewer) => "viewer",
        Some(Role::Operator) => "operator",
        Some(Role::Owner) => "owner",
    };
    format!("{role} if the claim {} has {:?}", group.claim, group.value)
}

fn removed_provider(issuer: &str) -> String {
    format!("- provider {issuer}  all its logins end")
}

fn removed_group(group: &SsoGroup) -> String {
    format!("- group {}  its members lose its role and its grants", group.name)
}

fn changed_keys(old: &[SsoKey], new: &[SsoKey]) -> Vec<String> {
    let removed = old.iter().filter(|key| !new.contains(key));
    let added = new.iter().filter(|key| !old.contains(key));
    let removed = removed.map(|key| format!("- signing key {:?}  logins that it signed end", key.id));
    removed.chain(added.map(|key| format!("+ signing key {:?}", key.id))).collect()
}

#[cfg(test)]
mod tests {
    use qb_model::sso::example::key;
    use serde_json::json;

    use super::*;

    fn provider(issuer: &str, valid_for_s: u32, groups: &[(&str, Option<&str>)]) -> SsoProvider {
        let group = |(name, role): &(&str, Option<&str>)| json!({"name": name, "claim": "groups", "value": name, "role": role});
        let provider = json!({
            "issuer": issuer, "cli_client": "qb-cli", "cli_client_secret": null, "portal_client": null, "portal_flow": "code",
            "scopes": [], "username_claim": "email", "valid_for_s": valid_for_s, "machines": [], "ca_certificates": [],
            "groups": Vec::from_iter(groups.iter().map(group)),
        });
        serde_json::from_value(provider).unwrap()
    }

    #[test]
    fn a_plan_names_what_changes_and_nothing_else() {
        let old =
            provider("https://a.example", 3_600, &[("devs", None), ("help", Some("viewer")), ("ops", None)]);
        let plan = |provider, keys| {
            lines(&Action::SsoSet { provider, keys }, Some((&old, &[key(1)])), NodeId::to_string)
        };
        let new = provider("https://a.example", 3_600, &[("devs", None), ("ops", Some("operator"))]);
        let expected = [
            "- group help  its members lose its role and its grants",
            "~ group ops  grants only if the claim groups has \"ops\" > operator if the claim groups has \"ops\"",
            "! group ops  whoever the provider puts in it can become root on the site's machines",
            "- signing key \"example-1\"  logins that it signed end",
            "+ signing key \"example-2\"",
        ];
        assert_eq!(plan(new, vec![key(2)]), expected);

        let longer = plan(SsoProvider { valid_for_s: Some(7_200), ..old.clone() }, vec![]);
        assert!(matches!(&longer[..], [line] if line.starts_with("~ length of a login")), "{longer:?}");

        let other = plan(provider("https://b.example", 3_600, &[]), vec![]);
        assert_eq!(
            other[..2],
            ["- provider https://a.example  all its logins end", "+ provider https://b.example"]
        );
        assert!(other.last().unwrap().starts_with("! signing keys  none yet"), "{other:?}");
    }
}
