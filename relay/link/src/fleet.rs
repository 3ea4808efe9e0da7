//! The exchange between a relay and a site of a fleet: the bodies of `POST /v1/sites/{site}/fleet` on a link.
//!
//! The response states the site's position, so a lost or repeated request does no harm. Fields are added as
//! [`qb_model::wire`] describes.

use qb_model::action::FleetHead;
use qb_model::fleet::sync::{Offer, Want};
use qb_model::statement::SignedBytes;
use qb_model::wire::{Form, WireError, append_body, body_exact};
use qb_model::{Digest, PublicKey};
use serde::{Deserialize, Serialize};

use crate::fleet_archive::{ArchiveRequest, ArchiveResponse};

/// What the relay sends.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncRequest {
    /// What the site lacks; none if the relay only asks.
    pub offer: Option<Offer>,
    /// The SHA-256 of the report that the relay has.
    pub report: Option<Digest>,
    /// The SHA-256 of the proof that the relay has.
    pub proof: Option<Digest>,
    /// Entries for the site's copy of the log. A piece without any only asks how far that copy is.
    #[serde(default)]
    pub copy: Option<CopyPiece>,
    /// A request about the files of the fleet's archive at the site.
    #[serde(default)]
    pub archive: Option<ArchiveRequest>,
}

/// How far a site's copy of the fleet's log is. A copy has the entries that an owner's checkpoint names, and all later ones.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyPosition {
    /// The signer of its checkpoint, and the number of the last entry that this covers. None if it has every entry.
    pub checkpoint: Option<(PublicKey, u64)>,
    /// Its last entry; none if it is empty.
    pub last: Option<FleetHead>,
}

/// Entries for a site's copy. The site stores them unverified, since `qb` verifies a copy when it reads one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyPiece {
    /// The position that it continues; none if it begins a new copy.
    pub after: Option<CopyPosition>,
    /// The position with its entries.
    pub reaches: CopyPosition,
    /// The envelope of a new copy's checkpoint.
    pub checkpoint: Option<String>,
    /// Envelopes, oldest first, each followed by a line break.
    pub entries: String,
}

/// What the site answers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncResponse {
    /// Its position after the offer; none if it is in no fleet.
    pub want: Option<Want>,
    /// Its own results of rollouts.
    pub results: Vec<SignedBytes>,
    /// The JSON of its signed report, unless the relay has it.
    pub report: Option<String>,
    /// The JSON of the proof for that report, unless the relay has it.
    pub proof: Option<String>,
    /// Whether the node reaches no voter, so that nobody can sign a current report.
    pub no_voter: bool,
    /// The position of its copy after the request's piece. None without a piece, or if no voter keeps a copy.
    #[serde(default)]
    pub copy: Option<CopyPosition>,
    /// The answer to the request about the archive. None without one, or if no voter could carry it out.
    #[serde(default)]
    pub archive: Option<ArchiveResponse>,
}

macro_rules! encoding {
    ($($message:ty),*) => {$(
        impl $message {
            /// The HTTP body.
            pub fn encode(&self) -> Vec<u8> {
                // Serializing into memory fails for no type of the model.
                append_body(Form::Sized, self, Vec::new()).unwrap_or_default()
            }

            /// Reads an HTTP body.
            ///
            /// # Errors
            /// The bytes are not exactly one such message.
            pub fn decode(body: &[u8]) -> Result<Self, WireError> {
                body_exact(Form::Sized, body)
            }
        }
    )*};
}

encoding!(SyncRequest, SyncResponse);
