//! How a machine becomes a member of its site, and which members a node connects to.
//!
//! | file | content |
//! |---|---|
//! | `entry` | brings a new machine into its site, by founding it or by knocking |
//! | `founding` | founds the site when a founder's intent names this node |
//! | `bootstrap` | founds a site that `qb apply` has prepared, and has it join its fleet |
//! | `knock` | the request of a machine to be admitted, and the answer of members; join tokens |
//! | `record` | the stored admission; verifies admissions and revocations |
//! | `roster` | which members the mesh connects to; what happens when this node is revoked |
//! | `succession` | verifies voters that this node's copy of the state does not have yet |
//! | `duplicates` | nodes whose key is used by two machines |
//! | `directory` | addresses of members and the list of voters, which voters send to all nodes |
//! | `join` | the command `qb-agent join`, which takes an invitation |
//! | `reset` `show` | the commands `qb-agent identity` and `qb-agent id` |

pub mod bootstrap;
pub mod directory;
pub mod duplicates;
pub mod entry;
pub mod founding;
pub mod join;
pub mod knock;
pub mod record;
pub mod reset;
pub mod roster;
pub mod show;
pub mod succession;
