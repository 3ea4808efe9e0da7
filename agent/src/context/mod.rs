//! What almost every part of the agent works with.
//!
//! | file | content |
//! |---|---|
//! | `node` | the node: identity, site, connections, its copy of the replicated state; requests to other members; its seal key |
//! | `search` | what a member without a leader has found of its site, and whether it may be recovered there |
//! | `snapshots` | reads that state without holding a lock |
//! | `config` | options and configuration file; `config/resolved` fills in the defaults |
//! | `identity` `enrolment` `admission` `epochs` `door_certificate` | the agent's own files: its key, its site, how it was admitted, the site's epoch |
//! | `executor` | access to the executor, in this process or a separate one |
//! | `outbound` | the proxy and the certificate authorities for connections that leave the site |
//! | `transport` | carries consensus over the mesh |
//! | `files` `events` `text` | atomic writes, the event stream of the API, cleaning of texts from others |

pub mod admission;
pub mod config;
pub mod door_certificate;
pub mod enrolment;
pub mod epochs;
pub mod events;
pub mod executor;
pub mod files;
pub mod identity;
pub mod node;
pub mod outbound;
pub mod search;
pub mod snapshots;
pub mod text;
pub mod transport;
