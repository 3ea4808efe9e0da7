//! Rollouts in waves: what the order commits to, the results that sites sign, and when a wave may start.
//!
//! Each wave is the root of a Merkle tree over its sites and their node keys. A result carries its site's path, so
//! whoever has the order can verify it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::basics::ids::{Digest, NodeId, PublicKey, SiteId};
use crate::basics::limits::DAY_MS;
use crate::orders::statement::{SignedBytes, Statement, read_body};
use crate::orders::validate::{self, ValueError, ensure};
use crate::signing::dsse::{Purpose, verify};

/// The most waves of a rollout.
pub const MAX_WAVES: usize = 16;
/// The most sites in a wave.
pub const MAX_WAVE_SITES: usize = 16_384;
/// The most nodes of a site that may sign its result.
pub const MAX_SIGNERS: usize = 8;
/// The longest soak time, in milliseconds.
pub const MAX_SOAK_MS: u64 = 30 * DAY_MS;

/// How an order spreads over its sites.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rollout {
    /// The waves, first to last.
    pub waves: Vec<Wave>,
    /// For how long a site must be healthy after the change before it signs that, in milliseconds.
    pub soak_ms: u64,
    /// A site fails if it stays unhealthy for this many milliseconds after the change.
    pub deadline_ms: u64,
    /// How many sites may fail, or lack a result after their wave, before the rollout halts.
    pub max_failures: u32,
    /// When a site may start: `site` for its own maintenance window (at once if it has none), a window such as
    /// `sun 2-5 UTC`, or empty for any time.
    pub window: String,
}

/// The sites that start together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Wave {
    /// Their number.
    pub sites: u32,
    /// The Merkle root over them.
    pub root: Digest,
}

/// A site's place in a rollout, with its proof.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WaveMember {
    /// The wave, from 0.
    pub wave: u8,
    /// The position in that wave, from 0.
    pub index: u32,
    /// The nodes that may sign the site's result.
    pub nodes: Vec<NodeId>,
    /// The sibling hashes from the leaf to the wave's root.
    pub path: Vec<Digest>,
}

fn leaf(site: SiteId, nodes: &[NodeId]) -> Digest {
    let hash = Sha256::new().chain_update(b"qb/wave/leaf/1\0").chain_update(site.0.0);
    Digest(nodes.iter().fold(hash, |hash, node| hash.chain_update(node.0)).finalize().into())
}

fn parent(left: &Digest, right: &Digest) -> Digest {
    let hash = Sha256::new().chain_update(b"qb/wave/node/1\0");
    Digest(hash.chain_update(left.0).chain_update(right.0).finalize().into())
}

/// Builds the waves of a rollout, and each site's place for its part. Each site comes with its verified nodes, voters
/// first; the first [`MAX_SIGNERS`] of them may sign its result.
///
/// # Errors
/// There are too many waves, a wave is empty or too large, or a site has no nodes or occurs twice.
pub fn waves(
    sites: &[Vec<(SiteId, Vec<NodeId>)>],
) -> Result<(Vec<Wave>, BTreeMap<SiteId, WaveMember>), ValueError> {
    validate::count("waves", sites.len(), 1, MAX_WAVES)?;
    let signers = |nodes: &[NodeId]| Vec::from_iter(nodes.iter().copied().take(MAX_SIGNERS));
    let (mut waves, mut members) = (Vec::new(), BTreeMap::new());
    for (wave, sites) in (0..).zip(sites) {
        validate::count("sites of a wave", sites.len(), 1, MAX_WAVE_SITES)?;
        let mut level = Vec::from_iter(sites.iter().map(|(site, nodes)| leaf(*site, &signers(nodes))));
        level.resize(sites.len().next_power_of_two(), Digest([0; 32]));
        let mut levels = Vec::new();
        while level.len() > 1 {
            let next = level.chunks(2).map(|pair| parent(&pair[0], &pair[1])).collect();
            levels.push(std::mem::replace(&mut level, next));
        }
        for (index, (site, nodes)) in (0_u32..).zip(sites) {
            ensure(
                !nodes.is_empty(),
                "waves",
                format_args!("hold site {}, which has no nodes", site.short()),
            )?;
            let siblings = levels.iter().enumerate().map(|(up, level)| level[(index as usize >> up) ^ 1]);
            let member = WaveMember { wave, index, nodes: signers(nodes), path: siblings.collect() };
            let is_new = members.insert(*site, member).is_none();
            ensure(is_new, "waves", format_args!("hold site {} twice", site.short()))?;
        }
        waves.push(Wave { sites: size(sites.len()), root: level[0] });
    }
    Ok((waves, members))
}

fn size(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

impl Rollout {
    /// Checks its bounds.
    ///
    /// # Errors
    /// The first value that is out of bounds.
    pub fn check(&self) -> Result<(), ValueError> {
        validate::count("waves", self.waves.len(), 1, MAX_WAVES)?;
        for wave in &self.waves {
            validate::count("sites of a wave", wave.sites as usize, 1, MAX_WAVE_SITES)?;
        }
        ensure(self.soak_ms <= MAX_SOAK_MS, "soak_ms", "is longer than 30 days")?;
        ensure(self.deadline_ms <= MAX_SOAK_MS, "deadline_ms", "is longer than 30 days")?;
        validate::text("window", &self.window, 0, 512)
    }

    /// Whether a site has this place in the rollout.
    pub fn includes(&self, site: SiteId, member: &WaveMember) -> bool {
        let Some(wave) = self.waves.get(usize::from(member.wave)) else { return false };
        let climb = |(hash, at): (Digest, u32), sibling: &Digest| {
            (if at & 1 == 0 { parent(&hash, sibling) } else { parent(sibling, &hash) }, at >> 1)
        };
        member.index < wave.sites
            && member.path.iter().fold((leaf(site, &member.nodes), member.index), climb) == (wave.root, 0)
    }

    /// Reads a result for the order with this digest. None unless a node that the order names for that site signed it.
    pub fn verify(&self, order: &Digest, signed: &SignedBytes) -> Option<SiteResult> {
        let result = SiteResult::peek(signed)?;
        #[cfg(mutant)]
        if crate::mutant::planted("fleet-any-result") {
            return Some(result);
        }
        // The key is one of a verified roster, so it needs no check for weakness.
        let is_valid = result.order == *order
            && result.member.nodes.contains(&NodeId(signed.key.0))
            && self.includes(result.site, &result.member)
            && verify(SiteResult::PURPOSE, &signed.body, &signed.key, &signed.sig.0);
        is_valid.then_some(result)
    }
}

/// How a rollout went at one site. The reason for a failure is in the site's report, which other sites do not see.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteResult {
    /// 1.
    pub v: u8,
    /// The sequence number of the order.
    pub seq: u64,
    /// The digest of the order's entry.
    pub order: Digest,
    /// The site.
    pub site: SiteId,
    /// Its place in the rollout.
    pub member: WaveMember,
    /// True if the change is complete and the site was healthy for the soak time; false if it failed.
    pub healthy: bool,
}

impl Statement for SiteResult {
    const PURPOSE: Purpose = Purpose::FleetResult;
    const MAX: usize = 1_024;

    fn version(&self) -> u8 {
        self.v
    }

    fn signer(&self) -> Option<PublicKey> {
        None
    }
}

impl SiteResult {
    /// Reads a result without verifying it, to find its order.
    pub fn peek(signed: &SignedBytes) -> Option<Self> {
        read_body(&signed.body).ok()
    }
}

/// Whether a wave may start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gate {
    /// It may.
    Open,
    /// Results of an earlier wave are missing.
    Waiting {
        /// The first such wave, from 0.
        wave: u8,
    },
    /// Too many sites have failed, or all sites of an earlier wave.
    Halted {
        /// The number of failed sites.
        failures: u32,
    },
}

/// The verified results of a rollout, by wave and position.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    healthy: BTreeMap<u8, BTreeSet<u32>>,
    failed: BTreeMap<u8, BTreeSet<u32>>,
}

impl Tally {
    /// Whether a result would change it. A failure overrides a healthy result of the same site.
    pub fn lacks(&self, result: &SiteResult) -> bool {
        let WaveMember { wave, index, .. } = &result.member;
        let has = |sets: &BTreeMap<u8, BTreeSet<u32>>| sets.get(wave).is_some_and(|set| set.contains(index));
        !(has(&self.failed) || (result.healthy && has(&self.healthy)))
    }

    /// Counts a verified result. Returns false if it changed nothing.
    pub fn add(&mut self, result: &SiteResult) -> bool {
        let (wave, index) = (result.member.wave, result.member.index);
        if !self.lacks(result) {
            return false;
        }
        let healthy = self.healthy.entry(wave).or_default();
        if result.healthy {
            return healthy.insert(index);
        }
        healthy.remove(&index);
        self.failed.entry(wave).or_default().insert(index)
    }

    /// The numbers of healthy and of failed sites in a wave.
    pub fn counts(&self, wave: u8) -> (u32, u32) {
        let count = |sets: &BTreeMap<u8, BTreeSet<u32>>| size(sets.get(&wave).map_or(0, BTreeSet::len));
        (count(&self.healthy), count(&self.failed))
    }

    /// Whether the sites of a wave may start. A site of an earlier wave without a result counts as failed, so
    /// withholding its failure gains nothing.
    pub fn gate(&self, waves: &[Wave], max_failures: u32, wave: u8) -> Gate {
        let failures = size(self.failed.values().map(BTreeSet::len).sum());
        let earlier = || (0..wave).zip(waves).map(|(number, wave)| (number, wave.sites, self.counts(number)));
        if failures > max_failures || earlier().any(|(_, sites, (_, failed))| failed >= sites) {
            return Gate::Halted { failures };
        }
        let mut unproved = failures;
        for (wave, sites, (healthy, failed)) in earlier() {
            unproved = unproved.saturating_add(sites.saturating_sub(healthy.saturating_add(failed)));
            #[cfg(mutant)]
            if crate::mutant::planted("fleet-silence-is-health") {
                unproved = failures;
            }
            if healthy == 0 || unproved > max_failures {
                return Gate::Waiting { wave };
            }
        }
        Gate::Open
    }
}
