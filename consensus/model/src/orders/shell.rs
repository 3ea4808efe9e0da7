//! What is signed, sent and audited in a shell session.
//!
//! ```text
//!  qb                      agent                         executor                  helper
//!     <──────────────────────────────────── Challenge: its session key, a nonce
//!     Request: a grant over both session keys and the nonce ──>
//!                          enters it in the audit, or says that it cannot
//!     <──────────────────────────────────── Admitted
//!     <══ Message, encrypted with the session keys ══>   records   <── Message ──>
//! ```
//! The first three steps repeat for each renewal. A frame is a length of 4 bytes, big endian, and postcard. The order of
//! variants is a format: append new ones.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::basics::ids::{Digest, Name, Nonce16};
use crate::orders::document::GrantTarget;

/// Most bytes of input or output in one message.
pub const CHUNK_BYTES: usize = 16 * 1024;
/// Most bytes of a frame between `qb` and a machine.
pub const FRAME_BYTES: usize = 128 * 1024;
/// Most chunks in each direction that are not acknowledged. So a reader that stalls delays no renewal or revocation.
pub const WINDOW: usize = 32;
/// Capacity of a queue of frames. Peers that respect [`WINDOW`] do not fill it.
pub const QUEUE: usize = 8 * WINDOW;

/// What a session is for. The audit shows only this, since viewers and relays can read it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
pub enum Kind {
    /// A login shell.
    #[display("a root shell")]
    Shell,
    /// One command.
    #[display("a command as root")]
    Command,
    /// A file is written.
    #[display("an upload")]
    Upload,
    /// A file is read.
    #[display("a download")]
    Download,
}

/// The target of a grant for a session with this public key of the executor. The grant's `client_key` is that of `qb`,
/// and its `nonce` is the challenge.
pub fn session_target(machine_key: &[u8; 32], kind: Kind) -> GrantTarget {
    let hash = Sha256::new().chain_update(machine_key).chain_update([kind as u8]);
    GrantTarget::Shell(Digest(hash.finalize().into()))
}

/// What owners type to approve a grant. It names the admin, so that they sign for whom it is.
pub fn approval_code(admin: &Name, grant: &Digest) -> String {
    grant.0.iter().take(16).fold(format!("{admin}:"), |code, byte| format!("{code}{byte:02x}"))
}

/// The target of a grant that approves the request with this code.
pub fn approval_target(code: &str) -> GrantTarget {
    GrantTarget::ShellApproval(Digest(Sha256::digest(code).into()))
}

/// The size of a terminal in characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// Its height.
    pub rows: u16,
    /// Its width.
    pub columns: u16,
}

/// What the machine does in a session.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Job {
    /// Runs a program.
    Run {
        /// Nothing for a login shell, one script for `sh`, or a program and its arguments.
        command: Vec<String>,
        /// The value of `TERM` and the size, if it gets a terminal.
        terminal: Option<(String, Size)>,
    },
    /// Replaces a file with the input.
    Upload {
        /// The file, or its directory.
        path: String,
        /// The file's name, if `path` is a directory.
        name: String,
        /// Its permissions, if it is new.
        mode: u32,
    },
    /// Sends the file at this path as output.
    Download(String),
}

impl Job {
    /// What the session must be signed for.
    pub fn kind(&self) -> Kind {
        match self {
            Self::Run { command, .. } if command.is_empty() => Kind::Shell,
            Self::Run { .. } => Kind::Command,
            Self::Upload { .. } => Kind::Upload,
            Self::Download(_) => Kind::Download,
        }
    }
}

/// What `qb` and the helper tell each other. It has no `Debug`, since it can hold secrets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// The first message of `qb`.
    Start(Job),
    /// A chunk of input. An empty one is its end, which a closed connection is not.
    Input(Vec<u8>),
    /// The terminal has a new size.
    Resize(Size),
    /// A chunk of standard output.
    Stdout(Vec<u8>),
    /// A chunk of standard error.
    Stderr(Vec<u8>),
    /// One chunk was consumed.
    Ack,
    /// The last message of the helper: the exit code, or why the job failed.
    Exit(Result<u8, String>),
}

/// A frame from `qb`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Up {
    /// The answer to a challenge: the envelope of a grant for this kind of session.
    Request(Vec<u8>, Kind),
    /// An encrypted [`Message`].
    Sealed(Vec<u8>),
}

/// A frame to `qb`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Down {
    /// The executor's public key for this session, and the nonce that the next grant must have.
    Challenge([u8; 32], Nonce16),
    /// The request is not in the audit, and this many more owners must approve it.
    NeedsOwners(u8),
    /// The session is open for another period.
    Admitted,
    /// An encrypted [`Message`].
    Sealed(Vec<u8>),
    /// A sentence for the user.
    Notice(String),
    /// Keeps proxies from closing an idle tunnel.
    Ping,
    /// The machine has refused or ended the session.
    Refused(Refusal),
    /// Nothing follows.
    End,
}

/// Why a machine refuses or ends a session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// The stable code.
    pub code: String,
    /// The cause and the remedy.
    pub text: String,
}

impl Refusal {
    /// A refusal with this code and text.
    pub fn new(code: &str, text: impl std::fmt::Display) -> Self {
        Self { code: code.to_owned(), text: text.to_string() }
    }
}

/// What the audit records about a session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
pub enum Event {
    /// A valid request arrived.
    #[display("requested {_0}")]
    Requested(Kind),
    /// A valid request for another period arrived.
    #[display("signed the renewal of {_0}")]
    Renewed(Kind),
    /// These owners signed in place of a leader.
    #[display(
        "was admitted without a leader, on the signatures of {}",
        _0.iter().map(Name::as_str).collect::<Vec<_>>().join(", ")
    )]
    Approved(Vec<Name>),
    /// The session is over.
    #[display(
        "{} a session after {seconds} s, recording sha256:{}",
        if *is_cut { "was cut off from" } else { "ended" },
        recording.0.map(|byte| format!("{byte:02x}")).concat()
    )]
    Ended {
        /// How long it lasted.
        seconds: u64,
        /// Whether the machine ended it.
        is_cut: bool,
        /// SHA-256 of the machine's recording.
        recording: Digest,
    },
}
