//! Bundle files: written from a folder with the files of a release, and verified.

use std::fs::File;
use std::io::{self, Read as _, Write};
use std::path::Path;

use qb_drivers::bundle::Unsigned;
use qb_drivers::bundle::{Contents, HEAD_BYTES, Intake, VerifiedHead, manifest_digest};
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::{Digest, PublicKey, Version};
use qb_release::Tree;

use crate::error::{CliError, sentence};
use crate::out::Out;
use crate::out::byte_bar::ByteBar;
use crate::text::now;

/// Signs the bundle of a folder and writes it atomically. Returns its digest. With `allow_missing_images`, neither this
/// computer nor the nodes compare it with its kubeadm.
///
/// # Errors
/// An image that its kubeadm names is missing, a file cannot be read or changed meanwhile, or the bundle cannot be written.
pub(super) fn build(
    folder: &Path,
    version: &Version,
    key: &SecretKey,
    to: &Path,
    allow_missing_images: bool,
    out: &Out,
) -> Result<Digest, CliError> {
    sign(&scan(folder, version, allow_missing_images, out)?, version, key, to, out)
}

/// Reads and checks the folder for [`build`].
///
/// # Errors
/// As for [`build`].
pub(super) fn scan(
    folder: &Path,
    version: &Version,
    allow_missing_images: bool,
    out: &Out,
) -> Result<Tree, CliError> {
    let tree = Tree::scan(folder)?;
    if !tree.has_dns() {
        out.hint("The folder has no images/coredns-VERSION.tar: the cluster will have no DNS for Services.");
    }
    if allow_missing_images {
        return Ok(tree.allow_missing_images(version)?);
    }
    let required = super::kubeadm::required_images(folder, tree.arch(), version, out)?;
    Ok(tree.check_images(version, &required)?)
}

/// The same as [`build`] for a folder that was read.
///
/// # Errors
/// As for [`build`].
pub(super) fn sign(
    tree: &Tree,
    version: &Version,
    key: &SecretKey,
    to: &Path,
    out: &Out,
) -> Result<Digest, CliError> {
    let mut bar = ByteBar::new(out, "hash", tree.size());
    let unsigned = tree.describe(version, now(), &mut |bytes| bar.add(bytes))?;
    drop(bar);
    let mut bar = ByteBar::new(out, "write", tree.size());
    sign_and_write(&unsigned, key, to, |into| tree.write(into, &mut |bytes| bar.add(bytes)))
}

/// Signs a bundle and writes it atomically; `artifacts` writes what follows its head. Returns its digest.
///
/// # Errors
/// The artifacts are not those of the manifest, or the bundle cannot be written.
pub(super) fn sign_and_write(
    unsigned: &Unsigned,
    key: &SecretKey,
    to: &Path,
    artifacts: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Result<Digest, CliError> {
    let mut name = to.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{}.new", std::process::id()));
    let temporary = to.with_file_name(name);
    let written = write(&temporary, &unsigned.sign(&[key]), key.public_key(), artifacts)
        .and_then(|()| std::fs::rename(&temporary, to).map_err(|e| CliError::file("write", to, &e)));
    if written.is_err() {
        // After a failure the temporary file is left.
        let _ = std::fs::remove_file(&temporary);
    }
    written.map(|()| manifest_digest(&unsigned.manifest))
}

/// A bundle's file that is verified while it is written: a file of the folder may have changed since it was described.
struct VerifiedFile {
    file: File,
    intake: Intake,
}

impl Write for VerifiedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut rest = bytes;
        while self.intake.take(&mut rest).map_err(io::Error::other)?.is_some() {}
        self.file.write_all(bytes)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

fn write(
    to: &Path,
    head: &[u8],
    publisher: PublicKey,
    artifacts: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Result<(), CliError> {
    let fail = |e: io::Error| CliError::file("write", to, &e);
    let mut into =
        VerifiedFile { file: File::create(to).map_err(fail)?, intake: Intake::new(vec![publisher]) };
    into.write_all(head).map_err(fail)?;
    artifacts(&mut into).map_err(fail)?;
    into.intake.finish().map_err(|e| fail(io::Error::other(e)))?;
    into.file.sync_all().map_err(fail)
}

/// Verifies signature and content of a bundle file.
///
/// # Errors
/// The file is damaged, or none of these keys signed it.
pub(super) fn verify_file(path: &Path, keys: &[PublicKey], out: &Out) -> Result<VerifiedHead, CliError> {
    let fail = |e: io::Error| CliError::file("read", path, &e);
    let wrong = |e: &dyn std::fmt::Display| {
        CliError::refused(format!("{}: {}", path.display(), sentence(&e.to_string())))
    };
    let mut file = File::open(path).map_err(fail)?;
    let mut beginning = Vec::new();
    (&mut file).take(HEAD_BYTES as u64).read_to_end(&mut beginning).map_err(fail)?;
    let head = VerifiedHead::verify(&beginning, keys).map_err(|e| wrong(&e))?;
    let size = file.metadata().map_err(fail)?.len();
    if size != head.file_size() {
        return Err(wrong(&format!("the file has {size} bytes, its manifest says {}", head.file_size())));
    }
    let mut bar = ByteBar::new(out, "verify", size);
    let read = |to: &mut [u8], at: u64| {
        bar.add(to.len() as u64);
        crate::local::system::read_at(&file, to, at)
    };
    let verified = Contents::new(&head, Box::new(read)).verify();
    verified.map_err(|e| wrong(&e))?;
    Ok(head)
}
