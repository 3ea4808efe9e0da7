//! Admins, keys, policy, publishers and relays, and the log that they come from.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::basics::ids::{Digest, Generation, Millis, Name, NodeId, PublicKey, SiteId, Version};
use crate::judgement::trust::{Membership, Signatory, Sso, TrustEntry, reaches};
use crate::orders::action::{KeyClass, KeyUse, NewKey, Policy, RevokeReason, Role};
use crate::orders::charter::{Charter, Recovery};
use crate::orders::intent::ObjectRef;

/// A key of an admin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct AdminKey {
    /// Where it is stored, as declared when it was added.
    pub class: KeyClass,
    /// When it ends by itself.
    pub expires: Option<Millis>,
}

impl AdminKey {
    /// Whether it may still sign at this log time.
    pub fn is_live(&self, log_time: Millis) -> bool {
        self.expires.is_none_or(|end| log_time < end)
    }

    /// Whether it counts for the last-owner rule: it never ends and is neither a browser's nor a pipeline's.
    pub fn is_lasting(&self) -> bool {
        self.expires.is_none() && self.class.is_full()
    }
}

/// A person who may sign.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admin {
    /// The person's name.
    pub name: String,
    /// What they may do.
    pub role: Role,
    /// Their keys.
    pub keys: BTreeMap<PublicKey, AdminKey>,
    /// How often this admin changed.
    pub generation: Generation,
}

impl Admin {
    /// Whether this is an owner who can sign for ever.
    pub fn is_lasting_owner(&self) -> bool {
        self.role == Role::Owner && self.keys.values().any(AdminKey::is_lasting)
    }
}

/// A publisher whose bundles may be installed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publisher {
    /// Its name.
    pub name: Name,
}

/// A relay whose key is pinned.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relay {
    /// Its address.
    pub url: String,
    /// The org that the site is tied to there.
    pub org: Option<Name>,
}

/// A removed key, and what it was used for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Former {
    pub(super) used_as: KeyUse,
    pub(super) reason: RevokeReason,
}

/// Recovery keys that owners chose, and when they replace the ones before.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextRecovery {
    /// The new ones; none if there are to be none.
    pub recovery: Option<Recovery>,
    /// From when, by log time.
    pub from: Millis,
}

/// Everything that actions on trust change. Apart from the log, so that a change can be tried on a
/// copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "TrustMembers")]
pub(super) struct Members {
    pub(super) admins: BTreeMap<Name, Admin>,
    /// Generations of removed admins. A new admin of the same name continues counting from there.
    pub(super) gone: BTreeMap<Name, Generation>,
    pub(super) policy: Policy,
    pub(super) publishers: BTreeMap<PublicKey, Publisher>,
    /// By driver, the oldest version that a node may begin with.
    pub(super) floors: BTreeMap<Name, Version>,
    pub(super) relays: BTreeMap<PublicKey, Relay>,
    pub(super) recovery: Option<Recovery>,
    pub(super) next_recovery: Option<NextRecovery>,
    /// How many keys admins who are no owners added to their own.
    pub(super) own_keys: BTreeMap<Name, u16>,
    pub(super) former: BTreeMap<PublicKey, Former>,
    /// From feature level 3 on.
    #[serde(default)]
    pub(super) sso: Option<Box<Sso>>,
    /// When owners last ended a person's logins, by the person's id. It outlasts the provider, which can be set again.
    #[serde(default)]
    pub(super) sso_revoked: BTreeMap<String, Millis>,
    /// From feature level 4 on.
    #[serde(default)]
    pub(super) trusts_portal: bool,
}

/// The intent that started the current epoch without a majority: a recovery or a restore. Epoch 0 starts with the
/// founding and has none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochRoot {
    /// Its number.
    pub number: u64,
    /// The node that began it alone: its first voter.
    pub node: NodeId,
    /// The intent.
    pub digest: Digest,
}

/// Separates the tags of epochs from all other hashes.
const EPOCH_DOMAIN: &[u8] = b"qb/epoch/1\0";

/// Who may do what at a site, derived from its charter and its trust log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustState {
    pub(super) site: SiteId,
    pub(super) charter: Vec<u8>,
    pub(super) members: Members,
    pub(super) log: Vec<TrustEntry>,
    pub(super) log_bytes: u64,
    pub(super) head: Digest,
    pub(super) root: Option<EpochRoot>,
    /// Entries up to the last one by which recovery keys replaced the owners: no intent may name a head
    /// before it, so that what owners signed until then is void.
    pub(super) recovered: u64,
    /// Entries up to the last one that set the site's time.
    pub(super) clocked: u64,
    /// From feature level 3 on.
    #[serde(default)]
    pub(super) fleet: Option<Box<Membership>>,
}

impl TrustState {
    /// The trust of a site whose log is empty.
    pub fn from_charter(charter: &Charter) -> Self {
        let body = charter.body();
        let founder = |f: &crate::orders::charter::Founder| {
            let keys = f.keys.iter().map(|k| (k.key, AdminKey::from(k))).collect();
            let admin = Admin { name: f.name.clone(), role: Role::Owner, keys, generation: Generation(1) };
            (f.admin.clone(), admin)
        };
        let relay =
            |r: &crate::orders::charter::CharterRelay| (r.key, Relay { url: r.url.clone(), org: None });
        let members = Members {
            admins: body.founders.iter().map(founder).collect(),
            gone: BTreeMap::new(),
            policy: Policy::default(),
            publishers: BTreeMap::new(),
            floors: BTreeMap::new(),
            relays: body.relays.iter().map(relay).collect(),
            recovery: body.recovery.clone(),
            next_recovery: None,
            own_keys: BTreeMap::new(),
            former: BTreeMap::new(),
            sso: None,
            sso_revoked: BTreeMap::new(),
            trusts_portal: body.trusts_portal(),
        };
        Self {
            site: charter.site_id(),
            charter: charter.envelope().to_vec(),
            members,
            log: Vec::new(),
            log_bytes: 0,
            head: charter.site_id().0,
            root: None,
            recovered: 0,
            clocked: 0,
            fleet: None,
        }
    }

    /// The site.
    pub fn site(&self) -> SiteId {
        self.site
    }

    /// The charter's envelope.
    pub fn charter(&self) -> &[u8] {
        &self.charter
    }

    /// All admins, by id: the site's own, and the people of its fleet who have a role here.
    pub fn admins(&self) -> &BTreeMap<Name, Admin> {
        &self.members.admins
    }

    /// The policy.
    pub fn policy(&self) -> &Policy {
        &self.members.policy
    }

    /// The publishers accepted now, by key.
    pub fn publishers(&self) -> &BTreeMap<PublicKey, Publisher> {
        &self.members.publishers
    }

    /// The oldest versions of drivers' software that a node may begin with, by driver.
    pub fn floors(&self) -> &BTreeMap<Name, Version> {
        &self.members.floors
    }

    /// The oldest version that a node may begin with, if this one of this driver is older.
    pub fn above(&self, driver: &Name, version: &Version) -> Option<&Version> {
        self.members.floors.get(driver).filter(|floor| version.precedence(floor).is_lt())
    }

    /// The relays trusted now, by key.
    pub fn relays(&self) -> &BTreeMap<PublicKey, Relay> {
        &self.members.relays
    }

    /// The recovery keys that stand at this log time.
    pub fn recovery(&self, log_time: Millis) -> Option<&Recovery> {
        self.members.recovery_at(log_time)
    }

    /// The recovery keys that owners chose and that do not stand yet at this log time.
    pub fn next_recovery(&self, log_time: Millis) -> Option<&NextRecovery> {
        self.members.next_recovery.as_ref().filter(|next| next.from > log_time)
    }

    /// The entry by which recovery keys replaced the owners last.
    pub fn last_recovery(&self) -> Option<&TrustEntry> {
        self.log.get(usize::try_from(self.recovered.checked_sub(1)?).ok()?)
    }

    /// The log, oldest entry first.
    pub fn log(&self) -> &[TrustEntry] {
        &self.log
    }

    /// The head of the log: the site's digest while it is empty.
    pub fn head(&self) -> Digest {
        self.head
    }

    /// The site's epoch: 0 since its founding, more with each recovery and restore.
    pub fn epoch(&self) -> u64 {
        self.root.map_or(0, |root| root.number)
    }

    /// Where that epoch began; none for the founding's.
    pub fn root(&self) -> Option<&EpochRoot> {
        self.root.as_ref()
    }

    /// Identifies this epoch of this site. In epoch 0 it is the site's digest, later the SHA-256 of a domain, the
    /// site, the epoch's number (8 bytes, big endian) and the intent that started it. Two intents with the same
    /// number therefore start different epochs.
    pub fn epoch_tag(&self) -> [u8; 32] {
        let Some(root) = &self.root else { return self.site.0.0 };
        let mut hash = Sha256::new();
        hash.update(EPOCH_DOMAIN);
        hash.update(self.site.0.0);
        hash.update(root.number.to_be_bytes());
        hash.update(root.digest.0);
        hash.finalize().into()
    }

    /// The admin with this key, and the key, unless it has expired.
    pub fn signatory(&self, key: &PublicKey, log_time: Millis) -> Option<Signatory> {
        self.members.signatory(key, log_time).map(|who| self.with_present_class(who, log_time))
    }

    /// What this key is, or was, used for here.
    pub fn key_use(&self, key: &PublicKey) -> Option<KeyUse> {
        let in_fleet = || self.fleet()?.keys.contains_key(key).then_some(KeyUse::Admin);
        self.members
            .key_use(key)
            .or_else(|| self.members.former.get(key).map(|f| f.used_as))
            .or_else(in_fleet)
    }

    /// Whether this key was revoked as compromised.
    pub fn is_compromised(&self, key: &PublicKey) -> bool {
        self.members.former.get(key).is_some_and(|f| f.reason == RevokeReason::Compromised)
    }

    /// Whether `head` is this log's head, or was its head at `oldest` or later. Intents may name such a head. Rotations make no head old.
    pub fn is_recent(&self, head: &Digest, oldest: Millis) -> bool {
        let since = usize::try_from(self.recovered).unwrap_or(usize::MAX);
        let after = |(at, entry): (usize, &TrustEntry)| {
            at >= since && reaches(&entry.parent, head) && entry.log_time >= oldest
        };
        reaches(&self.head, head) || self.changes().any(after)
    }

    /// Whether `head` is or ever was this log's head. To tell a newer log from a different one, prefer [`Self::extends`].
    pub fn contains(&self, head: &Digest) -> bool {
        reaches(&self.head, head) || self.log.iter().any(|entry| reaches(&entry.parent, head))
    }

    /// The generation of an admin; 0 for one that never was.
    pub fn generation(&self, object: &ObjectRef) -> Option<Generation> {
        match object {
            ObjectRef::Admin(name) => {
                let live = self.members.admins.get(name).map(|a| a.generation);
                live.or_else(|| self.members.gone.get(name).copied())
            }
            ObjectRef::Trust => Some(Generation(self.length())),
            ObjectRef::Cluster(_) | ObjectRef::Node(_) => None,
        }
    }

    /// Whether the loss of one key could leave the site without an owner: true until two owner keys of different
    /// classes or a recovery key exist. Keys of browsers and pipelines do not count, since they cannot replace a key.
    /// Nor do keys that expire.
    pub fn is_provisional(&self) -> bool {
        let owners = self.members.admins.values().filter(|a| a.role == Role::Owner);
        let classes: std::collections::BTreeSet<KeyClass> =
            owners.flat_map(|a| a.keys.values()).filter(|k| k.is_lasting()).map(|k| k.class).collect();
        let next = self.members.next_recovery.as_ref().map(|next| next.recovery.is_some());
        let keeps_recovery = next.unwrap_or(self.members.recovery.is_some());
        !keeps_recovery && self.fleet_recovery(Millis(u64::MAX)).is_none() && classes.len() < 2
    }
}

impl Members {
    pub(super) fn signatory(&self, key: &PublicKey, log_time: Millis) -> Option<Signatory> {
        self.admins.iter().find_map(|(admin, entry)| {
            let found = entry.keys.get(key).filter(|k| k.is_live(log_time))?;
            Some(Signatory { key: *key, class: found.class, admin: admin.clone(), role: entry.role })
        })
    }

    pub(super) fn recovery_at(&self, log_time: Millis) -> Option<&Recovery> {
        match &self.next_recovery {
            Some(next) if next.from <= log_time => next.recovery.as_ref(),
            _ => self.recovery.as_ref(),
        }
    }

    /// The recovery keys that stand, and those that will.
    pub(super) fn recoveries(&self) -> impl Iterator<Item = &Recovery> {
        let next = self.next_recovery.as_ref().and_then(|next| next.recovery.as_ref());
        self.recovery.iter().chain(next)
    }

    /// What this key is used for now.
    pub(super) fn key_use(&self, key: &PublicKey) -> Option<KeyUse> {
        if self.admins.values().any(|a| a.keys.contains_key(key)) {
            Some(KeyUse::Admin)
        } else if self.relays.contains_key(key) {
            Some(KeyUse::Relay)
        } else if self.publishers.contains_key(key) {
            Some(KeyUse::Publisher)
        } else if self.recoveries().any(|r| r.keys.contains(key)) {
            Some(KeyUse::Recovery)
        } else {
            None
        }
    }
}

impl From<&NewKey> for AdminKey {
    fn from(key: &NewKey) -> Self {
        Self { class: key.class, expires: key.expires_ms }
    }
}
