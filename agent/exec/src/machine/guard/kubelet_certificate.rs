//! The kubelet's own certificate. The kubelet renews it while it runs; on a machine that was off for months it has ended,
//! and the kubelet does not start any more. A control plane node has the cluster's authority and makes a new one.
//! A worker gets a join secret once more (`join/renewal.rs`), with which its kubelet asks for one.

use qb_drivers::host_step::HostUnit;
use qb_model::alerts::Metric;
use qb_model::board::Measure;
use qb_model::ids::Millis;
use qb_model::limits::DAY_MS;
use qb_model::words::span;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use secrecy::ExposeSecret as _;
use x509_parser::prelude::{FromDer as _, X509Certificate};
use zeroize::Zeroizing;

use crate::host::Host;
use crate::host::clock;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::kubernetes::authority::{Authority, FOLDER as AUTHORITY, Subject};
use crate::lifecycle::join::kube::KubeSecret;
use crate::lifecycle::join::renewal::{SECRET, WANTED};
use crate::service::progress::StepError;

/// Where the kubelet keeps its certificates, and its link to the current one.
const FOLDER: &str = "var/lib/kubelet/pki";
const CURRENT: &str = "kubelet-client-current.pem";
/// The credential that a kubelet uses if its own is not valid.
const BOOTSTRAP: &str = "etc/kubernetes/bootstrap-kubelet.conf";
/// Bytes of a certificate with its key.
const FILE_BYTES: u64 = 64 * 1024;
/// As long as Kubernetes' own ones are valid.
const VALID_MS: u64 = 365 * DAY_MS;
/// The group of kubelets.
const NODES: &str = "system:nodes";

/// A kubelet's certificate: whose it is, and when it ends.
struct KubeletCertificate {
    /// `system:node:web-1`.
    user: String,
    begins: Millis,
    ends: Millis,
}

fn held(pem: &[u8]) -> Option<KubeletCertificate> {
    let der = CertificateDer::from_pem_slice(pem).ok()?;
    let (_, certificate) = X509Certificate::from_der(&der).ok()?;
    let user = certificate.subject().iter_common_name().next()?.as_str().ok()?.to_owned();
    let [begins, ends] = [certificate.validity().not_before, certificate.validity().not_after]
        .map(|time| Millis(u64::try_from(time.timestamp()).unwrap_or_default().saturating_mul(1_000)));
    Some(KubeletCertificate { user, begins, ends })
}

/// How much of its life the kubelet's certificate has behind it; none if it has ended, which is reported elsewhere.
pub(super) fn measure(root: &Dir) -> Option<Measure> {
    let now = clock::now();
    let held =
        held(&current(&root.sub(&rel_path(FOLDER).ok()?).ok()?).ok()??).filter(|held| held.ends > now)?;
    Metric::KubeletCertificate.percent(
        now.since(held.begins),
        held.ends.since(held.begins),
        span(held.ends.since(now)),
    )
}

/// On a worker: asks for a join secret, or gives the one that has come to the kubelet. Returns whether it did that.
async fn bootstrap(host: &Host) -> Result<bool, StepError> {
    let disk = |e: std::io::Error| StepError::disk("the kubelet's credential", &e);
    let Some(bytes) = host.dir.read(&rel_path(SECRET)?, FILE_BYTES).map_err(disk)?.map(Zeroizing::new) else {
        return host.dir.write(&rel_path(WANTED)?, b"", 0o600).map(|()| false).map_err(disk);
    };
    host.dir.remove(&rel_path(SECRET)?).map_err(disk)?;
    // Anybody can seal a secret. With the authority that this node trusts already, it leads to no other cluster.
    let own = host
        .root
        .read(&rel_path(&format!("{AUTHORITY}/ca.crt"))?, FILE_BYTES)
        .map_err(disk)?
        .unwrap_or_default();
    let is_ours = |secret: &KubeSecret| {
        secret.files().next().is_some_and(|(_, pem)| pem.expose_secret().as_bytes() == own)
    };
    let secret = KubeSecret::decode(&bytes).filter(is_ours).ok_or_else(|| {
        StepError::new(
            "the new kubelet credential belongs to another cluster",
            "detach this node and attach it again",
        )
    })?;
    host.root
        .write(&rel_path(BOOTSTRAP)?, secret.kubeconfig()?.expose_secret().as_bytes(), 0o600)
        .map_err(disk)?;
    host.units.restart(HostUnit::Kubelet.name()).await.map(|()| true)
}

/// Removes what [`bootstrap`] left, once the kubelet has its certificate.
fn end_bootstrap(host: &Host) -> Result<(), StepError> {
    let disk = |e: std::io::Error| StepError::disk("the kubelet's credential", &e);
    if host.dir.mode(&rel_path(WANTED)?).map_err(disk)?.is_some() {
        for (dir, file) in [(&host.root, BOOTSTRAP), (&host.dir, SECRET), (&host.dir, WANTED)] {
            dir.remove(&rel_path(file)?).map_err(disk)?;
        }
    }
    Ok(())
}

/// Makes a new certificate if the kubelet's has ended. Returns whether it did.
///
/// # Errors
/// A file cannot be read or written.
pub(super) async fn renew_ended(host: &Host) -> Result<bool, StepError> {
    let folder = match host.root.sub(&rel_path(FOLDER)?) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(false),
        folder => folder.map_err(|e| StepError::disk(FOLDER, &e))?,
    };
    let now = clock::now();
    // Before it joined, a node has none.
    let Some(held) = current(&folder)?.as_deref().and_then(|pem| held(pem)) else { return Ok(false) };
    if held.ends > now {
        return end_bootstrap(host).map(|()| false);
    }
    if !crate::kubernetes::api::has(host, &format!("{AUTHORITY}/ca.key"))? {
        return bootstrap(host).await;
    }
    let pem = make(&host.root, (NODES, &held.user), now)?;
    select(&folder, &format!("kubelet-client-renewed-{}.pem", now.0), &pem)?;
    host.units.restart(HostUnit::Kubelet.name()).await.map(|()| true)
}

/// Gives the kubelet of the joining control plane node `node` its first certificate, unless it has a valid one.
///
/// # Errors
/// The cluster's authority cannot be used, or a file cannot be written.
pub(crate) fn issue_first(root: &Dir, node: &str) -> Result<(), StepError> {
    let (at, now) = (rel_path(FOLDER)?, clock::now());
    let folder = root.make_dirs(&at).and_then(|()| root.sub(&at));
    let folder = folder.map_err(|e| StepError::disk(format!("/{FOLDER}"), &e))?;
    if current(&folder)?.as_deref().and_then(|pem| held(pem)).is_some_and(|held| held.ends > now) {
        return Ok(());
    }
    let pem = make(root, (NODES, &format!("system:node:{node}")), now)?;
    select(&folder, "kubelet-client-first.pem", &pem)
}

/// Writes a certificate with its key to the file `name`, and points the kubelet's link at it.
fn select(folder: &Dir, name: &str, pem: &str) -> Result<(), StepError> {
    let disk = |e: std::io::Error| StepError::disk(format!("/{FOLDER}"), &e);
    folder.write(&rel_path(name)?, pem.as_bytes(), 0o600).map_err(disk)?;
    folder.point(&rel_path(CURRENT)?, name).map_err(disk)
}

/// The content of the file that the kubelet's link names.
fn current(folder: &Dir) -> Result<Option<Zeroizing<Vec<u8>>>, StepError> {
    let disk = |e: std::io::Error| StepError::disk(format!("/{FOLDER}/{CURRENT}"), &e);
    let Some(target) = folder.link(&rel_path(CURRENT)?).map_err(disk)? else { return Ok(None) };
    let name = target.rsplit('/').next().unwrap_or_default();
    Ok(folder.read(&rel_path(name)?, FILE_BYTES).map_err(disk)?.map(Zeroizing::new))
}

/// A certificate for this group and user, then its key, signed by the cluster's authority.
pub(super) fn make(
    root: &Dir,
    (group, user): (&str, &str),
    now: Millis,
) -> Result<Zeroizing<String>, StepError> {
    Authority::read(root)?.issue(Subject { group, user }, now, VALID_MS)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_new_certificate_is_for_the_same_node() {
        let (now, subject) = (Millis(1_800_000_000_000), Subject { group: NODES, user: "system:node:web-1" });
        let pem = Authority::for_test().issue(subject, now, VALID_MS).unwrap();
        let made = held(pem.as_bytes()).unwrap();
        assert_eq!((made.user.as_str(), made.ends), ("system:node:web-1", Millis(now.0 + VALID_MS)));
        assert!(pem.contains("PRIVATE KEY"), "the kubelet wants both in one file");
        assert!(held(b"").is_none());
    }
}
