//! Tests that connections follow the readiness of servers, which answer `/readyz` over TLS.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, SanType};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::{JoinHandle, JoinSet};
use tokio_rustls::TlsAcceptor;

use super::{Running, backends, within};
use crate::cluster::balancer::health::Rank;
use crate::cluster::balancer::{Backends, View};

/// A cluster's authority, which issues certificates for servers.
struct Authority {
    pem: String,
    key: KeyPair,
    params: CertificateParams,
}

impl Authority {
    fn new() -> Self {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Self { pem: params.self_signed(&key).unwrap().pem(), key, params }
    }

    fn acceptor(&self) -> TlsAcceptor {
        let issuer = Issuer::from_params(&self.params, &self.key);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::default();
        params.subject_alt_names = vec![SanType::IpAddress("127.0.0.1".parse().unwrap())];
        let certificate = params.signed_by(&key, &issuer).unwrap().pem();
        let provider = qb_link::certificate::provider();
        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![CertificateDer::from_pem_slice(certificate.as_bytes()).unwrap()],
                PrivateKeyDer::from_pem_slice(key.serialize_pem().as_bytes()).unwrap(),
            )
            .unwrap();
        TlsAcceptor::from(Arc::new(config))
    }
}

/// Answers /readyz over TLS, and nothing to other clients.
struct Apiserver {
    at: SocketAddr,
    ready: Arc<AtomicBool>,
    /// Accepted TLS connections: requests for readiness share one.
    accepted: Arc<AtomicUsize>,
    task: JoinHandle<()>,
}

impl Apiserver {
    async fn new(authority: &Authority) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = listener.local_addr().unwrap();
        let (ready, accepted) = (Arc::new(AtomicBool::new(true)), Arc::new(AtomicUsize::new(0)));
        let (acceptor, is_ready, handshakes) = (authority.acceptor(), ready.clone(), accepted.clone());
        let task = tokio::spawn(async move {
            let mut open = JoinSet::new();
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let (acceptor, is_ready, handshakes) =
                    (acceptor.clone(), is_ready.clone(), handshakes.clone());
                open.spawn(async move {
                    let Ok(mut stream) = acceptor.accept(stream).await else { return };
                    handshakes.fetch_add(1, Ordering::Relaxed);
                    let mut request = [0u8; 1024];
                    while let Ok(n @ 1..) = stream.read(&mut request).await {
                        assert!(request[..n].starts_with(b"GET /readyz HTTP/1.1\r\n"));
                        let answer: &[u8] = if is_ready.load(Ordering::Relaxed) {
                            b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok"
                        } else {
                            b"HTTP/1.1 500 no\r\ncontent-length: 15\r\n\r\n[-]etcd failed\n"
                        };
                        if stream.write_all(answer).await.is_err() {
                            return;
                        }
                    }
                });
            }
        });
        Self { at, ready, accepted, task }
    }
}

#[tokio::test]
async fn who_is_not_ready_gets_nothing_new_and_is_drained_after_a_while() {
    let authority = Authority::new();
    let (a, b) = (Apiserver::new(&authority).await, Apiserver::new(&authority).await);
    let list = Backends {
        nodes: 1,
        authority_pem: authority.pem.clone().into_bytes(),
        own: Some(a.at),
        ..backends(&[a.at, b.at])
    };
    let run = Running::start(Some(list.clone())).await;
    run.wait_for_rank(a.at, Rank::Ready).await;
    run.wait_for_rank(b.at, Rank::Ready).await;
    let mut client = run.client().await;
    let at_own = |view: &View| view.servers.iter().any(|s| s.at == a.at && s.connections == 1);
    run.wait_until("a connection to its own", at_own).await;
    a.ready.store(false, Ordering::Relaxed);
    run.wait_for_rank(a.at, Rank::NotReady).await;
    let why = run.view.borrow().servers.iter().find(|s| s.at == a.at).map(|s| s.why.clone());
    assert_eq!(why.as_deref(), Some("/readyz answers 500: etcd failed"));
    let other = run.client().await;
    run.wait_until("a connection to the other", |view| {
        view.servers.iter().any(|s| s.at == b.at && s.connections == 1)
    })
    .await;
    // An orderly end, by a drain.
    assert_eq!(within("the drain", client.read(&mut [0; 8])).await.unwrap(), 0);
    run.wait_until("it is counted", |view| view.ended.drained == 1 && view.ended.cut == 0).await;
    assert_eq!(run.view.borrow().servers.iter().map(|s| s.connections).sum::<usize>(), 1);
    a.ready.store(true, Ordering::Relaxed);
    run.wait_for_rank(a.at, Rank::Ready).await;
    assert_eq!([a.accepted.load(Ordering::Relaxed), b.accepted.load(Ordering::Relaxed)], [1, 1]);
    // With a certificate of another authority, no server counts as ready.
    let another = Authority::new().pem.into_bytes();
    run.backends.send_replace(Some(Backends { authority_pem: another, ..list.clone() }));
    run.wait_for_rank(a.at, Rank::NotReady).await;
    run.wait_for_rank(b.at, Rank::NotReady).await;
    run.backends.send_replace(Some(Backends { authority_pem: b"none".to_vec(), ..list }));
    run.wait_until("why", |view| {
        view.waits.as_ref().is_some_and(|why| why.contains("not a PEM certificate"))
    })
    .await;
    drop(other);
    run.end().await;
    a.task.abort();
    b.task.abort();
}
