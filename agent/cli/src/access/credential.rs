//! A client certificate for a cluster, cached until five minutes before it expires.

use std::path::PathBuf;

use qb_link::tunnel::TunnelAnswer;
use qb_model::document::GrantTarget;
use qb_model::{Digest, Millis, Name, PublicKey};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use zeroize::{Zeroize, ZeroizeOnDrop};

use crate::context::session::Session;
use crate::context::{Ctx, CurrentSite};
use crate::error::CliError;
use crate::local::files;
use crate::text::now;

use super::target::login;
use super::tunnel;

/// A certificate is renewed if it expires sooner, in milliseconds, since kubectl may use it for a while.
const FRESH_MS: u64 = 5 * 60_000;
/// Longest cache file in bytes.
const MAX: u64 = 128 * 1024;

/// A private key with its certificate. Erased from memory when dropped.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
#[serde(deny_unknown_fields)]
pub struct Credential {
    /// 1.
    pub v: u8,
    /// The private key as PEM.
    pub key: String,
    /// The certificate as PEM.
    pub certificate: String,
    /// The cluster's CA certificate as PEM.
    pub authority: String,
    /// When the certificate expires, in ms since 1970.
    pub expires_ms: u64,
    /// The key that signed the request: an administrator's, or that of a login.
    pub by: String,
}

impl std::fmt::Debug for Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Credential")
    }
}

/// The cache file for a cluster.
pub fn cache_path(ctx: &Ctx, current: &CurrentSite, cluster: &Name, key: &Name) -> PathBuf {
    ctx.paths.runtime().join(format!("credential-{}-{cluster}-{key}.json", current.config.id))
}

impl Credential {
    /// Whether a new certificate would be no better. `login` is the key and the end of the login in use.
    fn is_usable(&self, login: Option<(PublicKey, Millis)>, now: Millis) -> bool {
        let expires = Millis(self.expires_ms);
        let is_fresh = expires > now.plus(FRESH_MS);
        match login {
            Some((key, ends)) => {
                self.by == key.to_string() && (is_fresh || (now < expires && ends <= expires))
            }
            None => is_fresh,
        }
    }
}

/// The cached certificate, if it is valid long enough and was not issued to another login.
///
/// # Errors
/// Other users can read the cache file.
pub fn cached(ctx: &Ctx, current: &CurrentSite, cluster: &Name) -> Result<Option<Credential>, CliError> {
    let path = cache_path(ctx, current, cluster, &ctx.key_name(current)?);
    if path.symlink_metadata().is_err() {
        return Ok(None);
    }
    let bytes = files::read_private(&path, MAX)?;
    let read: Option<Credential> = serde_json::from_slice(&bytes).ok();
    // A file that cannot be parsed is replaced: it is only a cache.
    let login = login(ctx, current).map(|login| (login.key, login.identity.expires_ms));
    Ok(read.filter(|c| c.v == 1 && c.is_usable(login, now())))
}

/// Creates a private key, requests a certificate, and caches both.
///
/// # Errors
/// The site issues no certificate, or the cache cannot be written.
pub async fn request(session: &mut Session<'_>, cluster: &Name) -> Result<Credential, CliError> {
    let failed = |e: rcgen::Error| CliError::failed(format!("Cannot create a private key: {e}."));
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(failed)?;
    let mut params = CertificateParams::default();
    // The site decides on name and groups.
    params.distinguished_name = DistinguishedName::new();
    let request = params.serialize_request(&key).map_err(failed)?.der().to_vec();
    let target = GrantTarget::Certificate(Digest(Sha256::digest(&request).into()));
    let opened = tunnel::open(session, cluster, target, request).await?;
    let TunnelAnswer::Certificate(issued) = opened.answer else {
        return Err(CliError::failed("The node opened a tunnel instead of issuing a certificate."));
    };
    let by: PublicKey = session.key()?.public;
    let credential = Credential {
        v: 1,
        key: key.serialize_pem(),
        certificate: issued.certificate,
        authority: issued.authority,
        expires_ms: issued.expires_ms,
        by: by.to_string(),
    };
    let path = cache_path(session.ctx, &session.site, cluster, &session.ctx.key_name(&session.site)?);
    let mut bytes = serde_json::to_vec(&credential).map_err(CliError::json)?;
    let written = files::write(&path, &bytes, 0o600, false);
    bytes.zeroize();
    written.map(|()| credential)
}

/// The cached certificate, or a new one.
///
/// # Errors
/// See [`cached`] and [`request`].
pub async fn get(session: &mut Session<'_>, cluster: &Name) -> Result<Credential, CliError> {
    match cached(session.ctx, &session.site, cluster)? {
        Some(credential) if !is_outdated(session, cluster).await => Ok(credential),
        _ => request(session, cluster).await,
    }
}

/// Whether the cluster has gone on with a rotation of its authorities since the cache was written. A person who may not
/// read the cluster keeps the certificate until it expires.
async fn is_outdated(session: &Session<'_>, cluster: &Name) -> bool {
    let Some(rotation) = session.api.cluster(cluster).await.ok().and_then(|view| view.rotation) else {
        return false;
    };
    let path =
        session.ctx.key_name(&session.site).map(|key| cache_path(session.ctx, &session.site, cluster, &key));
    let written = path.ok().and_then(|path| path.metadata().and_then(|file| file.modified()).ok());
    written.is_none_or(|at| at < std::time::UNIX_EPOCH + std::time::Duration::from_millis(rotation.since.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cached_certificate_serves_only_its_login_and_until_that_ends() {
        let (own, other, end) = (PublicKey([1; 32]), PublicKey([2; 32]), Millis(10 * FRESH_MS));
        let cached = Credential {
            v: 1,
            key: String::new(),
            certificate: String::new(),
            authority: String::new(),
            expires_ms: end.0,
            by: own.to_string(),
        };
        let (early, late) = (Millis(0), Millis(end.0 - 1));
        for (login, now, usable) in [
            (None, early, true),
            (None, late, false),
            (Some((own, end)), early, true),
            (Some((other, end)), early, false),
            (Some((own, end)), late, true),
            (Some((own, end.plus(FRESH_MS))), late, false),
            (Some((own, end)), end, false),
        ] {
            assert_eq!(cached.is_usable(login, now), usable, "{login:?} at {now:?}");
        }
    }
}
