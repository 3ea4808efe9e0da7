//! The cluster's API: kubectl from the bundle, and checks of API servers and nodes.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use hyper::Method;
use qb_drivers::RelPath;
use qb_drivers::kube::Node;
use qb_model::ids::{HostName, Version};
use serde::Deserialize;
use tokio::time::sleep;

use crate::host::Host;
use crate::host::files::{rel_path, tree};
use crate::host::programs::Call;
use crate::kubernetes::client::{READYZ, VERSION};
use crate::security::tls::Client;
use crate::service::progress::StepError;

/// An administrator's credential. Only control plane nodes have it.
pub(crate) const ADMIN: &str = "etc/kubernetes/admin.conf";
/// The kubelet's credential.
pub(crate) const KUBELET: &str = "etc/kubernetes/kubelet.conf";
/// The cluster's certificate authority.
pub(crate) const AUTHORITY: &str = "etc/kubernetes/pki/ca.crt";
/// Directory in the bundle tree of the manifests that are applied to a new cluster.
const MANIFESTS: &str = "manifests";
/// Stores which tree's manifests were applied.
const APPLIED: &str = "applied";
/// Bytes of an authority's certificate, and of a credential file.
const FILE_BYTES: u64 = 64 * 1024;
/// Time limit of one request.
const API_LIMIT: Duration = Duration::from_secs(20);
const READY_LIMIT: Duration = Duration::from_secs(2);
/// Pause between two checks.
const POLL_PAUSE: Duration = Duration::from_millis(250);
/// Time limit for applying manifests: an API server that has just started is slow.
const APPLY: Duration = Duration::from_secs(120);
/// The kubelet's message as long as there is no pod network.
const NO_NETWORK: &str = "NetworkPluginNotReady";
const REMEDY: &str = "it is tried again; `qb cluster list` shows the control plane nodes";

/// The minor version of Kubernetes: 36 of 1.36.4.
pub(crate) fn minor(version: &Version) -> u32 {
    version.to_string().split('.').nth(1).and_then(|minor| minor.parse().ok()).unwrap_or_default()
}

/// Whether a file exists and is not empty: a power cut leaves empty files.
pub(crate) fn has(host: &Host, path: &str) -> Result<bool, StepError> {
    let at = rel_path(path)?;
    let size = host.root.file(&at).and_then(|file| file.map(|f| f.metadata().map(|m| m.len())).transpose());
    Ok(size.map_err(|e| StepError::disk(format!("/{path}"), &e))?.is_some_and(|size| size > 0))
}

/// A call of kubectl with the administrator's credential, if this node has it, else with the kubelet's.
pub(crate) fn kubectl<'a>(host: &Host, args: impl IntoIterator<Item = &'a str>) -> Result<Call, StepError> {
    let config = if has(host, ADMIN)? { ADMIN } else { KUBELET };
    let config = host.root.path().join(config).display().to_string();
    let limit = format!("--request-timeout={}s", API_LIMIT.as_secs());
    let all = [format!("--kubeconfig={config}"), limit].into_iter();
    Ok(Call::tree("kubectl", all.chain(args.into_iter().map(str::to_owned))).limit(API_LIMIT + READY_LIMIT))
}

/// The arguments with which kubectl applies its standard input on the server's side, where `manager` then owns the fields.
/// The server checks them: kubectl's own check of a list also refuses nulls that the server accepts.
pub(crate) fn server_side_apply(manager: &str) -> [&str; 10] {
    [
        "apply",
        "--server-side",
        "--force-conflicts",
        "--validate=false",
        "--field-manager",
        manager,
        "-f",
        "-",
        "-o",
        "name",
    ]
}

/// What an API server reports about itself without authentication.
#[derive(Debug, Deserialize)]
struct VersionInfo {
    #[serde(rename = "gitVersion")]
    version: String,
}

/// Whether an API server is ready, and has this version if one is given.
pub(crate) async fn is_ready(
    host: &Host,
    server: &str,
    version: Option<&Version>,
) -> Result<bool, StepError> {
    let at = rel_path(AUTHORITY)?;
    let Some(authority) = host.root.read(&at, FILE_BYTES).map_err(|e| StepError::disk(&at, &e))? else {
        return Ok(false);
    };
    let server: SocketAddr = server.parse().map_err(|_| StepError::damaged(server))?;
    let Ok(client) = Client::new(server, &authority) else { return Ok(false) };
    let answer = client.call(Method::GET, READYZ, Vec::new(), READY_LIMIT).await;
    if !answer.is_ok_and(|(status, _)| status.is_success()) {
        return Ok(false);
    }
    let Some(version) = version else { return Ok(true) };
    let answer = client.call(Method::GET, VERSION, Vec::new(), READY_LIMIT).await;
    let info = answer.ok().and_then(|(_, body)| serde_json::from_slice::<VersionInfo>(&body).ok());
    Ok(info.is_some_and(|info| info.version == format!("v{version}")))
}

pub(crate) async fn await_ready(
    host: &Host,
    server: &str,
    version: Option<&Version>,
    limit_s: u16,
) -> Result<(), StepError> {
    let mut timer = host.stall_timer(Duration::from_secs(limit_s.into()));
    let of = version.map(|version| format!(" at {version}")).unwrap_or_default();
    while !is_ready(host, server, version).await? {
        if let Err(stalled) = timer.check() {
            return Err(StepError::new(
                format!("the API server at {server} is not ready{of}, and {stalled}"),
                "`qb node logs NODE kubelet` shows why, or else the files in /var/log/pods there; the step is tried again",
            ));
        }
        host.status.set(&format!("waiting for {server}/readyz"));
        sleep(POLL_PAUSE).await;
    }
    Ok(())
}

/// Whether the node is ready with this version of the kubelet; else the reason. With an external pod network the
/// node may still lack that network: an add-on brings it.
fn check_ready(node: &Node, version: &Version, external_network: bool) -> Result<(), String> {
    let (kubelet, wanted) = (&node.status.node_info.kubelet_version, format!("v{version}"));
    if *kubelet != wanted {
        return Err(format!("its kubelet is {kubelet:?}, not {wanted}"));
    }
    let ready = node.ready_condition().ok_or("its kubelet has not reported a status yet")?;
    let why: String = ready.message.chars().filter(|c| !c.is_control()).take(200).collect();
    if node.is_ready() || (external_network && why.contains(NO_NETWORK)) { Ok(()) } else { Err(why) }
}

/// A node object; none if the cluster has no such node.
pub(crate) async fn node(host: &Host, name: &str) -> Result<Option<Node>, StepError> {
    let call = kubectl(host, ["get", "node", name, "--ignore-not-found", "-o", "json"])?.max_output(1 << 20);
    let found = host.programs.run(call).await?.success("kubectl get node", REMEDY)?;
    if found.iter().all(u8::is_ascii_whitespace) {
        return Ok(None);
    }
    let damaged = |_| StepError::new("kubectl get node printed invalid output", REMEDY);
    serde_json::from_slice(&found).map(Some).map_err(damaged)
}

async fn check_node(host: &Host, name: &HostName, version: &Version, external: bool) -> Result<(), String> {
    match node(host, name.as_str()).await {
        Ok(Some(node)) => check_ready(&node, version, external),
        Ok(None) => Err("it is not known to the API server".to_owned()),
        // The API server may come back. This error is shown if it does not.
        Err(error) => Err(error.text),
    }
}

pub(crate) async fn is_node_ready(host: &Host, name: &HostName, version: &Version, external: bool) -> bool {
    check_node(host, name, version, external).await.is_ok()
}

pub(crate) async fn await_node(
    host: &Host,
    name: &HostName,
    version: &Version,
    external: bool,
    limit_s: u16,
) -> Result<(), StepError> {
    let mut timer = host.stall_timer(Duration::from_secs(limit_s.into()));
    loop {
        let Err(why) = check_node(host, name, version, external).await else { return Ok(()) };
        if let Err(stalled) = timer.check() {
            return Err(StepError::new(
                format!("the node {name} is not ready, and {stalled}: {why}"),
                "`qb node logs NODE kubelet` shows why; the step is tried again",
            ));
        }
        host.status.set(&format!("waiting for node {name}: {why}"));
        sleep(POLL_PAUSE).await;
    }
}

/// The directory of manifests; none if the bundle has none.
fn manifests(host: &Host) -> Result<Option<String>, StepError> {
    let tree = tree(host)?;
    let at: RelPath = rel_path(MANIFESTS)?;
    let folder = match tree.sub(&at) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        folder => folder.map_err(|e| StepError::disk(MANIFESTS, &e))?,
    };
    let any = !folder.names().map_err(|e| StepError::disk(MANIFESTS, &e))?.is_empty();
    Ok(any.then(|| folder.path().display().to_string()))
}

/// Whether the selected tree's manifests were applied. Later changes by administrators are not compared.
pub(crate) fn are_manifests_applied(host: &Host) -> Result<bool, StepError> {
    let applied = rel_path(APPLIED)?;
    let found = host.dir.read(&applied, FILE_BYTES).map_err(|e| StepError::disk(APPLIED, &e))?;
    let wanted = manifests(host)?;
    Ok(wanted.is_none_or(|folder| found.as_deref() == Some(folder.as_bytes())))
}

pub(crate) async fn apply_manifests(host: &Host) -> Result<(), StepError> {
    let Some(folder) = manifests(host)? else { return Ok(()) };
    let call = kubectl(host, ["apply", "-f", folder.as_str()])?.limit(APPLY).max_output(1 << 20);
    let remedy = "compare the bundle's manifests with the Kubernetes version; the step is tried again";
    host.programs.run(call).await?.success("kubectl apply", remedy)?;
    host.dir.write(&rel_path(APPLIED)?, folder.as_bytes(), 0o600).map_err(|e| StepError::disk(APPLIED, &e))
}
