//! `qb site queue`.

use qb_cli::cmd::help::parse;
use qb_model::Name;
use qb_model::plan::cancellation::RunningOrders;
use qb_model::site::permit::Operation;
use qb_model::waiting::WaitingOn;
use serde_json::{Value, json};

use crate::door::Lab;
use crate::made::NOW;

/// Lets the door answer with this queue, or without one like a door of 0.3.
fn serve(lab: &Lab, queue: Option<Value>) {
    let mut view = json!({
        "v": 1,
        "maintenance": {"window": "", "consent": false, "drain_upgrades": true},
        "healing": {"paused": false, "budget": 0, "nodes": []},
    });
    if let Some(queue) = queue {
        view["queue"] = queue;
    }
    lab.site.lock().policies = Some(serde_json::from_value(view).unwrap());
}

#[test]
fn the_queue_says_what_waits_and_how_to_cancel_it() {
    let lab = Lab::new(1);
    let entry = |node: &str, operation: &str, wait: Option<WaitingOn>, command: Option<&str>| {
        let state = if wait.is_some() { "waiting" } else { "running" };
        json!({
            "node": node, "cluster": "main", "operation": operation, "takes": ["pods"], "state": state,
            "since": NOW, "waiting_on": wait, "cancel_command": command, "cancel_note": "It is too late.",
        })
    };
    let wait = WaitingOn::itself("permit.queued", "h1", "waits for the reboot of h3", NOW);
    let entries = [
        entry("h3", "reboot", None, Some("qb node halt m1")),
        entry("h4", "reboot", None, Some("qb node halt m1")),
        entry("h1", "detach", Some(wait), None),
    ];
    let queue = json!({"v": 1, "complete": true, "entries": entries});
    serve(&lab, Some(queue.clone()));
    let ran = lab.ok("site queue");
    let rows = Vec::from_iter(ran.out.lines().map(|line| Vec::from_iter(line.split_whitespace()).join(" ")));
    assert_eq!(rows[0], "NODE CLUSTER OPERATION STATE WHY");
    assert!(rows[3].starts_with("h1 main detach"), "{ran:?}");
    assert!(rows[3].ends_with("waiting waits for the reboot of h3"), "{ran:?}");
    assert_eq!(ran.err.matches("To cancel the reboot: qb node halt m1").count(), 1, "{ran:?}");
    assert!(ran.err.contains("detach: It is too late."), "{ran:?}");
    assert_eq!(serde_json::from_str::<Value>(&lab.ok("site queue -o json").out).unwrap(), queue);
}

#[test]
fn only_a_complete_queue_says_that_nothing_is_queued() {
    let lab = Lab::new(1);
    for (complete, code, text) in [
        (Some(true), 0, "qb node maintenance"),
        (Some(false), 0, "does not use permits yet"),
        (None, 1, "older than 0.4"),
    ] {
        serve(&lab, complete.map(|complete| json!({"v": 1, "complete": complete, "entries": []})));
        let ran = lab.line("site queue");
        assert_eq!((ran.code, ran.out.as_str()), (code, ""), "{ran:?}");
        assert!(ran.err.contains(text), "{ran:?}");
        assert_eq!(ran.err.contains("No operation is running or queued"), complete == Some(true), "{ran:?}");
    }
}

#[test]
fn every_operation_has_a_command_that_cancels_it_or_says_why_not() {
    let [cluster, order] = ["main", "m1"].map(|name| name.parse::<Name>().unwrap());
    let orders = |are_running: bool| RunningOrders {
        host: "h1",
        cluster: Some(&cluster),
        maintenance: are_running.then_some(&order),
        is_cluster_upgrading: are_running,
        are_agents_upgrading: are_running,
    };
    for &operation in Operation::ALL {
        let (command, note) = orders(true).cancellation(operation);
        let Some(command) = command else {
            let reasons = ["cannot be cancelled, because", "always apply the newest"];
            assert!(reasons.iter().any(|reason| note.contains(reason)), "{operation:?}: {note}");
            continue;
        };
        assert!(parse(Vec::from_iter(command.split(' ').map(String::from))).is_ok(), "{command}");
        let (after_end, _) = orders(false).cancellation(operation);
        assert_eq!(after_end.is_some(), operation == Operation::Join, "{operation:?}");
    }
}
