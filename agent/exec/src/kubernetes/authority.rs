//! Client certificates that a control plane node signs with the cluster's certificate authority.

use std::time::Duration;

use qb_model::ids::Millis;
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair, KeyUsagePurpose};
use secrecy::ExposeSecret as _;
use zeroize::Zeroizing;

use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::security::tls::files::{read_certificate, read_key};
use crate::security::tls::pki::{self, PkiError};
use crate::service::progress::StepError;

/// The folder of the authority's files, below `/`.
pub(crate) const FOLDER: &str = "etc/kubernetes/pki";
/// How far back a certificate's validity begins, in milliseconds, since clocks differ.
const EARLIER_MS: u64 = 5 * 60_000;

/// Whom a client certificate names.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Subject<'a> {
    /// The group in Kubernetes.
    pub(crate) group: &'a str,
    /// The user in Kubernetes.
    pub(crate) user: &'a str,
}

/// The cluster's certificate authority. Only control plane nodes have its key.
pub(crate) struct Authority {
    /// Its certificate, PEM.
    pub(crate) certificate: String,
    key: KeyPair,
}

impl Authority {
    /// Reads it from below `root`.
    ///
    /// # Errors
    /// A file is missing or damaged.
    pub(crate) fn read(root: &Dir) -> Result<Self, StepError> {
        Self::read_in(root, FOLDER)
    }

    /// The same for the authority in another folder, such as etcd's.
    pub(crate) fn read_in(root: &Dir, folder: &str) -> Result<Self, StepError> {
        let unusable = |why: &dyn std::fmt::Display| {
            StepError::new(
                format!("the cluster's certificate authority in /{folder} cannot be used: {why}"),
                "detach this node from its cluster, and attach it again",
            )
        };
        let folder = root.sub(&rel_path(folder)?).map_err(|e| unusable(&e))?;
        let key = read_key(&folder, &rel_path("ca.key")?)?.ok_or_else(|| unusable(&"ca.key is missing"))?;
        let certificate = read_certificate(&folder, &rel_path("ca.crt")?)?;
        let certificate = certificate.ok_or_else(|| unusable(&"ca.crt is missing"))?;
        Ok(Self {
            certificate: String::from_utf8_lossy(&certificate).into_owned(),
            key: pki::signing_key(key.expose_secret()).map_err(|e| unusable(&e))?,
        })
    }

    /// Makes a key and its certificate, which is valid for `valid_ms` after `now`. Returns both as PEM, the
    /// certificate first.
    ///
    /// # Errors
    /// The authority's certificate is damaged.
    pub(crate) fn issue(
        &self,
        subject: Subject<'_>,
        now: Millis,
        valid_ms: u64,
    ) -> Result<Zeroizing<String>, StepError> {
        let sign = || -> Result<String, PkiError> {
            let issuer = Issuer::from_ca_cert_pem(&self.certificate, &self.key)?;
            let mut params = CertificateParams::new(Vec::new())?;
            params.distinguished_name.push(DnType::OrganizationName, subject.group);
            params.distinguished_name.push(DnType::CommonName, subject.user);
            params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
            let epoch = rcgen::date_time_ymd(1970, 1, 1);
            params.not_before = epoch + Duration::from_millis(now.0.saturating_sub(EARLIER_MS));
            params.not_after = epoch + Duration::from_millis(now.0 + valid_ms);
            let own = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
            Ok(params.signed_by(&own, &issuer)?.pem() + &Zeroizing::new(own.serialize_pem()))
        };
        sign().map(Zeroizing::new).map_err(|e| {
            StepError::new(
                format!("cannot make a certificate for {}: {e}", subject.user),
                "detach this node from its cluster, and attach it again",
            )
        })
    }

    /// Signs a certificate for somebody else's key, and returns it as PEM.
    ///
    /// # Errors
    /// The authority's certificate is damaged.
    pub(crate) fn sign(
        &self,
        params: &CertificateParams,
        key: &impl rcgen::PublicKeyData,
    ) -> Result<String, PkiError> {
        Ok(params.signed_by(key, &Issuer::from_ca_cert_pem(&self.certificate, &self.key)?)?.pem())
    }

    /// A new authority.
    #[cfg(test)]
    #[allow(clippy::unwrap_used)]
    pub(crate) fn for_test() -> Self {
        let key = pki::new_key().unwrap();
        let certificate = pki::authority("kubernetes", &key).unwrap();
        Self { certificate, key: pki::signing_key(key.expose_secret()).unwrap() }
    }
}
