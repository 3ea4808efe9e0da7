//! Runs the orders of the site's fleet. The leader calls the planner of `qb-model` and proposes its commands; any node
//! that a rollout names signs the site's result.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use qb_drivers::groups::rollout::Rollout;
use qb_model::action::{Action, Holder};
use qb_model::basics::driver::capabilities;
use qb_model::command::Command;
use qb_model::fleet::step::Step;
use qb_model::plan::fleet::{self, Observed, Observer, Obstacle};
use qb_model::state::SiteState;
use qb_model::statement::Statement as _;
use qb_model::{Digest, NodeId};

use crate::api::services::Services;
use crate::cluster::window::check_window;
use crate::membership::bootstrap;
use crate::messages::Propose;
use crate::site::{screening, settings};
use crate::software::bundles::remote;

/// How often open orders are planned while the state stays the same. Windows, downloads and health change outside it.
const INTERVAL: Duration = Duration::from_secs(1);
/// Deadline for submitting a result.
const DEADLINE: Duration = Duration::from_secs(5);
/// To how many machines the secret of a target or a channel is sealed.
const HOLDERS: usize = 3;

/// Runs until the state is closed. It does not wake while the site has no open order.
pub async fn run(services: Arc<Services>) {
    let node = &services.node;
    let mut states = node.state.clone();
    loop {
        let state = states.latest();
        services.fleet_copy.delete_if_left(&state).await;
        let has_orders = !state.fleet_open_orders().is_empty();
        let has_results = sign_results(&services, &state).await;
        let command =
            if has_orders && node.raft().is_leader() { plan(&services, &state).await } else { None };
        drop(state);
        if let Some(command) = command {
            // A command that is ignored changes the state, too, so only the clock may end this pause.
            if !services.proposer.propose(command).await {
                node.next_round(INTERVAL).await;
            }
            continue;
        }
        tokio::select! {
            changed = states.changed() => if changed.is_err() { return },
            () = node.next_round(INTERVAL), if has_orders || has_results => {}
        }
    }
}

/// Signs the site's results, unless the leader can. Returns whether there are any that this node may sign.
async fn sign_results(services: &Services, state: &SiteState) -> bool {
    let node = &services.node;
    let (results, leader) = (state.fleet_unsigned_results(&node.id()), node.raft().leader);
    for result in &results {
        if leader.is_some_and(|leader| leader == node.id() || !result.member.nodes.contains(&leader)) {
            let signed = Propose::FleetResult(result.sign(&node.identity.key));
            let answer = services.proposer.submit(&signed, DEADLINE).await;
            tracing::debug!(order = result.seq, "submitted the site's result of a rollout: {answer:?}");
        }
    }
    !results.is_empty()
}

async fn plan(services: &Services, state: &SiteState) -> Option<Command> {
    let mut present = BTreeSet::new();
    for bundle in state.fleet_bundles().into_keys() {
        if remote::manifest(services.bundles.clone(), bundle).await.is_some() {
            present.insert(bundle);
        }
    }
    let plan = fleet::next(state, services.clocks.next_log_time(state), &Leader { services, state, present });
    let can_rise = |level: &u32| {
        !state.agent_upgrade().is_some_and(|upgrade| upgrade.rolling())
            && state.below_level(&services.node.board(), *level).is_empty()
    };
    plan.level.filter(can_rise).map(Command::Level).or(plan.command.map(Command::Fleet))
}

struct Leader<'a> {
    services: &'a Services,
    state: &'a SiteState,
    /// The bundles of open orders that a node of the site has.
    present: BTreeSet<Digest>,
}

impl Leader<'_> {
    /// The voters, then the nodes that may become voters: those of a new site get their seats a little later.
    fn holders(&self) -> Vec<NodeId> {
        let mut nodes =
            Vec::from_iter(self.state.nodes().values().filter(|node| node.may_vote && !node.probation));
        nodes.sort_by_key(|node| node.seat.is_none());
        nodes.iter().take(HOLDERS).map(|node| node.node).collect()
    }
}

impl Observer for Leader<'_> {
    fn check_window(&self, window: &str) -> Result<(), String> {
        check_window(window, self.services.node.site_now())
    }

    fn prepare(&self, step: &Step, action: &Action) -> Result<Vec<Holder>, Obstacle> {
        let node = &self.services.node;
        if let Some(why) = screening::missing_reports(node, action) {
            return Err(Obstacle::Wait(format!("waits, because {why}")));
        }
        let refusal =
            screening::harm(node, action).or_else(|| settings::check_options(self.state, action).err());
        if let Some(reason) = refusal {
            return Err(Obstacle::Fail(reason.to_string()));
        }
        if screening::disk_full(node) && !step.class().urgent {
            return Err(Obstacle::Wait(format!("waits, because the disk of {} is full", node.facts().host)));
        }
        if let Some(bundle) = step.bundle().filter(|bundle| !self.present.contains(bundle)) {
            let progress = self.services.bundles.download_progress(&bundle).map(|text| format!(": {text}"));
            return Err(Obstacle::Wait(format!(
                "waits for bundle {}{}",
                bundle.short(),
                progress.unwrap_or_default()
            )));
        }
        let Some((url, sealed)) = step.sealed() else { return Ok(Vec::new()) };
        bootstrap::reseal(node, url, sealed, &self.holders())
            .map_err(|why| Obstacle::Wait(format!("waits: {why}")))
    }

    fn observe(&self, intents: &[Digest], with_health: bool) -> Observed {
        let node = &self.services.node;
        let (now, board) = (node.site_now(), node.board());
        match fleet::observe(self.state, &board, intents, with_health, now) {
            // Only the drivers know what a group means for a node.
            Observed::Healthy if with_health => (self.state.clusters().values())
                .filter(|cluster| capabilities(cluster.driver.as_str()).kubernetes && !cluster.is_adopted())
                .find_map(|cluster| Rollout::of(self.state, &board, cluster, now).unfinished())
                .map_or(Observed::Healthy, Observed::Unhealthy),
            other => other,
        }
    }
}
