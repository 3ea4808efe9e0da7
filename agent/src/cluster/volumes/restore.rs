//! Restores volumes on this node, and has a control plane node give them their claims. An order is carried out once: one
//! that failed must not switch a database to old data days later.

use std::sync::Arc;
use std::time::Duration;

use qb_exec::{Places, RestoredClaim, VolumeWork};
use qb_model::action::{Holder, VolumeRestore};
use qb_model::assignment::Citation;
use qb_model::limits::HOUR_MS;
use qb_model::{Millis, NodeId};
use qb_portal::view::{NodeVolumesView, RestoredVolumeView, VolumeRestoreView};
use qb_targets::restic::{RepositoryName, Server};
use serde::{Deserialize, Serialize};

use super::{Volumes, explain};
use crate::cluster::tunnel;
use crate::context::events;
use crate::context::text::clean_line;
use crate::messages::kind;

/// Deadline for a control plane node to bind one claim.
const BIND_DEADLINE: Duration = Duration::from_secs(115);
/// How long that node waits for its own state to show the order.
const CATCH_UP: Duration = Duration::from_secs(5);

/// What a control plane node does for a restored claim. The order of the variants is a format.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum ClaimStep {
    /// Give it the restored folder.
    Bind,
    /// Restart the pods that still use its former folder.
    RestartPods,
}

/// Why claims must not switch to what was `restored`; none if they may. `writer` is the report of the node that writes the
/// repository. It lists only copies that lack no files.
fn outdated(writer: &NodeVolumesView, restored: &[(String, Millis)]) -> Option<String> {
    restored.iter().find_map(|(claim, taken)| {
        let volume = writer.volumes.iter().find(|it| it.claim == *claim)?;
        let newer = volume.copies.iter().filter(|copy| copy.taken > *taken).max_by_key(|copy| copy.taken)?;
        Some(format!(
            "no claim was changed, since a newer backup of {claim} at {} was not found: check that place and --from, \
             or accept older data with `qb backup volumes restore --at TIME`",
            newer.place
        ))
    })
}

impl Volumes {
    /// Among `views`, that of the node whose repository an order names, if claims are to switch to its newest backups.
    fn writer<'a>(&self, order: &VolumeRestore, views: &'a [NodeVolumesView]) -> Option<&'a NodeVolumesView> {
        if !order.replace || order.until_ms.is_some() {
            return None;
        }
        let (name, state) = (RepositoryName::parse(&order.repository)?, self.node.site());
        let site = (state.name(), state.site());
        let writer =
            state.nodes().values().find(|it| it.present() && name.is_of(site, &order.cluster, it.node))?;
        views.iter().find(|it| it.host == writer.host.as_str() && it.cluster == order.cluster.as_str())
    }

    /// Whether this node has finished with the order.
    pub(super) fn has_ended(&self, cites: &Citation) -> bool {
        self.record
            .lock()
            .view
            .restore
            .as_ref()
            .is_some_and(|it| it.is_done && it.intent == cites.digest.to_string())
    }

    /// Carries an order out, or goes on with it after a restart.
    pub(super) async fn restore(self: &Arc<Self>, order: &VolumeRestore, cites: &Citation) {
        let mut view = VolumeRestoreView { intent: cites.digest.to_string(), ..VolumeRestoreView::default() };
        let result = self.try_restore(order, cites, &mut view).await;
        view.errors.extend(result.err());
        for text in view.lines.iter_mut().chain(&mut view.errors) {
            *text = clean_line(text);
        }
        let text = match view.errors.first() {
            Some(why) => format!("cannot restore all volumes: {why}"),
            None => "volumes were restored".to_owned(),
        };
        let stored = self.update(|record| {
            record.view.restore = Some(VolumeRestoreView { is_done: true, ..view });
            record.orders.clear();
        });
        if let Err(why) = stored.await {
            tracing::warn!("cannot record the restore of volumes: {why}");
        }
        self.node.events.publish(events::now(), "node", self.node.facts().host.as_str(), text);
    }

    async fn try_restore(
        self: &Arc<Self>,
        order: &VolumeRestore,
        cites: &Citation,
        view: &mut VolumeRestoreView,
    ) -> Result<(), String> {
        let (exec, request) = self.request(cites, &order.node)?;
        let has_begun = self.record.lock().view.restore.as_ref().is_some_and(|it| it.intent == view.intent);
        if !has_begun && self.node.site_now().since(request.intent.at) > HOUR_MS {
            return Err(
                "the order has lapsed, since the node did not begin within an hour: sign it again".to_owned()
            );
        }
        self.update(|record| record.view.restore = Some(view.clone())).await?;
        let (name, password) = if order.repository.is_empty() {
            (self.own_repository(exec, &request, &order.cluster).await?.0.as_str().to_owned(), None)
        } else {
            let holder = Holder { node: order.node, sealed: order.password.clone() };
            let opened = qb_backup::open_secret(
                self.node.enrolment.site,
                &order.repository,
                &holder,
                &self.node.identity.seed,
            );
            let opened = opened.ok_or("the order's password is not sealed to this machine")?;
            (order.repository.clone(), Some(opened.to_string()))
        };
        let (mut all, mut repositories) = (Vec::new(), Vec::new());
        let (views, places, mut unused) = self.survey().await;
        for place in places {
            match self.reach(&place, &name, |it| async move { it.exists().await }).await {
                Ok((repository, true)) => {
                    let state = self.node.site();
                    let (name, kib_per_s) = (place.name(&state), place.limit(&state, 0));
                    all.push(qb_exec::Place { name, kib_per_s, ..qb_exec::Place::default() });
                    repositories.push(repository);
                }
                Ok(_) => {}
                Err(why) => unused.push(why),
            }
        }
        view.lines.extend(unused.into_iter().map(|why| format!("This place was not used: {why}")));
        if all.is_empty() {
            return Err(format!(
                "no target and no machine has the repository {name}; `qb backup volumes list` shows those that exist"
            ));
        }
        let server =
            Server::start(repositories).await.map_err(|e| format!("cannot serve the repositories: {e}"))?;
        let names = Vec::from_iter(all.iter().map(|place| place.name.clone()));
        let work =
            VolumeWork::Restore(Places { port: server.port, token: server.token.clone(), all }, password);
        let report = exec.volumes(request, work).await.map_err(|e| explain(&e))?;
        view.lines.extend(report.lines);
        view.errors = report.problems;
        view.restored = (report.restored_as_of.iter())
            .map(|(claim, taken)| RestoredVolumeView { claim: claim.clone(), taken: *taken })
            .collect();
        if !view.errors.is_empty() {
            view.errors.extend(
                names
                    .iter()
                    .enumerate()
                    .filter_map(|(at, name)| Some(format!("{name}: {}", server.error(at)?))),
            );
            // A database with one of its two volumes from the past would be damaged.
            return Err("no claim was created or changed, since some data could not be restored".to_owned());
        }
        // After the switch, a move would take the claim for done, and its newest writes would stay behind.
        if let Some(why) = self.writer(order, &views).and_then(|it| outdated(it, &report.restored_as_of)) {
            return Err(why);
        }
        for claim in &report.restored {
            match self.ask_to_bind(order, (*cites, claim.clone(), ClaimStep::Bind)).await {
                Ok(lines) => view.lines.extend(lines),
                Err(why) => view
                    .errors
                    .push(format!("the data of {} is on the node, but has no claim: {why}", claim.name)),
            }
        }
        if !order.replace {
            return Ok(());
        }
        if !view.errors.is_empty() {
            return Err(
                "no pod was restarted, since not all claims have switched; one that starts now may get both old and restored volumes"
                    .to_owned(),
            );
        }
        for claim in &report.restored {
            match self.ask_to_bind(order, (*cites, claim.clone(), ClaimStep::RestartPods)).await {
                Ok(lines) => view.lines.extend(lines),
                Err(why) => {
                    view.errors.push(format!("the pods of {} may still use the old data: {why}", claim.name));
                }
            }
        }
        Ok(())
    }

    async fn ask_to_bind(
        &self,
        order: &VolumeRestore,
        asked: (Citation, RestoredClaim, ClaimStep),
    ) -> Result<Vec<String>, String> {
        let (me, connected, mut failure) = (self.node.id(), self.node.connected(), None);
        let mut control_plane = tunnel::ends(&self.node.site(), &order.cluster, me);
        control_plane.sort_by_key(|other| *other != me && !connected.contains(other));
        for other in control_plane {
            let bound = match other == me {
                true => self.bind(me, asked.clone()).await,
                false => self
                    .node
                    .request(other, kind::BIND_CLAIM, &asked, BIND_DEADLINE)
                    .await
                    .map_err(|e| e.to_string()),
            };
            match bound {
                Ok(lines) => return Ok(lines),
                Err(why) => failure = failure.or(Some(why)),
            }
        }
        Err(failure.unwrap_or_else(|| "no control plane node is ready".to_owned()))
    }

    /// On a control plane node: gives a folder that another node has restored its claim, or restarts that claim's pods.
    /// Returns what was observed.
    ///
    /// # Errors
    /// That is not the node's current order, or Kubernetes refuses.
    pub async fn bind(
        &self,
        from: NodeId,
        (cites, claim, step): (Citation, RestoredClaim, ClaimStep),
    ) -> Result<Vec<String>, String> {
        if !self
            .node
            .wait_state(CATCH_UP, |state| state.volume_restore(&from).is_some_and(|(_, it)| it == cites))
            .await
        {
            return Err("the site has no such order for this node".to_owned());
        }
        let (exec, request) = self.request(&cites, &from)?;
        let work = match step {
            ClaimStep::Bind => VolumeWork::Bind(claim),
            ClaimStep::RestartPods => VolumeWork::RestartPods(claim),
        };
        exec.volumes(request, work).await.map(|report| report.lines).map_err(|e| explain(&e))
    }
}

#[cfg(test)]
mod tests {
    use qb_portal::view::{VolumeCopyView, VolumeView};

    use super::*;

    #[test]
    fn no_claim_switches_to_older_data_than_its_last_whole_backup() {
        let copy = |place: &str, taken| VolumeCopyView { place: place.to_owned(), taken: Millis(taken) };
        let volume = |claim: &str, problem: Option<&str>| VolumeView {
            claim: claim.to_owned(),
            copies: vec![copy("node h1", 1), copy("target nas", 2)],
            problem: problem.map(str::to_owned),
        };
        let volumes = vec![volume("a/db", None), volume("a/part", Some("node h1 is full"))];
        let writer = NodeVolumesView { volumes, ..NodeVolumesView::default() };
        let why = |claim: &str, taken| outdated(&writer, &[(claim.to_owned(), Millis(taken))]);
        assert!(why("a/db", 1).is_some_and(|text| text.contains("a/db at target nas")));
        assert!(why("a/part", 1).is_some(), "one place that failed hides no newer copy at another");
        for (claim, taken) in [("a/db", 2), ("a/db", 3), ("a/part", 2), ("a/other", 1)] {
            assert_eq!(why(claim, taken), None, "{claim} {taken}");
        }
    }
}
