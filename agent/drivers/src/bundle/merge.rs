//! Bundles for both architectures: the artifacts of two bundles under one manifest. An intent names one digest, so this
//! is how one cluster, or one upgrade of agents, covers machines of both kinds. Each machine installs its own half.

use std::io;

use qb_model::ids::Version;

use super::build::{Label, Tally, Unsigned};
use super::contents::Contents;
use super::error::BundleError;
use super::manifest::{ANY_ARCH, Artifact, BOTH_ARCHES, Manifest};
/// The architectures, as `uname -m` names them.
pub const ARCHITECTURES: [&str; 2] = ["x86_64", "aarch64"];
/// What the names of artifacts begin with in a bundle for both.
const PREFIXES: [&str; 2] = ["amd64-", "arm64-"];
/// The first agent that reads such a bundle.
const OLDEST_AGENT: &str = "0.2.0";

fn prefix(arch: &str) -> Option<&'static str> {
    ARCHITECTURES.iter().position(|known| *known == arch).map(|at| PREFIXES[at])
}

impl Manifest {
    /// The architectures that it has artifacts for; [`ANY_ARCH`] if they do not matter.
    pub fn architectures(&self) -> impl Iterator<Item = &str> {
        self.arch.split('+')
    }

    /// Whether a machine of this architecture can install it.
    pub fn runs_on(&self, arch: &str) -> bool {
        self.architectures().any(|own| own == arch || own == ANY_ARCH)
    }

    /// The artifacts that a machine of this architecture installs, each with its position in the manifest. These are
    /// all, unless the bundle is for both architectures.
    pub fn artifacts_for<'a>(&'a self, arch: &str) -> impl Iterator<Item = (usize, &'a Artifact)> + use<'a> {
        let prefix = if self.arch == BOTH_ARCHES { prefix(arch) } else { Some("") };
        let all = self.artifacts.iter().enumerate();
        all.filter(move |(_, artifact)| {
            prefix.is_some_and(|prefix| artifact.name.as_str().starts_with(prefix))
        })
    }

    /// The name that an artifact had before its bundle was merged with another.
    pub fn plain_name<'a>(&self, artifact: &'a Artifact) -> &'a str {
        let name = artifact.name.as_str();
        let plain = PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix));
        plain.filter(|_| self.arch == BOTH_ARCHES).unwrap_or(name)
    }
}

/// The description of the bundle that two others become.
///
/// # Errors
/// They are not the same software for one architecture each.
pub fn merged_label(one: &Manifest, other: &Manifest) -> Result<Label, BundleError> {
    let shown = |m: &Manifest| format!("{} {} for {}", m.driver, m.version, m.arch);
    let same = (&one.name, &one.driver, &one.version, &one.channel)
        == (&other.name, &other.driver, &other.version, &other.channel);
    if !same || !ARCHITECTURES.iter().all(|arch| one.arch == *arch || other.arch == *arch) {
        return Err(BundleError::Halves { one: shown(one), other: shown(other) });
    }
    let oldest: Version = OLDEST_AGENT.parse().map_err(|_| BundleError::Rule("a version is invalid"))?;
    let newer = |a: Version, b: &Version| if a.precedence(b).is_lt() { b.clone() } else { a };
    Ok(Label {
        name: one.name.clone(),
        driver: one.driver.clone(),
        version: one.version.clone(),
        channel: one.channel.clone(),
        arch: BOTH_ARCHES.to_owned(),
        created_ms: one.created_ms.max(other.created_ms),
        min_agent: [&one.min_agent, &other.min_agent].into_iter().fold(oldest, newer),
    })
}

/// Reads and verifies two bundles, and describes the one in which the artifacts of the second follow those of the first.
///
/// # Errors
/// One cannot be read or is damaged, they do not belong together, or both together are too large.
pub fn merge(mut halves: [Contents<'_>; 2]) -> io::Result<Unsigned> {
    let label = merged_label(halves[0].manifest(), halves[1].manifest()).map_err(io::Error::other)?;
    let mut tally = Tally::default();
    for half in &mut halves {
        let manifest = half.manifest();
        for (number, artifact) in manifest.artifacts.iter().enumerate() {
            let name = format!("{}{}", prefix(&manifest.arch).unwrap_or_default(), artifact.name);
            let mut reader = half.artifact(number).ok_or(io::ErrorKind::UnexpectedEof)?;
            let name = name.parse().map_err(io::Error::other)?;
            tally.add(name, artifact.kind.clone(), Some(artifact.unpacked), &mut reader)?;
            reader.finish()?;
        }
    }
    tally.finish(label).map_err(io::Error::other)
}
