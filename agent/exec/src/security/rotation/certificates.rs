//! Signs and checks the certificates of a rotation. New keys are ECDSA P-256, like those that kubelets make.

use std::time::Duration;

use qb_model::ids::Millis;
use qb_model::limits::DAY_MS;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, PublicKeyData as _, SigningKey as _, SubjectPublicKeyInfo,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use x509_parser::extensions::ParsedExtension;
use x509_parser::prelude::{FromDer as _, X509Certificate};
use zeroize::Zeroizing;

use crate::kubernetes::authority::Authority;
use crate::lifecycle::join::kube::serial;
use crate::security::certificates::serving;
use crate::security::tls::pki::{self, PkiError};
use crate::service::progress::StepError;

/// The remedy for a step of a rotation that has failed.
pub(super) const AGAIN: &str = "it is tried again";

/// How far back a certificate's validity begins, since clocks differ, and for how long it is valid, as with kubeadm.
const VALID_MS: (u64, u64) = (5 * 60_000, 365 * DAY_MS);
const DAMAGED: PkiError = PkiError::Damaged("a certificate");

/// A certificate or a request for one, and its key, both PEM.
pub(super) type WithKey = (String, Zeroizing<String>);

fn failed(error: impl std::fmt::Display) -> StepError {
    StepError::new(format!("cannot make a new certificate: {error}"), AGAIN)
}

/// Reads from the first certificate in a PEM file.
fn with_first<T>(pem: &str, read: impl FnOnce(&X509Certificate<'_>) -> Option<T>) -> Option<T> {
    let der = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
    read(&X509Certificate::from_der(&der).ok()?.1)
}

/// The subject and the names of a certificate, for another one.
fn like(pem: &str) -> Result<CertificateParams, PkiError> {
    let subject = with_first(pem, |old| {
        let organizations = old.subject().iter_organization().map(|part| (DnType::OrganizationName, part));
        let all =
            organizations.chain(old.subject().iter_common_name().map(|part| (DnType::CommonName, part)));
        let mut subject = DistinguishedName::new();
        for (kind, part) in all {
            // Chains are built by comparing bytes, and Go chooses the encoding in this way.
            let text = part.as_str().ok()?;
            subject.push(kind, text.try_into().map_or_else(|_| text.into(), DnValue::PrintableString));
        }
        Some(subject)
    });
    let mut params = CertificateParams::new(serving::names(pem).unwrap_or_default())?;
    params.distinguished_name = subject.ok_or(DAMAGED)?;
    Ok(params)
}

fn to_sign(pem: &str) -> Result<CertificateParams, PkiError> {
    let mut params = like(pem)?;
    params.serial_number =
        Some(serial().map_err(|_| PkiError::Damaged("the system's random number generator"))?);
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

/// A certificate like `old` with a new key, signed by `authority` (certificate and key).
pub(super) fn reissue(old: &str, authority: (&str, &str), now: Millis) -> Result<WithKey, StepError> {
    let make = || -> Result<WithKey, PkiError> {
        let mut params = to_sign(old)?;
        let usages = with_first(old, |old| {
            let usage = old.extended_key_usage().ok()??.value;
            let (server, client) = (ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth);
            Some([usage.server_auth.then_some(server), usage.client_auth.then_some(client)])
        });
        params.extended_key_usages = usages.into_iter().flatten().flatten().collect();
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.is_ca = IsCa::ExplicitNoCa;
        let epoch = rcgen::date_time_ymd(1970, 1, 1);
        params.not_before = epoch + Duration::from_millis(now.0.saturating_sub(VALID_MS.0));
        params.not_after = epoch + Duration::from_millis(now.0 + VALID_MS.1);
        let (issuer, key) = (
            Issuer::from_ca_cert_pem(authority.0, pki::signing_key(authority.1)?)?,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        );
        Ok((params.signed_by(&key, &issuer)?.pem(), Zeroizing::new(key.serialize_pem())))
    };
    make().map_err(failed)
}

/// A request for a certificate like `old`, with a new key.
pub(super) fn request(old: &str) -> Result<WithKey, StepError> {
    let make = || -> Result<WithKey, PkiError> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        Ok((like(old)?.serialize_request(&key)?.pem()?, Zeroizing::new(key.serialize_pem())))
    };
    make().map_err(failed)
}

/// The certificate of the authority `new` once more, signed by `old`.
pub(super) fn bridge(new: &str, old: &Authority) -> Result<String, StepError> {
    let make = || -> Result<String, PkiError> {
        let mut params = to_sign(new)?;
        let key = with_first(new, |new| {
            for extension in new.extensions() {
                if let ParsedExtension::SubjectKeyIdentifier(id) = extension.parsed_extension() {
                    params.key_identifier_method = KeyIdMethod::PreSpecified(id.0.to_vec());
                }
            }
            params.not_before = new.validity().not_before.to_datetime();
            params.not_after = new.validity().not_after.to_datetime();
            SubjectPublicKeyInfo::from_der(new.public_key().raw).ok()
        });
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyCertSign];
        old.sign(&params, &key.ok_or(DAMAGED)?)
    };
    make().map_err(failed)
}

/// Signs a message with a key in PEM.
pub(super) fn sign(key: &str, message: &[u8]) -> Result<Vec<u8>, StepError> {
    pki::signing_key(key).map_err(failed)?.sign(message).map_err(failed)
}

/// The public key of the first certificate in a PEM file, for [`verifies`].
pub(super) fn public_key(certificate: &str) -> Option<Vec<u8>> {
    with_first(certificate, |one| Some(one.public_key().subject_public_key.data.to_vec()))
}

/// The same of a private key.
pub(super) fn public_half(key: &str) -> Result<Vec<u8>, StepError> {
    Ok(pki::signing_key(key).map_err(failed)?.der_bytes().to_vec())
}

/// Whether the owner of a public key signed a message.
pub(crate) fn verifies(key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let all = pki::provider().signature_verification_algorithms.all;
    all.iter().any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}

/// Whether the first certificate in `authority` signed the first one in `pem`.
pub(super) fn is_signed_by(pem: &str, authority: &str) -> bool {
    let check = |one: &X509Certificate<'_>| {
        Some(verifies(&public_key(authority)?, one.tbs_certificate.as_ref(), &one.signature_value.data))
    };
    with_first(pem, check) == Some(true)
}
