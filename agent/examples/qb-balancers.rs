//! What the balancers of a cluster's nodes ask of one API server while all is well. Real balancers run in this process against
//! three servers that answer `/readyz` over TLS and count. One JSON line for each size: `just bench balancers`.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::Result;
use qb_agent::cluster::balancer::{Backends, Balancer, View, balance, limits};
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls::pki_types::PrivatePkcs8KeyDer;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

const SERVERS: u32 = 3;
/// The longest pause between two probes, so that each kind is counted.
const SPAN: Duration = Duration::from_secs(100);

/// Connections and requests of all servers.
type Counts = Arc<[AtomicU32; 2]>;

/// An authority as PEM, and TLS with a certificate of it.
fn authority() -> Result<(String, TlsAcceptor)> {
    let (own, key, mut parameters) = (
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        CertificateParams::default(),
    );
    parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let issuer = Issuer::from_params(&parameters, &own);
    let chain =
        vec![CertificateParams::new(["127.0.0.1".to_owned()])?.signed_by(&key, &issuer)?.der().clone()];
    let config = rustls::ServerConfig::builder_with_provider(qb_link::certificate::provider())
        .with_safe_default_protocol_versions()?
        .with_no_client_auth()
        .with_single_cert(chain, PrivatePkcs8KeyDer::from(key.serialize_der()).into())?;
    Ok((parameters.self_signed(&own)?.pem(), Arc::new(config).into()))
}

async fn serve(listener: TcpListener, tls: TlsAcceptor, counts: Counts) {
    while let Ok((io, _)) = listener.accept().await {
        counts[0].fetch_add(1, Ordering::Relaxed);
        let (accepting, counts) = (tls.accept(io), Arc::clone(&counts));
        tokio::spawn(async move {
            let (mut io, mut request) = (accepting.await?, [0; 1_024]);
            while io.read(&mut request).await? > 0 {
                counts[1].fetch_add(1, Ordering::Relaxed);
                io.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok").await?;
            }
            std::io::Result::Ok(())
        });
    }
}

async fn measure(nodes: u16) -> Result<()> {
    let ((pem, tls), counts, mut backends) = (authority()?, Counts::default(), Vec::new());
    let anywhere = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    for _ in 0..SERVERS {
        let listener = TcpListener::bind(anywhere).await?;
        backends.push(listener.local_addr()?);
        tokio::spawn(serve(listener, tls.clone(), Arc::clone(&counts)));
    }
    let servers = Backends {
        cluster: "bench".parse()?,
        authority_pem: pem.into(),
        backends,
        own: None,
        nodes: nodes.into(),
        suspects: Vec::new(),
    };
    let (servers, cancel) = (watch::Sender::new(Some(servers)), CancellationToken::new());
    for seed in 0..usize::from(nodes) {
        tokio::spawn(balance(Balancer {
            listen: anywhere,
            seed,
            backends: servers.subscribe(),
            connections: limits::CONNECTIONS,
            view: watch::Sender::new(View::default()),
            publish: Box::new(drop),
            handover: std::sync::Arc::default(),
            cancel: cancel.clone(),
        }));
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    // A balancer probes more often until it knows its servers.
    tokio::time::sleep(2 * limits::SETTLED).await;
    counts.iter().for_each(|count| count.store(0, Ordering::Relaxed));
    tokio::time::sleep(SPAN).await;
    let [connections, requests] = counts
        .each_ref()
        .map(|count| f64::from(count.load(Ordering::Relaxed) / SERVERS) / SPAN.as_secs_f64());
    cancel.cancel();
    let line = serde_json::json!({ "figure": "one_api_server", "nodes": nodes, "requests_per_s": requests,
        "connections_per_s": connections, "requests_per_s_and_node": requests / f64::from(nodes) });
    println!("{line}");
    Ok(())
}

#[tokio::main]
async fn main() -> Result<()> {
    tokio::try_join!(measure(10), measure(50), measure(250)).map(drop)
}
