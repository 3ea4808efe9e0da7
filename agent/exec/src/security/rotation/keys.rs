//! The new keys of a cluster, and the form in which they travel between executors.
//!
//! They are sealed to the recipient, so a thief of the old keys cannot read them. They are also signed with the old
//! authority's key, which no agent has, so an agent cannot give its executor keys of its own.

use std::net::SocketAddr;
use std::time::Duration;

use qb_model::ids::Digest;
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use super::certificates::{self, AGAIN};
use crate::config::options::stored::required;
use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::programs::Call;
use crate::kubernetes::authority::{Authority, FOLDER as PKI};
use crate::kubernetes::control_plane::running_version;
use crate::lifecycle::join::kube::FILES;
use crate::service::progress::StepError;

/// Where kubeadm makes them, in the cluster's directory.
const SCRATCH: &str = "rotation-new";
/// Time limit of making a dozen RSA keys.
const LIMIT: Duration = Duration::from_secs(120);

/// The new keys. They cannot be printed, and are erased when dropped.
#[derive(Clone, Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub(super) struct Keys {
    /// The contents of [`FILES`]; for a worker, only the first.
    pub(super) files: Vec<String>,
    /// The new authority's certificate, signed by the old one. API servers send it along, so that clients which know only
    /// the old authority still accept them. Empty for a worker.
    pub(super) bridge: String,
}

/// What is signed: it begins like no certificate, and names the rotation.
fn message(intent: &Digest, keys: &[u8]) -> Zeroizing<Vec<u8>> {
    Zeroizing::new([b"qb/rotation/1\n".as_slice(), intent.0.as_slice(), keys].concat())
}

impl Keys {
    /// Has kubeadm make them, so that they are like those of a new cluster. `server` is this node's API server.
    pub(super) async fn make(host: &Host, server: &str) -> Result<Self, StepError> {
        let (scratch, disk) = (rel_path(SCRATCH)?, |e| StepError::disk(SCRATCH, &e));
        let server: SocketAddr = server.parse().map_err(|_| StepError::damaged(server))?;
        host.dir.remove_tree(&scratch).and_then(|()| host.dir.make_dirs(&scratch)).map_err(disk)?;
        // Without an address kubeadm wants a default route, and without a version it asks the internet.
        let flags = [
            format!("--cert-dir={}", host.dir.path().join(SCRATCH).display()),
            format!("--apiserver-advertise-address={}", server.ip()),
            format!("--kubernetes-version=v{}", running_version(&host.root)?),
        ];
        let words = ["init", "phase", "certs", "all"].map(str::to_owned).into_iter().chain(flags);
        host.programs
            .run(Call::tree("kubeadm", words).limit(LIMIT))
            .await?
            .success("kubeadm init phase certs", AGAIN)?;
        let mut keys = Self { files: Vec::new(), bridge: String::new() };
        for file in FILES {
            keys.files.push(required(&host.dir, &format!("{SCRATCH}/{}", file.path))?.to_string());
        }
        host.dir.remove_tree(&scratch).map_err(disk)?;
        keys.bridge = certificates::bridge(keys.authority(), &Authority::read(&host.root)?)?;
        Ok(keys)
    }

    /// The certificate of the cluster's new authority.
    pub(super) fn authority(&self) -> &str {
        self.files.first().map_or("", String::as_str)
    }

    /// Whether they are those of a control plane node.
    pub(super) fn are_all(&self) -> bool {
        self.files.len() == FILES.len()
    }

    /// A file by its path below `/etc/kubernetes/pki`; none if a worker lacks it.
    pub(super) fn file(&self, path: &str) -> Option<&str> {
        FILES.iter().zip(&self.files).find(|(file, _)| file.path == path).map(|(_, text)| text.as_str())
    }

    /// The bytes to seal: all keys or only the certificate, signed by the authority below `root`.
    pub(super) fn signed(
        &self,
        root: &Dir,
        intent: &Digest,
        with_all: bool,
    ) -> Result<Zeroizing<Vec<u8>>, StepError> {
        let public = Self { files: vec![self.authority().to_owned()], bridge: String::new() };
        let damaged = |_| StepError::damaged("the new keys");
        let keys = Zeroizing::new(postcard::to_vec(if with_all { self } else { &public }).map_err(damaged)?);
        let signature =
            certificates::sign(&required(root, &format!("{PKI}/ca.key"))?, &message(intent, &keys))?;
        postcard::to_vec(&(keys.as_slice(), signature)).map(Zeroizing::new).map_err(damaged)
    }

    /// Reads what [`Self::signed`] returned.
    ///
    /// # Errors
    /// It is damaged, or was not signed for this intent by the authority below `root`.
    pub(super) fn verify(bytes: &[u8], root: &Dir, intent: &Digest) -> Result<Self, StepError> {
        let authority = required(root, &format!("{PKI}/ca.crt"))?;
        let read = || {
            let (keys, signature): (&[u8], &[u8]) = postcard::from_bytes(bytes).ok()?;
            let key = certificates::public_key(&authority)?;
            certificates::verifies(&key, &message(intent, keys), signature)
                .then(|| postcard::from_bytes(keys).ok())?
        };
        read().ok_or_else(|| {
            StepError::new("the new keys are not signed by the cluster's present authority", AGAIN)
        })
    }
}
