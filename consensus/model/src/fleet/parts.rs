//! What differs by site in an order, as a Merkle tree whose root the order names.
//!
//! Each leaf covers the site ids from its own up to the next leaf's, and the first begins at zero. Every site therefore
//! gets a proof, either of its part or of having none. A leaf commits to each step separately, so that a derived intent
//! carries only its own.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::basics::ids::{Digest, SiteId};
use crate::basics::limits::{FLEET_PART_BYTES, FLEET_SITES};
use crate::fleet::error::{FleetError, parse_json};
use crate::fleet::step::{Part, Step};
use crate::orders::validate::{self, ensure};

const LOWEST: SiteId = SiteId(Digest([0; 32]));
/// More than the height of any tree.
const MAX_PATH: usize = 32;

/// The parts of all sites.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Parts {
    table: Table,
    /// The hashes of the leaves, then of each level above them.
    levels: Vec<Vec<Digest>>,
}

/// The form in which parts are uploaded. Sites of one template share most pieces, so each is stored once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Table {
    /// JSON texts: steps, and parts without their steps.
    pieces: Vec<String>,
    /// Sorted by site, each with the indexes of its pieces. The first is [`LOWEST`], without any.
    leaves: Vec<(SiteId, Vec<usize>)>,
}

/// Proves one site's part, or that it has none.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartProof {
    /// The site that the leaf belongs to.
    from: SiteId,
    /// The site of the next leaf.
    until: Option<SiteId>,
    /// The hashes of the leaf's pieces: the part without steps, then each step.
    digests: Vec<Digest>,
    /// The hashes beside the way to the root.
    path: Vec<Digest>,
    /// The pieces that the reader needs.
    pieces: Vec<String>,
}

impl Parts {
    /// Builds the tree.
    ///
    /// # Errors
    /// A part is not valid or too large, or there are too many.
    pub fn new(parts: &BTreeMap<SiteId, Part>) -> Result<Self, FleetError> {
        let mut table = Table { pieces: Vec::new(), leaves: vec![(LOWEST, Vec::new())] };
        let mut known: BTreeMap<String, usize> = BTreeMap::new();
        for (site, part) in parts {
            part.check()?;
            let rest = serde_json::to_string(&Part { steps: Vec::new(), ..part.clone() });
            let mut indexes = Vec::new();
            for piece in std::iter::once(rest).chain(part.steps.iter().map(serde_json::to_string)) {
                let piece = piece.map_err(FleetError::malformed)?;
                if !known.contains_key(&piece) && !indexes.is_empty() {
                    parse_json::<Step>(piece.as_bytes(), "a step")?;
                }
                indexes.push(*known.entry(piece).or_insert_with_key(|piece| {
                    table.pieces.push(piece.clone());
                    table.pieces.len() - 1
                }));
            }
            table.leaves.push((*site, indexes));
        }
        Self::from_table(table)
    }

    /// Reads what [`Self::to_bytes`] wrote. The caller limits the size, and compares [`Self::root`] with the order's.
    ///
    /// # Errors
    /// It has another form, or exceeds a limit.
    pub fn parse(bytes: &[u8]) -> Result<Self, FleetError> {
        Self::from_table(crate::basics::json::from_slice(bytes).map_err(FleetError::malformed)?)
    }

    fn from_table(table: Table) -> Result<Self, FleetError> {
        let Table { pieces, leaves } = &table;
        validate::count("parts", leaves.len().saturating_sub(1), 0, FLEET_SITES)?;
        let covers_all =
            leaves.first() == Some(&(LOWEST, Vec::new())) && leaves.is_sorted_by(|a, b| a.0 < b.0);
        ensure(covers_all, "parts", validate::UNSORTED)?;
        let digests: Vec<Digest> = pieces.iter().map(|piece| piece_hash(piece)).collect();
        let mut level = Vec::with_capacity(leaves.len());
        for (at, (site, indexes)) in leaves.iter().enumerate() {
            ensure(
                indexes.iter().all(|index| *index < pieces.len()),
                "parts",
                "name a piece that is missing",
            )?;
            let bytes: usize = indexes.iter().map(|index| pieces[*index].len() + size_of::<Digest>()).sum();
            let rule = format!("of site {} has {bytes} bytes, allowed are {FLEET_PART_BYTES}", site.short());
            ensure(bytes <= FLEET_PART_BYTES, "the part", rule)?;
            let own: Vec<Digest> = indexes.iter().map(|index| digests[*index]).collect();
            level.push(leaf_hash(*site, leaves.get(at + 1).map(|next| next.0), &own));
        }
        let above = |level: &Vec<Digest>| {
            let parents = level.chunks(2).filter_map(|pair| pair.iter().copied().reduce(node_hash));
            (level.len() > 1).then(|| Vec::from_iter(parents))
        };
        Ok(Self { table, levels: std::iter::successors(Some(level), above).collect() })
    }

    /// All parts as JSON.
    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(&self.table).unwrap_or_default()
    }

    /// What the order names.
    pub fn root(&self) -> Digest {
        // There is always a leaf, so the top level has exactly one hash.
        self.levels[self.levels.len() - 1][0]
    }

    /// The sites that have a part, sorted.
    pub fn sites(&self) -> impl Iterator<Item = SiteId> {
        self.table.leaves.iter().skip(1).map(|leaf| leaf.0)
    }

    /// A site's part, if it has a valid one.
    pub fn get(&self, site: &SiteId) -> Option<Part> {
        self.proof(site).open(&self.root(), site).ok().flatten()
    }

    /// The proof for any site. It shows nothing of other sites' parts but hashes.
    pub fn proof(&self, site: &SiteId) -> PartProof {
        let Table { pieces, leaves } = &self.table;
        // No id is below that of the first leaf.
        let at = leaves.partition_point(|leaf| leaf.0 <= *site) - 1;
        let (from, indexes) = &leaves[at];
        let own = indexes.iter().map(|index| &pieces[*index]);
        let beside =
            self.levels.iter().enumerate().filter_map(|(height, level)| level.get((at >> height) ^ 1));
        PartProof {
            from: *from,
            until: leaves.get(at + 1).map(|next| next.0),
            digests: own.clone().map(|piece| piece_hash(piece)).collect(),
            path: beside.copied().collect(),
            pieces: own.filter(|_| from == site).cloned().collect(),
        }
    }
}

impl PartProof {
    /// Verifies the proof, and returns the site's part; none if the site has none.
    ///
    /// # Errors
    /// The proof is for another root or site, or is incomplete, or the part is not valid.
    pub fn open(&self, root: &Digest, site: &SiteId) -> Result<Option<Part>, FleetError> {
        if !self.is_of(root, site)? {
            ensure(self.pieces.is_empty(), "the part", "belongs to another site")?;
            return Ok(None);
        }
        ensure(self.is_whole(), "the part", "is incomplete or was changed")?;
        ensure(
            self.pieces.iter().map(String::len).sum::<usize>() <= FLEET_PART_BYTES,
            "the part",
            "is too large",
        )?;
        let Some((rest, steps)) = self.pieces.split_first() else { return Ok(None) };
        let mut part: Part = parse_json(rest.as_bytes(), "a part")?;
        part.steps =
            steps.iter().map(|step| parse_json(step.as_bytes(), "a step")).collect::<Result<_, _>>()?;
        part.check()?;
        Ok(Some(part))
    }

    /// Whether this is the site's whole part as it was signed, valid or not. No other proof can then be opened.
    pub fn is_authentic(&self, root: &Digest, site: &SiteId) -> bool {
        self.is_of(root, site) == Ok(true) && self.is_whole()
    }

    fn is_whole(&self) -> bool {
        self.pieces.iter().map(|piece| piece_hash(piece)).eq(self.digests.iter().copied())
    }

    /// Verifies that the leaf is in the tree and covers the site. Returns whether it is that site's own.
    pub(super) fn is_of(&self, root: &Digest, site: &SiteId) -> Result<bool, FleetError> {
        validate::count("path", self.path.len(), 0, MAX_PATH)?;
        let top = self.path.iter().copied().fold(leaf_hash(self.from, self.until, &self.digests), node_hash);
        ensure(top == *root, "the part", "does not belong to this order")?;
        let covers = self.from <= *site && self.until.is_none_or(|until| *site < until);
        #[cfg(mutant)]
        let covers = covers || crate::mutant::planted("any-part-proves-absence");
        ensure(covers, "the part", "belongs to another site")?;
        Ok(self.from == *site)
    }

    /// How many steps the part has.
    pub(super) fn step_count(&self) -> usize {
        self.digests.len().saturating_sub(1)
    }

    /// A copy of a whole proof with only this step, if the part has it.
    pub(super) fn with_only(&self, step: usize) -> Self {
        let pieces = self.pieces.get(step.saturating_add(1)).cloned().into_iter().collect();
        Self { pieces, digests: self.digests.clone(), path: self.path.clone(), ..*self }
    }

    /// The step that [`Self::with_only`] has left.
    pub(super) fn only_step(&self, step: usize) -> Result<Step, FleetError> {
        match self.pieces.as_slice() {
            [piece] if self.digests.get(step.saturating_add(1)) == Some(&piece_hash(piece)) => {
                parse_json(piece.as_bytes(), "a step")
            }
            _ => Err(FleetError::malformed("the site's part does not have this step")),
        }
    }
}

fn piece_hash(piece: &str) -> Digest {
    Digest(Sha256::new_with_prefix(b"qb/part-piece/1\0").chain_update(piece).finalize().into())
}

fn leaf_hash(from: SiteId, until: Option<SiteId>, pieces: &[Digest]) -> Digest {
    let mut hash = Sha256::new_with_prefix(b"qb/part-leaf/1\0");
    hash.update([u8::from(until.is_some())]);
    for digest in [from.0, until.unwrap_or(LOWEST).0].iter().chain(pieces) {
        hash.update(digest.0);
    }
    Digest(hash.finalize().into())
}

/// The lower hash comes first, so that a path needs no directions.
fn node_hash(a: Digest, b: Digest) -> Digest {
    let hash = Sha256::new_with_prefix(b"qb/part-node/1\0");
    Digest(hash.chain_update(a.min(b).0).chain_update(a.max(b).0).finalize().into())
}
