//! Shell sessions: who may open one, and what an agent can do with the signatures that it sees.

use qb_model::action::{Action, KeyClass, Role, ShellPolicy, ShellUsers};
use qb_model::document::{Document as _, Grant, GrantScope};
use qb_model::grant::Granted;
use qb_model::ids::{Digest, Millis, Nonce16};
use qb_model::judgement::shell::{Decision, Gate, Rules};
use qb_model::orders::shell::{Kind, approval_code, approval_target, session_target};

use super::documents::grant;
use crate::support::{
    HOUR, NOW, OLGA, OPAL, OPAL_BROWSER, VERA, World, add, key, name, new_key, node, public, remove,
};

const MACHINE: [u8; 32] = [7; 32];

fn rules(world: &World, allow: ShellUsers) -> Rules {
    Rules { node: node(101), trust: world.trust.clone(), policy: ShellPolicy { allow, renew_s: 900 } }
}

fn signed(rules: &Rules, seed: u8, change: impl FnOnce(&mut Grant)) -> Result<Granted, String> {
    let (scope, target) = (GrantScope::Node(node(101)), session_target(&MACHINE, Kind::Shell));
    let mut grant = Grant { scope, target, admin_key: public(seed), ..grant() };
    change(&mut grant);
    // The machine's clock is wrong.
    rules.judge(&grant.sign(&[&key(seed)]).to_bytes(), Millis(NOW + HOUR)).map_err(|refusal| refusal.code)
}

fn requested(granted: &Granted) -> Gate {
    let mut gate = Gate::new(MACHINE);
    gate.challenge(grant().nonce);
    gate.request(granted.clone(), Kind::Shell).unwrap();
    gate
}

#[test]
fn a_shell_needs_the_policy_a_role_and_a_full_key() {
    let mut world = World::staffed();
    world.must("olga", add("ci", Role::Operator, vec![new_key(77, KeyClass::Automation)]), &[OLGA]);
    for (allow, seed, code) in [
        (ShellUsers::Nobody, OLGA, Some("shell_off")),
        (ShellUsers::Owners, OLGA, None),
        (ShellUsers::Owners, OPAL, Some("role")),
        (ShellUsers::Operators, OPAL, None),
        (ShellUsers::Operators, VERA, Some("role")),
        (ShellUsers::Operators, OPAL_BROWSER, Some("key_class")),
        (ShellUsers::Operators, 77, Some("key_class")),
        (ShellUsers::Operators, 99, Some("unsigned")),
    ] {
        assert_eq!(signed(&rules(&world, allow), seed, |_| ()).err().as_deref(), code, "{allow:?} {seed}");
    }
    let elsewhere =
        signed(&rules(&world, ShellUsers::Owners), OLGA, |g| g.scope = GrantScope::Node(node(102)));
    assert_eq!(elsewhere.unwrap_err(), "other_cluster");
}

#[test]
fn a_shell_signature_fits_one_challenge_of_one_session() {
    let rules = rules(&World::staffed(), ShellUsers::Operators);
    let first = signed(&rules, OPAL, |_| ()).unwrap();
    for (machine, kind) in [([8; 32], Kind::Shell), (MACHINE, Kind::Upload)] {
        let mut other = Gate::new(machine);
        other.challenge(first.nonce());
        assert!(other.request(first.clone(), kind).is_err());
    }
    let mut gate = requested(&first);
    gate.logged(Digest([0; 32]), true);
    assert_eq!(gate.decide(&rules, Millis(NOW)), Ok(Decision::Wait));
    gate.logged(first.digest(), true);
    assert_eq!(gate.decide(&rules, Millis(NOW)), Ok(Decision::Admit(Vec::new())));
    gate.logged(first.digest(), true);
    assert_eq!(gate.decide(&rules, Millis(NOW)), Ok(Decision::Wait));
    assert!(gate.request(first.clone(), Kind::Shell).is_err());

    let next = Nonce16([2; 16]);
    for (renewal, is_valid) in [
        (Ok(first), false),
        (signed(&rules, OLGA, |g| g.nonce = next), false),
        (signed(&rules, OPAL, |g| (g.nonce, g.client_key) = (next, public(202))), false),
        (signed(&rules, OPAL, |g| g.nonce = next), true),
    ] {
        gate.challenge(next);
        assert_eq!(gate.request(renewal.unwrap(), Kind::Shell).is_ok(), is_valid);
    }
}

#[test]
fn without_a_leader_a_shell_rests_on_the_owners_quorum() {
    let mut world = World::staffed();
    let keys = |seed| vec![new_key(seed, KeyClass::Cli)];
    world.must("olga", add("ana", Role::Owner, keys(77)), &[OLGA]);
    world.must("olga", add("bob", Role::Owner, keys(78)), &[OLGA]);
    let mut policy = world.trust.policy().clone();
    policy.owners_needed = 2;
    world.must("olga", Action::PolicySet { policy }, &[OLGA, 77]);
    let before = rules(&world, ShellUsers::Operators);
    let request = signed(&before, OPAL, |_| ()).unwrap();
    let mut gate = requested(&request);
    gate.logged(request.digest(), false);
    for (seed, of, decision) in [
        (OPAL, "opal", Decision::NeedsOwners(2)),
        (OLGA, "bob", Decision::NeedsOwners(2)),
        (OLGA, "opal", Decision::NeedsOwners(1)),
        (OLGA, "opal", Decision::NeedsOwners(1)),
        (77, "opal", Decision::Admit(vec![name("ana"), name("olga")])),
    ] {
        let target = approval_target(&approval_code(&name(of), &request.digest()));
        gate.approve(signed(&before, seed, |g| g.target = target).unwrap());
        assert_eq!(gate.decide(&before, Millis(NOW)), Ok(decision));
    }
    let ended = |world: &World, allow| gate.check(&rules(world, allow), Millis(NOW)).unwrap_err().code;
    assert_eq!(ended(&world, ShellUsers::Nobody), "shell_off");
    world.must("olga", remove("ana"), &[OLGA, 78]);
    assert_eq!(ended(&world, ShellUsers::Operators), "revoked");
}
