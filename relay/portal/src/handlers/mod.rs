//! The handlers of all routes, three to six lines each: check the request, ask [`crate::Site`], answer.
//!
//! | file | holds |
//! |---|---|
//! | `extract` | the parts of a request, with their limits and checks |
//! | `reads` | routes that read |
//! | `writes` | `POST` routes |
//! | `events` | the event stream |
//! | `login` | login, logout, sessions |
//! | `join` | invitation links for people |
//! | `orgs` | orgs and registration, at a relay |
//! | `fleets` | fleet logs and reports, at a relay |
//! | `tunnel` | the upgrade to a tunnel |
//! | `certificate` | a cluster's client certificate for a web page |
//! | `meta` | health check and API document |

pub(crate) mod certificate;
pub(crate) mod events;
pub(crate) mod extract;
pub(crate) mod fleets;
pub(crate) mod join;
pub(crate) mod login;
pub(crate) mod meta;
pub(crate) mod orgs;
pub(crate) mod reads;
pub(crate) mod tunnel;
pub(crate) mod writes;
