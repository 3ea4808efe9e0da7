//! Offers the executor the intents that let it replace this node's etcd member. The executor decides whether there is
//! anything to do, and its progress reaches the report with its upkeep.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use qb_exec::{RemoteExec, ReplaceRequest};
use qb_model::action::{EtcdMember, NodeRole};
use qb_model::assignment::Citation;
use qb_model::board::ReplacementState;
use qb_model::state::{NodeRecord, SiteState};
use qb_model::{Name, NodeId};

use super::grounds;
use crate::context::events;
use crate::context::node::Node;
use crate::context::text::clean_line;

/// Pause between two requests.
const PAUSE: Duration = Duration::from_secs(30);

/// What a request is made from. A change of it cancels the request.
#[derive(PartialEq)]
struct Wanted {
    cluster: Name,
    order: Option<Citation>,
    healing: Option<Citation>,
    others: Vec<IpAddr>,
}

/// None unless this node has an etcd member that qb may replace.
fn wanted(state: &SiteState, me: NodeId) -> Option<Wanted> {
    let controls = |it: &&NodeRecord| it.phase.serves() && it.phase.role() == Some(NodeRole::ControlPlane);
    let cluster = state.cluster(state.node(&me).filter(controls)?.phase.cluster()?)?;
    if state.feature_level() < 4 || cluster.is_adopted() || cluster.restores() {
        return None;
    }
    let is_at_rest = !cluster.upgrades() && cluster.rotating().is_none() && cluster.attach.is_none();
    let others = state.members(&cluster.name).filter(controls).filter(|it| it.node != me);
    Some(Wanted {
        cluster: cluster.name.clone(),
        order: state.etcd_replacement(&EtcdMember { cluster: cluster.name.clone(), node: me }),
        healing: state.etcd_healing().filter(|_| is_at_rest),
        others: others.filter_map(|it| it.address.as_ref()?.parse().ok()).collect(),
    })
}

/// Returns the sentence about the last replacement, if there was one.
async fn offer(node: &Node, exec: &RemoteExec, wanted: &Wanted) -> Result<Option<String>, String> {
    let state = node.site();
    let cited = |cites: Option<Citation>| {
        let missing = "the signed intent is missing from this node's state";
        cites.map(|cites| grounds::cited(&state, &cites).ok_or(missing)).transpose()
    };
    let request = ReplaceRequest {
        cluster: wanted.cluster.clone(),
        order: cited(wanted.order)?,
        healing: cited(wanted.healing)?,
        others: wanted.others.clone(),
        grounds: grounds::of_trust(&state),
        own: node.seal_record().ok_or("the executor is not up yet")?,
    };
    drop(state);
    exec.replace_etcd_member(request).await.map_err(|error| error.to_string())?;
    let upkeep = exec.upkeep(wanted.cluster.clone()).await.map_err(|error| error.to_string())?;
    let last = upkeep.and_then(|it| it.replacement).filter(|it| it.state == ReplacementState::Replaced);
    Ok(last.map(|it| format!("its etcd member was replaced, as intent {} allows", it.intent.short())))
}

/// Runs until it is dropped. It asks once without any intent, since a replacement may have been interrupted.
pub async fn run(node: Arc<Node>) {
    let Some((exec, mut link)) = node.exec.get().and_then(|exec| Some((exec.remote()?, exec.link()))) else {
        return;
    };
    let (mut changes, mut published) = (node.state.clone(), None);
    while link.wait_for(|status| status.waits.is_empty()).await.is_ok() {
        let current = wanted(&node.site(), node.id());
        let round = async {
            let Some(current) = &current else { return std::future::pending().await };
            let result = offer(&node, exec, current).await;
            let is_idle = result.is_ok() && current.order.or(current.healing).is_none();
            let news = result.unwrap_or_else(|why| {
                Some(clean_line(&format!("cannot check or replace its etcd member: {why}")))
            });
            if let Some(text) = news.as_ref().filter(|_| news != published) {
                tracing::info!("{text}");
                node.events.publish(events::now(), "node", node.facts().host.as_str(), text.clone());
            }
            published = news;
            if is_idle {
                std::future::pending::<()>().await;
            }
            node.next_round(PAUSE).await;
        };
        tokio::select! {
            changed = changes.wait_for(|state| wanted(state, node.id()) != current) => if changed.is_err() { return },
            () = round => {}
        }
    }
}
