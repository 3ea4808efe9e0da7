//! Brings back the rules for the `hostPort`s of pods, after somebody has deleted all rules of iptables: firewalld before 2.0 does
//! at each reload. The plugin `portmap` writes them only when a pod starts, so it is run again with what the runtime has cached.

use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};

use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::programs::Call;
use crate::service::progress::StepError;

/// Where the runtime's CNI library keeps a file for each pod and network, until the pod has left that network.
const CACHE: &str = "var/lib/cni/results";
/// How the files of qb's network begin.
const PREFIX: &str = "qb-";
/// The largest of them in bytes. It holds the pod's annotations, which have at most 256 KiB before they are escaped.
const FILE_BYTES: u64 = 2 << 20;
/// A file in the cluster's directory, from when the rules are found missing until they are back.
pub(crate) const LOST: &str = "host-ports-lost";
/// How long the runtime may take from deleting a pod's rules to deleting its file.
const TEARDOWN: Duration = Duration::from_secs(2);

/// Such a file. The annotations in it may be secret, so no error quotes it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Cached {
    container_id: String,
    if_name: String,
    network_name: String,
    capability_args: Arguments,
    result: Value,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Arguments {
    port_mappings: Vec<Value>,
}

impl Cached {
    /// None for a pod without host ports.
    fn parse(bytes: &[u8]) -> Option<Self> {
        let cached: Self = serde_json::from_slice(bytes).ok()?;
        (cached.network_name == "qb" && !cached.capability_args.port_mappings.is_empty()).then_some(cached)
    }

    /// The path of the pod's network namespace.
    fn namespace(&self) -> Option<&str> {
        self.result["interfaces"].as_array()?.iter().find_map(|link| link["sandbox"].as_str())
    }

    /// Runs the plugin with a command of CNI. It may be repeated.
    async fn portmap(&self, host: &Host, command: &str) -> Result<(), StepError> {
        let input = json!({
            "cniVersion": self.result["cniVersion"], "name": self.network_name, "type": "portmap", "prevResult": self.result,
            "runtimeConfig": {"portMappings": self.capability_args.port_mappings},
        });
        let call = Call::tree("../cni/portmap", [""; 0]).input(input.to_string()).env(&[
            ("CNI_COMMAND", command),
            ("CNI_CONTAINERID", &self.container_id),
            ("CNI_NETNS", self.namespace().unwrap_or_default()),
            ("CNI_IFNAME", &self.if_name),
            ("CNI_PATH", "/opt/cni/bin"),
        ]);
        let remedy = "delete the pods with a hostPort on this node, so that they start again";
        host.programs.run(call).await?.success("the plugin portmap", remedy).map(drop)
    }
}

/// Notes that the rules may be gone, for [`restore`].
pub(super) fn mark_lost(host: &Host) -> Result<(), StepError> {
    host.dir.write(&rel_path(LOST)?, b"", 0o600).map_err(|error| StepError::disk(LOST, &error))
}

/// Adds the rules of all running pods, if they were marked as lost.
///
/// # Errors
/// The first pod for which that failed. The others have their rules all the same, and the mark stays.
pub(super) async fn restore(host: &Host) -> Result<(), StepError> {
    let (mark, at) = (rel_path(LOST)?, rel_path(CACHE)?);
    if host.dir.mode(&mark).map_err(|error| StepError::disk(LOST, &error))?.is_none() {
        return Ok(());
    }
    if host.root.has_dir(&at) {
        restore_from(host, &host.root.sub(&at).map_err(disk)?).await?;
    }
    host.dir.remove(&mark).map_err(|error| StepError::disk(LOST, &error))
}

fn disk(error: std::io::Error) -> StepError {
    StepError::disk(format!("/{CACHE}"), &error)
}

async fn restore_from(host: &Host, cache: &Dir) -> Result<(), StepError> {
    let (mut result, mut added) = (Ok(()), Vec::new());
    for name in cache.names().map_err(disk)?.into_iter().filter(|name| name.as_str().starts_with(PREFIX)) {
        match cache.read(&name, FILE_BYTES).map(|bytes| Cached::parse(&bytes?)) {
            // The file outlasts a boot, and the namespace does not.
            Ok(Some(pod))
                if pod
                    .namespace()
                    .is_some_and(|path| host.root.path().join(path.trim_start_matches('/')).exists()) =>
            {
                result = result.and(pod.portmap(host, "ADD").await);
                added.push((name, pod));
            }
            Ok(_) => {}
            Err(error) => result = result.and(Err(disk(error))),
        }
    }
    if !added.is_empty() {
        tokio::time::sleep(TEARDOWN).await;
    }
    // The rule of a pod that was just ending would keep the port from its successor.
    for (_, pod) in added.iter().filter(|(name, _)| cache.mode(name).is_ok_and(|mode| mode.is_none())) {
        result = result.and(pod.portmap(host, "DEL").await);
    }
    result
}
