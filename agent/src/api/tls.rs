//! The certificates of the API's TLS port. The node's own has a P-256 key, which a signed record in an extension binds to
//! the node's key: `qb` verifies that record, and neither names nor dates. Browsers remember it, so it outlasts restarts.
//! Whoever asks for the configured name gets the company's certificate instead.

use std::sync::Arc;

use anyhow::{Context as _, Result};
use qb_link::certificate::CertificateFiles;
use qb_model::alerts::Metric;
use qb_model::board::Measure;
use qb_model::statement::{Statement as _, TlsKeyRecord};
use qb_model::words::span;
use qb_model::{Digest, Millis};
use rcgen::{CertificateParams, CustomExtension, KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData as _};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use sha2::{Digest as _, Sha256};

use crate::context::door_certificate::DoorCertificate;
use crate::context::node::Node;

/// The object identifier of the extension with the record, from a private range.
const EXTENSION: &[u64] = &[1, 3, 6, 1, 4, 1, 58_888, 1, 1];

#[derive(Debug)]
struct Certificates {
    own: Arc<CertifiedKey>,
    company: Option<Arc<CertificateFiles>>,
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // Clients that connect to an address send no name.
        match self.company.as_ref().filter(|_| hello.server_name().is_some()) {
            Some(company) => company.resolve(hello),
            None => Some(self.own.clone()),
        }
    }
}

/// The TLS configuration of this node's API.
///
/// # Errors
/// No certificate can be made, or the configured one cannot be used.
pub fn config(node: &Node) -> Result<Arc<rustls::ServerConfig>> {
    let (config, provider) = (&node.config, qb_link::certificate::provider());
    let made_for = format!("{} {} {}", node.enrolment.site, node.id(), config.address);
    let usable = |own: DoorCertificate| {
        CertifiedKey::from_der(
            vec![own.certificate.into()],
            PrivatePkcs8KeyDer::from(own.key).into(),
            &provider,
        )
    };
    let own = match DoorCertificate::load(&config.state).filter(|own| own.made_for == made_for).map(usable) {
        Some(Ok(own)) => own,
        _ => {
            let new = make(node, made_for).context("cannot create the certificate of the API's TLS port")?;
            if let Err(error) = new.save(&config.state) {
                tracing::warn!("browsers will see another certificate after a restart: {error}");
            }
            usable(new)?
        }
    };
    let company = config.api_certificate.as_ref().zip(config.api_key.as_ref());
    let company = company.map(|(certificate, key)| CertificateFiles::open(certificate, key)).transpose()?;
    let company = company.map(|files| node.api_certificate.get_or_init(|| Arc::new(files)).clone());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(Certificates { own: Arc::new(own), company }));
    Ok(Arc::new(config))
}

/// How much of its lifetime the company's certificate has used; none without one.
pub fn measure_certificate(node: &Node) -> Option<Measure> {
    let ([from, until], now) = (node.api_certificate.get()?.validity()?, crate::context::events::now().0);
    let distance = span(until.abs_diff(now));
    let clause =
        if now < until { format!("expires in {distance}") } else { format!("expired {distance} ago") };
    Metric::DoorCertificate.percent(now.min(until).saturating_sub(from), until.saturating_sub(from), clause)
}

fn make(node: &Node, made_for: String) -> Result<DoorCertificate, rcgen::Error> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let spki = Sha256::digest(key.subject_public_key_info());
    let record = TlsKeyRecord {
        v: 1,
        site: node.enrolment.site,
        node: node.id(),
        spki_sha256: Digest(spki.into()),
        seq: node.identity.incarnation,
        not_after: Millis(u64::from(u32::MAX) * 1_000),
    };
    let signed = record.sign(&node.identity.key).to_bytes();
    let mut params = CertificateParams::new(vec![node.config.address.to_string()])?;
    params.custom_extensions.push(CustomExtension::from_oid_content(EXTENSION, signed));
    let certificate = params.self_signed(&key)?;
    Ok(DoorCertificate { made_for, certificate: certificate.der().to_vec(), key: key.serialize_der() })
}
