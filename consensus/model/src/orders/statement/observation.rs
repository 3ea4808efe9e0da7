//! Observations that a node signs, because administrators or executors rely on them.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use sha2::{Digest as _, Sha256};

use super::{Report, SignedBytes, Statement as _};
use crate::basics::ids::{Digest, Millis, Name, NodeId, SiteId};
use crate::signing::dsse::Signer;

/// The hash of an observation. It is signed as a [`Report`] without a sequence number, so a signature does not prove
/// that the observation is recent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Observation(Digest);

impl Observation {
    /// The longest signature, in bytes of its text.
    pub const SIGNATURE_BYTES: usize = 512;

    /// The backups of a cluster that a node has: the time and the snapshot's digest of each.
    pub fn backups(cluster: &Name, backups: impl IntoIterator<Item = (Millis, Digest)>) -> Self {
        let mut hash = Sha256::new_with_prefix(format!("qb/backups/1\0{cluster}\0"));
        for (taken, snapshot) in backups {
            hash.update(taken.0.to_be_bytes());
            hash.update(snapshot.0);
        }
        Self(Digest(hash.finalize().into()))
    }

    /// The manifest of a bundle that a node has built from its own downloads.
    pub fn manifest(text: &str) -> Self {
        Self(Digest(Sha256::new_with_prefix("qb/built/1\0").chain_update(text).finalize().into()))
    }

    /// The node's own IP address, to which other members route the traffic for its pods.
    pub fn address(address: &str) -> Self {
        Self(Digest(Sha256::new_with_prefix("qb/address/1\0").chain_update(address).finalize().into()))
    }

    /// Signs it with a node's key, and returns the signed report as base64.
    pub fn sign(self, site: SiteId, key: &dyn Signer) -> String {
        let node = NodeId(key.public_key().0);
        let report = Report { v: 1, site, node, incarnation: 0, sequence: 0, body_hash: self.0 };
        STANDARD.encode(report.sign(key).to_bytes())
    }

    /// The node that signed it; none if the signature is invalid, or is for another observation or site.
    pub fn signer(self, site: SiteId, signature: &str) -> Option<NodeId> {
        let signed = SignedBytes::from_bytes(Report::PURPOSE, &STANDARD.decode(signature).ok()?, Report::MAX);
        let report = signed.ok()?.open::<Report>().ok()?.into_value();
        (report.site == site && report.body_hash == self.0).then_some(report.node)
    }
}
