//! The links of gateways and standbys, from the upgrade of a connection to its end.
//!
//! | file | holds |
//! |---|---|
//! | `accept` | the route, and the upgrade to a WebSocket |
//! | `session` | one link: handshake, messages of the agent |
//! | `end` | why a link ends |
//! | `writer` | messages to the agent |
//! | `request` | HTTP requests to the site |
//! | `refresh` | reads the site's views |
//! | `receipts` | stores receipts |

mod accept;
mod end;
pub(crate) mod listed;
mod receipts;
pub(crate) mod refresh;
pub(crate) mod request;
mod session;
mod writer;

pub(crate) use accept::routes;
