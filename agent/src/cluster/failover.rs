//! Tells the executor of a control plane node which members the site has lost. It checks their machines itself, and takes the
//! pods of those that do not answer out of their Services, and later moves them.
//! Every control plane node does this, since any of them may be lost.

use std::sync::Arc;
use std::time::Duration;

use qb_model::basics::driver::capabilities;
use qb_model::{HostName, Name};
use qb_portal::view::Event;
use tokio::sync::broadcast;
use tokio::time::{Instant, sleep};

use crate::context::node::Node;
use crate::context::text::clean_line;

/// How long the check is repeated after a change: an agent may end some seconds before its machine, the API may be busy or
/// still starting, and the executor moves pods only after a series of checks.
const REPEAT_FOR: Duration = Duration::from_secs(120);
/// Pause between two checks.
const PAUSE: Duration = Duration::from_secs(1);

/// Wakes a task when the board may name other nodes as gone. The failure detector publishes an event after each such change.
pub(super) struct Verdicts(broadcast::Receiver<Event>);

impl Verdicts {
    pub(super) fn of(node: &Node) -> Self {
        Self(node.events.listen(None).1)
    }

    /// Waits for the next event about a node, or until events were missed. Cancel safe.
    pub(super) async fn changed(&mut self) {
        while self.0.recv().await.is_ok_and(|event| event.kind != "node") {}
    }
}

/// This node's cluster and its members that are gone; none unless this is a control plane node of Kubernetes.
fn gone_members(node: &Node) -> Option<(Name, Vec<HostName>)> {
    let state = node.site();
    let cluster = state.cluster(state.node(&node.id())?.phase.cluster()?)?;
    let is_kubernetes = capabilities(cluster.driver.as_str()).kubernetes;
    if !is_kubernetes || cluster.restores() || !state.may_remove(&cluster.name, &node.id()) {
        return None;
    }
    let board = node.board();
    let gone = state.members(&cluster.name).filter(|member| board.gone(&member.node).is_some());
    let hosts = gone.map(|member| member.host.clone()).collect();
    Some((cluster.name.clone(), hosts))
}

/// Asks the executor after each change, until it is dropped. That includes a member's return, which the executor has to see
/// before it acts on that member again.
pub async fn run(node: Arc<Node>) {
    let Some((link, exec)) = node.exec.get().and_then(|link| Some((link, link.remote()?))) else { return };
    let mut verdicts = Verdicts::of(&node);
    let (mut last, mut until, mut published) = (None, Instant::now(), Vec::new());
    loop {
        let current = gone_members(&node);
        if current != last {
            (last, until) = (current, Instant::now() + REPEAT_FOR);
            published.clear();
        }
        let mut is_repeated = false;
        if let Some((cluster, gone)) = last.as_ref().filter(|_| Instant::now() < until) {
            is_repeated = !gone.is_empty();
            let answer = if link.is_since_0_3() {
                exec.fail_over(cluster.clone(), gone.clone()).await
            } else {
                Ok(Vec::new())
            };
            let news = match answer {
                Ok(news) => news,
                // An executor that does not answer has an alert of its own.
                Err(_) if gone.is_empty() => Vec::new(),
                Err(error) => {
                    vec![format!("cannot take the pods of lost nodes out of their Services: {error}")]
                }
            };
            for text in news.iter().map(|text| clean_line(text)) {
                if !published.contains(&text) {
                    tracing::info!(%cluster, "{text}");
                    node.events.publish(node.site_now(), "cluster", cluster.as_str(), text.clone());
                    published.push(text);
                }
            }
        }
        tokio::select! {
            () = verdicts.changed() => {}
            () = sleep(PAUSE), if is_repeated => {}
        }
    }
}
