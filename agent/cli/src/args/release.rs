//! `qb release`.

use clap::Subcommand;

/// The verbs of `qb release`.
#[derive(Debug, Subcommand)]
pub enum ReleaseCommand {
    /// List releases of Kubernetes with their end of support and how far they were tested; works offline
    List {
        /// List every known release, also older ones
        #[arg(long)]
        all: bool,
    },
}
