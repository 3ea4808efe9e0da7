//! The state that all members of the site agree on, and this node's part in that.
//!
//! | file | content |
//! |---|---|
//! | `proposals` | submits intents and commands to the leader until there is an outcome |
//! | `screening` `rejections` | the leader's check before anything enters the log, and its limit on refused intents |
//! | `queue` | orders that wait for other orders |
//! | `level` | whether the feature level may rise |
//! | `addons` | the versions of add-ons of the catalogue, and whether they fit their cluster |
//! | `settings` | the leader's checks of concurrent changes to a setting |
//! | `held_options` | the options of a cluster that a compromised key changed |
//! | `state_machine` | applies log entries to the state and publishes it |
//! | `leader` | the leader's loop: runs the planner and carries out its decisions |
//! | `seats` | who votes: the leader's autopilot, and each node's own seat |
//! | `node_commands` | commands that this node signs: results of its orders, its address |
//! | `clocks` | the site's time, from signed clocks of the voters |
//! | `attestation` | checkpoints: a majority of the voters signs the state |
//! | `epochs` | recovery after the loss of most voters, backup and restore |
//! | `sso_keys` | the machines that fetch the identity provider's keys, and sign them into the trust log |
//! | `archive` | audit records on disk, after the state has dropped them |
//! | `fleet_copy` | a copy of the fleet's log on a voter's disk, from which an owner rebuilds a relay |
//! | `read_index` `records` | linearizable reads; access to the audit chain |

pub mod addons;
pub mod archive;
pub mod attestation;
pub mod clocks;
pub mod epochs;
pub mod fleet_copy;
pub mod held_options;
pub mod leader;
pub(crate) mod level;
pub mod node_commands;
pub mod proposals;
pub(crate) mod queue;
pub mod read_index;
pub mod records;
pub mod rejections;
pub(crate) mod screening;
pub mod seats;
pub mod settings;
pub mod sso_keys;
pub mod state_machine;
