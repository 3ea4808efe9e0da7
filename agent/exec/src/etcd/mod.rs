//! The data of a cluster, on its control plane nodes.
//!
//! | part | what |
//! |---|---|
//! | `backup/` | takes and seals backups |
//! | `replace/` | replaces this node's damaged member from the others |
//! | `restore/` | restores etcd from a backup |
//! | `upkeep/` | starts the backups, defragmentation and certificate renewals that are due |

pub(crate) mod backup;
pub(crate) mod replace;
pub(crate) mod restore;
pub(crate) mod upkeep;
