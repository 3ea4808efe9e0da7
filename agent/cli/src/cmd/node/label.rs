//! `qb node label`.

use qb_model::action::{Action, Label};
use qb_model::intent::ObjectRef;

use crate::change::Change;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::clean;

use super::find::{find, name_of};

/// Applies changes to labels. The result is sorted by key.
///
/// # Errors
/// A change is neither `key=value` nor `key-`.
pub fn apply_changes(now: &[String], changes: &[String]) -> Result<Vec<Label>, CliError> {
    let split = |text: &str| text.split_once('=').map(|(k, v)| (k.to_owned(), v.to_owned()));
    let mut labels: std::collections::BTreeMap<String, String> =
        now.iter().filter_map(|l| split(l)).collect();
    for change in changes {
        if let Some((key, value)) = split(change) {
            labels.insert(key, value);
        } else if let Some(key) = change.strip_suffix('-') {
            labels.remove(key);
        } else {
            return Err(CliError::usage(format!(
                "Invalid label {:?}: give KEY=VALUE to set a label, or KEY- to remove it.",
                clean(change)
            )));
        }
    }
    Ok(labels.into_iter().map(|(key, value)| Label { key, value }).collect())
}

pub(in crate::cmd) async fn label(
    session: &mut Session<'_>,
    name: &str,
    changes: &[String],
) -> Result<(), CliError> {
    let nodes = session.api.nodes().await?;
    let node = find(&nodes, name)?;
    let labels = apply_changes(&node.labels, changes)?;
    let done = match labels == apply_changes(&node.labels, &[])? {
        true => format!("the labels of {} stay as they are", node.name),
        false => format!("the labels of {} are changed", node.name),
    };
    let action = Action::NodeLabel { node: node.id, labels };
    let command = format!("qb node label {} {}", name_of(node, &nodes), changes.join(" "));
    let mut change = Change::new(action, command);
    change.expect.push((ObjectRef::Node(node.id), node.generation));
    change.hosts.insert(node.id, node.name.clone());
    if let Some(view) = session.change(&change).await? {
        session.finish(&view, &done, None)?;
    }
    Ok(())
}
