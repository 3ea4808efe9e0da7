//! Checks verified orders against the [`History`] of this machine.

use qb_model::action::Action;
use qb_model::agent_order::AgentGrounds;
use qb_model::assignment::history::{History, HistoryError, Owner, Position};
use qb_model::assignment::{Assignment, AssignmentError, Citation, Grounds};

use super::Exec;
use crate::host::cluster_dir::cluster_dir;
use crate::kubernetes::control_plane::ControlPlane;
use crate::security::access::{CitedIntent, TrustGrounds};

impl Exec {
    /// Checks a verified order for this node against the history, and records it.
    pub(super) fn check_own_order(
        &self,
        order: &Assignment,
        grounds: &Grounds,
    ) -> Result<(), AssignmentError> {
        self.check_order(order, grounds, |history, cited| {
            history.accept_order(order.stage, cited, self.runs_control_plane())
        })
    }

    /// Checks a verified order by which this node admits or removes another one. Returns whether that one is revoked.
    pub(crate) fn check_order_of_other(
        &self,
        order: &Assignment,
        grounds: &Grounds,
    ) -> Result<bool, AssignmentError> {
        self.check_order(order, grounds, |history, cited| {
            if matches!(cited.1, Action::HealSet(_)) {
                history.check_replacement(cited)?;
            }
            Ok(history.is_revoked(&order.node))
        })
    }

    /// Checks that the intent behind a verified upgrade of the agent is not backdated.
    pub(super) fn check_agent_order(
        &self,
        cites: Citation,
        grounds: &AgentGrounds,
    ) -> Result<(), AssignmentError> {
        let proof = TrustGrounds { charter: grounds.charter.clone(), trust_log: grounds.trust_log.clone() };
        let trust = self.admins(&proof).map_err(|e| AssignmentError::Trust(e.to_string()))?;
        let cited = CitedIntent { envelope: grounds.upgrade.0.clone(), cites, at: grounds.upgrade.1 };
        cited.open(self, &trust).map(drop).map_err(|why| AssignmentError::Intent { what: "ordering", why })
    }

    fn check_order<T>(
        &self,
        order: &Assignment,
        grounds: &Grounds,
        check: impl FnOnce(&mut History, (Position, Action)) -> Result<T, HistoryError>,
    ) -> Result<T, AssignmentError> {
        let proof = TrustGrounds { charter: grounds.charter.clone(), trust_log: grounds.trust_log.clone() };
        let trust = self.admins(&proof).map_err(|e| AssignmentError::Trust(e.to_string()))?;
        let open = |(envelope, at), cites: Citation| CitedIntent { envelope, cites, at }.open(self, &trust);
        open(grounds.create.clone(), order.created_by)
            .map_err(|why| AssignmentError::Intent { what: "creating", why })?;
        open(grounds.order.clone(), order.cites)
            .and_then(|cited| self.0.with_history(Owner::Machine, &trust, |history| check(history, cited)))
            .map_err(|why| AssignmentError::Intent { what: "ordering", why })
    }

    /// Whether the disk shows a control plane of any cluster and driver. True if the clusters cannot be listed.
    fn runs_control_plane(&self) -> bool {
        let Ok(clusters) = self.clusters() else { return true };
        clusters.iter().any(|cluster| {
            let stand_in = cluster_dir(cluster).and_then(|dir| dir.join("config/api-server.json"));
            ControlPlane::find(&self.0, cluster).is_some()
                || stand_in.is_ok_and(|at| matches!(self.0.root.mode(&at), Ok(Some(_))))
        })
    }
}
