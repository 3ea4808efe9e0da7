//! Client certificates for people who have signed a grant. The agent's claims are not trusted: the trust log
//! is replayed from the charter, and must contain the newest one that this node has accepted.

use std::io;
use std::path::Path;
use std::time::Duration;

use qb_drivers::access::{Identity, is_granted_to};
use qb_model::assignment::AssignmentError;
use qb_model::document::GrantTarget;
use qb_model::grant::{GrantContext, GrantError, Granted, judge_grant};
use qb_model::ids::{Digest, Millis, Name};
use qb_model::limits::CERTIFICATE_MS;
use qb_model::sso::Person;
use qb_model::trust::{TrustEntry, TrustState};
use rcgen::{
    CertificateParams, CertificateSigningRequestParams, ExtendedKeyUsagePurpose, Issuer, KeyUsagePurpose,
    SerialNumber,
};
use rustls::pki_types::CertificateSigningRequestDer;
use secrecy::{ExposeSecret as _, SecretString};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::CitedIntent;
use super::subject::with_subject;
use crate::host::clock;
use crate::host::cluster_dir::{HOST_RECORD, cluster_dir};
use crate::host::dir::Dir;
use crate::security::tls::files::{read_certificate, read_key};
use crate::security::tls::pki::{self, PkiError};
use crate::service::exec::{Exec, OrderError};

/// Directory of kubeadm's certificate authority.
const KUBERNETES_PKI: &str = "/etc/kubernetes/pki";
/// How far back a certificate begins, since clocks of a site may differ. It is valid for an hour in all.
const EARLIER_MS: u64 = 5 * 60_000;
/// Bytes of a certificate request: that of an RSA key of 4096 bits.
const REQUEST_BYTES: usize = 4 * 1024;

/// Proof of who the site's administrators are.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustGrounds {
    /// The charter's envelope.
    pub charter: Vec<u8>,
    /// The trust log.
    pub trust_log: Vec<TrustEntry>,
}

/// A request for a client certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CredentialRequest {
    /// The cluster.
    pub cluster: Name,
    /// The envelope of the signed grant.
    pub grant: Vec<u8>,
    /// The certificate signing request that the grant names, DER.
    pub request: Vec<u8>,
    /// Proof of who the administrators are.
    pub grounds: TrustGrounds,
    /// For a person without a role at the site: the intent that grants one of their groups a role in the cluster.
    #[serde(default)]
    pub role_grant: Option<CitedIntent>,
}

/// A signed client certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Credential {
    /// The certificate, PEM.
    pub certificate: String,
    /// The cluster's authority, PEM.
    pub authority: String,
    /// When it expires.
    pub expires: Millis,
}

/// Why access to a cluster was refused.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// The site is unknown, or the trust log is not valid.
    #[error(transparent)]
    Order(#[from] OrderError),
    /// The grant is not valid.
    #[error(transparent)]
    Grant(#[from] GrantError),
    /// A person has no role at the site, and none of their groups has a grant in the cluster.
    #[error(
        "none of your groups has a role in cluster {0}: ask an owner to run qb cluster grant {0} --group NAME"
    )]
    NotGranted(Name),
    /// This machine does not have the cluster's authority.
    #[error(
        "the certificate authority of {0} is not on this machine: use a control plane node, see qb cluster show {0}"
    )]
    NotHere(Name),
    /// The certificate signing request is not valid, or not the one that the grant names.
    #[error("the certificate request is refused: {0}; make a new key and sign a new grant for it")]
    Request(String),
    /// An intent is not valid, or has nothing to do with the request.
    #[error("the intent is refused: {0}; nothing was changed: qb audit verify")]
    Intent(String),
    /// Signing failed.
    #[error(transparent)]
    Pki(#[from] PkiError),
    /// A file cannot be read.
    #[error("cannot read the cluster's certificate authority: {0}; check the disk of this machine")]
    Io(#[from] io::Error),
    /// A file in the cluster's directory is damaged.
    #[error("{0}")]
    Damaged(String),
}

impl From<AssignmentError> for AccessError {
    fn from(error: AssignmentError) -> Self {
        Self::Order(error.into())
    }
}

impl Exec {
    /// Signs a client certificate for the administrator that a grant names. Only machines with the cluster's authority
    /// can do that.
    ///
    /// # Errors
    /// The trust log, the grant or the request is not valid, or the authority is not on this machine.
    pub async fn certify(&self, request: CredentialRequest) -> Result<Credential, AccessError> {
        let exec = self.clone();
        // Replaying a long trust log takes long, and would block other tasks.
        let done = tokio::task::spawn_blocking(move || exec.certify_now(&request)).await;
        done.unwrap_or_else(|error| Err(AccessError::Damaged(format!("the executor stopped: {error}"))))
    }

    fn certify_now(&self, request: &CredentialRequest) -> Result<Credential, AccessError> {
        let trust = self.admins(&request.grounds)?;
        let at = cluster_dir(&request.cluster).map_err(|e| AccessError::Damaged(e.to_string()))?;
        let exists = self.0.root.has_dir(&at);
        let (cluster, now) = (&request.cluster, clock::now());
        let ctx = GrantContext { site: trust.site(), trust: &trust, cluster, exists, now };
        let granted = judge_grant(&ctx, &request.grant)?;
        fits(&granted, &request.request)?;
        if let Some(person) = granted.person().filter(|person| person.role.is_none()) {
            self.check_role_grant(&trust, request, person)?;
        }
        let authority = Authority::find(&self.0.root.sub(&at)?, Path::new(KUBERNETES_PKI))?;
        let authority = authority.ok_or_else(|| AccessError::NotHere(cluster.clone()))?;
        // The last check: a request that fails does not use up its grant.
        self.0.used_grants.lock().take(&granted, now)?;
        authority.certify(&granted, &request.request, now)
    }

    /// Checks that the request cites a grant in force for one of the person's groups.
    fn check_role_grant(
        &self,
        trust: &TrustState,
        request: &CredentialRequest,
        person: &Person,
    ) -> Result<(), AccessError> {
        let cited =
            request.role_grant.as_ref().map(|intent| self.verify_grant(trust, &request.cluster, intent));
        match cited.transpose()?.flatten() {
            Some(grant) if is_granted_to(&grant, &person.groups) => Ok(()),
            _ => Err(AccessError::NotGranted(request.cluster.clone())),
        }
    }

    /// Replays the trust log. It must contain the newest one that this node has accepted.
    pub(crate) fn admins(&self, grounds: &TrustGrounds) -> Result<TrustState, AccessError> {
        Ok(self.accept_trust_log(&mut self.0.floor(), &grounds.charter, &grounds.trust_log)?)
    }
}

/// Checks that this is the request that the grant names.
fn fits(granted: &Granted, request: &[u8]) -> Result<(), AccessError> {
    if request.len() > REQUEST_BYTES {
        return Err(AccessError::Request(format!("it has {} bytes", request.len())));
    }
    match granted.target() {
        GrantTarget::Certificate(digest) if digest == Digest(Sha256::digest(request).into()) => Ok(()),
        GrantTarget::Certificate(_) => Err(AccessError::Request("the grant names another one".to_owned())),
        _ => Err(GrantError::Target.into()),
    }
}

/// The authority of a cluster.
struct Authority {
    key: SecretString,
    certificate: String,
}

impl Authority {
    /// Reads the authority from the cluster's own directory, or from kubeadm's directory if this is the machine's
    /// Kubernetes cluster.
    fn find(cluster: &Dir, kubernetes: &Path) -> Result<Option<Self>, AccessError> {
        if let Some(own) = Self::read(cluster, "pki/")? {
            return Ok(Some(own));
        }
        let path =
            HOST_RECORD.parse().map_err(|e: qb_drivers::PathError| AccessError::Damaged(e.to_string()))?;
        if cluster.mode(&path)?.is_none() && !crate::lifecycle::adoption::is_adopted(cluster) {
            return Ok(None);
        }
        match Dir::open(kubernetes) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            dir => Self::read(&dir?, ""),
        }
    }

    fn read(dir: &Dir, below: &str) -> Result<Option<Self>, AccessError> {
        let path = |name: &str| {
            let path = format!("{below}{name}").parse();
            path.map_err(|e: qb_drivers::PathError| AccessError::Damaged(e.to_string()))
        };
        let damaged = |e: crate::service::progress::StepError| {
            AccessError::Damaged(format!("{}; {}", e.text, e.remedy))
        };
        let key = read_key(dir, &path("ca.key")?).map_err(damaged)?;
        let certificate = read_certificate(dir, &path("ca.crt")?).map_err(damaged)?;
        let (Some(key), Some(certificate)) = (key, certificate) else { return Ok(None) };
        // A power cut leaves empty files.
        if key.expose_secret().is_empty() || certificate.is_empty() {
            return Ok(None);
        }
        let certificate = String::from_utf8(certificate).map_err(|_| PkiError::Damaged("the authority"))?;
        Ok(Some(Self { key, certificate }))
    }

    /// Signs the key of the request. Everything else in the request is ignored: name, groups, usage and validity are
    /// set here. A certificate ends with its login at the latest.
    fn certify(&self, granted: &Granted, request: &[u8], now: Millis) -> Result<Credential, AccessError> {
        let request = CertificateSigningRequestParams::from_der(&CertificateSigningRequestDer::from(request))
            .map_err(|e| AccessError::Request(e.to_string()))?;
        if !pki::is_authority(self.certificate.as_bytes()) {
            return Err(PkiError::Damaged("the authority's certificate").into());
        }
        let key = pki::signing_key(self.key.expose_secret())?;
        let issuer = Issuer::from_ca_cert_pem(&self.certificate, key).map_err(PkiError::from)?;
        let longest = now.plus(CERTIFICATE_MS - EARLIER_MS);
        let (identity, expires) = match granted.person() {
            Some(person) => (Identity::of_person(person), longest.min(person.expires)),
            None => (Identity::of_admin(granted.admin(), granted.role()), longest),
        };
        let mut params = params()?;
        let epoch = rcgen::date_time_ymd(1970, 1, 1);
        params.not_before = epoch + Duration::from_millis(now.0.saturating_sub(EARLIER_MS));
        params.not_after = epoch + Duration::from_millis(expires.0);
        let signed = params.signed_by(&request.public_key, &issuer).map_err(PkiError::from)?;
        let certificate = with_subject(signed.der(), &identity, issuer.key())?;
        Ok(Credential { certificate, authority: self.certificate.clone(), expires })
    }
}

/// Everything of a client certificate but its subject and its validity.
fn params() -> Result<CertificateParams, AccessError> {
    let mut params = CertificateParams::new(Vec::new()).map_err(PkiError::from)?;
    let mut serial = [0; 16];
    getrandom::fill(&mut serial).map_err(io::Error::other)?;
    // The serial number must be positive, and always has 16 bytes.
    serial[0] = serial[0] & 0x7f | 0x40;
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params.use_authority_key_identifier_extension = true;
    Ok(params)
}

#[cfg(test)]
#[path = "credentials_tests.rs"]
pub(crate) mod tests;
