//! The relay's certificate, from files, and the one that answers an ACME challenge.

use std::sync::{Arc, OnceLock};

use anyhow::Result;
use parking_lot::Mutex;
use qb_link::certificate::CertificateFiles;
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use tokio_rustls::TlsAcceptor;

use crate::clock::format_duration;
use crate::config::TlsFiles;
use crate::limits::CERTIFICATE_WARNING;

/// The protocol by which an authority asks for the answer to its challenge (RFC 8737).
const ACME_PROTOCOL: &[u8] = b"acme-tls/1";

/// The certificate in use. It is read again when its files change.
#[derive(Debug)]
pub(crate) struct Certificate {
    /// Empty until the first certificate has come by ACME.
    files: OnceLock<CertificateFiles>,
    challenge: Mutex<Option<Arc<CertifiedKey>>>,
}

impl ResolvesServerCert for Certificate {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        if hello.alpn().is_some_and(|mut offered| offered.any(|protocol| protocol == ACME_PROTOCOL)) {
            return self.challenge.lock().clone();
        }
        self.files.get().map(CertificateFiles::current)
    }
}

impl Certificate {
    /// Reads the files. Fails if they cannot be read, or do not fit together. With `by_acme` they may be missing.
    pub(crate) fn open(files: &TlsFiles, by_acme: bool) -> Result<Arc<Self>> {
        let certificate = Arc::new(Self { files: OnceLock::new(), challenge: Mutex::default() });
        if !by_acme || files.key.exists() {
            certificate.load(files)?;
        }
        Ok(certificate)
    }

    /// Begins to use files that have come into being.
    pub(crate) fn load(&self, files: &TlsFiles) -> Result<()> {
        let opened = CertificateFiles::open(&files.certificate, &files.key)?;
        self.files.get_or_init(|| opened);
        Ok(())
    }

    /// Sets what an authority gets that checks a challenge.
    pub(crate) fn set_challenge(&self, answer: Option<CertifiedKey>) {
        *self.challenge.lock() = answer.map(Arc::new);
    }

    /// Whether the certificate in use names this host.
    pub(crate) fn names(&self, host: &str) -> bool {
        let named = || {
            let current = self.files.get()?.current();
            let parsed = rustls::server::ParsedCertificate::try_from(current.cert.first()?).ok()?;
            rustls::client::verify_server_name(&parsed, &host.try_into().ok()?).ok()
        };
        named().is_some()
    }

    /// TLS 1.3 with this certificate.
    pub(crate) fn acceptor(self: &Arc<Self>) -> Result<TlsAcceptor> {
        let provider = qb_link::certificate::provider();
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_no_client_auth()
            .with_cert_resolver(self.clone());
        config.alpn_protocols = vec![b"http/1.1".to_vec(), ACME_PROTOCOL.to_vec()];
        Ok(TlsAcceptor::from(Arc::new(config)))
    }

    /// When it is valid; none if it cannot be parsed.
    pub(crate) fn validity(&self) -> Option<Validity> {
        let [from, until] = self.files.get()?.validity()?;
        Some(Validity { from, until })
    }
}

/// When a certificate is valid, in milliseconds since 1970.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Validity {
    pub(crate) from: u64,
    pub(crate) until: u64,
}

impl Validity {
    /// From when on its renewal is overdue.
    pub(crate) fn overdue_from(self) -> u64 {
        let quarter = self.until.saturating_sub(self.from) / 4;
        self.until - quarter.min(CERTIFICATE_WARNING.as_secs() * 1_000)
    }

    /// Whether it expires soon, or has expired.
    pub(crate) fn ends_soon(self, now: u64) -> bool {
        now >= self.overdue_from()
    }

    /// Its end in words, with the remedy if one is needed.
    pub(crate) fn describe(self, now: u64) -> String {
        let end = match self.until.checked_sub(now) {
            Some(left) => format!("expires in {}", format_duration(left)),
            None => format!("expired {} ago", format_duration(now - self.until)),
        };
        let remedy =
            if self.ends_soon(now) { ": renew its files, which are then used without a restart" } else { "" };
        format!("the relay's certificate {end}{remedy}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renewed_certificate_is_used_once_its_key_is_there_too() {
        let dir = tempfile::tempdir().unwrap();
        let [certificate, key] = ["certificate", "key"].map(|name| dir.path().join(name));
        let [old, new] =
            ["old", "new"].map(|name| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap());
        std::fs::write(&certificate, old.cert.pem()).unwrap();
        std::fs::write(&key, old.signing_key.serialize_pem()).unwrap();
        let files = CertificateFiles::open(&certificate, &key).unwrap();
        std::fs::write(&certificate, format!("\u{feff}{}", new.cert.pem().replace('\n', "\r\n"))).unwrap();
        assert_eq!(files.current().cert[0], *old.cert.der());
        assert!(
            CertificateFiles::open(&certificate, &key).unwrap_err().to_string().contains("does not match")
        );
        std::fs::write(&key, new.signing_key.serialize_pem()).unwrap();
        assert_eq!(files.current().cert[0], *new.cert.der());
    }

    #[test]
    fn a_certificate_ends_soon_in_its_last_quarter_and_at_most_two_weeks() {
        const DAY: u64 = 86_400_000;
        for (days, first) in [(90, 76), (8, 6), (3_650, 3_636)] {
            let validity = Validity { from: 0, until: days * DAY };
            assert!(!validity.ends_soon(first * DAY - 1) && validity.ends_soon(first * DAY), "{days}");
        }
        let said = Validity { from: 0, until: DAY }.describe(4 * DAY);
        assert!(said.contains("expired 3 days ago: renew"), "{said}");
    }

    #[test]
    fn the_usual_port_may_be_written_or_left_out() {
        for (url, hosts) in [
            ("https://Relay.example:443", "relay.example relay.example:443"),
            ("https://relay.example", "relay.example relay.example:443"),
            ("https://relay.example:80", "relay.example:80"),
            ("http://[::1]", "[::1] [::1]:80"),
        ] {
            assert_eq!(qb_link::dial::Target::parse(url).unwrap().authorities().join(" "), hosts);
        }
    }
}
