//! Backs up this node's volumes to every place, and maintains the repositories. One that fails holds up no other.

use std::path::PathBuf;
use std::time::Duration;

use qb_drivers::kube::{Node, Pod};
use qb_model::ids::{HostName, Millis};
use qb_model::limits::DAY_MS;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::inventory::{self, Claim, Local, Volume};
use super::job::{BackupPlan, Keep, Report, VolumeResult};
use super::restic::{INCOMPLETE, Restic, WHOLE};
use super::{API_REMEDY, OWN_PASSWORD, get, hooks, list, run_kubectl};
use crate::host::Host;
use crate::kubernetes::api::{ADMIN, has};
use crate::kubernetes::client::{KUBELETS, RBAC_GROUP, role_and_binding};
use crate::service::progress::StepError;

/// The ClusterRole with which workers find their volumes, and its binding.
const ROLE: &str = "qb-nodes-volumes";
/// How long a worker waits for that role.
const GRANT_LIMIT: Duration = Duration::from_secs(30);
/// Each upkeep reads back one of so many parts of the data, by the number of the day.
const PARTS: u64 = 30;
/// Most claims that are named because no node can back them up.
const UNCOVERED: usize = 500;

/// Kubernetes shows a kubelet only the volumes of its pods, but a claim without a pod has data, too.
async fn let_kubelets_list_volumes(host: &Host) -> Result<(), StepError> {
    let resources = ["persistentvolumes", "persistentvolumeclaims"];
    let rules = json!([{"apiGroups": [""], "resources": resources, "verbs": ["list"]}]);
    let mut items = role_and_binding(None, ROLE, &rules, KUBELETS).map(|(_, object)| object);
    for (object, kind) in items.iter_mut().zip(["ClusterRole", "ClusterRoleBinding"]) {
        (object["apiVersion"], object["kind"]) = (format!("{RBAC_GROUP}/v1").into(), kind.into());
    }
    let all = json!({"apiVersion": "v1", "kind": "List", "items": items});
    run_kubectl(host, &["apply", "--validate=false", "-f", "-"], Some(&all)).await.map(drop)
}

/// All nodes begin their first backup at once, so a worker may have to wait for its right to list them.
async fn list_claims(host: &Host) -> Result<Vec<Claim>, StepError> {
    let end = Instant::now() + GRANT_LIMIT;
    loop {
        match list(host, &["persistentvolumeclaims", "--all-namespaces"]).await {
            Err(_) if Instant::now() < end => sleep(GRANT_LIMIT / 15).await,
            listed => return listed,
        }
    }
}

pub(super) async fn run(host: &Host, name: &HostName, plan: &BackupPlan) -> Result<Report, StepError> {
    let mut report = Report { problems: hooks::settle(host).await?, ..Report::default() };
    if has(host, ADMIN)? && plan.places.all.is_empty() {
        let_kubelets_list_volumes(host).await?;
    }
    let claims = list_claims(host).await?;
    let volumes: Vec<Volume> = list(host, &["persistentvolumes"]).await?;
    let node: Option<Node> = get(host, &["node", name.as_str()]).await?;
    let node = node.ok_or_else(|| StepError::new(format!("the cluster has no Node {name}"), API_REMEDY))?;
    if plan.lists_uncovered {
        report.uncovered = inventory::uncovered(&claims, &volumes, &list(host, &["nodes"]).await?);
        report.uncovered.truncate(UNCOVERED);
    }
    let local = inventory::local(&claims, &volumes, &node, |folder| on_host(host, folder).exists());
    if plan.places.all.is_empty() {
        let listed = |volume: Local| VolumeResult { claim: volume.claim.name, ..VolumeResult::default() };
        return Ok(Report { volumes: local.into_iter().map(listed).collect(), ..report });
    }
    let (mut places, mut unusable) = (Vec::new(), None);
    for restic in Restic::all(host, &plan.places, OWN_PASSWORD)? {
        let init = if restic.place.is_new { restic.run(&["init"]).await.map(drop) } else { Ok(()) };
        match init {
            Ok(()) => places.push(restic),
            Err(why) => unusable = Some(why),
        }
    }
    let selector = format!("--field-selector=spec.nodeName={name}");
    let pods: Vec<Pod> = list(host, &["pods", "--all-namespaces", &selector]).await?;
    for (volumes, pods) in inventory::groups(&local, &pods) {
        let prepared = prepare(host, &pods).await;
        for volume in volumes {
            let mut result = VolumeResult {
                claim: volume.claim.name.clone(),
                stored: Vec::new(),
                problem: unusable.clone(),
            };
            match prepared.clone().and_then(|()| readable(host, volume)) {
                Ok(folder) => store(&places, (volume, &folder), plan.taken, &mut result).await,
                Err(why) => result.problem = Some(why),
            }
            report.volumes.push(result);
        }
        report.problems.extend(hooks::settle(host).await?);
    }
    report.volumes.sort_by(|a, b| a.claim.cmp(&b.claim));
    for restic in places.iter().filter(|restic| restic.place.is_upkeep_due) {
        match maintain(restic, plan.taken).await {
            Ok(()) => report.upkept.push(restic.number),
            Err(why) => report.problems.push(why),
        }
    }
    Ok(report)
}

fn on_host(host: &Host, folder: &str) -> PathBuf {
    host.root.path().join(folder.trim_start_matches('/'))
}

/// The volume's folder without links, as the kubelet mounts it: restic would store a link itself, and nothing behind it.
fn readable(host: &Host, volume: &Local) -> Result<String, String> {
    let folder = on_host(host, &volume.folder).canonicalize();
    let folder = folder.map_err(|error| format!("cannot open its folder {}: {error}", volume.folder))?;
    let text = folder.to_str().filter(|_| folder.is_dir() && folder.parent().is_some());
    text.map(str::to_owned).ok_or_else(|| format!("{} is not a folder that can be backed up", volume.folder))
}

/// Runs the pods' commands before a backup. Those after it are owed even if one of these fails.
async fn prepare(host: &Host, pods: &[&Pod]) -> Result<(), String> {
    let all =
        |when| pods.iter().filter_map(|pod| hooks::of(pod, when).transpose()).collect::<Result<Vec<_>, _>>();
    let (before, after) = (all("before")?, all("after")?);
    hooks::owe(host, &after).map_err(|error| error.text)?;
    for hook in before {
        if !hook.run(host).await? {
            return Err(hook.not_running());
        }
    }
    Ok(())
}

async fn store(
    places: &[Restic<'_>],
    (volume, folder): (&Local, &str),
    taken: Millis,
    result: &mut VolumeResult,
) {
    for restic in places {
        match restic.back_up(&volume.claim, folder, taken).await {
            Ok(()) => result.stored.push(restic.number),
            Err(why) => result.problem = Some(why),
        }
    }
}

/// Deletes the snapshots that are not kept, then checks the repository and reads back a part of its data.
///
/// Each folder that a claim has had counts by itself: a claim that was deleted and created again, empty, must not displace
/// the backups of its former volume. Snapshots that qb has not made stay.
async fn maintain(restic: &Restic<'_>, now: Millis) -> Result<(), String> {
    if let Some(Keep { hourly, daily, monthly, days }) = restic.place.keep {
        let kept = format!(
            "--keep-hourly={hourly} --keep-daily={daily} --keep-monthly={monthly} --keep-within={days}d"
        );
        let fixed = ["forget", "--prune", "--group-by=host,paths", "--keep-last=1"];
        for own in [format!("--tag={INCOMPLETE}"), format!("--tag={WHOLE} {kept}")] {
            restic.run(&Vec::from_iter(fixed.into_iter().chain(own.split(' ')))).await?;
        }
    }
    let part = format!("--read-data-subset={}/{PARTS}", now.0 / DAY_MS % PARTS + 1);
    restic.run(&["check", &part]).await.map(drop)
}
