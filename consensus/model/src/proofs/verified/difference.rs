//! What an action changes, old and new, as lines for the person who signs it.

use std::collections::BTreeSet;
use std::time::Duration;

use sha2::{Digest as _, Sha256};

use super::VerifiedSite;
use crate::basics::ids::{Millis, NodeId};
use crate::basics::units::{Unit, duration_text};
use crate::basics::words::fingerprint;
use crate::orders::action::{Action, AddonSecrets, SsoKey, SsoProvider};
use crate::orders::fields::{self, Difference, ObjectId, Values};
use crate::orders::sentence::{plural, role_word, utc};

/// Lines that are shown of a new object in a manifest. Changed lines are all shown.
const NEW_LINES: usize = 12;

impl VerifiedSite {
    /// What an action changes in a standing object, the policy or a role: lines such as `~ kubelet.maxPods: 110 -> 200`.
    /// Empty for other actions. The lines hold signed text, which the caller has to make safe for a terminal.
    pub fn difference(&self, action: &Action) -> Vec<String> {
        let old = match action {
            Action::SsoSet { provider, keys } => return self.of_provider(provider, keys),
            Action::SsoKeys { keys, .. } => return self.of_provider_keys(keys),
            Action::PolicySet { .. } => Some(Action::PolicySet { policy: self.trust.policy().clone() }),
            Action::AdminRole { admin, .. } => self
                .trust
                .admins()
                .get(admin)
                .map(|old| Action::AdminRole { admin: admin.clone(), role: old.role }),
            _ if ObjectId::of(action).is_none() => return Vec::new(),
            _ => self.current(action).cloned(),
        };
        let new = fields::merge(old.as_ref(), action);
        match (&old, &new) {
            (Some(Action::ClusterAddonSet { .. }), _) | (_, Some(Action::ClusterAddonSet { .. })) => {
                of_manifests(manifest(old.as_ref()), manifest(new.as_ref()))
            }
            (_, Some(Action::ClusterRegistryLogin(login))) => {
                let had = matches!(&old, Some(Action::ClusterRegistryLogin(old)) if old.secret.is_some());
                let shown = |is_set: bool| is_set.then(|| "(sealed)".to_owned());
                let (old, new) = (shown(had), shown(login.secret.is_some()));
                of_field(&Difference { field: "login".to_owned(), old, new })
            }
            // The sentence says all about a task that replaces no other.
            (None, Some(Action::NodeMaintain(_))) | (Some(Action::NodeMaintain(_)), None) => Vec::new(),
            _ => {
                let mut all = fields::difference(old.as_ref(), new.as_ref());
                all.retain(|one| !fields::is_identity(action, &one.field));
                all.iter().flat_map(of_field).collect()
            }
        }
    }

    fn of_provider(&self, provider: &SsoProvider, keys: &[SsoKey]) -> Vec<String> {
        let old = self.trust.sso().map(|sso| self.provider_fields(&sso.provider)).unwrap_or_default();
        let new = self.provider_fields(provider);
        let mut lines = changed_fields(&old, &new);
        if !keys.is_empty() {
            lines.extend(self.of_provider_keys(keys));
        }
        lines
    }

    /// The members of a provider, with a field for each group, and machines by name.
    fn provider_fields(&self, provider: &SsoProvider) -> Values {
        let mut all = fields::members(provider);
        all.retain(|field, _| !["groups", "machines", "ca_certificates"].contains(&field.as_str()));
        for group in &provider.groups {
            let role = group.role.map_or("grants only", role_word);
            all.insert(format!("group {}", group.name), format!("{}={} ({role})", group.claim, group.value));
        }
        let host =
            |node: &NodeId| self.nodes.get(node).map_or_else(|| fingerprint(&node.0), |n| n.name.to_string());
        let machines = Vec::from_iter(provider.machines.iter().map(host));
        let authorities = Vec::from_iter(provider.ca_certificates.iter().map(|text| text_fingerprint(text)));
        let lists = [("machines", machines), ("ca_certificates", authorities)].into_iter();
        all.extend(
            lists.filter(|(_, list)| !list.is_empty()).map(|(field, list)| (field.into(), list.join(", "))),
        );
        all
    }

    fn of_provider_keys(&self, new: &[SsoKey]) -> Vec<String> {
        let lines = |keys: &[SsoKey]| {
            Vec::from_iter(
                keys.iter().map(|one| format!("key {:?} ({})", one.id, text_fingerprint(&one.key))),
            )
        };
        let old = self.trust.sso().map(|sso| lines(&sso.keys)).unwrap_or_default();
        changed_lines(&old, &lines(new)).iter().map(|line| line.trim_start().to_owned()).collect()
    }
}

fn text_fingerprint(text: &str) -> String {
    fingerprint(&Sha256::digest(text).into())
}

fn changed_fields(old: &Values, new: &Values) -> Vec<String> {
    let names = BTreeSet::from_iter(old.keys().chain(new.keys()));
    let of = |field: &String| Difference {
        field: field.clone(),
        old: old.get(field).cloned(),
        new: new.get(field).cloned(),
    };
    names.into_iter().map(of).filter(|one| one.old != one.new).flat_map(|one| of_field(&one)).collect()
}

fn of_field(Difference { field, old, new }: &Difference) -> Vec<String> {
    let mark = match (old, new) {
        (None, _) => '+',
        (_, None) => '-',
        _ => '~',
    };
    let [before, after] =
        [old, new].map(|text| Vec::from_iter(text.iter().flat_map(|t| t.lines()).map(String::from)));
    if before.len() > 1 || after.len() > 1 {
        return [vec![format!("{mark} {field}")], changed_lines(&before, &after)].concat();
    }
    let [old, new] =
        [old, new].map(|text| text.as_ref().map_or("(unset)".to_owned(), |text| readable(field, text)));
    vec![format!("{mark} {field}: {old} -> {new}")]
}

fn readable(field: &str, text: &str) -> String {
    match text.parse::<u64>() {
        Ok(ms) if ["until_ms", "since_ms", "taken_ms"].contains(&field) => utc(Millis(ms)),
        Ok(seconds) if field.ends_with("_s") && !field.ends_with("_per_s") => {
            duration_text(Duration::from_secs(seconds), Unit::DAY)
        }
        _ if text.is_empty() => "\"\"".to_owned(),
        _ => text.to_owned(),
    }
}

fn manifest(action: Option<&Action>) -> &[String] {
    if let Some(Action::ClusterAddonSet { manifest, .. }) = action { manifest } else { &[] }
}

/// The sealed Secrets by name. Which of their values change is not known here.
fn of_secrets(old: Option<AddonSecrets>, new: Option<AddonSecrets>) -> Vec<String> {
    if old == new {
        return Vec::new();
    }
    let [old, new] = [old, new].map(|all| all.map(|all| all.names).unwrap_or_default());
    let set = new.iter().map(|name| match old.contains(name) {
        true => format!("~ Secret {name} (sealed again; its values may differ)"),
        false => format!("+ Secret {name} (sealed)"),
    });
    set.chain(old.iter().filter(|name| !new.contains(name)).map(|name| format!("- Secret {name}"))).collect()
}

fn of_manifests(old: &[String], new: &[String]) -> Vec<String> {
    let ((old, old_secrets), (new, new_secrets)) = (AddonSecrets::split(old), AddonSecrets::split(new));
    let (mut old, mut out) = (documents(old), Vec::new());
    for (title, lines) in documents(new) {
        match old.iter().position(|(other, _)| *other == title).map(|at| old.remove(at).1) {
            Some(before) if before == lines => {}
            Some(before) => {
                out.push(format!("~ {title}"));
                out.extend(changed_lines(before, lines));
            }
            None => {
                out.push(format!("+ {title}"));
                out.extend(lines.iter().take(NEW_LINES).map(|line| format!("    + {line}")));
                let more = lines.len().saturating_sub(NEW_LINES);
                if more > 0 {
                    out.push(format!("    and {more} more line{}", plural(more)));
                }
            }
        }
    }
    out.extend(old.iter().map(|(title, _)| format!("- {title}")));
    out.extend(of_secrets(old_secrets, new_secrets));
    out
}

/// The YAML documents of a manifest with their titles.
fn documents(lines: &[String]) -> Vec<(String, &[String])> {
    let all = lines.split(|line| line.trim_end() == "---");
    all.filter(|lines| lines.iter().any(|line| !line.trim().is_empty()))
        .map(|lines| (title(lines), lines))
        .collect()
}

/// `Kind namespace/name`. YAML is not parsed: the title only groups lines, which are compared as they are.
fn title(lines: &[String]) -> String {
    let unquoted = |text: &str| text.trim().trim_matches(['"', '\'']).to_owned();
    let kind =
        lines.iter().find_map(|line| line.strip_prefix("kind:")).map_or("manifest".to_owned(), unquoted);
    let mut rest = lines.iter().skip_while(|line| !line.starts_with("metadata:"));
    let inline = rest.next().into_iter().flat_map(|line| line.split(['{', ',', '}']).map(str::trim));
    let block: Vec<&String> = rest.take_while(|line| line.starts_with(' ')).collect();
    let indent = block.first().map_or(0, |line| line.len() - line.trim_start().len());
    let members: Vec<&str> = inline.chain(block.iter().filter_map(|line| line.get(indent..))).collect();
    let member = |key: &str| members.iter().find_map(|line| line.strip_prefix(key)).map(unquoted);
    match (member("namespace:"), member("name:")) {
        (Some(namespace), Some(name)) => format!("{kind} {namespace}/{name}"),
        (None, Some(name)) => format!("{kind} {name}"),
        (_, None) => kind,
    }
}

/// The lines outside a longest common subsequence. The table is bounded by the limit on the lines of a manifest.
fn changed_lines(old: &[String], new: &[String]) -> Vec<String> {
    let mut common = vec![vec![0_u16; new.len() + 1]; old.len() + 1];
    for (i, before) in old.iter().enumerate().rev() {
        for (j, after) in new.iter().enumerate().rev() {
            common[i][j] = if before == after {
                common[i + 1][j + 1].saturating_add(1)
            } else {
                common[i + 1][j].max(common[i][j + 1])
            };
        }
    }
    let (mut i, mut j, mut out) = (0, 0, Vec::new());
    while i < old.len() || j < new.len() {
        if old.get(i) == new.get(j) {
            (i, j) = (i + 1, j + 1);
        } else if j == new.len() || (i < old.len() && common[i + 1][j] >= common[i][j + 1]) {
            out.push(format!("    - {}", old[i]));
            i += 1;
        } else {
            out.push(format!("    + {}", new[j]));
            j += 1;
        }
    }
    out
}
