//! Gets and renews the relay's certificate by ACME (RFC 8555). The authority checks the name at the relay's own port, with
//! the challenge TLS-ALPN-01.

use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use axum::http::{Request, Response};
use bytes::Bytes;
use http_body_util::BodyExt as _;
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, HttpClient, Identifier,
    LetsEncrypt, NewAccount, NewOrder, OrderStatus, RetryPolicy,
};
use qb_fetch::reqwest;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::CertifiedKey;
use sha2::{Digest as _, Sha256};

use crate::clock::now;
use crate::config::{AcmeConfig, TlsFiles};
use crate::limits::{ACME_CHECK, ACME_DEADLINE, ACME_RETRY};
use crate::relay::Relay;
use crate::tls::{Certificate, Validity};

/// Milliseconds until a certificate is renewed: after two thirds of its life.
fn until_renewal(validity: Validity, now: u64) -> u64 {
    (validity.until - validity.until.saturating_sub(validity.from) / 3).saturating_sub(now)
}

/// Keeps the certificate valid. Ends at once if the relay does not use ACME.
pub(crate) async fn keep_certificate(relay: Arc<Relay>) {
    let settings = relay.settings();
    let (Some(acme), Some(files), Some(certificate)) =
        (&settings.service.acme, &settings.config.tls, &relay.certificate)
    else {
        return;
    };
    let Ok(target) = qb_link::dial::Target::parse(&settings.config.url) else { return };
    let (host, mut retry) = (target.host.as_str(), ACME_RETRY);
    loop {
        let validity = certificate.validity().filter(|_| certificate.names(host));
        let left = Duration::from_millis(validity.map_or(0, |validity| until_renewal(validity, now())));
        if !left.is_zero() {
            tokio::time::sleep(left.min(ACME_CHECK)).await;
            continue;
        }
        let result = tokio::time::timeout(ACME_DEADLINE, renew(acme, host, files, certificate)).await;
        certificate.set_challenge(None);
        let failure = result.context("the certificate authority did not answer in time").flatten().err().map(|error| {
            format!(
                "cannot get a certificate for {host} by ACME: {error:#}; this relay must be reachable on port 443 of that name"
            )
        });
        match &failure {
            None => tracing::info!("got a certificate for {host} by ACME"),
            Some(why) => tracing::error!("{why}; trying again in {} s", retry.as_secs()),
        }
        let pause = if failure.is_some() { retry } else { ACME_RETRY };
        retry = if failure.is_some() { (retry * 2).min(ACME_CHECK) } else { ACME_RETRY };
        relay.counters.lock().acme_failure = failure;
        tokio::time::sleep(pause).await;
    }
}

async fn renew(acme: &AcmeConfig, host: &str, files: &TlsFiles, certificate: &Certificate) -> Result<()> {
    let account = account(acme, files.key.parent().context("the state directory has no name")?).await?;
    let mut order = account.new_order(&NewOrder::new(&[Identifier::Dns(host.to_owned())])).await?;
    let mut authorizations = order.authorizations();
    while let Some(mut authorization) = authorizations.next().await.transpose()? {
        if authorization.status == AuthorizationStatus::Pending {
            let mut challenge = authorization
                .challenge(ChallengeType::TlsAlpn01)
                .context("the certificate authority does not offer TLS-ALPN-01")?;
            certificate.set_challenge(Some(answer(host, challenge.key_authorization().digest().as_ref())?));
            challenge.set_ready().await?;
        }
    }
    let patience = RetryPolicy::new().timeout(ACME_DEADLINE);
    if order.poll_ready(&patience).await? != OrderStatus::Ready {
        let mut authorizations = order.authorizations();
        let mut refused =
            authorizations.next().await.context("the certificate authority refuses the order")??;
        let reasons =
            refused.refresh().await?.challenges.iter().filter_map(|challenge| challenge.error.as_ref());
        bail!(
            "the certificate authority refuses: {}",
            reasons.map(ToString::to_string).collect::<Vec<_>>().join("; ")
        );
    }
    let key = order.finalize().await?;
    let chain = order.poll_certificate(&patience).await?;
    replace(&files.key, format!("{chain}\n{key}").as_bytes())?;
    certificate.load(files)
}

/// The relay's account with the authority, which is made once.
async fn account(acme: &AcmeConfig, state: &Path) -> Result<Account> {
    let ca = acme.ca.as_deref().map(crate::config::read_pem).transpose()?;
    let client = qb_fetch::client(&ca.unwrap_or_default())?;
    let builder = Account::builder_with_http(Box::new(Client(client)));
    let directory = acme.directory.as_deref().unwrap_or(LetsEncrypt::Production.url());
    let of_directory: String =
        Sha256::digest(directory).iter().take(4).map(|byte| format!("{byte:02x}")).collect();
    let file = state.join(format!("acme-account-{of_directory}.json"));
    if file.exists() {
        // The parser's error could repeat a part of the key.
        let stored = serde_json::from_str(&crate::config::read_text(&file)?).ok();
        return Ok(builder
            .from_credentials(stored.with_context(|| format!("{} is damaged: delete it", file.display()))?)
            .await?);
    }
    let contact = acme.email.as_ref().map(|address| format!("mailto:{}", address.trim()));
    let contact = Vec::from_iter(contact.as_deref());
    let new = NewAccount { contact: &contact, terms_of_service_agreed: true, only_return_existing: false };
    let (account, credentials) = builder.create(&new, directory.to_owned(), None).await?;
    replace(&file, &serde_json::to_vec(&credentials)?)?;
    Ok(account)
}

/// The certificate that answers a challenge.
fn answer(host: &str, digest: &[u8]) -> Result<CertifiedKey> {
    let (mut parameters, key) = (
        rcgen::CertificateParams::new([host.to_owned()])?,
        rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
    );
    parameters.custom_extensions = vec![rcgen::CustomExtension::new_acme_identifier(digest)];
    let signer = rustls::crypto::ring::sign::any_supported_type(
        &PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
    )?;
    Ok(CertifiedKey::new(vec![parameters.self_signed(&key)?.der().clone()], signer))
}

/// Replaces a file that only this user may read.
fn replace(path: &Path, bytes: &[u8]) -> Result<()> {
    let partial = path.with_extension("partial");
    let writing = || {
        let mut file =
            std::fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&partial)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        std::fs::rename(&partial, path)
    };
    writing().with_context(|| format!("cannot write {}", path.display()))
}

/// qb's HTTP client, which knows the machine's proxies and authorities.
struct Client(reqwest::Client);

impl HttpClient for Client {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let client = self.0.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let sent = client
                .request(head.method, head.uri.to_string())
                .headers(head.headers)
                .body(body.to_bytes())
                .send()
                .await;
            let response =
                sent.map_err(|error| instant_acme::Error::Other(qb_fetch::failure(error).into()))?;
            Ok(Response::<reqwest::Body>::from(response).into())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_renewed_after_two_thirds_of_its_life() {
        let validity = Validity { from: 1_000, until: 1_090 };
        assert_eq!([1_000, 1_059, 1_060, 2_000].map(|now| until_renewal(validity, now)), [60, 1, 0, 0]);
    }
}
