//! The exchange between a relay and a site of a fleet: the bodies of `POST /v1/sites/{site}/fleet` on a link.
//!
//! The response states the site's position, so a lost or repeated request does no harm. Fields are added as
//! [`qb_model::wire`] describes.

use qb_model::Digest;
use qb_model::fleet::sync::{Offer, Want};
use qb_model::statement::SignedBytes;
use qb_model::wire::{Form, WireError, append_body, body_exact};
use serde::{Deserialize, Serialize};

/// What the relay sends.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncRequest {
    /// What the site lacks; none if the relay only asks.
    pub offer: Option<Offer>,
    /// The SHA-256 of the report that the relay has.
    pub report: Option<Digest>,
    /// The SHA-256 of the proof that the relay has.
    pub proof: Option<Digest>,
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
