//! Steps that open join secrets.

use qb_drivers::{RelPath, SecretFiles};
use qb_model::action::NodeRole;

use crate::host::clock;
use crate::kubernetes::kubeadm::END_MARKERS;
use crate::lifecycle::join::kube::KubeSecret;
use crate::lifecycle::join::{JoinSecret, write_offer};
use crate::lifecycle::stage::Context;
use crate::lifecycle::standin::Identity;
use crate::security::seal;
use crate::security::tls::files::write_pair;
use crate::security::tls::pki;
use crate::service::progress::StepError;

/// The kubelet's own files. They exist after it was let into the cluster.
const KUBELET: &str = "/etc/kubernetes/kubelet.conf";
const KUBELET_CERTIFICATE: &str = "/var/lib/kubelet/pki/kubelet-client-current.pem";

fn joined(context: &Context, identity: &RelPath) -> Result<bool, StepError> {
    let identity = Identity::read(&context.dir, identity).map_err(|e| StepError::disk(identity, &e))?;
    Ok(identity.is_some_and(|identity| identity.joined))
}

fn exists(context: &Context, at: &RelPath) -> Result<bool, StepError> {
    Ok(context.dir.mode(at).map_err(|e| StepError::disk(at, &e))?.is_some())
}

pub(super) fn has_credential(
    context: &Context,
    into: &RelPath,
    identity: &RelPath,
) -> Result<bool, StepError> {
    Ok(joined(context, identity)? || exists(context, into)?)
}

/// The offer is written first, so that a credential on disk always works.
pub(super) fn own_credential(context: &Context, offers: &RelPath, into: &RelPath) -> Result<(), StepError> {
    let bootstrap = write_offer(&context.dir, offers, context.order.node)?;
    bootstrap.write(&context.dir, into)
}

pub(super) fn is_open(context: &Context, parts: &SecretFiles) -> Result<bool, StepError> {
    if joined(context, &parts.identity)? {
        return Ok(true);
    }
    // If there is a secret, a credential on disk may be an older one that has expired. Only the one that was just
    // written counts.
    let from_supplies = match &context.supplies.join {
        Some(sealed) => context.inner.was_opened(sealed),
        None => true,
    };
    let mut files = vec![&parts.credential, &parts.authority];
    if let Some(serving) = &parts.serving {
        files.extend([&serving.key, &serving.certificate]);
    }
    for file in files {
        if !exists(context, file)? {
            return Ok(false);
        }
    }
    Ok(from_supplies)
}

/// Checks the purpose of the secret, opens it, and writes its parts, the credential last.
pub(super) fn open(context: &Context, parts: &SecretFiles) -> Result<(), StepError> {
    let sealed = context.supplies.join.as_ref().ok_or_else(|| {
        let first = context.order.members.iter().find(|m| m.node == context.order.first);
        let first = first.map_or_else(|| "the first control plane node".to_owned(), |m| m.host.to_string());
        StepError::new(
            format!("no join credentials from {first} yet"),
            format!("they are sent automatically while {first} answers"),
        )
    })?;
    check_purpose(context, sealed)?;
    let plain = seal::open(sealed, &context.inner.config.seal_secret)
        .map_err(|e| StepError::new(e.to_string(), "the step is tried again"))?;
    let secret = JoinSecret::decode(&plain).ok_or_else(|| {
        StepError::new("the join credentials cannot be read", "update the older of the two agents")
    })?;
    if !pki::is_authority(secret.authority().as_bytes()) {
        return Err(StepError::damaged("the certificate authority in the join credentials"));
    }
    let write = context.dir.write(&parts.authority, secret.authority().as_bytes(), 0o644);
    write.map_err(|e| StepError::disk(&parts.authority, &e))?;
    if let Some(files) = &parts.serving {
        let (key, certificate) = secret.serving().ok_or_else(|| {
            StepError::new(
                "the join credentials hold no serving certificate",
                "they were issued for a worker; the step is tried again",
            )
        })?;
        write_pair(&context.dir, files, key, certificate)?;
    }
    secret.bootstrap().write(&context.dir, &parts.credential)?;
    context.inner.record_opened(sealed);
    Ok(())
}

/// Whether the join secret of a Kubernetes cluster is open, or this node has joined already.
pub(super) fn is_kube_open(context: &Context, into: &RelPath) -> Result<bool, StepError> {
    let file = |path: &str| std::fs::metadata(path).is_ok_and(|meta| meta.len() > 0);
    // A control plane node needs the secret until its join has ended.
    let ended = context.order.role == NodeRole::Worker || {
        let mut any = false;
        for name in END_MARKERS {
            any |= exists(context, &name.parse().map_err(|e: qb_drivers::PathError| StepError::damaged(e))?)?;
        }
        any
    };
    if ended && file(KUBELET) && file(KUBELET_CERTIFICATE) {
        return Ok(true);
    }
    // If there is a secret, the one on disk may be older and close to its expiry.
    let from_supplies = context.supplies.join.as_ref().is_none_or(|sealed| context.inner.was_opened(sealed));
    Ok(from_supplies && exists(context, into)?)
}

/// Checks the purpose of the secret, opens it, and stores it for the helper, which copies its parts to their places.
pub(super) fn open_kube(context: &Context, into: &RelPath) -> Result<(), StepError> {
    let sealed = context.supplies.join.as_ref().ok_or_else(|| {
        StepError::new(
            "no join credentials from a control plane node yet",
            "they are sent automatically while one of them answers",
        )
    })?;
    check_purpose(context, sealed)?;
    let plain = seal::open(sealed, &context.inner.config.seal_secret)
        .map_err(|e| StepError::new(e.to_string(), "the step is tried again"))?;
    let secret = KubeSecret::decode(&plain).ok_or_else(|| {
        StepError::new("the join credentials cannot be read", "update the older of the two agents")
    })?;
    if secret.role() != context.order.role {
        return Err(StepError::new(
            "the join credentials were issued for another role",
            "the step is tried again",
        ));
    }
    if let Some((above, _)) = into.as_str().rsplit_once('/') {
        let above: RelPath = above.parse().map_err(|e: qb_drivers::PathError| StepError::damaged(e))?;
        context.dir.make_dirs(&above).map_err(|e| StepError::disk(&above, &e))?;
    }
    context.dir.write(into, &plain, 0o600).map_err(|e| StepError::disk(into, &e))?;
    context.inner.record_opened(sealed);
    Ok(())
}

/// Checks that the secret is for exactly this order, and from a control plane node of this cluster.
fn check_purpose(context: &Context, sealed: &seal::SealedSecret) -> Result<(), StepError> {
    let (is, order) = (&sealed.context, &context.order);
    let from_control_plane = order
        .members
        .iter()
        .any(|m| m.node == is.sender && m.role == NodeRole::ControlPlane && m.node != order.node);
    let right = is.site == order.site
        && is.epoch == crate::lifecycle::join::EPOCH
        && is.purpose.as_str() == crate::lifecycle::join::PURPOSE
        && is.cluster == order.cluster
        && is.generation == order.generation
        && is.recipient == order.node
        && from_control_plane;
    if !right {
        return Err(StepError::new(
            "the join credentials are for another order",
            "new ones are issued at the next attempt",
        ));
    }
    if is.expires_ms <= clock::now() {
        return Err(StepError::new(
            "the join credentials have expired (15 min)",
            "new ones are issued at the next attempt; compare the clocks of both nodes",
        ));
    }
    Ok(())
}
