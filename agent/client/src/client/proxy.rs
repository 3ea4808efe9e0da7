//! Reaches a relay through a company's proxy, which `HTTPS_PROXY`, `ALL_PROXY` and `NO_PROXY` name as for curl. Doors of
//! a site are on the same network, and are never asked for at a proxy.

use hyper::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tokio::net::TcpStream;
use tower::Service as _;

use crate::door::RelayUrl;

/// The proxy for a relay, and the relay's address as proxies take it. None for one on this computer, and for http: no
/// relay outside of tests speaks that.
pub fn choose(url: &RelayUrl, proxies: &Matcher) -> Option<(Intercept, Uri)> {
    let host = url.host();
    let is_here = host == "localhost" || host.parse::<std::net::IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if !url.tls() || is_here {
        return None;
    }
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    let to: Uri = format!("https://{host}:{}", url.port()).parse().ok()?;
    Some((proxies.intercept(&to)?, to))
}

/// Connects to an address through a proxy.
///
/// # Errors
/// The reason, as part of a sentence. It never holds the proxy's login.
pub async fn connect(proxy: &Intercept, to: Uri) -> Result<TcpStream, String> {
    let at = proxy.uri().authority().map(|authority| authority.as_str()).unwrap_or_default();
    let at = at.rsplit('@').next().unwrap_or_default();
    if proxy.uri().scheme_str() != Some("http") {
        return Err(format!("HTTPS_PROXY has to be written as http://{at}: other kinds are not supported"));
    }
    let mut connector = HttpConnector::new();
    connector.set_nodelay(true);
    let mut tunnel = Tunnel::new(proxy.uri().clone(), connector);
    if let Some(login) = proxy.basic_auth() {
        tunnel = tunnel.with_auth(login.clone());
    }
    let stream = tunnel.call(to).await.map_err(|error| {
        let mut cause: &dyn std::error::Error = &error;
        while let Some(next) = cause.source() {
            cause = next;
        }
        let cause = cause.to_string();
        if cause.contains("authorization required") {
            return format!("the proxy asks for a login: write HTTPS_PROXY as http://USER:PASSWORD@{at}");
        }
        format!(
            "the proxy {at} of HTTPS_PROXY does not connect: {}",
            cause.trim_start_matches("tunnel error: ")
        )
    })?;
    Ok(stream.into_inner())
}
