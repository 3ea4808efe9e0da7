//! Applies the option `extra-endpoints` on a control plane node.
//!
//! ```text
//!   record of the names ──> kubeadm-config ──> others healthy? ──> apiserver.crt ──> served ──> record without removed names
//! ```
//! The API server reads a changed certificate by itself, so nothing restarts and no connection ends. Joining nodes take
//! their names from `kubeadm-config`; kubeadm's renewals and upgrades copy them from the old certificate.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use qb_drivers::kube::ConfigMap;
use qb_drivers::options::Published;
use qb_drivers::options::endpoints::NameChange;
use qb_model::settings::Subnet;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::stored::{read, write};
use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::kubernetes::api::kubectl;
use crate::kubernetes::authority::Authority;
use crate::kubernetes::client::Resource::ConfigMaps;
use crate::kubernetes::client::{Api, ApiError};
use crate::kubernetes::control_plane::ControlPlane;
use crate::kubernetes::kubelet::node_name;
use crate::network;
use crate::security::certificates::on_host::check_others;
use crate::security::certificates::serving;
use crate::service::progress::StepError;

/// The names that qb may have added on this node, one a line, in the cluster's directory.
const RECORD: &str = "added-endpoints";
/// The namespace and name of kubeadm's ConfigMap, and its key.
const CONFIG: (&str, &str, &str) = ("kube-system", "kubeadm-config", "ClusterConfiguration");
/// How long an API server may take to serve a new certificate. Old ones read the file once a minute.
const RELOAD_LIMIT: Duration = Duration::from_secs(150);
const CHECK_PAUSE: Duration = Duration::from_millis(500);
const AGAIN: &str = "it is tried again";

fn recorded(dir: &Dir) -> Result<BTreeSet<String>, StepError> {
    Ok(read(dir, RECORD)?.iter().flat_map(|text| text.lines()).map(str::to_owned).collect())
}

fn record<'a>(dir: &Dir, names: impl Iterator<Item = &'a String>) -> Result<(), StepError> {
    write(dir, RECORD, &String::from_iter(names.flat_map(|name| [name.as_str(), "\n"])))
}

/// The certificate on the disk, and its names.
fn certificate(root: &Dir) -> Result<(String, Vec<String>), StepError> {
    let pem = read(root, serving::FILE)?.map(|pem| pem.to_string()).unwrap_or_default();
    let names = serving::names(&pem).ok_or_else(|| StepError::damaged(format!("/{}", serving::FILE)))?;
    Ok((pem, names))
}

/// kubeadm's configuration after the change, given its ConfigMap; none if it stays as it is.
fn configuration(map: &ConfigMap, change: &NameChange) -> Result<Option<String>, StepError> {
    change.configuration(map.text(CONFIG.2)).map_err(|why| {
        StepError::new(
            format!("cannot change the endpoints in the ConfigMap {}/{}: {why}", CONFIG.0, CONFIG.1),
            "correct it with `kubectl edit`; it is tried again",
        )
    })
}

/// Whether the certificate and kubeadm's configuration have the endpoints. A restore, for one, takes them out again.
/// What cannot be read counts as not applied, so that [`apply`] reports it.
///
/// # Errors
/// The API does not answer.
pub(super) async fn are_applied(
    node: &ControlPlane,
    api: &mut Api,
    wanted: &Published,
) -> Result<bool, ApiError> {
    let change = NameChange::new(&wanted.options, &BTreeSet::new(), |_| false);
    if recorded(&node.dir).ok().as_ref() != Some(&change.wanted) {
        return Ok(false);
    }
    if change.wanted.is_empty() {
        return Ok(true);
    }
    let map = match api.find::<ConfigMap>(&ConfigMaps.within(CONFIG.0).named(CONFIG.1)).await {
        // This node's API server is down, and the connection is its kubelet's to another one.
        Err(error) if error.is_forbidden() => None,
        map => Some(map?.unwrap_or_default()),
    };
    Ok(map.is_none_or(|map| configuration(&map, &change) == Ok(None))
        && certificate(&node.root).is_ok_and(|(_, names)| change.apply(&names).is_none()))
}

/// Returns once the API server at `server`, this node's, serves a certificate with the endpoints. Can be repeated and
/// interrupted anywhere.
///
/// # Errors
/// Another control plane node is not healthy, a file is damaged, or the new certificate is not served.
pub(super) async fn apply(host: &Host, published: &Published, server: &str) -> Result<(), StepError> {
    let earlier = recorded(&host.dir)?;
    if earlier.is_empty() && NameChange::new(&published.options, &earlier, |_| false).wanted.is_empty() {
        return Ok(());
    }
    let server: SocketAddr = server.parse().map_err(|_| StepError::damaged(server))?;
    let (own, services) =
        ([node_name().await?, server.ip().to_string()], network::on_host::networks(&host.dir)?.services);
    let is_service = |address| services.is_some_and(|services| services.holds(Subnet::host(address)));
    let is_needed = |name: &str| own.iter().any(|own| own == name) || name.parse().is_ok_and(is_service);
    let change = NameChange::new(&published.options, &earlier, is_needed);
    record(&host.dir, earlier.union(&change.wanted))?;
    configure(host, &change).await?;
    let (before, names) = certificate(&host.root)?;
    let mut written = None;
    if let Some(names) = change.apply(&names) {
        check_others(host).await?;
        let new = serving::with_names(&before, &names, &Authority::read(&host.root)?);
        let new = new.map_err(|e| StepError::new(e.to_string(), AGAIN))?;
        replace(&host.root, &new)?;
        written = Some(new);
    }
    if let Err(why) = await_served(host, server, &change).await {
        let text = format!("the endpoints are not served after {} s: {why}", RELOAD_LIMIT.as_secs());
        // A change of address may have signed it again meanwhile, and the earlier one lacks the new address.
        let present = read(&host.root, serving::FILE)?;
        if written.zip(present).is_none_or(|(written, present)| written != *present) {
            return Err(StepError::new(text, AGAIN));
        }
        replace(&host.root, &before)?;
        return Err(StepError::options_rolled_back(text));
    }
    record(&host.dir, change.wanted.iter())
}

/// Replaces the certificate's file in one step, and keeps its mode.
fn replace(root: &Dir, pem: &str) -> Result<(), StepError> {
    let (at, disk) = (rel_path(serving::FILE)?, |e| StepError::disk(serving::FILE, &e));
    let mode = root.mode(&at).map_err(disk)?.unwrap_or(0o600);
    root.write(&at, pem.as_bytes(), mode).map_err(disk)
}

/// Changes the names in kubeadm's ConfigMap.
pub(crate) async fn configure(host: &Host, change: &NameChange) -> Result<(), StepError> {
    let get =
        kubectl(host, ["get", "configmap", CONFIG.1, "-n", CONFIG.0, "-o", "json"])?.max_output(1 << 20);
    let found = host.programs.run(get).await?.success("kubectl get configmap kubeadm-config", AGAIN)?;
    let map: ConfigMap = serde_json::from_slice(&found)
        .map_err(|_| StepError::new("kubectl get configmap printed invalid output", AGAIN))?;
    let Some(text) = configuration(&map, change)? else { return Ok(()) };
    // The version makes the change fail if somebody has made another meanwhile.
    let patch =
        json!({"metadata": {"resourceVersion": map.metadata.resource_version}, "data": {CONFIG.2: text}});
    let patch = patch.to_string();
    let call = kubectl(
        host,
        ["patch", "configmap", CONFIG.1, "-n", CONFIG.0, "--type=merge", "-p", patch.as_str()],
    )?;
    host.programs.run(call).await?.success("kubectl patch configmap kubeadm-config", AGAIN).map(drop)
}

async fn await_served(host: &Host, server: SocketAddr, change: &NameChange) -> Result<(), String> {
    let until = Instant::now() + RELOAD_LIMIT;
    loop {
        let why = match serving::served_names(&host.root, server).await {
            Ok(names) if change.apply(&names).is_none() => return Ok(()),
            Ok(_) => "the API server still presents its old certificate".to_owned(),
            Err(error) => error.text,
        };
        if Instant::now() > until {
            return Err(why);
        }
        host.status.set("waiting for the API server to read its certificate");
        sleep(CHECK_PAUSE).await;
    }
}
