//! Decides what a node does with bundles of Kubernetes without an order, and when. Pure.

use qb_model::{Digest, Name, NodeId};

use crate::software::store::placement::Holders;

/// Most rounds that are skipped after an attempt that failed: ten minutes.
const MAX_SKIPPED: u32 = 40;
/// Rounds without a machine joining, leaving or being upgraded, after which the site is calm: a minute.
const CALM_ROUNDS: u32 = 4;
/// The same while such a change is under way, which is then taken to be stuck: an hour.
const STUCK_ROUNDS: u32 = 240;

/// How a bundle's file came to this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Arrival {
    /// It is not here.
    Missing,
    /// It was pushed here, or an older release stored it.
    Pushed,
    /// It was fetched a moment ago.
    JustFetched,
    /// It was fetched some time ago.
    Fetched,
}

/// A bundle that a cluster uses, or that is on this node's disk.
#[derive(Debug, Clone)]
pub(super) struct Known {
    pub(super) digest: Digest,
    /// Its bytes, once a node is known to have it.
    pub(super) size: Option<u64>,
    /// None unless a cluster uses it.
    pub(super) holders: Option<Holders>,
    pub(super) arrival: Arrival,
    pub(super) is_compressed: bool,
}

/// This node's place in the site.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// The cluster that it is in.
    pub(super) cluster: Option<Name>,
    /// The bundle of that cluster, and that of its upgrade.
    pub(super) ordered: Vec<Digest>,
    /// Whether it has joined, and no upgrade is ordered.
    pub(super) is_settled: bool,
    /// The bundle to unpack ahead.
    pub(super) likely: Option<Digest>,
    /// Its bytes, once a node is known to have it, and if this machine can install it.
    pub(super) likely_size: Option<u64>,
    /// Whether it may fetch what its own cluster does not use.
    pub(super) fetches_ahead: bool,
    /// Whether agents can still return to a release that reads no compressed file.
    pub(super) can_return: bool,
    /// See [`Calm`].
    pub(super) is_calm: bool,
}

/// Something to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Task {
    /// Fetch a bundle of this node's cluster as its holder. That needs no permission: copies would otherwise only become fewer.
    Hold(Digest),
    /// Fetch another bundle as its holder, if there is room for so many bytes.
    HoldForOthers(Digest, u64),
    /// Delete the file if all these nodes have it.
    LetGo(Digest, Vec<NodeId>),
    /// Compress the file.
    Compress(Digest),
    /// Fetch a bundle of so many bytes, and have it unpacked.
    Unpack(Digest, u64),
}

/// What this node should do. Nothing is done again while it stays the same.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Plan {
    /// The cluster that this node is in.
    pub(super) cluster: Option<Name>,
    /// The bundles whose trees stay.
    pub(super) keep: Vec<Digest>,
    /// Whether the image archives of the running tree are compressed.
    pub(super) compresses_images: bool,
    /// In the order in which they are done.
    pub(super) tasks: Vec<Task>,
}

impl Plan {
    /// The plan of node `me`.
    pub(super) fn of(me: &NodeId, at: &Position, known: &[Known]) -> Self {
        let mut tasks: Vec<Task> = known.iter().filter_map(|bundle| task_for_file(me, at, bundle)).collect();
        tasks.extend(at.likely.zip(at.likely_size).map(|(digest, size)| Task::Unpack(digest, size)));
        Self {
            cluster: at.cluster.clone(),
            keep: at.ordered.iter().copied().chain(at.likely).collect(),
            compresses_images: at.is_settled && at.is_calm,
            tasks,
        }
    }

    /// Whether this node still needs the bundle's file as it is, to unpack it.
    pub(super) fn needs_file(&self, digest: &Digest, unpacked: &[Digest]) -> bool {
        self.keep.contains(digest) && !unpacked.contains(digest)
    }
}

fn task_for_file(me: &NodeId, at: &Position, bundle: &Known) -> Option<Task> {
    let (digest, holders) = (bundle.digest, bundle.holders.as_ref());
    let may_compress = match bundle.arrival {
        Arrival::Missing if !holders?.include(me) => return None,
        Arrival::Missing if at.ordered.contains(&digest) => return Some(Task::Hold(digest)),
        Arrival::Missing => {
            return bundle.size.filter(|_| at.fetches_ahead).map(|size| Task::HoldForOthers(digest, size));
        }
        Arrival::JustFetched => false,
        Arrival::Fetched => match holders.and_then(|holders| holders.in_place_of(me)) {
            Some(others) => return Some(Task::LetGo(digest, others)),
            None => true,
        },
        // If all agents return to an older release, this is the copy that they fetch.
        Arrival::Pushed => holders.is_some() && !at.can_return,
    };
    // An order would have to expand the file, or every member would compress what it lets go of after the upgrade.
    let is_likely = at.likely == Some(digest);
    let is_idle = if at.cluster.is_some() { !is_likely } else { is_likely && holders.is_some() };
    (may_compress && is_idle && at.is_calm && !bundle.is_compressed).then_some(Task::Compress(digest))
}

/// Tells whether the site is calm. Compressing waits for that, so that it takes nothing from an attach or an upgrade.
#[derive(Debug, Default)]
pub(super) struct Calm {
    last: (usize, bool),
    rounds: u32,
}

impl Calm {
    /// Counts a round in which so many machines serve a cluster, and in which one joins, leaves or is upgraded (`is_busy`).
    pub(super) fn observe(&mut self, serving: usize, is_busy: bool) -> bool {
        let is_same = std::mem::replace(&mut self.last, (serving, is_busy)) == (serving, is_busy);
        self.rounds = if is_same { self.rounds.saturating_add(1) } else { 0 };
        self.rounds >= if is_busy { STUCK_ROUNDS } else { CALM_ROUNDS }
    }
}

/// Tells in which rounds a plan is followed: when it is new, and after failures with growing pauses.
#[derive(Debug, Default)]
pub(super) struct Pace {
    last: Option<Plan>,
    /// The rounds until the next attempt; none once the plan is done.
    wait: Option<u32>,
    /// The rounds to wait after another failure.
    pause: u32,
}

impl Pace {
    /// Counts a round, and returns whether to follow the plan in it.
    pub(super) fn is_due(&mut self, plan: &Plan) -> bool {
        if self.last.as_ref() != Some(plan) {
            *self = Self { last: Some(plan.clone()), wait: Some(0), pause: 0 };
        }
        let is_due = self.wait == Some(0);
        self.wait = self.wait.and_then(|rounds| rounds.checked_sub(1));
        is_due
    }

    /// Records that following the plan has failed, and returns whether that is the first time.
    pub(super) fn fail(&mut self) -> bool {
        let skipped = self.pause;
        (self.wait, self.pause) = (Some(skipped), (skipped * 2).clamp(1, MAX_SKIPPED));
        skipped == 0
    }
}

#[cfg(test)]
mod tests {
    use super::Arrival::{Fetched, JustFetched, Missing, Pushed};
    use super::*;

    const BUNDLE: Digest = Digest([7; 32]);

    fn node(n: u8) -> NodeId {
        NodeId([n; 32])
    }

    /// Nodes 1 to 4 hold it, if a cluster uses it.
    fn known(is_used: bool, arrival: Arrival) -> Known {
        let holders = Holders::choose((1..=3).map(|n| (node(n), true)), (4..=5).map(|n| (node(n), n.into())));
        let holders = is_used.then_some(holders);
        Known { digest: BUNDLE, size: Some(9), holders, arrival, is_compressed: false }
    }

    #[test]
    fn a_file_is_fetched_compressed_or_let_go() {
        let pool = Position { fetches_ahead: true, can_return: true, is_calm: true, ..Position::default() };
        let other = Position { cluster: "blue".parse().ok(), is_settled: true, ..pool.clone() };
        let member = Position { ordered: vec![BUNDLE], ..other.clone() };
        let busy = Position { is_calm: false, ..member.clone() };
        let for_good = Position { can_return: false, ..member.clone() };
        let waits = Position { likely: Some(BUNDLE), ..pool.clone() };
        let before_upgrade = Position { likely: Some(BUNDLE), ..other.clone() };
        let frugal = Position { fetches_ahead: false, ..pool.clone() };
        let let_go = || Some(Task::LetGo(BUNDLE, [1, 2, 3, 4].map(node).to_vec()));
        let compress = || Some(Task::Compress(BUNDLE));
        let compressed = Known { is_compressed: true, ..known(true, Fetched) };
        let few = Holders::choose([(node(1), true)].into_iter(), [(node(4), 4)].into_iter());
        let of_few = Known { holders: Some(few), ..known(true, Fetched) };
        let table = [
            ("a holder lacks it", 4, &member, known(true, Missing), Some(Task::Hold(BUNDLE))),
            ("one in the pool does", 1, &pool, known(true, Missing), Some(Task::HoldForOthers(BUNDLE, 9))),
            ("and fetches nothing unasked", 1, &frugal, known(true, Missing), None),
            ("another node lacks it", 5, &member, known(true, Missing), None),
            ("another node has it", 5, &busy, known(true, Fetched), let_go()),
            ("a former holder has it", 5, &member, compressed.clone(), let_go()),
            ("others may still fetch from it", 5, &member, known(true, JustFetched), None),
            ("too few hold it", 5, &member, of_few, compress()),
            ("a holder has it", 4, &member, known(true, Fetched), compress()),
            ("while machines join", 4, &busy, known(true, Fetched), None),
            ("only once", 4, &member, compressed, None),
            ("it was pushed here", 5, &member, known(true, Pushed), None),
            ("and no agent can return", 5, &for_good, known(true, Pushed), compress()),
            ("but no cluster uses it yet", 5, &for_good, known(false, Pushed), None),
            ("a holder in the pool unpacks it", 1, &waits, known(true, Fetched), compress()),
            ("or would need it for an attach", 1, &pool, known(true, Fetched), None),
            ("a holder is in another cluster", 1, &other, known(true, Fetched), compress()),
            ("it waits for an upgrade", 5, &before_upgrade, known(false, Fetched), None),
            ("it is the previous one", 5, &other, known(false, Fetched), compress()),
        ];
        for (what, me, at, bundle, expected) in table {
            assert_eq!(Plan::of(&node(me), at, &[bundle]).tasks, Vec::from_iter(expected), "{what}");
        }
    }

    #[test]
    fn a_file_stays_until_its_tree_is_there() {
        let at = Position { likely: Some(BUNDLE), likely_size: Some(9), ..Position::default() };
        let plan = Plan::of(&node(5), &at, &[]);
        assert_eq!(plan.tasks, [Task::Unpack(BUNDLE, 9)]);
        assert!(plan.needs_file(&BUNDLE, &[]) && !plan.needs_file(&BUNDLE, &[BUNDLE]));
        assert!(!plan.needs_file(&Digest([8; 32]), &[]) && !plan.compresses_images);
    }

    #[test]
    fn a_site_is_calm_a_minute_after_a_change_or_an_hour_into_one() {
        let mut calm = Calm::default();
        for (serving, is_busy, rounds) in [(3, false, 4), (4, false, 4), (4, true, 240), (4, false, 4)] {
            assert_eq!((0..999).position(|_| calm.observe(serving, is_busy)), Some(rounds));
        }
    }

    #[test]
    fn a_plan_is_followed_once_or_with_growing_pauses() {
        let (mut pace, first) = (Pace::default(), Plan::of(&node(5), &Position::default(), &[]));
        assert_eq!((0..99).filter(|_| pace.is_due(&first)).count(), 1);
        let (second, mut attempts) = (Plan { keep: vec![BUNDLE], ..first }, Vec::new());
        for round in 0..130 {
            if pace.is_due(&second) {
                assert_eq!(pace.fail(), attempts.is_empty());
                attempts.push(round);
            }
        }
        assert_eq!(attempts, [0, 1, 3, 6, 11, 20, 37, 70, 111]);
    }
}
