//! Checkpoints: a person's signed statement of which entries were in force at a head of the fleet's log.
//!
//! A checkpoint is not an entry, and no site acts on one. It gives no rights: a reader still verifies each entry, and the
//! chain of people entries from the first on. It only says that nothing in force is missing, and a reader accepts that only
//! from somebody who could sign all that the reader can.

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::entry::Binding;
use super::error::{FleetError, parse_json};
use super::log::FleetLog;
use super::people::People;
use super::selector::Selector;
use crate::basics::ids::{Digest, Millis, PublicKey};
use crate::orders::action::{FleetHead, Role};
use crate::orders::validate::ensure;
use crate::signing::dsse::Purpose;
use crate::signing::envelope::Envelope;
use crate::signing::key::{KeyId, KeyKind, verify_kind};

/// What is signed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Checkpoint {
    /// 1.
    pub v: u8,
    /// The last entry that it covers.
    pub head: FleetHead,
    /// The SHA-256 over the digests of the entries in force, from entry 0 to the head.
    pub entries: Digest,
    /// The signer's roles then. It may rest on the checkpoint of somebody who had no more, so later roles do not count.
    pub roles: Vec<Binding>,
}

/// The rights of whoever has vouched for a log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voucher {
    roles: Vec<Binding>,
    /// False for the key of a pipeline.
    is_full: bool,
}

/// A well-formed checkpoint. Parsing says nothing about its signature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedCheckpoint {
    checkpoint: Checkpoint,
    envelope: Envelope,
    signer: KeyId,
}

fn refused(text: &str) -> FleetError {
    FleetError::refused("checkpoint", text, "qb fleet audit")
}

fn digest_until(log: &FleetLog, seq: u64) -> Digest {
    let entries = log.entries().iter().take_while(|signed| signed.entry().seq <= seq);
    Digest(entries.fold(Sha256::new(), |hash, signed| hash.chain_update(signed.digest().0)).finalize().into())
}

impl Voucher {
    /// The rights of a key. None if it may not sign checkpoints: it is a viewer's, or a web page uses it.
    fn of(people: &People, key: &PublicKey, now: Millis) -> Option<Self> {
        let who = people.signatory(key, now).filter(|who| !who.class.listed().is_browser())?;
        let voucher = Self { roles: people.roles(&who.admin).to_vec(), is_full: who.class.is_full() };
        voucher.roles.iter().any(|binding| binding.role >= Role::Operator).then_some(voucher)
    }

    /// Whether the holder of the key `reader` may rely on it, because it could sign all that they can. A key that belongs
    /// to nobody, such as a recovery key, needs an owner of all sites.
    pub fn suits(&self, people: &People, reader: &PublicKey, now: Millis) -> bool {
        let needed = match people.signatory(reader, now) {
            Some(_) => Self::of(people, reader, now),
            None => Some(Self {
                roles: vec![Binding { role: Role::Owner, sites: Selector::all() }],
                is_full: true,
            }),
        };
        let has = |need: &Binding| {
            let covers =
                |own: &Binding| own.role >= need.role && (own.sites.is_all() || own.sites == need.sites);
            need.role < Role::Operator || self.roles.iter().any(covers)
        };
        needed.is_none_or(|needed| (self.is_full || !needed.is_full) && needed.roles.iter().all(has))
    }
}

impl Checkpoint {
    /// The checkpoint of a compacted log, for `key` to sign. None if that key may not, or the log
    /// [has history](FleetLog::has_history).
    pub fn draft(log: &FleetLog, key: &PublicKey, now: Millis) -> Option<Envelope> {
        let roles = Voucher::of(log.people(), key, now).filter(|_| !log.has_history())?.roles;
        let checkpoint = Self { v: 1, head: log.head(), entries: digest_until(log, log.head().seq), roles };
        Some(Envelope::sign(Purpose::FleetCheckpoint, serde_json::to_vec(&checkpoint).ok()?, &[]))
    }
}

impl SignedCheckpoint {
    /// Reads the envelope of a checkpoint.
    ///
    /// # Errors
    /// It is none, or does not have exactly one signature.
    pub fn parse(bytes: &[u8]) -> Result<Self, FleetError> {
        let envelope = Envelope::parse(bytes).map_err(FleetError::malformed)?;
        ensure(envelope.purpose() == Purpose::FleetCheckpoint, "payloadType", "is not that of a checkpoint")?;
        let checkpoint: Checkpoint = parse_json(envelope.payload(), "a checkpoint")?;
        ensure(checkpoint.v == 1, "v", "is not 1")?;
        let [line] = envelope.signatures() else {
            return Err(refused("a checkpoint must have exactly one signature"));
        };
        let signer = line.keyid.parse().map_err(FleetError::malformed)?;
        Ok(Self { checkpoint, envelope, signer })
    }

    /// The last entry that it covers.
    pub fn head(&self) -> FleetHead {
        self.checkpoint.head
    }

    /// The key that claims to have signed it.
    pub fn signer(&self) -> PublicKey {
        self.signer.key
    }

    /// Checks that a log holds exactly the entries that it names, up to its head.
    ///
    /// # Errors
    /// The log has others.
    pub fn check_entries(&self, log: &FleetLog) -> Result<(), FleetError> {
        let Checkpoint { head, entries, .. } = &self.checkpoint;
        let is_same = log.contains(head) && digest_until(log, head.seq) == *entries;
        if is_same { Ok(()) } else { Err(refused("the checkpoint names other entries")) }
    }

    /// Checks that one of the `people` has signed it, and returns their rights then. Pass the newest people, so that a
    /// removal voids it. With a `reader`, the signer must [suit](Voucher::suits) that key, both then and now.
    ///
    /// # Errors
    /// The signature is not valid, or the signer has too few rights.
    pub fn check_signer(
        &self,
        people: &People,
        reader: Option<&PublicKey>,
        now: Millis,
    ) -> Result<Voucher, FleetError> {
        let KeyId { kind, key } = self.signer;
        let is_signed = people.signatory(&key, now).is_some_and(|who| KeyKind::of(who.class) == kind)
            && self.envelope.signatures().iter().any(|line| {
                verify_kind(kind, Purpose::FleetCheckpoint, self.envelope.payload(), &key, &line.sig)
            });
        let present = Voucher::of(people, &key, now).filter(|_| is_signed);
        let present =
            present.ok_or_else(|| refused("no present operator or owner has signed the checkpoint"))?;
        let then = Voucher { roles: self.checkpoint.roles.clone(), is_full: present.is_full };
        if reader.is_some_and(|key| !present.suits(people, key, now) || !then.suits(people, key, now)) {
            return Err(refused("the signer of the checkpoint has fewer rights than your key"));
        }
        Ok(then)
    }
}
