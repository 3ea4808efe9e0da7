//! The order of the layers around the API's routes and the pages.

use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::middleware::{from_fn, from_fn_with_state};

use crate::door::{Access, Door, DoorConfig, authorize, guard};
use crate::openapi;
pub use crate::routes::ROUTES;
use crate::routes::routes;
use crate::site::Site;

/// The paths that programs may serve to anybody beside the API: pages, and a relay's link, probes and packages. A link
/// authenticates its node in its own handshake. [`api_with_pages`] answers 404 for any other added route.
pub const PUBLIC_PATHS: &[&str] = &[
    "/",
    "/assets/{name}",
    "/{site}",
    "/{site}/{page}",
    "/{site}/{page}/{object}",
    "/{site}/{page}/{object}/{tab}",
    "/v1/link",
    "/readyz",
    "/join",
    "/packages/repository/{*path}",
    "/packages/{site}/SHA256SUMS",
    "/packages/{site}/bundles/{file}",
    "/packages/qb-agent.deb",
    "/packages/qb-agent.rpm",
    "/packages/qb-agent.arm64.deb",
    "/packages/qb-agent.aarch64.rpm",
    "/packages/{site}/qb-agent.deb",
    "/packages/{site}/qb-agent.rpm",
    "/packages/{site}/qb-agent.arm64.deb",
    "/packages/{site}/qb-agent.aarch64.rpm",
];

/// The API of a site at a door.
pub fn api(site: Arc<dyn Site>, door: DoorConfig) -> Router {
    api_with_pages(site, door, Router::new())
}

/// The API and the web portal at a door. Pages need no session, because they hold no data of the site. They have their
/// own content security policy. `pages` must have no fallback route: the API answers unknown paths.
pub fn api_with_pages(site: Arc<dyn Site>, door: DoorConfig, pages: Router) -> Router {
    let door = Door::new(site, door, || Bytes::from(openapi::document().to_string()));
    let rules = from_fn_with_state((Arc::clone(&door), ROUTES), authorize::api);
    let public = from_fn_with_state(authorize::PublicPaths(PUBLIC_PATHS), authorize::public);
    let origin = from_fn_with_state(Arc::clone(&door), guard::origin);
    let outermost = from_fn_with_state(Arc::clone(&door), guard::door);
    let api = routes().route_layer(rules).route_layer(origin);
    api.with_state(door)
        .merge(pages.layer(from_fn(guard::page)).layer(public))
        .fallback(guard::no_route)
        .method_not_allowed_fallback(guard::no_method)
        .layer(outermost)
}

/// Another API and the web portal behind the checks that every door on a network has: the `Host` header (421), the
/// origin (403), a deadline, security headers. `api` authenticates requests itself.
pub fn guarded(access: Access, api: Router, pages: Router) -> Router {
    let access = Arc::new(access);
    api.route_layer(from_fn_with_state(Arc::clone(&access), guard::foreign))
        .merge(pages.layer(from_fn(guard::page)))
        .fallback(guard::no_route)
        .method_not_allowed_fallback(guard::no_method)
        .layer(from_fn_with_state(access, guard::outside))
}
