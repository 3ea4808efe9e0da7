//! The routes of fleets. All people of a fleet read its whole log, as its sites do. Reports and parts are limited to the
//! sites for which they have a role.

use async_trait::async_trait;
use axum::extract::Request;
use qb_model::action::Role;
use qb_model::{Digest, PublicKey, SiteId};
use qb_portal::access::Keys;
use qb_portal::view::{
    FleetArchiveView, FleetCheckpoint, FleetCheckpointView, FleetLogView, FleetPartsView, FleetPendingView,
    FleetProofView, FleetReportsView, FleetSiteView, FleetView, Problem, RegisteredView, RelayChannelView,
};
use qb_portal::{Answer, Fleets, KeyRights};

use super::fleet_entries::{self, text};
use super::{RelayDoor, fleet_archive, fleet_checkpoints, fleet_register, quota, register};
use crate::clock::{millis, now};
use crate::limits::{FLEET_SMALL_BYTES, REPORTS_OVERLAP};

#[async_trait]
impl Fleets for RelayDoor {
    async fn require_fleet_role(&self, by: PublicKey, fleet: &str, need: Role) -> Answer<Digest> {
        let (relay, id) = (&self.relay, fleet.parse::<Digest>().ok());
        // A client that has appended at one instance would take an older log at the next for a rollback.
        if let Some(id) = id.filter(|_| relay.instance.is_some()) {
            relay.fleets.load(&relay.store, id).await?;
        }
        let found =
            relay.fleets.matching(|one| (Some(one.id) == id || one.name.as_str() == fleet) && one.knows(&by));
        match found.as_slice() {
            [] => Err(Problem::not_found::<&str>("fleet named", fleet, &[], "qb fleet list")),
            [one] => {
                quota::org_request(relay, &one.org)?;
                let role = one.person(&by).map_or(Role::Viewer, |who| who.role);
                KeyRights { role: Some(role), class: None }.require(need, Keys::Any).map(|()| one.id)
            }
            several => {
                let ids: Vec<String> = several.iter().map(|one| one.id.to_string()).collect();
                Err(Problem::ambiguous("fleet", fleet, &ids))
            }
        }
    }

    async fn create_fleet(&self, request: Request) -> Answer<FleetView> {
        fleet_register::create(&self.relay, request).await
    }

    async fn list_fleets(&self, by: PublicKey) -> Answer<Vec<FleetView>> {
        let (fleets, mut views) = (self.relay.fleets.matching(|fleet| fleet.knows(&by)), Vec::new());
        for fleet in fleets {
            let quota_used = fleet_entries::quota_used(&self.relay, &fleet).await;
            let sites_left = Some(register::room(&self.relay, &fleet.org));
            views.push(FleetView { sites_left, quota_used, ..fleet.view() });
        }
        Ok(views)
    }

    async fn fleet_log(&self, fleet: Digest, from: u64) -> Answer<FleetLogView> {
        let fleet = self.relay.fleets.require(fleet)?;
        let log = fleet.log();
        let page = fleet.page(&self.relay.store, &log, from).await?;
        Ok(FleetLogView {
            v: 1,
            length: log.head().seq + 1,
            entries: page.iter().map(|entry| text(entry)).collect(),
        })
    }

    async fn fleet_checkpoint(&self, by: PublicKey, fleet: Digest, from: u64) -> Answer<FleetCheckpointView> {
        let fleet = self.relay.fleets.require(fleet)?;
        fleet_checkpoints::newest(&self.relay, &fleet, by, from).await
    }

    async fn add_checkpoint(&self, fleet: Digest, request: Request) -> Answer<FleetView> {
        let fleet = self.relay.fleets.require(fleet)?;
        let FleetCheckpoint { checkpoint } = fleet_entries::read_json(request, FLEET_SMALL_BYTES).await?;
        fleet_checkpoints::add(&self.relay, &fleet, checkpoint).await.map(|()| fleet.view())
    }

    async fn add_archived(&self, fleet: Digest, request: Request) -> Answer<FleetArchiveView> {
        let fleet = self.relay.fleets.require(fleet)?;
        fleet_archive::add(&self.relay, &fleet, request).await
    }

    async fn append_entry(&self, by: PublicKey, fleet: Digest, request: Request) -> Answer<FleetView> {
        let fleet = self.relay.fleets.require(fleet)?;
        fleet_entries::append(&self.relay, &fleet, by, request).await.map(|()| fleet.view())
    }

    async fn fleet_parts(&self, by: PublicKey, fleet: Digest, root: Digest) -> Answer<FleetPartsView> {
        let fleet = self.relay.fleets.require(fleet)?;
        let unknown = || {
            Problem::not_found::<&str>(
                "accessible parts with the root",
                &root.to_string(),
                &[],
                "qb fleet order list",
            )
        };
        let who = fleet.person(&by).ok_or_else(unknown)?;
        let parts = fleet.parts(&self.relay.store, root).await?.ok_or_else(unknown)?;
        let sees_all = fleet.log().people().roles(&who.admin).iter().any(|binding| binding.sites.is_all());
        let sees = |site: SiteId| self.relay.site(&site).is_some_and(|site| fleet.may_see(&by, &site));
        if !sees_all && !parts.sites().all(sees) {
            return Err(unknown());
        }
        Ok(FleetPartsView { parts: text(&parts.to_bytes()) })
    }

    async fn pending_entries(&self, fleet: Digest) -> Answer<Vec<FleetPendingView>> {
        let fleet = self.relay.fleets.require(fleet)?;
        Ok(fleet_entries::pending(&self.relay, &fleet)
            .await?
            .iter()
            .map(fleet_entries::pending_view)
            .collect())
    }

    async fn propose_entry(&self, fleet: Digest, request: Request) -> Answer<FleetPendingView> {
        let fleet = self.relay.fleets.require(fleet)?;
        fleet_entries::propose(&self.relay, &fleet, request).await
    }

    async fn discard_entry(&self, by: PublicKey, fleet: Digest, id: Digest) -> Answer<()> {
        let fleet = self.relay.fleets.require(fleet)?;
        fleet_entries::discard(&self.relay, &fleet, by, id).await
    }

    async fn fleet_reports(&self, by: PublicKey, fleet: Digest, since: u64) -> Answer<FleetReportsView> {
        let (fleet, now_ms) = (self.relay.fleets.require(fleet)?, now());
        let since = since.saturating_sub(millis(REPORTS_OVERLAP));
        let mut reports = self.relay.store.reports(fleet.id, since).await?;
        let without_voter = self.relay.store.without_voter(fleet.id).await?;
        let view = |id: &SiteId| {
            let ((report, proof), site) = (reports.remove(id).unzip(), self.relay.site(id)?);
            let has_changed = since == 0 || report.is_some() || site.links.down_since() >= Some(since);
            if !has_changed || !fleet.may_see(&by, &site) {
                return None;
            }
            Some(FleetSiteView {
                site: *id,
                name: site.name.clone(),
                disconnected_ms: site.links.down_since().or(without_voter.get(id).copied()),
                report,
                proof,
            })
        };
        let sites = fleet.log().sites().keys().filter_map(view).collect();
        Ok(FleetReportsView { v: 1, now_ms, sites })
    }

    async fn fleet_proofs(
        &self,
        by: PublicKey,
        fleet: Digest,
        mut sites: Vec<SiteId>,
    ) -> Answer<Vec<FleetProofView>> {
        let fleet = self.relay.fleets.require(fleet)?;
        sites.sort_unstable();
        sites.dedup();
        sites.retain(|site| self.relay.site(site).is_some_and(|site| fleet.may_see(&by, &site)));
        let proofs = self.relay.store.proofs(fleet.id, sites).await?;
        Ok(proofs.into_iter().map(|(site, proof)| FleetProofView { site, proof }).collect())
    }

    async fn register_charters(&self, fleet: Digest, request: Request) -> Answer<Vec<RegisteredView>> {
        let fleet = self.relay.fleets.require(fleet)?;
        fleet_register::register_charters(&self.relay, &fleet, request).await
    }

    async fn fleet_channels(&self, fleet: Digest) -> Answer<Vec<RelayChannelView>> {
        let log = self.relay.fleets.require(fleet)?.log();
        Ok(crate::fleet::alerts::channels(&self.relay.store, &log).await?)
    }
}
