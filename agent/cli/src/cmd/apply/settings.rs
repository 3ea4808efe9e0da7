//! Reads the settings of a file that have no secret: grants, healing, maintenance, drains, backups, and
//! thresholds. Their fields are the flags of their commands, so both take the same values.

use qb_model::action::Action;
use qb_model::fields::Values;
use qb_orders::{Request, Site};

use super::file::SiteFile;
use crate::args::drain::{DrainArgs, DrainPolicyArgs};
use crate::cmd::alert::rules::ThresholdArgs;
use crate::cmd::backup::{target, volumes};
use crate::cmd::cluster::grant::GrantArgs;
use crate::cmd::node::policy;
use crate::cmd::{heal, planning};
use crate::error::CliError;
use crate::text::clean;

/// Parses fields of a file as the flags of a command, so that both take the same values.
pub(super) fn parse_flags<'a, A: clap::Args + clap::FromArgMatches>(
    subject: &str,
    flags: impl IntoIterator<Item = (&'a str, &'a String)>,
    positional: &[&str],
) -> Result<A, CliError> {
    let flags = flags.into_iter().map(|(field, value)| format!("--{}={value}", field.replace('_', "-")));
    let words = flags.chain(["--"].iter().chain(positional).map(ToString::to_string));
    let command = A::augment_args(clap::Command::new("qb").no_binary_name(true).disable_help_flag(true));
    command.try_get_matches_from(words).and_then(|matches| A::from_arg_matches(&matches)).map_err(|error| {
        let text = error.to_string().replace("unexpected argument", "unknown field").replace("'--", "'");
        let why =
            text.lines().next().unwrap_or_default().trim_start_matches("error: ").trim_end_matches(" found");
        CliError::failed(format!("{subject}: {why}."))
    })
}

/// Parses fields as the flags of a command that has these positional arguments.
pub(super) fn arguments<A: clap::Args + clap::FromArgMatches>(
    subject: &str,
    fields: &Values,
    positional: &[&str],
) -> Result<A, CliError> {
    // The parser gives a null as its text. Taken as a value, it would clear what the site has.
    if let Some((field, _)) = fields.iter().find(|(_, value)| ["", "~", "null"].contains(&value.as_str())) {
        return Err(CliError::failed(clean(&format!("{subject}: `{field}` has no value.")))
            .remedy("give it one, or remove the line"));
    }
    parse_flags(subject, fields.iter().map(|(field, value)| (field.as_str(), value)), positional)
}

/// The order for an entry under `grants`: `WHO` or `WHO/NAMESPACE`, and its role.
fn grant(cluster: &str, key: &str, role: Option<&String>) -> Result<Action, CliError> {
    let (who, namespace) = key.split_once('/').map_or((key, None), |(who, namespace)| (who, Some(namespace)));
    let role = role.ok_or_else(|| {
        let namespace = namespace.map(|namespace| format!(" --namespace {namespace}")).unwrap_or_default();
        CliError::failed(clean(&format!("The grant for {key} has no role, and a file never revokes one.")))
            .remedy(clean(&format!(
                "remove the line, and run: qb cluster ungrant {cluster} {who}{namespace}"
            )))
    })?;
    let mut fields = Values::from([("role".to_owned(), role.clone())]);
    fields.extend(namespace.map(|namespace| ("namespace".to_owned(), namespace.to_owned())));
    let who = who.trim().to_lowercase();
    arguments::<GrantArgs>(&format!("grant for {key}"), &fields, &[cluster, &who])?.action()
}

/// The orders that these sections stand for, whatever the site has now.
///
/// # Errors
/// A field or a value is invalid, or two entries are about the same thing. The error names file and line.
pub(super) fn actions(file: &SiteFile) -> Result<Vec<Action>, CliError> {
    let mut all: Vec<Action> = Vec::new();
    let mut add = |keys: &[&str], action: Result<Action, CliError>| {
        let checked = action.and_then(|action| {
            let object = qb_model::fields::ObjectId::of(&action);
            if all.iter().any(|other| qb_model::fields::ObjectId::of(other) == object) {
                return Err(CliError::failed(clean(&format!("{} is described twice.", keys.join(".")))));
            }
            let bounds = qb_model::fleet::step::Step::Do(action.clone()).check();
            bounds.map_err(|why| CliError::failed(clean(&format!("{}: {why}.", keys.join(".")))))?;
            Ok(action)
        });
        checked.map(|action| all.push(action)).map_err(|error| file.origins.locate(keys, error))
    };
    if !file.maintenance.is_empty() {
        let args = arguments("maintenance", &file.maintenance, &[]);
        add(&["maintenance"], args.and_then(|args| policy::action(&args)))?;
    }
    if !file.drains.is_empty() {
        let args = arguments::<DrainArgs>("drains", &file.drains, &[]);
        add(
            &["drains"],
            args.and_then(|drain| policy::drain_action(&DrainPolicyArgs { drain, reset: false })),
        )?;
    }
    for fields in file.backups.iter().map(|backups| &backups.schedule).filter(|fields| !fields.is_empty()) {
        let args = arguments("backup schedule", fields, &[]);
        add(&["backups", "schedule"], args.and_then(|args| target::schedule_action(&args)))?;
    }
    for (rule, fields) in
        file.alerts.iter().flat_map(|it| &it.thresholds).filter(|(_, fields)| !fields.is_empty())
    {
        // A threshold that the entry lacks gets its default.
        let request = arguments::<ThresholdArgs>(rule, fields, &[]).and_then(|args| args.request(rule));
        let order = request.and_then(|it| planning::order(&Request::SetThresholds(it), &Site::default()));
        add(&["alerts", "thresholds", rule], order.map(|order| order.action))?;
    }
    if !file.healing.is_empty() {
        let args = arguments::<heal::HealArgs>("healing", &file.healing, &[]);
        add(&["healing"], args.map(|args| Action::HealSet(args.policy())))?;
    }
    for (cluster, spec) in &file.clusters {
        for (key, role) in &spec.grants {
            add(&["clusters", cluster, "grants", key], grant(cluster, key, role.as_ref()))?;
        }
    }
    // Their flags check the bounds, and a fleet's check would refuse them.
    for (cluster, spec) in file.clusters.iter().filter(|(_, spec)| !spec.volume_backups.is_empty()) {
        let args = arguments::<volumes::EnableArgs>("volume_backups", &spec.volume_backups, &[cluster]);
        let args =
            args.map_err(|error| file.origins.locate(&["clusters", cluster, "volume_backups"], error))?;
        all.push(Action::BackupVolumes(args.policy()));
    }
    Ok(all)
}
