//! The differences of one site as the work that removes them, each with the command that would do the same. Pure.

use std::collections::{BTreeMap, BTreeSet};

use qb_model::action::Action;
use qb_orders::{Request, Site, Software};
use qb_portal::view::AdoptionState;

use super::compare::{Change, compare};
use super::file::{PolicySpec, SiteFile};
use super::settings::parse_flags;
use super::step::{Step, difference_line, line};
use crate::cmd::cluster::create;
use crate::cmd::planning::words;
use crate::cmd::policy::PolicySetArgs;
use crate::cmd::work::Work;
use crate::cmd::{planning, setting};
use crate::error::CliError;
use crate::text::clean;

impl Step {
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
                let value = |(flag, value): (&str, String)| (flag.to_owned(), Some(value));
                (is.policy.as_ref().map(|now| policy_flags(now).into_iter().map(value).collect()), rest)
            }
            _ => return Vec::new(),
        };
        let old = old.unwrap_or_default();
        let line = |word: &&str| {
            let (field, new) = assignment(word);
            difference_line(&field, old.get(&field).and_then(Option::as_ref), new.as_ref(), str::to_owned)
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
}

/// The field and value of `NAME=VALUE`, `--NAME=VALUE` or `NAME-`.
fn assignment(word: &str) -> (String, Option<String>) {
    let (field, value) = word.split_once('=').map_or((word, None), |(field, value)| (field, Some(value)));
    (field.trim_matches('-').to_owned(), value.map(str::to_owned))
}

fn ignoring(codes: &[String]) -> impl Iterator<Item = String> {
    codes.iter().map(|code| format!("--ignore={code}"))
}

/// The command that does the same as some work.
fn arguments(work: &Work) -> Option<Vec<String>> {
    if let Work::Adopt(cluster, nodes) = work {
        return Some(line(&["cluster", "adopt", cluster.as_str()], nodes.clone()));
    }
    let flag = |name: &str, value: Option<String>| value.map(|value| format!("--{name}={value}"));
    Some(match work.request()? {
        Request::LabelNode { node, labels } => line(&["node", "label", node], words(labels)),
        Request::CreateCluster(new) => {
            let driver = flag("driver", new.driver.as_ref().map(ToString::to_string));
            let settings = create::flags(new).into_iter().map(|(name, value)| format!("--{name}={value}"));
            let version = flag("version", new.version.as_ref().map(ToString::to_string));
            line(
                &["cluster", "create", new.cluster.as_str()],
                driver.into_iter().chain(settings).chain(version),
            )
        }
        Request::UpgradeCluster(it) => {
            let flags = [
                flag("version", Some(it.version.to_string())),
                flag("bundle", it.bundle.map(|it| it.to_string())),
            ];
            line(
                &["cluster", "upgrade", it.cluster.as_str()],
                flags.into_iter().flatten().chain(ignoring(&it.ignore)),
            )
        }
        Request::SetOptions { cluster, options, .. } => {
            line(&["cluster", "set", cluster.as_str()], words(options))
        }
        Request::SetAddon(it) => {
            let version = flag("version", it.version.as_ref().map(ToString::to_string));
            line(
                &["cluster", "addon", "set", it.cluster.as_str(), it.addon.as_str()],
                words(&it.options).chain(version),
            )
        }
        Request::Attach(it) => {
            let named =
                flag("control-plane", Some(it.control_plane.join(",")).filter(|names| !names.is_empty()));
            let roles = named.or(flag("control-planes", it.control_planes.map(|count| count.to_string())));
            line(
                &["cluster", "attach", it.cluster.as_str()],
                it.nodes.iter().cloned().chain(roles).chain(ignoring(&it.ignore)),
            )
        }
        Request::Do(Action::ClusterAddonSet { cluster, addon, .. }) => {
            line(&["cluster", "addon", "set", cluster.as_str(), addon.as_str(), "-f", "MANIFEST"], [])
        }
        Request::Do(Action::ClusterManage { cluster, .. }) => {
            line(&["cluster", "manage", cluster.as_str()], [])
        }
        Request::Do(Action::ClusterGroupSet(group)) => super::groups::arguments(group),
        Request::Do(action) => super::setting_steps::of(action)?,
        _ => return None,
    })
}

/// The step of a change. Of a setting that changes field by field, it signs only the fields that differ.
fn step(Change { mut work, fields, .. }: Change, site: &Site, wanted: &SiteFile) -> Result<Step, CliError> {
    match work.request() {
        Some(Request::Do(action)) if !action.named_fields().is_empty() => {
            work = setting::action(action, &fields)?.into();
        }
        Some(request @ Request::LabelNode { node, .. }) => {
            planning::plan(request, site).map_err(|error| wanted.origins.locate(&["nodes", node], error))?;
        }
        _ => {}
    }
    let arguments =
        arguments(&work).ok_or_else(|| CliError::failed("This change cannot be applied from a file."))?;
    Ok(Step::new(arguments, work))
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
    let last = policy(is, wanted).map_err(|error| wanted.origins.locate(&["policy"], error)).transpose();
    comparison.changes.into_iter().map(|change| step(change, site, wanted)).chain(last).collect()
}

/// The settings of a policy as the flags of `qb policy set`.
fn policy_flags(policy: &PolicySpec) -> Vec<(&'static str, String)> {
    let list = |all: &Vec<String>| match Vec::from_iter(BTreeSet::from_iter(all.iter().map(String::as_str))) {
        sorted if sorted.is_empty() => "none".to_owned(),
        sorted => sorted.join(","),
    };
    let all = [
        ("owners-needed", policy.owners_needed.map(|count| count.to_string())),
        ("cosigned", policy.cosigned.as_ref().map(list)),
        ("browser-actions", policy.browser_actions.as_ref().map(list)),
    ];
    all.into_iter().filter_map(|(flag, value)| Some((flag, value?))).collect()
}

/// The step for those settings of the policy that differ.
fn policy(is: &SiteFile, wanted: &SiteFile) -> Result<Option<Step>, CliError> {
    let [old, mut new] = [is, wanted].map(|file| file.policy.as_ref().map(policy_flags).unwrap_or_default());
    new.retain(|flag| !old.contains(flag));
    if new.is_empty() {
        return Ok(None);
    }
    let args: PolicySetArgs = parse_flags("policy", new.iter().map(|(flag, value)| (*flag, value)), &[])?;
    let flags = new.iter().map(|(flag, value)| format!("--{flag}={value}"));
    Ok(Some(Step::new(line(&["policy", "set"], flags), args.request(None)?.into())))
}

#[cfg(test)]
#[path = "difference_tests.rs"]
pub(super) mod tests;
