//! The keys of a new node, made before `kubeadm init` or `join` runs.
//!
//! kubeadm makes up to 16 RSA keys one after the other, which takes a third of its time. Its own phases make the same
//! files side by side. Each leaves existing files alone, so they can be interrupted and repeated.

use std::time::Duration;

use futures::future::join_all;
use qb_drivers::RelPath;
use qb_drivers::host_step::{Kubeadm, KubeadmVerb};
use qb_drivers::kubeadm::etcd_member::node_name;
use secrecy::ExposeSecret as _;

use super::api::{has, minor};
use super::kubeadm::{KUBELET_PKI, has_joined};
use super::kubelet;
use crate::config::options::stored::read;
use crate::host::Host;
use crate::host::files::rel_path;
use crate::host::programs::Call;
use crate::machine::guard::kubelet_certificate;
use crate::security::tls::pki;
use crate::service::progress::StepError;

/// The first minor version of Kubernetes whose phases are known to be those below.
const FIRST_WITH_PHASES: u32 = 31;
/// The first one in which the kubelet of a joining control plane node talks to its own API server only.
const FIRST_WITH_LOCAL_KUBELET: u32 = 33;
/// Time limit of a phase.
const LIMIT: Duration = Duration::from_secs(600);

/// Phases of `init` that need no other.
const AUTHORITIES: &[&str] = &["certs/ca", "certs/etcd-ca", "certs/front-proxy-ca", "certs/sa"];
/// Phases of `init` that need the authorities.
const SIGNED: &[&str] = &[
    "certs/apiserver",
    "certs/apiserver-etcd-client",
    "certs/apiserver-kubelet-client",
    "certs/etcd-healthcheck-client",
    "certs/etcd-peer",
    "certs/etcd-server",
    "certs/front-proxy-client",
    "kubeconfig/admin",
    "kubeconfig/controller-manager",
    "kubeconfig/kubelet",
    "kubeconfig/scheduler",
    "kubeconfig/super-admin",
];
/// Phases of `join`, which has no smaller ones.
const JOINING: &[&str] = &["control-plane-prepare/certs", "control-plane-prepare/kubeconfig"];

/// Makes the keys for a run of kubeadm that makes a node, and returns the run that does the rest. Any other
/// run is returned as it is.
///
/// # Errors
/// A phase fails, a file cannot be written, or the cluster's authority cannot be used.
pub(super) async fn make(host: &Host, run: &Kubeadm) -> Result<Kubeadm, StepError> {
    let minor = minor(&run.version);
    let Some(config) = run.config.as_ref().filter(|_| minor >= FIRST_WITH_PHASES) else {
        return Ok(run.clone());
    };
    let (command, rounds) = match run.verb {
        KubeadmVerb::Init => ("init", vec![AUTHORITIES, SIGNED]),
        KubeadmVerb::JoinControlPlane => ("join", vec![JOINING]),
        KubeadmVerb::JoinWorker => ("join", Vec::new()),
        _ => return Ok(run.clone()),
    };
    host.status.set("making this node's keys and certificates");
    let name = read(&host.dir, config.as_str())?.and_then(|text| node_name(&text));
    // kubeadm reports a configuration that it cannot read.
    if let Some(name) = &name {
        make_serving_certificate(host, name)?;
    }
    for phases in &rounds {
        let all = Vec::from_iter(phases.iter().map(|phase| run_phase(host, command, phase, config)));
        // None is ended because another has failed: it may be between a key and its certificate.
        join_all(all).await.into_iter().collect::<Result<(), StepError>>()?;
    }
    if run.verb == KubeadmVerb::JoinControlPlane && minor >= FIRST_WITH_LOCAL_KUBELET && !has_joined(host)? {
        // Its requests for a certificate and then for its Node would fail until that server is up, and their pauses
        // double each time. `kubeadm init` signs the certificate of the first kubelet itself, too.
        kubelet_certificate::issue_first(&host.root, &name.ok_or_else(|| StepError::damaged(config))?)?;
    }
    // Those of `certs` check the files that they find. The others would make a key first, and then drop it.
    let done = rounds.concat().into_iter().filter(|phase| !phase.starts_with("certs/")).map(str::to_owned);
    Ok(Kubeadm { skip_phases: done.chain(run.skip_phases.iter().cloned()).collect(), ..run.clone() })
}

/// Makes the self-signed certificate with which a new kubelet serves. The kubelet would make two RSA keys for it before it
/// does anything else; this key is ECDSA, like that of the kubelet's client certificate.
fn make_serving_certificate(host: &Host, node: &str) -> Result<(), StepError> {
    let (key, certificate) = (format!("{KUBELET_PKI}/kubelet.key"), format!("{KUBELET_PKI}/kubelet.crt"));
    // Without its configuration no kubelet starts, so none finds one file without the other, or writes them too.
    if has(host, kubelet::CONFIG)? || (has(host, &key)? && has(host, &certificate)?) {
        return Ok(());
    }
    let pair = pki::self_signed_serving(node).map_err(|error| {
        StepError::new(format!("for the kubelet of {node}, {error}"), "the step is tried again")
    })?;
    let disk = |e: std::io::Error| StepError::disk(format!("/{KUBELET_PKI}"), &e);
    host.root.make_dirs(&rel_path(KUBELET_PKI)?).map_err(disk)?;
    // An old certificate must never lie beside the new key.
    host.root.remove(&rel_path(&certificate)?).map_err(disk)?;
    host.root.write(&rel_path(&key)?, pair.key.expose_secret().as_bytes(), 0o600).map_err(disk)?;
    host.root.write(&rel_path(&certificate)?, pair.certificate.as_bytes(), 0o644).map_err(disk)
}

async fn run_phase(host: &Host, command: &str, phase: &str, config: &RelPath) -> Result<(), StepError> {
    let words = format!("{command} phase {}", phase.replace('/', " "));
    let config = format!("--config={}", host.dir.path().join(config.as_str()).display());
    let call = Call::tree("kubeadm", words.split(' ').chain([config.as_str()])).limit(LIMIT);
    let remedy = "it is tried again; `qb node logs NODE qb-host-order` shows more";
    host.programs.run(call).await?.success(&format!("kubeadm {words}"), remedy).map(drop)
}
