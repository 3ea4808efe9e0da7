//! Compares a site's description with what is known of the site, and gives the requests between them. Pure. Files for one
//! site and templates share it; each adds what needs a secret or another file.

mod clusters;
mod machines;
mod resolve;

use std::collections::BTreeSet;

use qb_model::Name;
use qb_model::action::Action;
use qb_model::fields::{Changes, ObjectId, Values};
use qb_model::fleet::report::setting_values;
use qb_orders::{Request, Site, Software};

pub(super) use self::resolve::resolve;
use super::file::SiteFile;
use super::settings;
use crate::cmd::work::Work;
use crate::error::CliError;
use crate::text::clean;

/// A difference that can be removed.
pub(super) struct Change {
    pub work: Work,
    /// The cluster in the description that it comes from.
    pub cluster: Option<Name>,
    /// The fields that differ.
    pub fields: Changes,
    /// Their old and new values, for people.
    pub lines: Vec<String>,
}

/// A difference that `qb apply` cannot remove.
#[derive(Debug)]
pub(super) struct Conflict {
    /// The cluster in the description.
    pub cluster: Name,
    /// Without a capital and a full stop.
    pub text: String,
    pub remedy: String,
}

/// How a site departs from its description.
pub(super) struct Comparison<'a> {
    site: &'a Site,
    software: Software<'a>,
    /// The adopted clusters that qb only watches.
    watched: &'a BTreeSet<String>,
    /// In the sequence in which they are made.
    pub changes: Vec<Change>,
    pub conflicts: Vec<Conflict>,
    /// What the site's clusters have beyond the description. It stays.
    pub extra: Vec<String>,
    /// The keys of the settings that were compared.
    pub described: BTreeSet<String>,
}

/// The key under which a site has the setting of an action.
pub(super) fn key(action: &Action) -> String {
    ObjectId::of(action).map(|object| object.to_string()).unwrap_or_default()
}

/// The wanted fields that differ from `old`, and a line for each.
pub(super) fn differing(subject: &str, old: &Values, mut wanted: Changes) -> (Changes, Vec<String>) {
    wanted.retain(|field, new| old.get(field) != new.as_ref());
    let line = |(field, new): (&String, &Option<String>)| match (old.get(field), new) {
        (Some(old), Some(new)) => format!("~ {subject} {field}: {old} -> {new}"),
        (None, Some(new)) => format!("+ {subject} {field}: {new}"),
        (_, None) => format!("- {subject} {field}"),
    };
    let lines = wanted.iter().map(line).collect();
    (wanted, lines)
}

/// Compares a [resolved](resolve) description with a site. Settings come first, since upgrades follow their policies, and
/// those that need their cluster last.
///
/// # Errors
/// The description is invalid or contradicts itself. The error names file and line.
pub(super) fn compare<'a>(
    wanted: &SiteFile,
    site: &'a Site,
    software: Software<'a>,
    watched: &'a BTreeSet<String>,
) -> Result<Comparison<'a>, CliError> {
    let (changes, conflicts, extra, described) = Default::default();
    let mut all = Comparison { site, software, watched, changes, conflicts, extra, described };
    let needs_cluster =
        |action: &Action| matches!(action, Action::ClusterGrant(_) | Action::BackupVolumes(_));
    let (last, settings): (Vec<_>, Vec<_>) = settings::actions(wanted)?.into_iter().partition(needs_cluster);
    settings.into_iter().for_each(|action| all.setting(action));
    all.labels(wanted);
    let places =
        machines::places(wanted, site).map_err(|error| wanted.origins.locate(&["clusters"], error))?;
    let others = site.clusters.keys().filter(|name| !wanted.clusters.contains_key(name.as_str()));
    all.extra.extend(others.map(|name| format!("cluster {name}")));
    for name in wanted.clusters.keys() {
        let members = Vec::from_iter(places.iter().filter(|(_, of)| *of == name).map(|(node, _)| *node));
        all.cluster(name, wanted, &members)?;
    }
    last.into_iter().for_each(|action| all.setting(action));
    Ok(all)
}

impl Comparison<'_> {
    fn push(&mut self, request: Request, (fields, lines): (Changes, Vec<String>)) {
        let cluster = match &request {
            Request::Do(Action::ClusterAddonSet { cluster, .. }) => Some(cluster.clone()),
            Request::Do(Action::ClusterGroupSet(group)) => Some(group.cluster.clone()),
            other => other.cluster().cloned(),
        };
        self.changes.push(Change { work: request.into(), cluster, fields, lines });
    }

    fn conflict(&mut self, cluster: &Name, text: String, remedy: impl Into<String>) {
        self.conflicts.push(Conflict { cluster: cluster.clone(), text, remedy: remedy.into() });
    }

    /// Notes the fields that a site has and its description does not name.
    fn note_extra(&mut self, subject: &str, old: &Values, wanted: &Changes) {
        let extra = old.iter().filter(|(field, _)| !wanted.contains_key(*field));
        self.extra.extend(extra.map(|(field, value)| format!("{subject} {field}: {value}")));
    }

    /// Adds the change for a setting, unless the site has it.
    pub(super) fn setting(&mut self, action: Action) {
        let (subject, new) = (key(&action), setting_values(&action));
        let old = self.site.settings.get(&subject);
        let (fields, is_new) = match (action.named_fields(), old) {
            // The defaults of a new setting would only lengthen the plan.
            ([], None) => {
                let is_subject = |field: &str| ["rule", "admin", "cluster", "namespace"].contains(&field);
                (Vec::from_iter(new.keys().filter(|field| new[*field] != "0" && !is_subject(field))), true)
            }
            ([], Some(old)) => (Vec::from_iter(old.keys().chain(new.keys())), false),
            (named, _) => (Vec::from_iter(named), false),
        };
        let wanted = fields.into_iter().map(|field| (field.clone(), new.get(field).cloned())).collect();
        let difference = differing(&subject, &old.cloned().unwrap_or_default(), wanted);
        self.described.insert(subject);
        if is_new || !difference.0.is_empty() {
            self.push(Request::Do(action), difference);
        }
    }
}

impl Conflict {
    /// The error for a file that is applied whole or not at all.
    pub(super) fn into_error(self, wanted: &SiteFile) -> CliError {
        let error = CliError::failed(clean(&format!("Cannot apply this: {}.", self.text)));
        wanted.origins.locate(&["clusters", self.cluster.as_str()], error.remedy(clean(&self.remedy)))
    }
}
