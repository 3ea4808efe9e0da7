//! `qb cluster group`: labels, taints and settings for the members whose machines match a selector.

use std::collections::BTreeSet;
use std::time::Duration;

use qb_drivers::groups::{self, marks_of, pairs, typed};
use qb_model::Name;
use qb_model::action::{Action, Label, NodeGroup, group_key};
use qb_model::fields::{ObjectId, Values};
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::Step;
use qb_portal::view::{GroupNodeView, GroupsView, NodeGroupView};
use serde::Serialize;

use super::label::taint;
use crate::change::Change;
use crate::cmd::setting;
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::poll::until_done;
use crate::follow::watch::{Listing, print_or_watch};
use crate::out::table::{Column, Table};
use crate::text::{clean, nearest, typed_command};

/// How long the command waits without news.
const TIME_LIMIT: Duration = Duration::from_secs(10 * 60);
const SETTINGS: &str = "qb cluster group settings";

/// The verbs of `qb cluster group`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb cluster group set prod gpu --selector kind=gpu --taint gpu:NoSchedule runtime=nvidia
  qb cluster group list prod
  qb cluster group remove prod gpu --plan")]
pub enum GroupCommand {
    /// Create a group or replace all of it, and wait until its nodes have it
    Set(SetArgs),
    /// List the groups of a cluster, and what each of their nodes reports
    #[command(after_help = "Examples:
  qb cluster group list prod
  qb cluster group list prod --watch
  qb cluster group list prod -o json")]
    List {
        /// The cluster
        cluster: Name,
    },
    /// Remove a group; its nodes get back what they had before
    #[command(after_help = "Examples:
  qb cluster group remove prod gpu --plan
  qb cluster group remove prod gpu
  qb cluster group remove prod gpu --no-wait")]
    Remove {
        /// The cluster
        cluster: Name,
        /// The group
        name: Name,
    },
    /// List the settings that a group can have
    #[command(after_help = "Examples:
  qb cluster group settings
  qb cluster group settings -o name
  qb cluster group settings -o json")]
    Settings,
}

/// `qb cluster group set`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster group set prod gpu --selector kind=gpu --taint gpu:NoSchedule runtime=nvidia
  qb cluster group set prod big --selector 'size in (l,xl)' --label size=big kubelet.maxPods=200
  qb cluster group set prod base --all kubelet.kubeReserved.memory=1Gi --plan

The selector looks at the labels of machines, which `qb node label` and join tokens set. What the
command does not name is taken out of the group. Kubelets restart, on one node first; pods keep running.")]
pub struct SetArgs {
    /// The cluster
    pub cluster: Name,
    /// The group
    pub name: Name,
    /// Settings of kubelet and runtime; `qb cluster group settings` lists them
    #[arg(value_name = "NAME=VALUE")]
    pub settings: Vec<String>,
    /// The machines, by their labels: kind=gpu, kind!=gpu, kind, !kind or 'rack in (a,b)', joined by commas
    #[arg(long, required_unless_present = "all")]
    pub selector: Option<String>,
    /// All members of the cluster
    #[arg(long, conflicts_with = "selector")]
    pub all: bool,
    /// A label of the nodes in Kubernetes; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub label: Vec<String>,
    /// A taint of the nodes; may be repeated
    #[arg(long, value_name = "KEY[=VALUE]:EFFECT")]
    pub taint: Vec<String>,
    /// Where the groups of a node disagree, the highest priority wins, and then the first name
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u16).range(0..=1_000))]
    pub priority: u16,
}

fn invalid(why: &str) -> CliError {
    CliError::usage(format!("Cannot set that group: {}.", clean(why)))
}

/// Sorts keys and values, of which no key may appear twice.
fn sorted(all: impl Iterator<Item = Result<(String, String), CliError>>) -> Result<Vec<Label>, CliError> {
    let mut values = Values::new();
    for pair in all {
        let (key, value) = pair?;
        if values.insert(key.clone(), value).is_some() {
            return Err(invalid(&format!("{key} is given twice")));
        }
    }
    Ok(values.into_iter().map(|(key, value)| Label { key, value }).collect())
}

fn read_setting(word: &str) -> Result<(String, String), CliError> {
    let (name, value) = word
        .split_once('=')
        .ok_or_else(|| invalid(&format!("{word:?} is not NAME=VALUE")).remedy(SETTINGS))?;
    groups::read(name, value).map(|(name, value)| (name.to_owned(), value)).map_err(|why| {
        let names = Vec::from_iter(groups::rows().iter().map(|row| row.name));
        let near = nearest(name, &names).filter(|near| !near.eq_ignore_ascii_case(name));
        invalid(&why).remedy(near.map_or_else(|| SETTINGS.to_owned(), |near| format!("did you mean {near}?")))
    })
}

/// The group that the arguments describe, in the one form that is signed.
///
/// # Errors
/// The selector, a label, a taint or a setting is invalid.
pub(in crate::cmd) fn group(args: &SetArgs) -> Result<NodeGroup, CliError> {
    let selector = args.selector.as_deref().unwrap_or_default().trim().parse::<Selector>();
    let selector = selector.map_err(|why| invalid(&why.to_string()))?;
    // An empty variable in a script must not select every node.
    if selector.is_all() && !args.all {
        return Err(invalid("the selector is empty").remedy("to select all members, give --all"));
    }
    let label = |word: &String| {
        let pair = word.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned()));
        pair.ok_or_else(|| invalid(&format!("the label {word:?} is not KEY=VALUE")))
    };
    let read_taint = |word: &String| {
        taint(word).ok_or_else(|| {
            invalid(&format!("the taint {word:?} is neither KEY=VALUE:EFFECT nor KEY:EFFECT"))
                .remedy("effects are NoSchedule, PreferNoSchedule and NoExecute")
        })
    };
    let group = NodeGroup {
        cluster: args.cluster.clone(),
        name: args.name.clone(),
        selector: selector.to_string(),
        priority: args.priority,
        labels: sorted(args.label.iter().map(label))?,
        taints: Vec::from_iter(args.taint.iter().map(read_taint).collect::<Result<BTreeSet<_>, _>>()?),
        settings: sorted(args.settings.iter().map(|word| read_setting(word)))?,
    };
    Step::Do(Action::ClusterGroupSet(group.clone())).check().map_err(|why| invalid(&why.to_string()))?;
    Ok(group)
}

/// A group as views show it.
pub(in crate::cmd) fn shown(group: &NodeGroup) -> NodeGroupView {
    let words = |values: Values| values.iter().map(|(field, value)| typed(field, value)).collect();
    NodeGroupView {
        name: group.name.to_string(),
        selector: group.selector.clone(),
        priority: group.priority,
        labels: words(pairs(&group.labels)),
        taints: words(marks_of(&[], &group.taints)),
        settings: words(pairs(&group.settings)),
    }
}

fn has(node: &GroupNodeView, name: &str) -> bool {
    node.groups.iter().any(|group| group == name)
}

/// Sets or removes a group, and waits for the nodes that have it or had it.
pub(in crate::cmd) async fn change(
    session: &mut Session<'_>,
    (cluster, name): (&Name, &Name),
    action: Action,
) -> Result<(), CliError> {
    let before = session.api.cluster(cluster).await?.groups.unwrap_or_default();
    let (site, object) = (session.verified().await?, ObjectId::Setting(group_key(cluster, name)));
    let wanted = if let Action::ClusterGroupSet(group) = &action { Some(shown(group)) } else { None };
    let value = wanted.is_some().then(|| action.clone());
    let mut accepted_at = site.head.index;
    if value.is_some() && site.value(&object) == value.as_ref() && setting::is_settled(&site, &object) {
        session.ctx.out.hint("This group is set already.");
    } else {
        let change = Change::new(action, typed_command());
        let Some(view) = session.change(&change).await? else { return Ok(()) };
        session.finish(&view, &object.to_string(), None)?;
        accepted_at = view.index.unwrap_or(u64::MAX);
    }
    if session.ctx.globals.plan.is_some() {
        return Ok(());
    }
    let list = format!("qb cluster group list {cluster}");
    let observe = async |session: &Session<'_>| {
        let now = session.api.cluster(cluster).await?.groups.unwrap_or_default();
        if now.groups.iter().find(|group| group.name == name.as_str()) != wanted.as_ref() {
            // The door lags behind, or somebody has changed the group again.
            let site = session.refresh_verified().await?;
            if site.head.index >= accepted_at && site.value(&object) != value.as_ref() {
                return Err(setting::replaced(&site, &object).remedy(&list));
            }
            return Ok((Vec::new(), false));
        }
        progress(&before, &now, name.as_str()).map_err(|error| error.remedy(&list))
    };
    until_done(session, TIME_LIMIT, &list, observe).await
}

/// What the nodes of a group lack, and whether they are done.
fn progress(before: &GroupsView, now: &GroupsView, name: &str) -> Result<(Vec<String>, bool), CliError> {
    let had = |node: &GroupNodeView| before.nodes.iter().any(|old| old.host == node.host && has(old, name));
    let own = Vec::from_iter(now.nodes.iter().filter(|node| has(node, name) || had(node)));
    if let Some(node) = own.iter().find(|node| node.state == "failed") {
        let text = format!("The change is stored, but {} cannot apply it: {}.", node.host, node.detail);
        return Err(CliError::failed(clean(&text)));
    }
    let open = own.iter().filter(|node| node.state != "applied");
    let open = Vec::from_iter(open.map(|node| format!("{}: {}", node.host, node.detail)));
    if !open.is_empty() {
        return Ok((open, false));
    }
    let is_empty = own.is_empty() && !before.nodes.iter().any(|old| has(old, name));
    let text =
        if is_empty { "No member is in this group." } else { "The change is applied on all its nodes." };
    Ok((vec![text.to_owned()], true))
}

/// A group with its nodes.
#[derive(Serialize)]
struct Listed {
    #[serde(flatten)]
    group: NodeGroupView,
    nodes: Vec<GroupNodeView>,
}

fn cell(words: &[String]) -> String {
    if words.is_empty() { "-".to_owned() } else { clean(&words.join(" ")) }
}

pub(super) async fn list(session: &mut Session<'_>, cluster: &Name) -> Result<(), CliError> {
    print_or_watch(session, true, async |session| {
        let GroupsView { groups, nodes } = session.api.cluster(cluster).await?.groups.unwrap_or_default();
        let mut table = Table::new(
            ["GROUP", "SELECTOR", "PRIORITY", "APPLIED", "LABELS", "TAINTS", "SETTINGS"].map(Column::new),
        );
        let mut items = Vec::new();
        for group in groups {
            let nodes = Vec::from_iter(nodes.iter().filter(|node| has(node, &group.name)).cloned());
            let applied = nodes.iter().filter(|node| node.state == "applied").count();
            table.row([
                clean(&group.name).into(),
                clean(if group.selector.is_empty() { "(all)" } else { &group.selector }).into(),
                group.priority.to_string().into(),
                format!("{applied}/{}", nodes.len()).into(),
                cell(&group.labels).into(),
                cell(&group.taints).into(),
                cell(&group.settings).into(),
            ]);
            items.push((group.name.clone(), Listed { group, nodes }));
        }
        let line = |node: &GroupNodeView| {
            let notes = [&node.detail].into_iter().chain(&node.conflicts).filter(|text| !text.is_empty());
            let notes = String::from_iter(notes.map(|text| format!("; {text}")));
            clean(&format!("{} ({}): {}{notes}", node.host, cell(&node.groups), node.state))
        };
        let lines = Vec::from_iter(nodes.iter().map(line));
        let footer = match lines.is_empty() {
            true => items
                .is_empty()
                .then(|| format!("{cluster} has no groups.  Next: qb cluster group set --help")),
            false => Some(lines.join("\n")),
        };
        Ok(Listing { items, text: session.ctx.out.render(&table), footer, lines })
    })
    .await
}

/// `qb cluster group settings`, which needs no site.
///
/// # Errors
/// stdout is closed.
pub(super) fn settings(ctx: &crate::context::Ctx) -> Result<(), CliError> {
    let mut table =
        Table::new([Column::new("SETTING"), Column::cut("ALLOWED", 2), Column::cut("MEANING", 1)]);
    let mut items = Vec::new();
    for row in groups::rows() {
        table.row([row.name.to_owned().into(), row.takes().into(), row.meaning.to_owned().into()]);
        let document = serde_json::json!({"name": row.name, "takes": row.takes(), "meaning": row.meaning});
        items.push((row.name.to_owned(), document));
    }
    let listing = Listing { items, text: ctx.out.render(&table), footer: None, lines: Vec::new() };
    crate::follow::watch::print_once(ctx, &listing, true)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(nodes: &[(&str, &str, &str)]) -> GroupsView {
        let node = |(host, group, state): &(&str, &str, &str)| GroupNodeView {
            host: (*host).to_owned(),
            groups: group.split_whitespace().map(str::to_owned).collect(),
            state: (*state).to_owned(),
            detail: "why".to_owned(),
            conflicts: Vec::new(),
        };
        GroupsView { groups: Vec::new(), nodes: nodes.iter().map(node).collect() }
    }

    #[test]
    fn it_waits_for_nodes_that_enter_or_leave_the_group_and_for_no_others() {
        let before = view(&[("a", "gpu", "applied")]);
        for (now, expected) in [
            (view(&[("a", "", "applying"), ("b", "gpu", "waiting")]), "a: why, b: why"),
            (
                view(&[("b", "gpu", "applied"), ("c", "other", "failed")]),
                "The change is applied on all its nodes.",
            ),
            (view(&[("a", "", "failed")]), "The change is stored, but a cannot apply it: why."),
        ] {
            let said =
                progress(&before, &now, "gpu").map_or_else(|error| error.text, |(lines, _)| lines.join(", "));
            assert_eq!(said, expected);
        }
    }
}
