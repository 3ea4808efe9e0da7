//! The catalogue that this computer uses: the signed one of `qb release update`, unless that of this program is newer, with
//! the releases of `qb release add`. Signatures are verified before anything is stored here.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use qb_drivers::catalogue::{Catalogue, Entry, FILES};
use qb_model::Millis;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::files;
use crate::error::{Error, sentence};

/// The largest signed catalogue in bytes: forty times today's.
pub const SIGNED_BYTES: u64 = 4 << 20;
const SIGNED: &str = "signed.json";
const ADDED: &str = "added.json";

/// The same for all commands of a process, and for all that they run.
static FOLDER: OnceLock<PathBuf> = OnceLock::new();

/// What a publisher signs: `packaging/publishing/catalogue.py` writes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Payload {
    /// `qb-catalogue.v1`. The same key signs other things.
    pub kind: String,
    /// When it was signed.
    pub issued_ms: Millis,
    /// The lines of each file, by its path in `packaging/catalogue`.
    pub files: BTreeMap<String, Vec<String>>,
}

impl Payload {
    /// Its releases.
    ///
    /// # Errors
    /// A file of it cannot be read.
    pub fn catalogue(&self) -> Result<Catalogue, Error> {
        let [releases, places, digests] =
            FILES.map(|name| self.files.get(name).map(|lines| lines.join("\n")).unwrap_or_default());
        Catalogue::parse(&releases, &places, &digests).map_err(|e| Error::failed(sentence(&e.to_string())))
    }

    /// The names and texts of its add-ons.
    pub fn addons(&self) -> impl Iterator<Item = (String, String)> {
        self.files.iter().filter_map(|(path, lines)| {
            Some((path.strip_prefix("addons/")?.strip_suffix(".toml")?.to_owned(), lines.join("\n") + "\n"))
        })
    }
}

/// A catalogue that was verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signed {
    /// The fingerprint of the key that signed it, and that must sign the next one.
    pub signer: String,
    /// The last address that a catalogue came from.
    pub url: Option<String>,
    /// What was signed.
    pub payload: Payload,
}

/// Names the folder. A process that does not uses the catalogue of this program alone.
pub fn use_folder(folder: PathBuf) {
    FOLDER.get_or_init(|| folder);
}

fn read<T: DeserializeOwned>(name: &str) -> Result<Option<T>, Error> {
    let Some(path) = FOLDER.get().map(|folder| folder.join(name)).filter(|path| path.exists()) else {
        return Ok(None);
    };
    serde_json::from_slice(&files::read(&path, 2 * SIGNED_BYTES)?).map_err(|e| {
        Error::failed(format!("{} is damaged: {e}.", path.display()))
            .remedy("delete it, then repeat qb release update or qb release add")
    })
}

fn write(folder: &Path, name: &str, content: &impl Serialize) -> Result<(), Error> {
    let bytes = serde_json::to_vec(content).map_err(|e| Error::failed(sentence(&e.to_string())))?;
    files::write(&folder.join(name), &bytes, 0o644, false)
}

/// The catalogue that is compiled into this program.
///
/// # Errors
/// It cannot be read.
pub fn built_in() -> Result<Catalogue, Error> {
    Catalogue::read().map_err(|e| Error::failed(sentence(&e.to_string())))
}

/// The last catalogue that was verified, whether it is in use or not.
///
/// # Errors
/// Its file is damaged.
pub fn signed() -> Result<Option<Signed>, Error> {
    read(SIGNED)
}

/// The signed catalogue, unless this program brings a newer one.
///
/// # Errors
/// Its file is damaged.
pub fn signed_in_use() -> Result<Option<(Payload, Catalogue)>, Error> {
    let Some(Signed { payload, .. }) = signed()? else { return Ok(None) };
    let catalogue = payload.catalogue()?;
    Ok((catalogue.renewed() >= built_in()?.renewed()).then_some((payload, catalogue)))
}

/// The catalogue in use, without the added releases.
///
/// # Errors
/// A file is damaged.
pub fn published() -> Result<Catalogue, Error> {
    signed_in_use()?.map_or_else(built_in, |(_, catalogue)| Ok(catalogue))
}

/// The catalogue in use, with the added releases that it lacks.
///
/// # Errors
/// A file is damaged.
pub fn current() -> Result<Catalogue, Error> {
    let mut catalogue = published()?;
    for Entry { version, images, digests, .. } in read::<Vec<Entry>>(ADDED)?.unwrap_or_default() {
        let is_new = catalogue.releases().iter().all(|release| release.version != version);
        // The parts are those of today's catalogue, so that an added release gets a mended containerd, too.
        if let Some(draft) = catalogue.draft(&version, images).filter(|_| is_new) {
            catalogue.insert(&Entry { digests, ..draft });
        }
    }
    Ok(catalogue)
}

/// Stores a verified catalogue in place of the last, and forgets the added releases that it has: a later one may withdraw them.
///
/// # Errors
/// It cannot be written.
pub fn store(folder: &Path, signed: &Signed) -> Result<(), Error> {
    write(folder, SIGNED, signed)?;
    let Some(mut added) = read::<Vec<Entry>>(ADDED)? else { return Ok(()) };
    let catalogue = signed.payload.catalogue()?;
    added.retain(|entry| catalogue.releases().iter().all(|release| release.version != entry.version));
    write(folder, ADDED, &added)
}

/// Stores a release that was resolved from its publishers, in place of an earlier result.
///
/// # Errors
/// The file is damaged, or cannot be written.
pub fn add(folder: &Path, entry: Entry) -> Result<(), Error> {
    let mut all: Vec<Entry> = read(ADDED)?.unwrap_or_default();
    all.retain(|other| other.version != entry.version);
    all.push(entry);
    write(folder, ADDED, &all)
}
