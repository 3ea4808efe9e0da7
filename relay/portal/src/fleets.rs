//! [`Fleets`]: the part of a relay's API that stores and serves fleets.

use async_trait::async_trait;
use axum::extract::Request;
use qb_model::action::Role;
use qb_model::{Digest, PublicKey, SiteId};

use crate::fleet_bundles::FleetBundles;
use crate::site::Answer;
use crate::view::{
    FleetArchiveView, FleetCheckpointView, FleetLogView, FleetPartsView, FleetPendingView, FleetProofView,
    FleetReportsView, FleetView, RegisteredView, RelayChannelView,
};

/// Fleets by their ids. `by` is the key of the request's session. The router calls [`Self::require_fleet_role`] before any
/// method that takes a fleet. Requests with large bodies are passed whole, so that the relay can limit how many it reads.
#[async_trait]
pub trait Fleets: FleetBundles + Send + Sync {
    /// Finds a fleet by name or id among those of a key, and refuses a lower role than `need`.
    async fn require_fleet_role(&self, by: PublicKey, fleet: &str, need: Role) -> Answer<Digest>;

    /// Creates a fleet from a [`crate::view::FleetRegistration`].
    async fn create_fleet(&self, request: Request) -> Answer<FleetView>;

    /// The fleets of a key.
    async fn list_fleets(&self, by: PublicKey) -> Answer<Vec<FleetView>>;

    /// A page of the log.
    async fn fleet_log(&self, fleet: Digest, from: u64) -> Answer<FleetLogView>;

    /// The newest checkpoint that suits a key, with a page of its entries.
    async fn fleet_checkpoint(&self, by: PublicKey, fleet: Digest, from: u64) -> Answer<FleetCheckpointView>;

    /// Stores a [`crate::view::FleetCheckpoint`] of the log's head.
    async fn add_checkpoint(&self, fleet: Digest, request: Request) -> Answer<FleetView>;

    /// Stores the entries of a [`crate::view::FleetArchive`].
    async fn add_archived(&self, fleet: Digest, request: Request) -> Answer<FleetArchiveView>;

    /// Appends a [`crate::view::FleetAppend`] if it continues the log's head.
    async fn append_entry(&self, by: PublicKey, fleet: Digest, request: Request) -> Answer<FleetView>;

    /// The parts with a Merkle root, if the key may see all their sites.
    async fn fleet_parts(&self, by: PublicKey, fleet: Digest, root: Digest) -> Answer<FleetPartsView>;

    /// The entries that wait for approvals.
    async fn pending_entries(&self, fleet: Digest) -> Answer<Vec<FleetPendingView>>;

    /// Stores a [`crate::view::FleetAppend`] that waits for approvals, or adds its signatures to the stored one.
    async fn propose_entry(&self, fleet: Digest, request: Request) -> Answer<FleetPendingView>;

    /// Deletes an entry that waits for approvals.
    async fn discard_entry(&self, by: PublicKey, fleet: Digest, id: Digest) -> Answer<()>;

    /// The sites that the key may see, with their reports. `since` is in milliseconds since 1970; 0 selects all.
    async fn fleet_reports(&self, by: PublicKey, fleet: Digest, since: u64) -> Answer<FleetReportsView>;

    /// The membership proofs of those sites that the key may see and that have one.
    async fn fleet_proofs(
        &self,
        by: PublicKey,
        fleet: Digest,
        sites: Vec<SiteId>,
    ) -> Answer<Vec<FleetProofView>>;

    /// Registers the sites of a [`crate::view::FleetCharters`].
    async fn register_charters(&self, fleet: Digest, request: Request) -> Answer<Vec<RegisteredView>>;

    /// The state of the fleet's channels.
    async fn fleet_channels(&self, fleet: Digest) -> Answer<Vec<RelayChannelView>>;
}
