//! The join secret of a Kubernetes cluster: a client certificate for a quarter of an hour, signed by the cluster's
//! authority, and for control plane nodes the files of the cluster's identity. There is no bootstrap token.

use std::io;
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_drivers::options::inherited::{self, Inherited};
use qb_model::action::NodeRole;
use rcgen::{
    CertificateParams, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair, KeyUsagePurpose, SerialNumber,
};
use secrecy::SecretString;
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use super::{JOIN_LIFE_MS, MintError, Recipient};
use crate::host::clock;
use crate::host::dir::Dir;
use crate::security::tls::pki;
use crate::security::tls::pki::PkiError;
use crate::service::progress::StepError;

/// Directory of the identity of this machine's Kubernetes cluster.
pub(crate) const PKI: &str = "/etc/kubernetes/pki";
/// The group that may request a kubelet's certificate. kubeadm gives it the rights for joining.
const GROUP: &str = "system:bootstrappers:kubeadm:default-node-token";
const USER: &str = "system:bootstrap:";
/// The API server, through every node's own balancer.
const SERVER: &str = "https://127.0.0.1:6444";
/// How far back the certificate begins, since clocks of a site may differ.
const EARLIER: Duration = Duration::from_secs(5 * 60);
/// Bytes of a key or a certificate.
const PEM_BYTES: u64 = 16 * 1024;

/// A file of the cluster's identity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct IdentityFile {
    /// Path below `/etc/kubernetes/pki`.
    pub(crate) path: &'static str,
    /// Permission bits.
    pub(crate) mode: u32,
}

const fn file(path: &'static str, mode: u32) -> IdentityFile {
    IdentityFile { path, mode }
}

/// The key for service accounts, whose file also holds the keys for Secrets.
pub(crate) const SA_KEY: &str = "sa.key";
/// The API server's file of [`Inherited`] keys.
pub(crate) const INHERITED: IdentityFile = file(inherited::NAME, 0o600);

/// The files of a cluster's identity. Workers get only the first one.
pub(crate) const FILES: [IdentityFile; 8] = [
    file("ca.crt", 0o644),
    file("ca.key", 0o600),
    file(SA_KEY, 0o600),
    file("sa.pub", 0o600),
    file("front-proxy-ca.crt", 0o644),
    file("front-proxy-ca.key", 0o600),
    file("etcd/ca.crt", 0o644),
    file("etcd/ca.key", 0o600),
];

/// The contents of the secret. It cannot be printed, and is erased when dropped.
#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
struct Plain {
    v: u16,
    /// The node's name.
    node: String,
    /// Certificate and key of the joining node, PEM.
    certificate: String,
    key: String,
    /// Contents of [`FILES`]: only the first one, or all.
    files: Vec<String>,
}

/// The join secret of a Kubernetes cluster.
pub(crate) struct KubeSecret(Plain);

impl KubeSecret {
    /// Parses an opened secret; none if it has another version or is not complete.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (plain, rest) = postcard::take_from_bytes::<Plain>(bytes).ok()?;
        let whole = rest.is_empty() && plain.v == 2 && [1, FILES.len()].contains(&plain.files.len());
        (whole && pki::is_authority(plain.files[0].as_bytes())).then_some(Self(plain))
    }

    /// The bytes to be sealed.
    pub(crate) fn encode(&self) -> Result<Zeroizing<Vec<u8>>, StepError> {
        postcard::to_vec(&self.0).map(Zeroizing::new).map_err(|_| StepError::damaged("the join secret"))
    }

    /// The role that it was made for.
    pub(crate) fn role(&self) -> NodeRole {
        if self.0.files.len() == 1 { NodeRole::Worker } else { NodeRole::ControlPlane }
    }

    /// The files that it contains, and the one that follows from `sa.key`.
    pub(crate) fn files(&self) -> impl Iterator<Item = (IdentityFile, SecretString)> {
        let all = FILES.iter().zip(&self.0.files);
        let sa_key = all.clone().find(|(file, _)| file.path == SA_KEY);
        let keys = sa_key.and_then(|(_, text)| Inherited::of(text)?.file().ok());
        all.map(|(file, content)| (*file, SecretString::from(content.as_str())))
            .chain(keys.map(|text| (INHERITED, SecretString::from(text))))
    }

    /// The kubeconfig for kubeadm: server, authority and client certificate. It is written as JSON, which is valid
    /// YAML.
    pub(crate) fn kubeconfig(&self) -> Result<SecretString, StepError> {
        let base64 = |text: &str| Zeroizing::new(STANDARD.encode(text));
        let key = base64(&self.0.key);
        let config = Kubeconfig {
            api_version: "v1",
            kind: "Config",
            clusters: [Named {
                name: "kubernetes",
                value: Value::Cluster { server: SERVER, authority: STANDARD.encode(&self.0.files[0]) },
            }],
            users: [Named {
                name: "join",
                value: Value::User { certificate: STANDARD.encode(&self.0.certificate), key: &key },
            }],
            contexts: [Named { name: "join", value: Value::Context { cluster: "kubernetes", user: "join" } }],
            current: "join",
        };
        let text = serde_json::to_string(&config).map(Zeroizing::new);
        Ok(SecretString::from(text.map_err(|_| StepError::damaged("the discovery file"))?.as_str()))
    }
}

#[derive(Serialize)]
struct Kubeconfig<'a> {
    #[serde(rename = "apiVersion")]
    api_version: &'static str,
    kind: &'static str,
    clusters: [Named<'a>; 1],
    users: [Named<'a>; 1],
    contexts: [Named<'a>; 1],
    #[serde(rename = "current-context")]
    current: &'static str,
}

#[derive(Serialize)]
struct Named<'a> {
    name: &'static str,
    #[serde(flatten)]
    value: Value<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Value<'a> {
    Cluster {
        server: &'static str,
        #[serde(rename = "certificate-authority-data")]
        authority: String,
    },
    User {
        #[serde(rename = "client-certificate-data")]
        certificate: String,
        #[serde(rename = "client-key-data")]
        key: &'a str,
    },
    Context {
        cluster: &'static str,
        user: &'static str,
    },
}

/// Makes the secret for a recipient from the identity in the directory `pki`; none if that is missing.
pub(crate) fn make(pki: &Path, recipient: &Recipient) -> Result<Option<KubeSecret>, MintError> {
    let dir = match Dir::open(pki) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        dir => dir.map_err(|e| StepError::disk(pki.display(), &e))?,
    };
    let Some(authority_key) = read(&dir, "ca.key")? else { return Ok(None) };
    let Some(authority) = read(&dir, "ca.crt")? else { return Ok(None) };
    let node = recipient.member.host.to_string();
    let (certificate, key) = bootstrapper(&authority, &authority_key, &node)
        .map_err(|e| StepError::new(e.to_string(), "the order is tried again"))?;
    let wanted = match recipient.member.role {
        NodeRole::Worker => &FILES[..1],
        NodeRole::ControlPlane => &FILES[..],
    };
    let mut files = Vec::new();
    for file in wanted {
        let content = read(&dir, file.path)?;
        let content =
            content.ok_or_else(|| StepError::damaged(format!("{}/{}", pki.display(), file.path)))?;
        files.push(content.as_str().to_owned());
    }
    Ok(Some(KubeSecret(Plain { v: 2, node, certificate, key, files })))
}

/// Reads a file; none if it is missing or empty, as after a power cut.
fn read(dir: &Dir, name: &str) -> Result<Option<Zeroizing<String>>, StepError> {
    let at = super::path(name)?;
    let bytes = dir.read(&at, PEM_BYTES).map_err(|e| StepError::disk(&at, &e))?.map(Zeroizing::new);
    let text = bytes.map(|bytes| std::str::from_utf8(&bytes).map(|text| Zeroizing::new(text.to_owned())));
    let text = text.transpose().map_err(|_| StepError::damaged(&at))?;
    Ok(text.filter(|text| !text.is_empty()))
}

/// Makes the certificate and key with which a node can request its own certificate.
fn bootstrapper(authority: &str, authority_key: &str, node: &str) -> Result<(String, String), PkiError> {
    let issuer = Issuer::from_ca_cert_pem(authority, pki::signing_key(authority_key)?)?;
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    let mut params = CertificateParams::new(Vec::new())?;
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(clock::now().0);
    params.not_before = now - EARLIER;
    params.not_after = now + Duration::from_millis(JOIN_LIFE_MS);
    params.distinguished_name.push(DnType::OrganizationName, GROUP);
    params.distinguished_name.push(DnType::CommonName, format!("{USER}{node}"));
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    params.serial_number =
        Some(serial().map_err(|_| PkiError::Damaged("the system's random number generator"))?);
    let certificate = params.signed_by(&key, &issuer)?.pem();
    Ok((certificate, key.serialize_pem()))
}

/// The serial number must be positive, and always has 16 bytes.
pub(crate) fn serial() -> Result<SerialNumber, getrandom::Error> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes)?;
    bytes[0] = bytes[0] & 0x7f | 0x40;
    Ok(SerialNumber::from_slice(&bytes))
}

#[cfg(test)]
#[path = "kube_tests.rs"]
pub(crate) mod tests;
