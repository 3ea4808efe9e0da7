//! An executor's signature of its member's address.
//!
//! The key is that of the kubelet's client certificate. No agent can read it, and every member already has the authority
//! that verifies it, also in a cluster that an older release made. The certificate has the member's name, which cannot change
//! while the node is in a cluster.

use qb_model::assignment::Member;
use qb_model::assignment::history::Owner;
use qb_model::ids::Name;
use qb_model::trust::TrustState;
use rustls::SignatureScheme::{ECDSA_NISTP256_SHA256, ECDSA_NISTP384_SHA384, RSA_PKCS1_SHA256};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde::{Deserialize, Serialize};
use x509_parser::prelude::{FromDer as _, X509Certificate};
use zeroize::Zeroizing;

use super::read_record;
use crate::kubernetes::api::AUTHORITY;
use crate::kubernetes::kubelet::CERTIFICATE;
use crate::security::rotation::certificates::verifies;
use crate::security::tls::pki;
use crate::service::exec::Exec;

/// Proves that the member in a slot has an address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressProof {
    /// Rises with each change of the member's address.
    counter: u64,
    /// The kubelet's client certificate, DER.
    certificate: Vec<u8>,
    signature: Vec<u8>,
}

/// What is signed. It begins like no handshake and no certificate request.
fn message(slot: u16, address: &str, counter: u64) -> Vec<u8> {
    format!("qb/address/1\n{slot}\n{counter}\n{address}").into_bytes()
}

impl AddressProof {
    /// None if `pem` lacks a certificate or a usable key.
    fn sign(pem: &[u8], slot: u16, address: &str, counter: u64) -> Option<Self> {
        let key =
            pki::provider().key_provider.load_private_key(PrivateKeyDer::from_pem_slice(pem).ok()?).ok()?;
        let signer = key.choose_scheme(&[ECDSA_NISTP256_SHA256, ECDSA_NISTP384_SHA384, RSA_PKCS1_SHA256])?;
        let signature = signer.sign(&message(slot, address, counter)).ok()?;
        Some(Self { counter, certificate: CertificateDer::from_pem_slice(pem).ok()?.to_vec(), signature })
    }

    /// Whether the kubelet of `host` signed it, with a certificate from one of the `authorities` (PEM). An expired certificate
    /// counts: a machine that was stored for months can renew it only after the cluster runs again.
    fn is_valid(&self, authorities: &[u8], host: &str, slot: u16, address: &str) -> bool {
        let Ok((_, node)) = X509Certificate::from_der(&self.certificate) else { return false };
        let has_signed = |signer: &X509Certificate<'_>, bytes: &[u8], signature: &[u8]| {
            verifies(&signer.public_key().subject_public_key.data, bytes, signature)
        };
        let is_issued = CertificateDer::pem_slice_iter(authorities).flatten().any(|der| {
            X509Certificate::from_der(&der).is_ok_and(|(_, authority)| {
                has_signed(&authority, node.tbs_certificate.as_ref(), &node.signature_value.data)
            })
        });
        let user = node.subject().iter_common_name().next().and_then(|name| name.as_str().ok());
        is_issued
            && user.and_then(|user| user.strip_prefix("system:node:")) == Some(host)
            && has_signed(&node, &message(slot, address, self.counter), &self.signature)
    }
}

impl Exec {
    /// Signs the address that this member uses.
    ///
    /// # Errors
    /// The node has not joined the cluster yet, or its files are unreadable.
    pub(crate) fn sign_address(&self, cluster: &Name) -> Result<AddressProof, String> {
        let (dir, members) =
            self.0.pod_members(cluster).ok_or("this machine is not a member of that cluster")?;
        let record = read_record(&dir).map_err(|error| error.text)?;
        let own = record.own.ok_or("the executor has not recorded its address yet")?;
        let pem = std::fs::read(CERTIFICATE).map_err(|e| format!("cannot read {CERTIFICATE}: {e}"))?;
        AddressProof::sign(&Zeroizing::new(pem), members.own.slot, &own.address.to_string(), record.counter)
            .ok_or_else(|| format!("{CERTIFICATE} is damaged"))
    }

    /// Verifies and records the address of another member.
    ///
    /// # Errors
    /// The proof is not for this address and slot, not from that member's kubelet, or outdated.
    pub(crate) fn accept_address(
        &self,
        trust: &TrustState,
        cluster: &Name,
        member: &Member,
        proof: &AddressProof,
    ) -> Result<(), String> {
        let authorities =
            std::fs::read(format!("/{AUTHORITY}")).map_err(|e| format!("cannot read /{AUTHORITY}: {e}"))?;
        if !proof.is_valid(&authorities, member.host.as_str(), member.slot, &member.address) {
            return Err(format!(
                "the executor of {} has not signed the address {}",
                member.host, member.address
            ));
        }
        self.0.with_history(Owner::Cluster(cluster), trust, |history| {
            history.change_address(member.slot, proof.counter, &member.address)
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use qb_model::ids::Millis;

    use super::*;
    use crate::kubernetes::authority::{Authority, Subject};

    #[test]
    fn a_proof_holds_only_for_what_the_member_itself_signed() {
        let (own, other) = (Authority::for_test(), Authority::for_test());
        let by = |user| {
            let expired = own.issue(Subject { group: "system:nodes", user }, Millis(1 << 40), 1_000).unwrap();
            AddressProof::sign(expired.as_bytes(), 1, "10.0.0.1", 7).unwrap()
        };
        let (proof, both) =
            (by("system:node:h1"), [other.certificate.as_bytes(), own.certificate.as_bytes()].concat());
        assert!(proof.is_valid(&both, "h1", 1, "10.0.0.1"));
        assert!(!proof.is_valid(&both, "h1", 2, "10.0.0.1") && !proof.is_valid(&both, "h1", 1, "10.0.0.2"));
        assert!(!proof.is_valid(other.certificate.as_bytes(), "h1", 1, "10.0.0.1"));
        assert!(!by("system:node:h2").is_valid(&both, "h1", 1, "10.0.0.1"));
        assert!(!by("h1").is_valid(&both, "h1", 1, "10.0.0.1"));
        assert!(!by("alice").is_valid(&both, "h1", 1, "10.0.0.1"));
        assert!(!AddressProof { counter: 8, ..proof }.is_valid(&both, "h1", 1, "10.0.0.1"));
    }
}
