//! The answer to a request with a wrong field.

use qb_portal::error::shown;
use qb_portal::view::Problem;

/// An error about one field. It never quotes the value, which may be secret.
pub(super) fn invalid(field: &str, why: &str) -> Problem {
    let detail = format!("The field {} {why}.", shown(field));
    let remedy = "GET /v1/openapi.json describes all fields";
    Problem::new("bad_field", axum::http::StatusCode::BAD_REQUEST, "Bad request", detail, remedy)
}
