//! `qb node label`.

use qb_model::fields::Changes;
use qb_orders::Request;

use crate::change::Change;
use crate::cmd::{checked, planning, setting};
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::{assignments, clean};

use super::find::{find_member, name_of};

/// Parses changes of labels. The last one of each key counts.
///
/// # Errors
/// A change is neither `key=value` nor `key-`.
pub fn label_changes(changes: &[String]) -> Result<Changes, CliError> {
    let mut labels = Changes::new();
    // A field with a colon would be a taint.
    let is_key = |key: &str| !key.contains(':');
    for change in changes {
        if let Some((key, value)) = change.split_once('=').filter(|(key, _)| is_key(key)) {
            labels.insert(key.to_owned(), Some(value.to_owned()));
        } else if let Some(key) = change.strip_suffix('-').filter(|key| is_key(key)) {
            labels.insert(key.to_owned(), None);
        } else {
            return Err(CliError::usage(format!(
                "Invalid label {:?}: give KEY=VALUE to set a label, or KEY- to remove it.",
                clean(change)
            )));
        }
    }
    Ok(labels)
}

pub(in crate::cmd) async fn label(
    session: &mut Session<'_>,
    name: &str,
    labels: Changes,
) -> Result<(), CliError> {
    let nodes = checked::nodes(session).await?;
    let node = find_member(&nodes, name)?;
    let done = match setting::includes(&assignments(&node.labels), &labels) {
        true => format!("the labels of {} stay as they are", node.name),
        false => format!("the labels of {} are changed", node.name),
    };
    let words = Vec::from_iter(planning::words(&labels)).join(" ");
    let command = format!("qb node label {} {words}", name_of(node, &nodes));
    let request = Request::LabelNode { node: node.id.to_string(), labels };
    let order = planning::order(&request, &planning::site(session).await?)?;
    session.set(&Change::of(order, command), &done).await.map(drop)
}
