//! The relay's API: [`qb_portal::Site`] for one site and one session, or for requests that name no site. Which sites a
//! session may see is checked with each request.
//!
//! | file | holds |
//! |---|---|
//! | `observe` | the outermost layer: client address, request id, rate of an address, log, counts |
//! | `api` | the implementation of [`qb_portal::Site`] |
//! | `login` `sso_login` | verifies logins: by keys, and by single sign-on |
//! | `sso_refresh` | has sites fetch a provider's new key, and waits for it |
//! | `rights` | which sites a session may see, and who it is there |
//! | `orgs` | keys and invitations of an org; removal of a site |
//! | `org_keys` | whether a key may still act for its org |
//! | `invitations` | how a key joins an org |
//! | `join` | invitation links for the people of a site |
//! | `quota` | what an org may use |
//! | `reads` | views, current or as last read |
//! | `intents` | submitting intents, and their state |
//! | `tunnel` | tunnels to clusters |
//! | `register` `claim` | registration of sites |
//! | `fleets` `fleet_entries` `fleet_register` `bundles` | what people of a fleet read, append, register and upload |
//! | `fleet_create` | creates a fleet in an org |
//! | `fleet_restore` `fleet_archive` | takes a log that the relay has lost or never had, and then its archive |
//! | `downloads` | downloads of agent packages |
//! | `repository` | the published folder: signed repositories and `install.sh` |
//! | `line` | tunnels through which nodes download releases |

mod api;
pub(crate) mod bundles;
mod claim;
pub(crate) mod downloads;
pub(crate) mod fleet_archive;
mod fleet_checkpoints;
mod fleet_create;
pub(crate) mod fleet_entries;
mod fleet_register;
mod fleet_restore;
mod fleets;
mod intents;
pub(crate) mod invitations;
mod join;
pub(crate) mod line;
mod login;
pub(crate) mod observe;
pub(crate) mod org_keys;
pub(crate) mod orgs;
mod quota;
mod reads;
pub(crate) mod register;
pub(crate) mod repository;
mod rights;
mod sso_login;
mod sso_refresh;
mod tunnel;

use std::sync::Arc;

use qb_portal::view::Problem;
use qb_portal::{Answer, LoginOk};

use self::rights::find_site;
use crate::relay::Relay;
use crate::site::LiveSite;

/// The relay's API for a request.
pub(crate) struct RelayDoor {
    pub(crate) relay: Arc<Relay>,
    /// The session of the request, and the site that it names; none outside of requests.
    pub(crate) session: Option<DoorSession>,
}

/// A session, and the site that a request names.
pub(crate) struct DoorSession {
    login: LoginOk,
    site: Option<Arc<LiveSite>>,
}

impl RelayDoor {
    /// The site that the request names.
    fn site(&self) -> Answer<&Arc<LiveSite>> {
        let site = self.session.as_ref().and_then(|session| session.site.as_ref());
        site.ok_or_else(|| Problem::not_found::<&str>("site named", "", &[], "qb site list"))
    }

    /// The login of the request's session.
    fn login(&self) -> Option<&LoginOk> {
        self.session.as_ref().map(|session| &session.login)
    }
}

/// The error for data that the relay does not have while the site is not connected.
fn not_available(what: &str, why: &str) -> Problem {
    let remedy = "use a node of the site, or try again when the site is connected";
    Problem::unavailable(what, why, remedy)
}
