//! Keys that are not in the folder of keys: a file that `--key` names, or the content of `QB_KEY_DATA`. Either holds one key file
//! that signs orders, one that signs bundles, or both in a row, so that a pipeline needs a single secret.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use qb_model::Name;
use zeroize::Zeroizing;

use super::files;
use super::keyfile::{KeyFile, Kind};
use crate::error::Error;

/// The variable with the content of key files.
pub const VARIABLE: &str = "QB_KEY_DATA";
/// The name of such a key that signs orders.
const SIGNER: &str = "external";
/// The name of such a key that signs bundles.
const PUBLISHER: &str = "external-publisher";
/// The longest file, in bytes.
const MAX_BYTES: u64 = 16 << 10;

/// The external keys of this run, by the names that stand for them. Copies share them.
#[derive(Clone, Default)]
pub struct ExternalKeys(Arc<Vec<(Name, KeyFile)>>);

impl fmt::Debug for ExternalKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ExternalKeys")
    }
}

impl ExternalKeys {
    /// Reads a file that only its owner may read.
    ///
    /// # Errors
    /// It cannot be read, others can read it, or see [`Self::parse`].
    pub fn read(path: &Path) -> Result<Self, Error> {
        let bytes = Zeroizing::new(files::read_private(path, MAX_BYTES)?);
        Self::parse(&Zeroizing::new(files::decode(&bytes).unwrap_or_default()), &path.display().to_string())
    }

    /// Parses key files in a row. `source` names the text in errors, which never quote it.
    ///
    /// # Errors
    /// The text is empty, holds something else, or holds two keys for the same purpose.
    pub fn parse(text: &str, source: &str) -> Result<Self, Error> {
        let wrong = |why: &str| {
            Error::refused(format!("{source} {why}.")).remedy(
                "give the content of keys/NAME.key, followed by that of a publisher key if you need one",
            )
        };
        let mut keys: Vec<(Name, KeyFile)> = Vec::new();
        for file in serde_json::Deserializer::from_str(text.trim_start_matches('\u{feff}')).into_iter() {
            let file =
                file.ok().filter(KeyFile::is_supported).ok_or_else(|| wrong("is not a valid key file"))?;
            let name: Name = if file.kind == Kind::Publisher { PUBLISHER } else { SIGNER }.parse()?;
            if keys.iter().any(|(other, _)| *other == name) {
                return Err(wrong("holds two keys for the same purpose"));
            }
            keys.push((name, file));
        }
        if keys.is_empty() { Err(wrong("holds no key")) } else { Ok(Self(Arc::new(keys))) }
    }

    /// All of them.
    pub fn all(&self) -> &[(Name, KeyFile)] {
        &self.0
    }

    /// The key of this name.
    pub fn get(&self, name: &Name) -> Option<&KeyFile> {
        self.0.iter().find(|(own, _)| own == name).map(|(_, file)| file)
    }

    /// The name of the key that signs orders, if there is one.
    pub fn signer(&self) -> Option<Name> {
        SIGNER.parse().ok().filter(|name| self.get(name).is_some())
    }

    /// The name of the key that signs bundles, if there is one.
    pub fn publisher(&self) -> Option<Name> {
        PUBLISHER.parse().ok().filter(|name| self.get(name).is_some())
    }
}

/// The error for a configuration that names an external key which this run does not have; none for other names.
pub fn missing(name: &Name) -> Option<Error> {
    [SIGNER, PUBLISHER].contains(&name.as_str()).then(|| {
        Error::refused("The key came from a file or a variable, and was not stored on this computer.")
            .remedy(format!("give it again with --key FILE, QB_KEY=FILE or {VARIABLE}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_files_are_read_in_a_row_and_never_quoted() {
        let folder = tempfile::tempdir().unwrap();
        let [admin, publisher] = [Kind::Admin, Kind::Publisher].map(|kind| {
            let path = folder.path().join(kind.word());
            KeyFile::create(&path, kind, None).unwrap();
            std::fs::read_to_string(path).unwrap()
        });
        for (text, expected) in [
            (admin.clone(), Ok((true, false))),
            (publisher.clone(), Ok((false, true))),
            (format!("{admin}{publisher}"), Ok((true, true))),
            (format!("\u{feff}{publisher}\r\n{admin}\r\n"), Ok((true, true))),
            (" \n".to_owned(), Err("KEY holds no key.")),
            (format!("{admin}{admin}"), Err("KEY holds two keys for the same purpose.")),
            (admin[..admin.len() - 1].to_owned(), Err("KEY is not a valid key file.")),
            (admin.replace(r#""v":1"#, r#""v":2"#), Err("KEY is not a valid key file.")),
        ] {
            let found = ExternalKeys::parse(&text, "KEY");
            let found = found.map(|keys| (keys.signer().is_some(), keys.publisher().is_some()));
            assert_eq!(found.map_err(|error| error.text), expected.map_err(str::to_owned));
        }
    }
}
