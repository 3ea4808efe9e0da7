//! What `qb` remembers about a site, to notice later if something was exchanged or rolled back: which node answers
//! at which door, which nodes are members, the last head of the log, and the newest states that voters signed. The
//! file holds public keys and hashes only.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use qb_model::attest::{self, Attested};
use qb_model::{Digest, NodeId, PublicKey};
use serde::{Deserialize, Serialize};

use crate::door::RelayUrl;
use crate::error::Error;

use super::files;

/// Longest file in bytes, enough for 10,000 nodes.
const MAX: u64 = 1 << 20;
/// The number of doors whose newest state is remembered.
const SHOWN: usize = 32;

/// The head of the site's log, to compare with later.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenHead {
    /// The number of the newest entry.
    pub index: u64,
    /// The hash over all entries.
    pub hash: Digest,
}

/// What is remembered about one site.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Memory {
    /// Nodes that are trusted at every address, since this computer authorized them.
    #[serde(default)]
    pub nodes: BTreeSet<NodeId>,
    /// The node that is expected at each door.
    #[serde(default)]
    pub doors: BTreeMap<String, NodeId>,
    /// The keys of relays by address: those that the site trusts, or that answered first.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub relays: BTreeMap<RelayUrl, PublicKey>,
    /// The newest head of the log that this computer has seen.
    #[serde(default)]
    pub head: Option<SeenHead>,
    /// The newest signed state that any door showed.
    #[serde(default)]
    pub attested: Option<attest::Memory>,
    /// The newest signed state that each door showed.
    #[serde(default)]
    pub shown: BTreeMap<String, attest::Memory>,
}

/// Whether the node that answers at a door is the expected one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trust {
    /// It answered there before, or this computer authorized it.
    Known,
    /// This is the first connection to that door: the node is trusted and remembered.
    First,
    /// Another node answered there before.
    Changed(NodeId),
}

impl Memory {
    /// Reads the file. If it does not exist, nothing is remembered.
    ///
    /// # Errors
    /// The file is damaged. This is an error since an empty memory would trust any node.
    pub fn load(path: &Path) -> Result<Self, Error> {
        if !path.exists() {
            return Ok(Self::default());
        }
        let bytes = files::read(path, MAX)?;
        serde_json::from_slice(&bytes).map_err(|_| {
            Error::failed(format!("The file {} is damaged.", path.display()))
                .remedy("move the file away; the next connection to each door then trusts whoever answers")
        })
    }

    /// Writes the file.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn save(&self, path: &Path) -> Result<(), Error> {
        let bytes = serde_json::to_vec_pretty(self).map_err(Error::json)?;
        files::write(path, &bytes, 0o600, false)
    }

    /// Changes the file.
    ///
    /// # Errors
    /// It cannot be read or written.
    pub fn update(path: &Path, change: impl FnOnce(&mut Self)) -> Result<(), Error> {
        let mut memory = Self::load(path)?;
        let before = memory.clone();
        change(&mut memory);
        if memory == before { Ok(()) } else { memory.save(path) }
    }

    /// Remembers the signed state that a door showed, unless it is older than the known one or contradicts it.
    pub fn record(&mut self, door: &str, state: &Attested) {
        attest::Memory::advance(&mut self.attested, state);
        let mut own = self.shown.remove(door);
        attest::Memory::advance(&mut own, state);
        while self.shown.len() >= SHOWN {
            self.shown.pop_first();
        }
        self.shown.extend(own.map(|own| (door.to_owned(), own)));
    }

    /// Compares a node that proved its key at a door with what is remembered.
    pub fn trust_in(&self, door: &str, node: &NodeId) -> Trust {
        match self.doors.get(door) {
            _ if self.nodes.contains(node) => Trust::Known,
            Some(known) if known == node => Trust::Known,
            Some(known) => Trust::Changed(*known),
            None => Trust::First,
        }
    }
}
