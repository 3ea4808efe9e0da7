//! The commands that a pod's annotations name for before and after the backup of its volumes. They run in that pod's own
//! container, as its user, so whoever may annotate a pod gains nothing that changing its image would not give.

use std::time::Duration;

use qb_drivers::kube::Pod;
use serde::{Deserialize, Serialize};

use crate::host::files::rel_path;
use crate::host::{Host, clock};
use crate::kubernetes::containers::{ctr, running_with};
use crate::service::progress::StepError;

/// The longest time that a command may be given.
pub(super) const LONGEST: Duration = Duration::from_secs(4 * 3_600);
const USUAL_S: u64 = 600;
/// In the cluster's directory: the commands that must still run because a backup has begun.
const OWED: &str = "volumes-hooks.json";

/// A command in a pod.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Hook {
    /// What messages call it.
    title: String,
    /// The pod's UID.
    uid: String,
    container: String,
    command: Vec<String>,
    timeout_s: u64,
}

/// The hook `before` or `after` of a pod, if it has one.
///
/// # Errors
/// An annotation is invalid.
pub(super) fn of(pod: &Pod, when: &str) -> Result<Option<Hook>, String> {
    let value = |name: &str| pod.metadata.annotations.get(&format!("backup.qb.io/{name}"));
    let invalid =
        |name: &str, form: &str| format!("backup.qb.io/{name} of pod {} must be {form}", pod.full_name());
    let Some(command) = value(when) else { return Ok(None) };
    let command = serde_json::from_str::<Vec<String>>(command).ok().filter(|words| !words.is_empty());
    let command = command.ok_or_else(|| invalid(when, r#"a JSON list, such as ["sh", "-c", "sync"]"#))?;
    let mut containers = pod.status.container_statuses.iter().map(|container| &container.name);
    let container = match value("container") {
        Some(named) => containers.find(|name| *name == named),
        None => containers.next().filter(|_| containers.next().is_none()),
    };
    let container =
        container.ok_or_else(|| invalid("container", "the name of one of its containers"))?.clone();
    let timeout_s = value("timeout-seconds").map_or(Some(USUAL_S), |text| text.parse().ok());
    let timeout_s = timeout_s.filter(|seconds| (1..=LONGEST.as_secs()).contains(seconds));
    let timeout_s = timeout_s.ok_or_else(|| invalid("timeout-seconds", "a number from 1 to 14400"))?;
    let title = format!("the command backup.qb.io/{when} of pod {}", pod.full_name());
    Ok(Some(Hook { title, uid: pod.metadata.uid.clone(), container, command, timeout_s }))
}

impl Hook {
    /// Runs it. False if its container does not run. Its output may hold secrets, and is dropped.
    pub(super) async fn run(&self, host: &Host) -> Result<bool, String> {
        let Self { title, uid, container, .. } = self;
        let failed = |error: StepError| format!("cannot run {title}: {}", error.text);
        // By the runtime's labels: the container's id in the pod's status could name any other.
        let filter = format!(
            r#"labels."io.kubernetes.pod.uid"=={uid:?},labels."io.kubernetes.container.name"=={container:?}"#
        );
        let Some(id) = running_with(host, &filter).await.map_err(failed)?.pop_first() else {
            return Ok(false);
        };
        host.status.set(&format!("running {title}"));
        let process = format!("qb-backup-{}", clock::now().0);
        let command = self.command.iter().map(String::as_str);
        let args = Vec::from_iter(["tasks", "exec", "--exec-id", &process, &id].into_iter().chain(command));
        let call = ctr(&args).limit(LONGEST).max_output(64 << 20).hide_output();
        match tokio::time::timeout(Duration::from_secs(self.timeout_s), host.programs.run(call)).await {
            Ok(ended) => match ended.map_err(failed)?.status {
                Some(0) => Ok(true),
                status => Err(format!(
                    "{title} ended with status {}; run it with `kubectl exec` to see why",
                    status.unwrap_or(-1)
                )),
            },
            Err(_) => {
                // It may have ended meanwhile, so the result does not matter.
                let _ = host
                    .programs
                    .run(ctr(&["tasks", "kill", "--signal", "SIGKILL", "--exec-id", &process, &id]))
                    .await;
                Err(format!(
                    "{title} took more than {} s; raise backup.qb.io/timeout-seconds",
                    self.timeout_s
                ))
            }
        }
    }

    /// The error for a command before a backup whose container does not run.
    pub(super) fn not_running(&self) -> String {
        format!("cannot run {}, because its container {} is not running", self.title, self.container)
    }
}

/// Records the commands that must follow a backup, so that the next job runs them if this one is killed.
pub(super) fn owe(host: &Host, hooks: &[Hook]) -> Result<(), StepError> {
    if hooks.is_empty() {
        return Ok(());
    }
    let bytes = serde_json::to_vec(hooks).map_err(|_| StepError::damaged(OWED))?;
    host.dir.write(&rel_path(OWED)?, &bytes, 0o600).map_err(|e| StepError::disk(OWED, &e))
}

/// Runs the commands that are owed, each once. Returns what failed.
pub(super) async fn settle(host: &Host) -> Result<Vec<String>, StepError> {
    let (at, mut problems) = (rel_path(OWED)?, Vec::new());
    let Some(bytes) = host.dir.read(&at, 4 << 20).map_err(|e| StepError::disk(OWED, &e))? else {
        return Ok(problems);
    };
    match serde_json::from_slice::<Vec<Hook>>(&bytes) {
        Ok(hooks) => {
            for hook in hooks {
                problems.extend(hook.run(host).await.err());
            }
        }
        Err(_) => problems.push(
            "the commands after an interrupted backup were not run: their record is damaged".to_owned(),
        ),
    }
    host.dir.remove(&at).map_err(|e| StepError::disk(OWED, &e))?;
    Ok(problems)
}
