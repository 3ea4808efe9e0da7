//! Ties the registry of orders to the operations that the simulation draws.

use std::collections::BTreeSet;

use qb_model::action::{Action, Task};
use qb_model::site::permit::Operation;
use qb_model::trust::required;

use crate::support::every_action;

/// The long-running orders that the scheduler does not see, and why.
const UNSCHEDULED: [(&str, &str); 5] = [
    ("cluster.adopt", "it only watches the cluster"),
    ("cluster.delete", "nothing is left to protect, and it must be able to end any other order"),
    ("cluster.manage", "it takes the running services over as they are"),
    ("cluster.release", "the whole cluster leaves qb, and keeps running"),
    ("token.mint", "it changes no machine"),
];

#[test]
fn every_operation_but_renewal_is_declared_by_an_order() {
    let tasks = [Task::Drain, Task::Reboot, Task::Update, Task::PowerOff];
    let mut declared = BTreeSet::from_iter(every_action().iter().flat_map(Action::operations));
    declared.extend(tasks.into_iter().filter_map(Task::operation));
    let missing = Vec::from_iter(Operation::ALL.iter().copied().filter(|it| !declared.contains(it)));
    assert_eq!(missing, [Operation::Renewal]);
}

#[test]
fn every_long_running_order_declares_what_it_disrupts() {
    let all = every_action();
    let undeclared = all.iter().filter(|it| required(it).long_running && it.operations().is_empty());
    assert_eq!(
        BTreeSet::from_iter(undeclared.map(Action::name)),
        BTreeSet::from(UNSCHEDULED.map(|(order, _)| order)),
        "give the order a `disrupts`, or list it with a reason"
    );
}
