//! Intents that are validly signed, and that the executor knows to be outdated.

use qb_exec::{
    BindingsRequest, CitedIntent, DesiredStateRequest, Order, Peers, RemoteError, StandingUpdate,
    TrustGrounds,
};
use qb_model::action::{Action, NodeRole, RevokeMode};
use qb_model::assignment::Stage;
use qb_model::dsse::Signer as _;
use qb_model::fields;
use qb_model::ids::SealKey;
use qb_model::statement::Observation;
use serde_json::{Value, json};

use crate::orders::carry_out;
use crate::program::Program;
use crate::signed::{Signed, key, node};

fn action(name: &str, body: Value) -> Action {
    serde_json::from_str(&json!({name: body}).to_string()).unwrap()
}

fn healing(budget: u16) -> Action {
    action("heal.set", json!({"budget": budget, "cordon_after_s": 5, "replace_after_s": 5}))
}

fn grounds(site: &Signed) -> TrustGrounds {
    TrustGrounds { charter: site.charter.envelope().to_vec(), trust_log: site.trust.clone() }
}

fn object(sources: &[&CitedIntent]) -> StandingUpdate {
    StandingUpdate::Object {
        sources: sources.iter().copied().cloned().collect(),
        held: Vec::new(),
        held_by: None,
    }
}

async fn record(program: &Program, site: &Signed, update: StandingUpdate) -> Result<(), RemoteError> {
    program.remote.record_standing(grounds(site), vec![update]).await
}

/// The executor of node `n`, prepared for the cluster `blue`.
async fn prepared(site: &Signed, n: u8) -> (tempfile::TempDir, Program, SealKey) {
    let temp = tempfile::tempdir().unwrap();
    let program = Program::start(temp.path(), site).await;
    let seal = program.remote.about().await.unwrap().seal_key;
    carry_out(&program, site.order(n, Stage::Prepare, 1, seal), Some(&site.bundle)).await.unwrap();
    (temp, program, seal)
}

#[track_caller]
fn assert_fails<T>(result: Result<T, impl std::fmt::Display>, expected: &str) {
    let why = result.err().map(|error| error.to_string()).unwrap_or_default();
    assert!(why.contains(expected), "{why:?} lacks {expected:?}");
}

/// The order by which healing erases node `n`, which it calls a worker.
fn erase(site: &Signed, n: u8, seal: SealKey, policy: &CitedIntent) -> Order {
    let mut order = site.order(n, Stage::Leave, 2, seal);
    (order.assignment.role, order.assignment.cites) = (NodeRole::Worker, policy.cites);
    order.assignment.members.iter_mut().filter(|m| m.node == node(n)).for_each(|m| m.role = NodeRole::Worker);
    order.grounds.order.0.clone_from(&policy.envelope);
    order
}

#[tokio::test(flavor = "multi_thread")]
async fn healing_erases_only_a_worker_and_only_while_the_policy_allows_it() {
    let site = Signed::new(171, 1);
    let (on, off) = (site.cited(1, 20, healing(1)), site.cited(1, 21, healing(0)));
    let (_temp, control_plane, seal) = prepared(&site, 1).await;
    assert_fails(
        carry_out(&control_plane, erase(&site, 1, seal, &on), None).await,
        "never replaces a control plane",
    );

    let (_temp, worker, seal) = prepared(&site, 2).await;
    record(&worker, &site, object(&[&off])).await.unwrap();
    assert_fails(carry_out(&worker, erase(&site, 2, seal, &on), None).await, "no longer allows replacing");
    record(&worker, &site, object(&[&site.cited(1, 22, healing(2))])).await.unwrap();
    carry_out(&worker, erase(&site, 2, seal, &on), None).await.unwrap();
    assert!(worker.remote.about().await.unwrap().clusters.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_order_that_was_replaced_is_refused_at_any_index() {
    let site = Signed::new(172, 1);
    let (_temp, program, seal) = prepared(&site, 1).await;
    let orders = |value: &str| {
        let pairs = json!([{"key": "a", "value": value}]);
        [
            action("cluster.configure", json!({"cluster": "blue", "options": pairs})),
            action(
                "cluster.label",
                json!({"cluster": "blue", "node": node(2), "host": "n2", "labels": pairs, "taints": []}),
            ),
            action("cluster.addon.set", json!({"cluster": "blue", "addon": "a", "manifest": [value]})),
            action(
                "cluster.grant",
                json!({"cluster": "blue", "admin": "mira", "namespace": null, "role": value, "until_ms": null}),
            ),
            action(
                "cluster.group.set",
                json!({"cluster": "blue", "name": "a", "selector": "", "priority": 0, "labels": pairs, "taints": [], "settings": []}),
            ),
            action("node.ntp", json!({"node": node(1), "servers": [format!("{value}.example")]})),
        ]
    };
    for (old, new) in orders("old").into_iter().zip(orders("new")) {
        let (name, mut intent) = (old.name(), site.cited(1, 20, old));
        record(&program, &site, object(&[&intent])).await.unwrap();
        record(&program, &site, object(&[&site.cited(1, 21, new)])).await.unwrap();
        intent.cites.index = 99;
        let (cluster, grounds, exec) = ("blue".parse().unwrap(), grounds(&site), &program.remote);
        let result = match name {
            "cluster.grant" => {
                exec.apply_bindings(BindingsRequest { cluster, grounds, grants: vec![intent] }).await
            }
            "cluster.group.set" => {
                let request = qb_exec::GroupsRequest { cluster, grounds, groups: vec![intent] };
                exec.group_nodes(request, Vec::new()).await.map(drop)
            }
            "node.ntp" => exec
                .apply_setting(qb_exec::SettingRequest { intent, grounds, own: site.record(1, seal) })
                .await
                .map(drop),
            _ => {
                exec.apply_desired_state(DesiredStateRequest { cluster, grounds, intents: vec![intent] })
                    .await
            }
        };
        assert_fails(result, "already accepted a newer order");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_of_fields_counts_only_together_with_the_others() {
    let site = Signed::new(173, 1);
    let (_temp, program, _) = prepared(&site, 1).await;
    let like = action("cluster.configure", json!({"cluster": "blue", "options": []}));
    let [first, second] = [(20, "audit-log"), (21, "profiling")].map(|(index, name)| {
        site.cited(1, index, fields::set(&like, &[(name.to_owned(), Some("on".to_owned()))].into()).unwrap())
    });
    let request = DesiredStateRequest {
        cluster: "blue".parse().unwrap(),
        grounds: grounds(&site),
        intents: vec![second.clone()],
    };
    record(&program, &site, object(&[&first])).await.unwrap();
    assert_fails(record(&program, &site, object(&[&second])).await, "newer order for the options of blue");
    assert_fails(program.remote.apply_desired_state(request.clone()).await, "not among the current orders");
    record(&program, &site, object(&[&first, &second])).await.unwrap();
    // It is verified now, but a rehearsal has no Kubernetes.
    assert_fails(program.remote.apply_desired_state(request).await, "not a control plane node");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_key_adds_nothing_to_the_past_and_what_it_signed_before_stays() {
    let mut site = Signed::new(174, 1);
    let stolen = key(2).public_key();
    site.trusts(action(
        "key.add",
        json!({"admin": "mira", "key": {"key": stolen, "class": "cli", "expires_ms": null}}),
    ));
    let (_temp, program, seal) = prepared(&site, 2).await;
    let (rightful, backdated) = (site.cited(2, 20, healing(0)), site.cited(2, 21, healing(1)));
    site.trusts_at(
        30,
        action("key.revoke", json!({"admin": "mira", "key": stolen, "reason": "compromised"})),
    );
    for intents in [vec![rightful.cites], vec![rightful.cites, backdated.cites]] {
        record(&program, &site, StandingUpdate::InUse { head: 30, intents }).await.unwrap();
        record(&program, &site, object(&[&rightful])).await.unwrap();
        assert_fails(record(&program, &site, object(&[&backdated])).await, "lost the right");
        assert_fails(carry_out(&program, erase(&site, 2, seal, &backdated), None).await, "lost the right");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_node_gets_no_join_secret() {
    let site = Signed::new(175, 1);
    let (_temp, program, seal) = prepared(&site, 1).await;
    let revoke = Action::NodeRevoke { node: node(2), then: RevokeMode::Isolate };
    assert!(
        record(&program, &site, StandingUpdate::Revocation(site.cited(9, 20, revoke.clone()))).await.is_err()
    );
    record(&program, &site, StandingUpdate::Revocation(site.cited(1, 20, revoke))).await.unwrap();
    assert_fails(program.remote.mint_join(site.mint(seal)).await, "the node was revoked");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_address_needs_the_signature_of_another_member() {
    let site = Signed::new(179, 1);
    let (temp, program, _) = prepared(&site, 1).await;
    // This file marks a cluster as having a pod network. Without helpers, nothing is set up.
    std::fs::write(temp.path().join("exec/clusters/blue/network.json"), "{}").unwrap();
    let order = site.assignment(1, Stage::Join, 2);
    let (envelope, at) = site.grounds(Stage::Join).order;
    let attach = CitedIntent { envelope, cites: order.cites, at };
    let peers = Peers { cluster: order.cluster, members: order.members };
    let (own, new) = ("127.0.179.1", "127.0.179.2");
    program.remote.peers(peers.clone()).await.unwrap();
    for address in [own, new] {
        let present = StandingUpdate::PresentAddresses(peers.cluster.clone(), vec![address.to_owned()]);
        record(&program, &site, present).await.unwrap();
    }
    let signed = |n: u8, address: &str, order: &CitedIntent| StandingUpdate::SignedAddress {
        cluster: peers.cluster.clone(),
        address: new.to_owned(),
        signature: Observation::address(address).sign(site.id(), &key(100 + n)),
        order: order.clone(),
    };
    let other =
        site.cited(1, 20, Action::ClusterDetach { cluster: "red".parse().unwrap(), nodes: vec![node(3)] });
    // By this node, by a stranger, by a member of another cluster, and for another address.
    for forged in
        [signed(1, new, &attach), signed(3, new, &attach), signed(3, new, &other), signed(2, own, &attach)]
    {
        assert_fails(record(&program, &site, forged).await, "not signed by another member");
    }
    assert_eq!(program.remote.unsigned_peers(peers.clone()).await.unwrap(), [node(2)]);
    assert_fails(program.remote.peers(peers.clone()).await, "not signed yet");
    record(&program, &site, signed(2, new, &attach)).await.unwrap();
    program.remote.peers(peers).await.unwrap();
}
