//! qb-portal: the HTTP API of a site and its web portal, as agents and relays serve them.
//!
//! ```text
//!  unix socket --.                                                                the agent or relay
//!                +-- serve --> door/guard --> router --> handlers --> trait Site <-- implements it
//!  TLS ----------'  (limits)   (host, origin,              |
//!                               session)                view, error
//! ```
//!
//! Clients read views and submit signed intents. Doors differ in who may read: at a local socket everybody who may open
//! it, on a network everybody who logged in with an administrator's key or by single sign-on.
//!
//! | path | contents |
//! |---|---|
//! | `routes` | all routes with their rules |
//! | [`router`] | the layers around them |
//! | [`access`] | the rules: roles, classes of keys, what a relay may request |
//! | `handlers` | the handlers of the routes, and the checks of their input |
//! | [`site`] | [`Site`]: the interface to the program that has the site's state |
//! | [`bundle_pieces`] | uploads of bundles that can be resumed |
//! | `orgs` `fleets` [`fleet_bundles`] | [`Orgs`], [`Fleets`]: what only a relay has |
//! | [`join`] | invitation links for people, and the requests that wait at a door |
//! | [`view`] | the JSON documents |
//! | [`error`] | the error codes, and constructors of [`view::Problem`] |
//! | [`door`] | [`DoorConfig`], and the checks of each request |
//! | `login` | [`LoginExpected`], [`LoginOk`]: a login before and after its check |
//! | [`session`] | login nonces and sessions |
//! | [`sso`] | sessions by single sign-on |
//! | [`mod@serve`] | listeners, connections, deadlines |
//! | `compute` | [`compute()`]: long computations off the async workers |
//! | [`limits`] | all limits, with their reasons |
//! | [`openapi`] `openapi_payloads` | the OpenAPI document; `relay/portal/openapi.json` and `docs/api.md` are made from it |
//! | [`paths`] | the paths of the API for clients |
//! | `pages` | the web portal's files, which the program contains |
//! | [`install`] | the shell command that installs a site's agent package |
//! | [`tunnel`] | types of a tunnel to a cluster |
//!
//! # Invariants
//! - This crate does not depend on mesh, consensus or drivers, and touches no files and processes. Everything about a site
//!   comes from [`Site`], and no decision about a site is made here.
//! - No route changes a site by itself. Changes are signed, and verified where they are applied. A session only permits
//!   reading and submitting.
//! - Signed bytes are passed on unchanged.
//! - No handler that shows a site runs before its route's rule was checked.
//! - Every error is `application/problem+json` and says what to do.
//! - Every queue, table, body and wait has a limit in [`limits`].
//! - There are no cookies and no CORS headers: pages of other origins get nothing.

pub mod access;
pub mod bundle_pieces;
mod compute;
pub mod door;
pub mod error;
pub mod fleet_bundles;
pub mod fleet_move;
mod fleets;
mod handlers;
pub mod install;
pub mod join;
pub mod limits;
mod login;
pub mod openapi;
mod openapi_payloads;
mod orgs;
mod pages;
pub mod paths;
pub mod router;
mod routes;
pub mod serve;
pub mod session;
pub mod site;
pub mod sso;
mod suggest;
pub mod tunnel;
pub mod view;

pub use access::KeyRights;
pub use compute::compute;
pub use door::{Access, DoorConfig};
pub use fleets::Fleets;
pub use orgs::Orgs;
pub use pages::{assets, has_pages, pages, stored_bytes};
pub use router::{api, api_with_pages, guarded};
pub use serve::{Listener, Peer, serve, serve_tls};
pub use site::{Answer, IntentKey, LoginExpected, LoginOk, Site, SiteNames, Upload};
/// What describes documents as JSON Schema, for those of `qb`, too.
pub use utoipa;
