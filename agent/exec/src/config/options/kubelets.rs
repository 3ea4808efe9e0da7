//! Compares the options with the configuration that each running kubelet reports at `/configz`. That includes what a node's
//! file does not show: drop-in files of `--config-dir`, another `--config`, and a file that changed after the kubelet started.
//!
//! A control plane node reads it through the API server. A worker cannot read its own: that needs a right on `nodes/proxy`
//! or `nodes/configz`, and the kubelet's certificate, which is the only credential there, has neither.

use std::time::Duration;

use qb_drivers::groups::files::options_besides;
use qb_drivers::groups::marks::has_setting;
use qb_drivers::kube::Node;
use qb_drivers::options::Published;

use crate::kubernetes::client::Resource::Nodes;
use crate::kubernetes::client::{Api, ApiError};

/// Time limit of reading one kubelet.
const LIMIT: Duration = Duration::from_secs(10);
/// After so many kubelets that hang, the others are not read: labels and add-ons wait meanwhile.
const MOST_TIMEOUTS: u32 = 5;

/// The first of `nodes` whose kubelet runs without the options, with the remedy; none if all have them.
///
/// Nodes that are not ready are skipped. A kubelet that cannot be read is logged, and only its node's own check counts:
/// somebody may have turned `/configz` off, and a serving certificate may not be approved yet.
///
/// # Errors
/// The API server cannot be reached.
pub(super) async fn mismatch<F: Future<Output = Result<Api, ApiError>>>(
    connect: impl Fn() -> F,
    nodes: &[Node],
    published: &Published,
) -> Result<Option<String>, ApiError> {
    if !published.concerns("kubelet") {
        return Ok(None);
    }
    let (mut api, mut timeouts) = (connect().await?.with_timeout(LIMIT), 0);
    for node in nodes {
        if !node.is_ready() {
            continue;
        }
        let name = node.metadata.name.as_str();
        match api.get(&Nodes.named(name).kubelet_configuration()).await {
            Ok(answer) if answer["kubeletconfig"].is_object() => {
                let left = options_besides(published, |name| has_setting(node, name));
                if let Some(how) = left.kubelet_mismatch(&answer["kubeletconfig"]) {
                    return Ok(Some(format!(
                        "the kubelet of {name} runs with {how}; remove what overrides the option there, such as a file in \
                         its --config-dir or reservedSystemCPUs, and restart the kubelet"
                    )));
                }
            }
            Ok(_) => {
                tracing::warn!("cannot verify the options on {name}: its kubelet does not serve /configz");
            }
            Err(error) if error.is_refusal() || error.is_timeout() => {
                tracing::warn!("cannot verify the options on {name} at its kubelet's /configz: {error}");
                if error.is_timeout() {
                    timeouts += 1;
                    if timeouts == MOST_TIMEOUTS {
                        tracing::warn!(
                            "{timeouts} kubelets do not answer, so the remaining ones are not read"
                        );
                        break;
                    }
                    api = connect().await?.with_timeout(LIMIT);
                }
            }
            Err(error) => return Err(error),
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use axum::Json;
    use axum::http::{StatusCode, Uri};
    use serde_json::json;

    use super::*;
    use crate::security::tls::client::Connection;

    #[tokio::test]
    async fn a_ready_kubelet_with_another_value_is_named_even_after_unreadable_ones() {
        let router = axum::Router::new().fallback(|uri: Uri| async move {
            let (status, pods) = match uri.path() {
                "/api/v1/nodes/good/proxy/configz" => (StatusCode::OK, 200),
                "/api/v1/nodes/other/proxy/configz" => (StatusCode::OK, 50),
                "/api/v1/nodes/closed/proxy/configz" => (StatusCode::SERVICE_UNAVAILABLE, 0),
                _ => (StatusCode::NOT_FOUND, 0),
            };
            (status, Json(json!({"kubeletconfig": {"maxPods": pods}})))
        });
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(async move { axum::serve(listener, router).await });
        let connect =
            || async move { Ok::<_, ApiError>(Api::new(Connection::open_plain(address, LIMIT).await?)) };
        let options =
            Published::default().next(&[("kubelet.maxPods".to_owned(), "200".to_owned())].into(), true);
        let node = |name: &str, ready: &str| {
            let status = json!({"conditions": [{"type": "Ready", "status": ready}]});
            serde_json::from_value::<Node>(json!({"metadata": {"name": name}, "status": status})).unwrap()
        };
        let mut nodes =
            vec![node("good", "True"), node("closed", "True"), node("off", "True"), node("other", "Unknown")];
        assert_eq!(mismatch(connect, &nodes, &options).await.unwrap(), None);
        nodes.push(node("other", "True"));
        let text = mismatch(connect, &nodes, &options).await.unwrap().unwrap();
        assert!(text.starts_with("the kubelet of other runs with maxPods=50 instead of 200; "), "{text}");
    }
}
