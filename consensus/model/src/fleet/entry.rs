//! An entry of a fleet's log.
//!
//! These are signed bytes: a new member or meaning needs a new payload type.

mod body;
mod signed;
mod subject;

use serde::{Deserialize, Serialize};

pub use super::error::FleetError;
pub use body::{Binding, Body, Change, Founding, ListedSite, site_lists};
pub(crate) use signed::EntrySignature;
pub use signed::SignedEntry;

use super::error::parse_json;
use crate::basics::ids::{Digest, Millis, Name};
use crate::orders::validate::{ValueError, ensure};
use crate::signing::dsse::{Purpose, Signer};
use crate::signing::envelope::Envelope;

/// What the first entry names as its fleet, its parent and its people.
pub const NO_ENTRY: Digest = Digest([0; 32]);
/// What the names of a fleet's people begin with at its sites.
pub const ADMIN_PREFIX: &str = "fleet-";
/// The longest name of a person, in bytes. With [`ADMIN_PREFIX`] it is still a name.
const NAME_BYTES: usize = 63 - ADMIN_PREFIX.len();

/// One entry. JSON only: what is stored is its envelope.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    /// 1.
    pub v: u8,
    /// The fleet: the digest of its first entry.
    pub fleet: Digest,
    /// Its sequence number, from 0.
    pub seq: u64,
    /// The digest of the entry before it.
    pub parent: Digest,
    /// The digest of the last entry before it that [changed the people](Body::is_people).
    pub people: Digest,
    /// Its author. For a recovery, one of the new owners.
    pub by: Name,
    /// When it was signed, by the signer's clock.
    pub issued_ms: Millis,
    /// What it says.
    pub body: Body,
}

impl Entry {
    /// The first entry of a new fleet. Every key of every founder must sign it.
    pub fn first(by: Name, issued_ms: Millis, founding: Founding) -> Self {
        let body = Body::Found(founding);
        Self { v: 1, fleet: NO_ENTRY, seq: 0, parent: NO_ENTRY, people: NO_ENTRY, by, issued_ms, body }
    }

    /// Reads a payload and checks every limit that needs no state.
    ///
    /// # Errors
    /// It does not have the exact form.
    pub fn parse(payload: &[u8]) -> Result<Self, FleetError> {
        let entry: Self = parse_json(payload, "a fleet entry")?;
        ensure(entry.v == 1, "v", "is not 1")?;
        let is_first = matches!(entry.body, Body::Found(_));
        let has_no_links = [entry.fleet, entry.parent, entry.people] == [NO_ENTRY; 3];
        let is_placed = is_first == (entry.seq == 0) && is_first == has_no_links;
        ensure(is_placed, "seq", "must be 0, without links, in exactly the entry that creates the fleet")?;
        check_name(&entry.by)?;
        entry.body.check(entry.issued_ms)?;
        Ok(entry)
    }

    /// The payload: compact JSON.
    pub fn to_payload(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Checks the entry and signs it. Further signatures can be added to the envelope.
    ///
    /// # Errors
    /// It exceeds a limit, so nobody would accept it.
    pub fn sign(&self, signers: &[&dyn Signer]) -> Result<Envelope, FleetError> {
        let payload = self.to_payload();
        Self::parse(&payload)?;
        Ok(Envelope::sign(Purpose::FleetEntry, payload, signers))
    }
}

/// The admin that a person of a fleet is at its sites: `fleet-ann` for `ann`. A name that is too long for a fleet is
/// returned unchanged.
pub fn site_name(person: &Name) -> Name {
    format!("{ADMIN_PREFIX}{person}").parse().unwrap_or_else(|_| person.clone())
}

fn check_name(person: &Name) -> Result<(), ValueError> {
    ensure(
        person.as_str().len() <= NAME_BYTES,
        "admin",
        format_args!("is longer than {NAME_BYTES} characters"),
    )
}
