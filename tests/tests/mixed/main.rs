//! Sites of two releases at once: an old one, and this tree's. Each is driven through its life by both command lines in
//! turn, at doors of both, behind a relay of either; who founds the site leads it first, then somebody of the other release.
//!
//! With the previous release the same life runs twice: in one site an agent of the release founds, in the other one of this
//! tree. So every order is given by both command lines, and every part is carried out by both kinds of nodes. The oldest
//! release founds a third site, in which nodes of the releases between run for a while, too.
//!
//! `QB_RELEASES` names the released packages (`just test-releases`); without it there is nothing to compare with,
//! and the tests say so. `QB_PREVIOUS=0.2.0` or `0.1.0` lets that release play the previous one.

mod carry;
mod change;
mod compaction;
mod fleet;
mod grow;
mod hosts;
mod kubernetes;
mod pages;
mod people;
mod replace;
mod views;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::command::{Qb, Ran};
use qb_tests::relay::Relay;
use qb_tests::releases::{self, Release, version_of};
use qb_tests::site::{Layout, Site};
use serde_json::Value;

/// How long anything may take that should take a second or so.
const SOON: Duration = Duration::from_secs(30);
/// How long what waits for a timer of the site may take: nodes are stable for ten seconds before they vote.
const LATE: Duration = Duration::from_secs(60);
/// Nodes of the founder's release; the others are of the other one. Of three voters in three racks one is the
/// founder, so that both others are of the other release.
const FOUNDERS: [&str; 2] = ["node-1", "node-4"];

/// A site of two releases with its relay.
struct Mixed {
    site: Site,
    relay: Relay,
    /// The founder's programs, and the others'.
    kinds: [Binaries; 2],
    /// Which of them is the old release.
    old: usize,
    /// That release.
    release: Release,
    /// Orders that were given: who gives the next one, and where.
    orders: usize,
    _dir: tempfile::TempDir,
}

type Stage = (&'static str, fn(&mut Mixed) -> Result<()>);

/// The life of a site, in order.
const LIFE: &[Stage] = &[
    ("found", grow::found),
    ("authorize", grow::authorize),
    ("token", grow::token),
    ("cluster", change::cluster),
    ("level-2", change::level_2),
    ("level-3", change::level_3),
    ("admins", people::admins),
    ("owners", people::owners),
    ("preflight", carry::preflight),
    ("bundles", carry::bundles),
    ("small", people::small),
    ("tunnels", carry::tunnels),
    ("voters", grow::voters),
    ("doors", views::doors),
    ("relay", views::relay),
    ("pages", pages::pages),
    ("founder-killed", change::founder_killed),
    ("both-sign", change::both_sign),
    ("there-and-back", replace::there_and_back),
    ("releases-between", replace::releases_between),
    ("recovered", replace::recovered),
    ("fleet", fleet::before_upgrade),
    ("upgraded", replace::upgraded),
    ("no-way-back", replace::no_way_back),
    ("end", change::end),
];

#[test]
fn a_site_that_the_previous_release_founded_takes_new_nodes() {
    live(171, releases::previous(), 0);
}

#[test]
fn a_site_that_this_release_founded_takes_nodes_of_the_previous_one() {
    live(172, releases::previous(), 1);
}

#[test]
fn a_site_that_the_oldest_release_founded_takes_new_nodes() {
    live(173, releases::oldest(), 0);
}

#[test]
fn sites_that_the_releases_between_founded_take_new_nodes() -> Result<()> {
    let Some(oldest) = releases::oldest()? else { return Ok(()) };
    for release in releases::after(&oldest)?.into_iter().rev().skip(1) {
        live(169, Ok(Some(release)), 0);
    }
    Ok(())
}

/// The whole life of a site with addresses 127.0.`net`.*. `old` is 0 if the old release founds it, else 1.
fn live(net: u8, release: Result<Option<Release>>, old: usize) {
    let Some(release) = release.expect("releases can be opened") else { return };
    let mut mixed = Mixed::new(net, &release, old).expect("a site is made");
    for (name, stage) in LIFE {
        let began = Instant::now();
        if let Err(e) = stage(&mut mixed) {
            panic!("{}--- relay\n{}\n{name}: {e:#}", mixed.site.tails(25), mixed.relay.tail(15));
        }
        eprintln!("127.0.{net}: {name} {:.1} s", began.elapsed().as_secs_f32());
    }
}

impl Mixed {
    fn new(net: u8, release: &Release, old: usize) -> Result<Self> {
        let new = Binaries::find()?.with_relay()?;
        eprintln!("127.0.{net}: {} with {}", release.version, version_of(&new.agent)?);
        let mut kinds = [release.binaries.clone(), new];
        kinds.rotate_left(old);
        let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
        let layout = Layout { dir: dir.path().join("s"), name: "lyon".into(), net: [127, 0, net] };
        let mut site = Site::open(&layout, &kinds[1])?;
        for agent in &mut site.agents {
            if FOUNDERS.contains(&agent.spec.name.as_str()) {
                agent.program.clone_from(&kinds[0].agent);
            } else {
                // The relay is of their release: no way there but through the others.
                agent.options = vec![format!("--relay-proxy=http://127.0.{net}.9:1")];
            }
        }
        site.ports_free()?;
        // Links are between two releases: the founder's nodes dial a relay of the other one.
        let relay = Relay::open(dir.path(), 18_400 + u16::from(net), &kinds[1])?;
        site.create_at(&relay)?;
        Ok(Self { site, relay, kinds, old, release: release.clone(), orders: 0, _dir: dir })
    }

    /// The command line of the founder's release (0) or the other (1).
    fn qb(&self, kind: usize) -> Qb {
        Qb { program: self.kinds[kind].qb.clone(), ..self.site.qb.clone() }
    }

    /// Gives an order: the command lines take turns, and so do the doors of all agents that run.
    fn run(&mut self, args: &[&str]) -> Result<Ran> {
        let doors: Vec<String> = self.doors();
        ensure!(!doors.is_empty(), "no agent runs");
        let door = &doors[self.orders / 2 % doors.len()];
        let qb = self.qb(self.orders % 2);
        self.orders += 1;
        qb.run(&[&["--door", door], args].concat())
    }

    /// The same for an order that is carried out.
    fn order(&mut self, args: &[&str]) -> Result<Ran> {
        self.run(args)?.ended(0)
    }

    /// The same at one agent's door.
    fn order_at(&mut self, node: &str, args: &[&str]) -> Result<Ran> {
        let door = format!("unix:{}", self.site.agent(node)?.socket().display());
        let qb = self.qb(self.orders % 2);
        self.orders += 1;
        qb.run(&[&["--door", &door], args].concat())?.ended(0)
    }

    /// A document as the relay shows it.
    fn far(&self, args: &[&str]) -> Result<Value> {
        let door = format!("relay:{}", self.relay.url());
        self.qb(self.orders % 2).json(&[&["--door", &door], args].concat())
    }

    /// The sockets of all agents that run, as `qb` takes them.
    fn doors(&mut self) -> Vec<String> {
        let running = self.site.agents.iter_mut().filter_map(|a| a.is_running().then(|| a.socket()));
        running.map(|socket| format!("unix:{}", socket.display())).collect()
    }
}
