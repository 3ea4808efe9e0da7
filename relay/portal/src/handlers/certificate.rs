//! A client certificate for a web page, which cannot open a tunnel: the door opens one with the page's grant.

use axum::Json;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_link::LinkError;
use qb_link::limits::{GRANT_BYTES, REQUEST_BYTES};
use qb_link::noise::StaticKey;
use qb_link::tunnel::{Ask, ClientEnd, TunnelAnswer, dial};
use qb_model::document::{Grant, GrantTarget};
use qb_model::envelope::Envelope;

use crate::door::guard::JsonAnswer;
use crate::handlers::extract::{JsonBody, RequestContext};
use crate::site::Answer;
use crate::tunnel::Duplex;
use crate::view::{CertificateRequest, CertificateView, Problem};

/// The longest body: both documents in their encodings, and the rest.
const BODY_BYTES: usize = 2 * (GRANT_BYTES + REQUEST_BYTES) + 1_024;
/// Bytes that wait between the door's two ends of the tunnel.
const PIPE_BYTES: usize = 16 * 1_024;

/// Get a client certificate for a cluster, as the pages of a trusted portal do for a kubeconfig.
///
/// The door opens the tunnel in place of the caller, and the node at its end verifies the grant. So the door never has the
/// certificate's key, but could answer with a false authority. `qb` opens the tunnel itself.
#[utoipa::path(post, path = "/v1/sites/{site}/clusters/{name}/certificate", tag = "cluster",
    params(("name" = String, Path, description = "The cluster's name.")),
    request_body = CertificateRequest,
    responses((status = 200, body = CertificateView)))]
pub(crate) async fn certificate(
    context: RequestContext,
    body: JsonBody<CertificateRequest, BODY_BYTES>,
) -> JsonAnswer<CertificateView> {
    let (cluster, CertificateRequest { grant, request, tunnel_secret }) = (context.name("name")?, body.0);
    let site = certificate_grant(&grant)?.site;
    let ask = Ask { grant: grant.into_bytes(), request: decoded("request", &request)? };
    let secret = decoded("tunnel_secret", &tunnel_secret)?.try_into();
    let noise =
        StaticKey::from_secret(secret.map_err(|_| malformed("tunnel_secret", "it does not have 32 bytes"))?);

    let (own, carried) = tokio::io::duplex(PIPE_BYTES);
    let carried = Box::pin(async move { Ok(Box::new(carried) as Box<dyn Duplex>) });
    context.site.tunnel(&cluster, context.caller.login().cloned(), carried).await?;
    // The door has chosen the node itself.
    let end = ClientEnd { noise: &noise, site, cluster: &cluster, known: &|_| true };
    let failed = |why: &dyn std::fmt::Display| {
        Problem::unavailable(
            "The cluster issued no certificate",
            why.to_string(),
            "check that it is ready, and try again",
        )
    };
    match dial(own, &end, &ask).await {
        Ok((_, _, TunnelAnswer::Certificate(issued))) => Ok(Json(CertificateView {
            v: 1,
            certificate: issued.certificate,
            authority: issued.authority,
            expires_ms: issued.expires_ms,
        })),
        Ok(_) => Err(failed(&"the node opened a tunnel instead")),
        Err(LinkError::Turned { code, text }) => {
            Err(Problem::refused(&code, format!("The node refused the grant: {text}."), "sign a new grant"))
        }
        Err(error) => Err(failed(&error)),
    }
}

fn malformed(field: &str, why: impl std::fmt::Display) -> Problem {
    Problem::malformed(&format!("The field {field}"), why, "GET /v1/openapi.json has the schema")
}

fn decoded(field: &str, text: &str) -> Answer<Vec<u8>> {
    STANDARD.decode(text).map_err(|_| malformed(field, "it is not base64"))
}

/// Reads a grant without verifying it. One for anything but a certificate would open a tunnel that the door could use.
fn certificate_grant(envelope: &str) -> Answer<Grant> {
    let envelope = Envelope::parse(envelope.as_bytes()).map_err(|why| malformed("grant", why))?;
    let grant: Grant = serde_json::from_slice(envelope.payload()).map_err(|why| malformed("grant", why))?;
    match grant.target {
        GrantTarget::Certificate(_) => Ok(grant),
        _ => Err(malformed("grant", "its target is not a certificate")),
    }
}
