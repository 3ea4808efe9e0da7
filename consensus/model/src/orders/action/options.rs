//! The order that sets the options of a cluster.

use super::labels::{Label, from_pairs, to_pairs};
use crate::orders::registry::prelude::*;

/// Most options of one cluster.
pub const MAX_OPTIONS: usize = 64;
/// The prefix of the options for OpenID.
const OIDC: &str = "api-server.oidc-";

orders! {
    /// Replaces the options of a cluster.
    "cluster.configure" => ClusterConfigure(new: ClusterOptions)
    rights: OPERATOR.since(2),
    disrupts: [Operation::Options, Operation::Registries],
    example: {"cluster": "clus100", "options": [{"key": "audit-log", "value": "on"}]},
    sentence: |_| sentence(new),
    validate: new.options.iter().try_for_each(check_option),
    stores: Change::set(options_key(&new.cluster), Standing::Options(new.clone())),
    to_fields: to_pairs(&new.options),
    from_fields: |all| {
        Ok(Action::ClusterConfigure(ClusterOptions { cluster: new.cluster.clone(), options: from_pairs(all) }))
    },
    while_held: restrict,
    weakens: weakens,
}

payload! {
    /// All options of a cluster that differ from their defaults. Which ones exist is the driver's knowledge, so that new
    /// ones need no new feature level.
    pub struct ClusterOptions {
        /// The cluster.
        cluster: Name,
        /// Names of 1 to 100 bytes with values of 1 to 512 bytes. The rules for labels do not apply.
        options: Vec<Label> = set(0, MAX_OPTIONS),
    }
}

fn check_option(option: &Label) -> Result<(), ValueError> {
    validate::text("options", &option.key, 1, 100)?;
    validate::text("options", &option.value, 1, 512)
}

fn sentence(ClusterOptions { cluster, options }: &ClusterOptions) -> String {
    if options.is_empty() {
        return format!("reset all options of {cluster}");
    }
    let all: Vec<String> = options.iter().map(|o| format!("{}={}", o.key, o.value)).collect();
    format!("set the options of {cluster} to {}", all.join(", "))
}

pub(crate) fn options_key(cluster: &Name) -> String {
    format!("options of {cluster}")
}

/// Turns protections on, and suspends the options that let somebody into the cluster.
fn restrict(options: &mut Values, held: &str) {
    match held {
        "audit-log" | "encrypt-secrets" | "kubelet-certificates" => {
            options.insert(held.to_owned(), "on".to_owned());
        }
        "profiling" => drop(options.insert(held.to_owned(), "off".to_owned())),
        // `restricted` would refuse most pods of a cluster that never had it.
        "pod-security" if options.get(held).is_none_or(|level| level != "restricted") => {
            options.insert(held.to_owned(), "baseline".to_owned());
        }
        "registry.mirror" | "registry.proxy" => drop(options.remove(held)),
        // They only work together: without its prefix, a group of the provider could be `system:masters`.
        _ if held.starts_with(OIDC) => options.retain(|name, _| !name.starts_with(OIDC)),
        _ => {}
    }
}

fn weakens(change: &Difference) -> bool {
    let strength = |value: Option<&str>| match (change.field.as_str(), value.unwrap_or_default()) {
        ("audit-log" | "cis" | "encrypt-secrets" | "kubelet-certificates", "on")
        | ("profiling", "off")
        | ("pod-security", "baseline") => 1_u32,
        ("pod-security", "restricted") => 2,
        ("secrets-key", number) => number.parse().unwrap_or(1),
        _ => 0,
    };
    strength(change.new.as_deref()) < strength(change.old.as_deref())
}
