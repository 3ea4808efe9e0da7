//! Brings what a cluster stores in line with this control plane node's keys: in a rotation, and after the restore of a
//! backup from before one. All of it can be repeated.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use qb_drivers::kube::{ConfigMap, ObjectMeta, PartialObjectMetadata, Secret};
use qb_drivers::kubeadm::rotation::{blocks, with_field};
use qb_drivers::options::keyring::Keyring;
use qb_model::ids::Digest;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, sleep};

use super::files::{AUTHORITY_FIELD, PKI};
use super::{AGAIN, certificates};
use crate::config::options::publish::rewrite_secrets;
use crate::config::options::stored::{read, required, stored};
use crate::host::Host;
use crate::kubernetes::api::kubectl;
use crate::kubernetes::client::Api;
use crate::kubernetes::client::Resource::Secrets;
use crate::kubernetes::control_plane::ControlPlane;
use crate::kubernetes::watch::connect;
use crate::service::progress::StepError;

/// ConfigMaps by namespace and name. Joins by token read this one.
const CLUSTER_INFO: (&str, &str) = ("kube-public", "cluster-info");
/// API servers add their authorities to this one, and never remove any. It is written last, so it says whether
/// everything is current.
const AUTHENTICATION: (&str, &str) = ("kube-system", "extension-apiserver-authentication");
/// What pods trust. The controller manager writes it.
const ROOT: (&str, &str) = ("kube-system", "kube-root-ca.crt");
/// The workloads that kubeadm installs. They read the authorities only at their start.
const OWN: [&str; 2] = ["daemonset/kube-proxy", "deployment/coredns"];
/// How long one of them may take to restart before the step says what it waits for.
const ROLLOUT_LIMIT: Duration = Duration::from_secs(300);
/// How long a controller manager may take to lead and to write [`ROOT`].
const PUBLISH_LIMIT: Duration = Duration::from_secs(120);
const POLL_PAUSE: Duration = Duration::from_secs(2);

async fn run(host: &Host, namespace: &str, args: &[&str]) -> Result<Vec<u8>, StepError> {
    let call = kubectl(host, args.iter().copied().chain(["-n", namespace]))?.max_output(1 << 20);
    host.programs.run(call).await?.success(&format!("kubectl {}", args.first().unwrap_or(&"")), AGAIN)
}

/// An object such as `configmap/NAME`; none if it does not exist.
async fn get<T: DeserializeOwned>(
    host: &Host,
    namespace: &str,
    object: &str,
) -> Result<Option<T>, StepError> {
    let found = run(host, namespace, &["get", object, "--ignore-not-found", "-o", "json"]).await?;
    if found.trim_ascii().is_empty() {
        return Ok(None);
    }
    serde_json::from_slice(&found).map_err(|_| StepError::new("kubectl get printed invalid output", AGAIN))
}

async fn patch(host: &Host, namespace: &str, object: &str, patch: &Value) -> Result<(), StepError> {
    run(host, namespace, &["patch", object, "--type=merge", "-p", &patch.to_string()]).await.map(drop)
}

async fn data(host: &Host, (namespace, name): (&str, &str), key: &str) -> Result<Option<String>, StepError> {
    let map = get::<ConfigMap>(host, namespace, &format!("configmap/{name}")).await?;
    Ok(map.and_then(|mut map| map.data.remove(key)))
}

async fn set_data(host: &Host, (namespace, name): (&str, &str), data: Value) -> Result<(), StepError> {
    patch(host, namespace, &format!("configmap/{name}"), &json!({"data": data})).await
}

fn authorities(host: &Host, file: &str) -> Result<String, StepError> {
    Ok(required(&host.root, &format!("{PKI}/{file}"))?.to_string())
}

/// Whether the cluster never had a rotation, or its store knows of the last one.
pub(crate) async fn are_current(host: &Host) -> Result<bool, StepError> {
    let key = read(&host.root, &format!("{PKI}/sa.key"))?.unwrap_or_default();
    if Keyring::parse(&key).is_none_or(|ring| !ring.is_rotated()) {
        return Ok(true);
    }
    let published = data(host, AUTHENTICATION, "client-ca-file").await?;
    let own = authorities(host, "ca.crt")?;
    Ok(published.is_none_or(|published| blocks(&published) == blocks(&own)))
}

/// Has a restored store learn of the last rotation, unless it knows of it.
///
/// It does not wait for the cluster's own pods: the store still has the Nodes of machines that were reset.
pub(crate) async fn catch_up(host: &Host) -> Result<(), StepError> {
    if are_current(host).await? {
        return Ok(());
    }
    encrypt_secrets(host).await?;
    // While a rotation still trusts the old authority, its step `distrust` replaces them later.
    if blocks(&authorities(host, "ca.crt")?).len() == 1 {
        replace_tokens(host).await?;
    }
    restart_own_pods(host).await?;
    publish(host).await
}

/// Writes all Secrets with the present key, and publishes the authorities.
pub(super) async fn refresh(host: &Host) -> Result<(), StepError> {
    encrypt_secrets(host).await?;
    publish(host).await
}

async fn own_api(host: &Host) -> Result<Api, StepError> {
    let dir = crate::host::dir::Dir::open(host.dir.path())
        .map_err(|e| StepError::disk("the cluster's directory", &e))?;
    let node = ControlPlane::at(dir, &host.cluster).ok_or_else(|| StepError::damaged("the control plane"))?;
    Ok(connect(&node).await?)
}

async fn encrypt_secrets(host: &Host) -> Result<(), StepError> {
    if stored(&host.dir)?.is_some_and(|options| options.read_keys > 0) {
        host.status.set("writing Secrets anew");
        rewrite_secrets(&mut own_api(host).await?).await?;
    }
    Ok(())
}

/// Whether a token in a Secret was signed by the owner of this public key.
fn is_signed(token: &str, key: &[u8]) -> Option<bool> {
    let token = String::from_utf8(STANDARD.decode(token).ok()?).ok()?;
    let (message, signature) = token.rsplit_once('.')?;
    Some(certificates::verifies(key, message.as_bytes(), &URL_SAFE_NO_PAD.decode(signature).ok()?))
}

/// Takes old tokens out of the Secrets of service accounts. The controller manager fills in new ones.
///
/// API servers compare such a token with its Secret, so every copy of the old one is refused from then on.
pub(super) async fn replace_tokens(host: &Host) -> Result<(), StepError> {
    let key = certificates::public_half(&required(&host.root, &format!("{PKI}/sa.key"))?)?;
    let (mut api, mut old) = (own_api(host).await?, Vec::new());
    let take = |secret: Secret| {
        let is_old = secret.data.token.as_deref().is_some_and(|token| is_signed(token, &key) != Some(true));
        let ObjectMeta { namespace, name, .. } = &secret.metadata;
        if is_old && secret.immutable {
            eprintln!("the Secret {namespace}/{name} is immutable, and keeps its old token");
        } else if is_old {
            old.push(Secrets.within(namespace).named(name));
        }
    };
    api.for_each(Secrets.all().fields("type=kubernetes.io/service-account-token"), 50, take).await?;
    for secret in &old {
        match api.patch(secret, &json!({"data": {"token": null}})).await {
            Err(error) if error.is_not_found() => {}
            done => done?,
        }
    }
    Ok(())
}

async fn publish(host: &Host) -> Result<(), StepError> {
    let (cluster, proxy) = (authorities(host, "ca.crt")?, authorities(host, "front-proxy-ca.crt")?);
    let info = data(host, CLUSTER_INFO, "kubeconfig").await?;
    if let Some(text) = info.and_then(|text| with_field(&text, AUTHORITY_FIELD, &cluster)) {
        set_data(host, CLUSTER_INFO, json!({"kubeconfig": text})).await?;
    }
    set_data(host, AUTHENTICATION, json!({"client-ca-file": cluster, "requestheader-client-ca-file": proxy}))
        .await
}

/// Orders a restart of the cluster's own pods, once for the present authorities, and returns the workloads that exist.
async fn restart_own_pods(host: &Host) -> Result<Vec<&'static str>, StepError> {
    let (own, until) = (blocks(&authorities(host, "ca.crt")?), Instant::now() + PUBLISH_LIMIT);
    while data(host, ROOT, "ca.crt").await?.is_some_and(|published| blocks(&published) != own) {
        if Instant::now() > until {
            return Err(StepError::new(
                format!("the ConfigMap {} still has the old authority", ROOT.1),
                "check that a controller manager runs: `qb cluster health CLUSTER`; it is tried again",
            ));
        }
        sleep(POLL_PAUSE).await;
    }
    let digest = Digest(Sha256::digest(own.concat()).into()).short();
    let mark = json!({"spec": {"template": {"metadata": {"annotations": {"qb.io/rotation": digest}}}}});
    let mut restarted = Vec::new();
    for object in OWN {
        if get::<PartialObjectMetadata>(host, ROOT.0, object).await?.is_some() {
            patch(host, ROOT.0, object, &mark).await?;
            restarted.push(object);
        }
    }
    Ok(restarted)
}

/// Removes the old authorities from the ConfigMaps, restarts the cluster's own pods, and waits for them.
pub(super) async fn finish(host: &Host) -> Result<(), StepError> {
    publish(host).await?;
    for object in restart_own_pods(host).await? {
        let until = Instant::now() + ROLLOUT_LIMIT;
        loop {
            let said = run(host, ROOT.0, &["rollout", "status", "--watch=false", object]).await?;
            let said = String::from_utf8_lossy(&said);
            if said.contains("successfully rolled out") {
                break;
            }
            if Instant::now() > until {
                let remedy = "`qb cluster workloads CLUSTER` shows why; it is tried again";
                return Err(StepError::new(format!("{object} has not restarted: {}", said.trim()), remedy));
            }
            host.status.set(said.trim());
            sleep(POLL_PAUSE).await;
        }
    }
    Ok(())
}
