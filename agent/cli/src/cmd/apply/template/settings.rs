//! Plans the settings of a template that need a secret or another file: registries, backup targets and alert channels.

use std::collections::btree_map::Entry;

use qb_model::NodeId;
use qb_model::action::{Action, Holder};
use qb_model::fields::{ObjectId, Values};
use qb_model::fleet::report::SiteReport;
use qb_model::fleet::step::{Choice, Step};
use qb_orders::Request;

use super::plan::Planner;
use super::site::{Members, Secrets};
use crate::cmd::alert::channel::ChannelArgs;
use crate::cmd::apply::compare::{Change, Comparison, key};
use crate::cmd::apply::registries;
use crate::cmd::apply::settings::parse_flags;
use crate::cmd::backup::target::TargetArgs;
use crate::cmd::fleet::sign::is_fresh;
use crate::error::CliError;

fn flags(fields: &Values) -> impl Iterator<Item = (&str, &String)> {
    fields.iter().map(|(field, value)| (field.as_str(), value))
}

/// The arguments of a command that takes a name, then the value of the field `second`, and flags.
fn named<A: clap::Args + clap::FromArgMatches>(
    noun: &str,
    name: &str,
    second: &str,
    fields: &Values,
) -> Result<A, CliError> {
    let subject = format!("{noun} {name}");
    if let Some(field) = ["from", "relay"].into_iter().find(|field| fields.contains_key(*field)) {
        return Err(CliError::failed(format!(
            "{subject}: a template takes no `{field}`, since the voters hold the secret."
        ))
        .remedy("for alerts that the relay sends: qb fleet channel add --help"));
    }
    let value =
        fields.get(second).ok_or_else(|| CliError::failed(format!("{subject}: `{second}` is missing.")))?;
    parse_flags(&subject, flags(fields).filter(|(field, _)| *field != second), &[name, value])
}

/// Whether the site's targets keep fewer backups after a change. Without a schedule, they keep every backup.
fn deletes_backups(change: &Change, report: &SiteReport) -> bool {
    let Some(Request::Do(action)) = change.work.request() else { return false };
    let count = |value: Option<&String>| value?.parse::<u16>().ok();
    let keeps_fewer = |old: &Values| {
        let mut counts = change.fields.iter().filter(|(field, _)| *field != "every_minutes");
        counts.any(|(field, new)| count(new.as_ref()) < count(old.get(field)))
    };
    matches!(action.inner(), Action::BackupSchedule(_))
        && report.settings.keys().any(|key| key.starts_with("backup target "))
        && report.settings.get(&key(action)).is_none_or(keeps_fewer)
}

/// Stands for the voters in a draft, and has no secret. Its key is the base point of ed25519, which passes the checks.
fn draft_holder() -> Holder {
    let mut key = [0x66; 32];
    key[0] = 0x58;
    Holder { node: NodeId(key), sealed: Vec::new() }
}

impl Planner<'_> {
    /// Compares registries, targets and channels, too. Returns the secrets of these.
    pub(super) fn add_settings(&mut self, comparison: &mut Comparison<'_>) -> Result<Secrets, CliError> {
        let (wanted, report, mut secrets) = (self.site.wanted, self.site.report, Secrets::new());
        let (backups, alerts) =
            (wanted.backups.clone().unwrap_or_default(), wanted.alerts.clone().unwrap_or_default());
        registries::of_template(wanted, report)?.into_iter().for_each(|action| comparison.setting(action));
        let mut sealed = Vec::new();
        for (name, fields) in &backups.targets {
            let target =
                named::<TargetArgs>("backup target", name, "address", fields).and_then(|it| it.request());
            sealed.push(target.map_err(|e| wanted.origins.locate(&["backups", "targets", name], e))?);
        }
        for (name, fields) in &alerts.channels {
            sealed.push(match self.software.channels.borrow_mut().entry((name.clone(), fields.clone())) {
                Entry::Occupied(known) => known.get().clone(),
                Entry::Vacant(new) => {
                    let channel =
                        named::<ChannelArgs>("channel", name, "kind", fields).and_then(|it| it.request());
                    new.insert(channel.map_err(|e| wanted.origins.locate(&["alerts", "channels", name], e))?)
                        .clone()
                }
            });
        }
        for secret in sealed {
            let (subject, before) = (key(&secret.action), comparison.changes.len());
            comparison.setting(secret.action.clone());
            if comparison.changes.len() > before {
                self.plan.needs_members = true;
                let why = match &self.site.members {
                    _ if report.is_some_and(|report| !is_fresh(report)) => {
                        Some("; apply again when the site is online".to_owned())
                    }
                    Members::Unverified(why) => {
                        Some(format!(", and the site's voters cannot be verified. {why}"))
                    }
                    _ => None,
                };
                if let Some(why) = why {
                    comparison.changes.pop();
                    self.plan.conflicts.push(format!("{subject} has a secret{why}"));
                }
            }
            secrets.insert(subject, secret);
        }
        // Every report has the maintenance policy.
        let is_extra = |key: &&String| {
            !comparison.described.contains(*key) && **key != ObjectId::maintenance_policy().to_string()
        };
        self.plan
            .extra
            .extend(report.into_iter().flat_map(|report| report.settings.keys()).filter(is_extra).cloned());
        self.plan.deletes_backups =
            report.is_some_and(|report| comparison.changes.iter().any(|it| deletes_backups(it, report)));
        Ok(secrets)
    }

    /// The step with its secret, if it has one: sealed to the site's voters, or to its bootstrap key while it has none.
    pub(super) fn sealed(&self, step: Step, secrets: &Secrets) -> Result<Step, CliError> {
        let Step::Do(action) = &step else { return Ok(step) };
        let Some(secret) = secrets.get(&key(action)) else { return Ok(step) };
        Ok(if let Members::Verified(site) = &self.site.members {
            Step::Do(secret.sealed_to(self.site.id, site.holders(&[])?)?)
        } else if self.site.report.is_some() {
            Step::Do(
                Step::Reseal(action.clone())
                    .complete(Choice { holders: vec![draft_holder()], ..Choice::default() }),
            )
        } else {
            let founder = Vec::from_iter(self.site.keys.map(|keys| NodeId(keys.founder.0)));
            Step::Reseal(secret.sealed_to(self.site.id, founder)?)
        })
    }
}
