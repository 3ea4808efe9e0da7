//! All routes of the API, with who may use them.

use std::sync::Arc;

use axum::Router;
use qb_model::action::Role::{Operator, Owner, Viewer};

use crate::access::Keys::{Any, Full, NotBrowser};
use crate::access::Who::{Admin, Anybody, Fleet, OrgOwner, OrgOwnerOrSelf, Person, Session, SiteOrOrgOwner};
use crate::access::{LOG_READERS, Reach, Route};
use crate::door::Door;
use crate::handlers::{certificate, events, fleets, join, login, meta, orgs, reads, tunnel, writes};
use crate::{bundle_pieces, fleet_bundles};

/// One table makes the router and the rules, so that a route without a rule does not compile.
macro_rules! table {
    ($($method:ident $path:literal => $handler:path, $who:expr, $reach:ident;)*) => {
        /// Every route of the API, and who may use it. `docs/security.md` has the answers that tests expect.
        pub const ROUTES: &[Route] =
            &[$(Route { method: stringify!($method), path: $path, who: $who, reach: Reach::$reach }),*];

        pub(crate) fn routes() -> Router<Arc<Door>> {
            Router::new()$(.route($path, axum::routing::$method($handler)))*
        }
    };
}

table! {
    get "/healthz" => meta::healthz, Anybody, Door;
    get "/v1/openapi.json" => meta::document, Anybody, Door;
    get "/v1/login" => login::challenge, Anybody, Door;
    post "/v1/login" => login::login, Anybody, Door;
    get "/v1/sso" => login::sso_logins, Anybody, Door;
    post "/v1/register" => orgs::register, Anybody, Door;
    post "/v1/claims" => orgs::claim_sites, Anybody, Door;
    post "/v1/invitations" => orgs::join, Anybody, Door;
    post "/v1/join-requests" => join::request_to_join, Anybody, Door;
    delete "/v1/login" => login::logout, Session, Door;
    get "/v1/sessions" => login::sessions, Session, Door;
    delete "/v1/sessions/{id}" => login::end_session, Session, Door;
    get "/v1/sites" => reads::sites, Session, Link;
    get "/v1/sites/{site}" => reads::site, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/nodes" => reads::nodes, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/nodes/{node}" => reads::node, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/nodes/{node}/history" => reads::node_history, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/nodes/{node}/logs" => reads::node_logs, Admin(LOG_READERS.0, LOG_READERS.1), OnSite;
    get "/v1/sites/{site}/history" => reads::history, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/preflight" => reads::preflights, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/preflight/{run}" => reads::preflight_run, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/clusters" => reads::clusters, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/clusters/{name}" => reads::cluster, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/clusters/{name}/workloads" => reads::workloads, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/clusters/{name}/tunnel" => tunnel::tunnel, Person(Full), Link;
    post "/v1/sites/{site}/clusters/{name}/certificate" => certificate::certificate, Admin(Viewer, Full), Door;
    get "/v1/sites/{site}/access" => tunnel::access, Person(Any), Link;
    get "/v1/sites/{site}/admins" => reads::admins, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/tokens" => reads::tokens, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/bundles" => reads::bundles, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/bundles/{digest}" => reads::bundle_file, Admin(Viewer, Any), Door;
    get "/v1/sites/{site}/downloads" => reads::downloadable, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/intents" => reads::intents, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/intents/{id}" => reads::intent, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/events" => events::events, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/audit" => reads::audit, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/state" => reads::state, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/manifests" => reads::manifests, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/alerts" => reads::alerts, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/alerts/rules" => reads::alert_rules, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/care" => reads::care, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/metrics" => reads::metrics, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/head" => reads::head, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/attestation" => reads::attestation, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/charter" => reads::charter, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/backup" => reads::backup, Admin(Operator, NotBrowser), OnSite;
    get "/v1/sites/{site}/backups" => reads::backups, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/backups/targets" => reads::backup_targets, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/backups/volumes" => reads::volume_backups, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/alerts/channels" => reads::alert_channels, Admin(Viewer, Any), Link;
    get "/v1/sites/{site}/recovery" => reads::recovery, Admin(Viewer, Any), OnSite;
    get "/v1/sites/{site}/packages" => reads::packages, Admin(Viewer, Any), Link;
    get "/enroll/{site}" => reads::enrolment, Admin(Viewer, Any), Link;
    post "/v1/sites/{site}/intents" => writes::submit, Admin(Viewer, Any), Link;
    post "/v1/sites/{site}/plan" => writes::plan, Admin(Viewer, Any), Link;
    post "/v1/sites/{site}/preflight" => writes::preflight, Admin(Viewer, Any), Link;
    post "/v1/sites/{site}/bundles" => writes::push_bundle, Admin(Operator, Any), Link;
    post "/v1/sites/{site}/bundles/{digest}" => bundle_pieces::push, Admin(Operator, Any), Link;
    post "/v1/sites/{site}/downloads" => writes::download, Admin(Operator, Any), Link;
    post "/v1/sites/{site}/backup" => writes::take_backup, Admin(Owner, Full), OnSite;
    post "/v1/sites/{site}/invitations" => join::invite_person, Admin(Owner, Any), Door;
    get "/v1/sites/{site}/join-requests" => join::join_requests, Admin(Owner, Any), Door;
    get "/v1/orgs" => orgs::list_orgs, Session, Door;
    post "/v1/orgs/{org}/invitations" => orgs::invite, OrgOwner, Door;
    delete "/v1/orgs/{org}/invitations" => orgs::uninvite, OrgOwner, Door;
    post "/v1/orgs/{org}/keys/{key}" => orgs::set_role, OrgOwner, Door;
    delete "/v1/orgs/{org}/keys/{key}" => orgs::remove_key, OrgOwnerOrSelf, Door;
    delete "/v1/register/{site}" => orgs::unregister, SiteOrOrgOwner, Door;
    post "/v1/orgs/{org}/metrics-token" => orgs::create_metrics_token, OrgOwner, Door;
    delete "/v1/orgs/{org}/metrics-token" => orgs::revoke_metrics_token, OrgOwner, Door;
    get "/v1/metrics" => orgs::org_metrics, Anybody, Door;
    post "/v1/fleets" => fleets::create_fleet, Anybody, Door;
    get "/v1/fleets" => fleets::list_fleets, Session, Door;
    get "/v1/fleets/{fleet}/log" => fleets::fleet_log, Fleet(Viewer), Door;
    post "/v1/fleets/{fleet}/log" => fleets::append_entry, Fleet(Viewer), Door;
    get "/v1/fleets/{fleet}/checkpoint" => fleets::fleet_checkpoint, Fleet(Viewer), Door;
    post "/v1/fleets/{fleet}/checkpoint" => fleets::add_checkpoint, Fleet(Viewer), Door;
    post "/v1/fleets/{fleet}/archive" => fleets::add_archived, Fleet(Operator), Door;
    get "/v1/fleets/{fleet}/parts/{digest}" => fleets::fleet_parts, Fleet(Viewer), Door;
    get "/v1/fleets/{fleet}/pending" => fleets::pending_entries, Fleet(Viewer), Door;
    post "/v1/fleets/{fleet}/pending" => fleets::propose_entry, Fleet(Viewer), Door;
    delete "/v1/fleets/{fleet}/pending/{digest}" => fleets::discard_entry, Fleet(Viewer), Door;
    get "/v1/fleets/{fleet}/reports" => fleets::fleet_reports, Fleet(Viewer), Door;
    post "/v1/fleets/{fleet}/proofs" => fleets::fleet_proofs, Fleet(Viewer), Door;
    get "/v1/fleets/{fleet}/channels" => fleets::fleet_channels, Fleet(Viewer), Door;
    post "/v1/fleets/{fleet}/sites" => fleets::register_charters, Fleet(Operator), Door;
    get "/v1/fleets/{fleet}/bundles" => fleet_bundles::list, Fleet(Viewer), Door;
    post "/v1/fleets/{fleet}/bundles/{digest}" => fleet_bundles::put, Fleet(Operator), Door;
    delete "/v1/fleets/{fleet}/bundles/{digest}" => fleet_bundles::remove, Fleet(Operator), Door;
    get "/v1/sites/{site}/fleet/log" => fleets::fleet_copy, Admin(Operator, NotBrowser), Link;
    get "/v1/sites/{site}/fleet/bundles/{digest}" => fleets::fleet_bundle, Admin(Operator, NotBrowser), Link;
    post "/v1/sites/{site}/fleet" => fleets::sync_fleet, Admin(Owner, Full), Link;
}
