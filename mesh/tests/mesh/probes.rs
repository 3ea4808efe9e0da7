//! Probes by UDP.

use std::collections::BTreeSet;

use crate::support::{Node, introduce, soon};

/// A probe has a short deadline, which a busy machine may miss.
async fn answered(from: &Node, to: &Node) {
    soon("an answer to a probe", async { while !from.mesh.probe(to.id()).await {} }).await;
}

#[tokio::test]
async fn a_member_answers_while_it_runs_and_after_a_restart() {
    let (a, b) = (Node::start(231).await, Node::start(232).await);
    introduce(&[&a, &b], false);
    answered(&a, &b).await;
    let (id, address) = (b.id(), b.mesh.listen_address());
    soon("the end of the mesh", b.task.shutdown()).await;
    assert!(!a.mesh.probe(id).await);

    let b = Node::start_at(232, address, [5; 32]).await;
    introduce(&[&a, &b], false);
    answered(&a, &b).await;
}

#[tokio::test]
async fn strangers_get_no_answer_and_no_node_answers_for_another() {
    let (a, b, c) = (Node::start(233).await, Node::start(234).await, Node::start(235).await);
    introduce(&[&a, &b, &c], false);
    answered(&a, &b).await;
    a.mesh.learn_addresses(c.id(), vec![b.mesh.listen_address()]);
    assert!(!a.mesh.probe(c.id()).await);
    b.mesh.set_roster(BTreeSet::from([b.id(), c.id()]));
    assert!(!a.mesh.probe(b.id()).await);
}
