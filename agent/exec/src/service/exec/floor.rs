//! The floor: the newest order and trust log that this node accepted. Older ones are refused, so that nobody can replay
//! an old order. The floor is a file in the executor's directory.

use std::io;
use std::path::Path;

use qb_drivers::RelPath;
use qb_model::assignment::Assignment;
use qb_model::ids::{Digest, Generation, NodeId, SiteId};
use qb_model::trust::TrustState;
use serde::{Deserialize, Serialize};

use super::errors::{FLOOR_FILE, FloorError, OWNERS_FILE};
use crate::host::dir::Dir;

/// Bytes of the file: numbers and digests.
const FILE_BYTES: u64 = 1024;

/// The contents of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    v: u16,
    /// The site whose orders the node accepts; none before the first.
    site: Option<SiteId>,
    /// The node that this machine is; none before the first order.
    #[serde(default)]
    node: Option<NodeId>,
    /// Generation and digest of the newest order.
    generation: Generation,
    order: Option<Digest>,
    /// Head of the newest trust log.
    trust_head: Option<Digest>,
}

/// The floor, as it is on disk.
#[derive(Debug)]
pub(crate) struct Floor(Stored);

impl Floor {
    /// Reads the floor; a node that never accepted an order starts at generation 0.
    pub(crate) fn open(root: &Dir) -> Result<Self, FloorError> {
        match root.read(&path(), FILE_BYTES).map_err(|e| FloorError::Io("read", e))? {
            None => {
                let mut new = Self(Stored {
                    v: 1,
                    site: None,
                    node: None,
                    generation: Generation(0),
                    order: None,
                    trust_head: None,
                });
                new.set(root, new.0)?;
                Ok(new)
            }
            // An unreadable floor must not become 0: old orders would be accepted again.
            Some(bytes) => serde_json::from_slice(&bytes)
                .map(Self)
                .map_err(|e| FloorError::Io("parsed", io::Error::other(e))),
        }
    }

    /// What an order for this node is compared with when it is verified.
    pub(crate) fn for_verification(&self, site: SiteId, node: NodeId) -> qb_model::assignment::Floor {
        qb_model::assignment::Floor {
            site: self.0.site.unwrap_or(site),
            node,
            generation: self.0.generation,
            trust_head: self.0.trust_head.unwrap_or(self.0.site.unwrap_or(site).0),
        }
    }

    /// The node that this machine is; none before its first order.
    pub(crate) fn node(&self) -> Option<NodeId> {
        self.0.node
    }

    /// Head of the newest trust log that was accepted; the site's id before the first.
    pub(crate) fn trust_head(&self, site: SiteId) -> Digest {
        self.0.trust_head.unwrap_or(self.0.site.unwrap_or(site).0)
    }

    /// What an order for another node is compared with. Its trust log must not be older than the newest one here, but
    /// its generation is not compared: every node has its own.
    pub(crate) fn for_other(&self, site: SiteId, node: NodeId) -> qb_model::assignment::Floor {
        qb_model::assignment::Floor { generation: Generation(0), ..self.for_verification(site, node) }
    }

    /// Stores the head of a verified trust log. Trust logs without it are refused from now on. Fails if the log was
    /// compacted by other owners than this node knows.
    pub(super) fn record_trust_log(&mut self, root: &Dir, trust: &TrustState) -> Result<(), FloorError> {
        super::owners::follow(root, &path_of(OWNERS_FILE), trust)?;
        self.change(root, Stored { site: Some(trust.site()), trust_head: Some(trust.head()), ..self.0 })
    }

    /// Stores which node this machine is.
    pub(crate) fn record_node(&mut self, root: &Dir, node: NodeId) -> Result<(), FloorError> {
        self.change(root, Stored { node: Some(node), ..self.0 })
    }

    fn change(&mut self, root: &Dir, next: Stored) -> Result<(), FloorError> {
        if next == self.0 { Ok(()) } else { self.set(root, next) }
    }

    /// Accepts an order, if it is not older than the newest one. The floor is on disk when this returns.
    pub(crate) fn accept(&mut self, root: &Dir, order: &Assignment) -> Result<(), FloorError> {
        let (have, digest) = (self.0, order.digest());
        if order.generation < have.generation {
            return Err(FloorError::Older { order: order.generation, floor: have.generation });
        }
        match have.order {
            Some(accepted) if order.generation == have.generation && accepted == digest => Ok(()),
            Some(_) if order.generation == have.generation => Err(FloorError::Another(order.generation)),
            _ => self.set(root, Stored { generation: order.generation, order: Some(digest), ..have }),
        }
    }

    fn set(&mut self, root: &Dir, next: Stored) -> Result<(), FloorError> {
        let bytes = serde_json::to_vec(&next).map_err(|e| FloorError::Io("written", io::Error::other(e)))?;
        root.write(&path(), &bytes, 0o600).map_err(|e| FloorError::Io("written", e))?;
        self.0 = next;
        Ok(())
    }
}

/// The node that is stored in the executor's directory `root`. Only reads.
pub(crate) fn node_below(root: &Path) -> io::Result<Option<NodeId>> {
    let dir = match Dir::open(root) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        dir => dir?,
    };
    let bytes = dir.read(&path(), FILE_BYTES)?;
    let stored = bytes.map(|bytes| serde_json::from_slice::<Stored>(&bytes)).transpose()?;
    Ok(stored.and_then(|stored| stored.node))
}

/// Whether the hold file exists. If that cannot be checked, the machine counts as held.
pub(crate) fn is_held(hold: &Path) -> bool {
    hold.try_exists().unwrap_or(true)
}

fn path() -> RelPath {
    path_of(FLOOR_FILE)
}

fn path_of(file: &'static str) -> RelPath {
    file.parse().expect("a constant clean path")
}
