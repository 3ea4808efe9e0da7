//! Routes about the door itself.

use std::sync::Arc;

use axum::extract::State;
use axum::http::header::{self, HeaderName};
use bytes::Bytes;

use crate::door::Door;

/// Check that the process answers. The answer says nothing about the site.
#[utoipa::path(get, path = "/healthz", tag = "door",
    responses((status = 200, body = String, content_type = "text/plain")))]
pub(crate) async fn healthz() -> &'static str {
    "ok\n"
}

/// Read the OpenAPI document of this API.
#[utoipa::path(get, path = "/v1/openapi.json", tag = "door",
    responses((status = 200, description = "The OpenAPI document.", content_type = "application/json")))]
pub(crate) async fn document(State(door): State<Arc<Door>>) -> ([(HeaderName, &'static str); 1], Bytes) {
    ([(header::CONTENT_TYPE, "application/json")], Bytes::clone(&door.document))
}
