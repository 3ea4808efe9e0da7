//! `qb cluster options` and `qb cluster set`.

use std::time::Duration;

use qb_drivers::options::{OPTIONS, Options};
use qb_model::Name;
use qb_model::fields::{self, Changes, ObjectId};
use qb_orders::Request;
use qb_portal::view::ClusterView;
use serde::Serialize;

use crate::change::Change;
use crate::cmd::{planning, setting};
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::poll::until_done;
use crate::follow::watch::{Listing, print_or_watch};
use crate::out::table::{Column, Table};
use crate::text::{clean, typed_command};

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

impl SetArgs {
    /// Their request.
    ///
    /// # Errors
    /// An option is malformed.
    pub(in crate::cmd) fn request(&self) -> Result<Request, CliError> {
        let options = planning::assignments(&self.options, &format!("qb cluster options {}", self.cluster))?;
        Ok(Request::SetOptions { cluster: self.cluster.clone(), options, rotate_key: self.rotate_key })
    }
}

pub(in crate::cmd) async fn set(
    session: &mut Session<'_>,
    name: &Name,
    request: &Request,
) -> Result<(), CliError> {
    let (site, (known, cluster)) = (session.verified().await?, planning::site_with(session, name).await?);
    let (object, list) = (ObjectId::options(name), format!("qb cluster options {}", cluster.name));
    let plan = planning::plan(request, &known)?;
    let (notes, order) = (plan.notes.clone(), planning::only(plan)?);
    let (new, named) = (fields::values(&order.action), order.action.named_fields());
    let changes = Changes::from_iter(named.iter().map(|name| (name.clone(), new.get(name).cloned())));
    let mut accepted_at = site.head.index;
    if setting::includes(&current(&cluster), &changes) && setting::is_settled(&site, &object) {
        session.ctx.out.hint("These options are set already.");
    } else {
        notes.iter().for_each(|note| session.ctx.out.hint(note));
        let Some(view) = session.change(&Change::of(order, typed_command())).await? else { return Ok(()) };
        session.finish(&view, &format!("options of {}", cluster.name), None)?;
        accepted_at = view.index.unwrap_or(u64::MAX);
    }
    if cluster.members.is_empty() || session.ctx.globals.plan.is_some() {
        return Ok(());
    }
    let observe = async |session: &Session<'_>| {
        let now = session.api.cluster(name).await?;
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
