//! Golden cases: what a voter may say after what it saw, and what the site makes of it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::*;
use crate::basics::ids::NodeId;

fn id(n: u8) -> NodeId {
    NodeId([n; 32])
}
fn ids(all: &[u8]) -> BTreeSet<NodeId> {
    all.iter().map(|n| id(*n)).collect()
}
fn ms(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// The observer is voter 1. A scene is a text of `TIME EVENT NODE...` lines: `cut` closes connections,
/// `link` opens them, `hear` is a report, `yes`, `refused` and `missed` end echoes, `asks` and `gone` say what
/// is to be seen. All others report until they are cut or named by `mute`.
struct Scene {
    watch: Watch,
    links: BTreeMap<NodeId, Duration>,
    mute: BTreeSet<NodeId>,
    members: BTreeSet<NodeId>,
    asked: BTreeSet<NodeId>,
    now: Duration,
}

impl Scene {
    fn new(voters: &[u8], members: &[u8]) -> Self {
        let mut watch = Watch::default();
        watch.follow(&ids(members), &ids(voters), ms(0));
        let links: BTreeMap<_, _> = ids(members).into_iter().map(|n| (n, ms(0))).collect();
        watch.see(&links, ms(0));
        let (mute, asked) = Default::default();
        Self { watch, links, mute, members: ids(members), asked, now: ms(0) }
    }

    /// Lets time pass: whoever is not mute reports in the middle of each second.
    fn pass(&mut self, until: Duration) {
        let reports = |at: Duration| (at.as_millis() + 500) / 1_000;
        while self.now < until {
            let before = self.now;
            self.now = (self.now + ms(100)).min(until);
            if reports(before) < reports(self.now) {
                for node in self.members.iter().filter(|n| !self.mute.contains(n)) {
                    self.watch.heard(node, REPORT, self.now);
                }
            }
            self.asked.extend(self.watch.due(self.now));
        }
    }

    fn play(&mut self, name: &str, text: &str) {
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty()) {
            let mut words = line.split_whitespace();
            let mut word = || words.next().expect("a time and an event");
            self.pass(ms(word().parse().expect("milliseconds")));
            let (event, nodes) =
                (word(), words.map(|n| id(n.parse().expect("a node"))).collect::<BTreeSet<_>>());
            let ended = |scene: &mut Self, echo: Echo| {
                for node in &nodes {
                    assert!(scene.asked.remove(node), "{name}: {line}: nobody was asked");
                    scene.watch.echoed(node, echo, scene.now);
                }
            };
            match event {
                "cut" => {
                    self.links.retain(|n, _| !nodes.contains(n));
                    self.mute.extend(&nodes);
                }
                "link" => {
                    self.links.extend(nodes.iter().map(|n| (*n, self.now)));
                    self.mute.retain(|n| !nodes.contains(n));
                }
                "mute" => self.mute.extend(&nodes),
                "hear" => nodes.iter().for_each(|n| {
                    self.watch.heard(n, REPORT, self.now);
                }),
                "yes" => ended(self, Echo::Answered),
                "refused" => ended(self, Echo::Refused),
                "missed" => ended(self, Echo::Missed),
                "asks" => assert_eq!(self.asked, nodes, "{name}: {line}"),
                "gone" => assert_eq!(self.watch.gone(), nodes, "{name}: {line}"),
                _ => panic!("{name}: {line}"),
            }
            self.watch.see(&self.links, self.now);
            self.asked.extend(self.watch.due(self.now));
        }
    }
}

#[test]
fn what_a_voter_may_say() {
    // (case, other voters, other members, what happens)
    let cases: [(&str, &[u8], &[u8], &str); 12] = [
        (
            "a crash",
            &[2, 3],
            &[2, 3, 8, 9],
            "5000 cut 9\n5000 asks 2 3 9\n5002 refused 9\n5002 gone\n5003 yes 2\n5003 gone 9",
        ),
        ("a reset connection", &[2, 3], &[2, 3, 9], "5000 cut 9\n5002 yes 9\n5003 yes 2 3\n5003 gone"),
        (
            "a silence",
            &[2, 3],
            &[2, 3, 9],
            "5001 mute 9\n5850 asks\n5900 asks 2 3 9\n5901 yes 2 3\n6100 missed 9\n6100 gone\n6300 missed 9\n6300 gone 9\n9000 hear 9\n9000 gone",
        ),
        ("a slow answer", &[2, 3], &[2, 3, 9], "5001 mute 9\n6400 missed 9\n6500 yes 9\n6500 gone"),
        // The observer's own cable: nobody vouches for it, however often it asks.
        (
            "cut off",
            &[2, 3],
            &[2, 3, 9],
            "5000 cut 2 3 9\n5002 refused 2 3 9\n5002 gone\n6100 refused 2 3 9\n6100 gone\n7200 missed 2 3 9\n7400 missed 2 3 9\n7400 gone",
        ),
        // A switch that comes back with the voters first: their connections are younger than the doubt.
        (
            "all changed at once",
            &[2, 3],
            &[2, 3, 9],
            "5000 cut 2 3 9\n5010 refused 9\n5020 yes 2 3\n5020 link 2 3\n5030 gone\n5500 hear 2 3\n5500 gone\n6100 refused 9\n6100 yes 2 3\n6100 gone 9",
        ),
        ("a voter dies", &[2, 3], &[2, 3], "5000 cut 3\n5002 refused 3\n5002 yes 2\n5002 gone 3"),
        ("two of three voters die", &[2, 3], &[2, 3], "5000 cut 2 3\n5002 refused 2 3\n5002 gone"),
        ("the only voter of two nodes", &[], &[9], "5000 cut 9\n5002 refused 9\n5002 gone 9"),
        (
            "the only voter, one of two",
            &[],
            &[8, 9],
            "5000 cut 9\n5002 refused 9\n5002 gone\n5003 yes 8\n5003 gone 9",
        ),
        ("the only voter, its cable", &[], &[8, 9], "5000 cut 8 9\n5002 refused 8 9\n5002 gone"),
        // It stays gone until its process answers: a connection alone says nothing.
        (
            "back again",
            &[2, 3],
            &[2, 3, 9],
            "5000 cut 9\n5002 refused 9\n5003 yes 2 3\n5003 gone 9\n8000 link 9\n8001 asks 9\n8001 gone 9\n8002 yes 9\n8002 gone",
        ),
    ];
    for (name, voters, members, text) in cases {
        Scene::new(voters, members).play(name, text);
    }
}

#[test]
fn what_is_said_before_a_connection_closed_clears_nobody() {
    let mut scene = Scene::new(&[2, 3], &[2, 3, 9]);
    scene.play("late", "5000 cut 9\n5001 hear 9\n5002 refused 9\n5002 yes 2 3\n5003 hear 9\n5003 gone 9");
}

#[test]
fn a_voter_that_hears_less_often_asks_when_another_one_misses_a_report() {
    let mut watch = Watch::default();
    watch.follow(&ids(&[2, 3, 9]), &ids(&[2, 3]), ms(0));
    watch.see(&[2, 3, 9].map(|n| (id(n), ms(0))).into(), ms(0));
    for node in [2, 3, 9] {
        watch.heard(&id(node), REPORT_REST, ms(5_000));
    }
    assert_eq!(watch.next(), Some(ms(5_000) + REPORT_REST + LATE));
    assert!(watch.due(ms(8_399)).is_empty() && watch.take_silent().is_empty());
    watch.suspect(&[id(9), id(77)], ms(8_399));
    assert_eq!(watch.due(ms(8_399)), [2, 3, 9].map(id), "the other voters show whether its own line works");
    assert!(watch.take_silent().is_empty(), "whoever told it knows");
    watch.heard(&id(2), REPORT, ms(8_400));
    assert_eq!(watch.next(), Some(ms(9_800)), "it leads now");
    assert!(watch.due(ms(9_800)).is_empty(), "it is asked already");
    assert_eq!(watch.take_silent(), [id(2)]);
    // However long a node promises to be silent, it is asked in time.
    watch.heard(&id(3), ms(1_000_000), ms(9_900));
    assert_eq!(watch.next(), Some(ms(9_900) + REPORT_RARE + LATE));
}

#[test]
fn echoes_are_bounded_and_voters_come_first() {
    let members: Vec<u8> = (2..=200).collect();
    let mut watch = Watch::default();
    watch.follow(&ids(&members), &ids(&[199, 200]), ms(0));
    let asked = watch.due(REPORT + LATE);
    assert_eq!(asked.len(), ASKED);
    assert!(asked.contains(&id(199)) && asked.contains(&id(200)));
    assert!(watch.due(REPORT + LATE).is_empty(), "each is asked once");
    watch.echoed(&id(200), Echo::Missed, REPORT + LATE);
    assert_eq!(watch.due(REPORT + LATE), [id(200)]);
}

fn word(start: u64, number: u64, gone: &[u8]) -> Observation {
    Observation { v: 1, start, number, gone: gone.iter().map(|n| id(*n)).collect() }
}

#[test]
fn a_majority_of_the_voters_decides() {
    let voters = ids(&[1, 2, 3, 4, 5]);
    let mut verdicts = Verdicts::default();
    let judge = |verdicts: &mut Verdicts, at: u64| {
        let news = verdicts.judge(&voters, ms(at));
        (news.gone, news.back)
    };
    let nothing = (Vec::new(), Vec::new());
    assert!(verdicts.hear(id(1), word(1, 1, &[9]), ms(0)));
    assert!(verdicts.hear(id(2), word(1, 1, &[9]), ms(0)));
    assert!(verdicts.hear(id(7), word(1, 1, &[9]), ms(0)));
    assert_eq!(judge(&mut verdicts, 0), nothing, "two of five, and one who does not vote");
    for voter in [3, 4, 5] {
        verdicts.hear(id(voter), word(1, 1, &[]), ms(0));
    }
    assert_eq!(judge(&mut verdicts, 0), nothing, "a minority");
    assert!(verdicts.hear(id(3), word(1, 2, &[9]), ms(10)));
    assert_eq!(judge(&mut verdicts, 10), (vec![(id(9), 3)], Vec::new()));
    assert_eq!(judge(&mut verdicts, 20), nothing, "told once");
    assert!(!verdicts.hear(id(3), word(1, 1, &[]), ms(30)), "an old word that comes late");
    assert_eq!(judge(&mut verdicts, 30), nothing);
    assert!(verdicts.hear(id(3), word(2, 1, &[]), ms(40)), "its agent was started again");
    assert_eq!(judge(&mut verdicts, 40), (Vec::new(), vec![id(9)]));
}

#[test]
fn old_words_count_no_more_and_without_a_majority_nothing_changes() {
    let voters = ids(&[1, 2, 3]);
    let mut verdicts = Verdicts::default();
    for voter in [1, 2] {
        verdicts.hear(id(voter), word(1, 1, &[9]), ms(0));
    }
    assert_eq!(verdicts.judge(&voters, ms(0)).gone, [(id(9), 2)]);
    // Nobody is heard any more: this node is cut off, and what it knew stays.
    assert_eq!(verdicts.judge(&voters, FRESH * 2), LivenessChange::default());
    assert_eq!(*verdicts.gone(), ids(&[9]));
    // Voter 1 died with that word on its lips; the others have seen the node since.
    verdicts.hear(id(2), word(1, 2, &[]), FRESH * 2);
    verdicts.hear(id(3), word(1, 1, &[1]), FRESH * 2);
    assert_eq!(verdicts.judge(&voters, FRESH * 2), LivenessChange { gone: Vec::new(), back: vec![id(9)] });
    // The same word again keeps it fresh.
    assert!(!verdicts.hear(id(2), word(1, 2, &[]), FRESH * 3));
    assert!(!verdicts.hear(id(3), word(1, 1, &[1]), FRESH * 3));
    assert_eq!(verdicts.judge(&voters, FRESH * 3), LivenessChange::default());
}

#[test]
fn a_word_is_new_only_if_it_says_something_new() {
    let first = Observation::default().next(7, &BTreeSet::new()).expect("the first word of a start");
    assert_eq!((first.v, first.start, first.number), (1, 7, 1));
    assert_eq!(first.next(7, &BTreeSet::new()), None);
    let second = first.next(7, &ids(&[9])).expect("news");
    assert_eq!(second, word(7, 2, &[9]));
    let all: Vec<u8> = (0..=255).collect();
    assert_eq!(second.next(7, &ids(&all)).expect("news").gone.len(), GONE);
    let mut verdicts = Verdicts::default();
    let long = Observation { gone: vec![id(1); GONE + 1], ..word(1, 1, &[]) };
    assert!(!verdicts.hear(id(1), long, ms(0)), "longer than a word may be");
}

#[test]
fn a_node_that_reports_rarely_is_present_as_long_as_the_leader_would_miss_it() {
    const LEADER: u8 = 2;
    let presumed =
        |watch: &Watch, now| watch.presumed(&id(LEADER), ms(now)).copied().collect::<BTreeSet<_>>();
    let watch = || {
        let mut watch = Scene::new(&[LEADER, 3], &[LEADER, 3, 8, 9]).watch;
        for (node, next) in [(3, REPORT_REST), (8, REPORT_RARE), (9, REPORT_RARE)] {
            watch.heard(&id(node), next, ms(5_000));
        }
        watch.heard(&id(LEADER), REPORT_REST, ms(7_000));
        watch
    };
    assert_eq!(presumed(&watch(), 8_000), ids(&[8, 9]));
    assert_eq!(presumed(&watch(), 10_400), ids(&[]), "the leader's own report is late");

    let mut told = watch();
    told.suspect(&[id(9)], ms(7_500));
    assert_eq!(presumed(&told, 8_000), ids(&[8]), "the leader misses one");

    let mut late = watch();
    late.heard(&id(LEADER), REPORT_REST, ms(15_000));
    assert_eq!((presumed(&late, 15_399), presumed(&late, 15_400)), (ids(&[8, 9]), ids(&[])));

    let mut elected = watch();
    elected.expect_soon(ms(7_000));
    elected.heard(&id(LEADER), REPORT_REST, ms(10_000));
    elected.heard(&id(3), REPORT_REST, ms(10_000));
    assert_eq!((elected.due(ms(10_399)), presumed(&elected, 10_399)), (vec![], ids(&[8, 9])));
    elected.due(ms(10_400));
    assert_eq!(elected.take_silent(), [id(8), id(9)], "they did not turn to the new leader");
}
