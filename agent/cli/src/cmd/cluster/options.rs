//! `qb cluster options` and `qb cluster set`.

use std::time::Duration;

use qb_drivers::options::{self, CIS, CIS_NEEDS, ENCRYPT, KEY, OPTIONS, Options, Published};
use qb_model::Name;
use qb_model::action::Action;
use qb_model::care::ClusterOptions;
use qb_model::fields::{self, Changes, ObjectId};
use qb_portal::view::ClusterView;
use serde::Serialize;

use crate::change::Change;
use crate::cmd::{checked, setting};
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::poll::until_done;
use crate::follow::watch::{Listing, print_or_watch};
use crate::out::table::{Column, Table};
use crate::text::{clean, nearest, typed_command};

/// How long the command waits: five API servers restart twice.
const TIME_LIMIT: Duration = Duration::from_secs(20 * 60);

/// `qb cluster set`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster set prod audit-log=on encrypt-secrets=on
  qb cluster set prod pod-security=baseline kubelet.maxPods-
  qb cluster set prod --rotate-key")]
pub struct SetArgs {
    /// The cluster
    pub cluster: Name,
    /// NAME=VALUE sets an option, NAME- resets it; `qb cluster options` lists them
    #[arg(required_unless_present = "rotate_key", value_name = "NAME=VALUE|NAME-")]
    pub options: Vec<String>,
    /// Encrypt all Secrets with a new key
    #[arg(long)]
    pub rotate_key: bool,
}

pub(in crate::cmd) fn current(cluster: &ClusterView) -> Options {
    crate::text::assignments(&cluster.options)
}

/// The options that the arguments set or reset, given those that the cluster has `now`.
pub(in crate::cmd) fn changes(now: &Options, args: &SetArgs) -> Result<Changes, CliError> {
    let mut all = Changes::new();
    let list = format!("qb cluster options {}", args.cluster);
    for word in &args.options {
        let (name, value) = match (word.split_once('='), word.strip_suffix('-')) {
            (Some((name, value)), _) => (name, Some(value)),
            (None, Some(name)) => (name, None),
            (None, None) => {
                return Err(CliError::usage(format!("{:?} is neither NAME=VALUE nor NAME-.", clean(word)))
                    .remedy(list));
            }
        };
        let read = options::read(name, value).map_err(|why| {
            let near = nearest(name, &OPTIONS.map(|row| row.name)).filter(|near| *near != name);
            let near = near.map(|near| format!(" Did you mean {near}?")).unwrap_or_default();
            CliError::usage(format!("Cannot set that: {}.{near}", clean(&why))).remedy(&list)
        })?;
        if read == (CIS, Some("on".to_owned())) {
            all.extend(CIS_NEEDS.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))));
        }
        all.insert(read.0.to_owned(), read.1);
    }
    if args.rotate_key {
        let key = Published::wanted_key(&setting::apply(now.clone(), &all));
        if key == 0 {
            let remedy = format!("qb cluster set {} {ENCRYPT}=on", args.cluster);
            return Err(CliError::usage("Secrets are not encrypted, so there is no key.").remedy(remedy));
        }
        all.insert(KEY.to_owned(), Some(key.saturating_add(1).to_string()));
    }
    Ok(all)
}

/// The action that makes these changes to the cluster's options.
pub(in crate::cmd) fn action(args: &SetArgs, changes: &Changes) -> Result<Action, CliError> {
    let like = ClusterOptions { cluster: args.cluster.clone(), options: Vec::new() };
    setting::action(&Action::ClusterConfigure(like), changes)
}

pub(in crate::cmd) async fn set(session: &mut Session<'_>, args: &SetArgs) -> Result<(), CliError> {
    let (site, cluster) = (session.verified().await?, checked::cluster(session, &args.cluster).await?);
    let (before, object) = (current(&cluster), ObjectId::options(&args.cluster));
    let (changes, list) = (changes(&before, args)?, format!("qb cluster options {}", cluster.name));
    let wanted = setting::apply(before.clone(), &changes);
    let minor = cluster
        .version
        .to_string()
        .split('.')
        .nth(1)
        .and_then(|minor| minor.parse().ok())
        .unwrap_or_default();
    options::check(&wanted, minor)
        .map_err(|why| CliError::usage(format!("Cannot set that: {}.", clean(&why))).remedy(&list))?;
    let mut accepted_at = site.head.index;
    if wanted == before && setting::is_settled(&site, &object) {
        session.ctx.out.hint("These options are set already.");
    } else {
        let planes =
            cluster.members.iter().filter(|member| member.role == qb_model::action::NodeRole::ControlPlane);
        if planes.count() == 1
            && changes.keys().any(|name| !options::WITHOUT_RESTART.contains(&name.as_str()))
        {
            session
                .ctx
                .out
                .hint("With one control plane node, the API is unavailable while its server restarts. Pods keep running.");
        }
        let action = action(args, &changes)?;
        let Some(view) = session.change(&Change::new(action, typed_command())).await? else { return Ok(()) };
        session.finish(&view, &format!("options of {}", cluster.name), None)?;
        accepted_at = view.index.unwrap_or(u64::MAX);
    }
    if cluster.members.is_empty() || session.ctx.globals.plan.is_some() {
        return Ok(());
    }
    let observe = async |session: &Session<'_>| {
        let now = session.api.cluster(&args.cluster).await?;
        let is_set = setting::includes(&current(&now), &changes);
        if !is_set {
            // The door lags behind, or somebody has changed one of these options again.
            let site = session.refresh_verified().await?;
            let signed = site.value(&object).map(fields::values).unwrap_or_default();
            if site.head.index >= accepted_at && !setting::includes(&signed, &changes) {
                return Err(setting::replaced(&site, &object).remedy(&list));
            }
            // One OpenID option on hold suspends the others, so waiting would not help.
            let held =
                Vec::from_iter(now.options_held.iter().filter(|name| !changes.contains_key(*name)).cloned());
            let in_force = site.value(&object).map(|value| fields::values(&fields::while_held(value, &held)));
            if site.head.index >= accepted_at && !setting::includes(&in_force.unwrap_or_default(), &changes) {
                let held = clean(&held.join(", "));
                let text =
                    format!("The change is stored, but suspended while these options are on hold: {held}.");
                return Err(CliError::failed(text).remedy("qb admin review"));
            }
        }
        let is_done = is_set && now.options_wait.is_none();
        Ok((
            Vec::from_iter(
                now.options_wait.or(is_done.then(|| "The options are applied on all nodes.".to_owned())),
            ),
            is_done,
        ))
    };
    until_done(session, TIME_LIMIT, &list, observe).await
}

/// A line that names the options on hold; none if there are none.
pub(super) fn held_note(cluster: &ClusterView) -> Option<String> {
    let names = clean(&cluster.options_held.join(", "));
    (!names.is_empty())
        .then(|| format!("On hold, because a compromised key changed them: {names}. Run `qb admin review`."))
}

/// A row of the list.
#[derive(Serialize)]
struct Shown {
    name: &'static str,
    value: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    held: bool,
    takes: String,
    meaning: &'static str,
}

pub(super) async fn list(session: &mut Session<'_>, name: &Name) -> Result<(), CliError> {
    print_or_watch(session, true, async |session| {
        let cluster = session.api.cluster(name).await?;
        let mut set = current(&cluster);
        let rows = OPTIONS.map(|row| Shown {
            name: row.name,
            value: set.remove(row.name),
            held: cluster.options_held.iter().any(|held| held == row.name),
            takes: row.takes(),
            meaning: row.meaning,
        });
        let mut table = Table::new([
            Column::new("OPTION"),
            Column::new("VALUE"),
            Column::cut("ALLOWED", 2),
            Column::cut("MEANING", 1),
        ]);
        for row in &rows {
            let value = clean(row.value.as_deref().unwrap_or("-")) + if row.held { " (held)" } else { "" };
            table.row([
                row.name.to_owned().into(),
                value.into(),
                row.takes.clone().into(),
                row.meaning.to_owned().into(),
            ]);
        }
        let wait = cluster
            .options_wait
            .as_deref()
            .map(|wait| format!("Not yet applied on all nodes: {}.", clean(wait)));
        let notes = Vec::from_iter(held_note(&cluster).into_iter().chain(wait));
        let lines = cluster.options.iter().chain(&notes).map(|line| clean(line)).collect();
        let footer = (!notes.is_empty()).then(|| notes.join("\n"));
        let items = rows.into_iter().map(|row| (row.name.to_owned(), row)).collect();
        Ok(Listing { items, text: session.ctx.out.render(&table), footer, lines })
    })
    .await
}
