//! The differences of one site as the commands that remove them. Pure.

use std::collections::{BTreeMap, BTreeSet};

use qb_model::action::Action;
use qb_model::fields::Changes;
use qb_orders::{Request, Site, Software};
use qb_portal::view::AdoptionState;

use super::compare::{Change, Work, compare};
use super::file::{PolicySpec, SiteFile};
use crate::cmd::cluster::create;
use crate::error::CliError;
use crate::text::{clean, quoted};

/// One change.
#[derive(Debug, serde::Serialize)]
pub(super) struct Step {
    /// The arguments of the `qb` command that makes it.
    pub arguments: Vec<String>,
    /// The lines that an add-on gets.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub manifest: Vec<String>,
}

impl Step {
    pub(super) fn new(command: &[&str], more: impl IntoIterator<Item = String>) -> Self {
        Self {
            arguments: command.iter().map(|&word| word.to_owned()).chain(more).collect(),
            manifest: Vec::new(),
        }
    }

    /// The values that it replaces in the site as it `is`, old and new, as indented lines. Manifests are not included.
    pub(super) fn differences(&self, is: &SiteFile) -> Vec<String> {
        let words = Vec::from_iter(self.arguments.iter().map(String::as_str));
        if let Some(lines) = super::registries::differences(&words, is) {
            return lines;
        }
        if let Some(lines) = super::setting_steps::differences(&words, is) {
            return lines;
        }
        if let Some(lines) = super::groups::differences(&words, is) {
            return lines;
        }
        let version = |now: &Option<String>| BTreeMap::from([("version".to_owned(), now.clone())]);
        let (old, changes) = match words[..] {
            ["node", "label", node, ref rest @ ..] => {
                (is.nodes.get(node).map(|now| now.labels.clone()), rest)
            }
            ["cluster", "set", name, ref rest @ ..] => {
                (is.clusters.get(name).map(|now| now.options.clone()), rest)
            }
            ["cluster", "upgrade", name, ref rest @ ..] => {
                (is.clusters.get(name).map(|now| version(&now.version)), rest)
            }
            ["cluster", "addon", "set", name, addon, ref rest @ ..] if self.manifest.is_empty() => {
                let now = is.clusters.get(name).and_then(|now| now.addons.get(addon));
                (now.map(|now| now.options.clone().into_iter().chain(version(&now.version)).collect()), rest)
            }
            ["policy", "set", ref rest @ ..] => {
                let now = is.policy.as_ref().and_then(|now| policy(&PolicySpec::default(), now));
                (now.map(|all| all.arguments.iter().map(|word| assignment(word)).collect()), rest)
            }
            _ => return Vec::new(),
        };
        let old = old.unwrap_or_default();
        let line = |word: &&str| {
            let (field, new) = assignment(word);
            let old = old.get(&field).cloned().flatten();
            let mark = if old.is_none() {
                '+'
            } else if new.is_none() {
                '-'
            } else {
                '~'
            };
            let [old, new] = [old, new].map(|value| value.unwrap_or_else(|| "(unset)".to_owned()));
            format!("  {mark} {}", clean(&format!("{field}: {old} -> {new}")))
        };
        changes.iter().filter(|word| !word.starts_with("--ignore=")).map(line).collect()
    }

    /// Whether it replaces the same values, manifests included, in two descriptions of the site.
    pub(super) fn replaces_the_same(&self, one: &SiteFile, other: &SiteFile) -> bool {
        let words = Vec::from_iter(self.arguments.iter().map(String::as_str));
        let addon = |site: &SiteFile| {
            let ["cluster", "addon", "set", cluster, name, ..] = words[..] else { return None };
            let spec = site.clusters.get(cluster)?.addons.get(name)?;
            // A manifest replaces all of an add-on of the catalogue.
            let chosen = (!self.manifest.is_empty()).then(|| (spec.version.clone(), spec.options.clone()));
            Some((spec.manifest.clone(), chosen))
        };
        self.differences(one) == self.differences(other) && addon(one) == addon(other)
    }

    /// As people would type it.
    pub(super) fn text(&self) -> String {
        // Certificates have many lines.
        let words = self
            .arguments
            .iter()
            .map(|word| if word.starts_with("--trust=") { "--trust=TEXT" } else { word });
        let words = words.map(|word| if word.starts_with("--ca=") { "--ca=TEXT" } else { word });
        clean(&words.fold("qb".to_owned(), |all, word| format!("{all} {}", quoted(word))))
    }
}

/// The field and value of `NAME=VALUE`, `--NAME=VALUE` or `NAME-`.
fn assignment(word: &str) -> (String, Option<String>) {
    let (field, value) = word.split_once('=').map_or((word, None), |(field, value)| (field, Some(value)));
    (field.trim_matches('-').to_owned(), value.map(str::to_owned))
}

/// `NAME=VALUE` for each value, and `NAME-` for each that is reset.
fn words(changes: &Changes) -> impl Iterator<Item = String> {
    changes.iter().map(|(name, value)| value.as_ref().map_or(format!("{name}-"), |it| format!("{name}={it}")))
}

fn ignoring(codes: &[String]) -> impl Iterator<Item = String> {
    codes.iter().map(|code| format!("--ignore={code}"))
}

/// The command that makes a change.
fn step(change: &Change) -> Option<Step> {
    let request = match &change.work {
        Work::Adopt(cluster, nodes) => {
            return Some(Step::new(&["cluster", "adopt", cluster.as_str()], nodes.clone()));
        }
        Work::Manage(cluster) => return Some(Step::new(&["cluster", "manage", cluster.as_str()], [])),
        Work::Request(request) => &**request,
    };
    let flag = |name: &str, value: Option<String>| value.map(|value| format!("--{name}={value}"));
    Some(match request {
        Request::LabelNode { node, labels } => Step::new(&["node", "label", node], words(labels)),
        Request::CreateCluster(new) => {
            let driver = flag("driver", new.driver.as_ref().map(ToString::to_string));
            let settings = create::flags(new).into_iter().map(|(name, value)| format!("--{name}={value}"));
            let version = flag("version", new.version.as_ref().map(ToString::to_string));
            Step::new(
                &["cluster", "create", new.cluster.as_str()],
                driver.into_iter().chain(settings).chain(version),
            )
        }
        Request::UpgradeCluster(it) => {
            let flags = [
                flag("version", Some(it.version.to_string())),
                flag("bundle", it.bundle.map(|it| it.to_string())),
            ];
            Step::new(
                &["cluster", "upgrade", it.cluster.as_str()],
                flags.into_iter().flatten().chain(ignoring(&it.ignore)),
            )
        }
        Request::SetOptions { cluster, options, .. } => {
            Step::new(&["cluster", "set", cluster.as_str()], words(options))
        }
        Request::SetAddon(it) => {
            let version = flag("version", it.version.as_ref().map(ToString::to_string));
            Step::new(
                &["cluster", "addon", "set", it.cluster.as_str(), it.addon.as_str()],
                words(&it.options).chain(version),
            )
        }
        Request::Attach(it) => {
            let named =
                flag("control-plane", Some(it.control_plane.join(",")).filter(|names| !names.is_empty()));
            let roles = named.or(flag("control-planes", it.control_planes.map(|count| count.to_string())));
            Step::new(
                &["cluster", "attach", it.cluster.as_str()],
                it.nodes.iter().cloned().chain(roles).chain(ignoring(&it.ignore)),
            )
        }
        Request::Do(Action::ClusterAddonSet { cluster, addon, manifest }) => {
            let command = ["cluster", "addon", "set", cluster.as_str(), addon.as_str(), "-f", "MANIFEST"];
            Step { manifest: manifest.clone(), ..Step::new(&command, []) }
        }
        Request::Do(Action::ClusterGroupSet(group)) => super::groups::step(group),
        Request::Do(action) => super::setting_steps::of(action, &change.fields)?,
        Request::UpgradeAddons { .. } | Request::SetNtp { .. } | Request::SetPolicy(_) => return None,
    })
}

/// The steps in their sequence, for the site as it `is`. The policy comes last, since it may ask more signatures of all
/// that follows.
///
/// # Errors
/// The file asks for what would take something away, or contradicts itself.
pub(super) fn steps(
    is: &SiteFile,
    site: &Site,
    software: Software<'_>,
    wanted: &SiteFile,
) -> Result<Vec<Step>, CliError> {
    if let Some((wanted, is)) =
        wanted.site.as_ref().zip(is.site.as_ref()).filter(|(a, b)| !a.eq_ignore_ascii_case(b))
    {
        return Err(CliError::failed(clean(&format!(
            "The file describes site {wanted}, but you chose site {is}."
        )))
        .remedy("leave out --site and QB_SITE, or correct the file"));
    }
    let watched = is.clusters.iter().filter(|(_, now)| now.adopted == Some(AdoptionState::Watched));
    let watched = watched.map(|(name, _)| name.clone()).collect();
    let comparison = compare(wanted, site, software, &watched)?;
    if let Some(conflict) = comparison.conflicts.into_iter().next() {
        return Err(conflict.into_error(wanted));
    }
    let unknown = || CliError::failed("This change cannot be applied from a file.");
    let all = comparison.changes.iter().map(|change| step(change).ok_or_else(unknown));
    let last =
        wanted.policy.as_ref().and_then(|wanted| policy(&is.policy.clone().unwrap_or_default(), wanted));
    all.chain(last.map(Ok)).collect()
}

fn policy(is: &PolicySpec, wanted: &PolicySpec) -> Option<Step> {
    let flags = |policy: &PolicySpec| {
        let list = |flag: &str, all: &Vec<String>| {
            let sorted = Vec::from_iter(BTreeSet::from_iter(all.iter().map(String::as_str)));
            format!("--{flag}={}", if all.is_empty() { "none".to_owned() } else { sorted.join(",") })
        };
        [
            policy.owners_needed.map(|count| format!("--owners-needed={count}")),
            policy.cosigned.as_ref().map(|all| list("cosigned", all)),
            policy.browser_actions.as_ref().map(|all| list("browser-actions", all)),
        ]
    };
    let words: Vec<_> =
        flags(wanted).into_iter().filter(|flag| !flags(is).contains(flag)).flatten().collect();
    (!words.is_empty()).then(|| Step::new(&["policy", "set"], words))
}

#[cfg(test)]
#[path = "difference_tests.rs"]
pub(super) mod tests;
