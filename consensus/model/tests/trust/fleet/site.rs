//! A fleet's people as admins of a site.

use qb_model::document::{Document as _, TrustRecover};
use qb_model::trust::Recovered;

use super::*;
use crate::support::{OTTO, add, example, label, policy, public, remove};

fn role(world: &World, seed: u8) -> Option<Role> {
    world.trust.signatory(&public(seed), world.log_time).map(|who| who.role)
}

fn limit(role: Role, refused: &[&str]) -> Action {
    Action::FleetLimit {
        limits: FleetLimits { role, refused: refused.iter().map(|&one| one.into()).collect() },
    }
}

#[test]
fn nobody_counts_before_the_head_named_at_joining() {
    let mut fleet = Fleet::new("shops");
    let mut truncated = fleet.clone();
    fleet.must("ann", removal("bob", RevokeReason::Compromised), &[ANN]);
    let mut world = World::founded();
    world.must("olga", fleet.log.join(region("south"), FleetLimits::default()), &[OLGA]);
    assert_eq!(code(Fleet::new("other").deliver(&mut world)), "wrong_fleet");
    truncated.deliver(&mut world).unwrap();
    assert_eq!([ANN, BOB].map(|seed| role(&world, seed)), [None, None]);
    truncated.must("bob", order("", label()), &[BOB]);
    truncated.must("bob", removal("ann", RevokeReason::Retired), &[BOB]);
    assert_eq!(code(truncated.deliver(&mut world)), "conflict");
    fleet.deliver(&mut world).unwrap();
    assert_eq!([ANN, BOB].map(|seed| role(&world, seed)), [Some(Role::Owner), None]);
    assert_eq!(world.trust.compromised_keys().count(), 0, "the key never had a role here");
    assert_provable(&world);
}

#[test]
fn roles_follow_labels_limits_and_membership() {
    let fleet = Fleet::new("shops");
    let mut world = fleet.site();
    world.must("fleet-sam", label(), &[SAM]);
    world.must_not("olga", remove("fleet-sam"), &[OLGA], "fleet_admin");
    world.must_not("olga", example("fleet.join"), &[OLGA], "other_fleet");
    for (action, expected) in [
        (Action::FleetLabel { set: region("north"), remove: Vec::new() }, Some(Role::Owner)),
        (limit(Role::Viewer, &[]), Some(Role::Viewer)),
        (Action::FleetLeave { fleet: fleet.log.id() }, None),
    ] {
        world.must("olga", action, &[OLGA]);
        assert_eq!([ANN, SAM].map(|seed| role(&world, seed)), [expected, None]);
    }
    assert_provable(&world);
}

#[test]
fn a_fleet_cannot_lift_its_limits() {
    let mut world = Fleet::new("shops").site();
    world.must("olga", limit(Role::Owner, &["cluster.delete"]), &[OLGA]);
    let refused = "cluster.delete fleet.limit fleet.join admin.add admin.remove admin.role key.add key.revoke policy.set \
                   portal.set recovery.set site.restore";
    for action in refused.split(' ') {
        world.must_not("fleet-ann", example(action), &[ANN], "fleet_limit");
    }
    world.must("fleet-ann", example("publisher.add"), &[ANN]);
}

#[test]
fn the_fleet_does_not_act_as_or_against_the_own_admins() {
    let mut fleet = Fleet::new("shops");
    let mut world = fleet.site();
    fleet.must("ann", person("olga", STRANGER, Role::Owner, ""), &[ANN]);
    fleet.must("ann", person("decoy", OTTO, Role::Viewer, ""), &[ANN]);
    fleet.deliver(&mut world).unwrap();
    let admin = |seed| world.trust.signatory(&public(seed), world.log_time).unwrap().admin;
    assert_eq!([STRANGER, OTTO].map(admin), ["fleet-olga", "otto"].map(name));
    for who in ["decoy", "sam"] {
        fleet.must("ann", removal(who, RevokeReason::Compromised), &[ANN]);
    }
    fleet.deliver(&mut world).unwrap();
    assert_eq!(Vec::from_iter(world.trust.compromised_keys().copied()), [public(SAM)]);
    world.must("olga", policy(|new| new.owners_needed = 2), &[OLGA, OTTO]);
    let one_person = world.order("olga", example("publisher.add"), &[OLGA, STRANGER]);
    assert_eq!(one_person, Outcome::Pending { have: 1, need: 2 });
    assert_provable(&world);
}

#[test]
fn the_quorum_of_the_fleet_holds_at_each_site() {
    let mut fleet = Fleet::new("shops");
    fleet.must("ann", two_owners(), &[ANN, BOB]);
    let mut world = fleet.site();
    assert_eq!(world.order("fleet-ann", example("admin.add"), &[ANN]), Outcome::Pending { have: 1, need: 2 });
    world.must("fleet-ann", example("admin.add"), &[ANN, BOB]);
    world.must("olga", example("publisher.add"), &[OLGA]);
}

#[test]
fn a_site_without_own_owners_can_neither_limit_nor_leave() {
    let fleet = Fleet::new("shops");
    let (mut world, leave) = (fleet.site(), Action::FleetLeave { fleet: fleet.log.id() });
    world.must("fleet-ann", remove("olga"), &[ANN]);
    world.must("fleet-ann", remove("otto"), &[ANN]);
    world.must_not("fleet-ann", leave.clone(), &[ANN], "last_owner");
    world.must_not("fleet-ann", limit(Role::Operator, &[]), &[ANN], "last_owner");
    world.must("fleet-ann", add("ann", Role::Owner, vec![new_key(ANN, KeyClass::Cli)]), &[ANN]);
    world.must("ann", leave, &[ANN]);
    assert_provable(&world);
}

#[test]
fn joining_again_repairs_a_fork_and_undoes_no_removal() {
    let mut fleet = Fleet::new("shops");
    let (mut world, mut fork) = (fleet.site(), fleet.clone());
    let outdated = fleet.log.join(region("south"), FleetLimits::default());
    fleet.must("ann", removal("bob", RevokeReason::Retired), &[ANN]);
    fork.must("bob", person("eve", STRANGER, Role::Owner, ""), &[BOB]);
    fork.deliver(&mut world).unwrap();
    world.must("olga", fleet.log.join(region("south"), FleetLimits::default()), &[OLGA]);
    fleet.deliver(&mut world).unwrap();
    world.must("olga", outdated, &[OLGA]);
    assert_eq!([ANN, BOB, STRANGER].map(|seed| role(&world, seed)), [Some(Role::Owner), None, None]);
    assert_provable(&world);
}

#[test]
fn the_recovery_keys_of_a_site_end_its_membership() {
    let mut world = Fleet::new("shops").site();
    world.must("olga", Action::RecoverySet { recovery: Some(recovery(&[90], 1)) }, &[OLGA]);
    let (site, trust, at) = (world.site(), world.trust.head(), world.log_time);
    let document =
        TrustRecover { v: 1, site, trust, owners: vec![owner("olga", 91)], recovery: None, issued_ms: at };
    let recovered = Recovered::verify(&world.trust, &document.sign(&[&key(90)]).to_bytes(), at).unwrap();
    world.trust.recover(&recovered, world.head.index + 1, at, &|_| None).unwrap();
    assert_eq!((world.trust.fleet(), world.trust.admins().len()), (None, 1));
    assert!(!world.trust.is_compromised(&public(ANN)), "the site can join again");
}
