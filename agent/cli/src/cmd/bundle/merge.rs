//! `qb bundle merge`: one bundle for machines of both architectures.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::Path;

use qb_drivers::agent::AGENT;
use qb_drivers::bundle::{Contents, VerifiedHead, merge, merged_label};
use qb_model::{Digest, Name};

use super::written::report_written;
use super::{keys, tree};
use crate::context::{Ctx, Key};
use crate::error::{CliError, sentence};

/// A bundle for one architecture.
pub(super) struct Half {
    head: VerifiedHead,
    file: File,
}

impl Half {
    /// Opens a bundle that `key` signed: nobody is led to sign what somebody else built.
    pub(super) fn open(ctx: &Ctx, path: &Path, key: &Key) -> Result<Self, CliError> {
        let head = tree::verify_file(path, &[key.public], &ctx.out)?;
        Ok(Self { head, file: File::open(path).map_err(|e| CliError::file("read", path, &e))? })
    }

    fn at(&self, offset: u64) -> io::Result<&File> {
        (&self.file).seek(SeekFrom::Start(offset)).map(|_| &self.file)
    }

    fn contents(&self) -> Contents<'_> {
        Contents::new(&self.head, Box::new(|to, offset| self.at(offset)?.read_exact(to)))
    }
}

pub(super) fn run(ctx: &Ctx, one: &Path, other: &Path, publisher: Option<Name>) -> Result<(), CliError> {
    let key = keys::signing_key(ctx, publisher.as_ref())?;
    let halves = [Half::open(ctx, one, &key)?, Half::open(ctx, other, &key)?];
    let label = merged_label(halves[0].head.manifest(), halves[1].head.manifest())
        .map_err(|e| CliError::usage(sentence(&e.to_string())))?;
    let usual = || format!("{}-{}-amd64-arm64.qbb", label.driver, label.version).into();
    let to = ctx.file().map_or_else(usual, ToOwned::to_owned);
    let digest = write(halves, &key, &to)?;
    let next = if label.driver.as_str() == AGENT {
        format!("qb agent upgrade {} --first NODE --plan", to.display())
    } else {
        format!("qb bundle push {}", to.display())
    };
    report_written(ctx, &digest, &to, &next)
}

/// Writes the bundle of both halves, the same whichever comes first. Returns its digest.
///
/// # Errors
/// A file cannot be read or written, or both together are too large.
pub(super) fn write(mut halves: [Half; 2], key: &Key, to: &Path) -> Result<Digest, CliError> {
    halves.sort_by_key(|half| half.head.manifest().arch.clone());
    let unsigned = merge(halves.each_ref().map(Half::contents))
        .map_err(|e| CliError::failed(sentence(&e.to_string())))?;
    tree::sign_and_write(&unsigned, key.secret()?, to, |into| {
        halves.iter().try_for_each(|half| io::copy(&mut half.at(half.head.start())?, into).map(drop))
    })
}
