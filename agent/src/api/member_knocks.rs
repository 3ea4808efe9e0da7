//! The machines that knock at other members. Every list of nodes asks the members for them, just when somebody looks what is
//! wrong: a member that does not answer must not hold that up. What it said last counts until it answers again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use qb_model::NodeId;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::membership::knock::server::KnockListener;
use crate::messages::{Waiting, kind};

/// How long a list of nodes waits for answers. A member of a LAN answers in milliseconds.
const MAX_WAIT: Duration = Duration::from_millis(100);
/// Most members that are asked for the nodes that knock at them.
const ASKED_FOR_KNOCKS: usize = 12;
/// Deadline of such a request.
const KNOCKS_DEADLINE: Duration = Duration::from_secs(2);

/// What a member said last.
#[derive(Default)]
struct Member {
    waiting: Vec<Waiting>,
    /// Whether a request is under way.
    asked: bool,
    /// Whether its last answer came late, or not at all: nobody waits for the next one.
    late: bool,
}

/// What the members said last.
#[derive(Default)]
pub struct MemberKnocks(Mutex<BTreeMap<NodeId, Member>>);

impl MemberKnocks {
    /// The machines that knock at this node and at its connected peers. One that knocks at several is listed several times.
    pub(super) async fn collect(self: &Arc<Self>, listener: &KnockListener) -> Vec<Waiting> {
        let node = &listener.node;
        // A connection outlasts a machine that fell silent by several seconds.
        let is_there = |member: &NodeId| node.board().gone(member).is_none();
        let members: Vec<NodeId> =
            node.connected().into_iter().filter(is_there).take(ASKED_FOR_KNOCKS).collect();
        let ask = |member: NodeId| {
            let node = node.clone();
            async move { node.request(member, kind::KNOCKS, &(), KNOCKS_DEADLINE).await.ok() }
        };
        let mut all = self.gather(&members, ask).await;
        all.truncate(10_000);
        let state = node.site();
        let mut knocks = listener.knocks();
        knocks.prune(node.site_now(), |n| !state.nodes().contains_key(n));
        all.extend(knocks.list());
        all
    }

    /// The machines that knock at these members. `ask` requests them from one member; `None` if it does not answer.
    pub async fn gather<F>(self: &Arc<Self>, members: &[NodeId], ask: impl Fn(NodeId) -> F) -> Vec<Waiting>
    where
        F: Future<Output = Option<Vec<Waiting>>> + Send + 'static,
    {
        self.0.lock().retain(|node, _| members.contains(node));
        let asked: Vec<JoinHandle<()>> =
            members.iter().filter_map(|node| self.ask(*node, ask(*node))).collect();
        // The requests go on, and the next list has their answers.
        let in_time = timeout(MAX_WAIT, futures::future::join_all(asked)).await.is_ok();
        let mut known = self.0.lock();
        if !in_time {
            known.values_mut().filter(|member| member.asked).for_each(|member| member.late = true);
        }
        known.values().flat_map(|member| member.waiting.iter().cloned()).collect()
    }

    /// Starts a request, unless one is under way. Returns it if the member usually answers in time.
    fn ask(
        self: &Arc<Self>,
        node: NodeId,
        answer: impl Future<Output = Option<Vec<Waiting>>> + Send + 'static,
    ) -> Option<JoinHandle<()>> {
        let late = {
            let mut known = self.0.lock();
            let member = known.entry(node).or_default();
            if std::mem::replace(&mut member.asked, true) {
                return None;
            }
            member.late
        };
        let this = self.clone();
        let asked = tokio::spawn(async move {
            let answer = answer.await;
            if let Some(member) = this.0.lock().get_mut(&node) {
                member.asked = false;
                if let Some(waiting) = answer {
                    (member.waiting, member.late) = (waiting, false);
                }
            }
        });
        (!late).then_some(asked)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::messages::tests::report;

    fn knock(node: u8) -> Waiting {
        let report = report();
        Waiting {
            node: NodeId([node; 32]),
            host: report.facts.host.clone(),
            knock: qb_model::Digest([node; 32]),
            facts: report.facts,
            since: report.started,
            last: report.started,
            mesh: Vec::new(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_member_holds_up_one_list_at_most_and_is_believed_meanwhile() {
        let (quick, slow) = (NodeId([1; 32]), NodeId([2; 32]));
        let knocks = Arc::new(MemberKnocks::default());
        let list = async |takes: Duration, of: &[NodeId]| {
            let began = Instant::now();
            let ask = |node: NodeId| async move {
                if node == slow {
                    sleep(takes).await;
                }
                (takes < Duration::from_secs(1)).then(|| vec![knock(node.0[0] + 10)])
            };
            let found = knocks.gather(of, ask).await;
            (found.iter().map(|waiting| waiting.node.0[0]).collect::<Vec<_>>(), began.elapsed())
        };
        let ms = Duration::from_millis;
        let both = [quick, slow];
        assert_eq!(list(ms(5), &both).await, (vec![11, 12], ms(5)));
        assert_eq!(list(ms(2_000), &both).await, (vec![11, 12], MAX_WAIT), "it fell silent");
        assert_eq!(list(ms(2_000), &both).await, (vec![11, 12], ms(0)), "nobody waits for it again");
        sleep(ms(2_000)).await;
        assert_eq!(list(ms(5), &both).await, (vec![11, 12], ms(0)), "it is asked again");
        sleep(ms(10)).await;
        assert_eq!(list(ms(5), &both).await, (vec![11, 12], ms(5)), "and answers");
        assert_eq!(list(ms(5), &[quick]).await, (vec![11], ms(0)), "it is not connected any more");
    }
}
