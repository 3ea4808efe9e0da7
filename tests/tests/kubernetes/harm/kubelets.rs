//! Changes that restart all kubelets, while a Service has one replica on each worker.

use anyhow::{Result, ensure};
use qb_tests::kubernetes::load;
use qb_tests::lab::{Host, Lab};

use super::steps::FUNCTIONS;
use crate::shell::{run, until};

/// Scripts that end when all kubelets have restarted.
const CHANGES: [(&str, &str); 2] = [
    ("a group", "qb cluster group set main all --all kubelet.podPidsLimit=4000 -y"),
    ("an option", "qb cluster set main kubelet.maxPods=117 -y"),
];

fn story(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let first = &hosts[0];
    super::clean_up(hosts)?;
    let slow = load::SHOP.replace("periodSeconds: 1", "periodSeconds: 1, successThreshold: 25");
    run(first, "pods that take 25 s to become ready", &slow)?;
    let mut harmful = Vec::new();
    for (what, script) in CHANGES {
        until(first, "each worker has a replica", &format!("{FUNCTIONS}spread"))?;
        load::await_service(lab, first)?;
        if !load::during(lab, first, what, || run(first, what, script))?.is_empty() {
            harmful.push(what);
        }
    }
    ensure!(harmful.is_empty(), "requests failed during {harmful:?}");
    until(first, "no node keeps its turn", r#"qb site queue -o json | grep -F '"entries": []'"#)?;
    super::clean_up(hosts)?;
    run(
        first,
        "both are reset",
        "qb cluster group remove main all -y; qb cluster set main kubelet.maxPods- -y",
    )
}

#[test]
fn kubelets_restart_without_failing_a_request() -> Result<()> {
    crate::ready::on_machines("t-kubelets", 3, story)
}
