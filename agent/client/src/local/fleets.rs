//! The fleets that this computer knows. They are not in `config.toml`, where `qb` 0.2.0 would refuse them.
//!
//! | below `fleets/` | content |
//! |---|---|
//! | `current.txt` | the name of the current fleet |
//! | `NAME/fleet.json` | [`FleetConfig`] |
//! | `NAME/log.jsonl` | the verified entries in force, one envelope per line; the relay's log must continue them |
//! | `NAME/log.sha256` | the hash of that file as `qb` wrote it; while it fits, the signatures are not verified again |
//! | `NAME/archive.jsonl` | the other entries that this computer has seen, in any sequence |
//! | `NAME/checkpoints.json` | on whose checkpoint the copy rests, and when this computer last signed one |
//! | `NAME/downloads/` | bundles that a repair or a move has not yet given to the relay |
//! | `NAME/forgotten-N.jsonl` | the log as it was at each `qb fleet forget` |
//! | `NAME/parts/` | the parts of orders that were signed here, for a relay that has lost them |
//! | `NAME/sites/` | what lists over many sites have verified about each |

use std::path::PathBuf;

use qb_model::{Digest, Name, PublicKey, SiteId};
use serde::{Deserialize, Serialize};

use super::config::Paths;
use super::files;
use crate::door::RelayUrl;
use crate::error::Error;

pub(super) const CONFIG: &str = "fleet.json";
pub(super) const CURRENT: &str = "current.txt";
/// The longest of the first two files, in bytes.
const CONFIG_BYTES: u64 = 4096;
/// The longest file of parts, and the longest log that is not a regular file, in bytes.
pub const LOG_BYTES: u64 = 1 << 30;

/// A fleet, and how this computer reaches it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FleetConfig {
    /// Its name.
    pub name: Name,
    /// The digest of the first entry of its log.
    pub id: Digest,
    /// The relay that stores the log.
    pub relay: RelayUrl,
    /// That relay's key.
    pub relay_key: PublicKey,
    /// The fleet's org there.
    pub org: Name,
    /// The name of the key for signing entries.
    pub key: Name,
    /// The name of the key for signing bundles.
    pub publisher_key: Option<Name>,
}

/// The names of all fleets, sorted.
pub fn names(paths: &Paths) -> Vec<Name> {
    let folders = std::fs::read_dir(paths.fleets()).into_iter().flatten().flatten();
    let fleets = folders.filter(|folder| folder.path().join(CONFIG).is_file());
    let mut names: Vec<Name> =
        fleets.filter_map(|folder| folder.file_name().to_str()?.parse().ok()).collect();
    names.sort();
    names
}

/// The name of the current fleet, if one is chosen.
pub fn current(paths: &Paths) -> Option<Name> {
    files::read_text(&paths.fleets().join(CURRENT), CONFIG_BYTES).ok()?.trim().parse().ok()
}

impl FleetConfig {
    /// Reads the fleet of this name.
    ///
    /// # Errors
    /// This computer does not know it, or its file is damaged.
    pub fn load(paths: &Paths, name: &Name) -> Result<Self, Error> {
        let path = paths.fleets().join(name.as_str()).join(CONFIG);
        if !path.exists() {
            return Err(Error::usage(format!("This computer knows no fleet {name}."))
                .not_found()
                .remedy("qb fleet list"));
        }
        let stored: Self = serde_json::from_str(&files::read_text(&path, CONFIG_BYTES)?)
            .map_err(|e| Error::usage(format!("The file {} is not valid: {e}.", path.display())))?;
        Ok(Self { name: name.clone(), ..stored })
    }

    /// Stores the fleet, and makes it the current one.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn save_as_current(&self, paths: &Paths) -> Result<(), Error> {
        let bytes = serde_json::to_vec_pretty(self).map_err(Error::json)?;
        files::write(&self.folder(paths).join(CONFIG), &bytes, 0o600, false)?;
        files::write(&paths.fleets().join(CURRENT), self.name.as_str().as_bytes(), 0o600, false)
    }

    /// The folder with its files.
    pub fn folder(&self, paths: &Paths) -> PathBuf {
        paths.fleets().join(self.name.as_str())
    }

    /// The folder with bundles on their way to the relay.
    pub fn downloads(&self, paths: &Paths) -> PathBuf {
        self.folder(paths).join("downloads")
    }

    /// The folder with the files that a new site's machines get. It has the site's id in its name, so that a later site of
    /// the same name never overwrites a token.
    pub fn box_folder(&self, paths: &Paths, site: &Name, id: SiteId) -> PathBuf {
        self.folder(paths).join("boxes").join(format!("{site}.{}", id.short()))
    }

    /// The file for the parts with this Merkle root.
    pub fn parts_file(&self, paths: &Paths, root: &Digest) -> PathBuf {
        self.folder(paths).join(format!("parts/{root}.json"))
    }
}
