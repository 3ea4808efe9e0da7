//! Heads of a cluster's audit log in the site's chain.

use qb_model::assignment::NodeResult;
use qb_model::audit_log::AuditLogHead;
use qb_model::command::Command;
use qb_model::ids::Digest;
use qb_model::state::Applied;

use crate::support::site::Site;

#[test]
fn only_a_control_plane_node_records_one_and_only_of_its_own_cluster() {
    let is_recorded = |site: &mut Site, by, cluster: &str, event: &str| {
        let head = AuditLogHead {
            cluster: cluster.parse().unwrap(),
            first_event: event.into(),
            bytes: 9,
            sha256: Digest([1; 32]),
        };
        site.say(by, None, &NodeResult::AuditLog(head)) == Applied::Done
    };
    let mut site = Site::with_blue(3, &[102], &[103]);
    assert!(!is_recorded(&mut site, 102, "blue", "a-1"), "replicas of release 0.1.0 would ignore it");
    site.propose(Command::Level(2));
    assert!(is_recorded(&mut site, 102, "blue", "a-1"));
    for (by, cluster, event) in
        [(103, "blue", "a-1"), (101, "blue", "a-1"), (102, "green", "a-1"), (102, "blue", "a: 0 bytes")]
    {
        assert!(!is_recorded(&mut site, by, cluster, event), "{by} {cluster} {event}");
    }
}
