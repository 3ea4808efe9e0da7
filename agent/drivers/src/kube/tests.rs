//! Reading objects as the API sends them.

use serde_json::{from_value, json};

use super::scheduling::quantity;
use super::{List, Node, Pod, Secret, Status};

#[test]
fn quantities_in_all_their_forms() {
    for (text, value) in [
        ("250m", 0.25),
        ("2", 2.0),
        ("1.5Gi", 1_610_612_736.0),
        ("129M", 129e6),
        ("1e3", 1e3),
        ("", 0.0),
        ("7x", 0.0),
    ] {
        assert_eq!(quantity(text), value, "{text}");
    }
}

#[test]
fn null_is_the_same_as_missing_but_a_list_needs_items() {
    let pod = json!({"metadata": {"creationTimestamp": null}, "spec": {"containers": null}, "status": null});
    assert_eq!(from_value::<Pod>(pod).unwrap(), Pod::default());
    let page: List<Pod> = from_value(json!({"items": null, "metadata": {"continue": "a"}})).unwrap();
    assert_eq!((page.items.len(), page.metadata.r#continue.as_str()), (0, "a"));
    assert!(from_value::<List<Pod>>(json!({})).is_err());
}

#[test]
fn acronyms_are_read_and_unknown_fields_are_written_back() {
    let taints = json!([{"key": "a", "effect": "NoExecute", "timeAdded": "t"}]);
    let conditions = json!([{"type": "Ready", "status": "True", "lastTransitionTime": "t", "new": 3}]);
    let status = json!({"conditions": conditions, "nodeInfo": {"bootID": "b"}});
    let node = json!({"spec": {"taints": taints, "podCIDR": "c"}, "status": status});
    let node: Node = from_value(node).unwrap();
    assert_eq!((node.boot_id(), node.spec.pod_cidr.as_deref()), ("b", Some("c")));
    assert_eq!((json!(node.spec.taints), json!(node.status.conditions)), (taints, conditions));
}

#[test]
fn a_refusal_and_a_secret_are_read_whatever_else_they_hold() {
    let details = json!({"causes": [{"reason": "DisruptionBudget", "message": "b"}]});
    let status: Status = from_value(json!({"code": 429, "message": "a", "details": details})).unwrap();
    assert_eq!(status.message.as_deref(), Some("a"));
    assert_eq!(status.details.causes[0].message.as_deref(), Some("b"));
    let secret: Secret = from_value(json!({"data": {"token": "dA==", "other": null}})).unwrap();
    assert_eq!((secret.data.token.as_deref(), secret.immutable), (Some("dA=="), false));
}
