//! The node's end of a tunnel: the Noise handshake, the check of the grant, then streams to one fixed
//! address.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use qb_exec::{AccessError, CredentialRequest};
use qb_link::limits::TUNNEL_HANDSHAKE;
use qb_link::mux::streams;
use qb_link::noise::NoiseStream;
use qb_link::tunnel::{Asked, Credential, ServerEnd, TunnelAnswer, accept, answer};
use qb_link::{MuxEnd, Stream};
use qb_model::document::GrantTarget;
use qb_model::grant::{Access, GrantContext, Granted, judge_grant};
use qb_model::{Millis, Name};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinSet;

use super::{TUNNELS_ADMIN, rights, target};
use crate::cluster::grounds;
use crate::cluster::tunnel::Tunnels;
use crate::context::node::Node;

/// How often the rights of the admin are checked while the state does not change.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// A tunnel that closes sooner, and has carried at most [`SMALL_BYTES`], has an audit record only of its opening. That one
/// cannot wait: whoever uses the tunnel may stop this machine.
const SHORT: Duration = Duration::from_secs(5);
/// Bytes in both directions together.
const SMALL_BYTES: u64 = 1 << 20;
/// How long a connection to the API server may take to open.
const CONNECT: Duration = Duration::from_secs(5);

/// Serves one tunnel until it ends.
pub async fn serve<S>(tunnels: &Arc<Tunnels>, cluster: &Name, io: S, _room: OwnedSemaphorePermit)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    tokio::select! {
        ended = run(tunnels, cluster, io) => if let Err(why) = ended {
            tracing::debug!(%cluster, "a tunnel failed: {why}");
        },
        () = tunnels.node.cancel.cancelled() => {}
    }
}

/// Why a grant is rejected.
struct Refusal {
    code: &'static str,
    text: String,
}

impl From<qb_model::grant::GrantError> for Refusal {
    fn from(error: qb_model::grant::GrantError) -> Self {
        Self { code: error.code(), text: error.to_string() }
    }
}

fn busy(granted: &Granted) -> Refusal {
    let admin = granted.admin();
    let text =
        format!("{admin} has {TUNNELS_ADMIN} open tunnels at this node, which is the limit: close one");
    Refusal { code: "busy", text }
}

async fn run<S>(tunnels: &Arc<Tunnels>, cluster: &Name, io: S) -> Result<(), qb_link::LinkError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let noise = tunnels.noise()?;
    let site = tunnels.node.enrolment.site;
    let end = ServerEnd { signer: &tunnels.node.identity.key, noise: &noise, site, cluster };
    let (mut stream, handshake) = accept(io, &end).await?;
    let granted = match judge(tunnels, cluster, &handshake) {
        Ok(granted) => granted,
        Err(refusal) => return refuse(&tunnels.node, cluster, stream, refusal).await,
    };
    match granted.target() {
        GrantTarget::Certificate(_) => {
            let credential = certify(&tunnels.node, &granted, handshake).await;
            match credential {
                Ok(credential) => {
                    let what = Access::Certificate {
                        at: tunnels.node.site_now(),
                        expires: Millis(credential.expires_ms),
                    };
                    super::records::record(tunnels, granted.record(what));
                    answer(&mut stream, &TunnelAnswer::Certificate(credential)).await?;
                    linger(stream).await;
                    Ok(())
                }
                Err(text) => {
                    refuse(&tunnels.node, cluster, stream, Refusal { code: "certificate", text }).await
                }
            }
        }
        GrantTarget::Question(_) => {
            let (question, _counted) =
                match super::questions::admit(tunnels, &granted, &handshake.ask.request) {
                    Ok(admitted) => admitted,
                    Err(text) => {
                        return refuse(&tunnels.node, cluster, stream, Refusal { code: "question", text })
                            .await;
                    }
                };
            let asked = Access::Asked { at: tunnels.node.site_now(), question: question.clone() };
            if let Err(text) = super::questions::record(tunnels, granted.record(asked)).await {
                return refuse(&tunnels.node, cluster, stream, Refusal { code: "audit", text }).await;
            }
            answer(&mut stream, &TunnelAnswer::Open).await?;
            tokio::select! {
                sent = super::questions::reply(&tunnels.node, &question, handshake.ask, &mut stream) => sent?,
                () = until_invalid(&tunnels.node, &granted) => {}
            }
            linger(stream).await;
            Ok(())
        }
        GrantTarget::Apiserver => open(tunnels, granted, stream).await,
        GrantTarget::ShellTunnel => {
            // Even a refused session keeps its tunnel until the client closes it.
            let Some(_counted) = tunnels.count_tunnel(granted.admin()) else {
                return refuse(&tunnels.node, cluster, stream, busy(&granted)).await;
            };
            super::shell::serve(tunnels, &handshake.ask.grant, stream).await
        }
        GrantTarget::ShellApproval(_) => {
            if let Err(text) = super::shell::approve(tunnels, &granted, handshake.ask.grant) {
                return refuse(&tunnels.node, cluster, stream, Refusal { code: "approval", text }).await;
            }
            answer(&mut stream, &TunnelAnswer::Open).await?;
            linger(stream).await;
            Ok(())
        }
        GrantTarget::AgentPortal | GrantTarget::Shell(_) => {
            refuse(&tunnels.node, cluster, stream, qb_model::grant::GrantError::Target.into()).await
        }
    }
}

async fn refuse<S>(
    node: &Node,
    cluster: &Name,
    mut stream: NoiseStream<S>,
    Refusal { code, text }: Refusal,
) -> Result<(), qb_link::LinkError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let event = format!("a tunnel was refused: {text} ({code})");
    node.events.publish(node.site_now(), "cluster", cluster.as_str(), event);
    answer(&mut stream, &TunnelAnswer::Refused { code: code.to_owned(), text }).await?;
    linger(stream).await;
    Ok(())
}

/// Keeps the connection until the other end has read the last message and closes it.
async fn linger<S: AsyncRead + AsyncWrite + Unpin>(mut stream: NoiseStream<S>) {
    let close = async {
        let _ = stream.shutdown().await;
        let _ = stream.read_u8().await;
    };
    // An end that does not close in time is cut off.
    let _ = tokio::time::timeout(TUNNEL_HANDSHAKE, close).await;
}

/// Verifies a request and marks its grant as used.
fn judge(tunnels: &Tunnels, cluster: &Name, handshake: &Asked) -> Result<Granted, Refusal> {
    let (state, now) = (tunnels.node.site(), tunnels.node.site_now());
    let exists =
        state.cluster(cluster).is_some() || super::named_node(&state, cluster) == Some(tunnels.node.id());
    let ctx = GrantContext { site: state.site(), trust: state.trust(), cluster, exists, now };
    let granted = judge_grant(&ctx, &handshake.ask.grant)?;
    if granted.client_key() != handshake.client {
        let text = "the grant is not for this client's key: request a grant of your own".to_owned();
        return Err(Refusal { code: "client_key", text });
    }
    if rights::of(&state, &granted, now).is_none() {
        return Err(Refusal {
            code: "not_granted",
            text: AccessError::NotGranted(cluster.clone()).to_string(),
        });
    }
    tunnels.used.lock().take(&granted, now)?;
    Ok(granted)
}

/// Has the executor sign a certificate. The executor verifies the grant again.
async fn certify(node: &Node, granted: &Granted, handshake: Asked) -> Result<Credential, String> {
    let exec = node.exec.get().ok_or("the executor is not up yet: try again in a moment")?;
    let state = node.site();
    let cites = rights::of(&state, granted, node.site_now()).and_then(|right| right.role_grant);
    let request = CredentialRequest {
        cluster: granted.cluster().clone(),
        grant: handshake.ask.grant,
        request: handshake.ask.request,
        grounds: grounds::of_trust(&state),
        role_grant: cites.and_then(|cites| grounds::cited(&state, &cites)),
    };
    let done = exec.certify(request).await?;
    let (certificate, authority) = (done.certificate, done.authority);
    Ok(Credential { certificate, authority, expires_ms: done.expires.0 })
}

/// Bytes that went through a tunnel: to the API server and back.
#[derive(Default)]
struct ByteCounts {
    up: AtomicU64,
    down: AtomicU64,
}

async fn open<S>(
    tunnels: &Arc<Tunnels>,
    granted: Granted,
    mut stream: NoiseStream<S>,
) -> Result<(), qb_link::LinkError>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let cluster = granted.cluster().clone();
    let Some(target) = target(&tunnels.node.site(), &cluster, tunnels.node.id()) else {
        let text = format!(
            "this node does not serve cluster {cluster} any more: try again, see `qb cluster show {cluster}`"
        );
        return refuse(&tunnels.node, &cluster, stream, Refusal { code: "not_here", text }).await;
    };
    let Some(_counted) = tunnels.count_tunnel(granted.admin()) else {
        return refuse(&tunnels.node, &cluster, stream, busy(&granted)).await;
    };
    answer(&mut stream, &TunnelAnswer::Open).await?;
    let opened = tunnels.node.site_now();
    super::records::record(tunnels, granted.record(Access::Opened { at: opened }));
    let began = tokio::time::Instant::now();
    let counts = Arc::new(ByteCounts::default());
    let cut = tokio::select! {
        () = serve_streams(stream, target, &counts) => false,
        () = until_invalid(&tunnels.node, &granted) => true,
        () = tunnels.node.cancel.cancelled() => false,
    };
    let (up, down) = (counts.up.load(Ordering::Relaxed), counts.down.load(Ordering::Relaxed));
    let closed = Access::Closed { opened, closed: tunnels.node.site_now(), up, down, cut };
    if cut || began.elapsed() >= SHORT || up.saturating_add(down) > SMALL_BYTES {
        super::records::record(tunnels, granted.record(closed));
    } else {
        super::records::announce(tunnels, &granted.record(closed));
    }
    Ok(())
}

/// Returns when the tunnel must close because the grant is not valid any more. Checked after every change of
/// the state, every minute, and when a login or a granted role expires.
async fn until_invalid(node: &Node, granted: &Granted) {
    let mut state = node.state.clone();
    loop {
        let now = node.site_now();
        let right = {
            let site = state.latest();
            let ends = super::ends(&site, granted.cluster(), node.id());
            let stands = granted.still_stands(site.trust(), now, ends.first() == Some(&node.id()));
            rights::of(&site, granted, now).filter(|_| stands)
        };
        let Some(right) = right.filter(|right| right.until.is_none_or(|until| now < until)) else { return };
        let left = right.until.map_or(CHECK_INTERVAL, |until| Duration::from_millis(until.since(now)));
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(left.min(CHECK_INTERVAL)) => {}
        }
    }
}

/// Connects every stream that the other end opens to the target. Closes all of them when it is dropped.
async fn serve_streams<S>(stream: NoiseStream<S>, target: SocketAddr, counts: &Arc<ByteCounts>)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    // The other end opens all streams; the handle keeps the connection open.
    let (_mux, mut incoming, driver) = streams(stream, MuxEnd::Relay);
    let mut driver = std::pin::pin!(driver);
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            _ = &mut driver => return,
            accepted = incoming.recv() => match accepted {
                Some(stream) => {
                    let counts = Arc::clone(counts);
                    connections.spawn(async move {
                        if let Err(error) = connect(stream, target, &counts).await {
                            tracing::debug!(%target, %error, "a connection through a tunnel failed");
                        }
                    });
                }
                None => return,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn connect(stream: Stream, target: SocketAddr, counts: &ByteCounts) -> io::Result<()> {
    let connecting = tokio::time::timeout(CONNECT, TcpStream::connect(target)).await;
    let server = connecting.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    server.set_nodelay(true)?;
    let (mut from_client, mut to_client) = tokio::io::split(stream);
    let (mut from_server, mut to_server) = server.into_split();
    tokio::try_join!(
        qb_link::tunnel::copy(&mut from_client, &mut to_server, &counts.up),
        qb_link::tunnel::copy(&mut from_server, &mut to_client, &counts.down)
    )?;
    Ok(())
}
