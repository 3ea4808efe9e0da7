//! Which node a name on the command line means.

use qb_cli::cmd::node::authorize::choose;
use qb_cli::cmd::node::find::{find, find_member};
use qb_portal::view::{NodeState, NodeView};

use crate::made::waiting_node;

#[test]
fn a_waiting_machine_cannot_pass_for_another_by_its_name() {
    let real = waiting_node(1);
    let typed = [real.fingerprint.clone()];
    let nodes = [NodeView { name: typed[0].parse().unwrap(), ..waiting_node(2) }, real];
    assert_eq!(choose(&nodes, &typed, false).unwrap()[0].id, nodes[1].id);
    assert!(choose(&nodes[..1], &typed, false).is_err());
    assert!(find_member(&nodes, "lyon-r1-01").is_err());
    let short = [typed[0][..9].to_owned()];
    assert!(choose(&nodes[1..], &short, false).is_ok());
    let nodes = [NodeView { name: short[0].parse().unwrap(), ..waiting_node(2) }, waiting_node(1)];
    assert!(choose(&nodes, &short, false).is_err());
}

#[test]
fn a_name_means_one_living_machine() {
    let node = |number, name: &str, state| NodeView {
        name: name.parse().unwrap(),
        fingerprint: format!("print-{number}"),
        state,
        ..waiting_node(number)
    };
    let nodes = [
        node(1, "ubuntu", NodeState::Revoked),
        node(2, "ubuntu", NodeState::Pool),
        node(3, "web", NodeState::Pool),
        node(4, "web", NodeState::Waiting),
        node(5, "old", NodeState::Revoked),
    ];
    let of = |text| find(&nodes, text).map(|n| n.fingerprint.clone()).map_err(|e| e.text);
    assert_eq!(of("ubuntu").as_deref(), Ok("print-2"), "the revoked one does not stand in the way");
    assert_eq!(of("web"), Err("2 machines are called web: print-3 and print-4.".to_owned()));
    assert_eq!(of("print-4").as_deref(), Ok("print-4"));
    assert_eq!(of("old").as_deref(), Ok("print-5"), "it can still be shown");
}

#[test]
fn doors_prefer_a_member_to_a_waiting_or_revoked_machine_of_its_name() {
    let nodes = [
        (1, "web", NodeState::Waiting),
        (2, "web", NodeState::Revoked),
        (3, "web", NodeState::Pool),
        (4, "web-long", NodeState::Pool),
        (5, "twin", NodeState::Waiting),
        (6, "twin", NodeState::Waiting),
        (7, "old", NodeState::Revoked),
    ]
    .map(|(number, name, state)| NodeView { name: name.parse().unwrap(), state, ..waiting_node(number) });
    let key = nodes[5].id.to_string();
    let texts = ["web", "web-l", &nodes[0].fingerprint, &key, "old", "twin", "we", "absent"];
    let found = texts.map(|text| {
        let found = NodeView::find(&nodes, text).ok()?;
        nodes.iter().position(|node| node.id == found.id)
    });
    assert_eq!(found, [Some(2), Some(3), Some(0), Some(5), Some(6), None, None, None]);
}
