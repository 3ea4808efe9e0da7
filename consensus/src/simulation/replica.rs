//! The site's real state machine on one simulated node, watched.

use std::sync::Arc;

use qb_model::NodeId;
use qb_model::state::SiteState;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::world::World;
use crate::{Machine, MachineError};

/// As the agent has it, but that the invariants see every entry.
pub(super) struct Replica {
    world: Arc<World>,
    node: NodeId,
    over: CancellationToken,
    state: SiteState,
    published: watch::Sender<Arc<SiteState>>,
}

impl Replica {
    pub(super) fn new(
        world: Arc<World>,
        node: NodeId,
        over: CancellationToken,
        beginning: SiteState,
    ) -> (Self, watch::Receiver<Arc<SiteState>>) {
        let (published, watched) = watch::channel(Arc::new(beginning.clone()));
        (Self { world, node, over, state: beginning, published }, watched)
    }
}

fn refused(error: impl std::fmt::Display) -> MachineError {
    MachineError(error.to_string())
}

impl Machine for Replica {
    fn apply(&mut self, index: u64, command: &[u8]) -> Result<Vec<u8>, MachineError> {
        let (applied, _) = self.state.apply(index, command).map_err(refused)?;
        // What a dead process still does reaches nobody.
        if !self.over.is_cancelled() {
            self.world.observe(|seen| seen.applied(&self.node, index, command, &self.state, &applied));
        }
        postcard::to_vec(&applied).map_err(refused)
    }

    fn snapshot(&self) -> Vec<u8> {
        self.state.to_snapshot()
    }

    fn verify(&self, snapshot: &[u8]) -> Result<(), MachineError> {
        SiteState::from_snapshot(snapshot, &self.state).map(drop).map_err(refused)
    }

    fn install(&mut self, snapshot: &[u8]) -> Result<(), MachineError> {
        self.state = SiteState::from_snapshot(snapshot, &self.state).map_err(refused)?;
        self.world.observe(|seen| seen.installed(&self.node, &self.state));
        Ok(())
    }

    fn applied_batch(&mut self, _last_index: u64) {
        self.published.send_replace(Arc::new(self.state.clone()));
    }
}
