//! The inputs that decide turns in maintenance: waves, window, consent and the machines' reports.

use crate::basics::ids::{Digest, Millis, NodeId};
use crate::orders::action::{Maintenance, POWER_OFF_LIFE_MS, SITE_WINDOW};
use crate::plan::members::is_control_plane;
use crate::plan::text;
use crate::reports::board::{Board, MaintenanceProgress, MaintenanceStep, REBOOT_MS};
use crate::site::state::{NodePhase, NodeRecord, SiteState};

/// Milliseconds for which a consent on site counts: a night.
pub const CONSENT_MS: u64 = 12 * 3_600_000;
/// Milliseconds that each group of machines is given to switch itself off.
pub const POWER_OFF_MS: u64 = 90_000;

/// What the decision rests on.
pub struct Turns<'a> {
    /// The site.
    pub state: &'a SiteState,
    /// The latest reports.
    pub board: &'a Board,
    /// The site's time.
    pub now: Millis,
    /// Fails with the reason unless the window with this text is open now.
    pub check_window: &'a dyn Fn(&str) -> Result<(), String>,
}

/// Whether a majority may depend on it.
fn is_critical(node: &NodeRecord) -> bool {
    node.seat.is_some() || is_control_plane(node)
}

/// Whether a node is attached to a cluster and does not serve yet. That can last for any time.
pub fn is_joining(node: &NodeRecord) -> bool {
    matches!(node.phase, NodePhase::Attached { .. }) && !node.phase.serves()
}

/// The machines of an order in groups that go at the same time, first to last.
pub fn waves<'a>(state: &'a SiteState, order: &Maintenance) -> Vec<Vec<&'a NodeRecord>> {
    let mut all: Vec<&NodeRecord> = order.nodes.iter().filter_map(|id| state.node(id)).collect();
    all.sort_by_key(|one| (&one.host, one.node));
    let (critical, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|one| is_critical(one));
    critical.chunks(1).chain(others.chunks(order.batch.max(1).into())).map(<[_]>::to_vec).collect()
}

pub(crate) fn consent(board: &Board, now: Millis) -> Option<Millis> {
    let all = board.iter().filter_map(|received| received.report.consent);
    // A time that lies ahead would count for too long. Clocks of a site differ a little.
    all.filter(|at| *at <= now.plus(60_000) && now.since(*at) < CONSENT_MS).max()
}

impl Turns<'_> {
    /// What a node has reported of the present round of the order with this intent; none before it has begun.
    pub fn progress(&self, node: &NodeId, intent: &Digest) -> Option<&MaintenanceProgress> {
        let orders = self.state.maintenance(self.now);
        let (order, _) = orders.iter().find(|(_, cites)| cites.digest == *intent)?;
        self.progress_in(node, &order.round(intent, self.now))
    }

    pub(super) fn progress_in(&self, node: &NodeId, round: &Digest) -> Option<&MaintenanceProgress> {
        self.board.get(node)?.report.maintenance.iter().find(|progress| progress.cites == *round)
    }

    /// How near a node's turn is: the number of machines in its own wave, and of earlier ones that are not done. None if
    /// the waves before it have not begun, have halted, or have not advanced for [`REBOOT_MS`].
    pub fn place(&self, node: &NodeId, intent: &Digest) -> Option<usize> {
        let orders = self.state.maintenance(self.now);
        let (order, _) = orders.iter().find(|(_, cites)| cites.digest == *intent)?;
        let (round, mut ahead, mut advances) = (order.round(intent, self.now), 0, false);
        for wave in waves(self.state, order) {
            if wave.iter().any(|one| one.node == *node) {
                return advances.then_some(ahead + wave.len());
            }
            for one in wave {
                let progress = self.progress_in(&one.node, &round);
                advances |= progress.is_some_and(|progress| self.now.since(progress.since) < REBOOT_MS);
                match progress.map(|progress| progress.step) {
                    Some(MaintenanceStep::Failed) => return None,
                    Some(MaintenanceStep::Done) => {}
                    _ => ahead += 1,
                }
            }
        }
        None
    }

    /// When somebody on site consented to maintenance; none if nobody did within [`CONSENT_MS`].
    pub fn consent(&self) -> Option<Millis> {
        consent(self.board, self.now)
    }

    /// Whether the window of an order is open.
    ///
    /// # Errors
    /// What it waits for.
    pub fn check_window_of(&self, order: &Maintenance) -> Result<(), String> {
        if order.window != SITE_WINDOW {
            return (self.check_window)(&order.window);
        }
        match self.state.maintenance_policy().window.as_str() {
            "" => Err(text::no_window()),
            _ if self.state.is_window_held() => Err(text::window_held()),
            window => (self.check_window)(window),
        }
    }

    /// Whether a node's agent started after the order with this intent was accepted. Such a machine is not switched off:
    /// it may be one that was down then, and that somebody has switched on with all others.
    pub fn started_after(&self, node: &NodeId, intent: &Digest) -> bool {
        self.board.get(node).is_some_and(|received| received.report.started > self.ordered_at(intent))
    }

    /// When machines were ordered to switch off. Log time can be behind, so the signer's clock counts if it is later.
    fn ordered_at(&self, intent: &Digest) -> Millis {
        let orders = self.state.maintenance(self.now);
        let ends = orders.iter().find(|(_, cites)| cites.digest == *intent).map(|(order, _)| order.until_ms);
        let signed = Millis(ends.unwrap_or_default().0.saturating_sub(POWER_OFF_LIFE_MS));
        self.state.intents().get(intent).map_or(signed, |live| live.at.max(signed)).min(self.now)
    }

    pub(super) fn check_power_off(
        &self,
        node: &NodeRecord,
        order: &Maintenance,
        intent: &Digest,
    ) -> Result<(), String> {
        if self.started_after(&node.node, intent) {
            return Err(text::stays_on());
        }
        // Most machines are of the first group, and need not look at the others.
        if !is_critical(node) {
            return Ok(());
        }
        // Everybody needs a voter to learn whose turn it is. If a control plane node is one, workers that vote can go first.
        let has_late_voter =
            self.state.nodes().values().any(|one| one.seat.is_some() && is_control_plane(one));
        let group = |one: &NodeRecord| match (is_control_plane(one), one.seat.is_some()) {
            (false, votes) if !votes || has_late_voter => 0,
            (true, false) => 1,
            _ => 2,
        };
        let waited = self.now.since(self.ordered_at(intent));
        let is_awaited = |other: &&NodeRecord| {
            group(other) < group(node)
                && waited < POWER_OFF_MS * group(node)
                && self.board.answers(&other.node, self.now)
                && !self.started_after(&other.node, intent)
                && !self.progress(&other.node, intent).is_some_and(|progress| progress.step.is_final())
        };
        let awaited = order.nodes.iter().filter_map(|id| self.state.node(id)).find(is_awaited);
        awaited.map_or(Ok(()), |other| Err(text::after_node(&other.host)))
    }
}
