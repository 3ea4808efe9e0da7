//! What depends on the number of members: the real state machine and planner of a site whose members are all played. They
//! do each order at once, and always report that they are well.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::{Context as _, Result, bail, ensure};
use qb_model::action::{
    Action, AuthorizedNode, KeyClass, Maintenance, NewKey, NodeRole, PlacedNode, Placement, Task,
};
use qb_model::assignment::{Assignment, KUBEADM, NodeResult};
use qb_model::board::{Board, KubernetesHealth};
use qb_model::charter::{CharterBody, Founder};
use qb_model::command::{Command, Found, PreflightDone};
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::intent::Anchor;
use qb_model::limits::{DAY_MS, FEATURE_LEVEL};
use qb_model::outcome::Outcome;
use qb_model::plan::maintenance::Turns;
use qb_model::plan::{self, Effect};
use qb_model::state::{Applied, SiteState};
use qb_model::statement::{NodeCommand, SealKeyRecord, Statement as _};
use qb_model::wire::{self, Form};
use qb_model::{Digest, Millis, Name, NodeId, Nonce16, SealKey};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use super::Costs;
use crate::bench::site::Spread;
use crate::signing::{Signatory, now};
use crate::views::Head;

const CONTROL_PLANES: usize = 3;
/// The feature level of a site that can still return to release 0.2.0.
const OLD_LEVEL: u32 = 2;
/// The bundle of the upgrade, whose images every member has.
const NEXT_BUNDLE: Digest = Digest([2; 32]);

/// A site that is one cluster. Its time stands still.
struct Played {
    state: SiteState,
    board: Board,
    now: Millis,
    cluster: Name,
    owner: Signatory,
    keys: BTreeMap<NodeId, SecretKey>,
    /// Numbers the commands and reports of all members.
    sequence: u64,
}

/// A site in the middle of a rolling reboot.
pub(super) struct Scene {
    /// A snapshot of its state.
    pub(super) state: Vec<u8>,
    /// Its reports, as a voter sends them.
    pub(super) board: Vec<u8>,
}

fn median(values: Vec<f64>) -> f64 {
    Spread::new(values).at(500).unwrap_or_default()
}

fn micros(begun: Instant) -> f64 {
    begun.elapsed().as_secs_f64() * 1e6
}

/// Measures a cluster of so many members.
pub(super) fn costs(members: usize) -> Result<(Costs, Scene)> {
    let old = Played::attached(members, OLD_LEVEL)?.state.to_snapshot().len();
    let mut site = Played::attached(members, FEATURE_LEVEL)?;
    let (cluster, new) = (site.cluster.clone(), site.state.to_snapshot().len());
    let nodes = Vec::from_iter(site.keys.keys().copied());
    for node in &nodes {
        site.report(*node, &json!([]))?;
    }
    site.order(Action::ClusterUpgrade {
        cluster: cluster.clone(),
        driver: KUBEADM.parse()?,
        version: "1.34.3".parse()?,
        bundle: NEXT_BUNDLE,
        batch: 1,
        settings: None,
        ignore: None,
    })?;
    let upgrade = site.settle()?;
    let is_upgraded = site.state.cluster(&cluster).is_some_and(|cluster| cluster.bundle == NEXT_BUNDLE);
    ensure!(is_upgraded, "the planner did not finish the upgrade");
    let (turn, scene) = site.reboot(nodes)?;
    let costs = [
        ("a round of the planner in an upgrade, µs", upgrade),
        ("a machine's check of its turn in a rolling reboot, µs", turn),
        ("the reports that it fetches for that, bytes", scene.board.len() as f64),
        ("the state after the attach, bytes", new as f64),
        ("the same below feature level 3, bytes", old as f64),
    ];
    Ok((costs.map(|(name, value)| (name.to_owned(), value)).into(), scene))
}

impl Played {
    /// A site of this feature level whose machines have all joined its cluster.
    fn attached(members: usize, level: u32) -> Result<Self> {
        let mut site = Self::found(members, level)?;
        site.order(Action::ClusterCreate {
            cluster: site.cluster.clone(),
            driver: KUBEADM.parse()?,
            version: "1.33.4".parse()?,
            bundle: Digest([1; 32]),
            settings: None,
        })?;
        let role = |at: usize| if at < CONTROL_PLANES { NodeRole::ControlPlane } else { NodeRole::Worker };
        let placed =
            site.keys.keys().enumerate().map(|(at, node)| PlacedNode { node: *node, role: role(at) });
        let placement = Placement::Explicit { nodes: placed.collect() };
        site.order(Action::ClusterAttach { cluster: site.cluster.clone(), placement, ignore: None })?;
        site.settle()?;
        Ok(site)
    }

    /// A site with so many machines in its pool.
    fn found(members: usize, level: u32) -> Result<Self> {
        let owner = Signatory::fresh("ada")?;
        let keys = vec![NewKey { key: owner.public_key(), class: KeyClass::Cli, expires_ms: None }];
        let charter = CharterBody {
            v: 1,
            name: "large".parse()?,
            nonce: Nonce16([7; 16]),
            founders: vec![Founder { admin: owner.admin.clone(), name: "Ada".into(), keys }],
            recovery: None,
            relays: Vec::new(),
            issued_ms: now(),
        };
        let charter = charter.sign(&[owner.key()]).to_bytes();
        let keys = (0..members).map(|n| SecretKey::from_bytes(&Sha256::digest(format!("member {n}")).into()));
        let keys = BTreeMap::from_iter(keys.map(|key| (NodeId(key.public_key().0), key)));
        let mut nodes = Vec::new();
        for (at, node) in keys.keys().enumerate() {
            nodes.push(AuthorizedNode {
                node: *node,
                host: format!("m{at:03}").parse()?,
                knock: Digest([9; 32]),
            });
        }
        let (state, cluster) = (SiteState::new(&charter)?, "main".parse()?);
        let mut site = Self { state, board: Board::default(), now: now(), cluster, owner, keys, sequence: 0 };
        let envelope = site.sign(Action::SiteFound { nodes: nodes[..1].to_vec() })?;
        site.apply(&Command::Found(Found { charter, envelope, at: now() }))?;
        site.apply(&Command::Level(level))?;
        site.order(Action::NodeAuthorize { nodes: nodes[1..].to_vec() })?;
        for (at, AuthorizedNode { node, .. }) in nodes.into_iter().enumerate() {
            let (key, not_after) = (SealKey(node.0), site.now.plus(DAY_MS));
            let record = SealKeyRecord { v: 1, site: site.state.site(), node, key, seq: 1, not_after };
            let seal_key = record.sign(&site.keys[&node]).to_bytes();
            site.say(node, None, &NodeResult::Hello { seal_key, address: format!("10.0.0.{}", at + 1) })?;
        }
        Ok(site)
    }

    fn apply(&mut self, command: &Command) -> Result<()> {
        match self.state.apply(self.state.applied() + 1, &command.encode()?)?.0 {
            Applied::Done | Applied::Intent { outcome: Outcome::Accepted { .. }, .. } => Ok(()),
            other => bail!("the played site did not take a command: {other:?}"),
        }
    }

    fn sign(&self, action: Action) -> Result<Vec<u8>> {
        let (index, hash) = self.state.chain_head();
        let head = Head { index, hash: hash.to_string(), trust: self.state.trust().head().to_string() };
        let mut intent = self.owner.intent(self.state.site(), &head, action)?;
        if !self.state.founded() {
            intent.anchor = Anchor::founding(self.state.site());
        }
        self.owner.sign(&intent)
    }

    fn order(&mut self, action: Action) -> Result<()> {
        let command = Command::Intent(self.sign(action)?);
        self.apply(&command)
    }

    /// Applies a member's signed command, which may answer an order.
    fn say(&mut self, node: NodeId, order: Option<&Assignment>, result: &NodeResult) -> Result<()> {
        self.sequence += 1;
        let command = NodeCommand {
            v: 1,
            site: self.state.site(),
            epoch: self.state.epoch(),
            node,
            incarnation: 1,
            sequence: self.sequence,
            assignment: order.map_or(Digest([0; 32]), Assignment::digest),
            stage: order.map_or(0, |order| order.stage as u8),
            result: wire::plain(FEATURE_LEVEL, result, Vec::new())?,
        };
        let command = Command::Node(command.sign(&self.keys[&node]).to_bytes());
        self.apply(&command)
    }

    /// Hears a member's report, with its progress in orders for maintenance.
    fn report(&mut self, node: NodeId, maintenance: &Value) -> Result<()> {
        self.sequence += 1;
        let record = self.state.node(&node).context("a played machine is not a member")?;
        let health = KubernetesHealth { read: self.now, nodes: self.keys.len() as u32, ..Default::default() };
        let upkeep = (record.phase.role() == Some(NodeRole::ControlPlane)).then(|| {
            json!({"cluster": self.cluster, "certificate": "", "ends": 0, "backups": [], "trouble": ["", ""], "kubernetes": health})
        });
        let facts = json!({
            "host": record.host, "addresses": [record.address], "cores": 8, "memory_bytes": 1_u64 << 35,
            "disk_bytes": 1_u64 << 40, "disk_free_bytes": 1_u64 << 39, "os": "Debian GNU/Linux 12 (bookworm)",
            "kernel": "6.1.0", "arch": "x86_64", "agent": env!("CARGO_PKG_VERSION"), "zone": "",
        });
        let ahead = json!({"bundle": NEXT_BUNDLE, "done": true, "trouble": ["", ""]});
        let report = json!({
            "v": 1, "node": node, "incarnation": 1, "sequence": self.sequence, "facts": facts, "mesh": [], "load_milli": 0,
            "memory_used_bytes": 0, "uptime_s": 0, "started": 0, "releasing": [], "keeping": [], "units": [], "applied": 0,
            "uplinks": [], "restarts": 0, "upkeep": upkeep, "bundles": [], "level": FEATURE_LEVEL, "ahead": ahead,
            "maintenance": maintenance,
        });
        ensure!(self.board.hear(serde_json::from_value(report)?, self.now), "the board refuses a report");
        Ok(())
    }

    /// Does what the planner wants until it wants nothing. Returns the median of its rounds in microseconds.
    fn settle(&mut self) -> Result<f64> {
        let mut rounds = Vec::new();
        for _ in 0..self.keys.len() * 4 {
            let begun = Instant::now();
            let effects = plan::next(&self.state, &self.board, self.now);
            rounds.push(micros(begun));
            if effects.is_empty() {
                return Ok(median(rounds));
            }
            for effect in effects {
                match effect {
                    Effect::Preflight { cluster, intent, .. } => {
                        self.apply(&Command::Preflight(PreflightDone {
                            cluster,
                            intent,
                            findings: Vec::new(),
                        }))?;
                    }
                    Effect::Propose(Command::Assign(assign)) => {
                        let node = assign.node;
                        self.apply(&Command::Assign(assign))?;
                        let order = self.state.node(&node).and_then(|record| record.assignment.clone());
                        self.say(node, order.as_ref(), &NodeResult::Done { public: b"played".to_vec() })?;
                    }
                    other => bail!("the planner wants {other:?}"),
                }
            }
        }
        bail!("the planner does not stop")
    }

    /// Reboots all members, one at a time. Returns the median of one machine's check of its turn in microseconds, and the
    /// site when half of them are done.
    fn reboot(&mut self, nodes: Vec<NodeId>) -> Result<(f64, Scene)> {
        let order = Maintenance {
            name: "reboot".parse()?,
            task: Task::Reboot,
            nodes,
            batch: 1,
            window: String::new(),
            until_ms: self.now.plus(DAY_MS / 2),
            every_days: 0,
        };
        self.order(Action::NodeMaintain(order.clone()))?;
        let intent = self.state.maintenance(self.now).first().context("the order is not in force")?.1.digest;
        let done = json!([{"cites": order.round(&intent, self.now), "step": "done", "since": 0, "text": ""}]);
        let (mut checks, mut half_done) = (Vec::new(), Vec::new());
        // Names are in the order of keys, and the first members are the control plane: this is the order of turns.
        for (at, node) in order.nodes.iter().enumerate() {
            let (state, board, now) = (&self.state, &self.board, self.now);
            let turns = Turns { state, board, now, check_window: &|_| Ok(()) };
            let own = state.node(node).context("no member")?;
            let begun = Instant::now();
            turns.check(own, &intent).map_err(|cause| anyhow::anyhow!("{} waits {cause}", own.host))?;
            checks.push(micros(begun));
            if at == order.nodes.len() / 2 {
                half_done = wire::encode(Form::Sized, board)?;
            }
            self.report(*node, &done)?;
        }
        Ok((median(checks), Scene { state: self.state.to_snapshot(), board: half_done }))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn played_members_get_through_an_attach_an_upgrade_and_a_reboot() {
        assert!(super::costs(6).unwrap().0.iter().all(|(_, value)| *value > 0.0));
    }
}
