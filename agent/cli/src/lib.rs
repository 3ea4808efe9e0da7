//! `qb`: the command line of qb. It is an HTTP client that signs.
//!
//! ```text
//!  args ──> cmd/<noun>/<verb> ──> context (Session) ──> qb-client ──> door: unix socket, agent, relay
//!               │     └> change: prepare > plan > confirm > sign > send
//!               └> out: tables, plans, progress <── what qb-client reports
//! ```
//!
//! | folder | content |
//! |---|---|
//! | `args` | the flags of every command, and arguments that several commands share |
//! | `cmd` | the commands with their arguments and help: `cmd/node/rename.rs` is `qb node rename`, and `cmd/node/mod.rs` registers it |
//! | `change` | plans and confirmations between the steps of a change in `qb-client` |
//! | `fleet` | the session with a fleet, with flags and confirmations |
//! | `follow` | `--watch`, `--no-wait` and Ctrl-C |
//! | `prompt` | questions on the terminal, passphrases, stdin |
//! | `context` | the flags of one run, and the session with a site |
//! | `sso` | obtains ID tokens and keys from an OpenID Connect provider |
//! | `access` | access to a cluster's API server: certificates, tunnels, kubeconfigs |
//! | `portal` | the web portal on this computer, whose changes `qb` signs |
//! | `rest` | plain REST routes, each of which runs a command |
//! | `out` | prints tables, plans, progress and documents |
//!
//! `interrupt` handles Ctrl-C. Connections, keys, files and proofs are in `qb-client`, whose modules are re-exported here.
//!
//! Rules:
//! - A change of a site is a signed intent and nothing else. `qb` builds and describes it itself, and never signs
//!   content that an agent or a relay has made.
//! - Secrets are in files of mode 0600, in variables that the user sets and in memory, never in arguments or messages.
//! - Everything from outside has a maximum size, and control characters are escaped before it is printed.
//! - `--plan` changes nothing.
//! - Folders do not import each other in a circle.

pub mod access;
pub mod args;
pub mod change;
pub mod cmd;
pub mod context;
pub mod fleet;
pub mod follow;
pub mod interrupt;
pub mod out;
pub mod portal;
pub mod prompt;
pub mod rest;
pub mod sso;

pub use qb_client::{client, door, openssh, proof, random, released, sentence, signer};

/// Errors and exit codes.
pub mod error {
    pub use qb_client::error::{Error as CliError, Exit, sentence};
}

/// The files on this computer.
pub mod local {
    pub use qb_client::local::*;

    /// Reads and writes files, and reads stdin in place of one.
    pub mod files {
        pub use qb_client::local::files::*;

        pub use crate::prompt::stdin::{read_stdin, read_text_or_stdin};
    }
}

/// Numbers, times and escaping, and the command that was typed.
pub mod text {
    pub use qb_client::text::*;

    pub use crate::args::typed::typed_command;
}
