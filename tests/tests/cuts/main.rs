//! Sites on a segment of their own: found by multicast alone, cut one way, revoked while away, cloned.

mod chaos;
mod clones;
mod discovery;
mod revoked;
mod sight;

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::segment::{NET, Segment};
use qb_tests::site::{Layout, Site};
use qb_tests::wait::eventually;

/// How long anything may take that should take a second or so.
const SOON: Duration = Duration::from_secs(30);
/// How long the group may take to grow: nodes must have been stable for ten seconds.
const GROWN: Duration = Duration::from_secs(60);

/// A site whose agents are machines of a segment.
struct Fixture {
    site: Site,
    segment: Segment,
    _dir: tempfile::TempDir,
}

impl Fixture {
    /// So many agents that do not run yet.
    fn new(agents: u8) -> Result<Self> {
        let segment = Segment::join(agents)?;
        let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
        let layout = Layout { dir: dir.path().join("s"), name: "lyon".into(), net: NET };
        let site = Site::open_of(&layout, &Binaries::find()?, agents)?;
        site.create()?;
        Ok(Self { site, segment, _dir: dir })
    }

    /// Starts an agent on its machine, numbered from 1.
    fn start(&mut self, machine: u8) -> Result<()> {
        let name = format!("node-{machine}");
        let site = &mut self.site;
        self.segment.on(machine, || site.start_one(&name))
    }

    /// Starts the first agents and lets them in; waits until so many vote.
    fn grow(&mut self, agents: u8, voters: usize) -> Result<()> {
        (1..=agents).try_for_each(|machine| self.start(machine))?;
        self.admit(usize::from(agents))?;
        eventually(GROWN, "enough nodes vote", || {
            let there = self.site.view()?.voters.iter().filter(|v| v.connected).count();
            ensure!(there == voters, "{there}");
            Ok(())
        })
    }

    /// Waits until so many machines knock, and lets them in.
    fn admit(&mut self, count: usize) -> Result<()> {
        let site = &mut self.site;
        eventually(SOON, "machines knock", || {
            let waiting = site.nodes()?.iter().filter(|n| n.state == "waiting").count();
            ensure!(waiting == count, "{waiting}");
            Ok(())
        })?;
        site.qb.ok(&["node", "authorize", "--waiting", "-y"])?;
        eventually(SOON, "they are in", || {
            let there = site.nodes()?.iter().filter(|n| n.state == "pool" && n.waiting_on.is_none()).count();
            ensure!(there == count, "{there}");
            Ok(())
        })
    }

    /// An agent's log.
    fn log(&mut self, machine: u8) -> Result<String> {
        let agent = self.site.agent(&format!("node-{machine}"))?;
        std::fs::read_to_string(&agent.log).with_context(|| format!("no log of node-{machine}"))
    }

    /// Waits until an agent has logged a text.
    fn says(&mut self, machine: u8, text: &str) -> Result<()> {
        eventually(SOON, &format!("node-{machine} says: {text}"), || {
            let log = self.log(machine)?;
            ensure!(log.contains(text), "{}", log.lines().last().unwrap_or_default());
            Ok(())
        })
    }
}

/// Plays a test, and fails with the agents' last words.
fn play(agents: u8, test: impl FnOnce(&mut Fixture) -> Result<()>) {
    let mut fixture = Fixture::new(agents).expect("a segment and a site");
    if let Err(e) = test(&mut fixture) {
        panic!("{}\n{e:#}", fixture.site.tails(25));
    }
}
