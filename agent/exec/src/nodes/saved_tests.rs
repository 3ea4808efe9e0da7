//! What a Node gets back, and which Nodes a restore deletes.
#![allow(clippy::unwrap_used)]
use qb_model::ids::Digest;

use super::*;

fn worker(attach: u8) -> JoinedMember {
    JoinedMember { role: NodeRole::Worker, attached_by: Digest([attach; 32]) }
}

fn node(uid: &str, labels: Value, spec: Value) -> SavedNode {
    let metadata = json!({"name": "web", "uid": uid, "resourceVersion": "7", "labels": labels});
    serde_json::from_value(json!({"metadata": metadata, "spec": spec, "status": {}})).unwrap()
}

fn taint(key: &str) -> Value {
    json!({"key": key, "effect": "NoExecute"})
}

fn saved() -> SavedNode {
    let taints = ["gpu", "node.kubernetes.io/unreachable", "node.kubernetes.io/out-of-service"].map(taint);
    let spec = json!({"podCIDR": "10.244.1.0/24", "unschedulable": true, "taints": taints});
    node("old", json!({"disk": "ssd", "rack": "1"}), spec).to_saved(&worker(1))
}

#[test]
fn a_node_is_created_with_all_but_its_identity_and_conditions() {
    let stored: SavedNode = serde_json::from_value(json!(saved())).unwrap();
    assert_eq!(stored, saved(), "else the file would be written in every round");
    let created = stored.manifest();
    assert_eq!(
        created["spec"],
        json!({"podCIDR": "10.244.1.0/24", "unschedulable": true, "taints": [taint("gpu")]})
    );
    assert_eq!(created["metadata"]["labels"], json!({"disk": "ssd", "rack": "1"}));
    assert!(created["metadata"]["uid"].is_null());
}

#[test]
fn a_node_that_its_kubelet_registered_gets_what_it_lacks_once() {
    let bare = node("new", json!({"rack": "2"}), json!({"taints": [taint("theirs")]}));
    let patch = bare.clone().completed(bare.lost(Some(&saved()), &worker(1), true).unwrap()).patch();
    assert_eq!(patch["metadata"]["labels"], json!({"disk": "ssd", "rack": "2"}));
    assert_eq!(patch["metadata"]["resourceVersion"], "7");
    assert_eq!(patch["spec"]["taints"], json!([taint("theirs"), taint("gpu")]));
    assert_eq!(patch["spec"]["unschedulable"], true);
    // A control plane node that was off meanwhile has the old copy still.
    assert_eq!(bare.marked(&worker(1)).lost(Some(&saved()), &worker(1), true), None);
    let edited = node("old", json!({}), json!({}));
    assert_eq!(edited.lost(Some(&saved()), &worker(1), true), None, "people may remove labels");
}

#[test]
fn a_control_plane_node_gets_its_role_back_without_a_copy() {
    let member = JoinedMember { role: NodeRole::ControlPlane, ..worker(1) };
    for has_workers in [false, true] {
        let lost = node("new", json!({}), json!({})).lost(None, &member, has_workers).unwrap();
        assert!(lost.metadata.labels.contains_key(CONTROL_PLANE));
        assert_eq!(lost.spec.taints.len(), usize::from(has_workers));
    }
    assert_eq!(node("old", json!({CONTROL_PLANE: ""}), json!({})).lost(None, &member, true), None);
}

#[test]
fn a_restore_deletes_the_nodes_of_machines_that_have_left() {
    let all = Saved { nodes: [("web".to_owned(), saved())].into(), removed: Vec::new() };
    let mut unmarked = node("older", json!({}), json!({}));
    assert!(!all.is_obsolete(&unmarked, true) && !all.is_obsolete(&saved(), true));
    assert!(all.is_obsolete(&unmarked, false));
    assert!(all.is_obsolete(&saved().marked(&worker(2)), true));
    assert!(all.is_obsolete(&node("older", json!({}), json!({"podCIDR": "10.244.9.0/24"})), true));
    assert!(Saved { removed: vec!["web".to_owned()], ..Saved::default() }.is_obsolete(&unmarked, true));
    unmarked.metadata.deletion_timestamp = Some("2026-01-01T00:00:00Z".to_owned());
    assert!(!all.is_obsolete(&unmarked, false));
}
