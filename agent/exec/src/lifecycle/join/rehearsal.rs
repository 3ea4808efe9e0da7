//! The join secret of a rehearsal cluster: a credential that works once, the authority, and for a control plane node
//! the certificate of its API server.

use std::fmt;
use std::io;
use std::net::IpAddr;

use qb_drivers::RelPath;
use qb_model::action::NodeRole;
use qb_model::ids::NodeId;
use secrecy::{ExposeSecret as _, SecretString};
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, ZeroizeOnDrop, Zeroizing};

use super::{FILE_BYTES, JOIN_LIFE_MS, MintError, Recipient, path};
use crate::host::clock;
use crate::host::dir::Dir;
use crate::lifecycle::standin::identity::{credential_digest, random_credential};
use crate::lifecycle::standin::registry::offer_path;
use crate::lifecycle::standin::wire::{Bootstrap, Offer};
use crate::security::tls::files::{authority_name, read_certificate, read_key};
use crate::security::tls::pki;
use crate::service::progress::StepError;

/// The contents of the secret. It cannot be printed, and is erased when dropped.
#[derive(Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub(crate) struct Plain {
    v: u16,
    credential: String,
    authority: String,
    /// Key and certificate of a control plane node's API server.
    serving: Option<(String, String)>,
}

/// An opened join secret.
pub(crate) struct JoinSecret {
    plain: Plain,
    key: Option<SecretString>,
}

impl JoinSecret {
    /// Parses an opened secret; none if it has another version.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let plain: Plain = postcard::from_bytes(bytes).ok()?;
        let key = plain.serving.as_ref().map(|(key, _)| SecretString::from(key.as_str()));
        (plain.v == 1).then_some(Self { plain, key })
    }

    /// The authority's certificate, PEM.
    pub(crate) fn authority(&self) -> &str {
        &self.plain.authority
    }

    /// Key and certificate of the API server.
    pub(crate) fn serving(&self) -> Option<(&SecretString, &str)> {
        Some((self.key.as_ref()?, self.plain.serving.as_ref()?.1.as_str()))
    }

    /// The credential that works once.
    pub(crate) fn bootstrap(&self) -> BootstrapCredential {
        BootstrapCredential(Zeroizing::new(self.plain.credential.clone()))
    }
}

/// A credential that works once.
pub(crate) struct BootstrapCredential(Zeroizing<String>);

impl fmt::Debug for BootstrapCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("BootstrapCredential")
    }
}

impl BootstrapCredential {
    /// Writes it for the node service, with mode 0600.
    pub(crate) fn write(&self, dir: &Dir, at: &RelPath) -> Result<(), StepError> {
        let mut file = Bootstrap { v: 1, credential: (*self.0).clone() };
        let bytes = serde_json::to_vec(&file).map(Zeroizing::new);
        file.credential.zeroize();
        let written = bytes.map_err(io::Error::from).and_then(|bytes| dir.write(at, &bytes, 0o600));
        written.map_err(|e| StepError::disk(at, &e))
    }
}

/// Makes a credential for a node and offers it at this node's API server. It replaces an earlier offer to the same
/// node. Expired offers are deleted.
pub(crate) fn write_offer(
    dir: &Dir,
    offers: &RelPath,
    node: NodeId,
) -> Result<BootstrapCredential, StepError> {
    let error = |e: io::Error| StepError::disk(offers, &e);
    let folder = dir.sub(offers).map_err(error)?;
    clear_expired(&folder).map_err(error)?;
    let credential = Zeroizing::new(random_credential().map_err(error)?);
    let offer = Offer {
        v: 1,
        node,
        credential: credential_digest(&credential),
        expires_ms: clock::now().plus(JOIN_LIFE_MS),
    };
    let at = offer_path(node).map_err(StepError::damaged)?;
    let name = at
        .parts()
        .last()
        .unwrap_or_default()
        .parse()
        .map_err(|e: qb_drivers::PathError| StepError::damaged(e))?;
    let bytes = serde_json::to_vec(&offer).map_err(|e| error(e.into()))?;
    folder.write(&name, &bytes, 0o600).map_err(error)?;
    Ok(BootstrapCredential(credential))
}

fn clear_expired(offers: &Dir) -> io::Result<()> {
    let now = clock::now();
    for name in offers.names()? {
        let bytes = offers.read(&name, FILE_BYTES)?.unwrap_or_default();
        let live = serde_json::from_slice::<Offer>(&bytes).is_ok_and(|offer| offer.expires_ms > now);
        if !live {
            offers.remove(&name)?;
        }
    }
    Ok(())
}

/// Makes the secret for a recipient from the cluster's directory, and offers the credential at the API server here.
pub(super) fn make(dir: &Dir, request: &Recipient) -> Result<Zeroizing<Vec<u8>>, MintError> {
    let certificate = path("pki/ca.crt")?;
    let authority = read_certificate(dir, &certificate)?.ok_or_else(|| StepError::damaged(&certificate))?;
    let authority = String::from_utf8(authority).map_err(|_| StepError::damaged(&certificate))?;
    let serving = match request.member.role {
        NodeRole::Worker => None,
        NodeRole::ControlPlane => Some(serving(dir, request)?),
    };
    super::check_not_older(dir, request)?;
    let credential = write_offer(dir, &path("data/offers")?, request.member.node)?;
    let plain = Plain { v: 1, credential: (*credential.0).clone(), authority, serving };
    Ok(postcard::to_vec(&plain).map(Zeroizing::new).map_err(|_| StepError::damaged("the join secret"))?)
}

/// Key and certificate for the API server of a control plane node that joins.
fn serving(dir: &Dir, request: &Recipient) -> Result<(String, String), MintError> {
    let address: IpAddr =
        request.member.address.parse().map_err(|_| MintError::Address(request.member.host.to_string()))?;
    let at = path("pki/ca.key")?;
    let key = read_key(dir, &at)?.ok_or_else(|| StepError::damaged(&at))?;
    let pair = pki::serving(&authority_name(&request.cluster), &key, address)
        .map_err(|e| StepError::new(e.to_string(), "the order is tried again"))?;
    Ok((pair.key.expose_secret().to_owned(), pair.certificate))
}
