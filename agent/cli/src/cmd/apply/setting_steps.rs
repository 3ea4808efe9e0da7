//! From the settings of a file to the steps that give them to one site. A secret is read only for an entry that changes.

use qb_model::Name;
use qb_model::action::Action;
use qb_model::fields::Values;
use qb_portal::view::NodeView;

use super::file::SiteFile;
use super::review::plan_digest;
use super::settings::{self, arguments};
use super::signed_settings as signed;
use super::step::{Step, difference_line, line};
use crate::cmd::alert::channel::{self, ChannelArgs};
use crate::cmd::backup::target::{self, TargetArgs};
use crate::cmd::node::find::name_in_file;
use crate::cmd::secret::WithSecret;
use crate::error::CliError;
use crate::text::clean;

/// The fields that say where a secret is.
const SECRET: [&str; 2] = ["secret_file", "secret_env"];

/// A command with these fields as its flags.
fn with_flags(command: &[&str], fields: Values) -> Vec<String> {
    let flag = |(field, value): (String, String)| match field.as_str() {
        "relay" => "--relay".to_owned(),
        _ => format!("--{}={value}", field.replace('_', "-")),
    };
    line(command, fields.into_iter().map(flag))
}

/// The fields with `_` in their names, where the file may have `-`.
fn spelled(fields: &Values) -> Values {
    fields.iter().map(|(field, value)| (field.replace('-', "_"), value.clone())).collect()
}

fn without(mut fields: Values, names: &[&str]) -> Values {
    fields.retain(|field, _| !names.contains(&field.as_str()));
    fields
}

/// What a description has of the setting that a command changes, and whether the command replaces all of it.
fn current(command: &[&str], site: &SiteFile) -> Option<(Values, bool)> {
    let (backups, alerts) = (site.backups.as_ref(), site.alerts.as_ref());
    let (fields, is_whole) = match *command {
        ["node", "policy", ..] => (Some(site.maintenance.clone()), false),
        ["node", "drain-policy", ..] => (Some(site.drains.clone()), false),
        ["backup", "schedule", ..] => (backups.map(|it| it.schedule.clone()), false),
        ["heal", "set", ..] => (Some(site.healing.clone()), true),
        ["alert", "threshold", rule, ..] => (alerts.and_then(|it| it.thresholds.get(rule).cloned()), true),
        ["alert", "channel", "add", name, ..] => (alerts.and_then(|it| it.channels.get(name).cloned()), true),
        ["backup", "target", "add", name, ..] => (backups.and_then(|it| it.targets.get(name).cloned()), true),
        ["backup", "volumes", "enable", cluster, ..] => {
            (site.clusters.get(cluster).map(|it| it.volume_backups.clone()), true)
        }
        ["cluster", "grant", cluster, who, ref flags @ ..] => {
            let namespace = flags.iter().find_map(|flag| flag.strip_prefix("--namespace="));
            let key = namespace.map_or_else(|| who.to_owned(), |namespace| format!("{who}/{namespace}"));
            let role = site.clusters.get(cluster).and_then(|it| it.grants.get(&key).cloned().flatten());
            (role.map(|role| Values::from([("role".to_owned(), role)])), true)
        }
        _ => return None,
    };
    Some((fields.unwrap_or_default(), is_whole))
}

/// The old and new values of a step that changes a setting, as indented lines; none for any other step.
pub(super) fn differences(words: &[&str], is: &SiteFile) -> Option<Vec<String>> {
    let (old, is_whole) = current(words, is)?;
    let flags = words.iter().filter_map(|word| word.strip_prefix("--"));
    let pairs = flags.map(|flag| flag.split_once('=').unwrap_or((flag, "on")));
    let mut new = Values::from_iter(pairs.map(|(field, value)| (field.replace('-', "_"), value.to_owned())));
    if let [noun, _, "add", _, second, ..] = *words {
        new.insert(if noun == "alert" { "kind" } else { "address" }.to_owned(), second.to_owned());
    }
    let [old, new] = [old, new].map(|fields| without(fields, &[SECRET[0], SECRET[1], "namespace"]));
    let shown = |text: &str| {
        if text.contains('\n') { format!("(text {})", plan_digest(&text.into())) } else { text.to_owned() }
    };
    let names = std::collections::BTreeSet::from_iter(new.keys().chain(old.keys().filter(|_| is_whole)));
    let changed = names.into_iter().filter(|field| old.get(*field) != new.get(*field));
    let mut lines =
        Vec::from_iter(changed.map(|field| difference_line(field, old.get(field), new.get(field), shown)));
    if words.starts_with(&["backup", "schedule"]) && old.is_empty() {
        lines.push("  Targets then delete the backups that this schedule does not keep.".to_owned());
    }
    Some(lines)
}

/// The command for a setting without a secret.
pub(super) fn of(action: &Action) -> Option<Vec<String>> {
    // The name of a signed field can end with its unit.
    let some = |command: &[&str], mut fields: Values| {
        fields.retain(|flag, _| {
            action.named_fields().iter().any(|field| field == flag || field.starts_with(&format!("{flag}_")))
        });
        with_flags(command, fields)
    };
    Some(match action.inner() {
        Action::MaintenanceSet(it) => some(&["node", "policy"], signed::maintenance(it)),
        Action::DrainSet(it) => some(&["node", "drain-policy"], signed::drains(it)),
        Action::BackupSchedule(it) => some(&["backup", "schedule"], signed::schedule(it)),
        Action::BackupVolumes(it) => {
            with_flags(&["backup", "volumes", "enable", it.cluster.as_str()], signed::volume_backups(it))
        }
        Action::HealSet(it) => with_flags(&["heal", "set"], signed::healing(it)),
        Action::AlertThreshold { rule, thresholds } => {
            with_flags(&["alert", "threshold", rule.as_str()], signed::thresholds(thresholds.as_ref()?))
        }
        Action::ClusterGrant(it) => {
            let flags = it.namespace.iter().map(|namespace| format!("--namespace={namespace}"));
            let command = ["cluster", "grant", it.cluster.as_str(), it.admin.as_str()];
            line(&command, flags.chain([format!("--role={}", it.role)]))
        }
        _ => return None,
    })
}

/// A target or a channel of a file.
struct Sealed<'a> {
    /// The command that adds it, up to its name.
    command: [&'a str; 4],
    /// The field that is the command's next argument.
    second: &'static str,
}

impl Sealed<'_> {
    fn subject(&self) -> String {
        clean(&format!("{} {}", self.command[1], self.command[3]))
    }

    fn arguments<A: clap::Args + clap::FromArgMatches>(&self, fields: &Values) -> Result<A, CliError> {
        let second = fields.get(self.second).ok_or_else(|| {
            let [noun, kind, _, name] = self.command;
            CliError::failed(format!("{}: `{}` is missing.", self.subject(), self.second)).remedy(clean(
                &format!(
                    "add it; a file never removes a {kind}, but this does: qb {noun} {kind} remove {name}"
                ),
            ))
        })?;
        let flags = without(fields.clone(), &[self.second, "from", "relay"]);
        arguments(&self.subject(), &flags, &[self.command[3], second])
    }

    /// Its fields in their signed form. Its secret is not read.
    fn normal(&self, fields: &Values) -> Result<Values, CliError> {
        Ok(match self.second {
            "kind" => signed::channel(&channel::settings(self.arguments(fields)?, "")?),
            _ => signed::target(&target::settings(&self.arguments(fields)?)?),
        })
    }

    /// Reads and checks its secret.
    fn request(&self, fields: &Values) -> Result<WithSecret, CliError> {
        match self.second {
            "kind" => self.arguments::<ChannelArgs>(fields)?.request(),
            _ => self.arguments::<TargetArgs>(fields)?.request(),
        }
    }

    /// Who holds the secret: as the file says, and else as before.
    fn holders(&self, fields: &Values, old: &Values, nodes: &[NodeView]) -> Result<Values, CliError> {
        let (mut holders, given) = (Values::new(), |field: &str| fields.get(field).or(old.get(field)));
        if let Some(list) = given("from") {
            let name = |name: &str| name_in_file(nodes, name);
            let names = list.split(',').map(name).collect::<Result<std::collections::BTreeSet<_>, _>>()?;
            holders.insert("from".to_owned(), Vec::from_iter(names).join(","));
        }
        match given("relay").map(|word| qb_model::units::switch(word.as_ref())) {
            None | Some(Ok(false)) => {}
            Some(Ok(true)) if self.second == "kind" => {
                holders.insert("relay".to_owned(), "on".to_owned());
            }
            _ => {
                let text = format!("{}: `relay` takes on or off, and only for a channel.", self.subject());
                return Err(CliError::failed(text));
            }
        }
        Ok(holders)
    }

    /// The step for it; none if the site has it, whatever its secret is.
    fn step(&self, fields: &Values, is: &SiteFile, nodes: &[NodeView]) -> Result<Option<Step>, CliError> {
        let (fields, (old, _)) = (spelled(fields), current(&self.command, is).unwrap_or_default());
        let holders = self.holders(&fields, &old, nodes)?;
        let mut new = self.normal(&fields)?;
        // A chat's server follows from its secret.
        if let Some(url) = old.get("url").filter(|_| !new.contains_key("url")) {
            new.insert("url".to_owned(), url.clone());
        }
        new.extend(holders.clone());
        if new == without(old.clone(), &SECRET) {
            return Ok(None);
        }
        let secret = Values::from_iter(
            SECRET.iter().filter_map(|&field| Some((field.to_owned(), fields.get(field)?.clone()))),
        );
        if secret.is_empty() && old.contains_key("secret_env") && self.second == "kind" {
            return Err(CliError::failed(format!("{} changes, and would lose its secret.", self.subject()))
                .remedy("name the secret with `secret_file` or `secret_env`"));
        }
        let mut work = self.request(&fields)?;
        work.from = holders.get("from").iter().flat_map(|list| list.split(',')).map(str::to_owned).collect();
        work.relay = holders.contains_key("relay");
        if let Action::AlertChannelSet(channel) = &work.action {
            new.extend(signed::channel(channel));
        }
        let second = new.remove(self.second).unwrap_or_default();
        new.extend(secret);
        Ok(Some(Step::new(with_flags(&[&self.command[..], &[second.as_str()]].concat(), new), work.into())))
    }
}

/// Checks whom the grants name, and adds the steps for targets and channels. These may name clusters, so they follow the
/// others, and only the security policy comes later.
///
/// # Errors
/// An entry is invalid, or its secret cannot be read. The error names file and line.
pub(super) fn add(
    steps: &mut Vec<Step>,
    (is, wanted): (&SiteFile, &SiteFile),
    nodes: &[NodeView],
    can_be_granted: impl Fn(&Name) -> bool,
) -> Result<(), CliError> {
    for action in &settings::actions(wanted)? {
        if let Action::ClusterGrant(grant) = action
            && !can_be_granted(&grant.admin)
        {
            let error = CliError::failed(format!(
                "{} is neither an administrator nor a group of this site.",
                grant.admin
            ))
            .remedy("for the administrators see qb admin list; for the groups, qb sso show");
            let keys = ["clusters", grant.cluster.as_str(), "grants", &signed::grantee(grant)];
            return Err(wanted.origins.locate(&keys, error));
        }
    }
    let mut later = Vec::new();
    for (name, fields) in wanted.backups.iter().flat_map(|backups| &backups.targets) {
        let entry = Sealed { command: ["backup", "target", "add", name], second: "address" };
        let step = entry.step(fields, is, nodes);
        later.extend(step.map_err(|error| wanted.origins.locate(&["backups", "targets", name], error))?);
    }
    for (name, fields) in wanted.alerts.iter().flat_map(|alerts| &alerts.channels) {
        let entry = Sealed { command: ["alert", "channel", "add", name], second: "kind" };
        let step = entry.step(fields, is, nodes);
        later.extend(step.map_err(|error| wanted.origins.locate(&["alerts", "channels", name], error))?);
    }
    let at = steps.iter().position(|step| step.arguments[0] == "policy").unwrap_or(steps.len());
    steps.splice(at..at, later);
    Ok(())
}

#[cfg(test)]
#[path = "settings_tests.rs"]
mod tests;
