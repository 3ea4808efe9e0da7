//! What a relay stores of a fleet. Signed documents are passed on unchanged, and clients verify them. All other fields are
//! the relay's own observations.

use qb_model::{Digest, Name, SiteId};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Creates a fleet at a relay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FleetRegistration {
    /// The org that the fleet and its sites belong to.
    #[schema(value_type = String)]
    pub org: Name,
    /// The envelope of entry 0 of the fleet log, as JSON text.
    pub entry: String,
    /// The later entries of a fleet that this relay has lost or never had. From release 0.4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<FleetRestore>,
}

/// A piece of a fleet's log. Send pieces from the `length` of each response on; the fleet is served once the last has arrived.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FleetRestore {
    /// The sequence number of the log's last entry.
    pub seq: u64,
    /// The digest of that entry.
    #[schema(value_type = String)]
    pub head: Digest,
    /// The envelope of a login, as JSON text, by a key of the org that owns all sites after that entry. Its nonce is the
    /// SHA-256 of the text `qb-fleet-restore ORG FLEET HEAD`, with both digests in full.
    pub proof: String,
    /// Envelopes of consecutive entries, as JSON text. The whole request may have 256 KiB.
    pub entries: Vec<String>,
    /// Present if the sender lacks some archived entries, so that those of the pieces are ascending but not consecutive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub partial: Option<FleetPartialLog>,
}

/// What a piece needs if archived entries are missing. The last piece has no entries, but `checkpoint` and `live`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FleetPartialLog {
    /// The sequence number of the last entry of the piece before. With 0, the relay discards earlier pieces.
    pub after: u64,
    /// The envelope of a checkpoint of the log's last entry by an owner of all sites, as JSON text.
    pub checkpoint: Option<String>,
    /// The sequence numbers of the entries that the checkpoint names.
    pub live: Vec<u64>,
}

/// Adds archived entries to a log that was restored without them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FleetArchive {
    /// The envelopes of consecutive entries that end just before `complete_from` of the last response, as JSON text. Others
    /// are ignored. Send none to learn that number.
    pub entries: Vec<String>,
}

/// How much a relay has of a fleet log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FleetArchiveView {
    /// Version of this document: 1.
    pub v: u8,
    /// The sequence number from which it has every entry; 0 if it has the whole log.
    pub complete_from: u64,
}

/// Stores a checkpoint: a person's word for which entries of a fleet log are in force.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FleetCheckpoint {
    /// Its envelope, as JSON text.
    pub checkpoint: String,
}

/// A checkpoint with a page of the entries that it names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FleetCheckpointView {
    /// Version of this document: 1.
    pub v: u8,
    /// Its envelope, as JSON text; null if the relay has none that suits the session's key.
    #[schema(required)]
    pub checkpoint: Option<String>,
    /// The envelopes of its entries from the requested sequence number on, as JSON text.
    pub entries: Vec<String>,
    /// Whether it names further entries.
    pub more: bool,
}

/// A fleet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FleetView {
    /// Version of this document: 1.
    pub v: u8,
    /// The digest of entry 0.
    #[schema(value_type = String)]
    pub id: Digest,
    /// Its name.
    #[schema(value_type = String)]
    pub name: Name,
    /// Its org.
    #[schema(value_type = String)]
    pub org: Name,
    /// The number of entries in its log.
    pub length: u64,
    /// How many more sites its org may register. Only in the list of fleets, from release 0.4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sites_left: Option<usize>,
    /// How many percent of its quota `fleet_mib` it uses. Only in the list of fleets, from release 0.4 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota_used: Option<usize>,
}

/// A page of a fleet log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FleetLogView {
    /// Version of this document: 1.
    pub v: u8,
    /// The number of entries in the whole log.
    pub length: u64,
    /// The envelopes from the requested sequence number on, as JSON text.
    pub entries: Vec<String>,
}

/// A page of a site's copy of its fleet's log. The site has not verified it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FleetCopyView {
    /// Version of this document: 1.
    pub v: u8,
    /// The fleet's id.
    #[schema(value_type = String)]
    pub fleet: Digest,
    /// The sequence number of the copy's last entry.
    pub seq: u64,
    /// The digest of that entry.
    #[schema(value_type = String)]
    pub head: Digest,
    /// The digest of the last change of people that the site has verified; null before it has any.
    #[schema(value_type = Option<String>, required)]
    pub people: Option<Digest>,
    /// The envelope of an owner's checkpoint, as JSON text. The copy has the entries that it names, and all later ones. Null
    /// if the copy has every entry.
    #[schema(required)]
    pub checkpoint: Option<String>,
    /// The envelopes of this page, as JSON text.
    pub entries: Vec<String>,
    /// The `offset` of the next page; null on the last.
    #[schema(required)]
    pub next: Option<u64>,
}

/// Appends an entry to a fleet log, or adds signatures to one that waits for approvals.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FleetAppend {
    /// The entry's envelope, as JSON text.
    pub entry: String,
    /// The parts of an order that names their root, as JSON text. They may be left out if the relay has them already.
    pub parts: Option<String>,
}

/// What an order holds for each site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FleetPartsView {
    /// The parts as they were uploaded, as JSON text.
    pub parts: String,
}

/// An entry that waits for the signatures of more owners.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FleetPendingView {
    /// The digest of its payload.
    #[schema(value_type = String)]
    pub id: Digest,
    /// Its envelope with the valid signatures so far, as JSON text.
    pub entry: String,
}

/// The latest reports of a fleet's sites.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FleetReportsView {
    /// Version of this document: 1.
    pub v: u8,
    /// The relay's time. Pass it as `since` to get only the sites that have reported or lost their link in the meantime.
    pub now_ms: u64,
    /// The sites that the session's key may see, by id.
    pub sites: Vec<FleetSiteView>,
}

/// A site of a fleet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FleetSiteView {
    /// Its id.
    #[schema(value_type = String)]
    pub site: SiteId,
    /// Its name.
    #[schema(value_type = String)]
    pub name: Name,
    /// Since when the relay has reached none of its voters; 0 if it never had a link, and null while one answers.
    #[schema(required)]
    pub disconnected_ms: Option<u64>,
    /// Its latest signed report, as JSON text; null if it has none, or none newer than `since`.
    #[schema(required)]
    pub report: Option<String>,
    /// The SHA-256 of the proof that the report's signer is a member. A cached proof with this digest is still current.
    #[schema(value_type = Option<String>, required)]
    pub proof: Option<Digest>,
}

/// Asks for the membership proofs of sites.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FleetProofsRequest {
    /// At most 200 sites. The answer ends once it has 24 MiB; ask again for the others then.
    #[schema(value_type = Vec<String>, max_items = 200)]
    pub sites: Vec<SiteId>,
}

/// The proof that the signer of a site's report is a member of the site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FleetProofView {
    /// The site.
    #[schema(value_type = String)]
    pub site: SiteId,
    /// The proof, as JSON text.
    pub proof: String,
}

/// Registers sites that are not founded yet to their fleet's org. The fleet log must list them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct FleetCharters {
    /// The envelopes of at most 200 charters, as JSON text.
    #[schema(max_items = 200)]
    pub charters: Vec<String>,
}

/// The result of the relay's last attempt to send on a channel.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RelayChannelView {
    /// The channel's name.
    #[schema(value_type = String)]
    pub name: Name,
    /// The latest intent or entry whose test message the relay has tried to send.
    #[schema(value_type = Option<String>, required)]
    pub tested: Option<Digest>,
    /// When the server last accepted a message of the relay.
    #[schema(required)]
    pub sent_ms: Option<u64>,
    /// Why the last attempt failed.
    #[schema(required)]
    pub error: Option<String>,
}
