//! Completes the plan of removing an add-on with the objects that its cluster has. A control plane node judges them by
//! the same code with which it deletes them later.

use std::sync::Arc;

use qb_model::Name;
use qb_model::action::Action;
use qb_model::basics::driver::capabilities;
use qb_portal::view::PlanView;

use super::addons::HOOKS_NOT_RUN;
use super::drain_plan::{DEADLINE, ask_cluster};
use super::{inspection, plan};
use crate::context::node::Node;
use crate::context::text::clean_line;
use crate::messages::kind;

/// The lines of the plan, from this control plane node's executor.
pub(super) async fn ask_executor(
    node: &Node,
    (cluster, addon, delete): (Name, Name, Vec<String>),
) -> Result<Vec<String>, String> {
    inspection::executor(node)?.plan_addon_removal(cluster, addon, delete).await.map_err(|e| e.to_string())
}

/// Puts the cluster's answer in place of the lines that the site made from the manifest. Without an answer these stay, and
/// the plan says so. `level_line` follows its line, since `qb` hides the line at that index.
fn merge(changes: &mut Vec<String>, level_line: &mut Option<usize>, answer: Result<Vec<String>, String>) {
    match answer {
        Ok(lines) => {
            let warnings = Vec::from_iter(
                changes
                    .iter()
                    .filter(|line| line.starts_with("! site") || line.starts_with(HOOKS_NOT_RUN))
                    .cloned(),
            );
            let about_level = level_line.and_then(|at| changes.get(at).cloned());
            changes.truncate(1);
            changes.extend(lines.iter().map(|line| clean_line(line)).chain(warnings));
            *level_line = about_level.and_then(|wanted| changes.iter().rposition(|line| *line == wanted));
        }
        Err(why) => changes.push(format!(
            "! The cluster cannot be queried, so this plan does not show which objects stay: {}",
            clean_line(&why)
        )),
    }
}

/// Completes the plan of an action that removes an add-on from a cluster of Kubernetes. Any other plan stays as it is.
pub(super) async fn complete(node: &Arc<Node>, action: &Action, view: &mut PlanView) {
    let Action::ClusterAddonRemove { cluster, addon } = action.base() else { return };
    let is_kubernetes =
        node.site().cluster(cluster).is_some_and(|known| capabilities(known.driver.as_str()).kubernetes);
    if view.rejected.is_some() || !is_kubernetes {
        return;
    }
    let named = action.named_objects();
    view.changes
        .extend(named.iter().map(|name| format!("  - {name}  with all contents, if the add-on created it")));
    let request = (cluster.clone(), addon.clone(), named.to_vec());
    let local = ask_executor(node, request.clone());
    let asked = ask_cluster(node, cluster, kind::ADDON_REMOVAL, &request, local);
    let answer = tokio::time::timeout(DEADLINE, asked).await;
    let late = |_| Err(format!("it did not answer within {} s", DEADLINE.as_secs()));
    merge(&mut view.changes, &mut view.level_line, answer.unwrap_or_else(late));
    view.digest = plan::digest(view);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_has_the_clusters_objects_or_says_why_not() {
        let merged = |answer| {
            let mut changes = vec!["- add-on web".to_owned(), "  - Service a  unless".to_owned()];
            merge(&mut changes, &mut None, answer);
            changes
        };
        assert_eq!(merged(Ok(vec!["  - Service b\u{1b}".to_owned()])), ["- add-on web", "  - Service b"]);
        let mut with_hooks = vec!["- add-on web".to_owned(), format!("{HOOKS_NOT_RUN}Job a (pre-delete)")];
        merge(&mut with_hooks, &mut None, Ok(vec!["  - Service b".to_owned()]));
        assert_eq!(with_hooks[1..], ["  - Service b", "! These hooks are not run: Job a (pre-delete)"]);
        let without = merged(Err("h1: upgrade it".to_owned()));
        assert!(
            without.len() == 3 && without[2].ends_with("which objects stay: h1: upgrade it"),
            "{without:?}"
        );
    }

    #[test]
    fn the_index_of_the_warning_about_the_level_follows_it() {
        let (mut changes, mut at) = (vec!["- add-on web".to_owned(), "! site  rises".to_owned()], Some(1));
        merge(&mut changes, &mut at, Ok(vec!["  - Service a".to_owned(), "  - Service b".to_owned()]));
        assert_eq!((at, changes[3].as_str()), (Some(3), "! site  rises"));
    }
}
