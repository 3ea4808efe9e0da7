//! One backup of this node's volumes.

use std::sync::Arc;

use qb_exec::{BackupPlan, Keep, Places, VolumeReport, VolumeRequest, VolumeWork};
use qb_model::limits::DAY_MS;
use qb_model::state::SiteState;
use qb_model::{Millis, Name};
use qb_portal::view::{VolumeCopyView, VolumeView};
use qb_targets::restic::{PASSWORD, Repository, RepositoryName, Server};

use super::places::{LEVEL, Place};
use super::{Record, Volumes, Wanted, explain};
use crate::cluster::{backup_copies, role_bindings};
use crate::context::events;
use crate::context::text::clean_line;
use crate::monitor::board;

/// What neighbours keep. They are for the loss of a machine, and share their disks with workloads.
const AT_NEIGHBOURS: Keep = Keep { hourly: 2, daily: 2, monthly: 0, days: 0 };
const NO_PLACE: &str = "there is no place for its backups: `qb backup target add --help`";

/// What a place keeps; none for everything, as at targets until an owner has signed a schedule.
fn keep(state: &SiteState, place: &Place) -> Option<Keep> {
    let Place::Target(name) = place else { return Some(AT_NEIGHBOURS) };
    let (schedule, target) = (state.backup_retention()?, state.backup_targets().find(|it| it.name == *name)?);
    Some(Keep {
        hourly: schedule.hourly,
        daily: schedule.daily,
        monthly: schedule.monthly,
        days: target.lock_days,
    })
}

/// Stores the sealed password, unless the same people can open the one that is there. Returns whether the repository is new.
async fn prepare(repository: Repository, sealed: &[u8]) -> std::io::Result<bool> {
    let stored = repository.read(PASSWORD).await?.and_then(|file| qb_backup::describe_password(&file));
    if stored != qb_backup::describe_password(sealed) {
        repository.write(PASSWORD, sealed).await?;
    }
    repository.prepare().await
}

impl Record {
    /// Enters a backup's result. `places` are the names of those that the executor had.
    fn enter(&mut self, report: VolumeReport, places: &[String], taken: Millis) {
        let mut before = std::mem::take(&mut self.view.volumes);
        for result in report.volumes {
            let known = before.iter_mut().find(|it| it.claim == result.claim);
            let mut copies = known.map(|it| std::mem::take(&mut it.copies)).unwrap_or_default();
            for place in result.stored.iter().filter_map(|number| places.get(*number)) {
                copies.retain(|copy| copy.place != *place);
                copies.push(VolumeCopyView { place: place.clone(), taken });
            }
            self.view.volumes.push(VolumeView {
                claim: result.claim,
                copies,
                problem: result.problem.as_deref().map(clean_line),
            });
        }
        let uncovered = |(claim, why)| VolumeView { claim, copies: Vec::new(), problem: Some(why) };
        self.view.volumes.extend(report.uncovered.into_iter().map(uncovered));
        self.view.problems = report.problems.iter().map(|why| clean_line(why)).collect();
        self.upkept
            .extend(report.upkept.iter().filter_map(|number| Some((places.get(*number)?.clone(), taken))));
    }
}

impl Volumes {
    /// Takes a backup, and records how it went.
    pub(super) async fn back_up(self: &Arc<Self>, wanted: &Wanted) {
        let (taken, cluster) = (self.node.site_now(), &wanted.policy.cluster);
        self.record.lock().view.running_since = Some(taken);
        let (result, ended) = (self.try_backup(wanted, taken).await, self.node.site_now());
        let has_volumes = result.as_ref().is_ok_and(|(report, _)| !report.volumes.is_empty());
        let is_whole = result.as_ref().is_ok_and(|(report, _)| {
            report.problems.is_empty() && report.volumes.iter().all(|volume| volume.problem.is_none())
        });
        let stored = self.update(|record| {
            if record.view.cluster != cluster.as_str() {
                (record.view.cluster, record.view.volumes) = (cluster.to_string(), Vec::new());
            }
            match result {
                Ok((report, places)) => record.enter(report, &places, taken),
                Err(why) => record.view.problems = vec![why],
            }
            (record.view.taken, record.view.running_since) = (Some(taken), None);
            (record.view.follows, record.orders) = (wanted.intents.clone(), wanted.orders.clone());
            record.failures = (if is_whole { 0 } else { record.failures.0.saturating_add(1) }, ended);
        });
        if let Err(why) = stored.await {
            tracing::warn!("cannot record the backup of volumes: {why}");
        }
        let text = match (is_whole, has_volumes) {
            (true, false) => return,
            (true, true) => "its volumes were backed up",
            (false, _) => "cannot back up all its volumes; `qb backup volumes list` shows why",
        };
        self.node.events.publish(events::now(), "node", self.node.facts().host.as_str(), text.to_owned());
    }

    /// The targets and this node's neighbours, of which missing ones are chosen now. Also says if too few were found.
    async fn destinations(&self, wanted: &Wanted) -> Result<(Vec<Place>, Option<String>), String> {
        let (board, state, me) = (board::latest(&self.node).await, self.node.site(), self.node.id());
        let others = state.nodes().values().filter(|node| node.present() && node.node != me);
        let count = others.count().min(wanted.policy.neighbours.into());
        let mut chosen = self.record.lock().neighbours.clone();
        chosen.retain(|id| state.node(id).is_some_and(|node| node.present()));
        let mut free = backup_copies::candidates(
            &state,
            &board,
            me,
            &wanted.policy.cluster,
            (LEVEL, self.node.site_now()),
        );
        free.retain(|candidate| !chosen.contains(&candidate.node));
        chosen.extend(backup_copies::places(&self.node.facts().zone, &me.0, 0, free));
        chosen.truncate(count);
        self.update(|record| record.neighbours.clone_from(&chosen)).await?;
        let lack = (chosen.len() < count)
            .then(|| "too few other machines answer and have room for a copy".to_owned());
        let targets = state.backup_targets().map(|target| Place::Target(target.name.clone()));
        Ok((targets.chain(chosen.into_iter().map(Place::Node)).collect(), lack))
    }

    /// The name of this node's repository, and its sealed password.
    pub(super) async fn own_repository(
        &self,
        exec: &qb_exec::RemoteExec,
        request: &VolumeRequest,
        cluster: &Name,
    ) -> Result<(RepositoryName, Vec<u8>), String> {
        let sealed = exec.volume_password(request.clone()).await.map_err(|e| explain(&e))?;
        let (about, _) =
            qb_backup::describe_password(&sealed).ok_or("the executor sent no sealed password")?;
        let state = self.node.site();
        Ok((RepositoryName::new((state.name(), state.site()), cluster, self.node.id(), about.digest), sealed))
    }

    /// Returns the executor's report, and the names of the places that its numbers mean.
    async fn try_backup(
        self: &Arc<Self>,
        wanted: &Wanted,
        taken: Millis,
    ) -> Result<(VolumeReport, Vec<String>), String> {
        let (me, connected) = (self.node.id(), self.node.connected());
        let (exec, request) = self.request(&wanted.cites, &me)?;
        let lists_uncovered =
            role_bindings::responsible_for(&self.node.site(), me, |n| connected.contains(n)).is_some();
        let run = |places| {
            exec.volumes(request.clone(), VolumeWork::BackUp(BackupPlan { taken, places, lists_uncovered }))
        };
        // A node without volumes needs neither restic nor a repository.
        let mut listed = run(Places::default()).await.map_err(|e| explain(&e))?;
        if listed.volumes.is_empty() {
            return Ok((listed, Vec::new()));
        }
        let (name, sealed) = self.own_repository(exec, &request, &wanted.policy.cluster).await?;
        let (destinations, lack) = self.destinations(wanted).await?;
        let (mut all, mut repositories, mut problems) = (Vec::new(), Vec::new(), Vec::from_iter(lack));
        for place in destinations {
            match self.reach(&place, name.as_str(), |it| prepare(it, &sealed)).await {
                Ok((repository, is_new)) => {
                    let state = self.node.site();
                    let (name, kib_per_s) =
                        (place.name(&state), place.limit(&state, wanted.policy.kib_per_s));
                    let is_upkeep_due = self
                        .record
                        .lock()
                        .upkept
                        .get(&name)
                        .is_none_or(|last| last.0 / DAY_MS != taken.0 / DAY_MS);
                    all.push(qb_exec::Place {
                        name,
                        is_new,
                        kib_per_s,
                        is_upkeep_due,
                        keep: keep(&state, &place),
                    });
                    repositories.push(repository);
                }
                Err(why) => problems.push(why),
            }
        }
        let names = Vec::from_iter(all.iter().map(|place| place.name.clone()));
        let server =
            Server::start(repositories).await.map_err(|e| format!("cannot serve the repositories: {e}"))?;
        let ran = match all.is_empty() {
            true => Err(problems.pop().unwrap_or_else(|| NO_PLACE.to_owned())),
            false => run(Places { port: server.port, token: server.token.clone(), all })
                .await
                .map_err(|e| explain(&e)),
        };
        problems.append(&mut listed.problems);
        let mut report = ran.unwrap_or_else(|why| {
            listed.volumes.iter_mut().for_each(|volume| volume.problem = Some(why.clone()));
            listed
        });
        for (number, name) in names.iter().enumerate() {
            let has_failed =
                !report.problems.is_empty() || report.volumes.iter().any(|it| !it.stored.contains(&number));
            problems.extend(server.error(number).filter(|_| has_failed).map(|why| format!("{name}: {why}")));
        }
        report.problems.append(&mut problems);
        Ok((report, names))
    }
}
