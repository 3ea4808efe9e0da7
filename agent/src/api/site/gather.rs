//! Collects the data for answers from this node and from other members.

use qb_model::history::Period;
use qb_model::waiting::WaitingOn;
use qb_model::{HostName, NodeId};
use qb_notify::Metrics;
use qb_portal::Site as _;
use qb_portal::site::Answer;
use qb_portal::view::{AlertView, AuditExport, DoorView, HistoryView, Problem};

use super::AgentSite;
use crate::api::audit;
use crate::api::metrics::{self, Endpoint};
use crate::api::views::{self, SiteData};
use crate::messages::Waiting;
use crate::monitor::{alerts, board, history};

impl AgentSite {
    /// A part of the audit log. Only `with_archive` does it reach back beyond the replicated state.
    pub(super) async fn audit_export(
        &self,
        from: u64,
        limit: u32,
        with_archive: bool,
    ) -> Answer<AuditExport> {
        let failed =
            |why| Problem::unavailable("Cannot read the audit archive", why, "use another door of the site");
        let archived = if with_archive {
            self.with.archive.records(from, limit as usize).await.map_err(failed)?
        } else {
            None
        };
        let state = self.with.node.site();
        let (id, head) = (state.site(), state.chain_head().1);
        let records =
            tokio::task::spawn_blocking(move || audit::page(&state, archived.as_deref(), from, limit)).await;
        let records = records.map_err(|_| Problem::internal("Reading the audit"))?;
        Ok(AuditExport { v: 1, site: id, charter: self.charter().await?, records, head })
    }

    pub(super) fn door(&self) -> DoorView {
        DoorView {
            node: self.with.node.id(),
            host: self.with.node.facts().host,
            agent: qb_exec::version().to_owned(),
        }
    }

    /// Reports that this node's state differs from the one that voters signed, with the remedy.
    pub(super) fn state_differs(&self) -> Option<WaitingOn> {
        let text = self.with.attestor.store.differs()?;
        let dir = self.with.node.epochs.dir();
        let command = format!("mv {0} {0}.odd && systemctl restart qb-agent", dir.display());
        let host = self.with.node.facts().host;
        Some(WaitingOn {
            host: Some(host.to_string()),
            ..WaitingOn::person(
                "node.differs",
                host.as_str(),
                text,
                self.with.node.site_now(),
                ("operator", command),
            )
        })
    }

    /// The nodes that wait for admission, as this node and its connected peers know them.
    async fn waiting(&self) -> Vec<Waiting> {
        let node = &self.with.node;
        let mut all = self.with.member_knocks.collect(&self.with.knocks).await;
        let state = node.site();
        if state.node(&node.id()).is_none() && !state.tombstones().contains_key(&node.id()) {
            all.push(self.myself());
        }
        all.retain(|w| state.node(&w.node).is_none());
        // Several members may know the same node: keep the earliest knock with the time of the latest.
        all.sort_by_key(|w| (w.node, w.since));
        all.dedup_by(|later, first| {
            let same = later.node == first.node;
            if same && later.last > first.last {
                (first.last, first.knock) = (later.last, later.knock);
            }
            same
        });
        all
    }

    /// This node itself, while it waits for admission.
    fn myself(&self) -> Waiting {
        let facts = self.with.node.facts();
        let now = self.with.node.site_now();
        Waiting {
            node: self.with.node.id(),
            host: facts.host.clone(),
            knock: crate::membership::knock::client::own_knock(&self.with.node),
            facts,
            since: self.with.node.started,
            last: now,
            mesh: Vec::new(),
        }
    }

    pub(super) async fn with_data<T>(&self, with_waiting: bool, make: impl FnOnce(&SiteData<'_>) -> T) -> T {
        let waiting = if with_waiting { self.waiting().await } else { Vec::new() };
        let board = board::latest(&self.with.node).await;
        let state = self.with.node.site();
        let raft = self.with.node.raft();
        let connected = self.with.node.connected();
        make(&SiteData {
            state: &state,
            board: &board,
            raft: &raft,
            waiting: &waiting,
            connected: &connected,
            now: self.with.node.site_now(),
        })
    }

    pub(super) async fn alert_views(&self) -> Vec<AlertView> {
        let all = alerts::list(&self.with.alerts).await;
        let (state, now) = (self.with.node.site(), self.with.node.site_now());
        all.into_iter().map(|alert| views::alert(alert, &state, now)).collect()
    }

    /// The current metrics of the site and of this node's balancer.
    pub(in crate::api) async fn collect_metrics(&self, endpoint: Endpoint) -> Metrics {
        let alerts = self.alert_views().await;
        let mut all =
            self.with_data(true, |data| metrics::collect(data, self.door(), &alerts, endpoint)).await;
        crate::cluster::balancer::metrics(&mut all, &self.with.api_servers.view.borrow());
        all
    }

    /// The history of a node or of the site over the last hour.
    pub(super) async fn history_of(
        &self,
        of: Option<(NodeId, HostName)>,
        period: Period,
    ) -> Answer<HistoryView> {
        let (id, name) = of.unzip();
        let samples =
            history::last(&self.with.node, &self.with.history, id, period).await.ok_or_else(|| {
                let why = "it is stored on the voters, and none of them is reachable";
                Problem::unavailable("The history", why, "qb site status shows which voters are reachable")
            })?;
        Ok(views::history(name, period, samples))
    }
}
