//! Gives the kubelet certificates of the new authority, and restarts it.
//!
//! A kubelet keeps the tokens of its pods in memory for up to a day. After a restart it asks for new ones at once.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_drivers::kube::{CertificateSigningRequest, Pod};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::{AGAIN, certificates};
use crate::config::options::kubelet_health::kubelet_starts;
use crate::config::options::stored::{required, write};
use crate::host::Host;
use crate::host::files::rel_path;
use crate::kubernetes::client::ApiError;
use crate::kubernetes::client::Resource::{CertificateSigningRequests as Requests, Pods};
use crate::kubernetes::containers::REMEDY;
use crate::kubernetes::watch::kubelet::{connect_as_kubelet, node_name};
use crate::service::progress::StepError;

/// Where the kubelet keeps its certificates.
const FOLDER: &str = "var/lib/kubelet/pki";
/// How long a request may wait for its approval and its certificate.
const SIGN_LIMIT: Duration = Duration::from_secs(150);
/// How long pods are waited for. One that stays behind has a fault of its own, and holds up no rotation.
const PODS_LIMIT: Duration = Duration::from_secs(90);
const POLL_PAUSE: Duration = Duration::from_secs(1);

/// Returns once the kubelet runs with certificates of `authority`.
///
/// # Errors
/// The cluster signs none, or the kubelet does not start.
pub(super) async fn renew(host: &Host, authority: &str) -> Result<(), StepError> {
    replace(host, authority, "client", "kube-apiserver-client-kubelet").await?;
    if required(&host.root, "var/lib/kubelet/config.yaml")?.contains("serverTLSBootstrap: true") {
        replace(host, authority, "server", "kubelet-serving").await?;
    }
    let (ready, old) = (ready_pods().await?, tokens(host));
    crate::kubernetes::static_pods::restart_kubelet(host).await?;
    if !kubelet_starts(host).await {
        return Err(StepError::new("the kubelet does not start with its new certificates", REMEDY));
    }
    // Pods with a probe are unready for a moment, and their other replicas may be on the next node.
    host.status.set("waiting for the pods of this node");
    let until = Instant::now() + PODS_LIMIT;
    while !(tokens(host).is_disjoint(&old) && are_ready_again(&ready).await) {
        if Instant::now() > until {
            eprintln!("some pods of this node are not ready again, or still have their old tokens");
            break;
        }
        sleep(POLL_PAUSE).await;
    }
    Ok(())
}

/// Replaces the kubelet's certificate for the `usage` client or server, unless it is of `authority`.
async fn replace(host: &Host, authority: &str, usage: &str, signer: &str) -> Result<(), StepError> {
    let link = rel_path(&format!("{FOLDER}/kubelet-{usage}-current.pem"))?;
    let disk = |e| StepError::disk(format!("/{link}"), &e);
    // A kubelet that has none yet asks for one by itself.
    let Some(target) = host.root.link(&link).map_err(disk)? else { return Ok(()) };
    let old = required(&host.root, &format!("{FOLDER}/{}", target.rsplit('/').next().unwrap_or_default()))?;
    if certificates::is_signed_by(&old, authority) {
        return Ok(());
    }
    let (request, key) = certificates::request(&old)?;
    let name = format!("qb-rotation-{}", qb_model::ids::Digest(Sha256::digest(&request).into()).short());
    let spec = json!({
        "request": STANDARD.encode(&request),
        "signerName": format!("kubernetes.io/{signer}"),
        "usages": ["digital signature", "key encipherment", format!("{usage} auth")],
    });
    connect_as_kubelet()
        .await?
        .create(&Requests.all(), &json!({"metadata": {"name": name}, "spec": spec}))
        .await?;
    host.status.set(&format!("waiting for the kubelet's {usage} certificate"));
    let certificate = signed(&name).await?;
    if !certificates::is_signed_by(&certificate, authority) {
        let remedy = "check --cluster-signing-cert-file in the manifests of the controller managers; it is tried again";
        return Err(StepError::new(
            "the cluster signed the kubelet's certificate with another authority",
            remedy,
        ));
    }
    let file = format!("kubelet-{usage}-{name}.pem");
    write(&host.root, &format!("{FOLDER}/{file}"), &Zeroizing::new(certificate + &key))?;
    host.root.point(&link, &file).map_err(disk)
}

/// Waits for the certificate of a request.
async fn signed(name: &str) -> Result<String, StepError> {
    let until = Instant::now() + SIGN_LIMIT;
    loop {
        let request: Option<CertificateSigningRequest> =
            connect_as_kubelet().await?.find(&Requests.named(name)).await?;
        let pem = request.and_then(|request| STANDARD.decode(request.status.certificate?).ok());
        if let Some(pem) = pem.and_then(|pem| String::from_utf8(pem).ok()) {
            return Ok(pem);
        }
        if Instant::now() > until {
            return Err(StepError::new(
                format!(
                    "the kubelet's request {name} was not approved and signed within {} s",
                    SIGN_LIMIT.as_secs()
                ),
                "`kubectl get csr` shows it; approve the next one if your cluster needs that; it is tried again",
            ));
        }
        sleep(POLL_PAUSE).await;
    }
}

/// The UIDs of this node's pods that are ready, or of those that are not.
async fn pods(are_ready: bool) -> Result<BTreeSet<String>, ApiError> {
    let (name, mut found) = (node_name().await?, BTreeSet::new());
    let take = |pod: Pod| {
        if pod.is_ready() == are_ready {
            found.insert(pod.metadata.uid);
        }
    };
    let live = format!("spec.nodeName={name},status.phase=Running");
    connect_as_kubelet().await?.for_each(Pods.all().fields(&live), 50, take).await?;
    Ok(found)
}

async fn ready_pods() -> Result<BTreeSet<String>, StepError> {
    pods(true).await.map_err(|e| StepError::new(format!("cannot list this node's pods: {e}"), AGAIN))
}

async fn are_ready_again(before: &BTreeSet<String>) -> bool {
    pods(false).await.is_ok_and(|unready| unready.is_disjoint(before))
}

/// The digests of the tokens that the kubelet has projected into pods.
fn tokens(host: &Host) -> BTreeSet<[u8; 32]> {
    let below =
        |path: PathBuf| std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    let pods = below(host.root.path().join("var/lib/kubelet/pods"));
    let volumes = pods.flat_map(|pod| below(pod.join("volumes/kubernetes.io~projected")));
    // Another kind of source can have a file of this name, which never changes.
    let of_accounts = volumes.filter(|volume| volume.to_string_lossy().contains("/kube-api-access-"));
    let all = of_accounts.filter_map(|volume| std::fs::read(volume.join("token")).ok().map(Zeroizing::new));
    all.map(|token| Sha256::digest(token.as_slice()).into()).collect()
}
