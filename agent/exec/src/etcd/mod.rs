//! The data of a cluster, on its control plane nodes.
//!
//! | part | what |
//! |---|---|
//! | `backup/` | takes and seals backups |
//! | `restore/` | restores etcd from a backup |
//! | `upkeep/` | starts the backups, defragmentation and certificate renewals that are due |

pub(crate) mod backup;
pub(crate) mod restore;
pub(crate) mod upkeep;
