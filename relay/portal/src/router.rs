//! All routes of the API, and the order of the layers around them.

use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::middleware::{from_fn, from_fn_with_state};

use crate::door::{Access, Door, DoorConfig, guard};
use crate::handlers::{events, login, meta, orgs, reads, tunnel, writes};
use crate::openapi;
use crate::site::Site;

/// One table makes the router and the list of its routes, so that they cannot differ.
macro_rules! table {
    ($(#[$doc:meta])* $list:ident, $router:ident: $($method:ident $path:literal => $handler:path;)*) => {
        $(#[$doc])*
        pub const $list: &[(&str, &str)] = &[$((stringify!($method), $path)),*];

        fn $router() -> Router<Arc<Door>> {
            Router::new()$(.route($path, axum::routing::$method($handler)))*
        }
    };
}

table! {
    /// Routes that need no session: method and path.
    OPEN_ROUTES, open_routes:
    get "/healthz" => meta::healthz;
    get "/v1/openapi.json" => meta::document;
    get "/v1/login" => login::challenge;
    post "/v1/login" => login::login;
    post "/v1/register" => orgs::register;
    post "/v1/invitations" => orgs::join;
}

table! {
    /// Routes that need a session on a network: method and path.
    ROUTES, routes:
    delete "/v1/login" => login::logout;
    get "/v1/sessions" => login::sessions;
    delete "/v1/sessions/{id}" => login::end_session;
    get "/v1/sites" => reads::sites;
    get "/v1/sites/{site}" => reads::site;
    get "/v1/sites/{site}/nodes" => reads::nodes;
    get "/v1/sites/{site}/nodes/{node}" => reads::node;
    get "/v1/sites/{site}/nodes/{node}/history" => reads::node_history;
    get "/v1/sites/{site}/nodes/{node}/logs" => reads::node_logs;
    get "/v1/sites/{site}/history" => reads::history;
    get "/v1/sites/{site}/preflight" => reads::preflights;
    get "/v1/sites/{site}/preflight/{run}" => reads::preflight_run;
    get "/v1/sites/{site}/clusters" => reads::clusters;
    get "/v1/sites/{site}/clusters/{name}" => reads::cluster;
    get "/v1/sites/{site}/clusters/{name}/workloads" => reads::workloads;
    get "/v1/sites/{site}/clusters/{name}/tunnel" => tunnel::tunnel;
    get "/v1/sites/{site}/admins" => reads::admins;
    get "/v1/sites/{site}/tokens" => reads::tokens;
    get "/v1/sites/{site}/bundles" => reads::bundles;
    get "/v1/sites/{site}/bundles/{digest}" => reads::bundle_file;
    get "/v1/sites/{site}/intents" => reads::intents;
    get "/v1/sites/{site}/intents/{id}" => reads::intent;
    get "/v1/sites/{site}/events" => events::events;
    get "/v1/sites/{site}/audit" => reads::audit;
    get "/v1/sites/{site}/alerts" => reads::alerts;
    get "/v1/sites/{site}/alerts/rules" => reads::alert_rules;
    get "/v1/sites/{site}/care" => reads::care;
    get "/v1/sites/{site}/metrics" => reads::metrics;
    get "/v1/sites/{site}/head" => reads::head;
    get "/v1/sites/{site}/attestation" => reads::attestation;
    get "/v1/sites/{site}/charter" => reads::charter;
    get "/v1/sites/{site}/backup" => reads::backup;
    get "/v1/sites/{site}/backups" => reads::backups;
    get "/v1/sites/{site}/backups/targets" => reads::backup_targets;
    get "/v1/sites/{site}/alerts/channels" => reads::alert_channels;
    get "/v1/sites/{site}/recovery" => reads::recovery;
    get "/v1/sites/{site}/packages" => reads::packages;
    get "/enroll/{site}" => reads::enrolment;
    post "/v1/sites/{site}/intents" => writes::submit;
    post "/v1/sites/{site}/plan" => writes::plan;
    post "/v1/sites/{site}/preflight" => writes::preflight;
    post "/v1/sites/{site}/bundles" => writes::push_bundle;
    post "/v1/sites/{site}/downloads" => writes::download;
    post "/v1/sites/{site}/backup" => writes::take_backup;
}

table! {
    /// Routes that need a session, and that only a relay has an answer to: method and path.
    ORG_ROUTES, org_routes:
    get "/v1/orgs" => orgs::list_orgs;
    post "/v1/orgs/{org}/invitations" => orgs::invite;
    delete "/v1/orgs/{org}/invitations" => orgs::uninvite;
    post "/v1/orgs/{org}/keys/{key}" => orgs::set_role;
    delete "/v1/orgs/{org}/keys/{key}" => orgs::remove_key;
    delete "/v1/register/{site}" => orgs::unregister;
}

/// The API of a site at a door.
pub fn api(site: Arc<dyn Site>, door: DoorConfig) -> Router {
    api_with_pages(site, door, Router::new())
}

/// The API and the web portal at a door. Pages need no session, because they hold no data of the site. They have their
/// own content security policy. `pages` must have no fallback route: the API answers unknown paths.
pub fn api_with_pages(site: Arc<dyn Site>, door: DoorConfig, pages: Router) -> Router {
    let door = Door::new(site, door, || Bytes::from(openapi::document().to_string()));
    let session = from_fn_with_state(Arc::clone(&door), guard::session);
    let origin = from_fn_with_state(Arc::clone(&door), guard::origin);
    let outermost = from_fn_with_state(Arc::clone(&door), guard::door);
    let with_session = routes().merge(org_routes()).route_layer(session);
    let api = open_routes().merge(with_session).route_layer(origin);
    api.with_state(door)
        .merge(pages.layer(from_fn(guard::page)))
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
