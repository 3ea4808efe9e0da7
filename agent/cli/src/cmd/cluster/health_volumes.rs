//! The local claims that `qb cluster health` names for having no backup. They change neither the state nor the exit code,
//! on which scripts rely.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use qb_portal::view::{ClusterView, LossesView, VolumeBackupsView};
use serde::Serialize;

use crate::context::session::Session;

const LIST: &str = "qb backup volumes list";
/// How long the site may take. It gives a target that does not answer 6 s.
const DEADLINE: Duration = Duration::from_secs(10);
/// How long `--watch` keeps an answer, since the site asks every node and target for it.
const KEPT: Duration = Duration::from_secs(60);

/// Claims that have no known backup, for one reason.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct WithoutBackup {
    /// Each as `NAMESPACE/NAME`.
    pub claims: Vec<String>,
    /// Why.
    pub text: String,
    /// What to do.
    pub remedy: String,
}

/// The site's last answer about backups of volumes, and when it came.
#[derive(Default)]
pub(super) struct LastAnswer(Cell<Option<(Instant, Option<VolumeBackupsView>)>>);

impl LastAnswer {
    /// As [`without_backup`]. The site is asked only if there are local claims, which one of release 0.3 never reports.
    pub(super) async fn judge(
        &self,
        session: &Session<'_>,
        cluster: &ClusterView,
        losses: &LossesView,
    ) -> Vec<WithoutBackup> {
        if local_claims(losses).is_empty() {
            return Vec::new();
        }
        let (at, backups) = match self.0.take().filter(|(at, _)| at.elapsed() < KEPT) {
            Some(kept) => kept,
            None => {
                let answer = tokio::time::timeout(DEADLINE, session.api.volume_backups()).await;
                (Instant::now(), answer.ok().and_then(Result::ok))
            }
        };
        let found = without_backup(cluster, losses, backups.as_ref());
        self.0.set(Some((at, backups)));
        found
    }
}

/// Each claim that only one node reaches, with that node.
fn local_claims(losses: &LossesView) -> BTreeMap<&str, &str> {
    let mut all = BTreeMap::new();
    for loss in &losses.nodes {
        for effect in loss.effects.iter().filter(|effect| effect.kind == "local-volume") {
            all.extend(effect.about.strip_prefix("pvc ").map(|claim| (claim, loss.node.as_str())));
        }
    }
    all
}

/// Why a claim on the node `host` has no known backup, and the remedy; none if it has one.
fn lack(
    cluster: &ClusterView,
    backups: Option<&VolumeBackupsView>,
    (claim, host): (&str, &str),
) -> Option<(String, String)> {
    let name = cluster.name.as_str();
    if cluster.adopted.is_some() {
        let text = "no backup by qb, which does not back up the volumes of an adopted cluster";
        return Some((text.to_owned(), "back them up with another tool".to_owned()));
    }
    let Some(backups) = backups else {
        return Some((
            "no known backup, since the site did not list its backups".to_owned(),
            LIST.to_owned(),
        ));
    };
    if backups.enabled.iter().all(|enabled| enabled != name) {
        let text = format!("no backup, since backups of the volumes of {name} are off");
        return Some((text, format!("qb backup volumes enable {name}")));
    }
    let nodes = || backups.nodes.iter().filter(|node| node.cluster == name);
    let reports = || nodes().flat_map(|node| &node.volumes).filter(|volume| volume.claim == claim);
    if reports().any(|volume| !volume.copies.is_empty()) {
        return None;
    }
    if let Some(why) = reports().find_map(|volume| volume.problem.as_ref()) {
        return Some((format!("no backup: {why}"), LIST.to_owned()));
    }
    Some(match nodes().filter(|node| node.host == host).find_map(|node| node.problems.first()) {
        Some(why) => (format!("no known backup on {host}: {why}"), LIST.to_owned()),
        None => (
            "no backup: newer than the last one, or excluded by the annotation backup.qb.io/exclude"
                .to_owned(),
            format!("unless excluded: qb cluster backup {name}"),
        ),
    })
}

/// The claims among `losses` of which no place is known to have a backup. `backups` is none if the site did not answer.
pub fn without_backup(
    cluster: &ClusterView,
    losses: &LossesView,
    backups: Option<&VolumeBackupsView>,
) -> Vec<WithoutBackup> {
    let mut by_reason = BTreeMap::<(String, String), Vec<String>>::new();
    for (claim, host) in local_claims(losses) {
        if let Some(reason) = lack(cluster, backups, (claim, host)) {
            by_reason.entry(reason).or_default().push(claim.to_owned());
        }
    }
    by_reason.into_iter().map(|((text, remedy), claims)| WithoutBackup { claims, text, remedy }).collect()
}
