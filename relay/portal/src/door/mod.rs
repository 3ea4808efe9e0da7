//! A door: one place where the API is served, with its own access rules, sessions and limits.
//!
//! | file | holds |
//! |---|---|
//! | `guard` | the checks that each request passes before its handler |
//! | `authorize` | enforces the rule of each route |
//! | `streams` | limits on open event streams |

pub(crate) mod authorize;
pub(crate) mod guard;
mod streams;

use std::sync::{Arc, LazyLock};

use axum::body::Bytes;
use qb_model::PublicKey;
use tokio::sync::Semaphore;

use crate::limits::UPLOADS;
use crate::site::Site;

pub(crate) use self::streams::{EventStreamSlot, EventStreams};
use crate::session::{MemorySessions, SessionStore};

/// Who may read at a door.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Access {
    /// A unix socket: whoever may open it may read, without a session. Changes are signed intents here, too.
    Local,
    /// A relay's link to the site. The relay has no session, and may use only routes with [`crate::access::Reach::Link`].
    Link,
    /// A network: every route but the login needs a session.
    Network {
        /// The door's origins as browsers send them: `https://10.20.3.11:8443`, without a slash at the end.
        origins: Vec<String>,
        /// The door's hosts as in the header `Host`: `10.20.3.11:8443`. Upper and lower case are the same.
        hosts: Vec<String>,
    },
}

/// Configuration of a door.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DoorConfig {
    /// Who may read.
    pub access: Access,
    /// The key of the node that answers. A login is signed for this key.
    pub server_key: PublicKey,
}

/// The state of an open door. Its sessions are not valid at another door.
pub(crate) struct Door {
    /// The site that the API shows.
    pub(crate) site: Arc<dyn Site>,
    /// The configuration, with hosts in lower case.
    pub(crate) config: DoorConfig,
    /// Nonces of started logins, and sessions.
    pub(crate) sessions: Arc<dyn SessionStore>,
    /// Limits the uploads that run at the same time.
    pub(crate) uploads: Arc<Semaphore>,
    /// Limits the open event streams.
    pub(crate) streams: Arc<EventStreams>,
    /// The OpenAPI document.
    pub(crate) document: LazyLock<Bytes>,
}

impl Door {
    /// Opens a door to `site` that answers with `document` at `/v1/openapi.json`.
    pub(crate) fn new(site: Arc<dyn Site>, mut config: DoorConfig, document: fn() -> Bytes) -> Arc<Self> {
        if let Access::Network { hosts, .. } = &mut config.access {
            hosts.iter_mut().for_each(|host| host.make_ascii_lowercase());
        }
        Arc::new(Self {
            streams: EventStreams::new(site.event_streams()),
            sessions: site.sessions().unwrap_or_else(|| Arc::new(MemorySessions::default())),
            site,
            config,
            uploads: Arc::new(Semaphore::new(UPLOADS)),
            document: LazyLock::new(document),
        })
    }
}
