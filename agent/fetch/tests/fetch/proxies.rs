//! Proxies with a login, and certificates of a company's own issuer.

use std::sync::Arc;

use qb_fetch::{Artifact, Checksum, ErrorKind, FetchError, Fetched};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};

use crate::common::{fetch, fetcher_with};

/// An https server that sends `f`, and the certificate of its issuer. Its name is `files.example`, which only the
/// proxy knows.
async fn https() -> (u16, String) {
    let issuer_key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut issuer = rcgen::CertificateParams::new(Vec::new()).unwrap();
    issuer.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let certificate = issuer.self_signed(&issuer_key).unwrap().pem();
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let names = vec!["files.example".to_owned(), "localhost".to_owned()];
    let issuer = rcgen::Issuer::new(issuer, issuer_key);
    let own = rcgen::CertificateParams::new(names).unwrap().signed_by(&key, &issuer).unwrap();
    #[expect(deprecated, reason = "ring has no post-quantum key exchange: see docs/limits.md")]
    let config =
        rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![own.der().clone()],
                PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der())),
            )
            .unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            // A client that does not trust it hangs up.
            let Ok(mut stream) = acceptor.accept(stream).await else { continue };
            let mut request = [0; 4096];
            let _ = stream.read(&mut request).await;
            let _ =
                stream.write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1\r\n\r\nf").await;
            let _ = stream.shutdown().await;
        }
    });
    (port, certificate)
}

/// A proxy that wants `me` and `p@w`, and connects everybody to one port of this computer.
async fn proxy(to: u16) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let mut stream = BufReader::new(stream);
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head).await.unwrap() > 0 {}
            if !head.starts_with("CONNECT files.example:443 ") || !head.contains("Basic bWU6cEB3") {
                let refusal = b"HTTP/1.1 407 Proxy Authentication Required\r\nContent-Length: 0\r\n\r\n";
                stream.write_all(refusal).await.unwrap();
                continue;
            }
            stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
            let mut server = TcpStream::connect(("127.0.0.1", to)).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut stream, &mut server).await });
        }
    });
    port
}

/// Fetches a file with this environment, trusting an issuer if it is given.
async fn get(url: &str, env: &[(&str, &str)], issuer: Option<&str>) -> Result<Fetched, FetchError> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("issuer.pem");
    let (fetcher, _) = fetcher_with(folder.path(), env, |options| {
        if let Some(issuer) = issuer {
            std::fs::write(&file, issuer).unwrap();
            options.roots = vec![file.clone()];
        }
    })?;
    fetch(&fetcher, Artifact::file(url, &Checksum::of(b"f").hex()).unwrap()).await
}

#[tokio::test]
async fn a_proxy_gets_its_login() {
    let (port, issuer) = https().await;
    let proxy = proxy(port).await;
    let url = "https://files.example/f";
    let with = format!("http://me:p%40w@127.0.0.1:{proxy}");
    assert_eq!(get(url, &[("HTTPS_PROXY", &with)], Some(&issuer)).await.unwrap().origin, url);
    let without = format!("127.0.0.1:{proxy}");
    let error = get(url, &[("https_proxy", &without)], Some(&issuer)).await.unwrap_err();
    assert_eq!(error.reason, "the proxy asks for a login");
    assert!(error.remedy.contains("USER:PASSWORD"));
    let wrong = format!("http://me:secret@127.0.0.1:{proxy}");
    let error = get(url, &[("HTTPS_PROXY", &wrong)], Some(&issuer)).await.unwrap_err();
    assert!(!format!("{error:?}").contains("secret"), "{error:?}");
}

#[tokio::test]
async fn some_hosts_need_no_proxy() {
    let (port, issuer) = https().await;
    let url = format!("https://localhost:{port}/f");
    // Nobody listens there.
    let env = [("HTTPS_PROXY", "http://127.0.0.1:1"), ("NO_PROXY", "example.com")];
    get(&url, &env, Some(&issuer)).await.unwrap();
    get(&url, &env[..1], Some(&issuer)).await.unwrap();
    let error = get("https://files.example/f", &env, Some(&issuer)).await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unreachable);
}

#[tokio::test]
async fn unknown_issuers_are_refused() {
    let (port, _) = https().await;
    let error = get(&format!("https://localhost:{port}/f"), &[], None).await.unwrap_err();
    assert!(error.reason.contains("does not trust") && error.remedy.contains("SSL_CERT_FILE"), "{error:?}");
    let error = get("https://localhost/", &[], Some("no certificate")).await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Usage);
}
