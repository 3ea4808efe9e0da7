//! Lends the relay's line to nodes that reach nothing else, so that they can download releases of Kubernetes. A node asks
//! for a tunnel with `CONNECT`, as of any HTTP proxy, and gets one to the hosts that the relay's operator lists in
//! `download_hosts`. Inside the tunnel is TLS, and nodes compare every digest: the relay learns names of hosts and sizes.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::PROXY_AUTHORIZATION;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper_util::rt::TokioIo;
use qb_model::SiteId;
use qb_portal::Answer;
use qb_portal::view::Problem;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::quota;
use crate::limits::{LENT_FOR, LINE_OPEN};
use crate::relay::Relay;

/// Answers `CONNECT`, and passes on everything else.
pub(crate) async fn intercept(State(relay): State<Arc<Relay>>, request: Request, next: Next) -> Response {
    if request.method() != Method::CONNECT {
        return next.run(request).await;
    }
    lend(&relay, request).await.map_or_else(Problem::into_response, |()| StatusCode::OK.into_response())
}

async fn lend(relay: &Arc<Relay>, request: Request) -> Answer<()> {
    let refused = |detail: String| {
        let remedy = "ask the relay's operator to add the host to download_hosts in relay.toml";
        Problem::new("download_hosts", StatusCode::FORBIDDEN, "Download not allowed", detail, remedy)
    };
    let site = site_of(request.headers()).and_then(|id| relay.site(&id)).filter(|site| site.is_served());
    let site = site.ok_or_else(|| refused("The request names no site of this relay.".to_owned()))?;
    let target = request.uri().authority().cloned();
    let target = target.filter(|target| is_listed(&relay.settings().config.download_hosts, target));
    let target =
        target.ok_or_else(|| refused("This relay does not allow downloads from that host.".to_owned()))?;
    let slot = quota::download(relay, &site)?;
    let away = |why: String| Problem::unavailable(target.as_str(), why, "try again later");
    let dialled = timeout(LINE_OPEN, TcpStream::connect(target.as_str())).await;
    let mut there = dialled
        .map_err(|_| away("the host is not reachable".to_owned()))?
        .map_err(|error| away(error.to_string()))?;
    let here = hyper::upgrade::on(request);
    let (stop, name, host) = (relay.cancel.clone(), site.name.clone(), target.to_string());
    relay.tasks.spawn(async move {
        let _slot = slot;
        let copied = async {
            let mut here = TokioIo::new(here.await.map_err(std::io::Error::other)?);
            tokio::io::copy_bidirectional(&mut here, &mut there).await
        };
        tokio::select! {
            copied = timeout(LENT_FOR, copied) => {
                let bytes = copied.ok().and_then(Result::ok).map_or(0, |(_, down)| down);
                tracing::info!(site = %name, %host, bytes, "a download through this relay ended");
            }
            () = stop.cancelled() => {}
        }
    });
    Ok(())
}

/// The site that a request names as its user. Whoever knows a site's id may download its packages, too.
fn site_of(headers: &HeaderMap) -> Option<SiteId> {
    let text = headers.get(PROXY_AUTHORIZATION)?.to_str().ok()?.strip_prefix("Basic ")?;
    let login = String::from_utf8(STANDARD.decode(text).ok()?).ok()?;
    login.split(':').next()?.parse().ok()
}

/// Whether a host is on the list: `dl.k8s.io`, `*.pkg.dev`, `mirror.example.com:8443`. Without a port, 443 is meant.
fn is_listed(list: &[String], target: &Authority) -> bool {
    let port = target.port_u16();
    list.iter().any(|entry| {
        let (host, allowed) = match entry.rsplit_once(':') {
            Some((host, port)) => (host, port.parse().ok()),
            None => (entry.as_str(), Some(443)),
        };
        let same = match host.strip_prefix('*') {
            Some(end) => {
                let (wanted, end) = (target.host().to_ascii_lowercase(), end.to_ascii_lowercase());
                wanted.len() > end.len() && wanted.ends_with(&end)
            }
            None => host.eq_ignore_ascii_case(target.host()),
        };
        same && port.is_some() && port == allowed
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_hosts_are_reached() {
        let list = ["dl.k8s.io", "*.pkg.dev", "mirror.example.com:8443"].map(str::to_owned);
        for (target, listed) in [
            ("dl.k8s.io:443", true),
            ("DL.K8S.IO:443", true),
            ("dl.k8s.io:80", false),
            ("dl.k8s.io", false),
            ("xdl.k8s.io:443", false),
            ("europe-docker.pkg.dev:443", true),
            (".pkg.dev:443", false),
            ("pkg.dev.example.com:443", false),
            ("mirror.example.com:8443", true),
            ("mirror.example.com:443", false),
            ("127.0.0.1:443", false),
        ] {
            let target: Authority = target.parse().unwrap();
            assert_eq!(is_listed(&list, &target), listed, "{target}");
            assert!(!is_listed(&[], &target));
        }
    }
}
