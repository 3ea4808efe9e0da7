//! Reads files up to a maximum size, and writes files atomically.

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write as _};
use std::path::Path;

use qb_model::text_file;
use zeroize::Zeroizing;

use super::system;
use crate::error::Error;

/// Reads a file of at most `max` bytes.
///
/// # Errors
/// It cannot be read, or is longer.
pub fn read(path: &Path, max: u64) -> Result<Vec<u8>, Error> {
    let file = File::open(path).map_err(|e| Error::file("read", path, &e))?;
    if file.metadata().is_ok_and(|meta| meta.is_file() && meta.len() > max) {
        return Err(too_long(path, max));
    }
    read_from(file, path, max)
}

fn read_from(from: impl Read, path: &Path, max: u64) -> Result<Vec<u8>, Error> {
    text_file::read_limited(from, max).map_err(|e| match e.kind() {
        ErrorKind::FileTooLarge => too_long(path, max),
        _ => Error::file("read", path, &e),
    })
}

fn too_long(path: &Path, max: u64) -> Error {
    Error::usage(format!("{} is too long: at most {max} bytes are allowed.", path.display()))
}

/// Reads a text file of at most `max` bytes, however it was saved: see [`text_file::decode`].
///
/// # Errors
/// It cannot be read, is longer, or is not text.
pub fn read_text(path: &Path, max: u64) -> Result<String, Error> {
    text_of(&Zeroizing::new(read(path, max)?), path)
}

/// The same for a stream, which errors call `name`.
///
/// # Errors
/// It cannot be read, is longer, or is not text.
pub fn read_stream(from: impl Read, name: &Path, max: u64) -> Result<String, Error> {
    text_of(&Zeroizing::new(read_from(from, name, max)?), name)
}

fn text_of(bytes: &[u8], path: &Path) -> Result<String, Error> {
    text_file::decode(bytes).map_err(|why| Error::usage(format!("{} {why}.", path.display())))
}

/// Reads a file that only its owner may read.
///
/// # Errors
/// Others may read it, it is another user's, or it cannot be read.
pub fn read_private(path: &Path, max: u64) -> Result<Vec<u8>, Error> {
    let meta = fs::metadata(path).map_err(|e| Error::file("read", path, &e))?;
    check_private(path, &meta)?;
    read(path, max)
}

/// Checks that only this user can read a file.
///
/// # Errors
/// Others can read the file, or it belongs to another user.
pub fn check_private(path: &Path, meta: &fs::Metadata) -> Result<(), Error> {
    let Some((mode, is_anothers)) = system::rights(meta) else { return Ok(()) };
    if mode & 0o077 != 0 {
        return Err(Error::refused(format!(
            "Other users can read {}: its mode is {mode:04o}.",
            path.display()
        ))
        .remedy(format!("chmod 600 {}", path.display())));
    }
    if is_anothers {
        return Err(Error::refused(format!("{} belongs to another user.", path.display())));
    }
    Ok(())
}

/// Writes a file atomically, by a temporary file, fsync and rename. With `fresh`, an existing file is an error.
///
/// # Errors
/// The file exists although `fresh` is set, or it cannot be written.
pub fn write(path: &Path, bytes: &[u8], mode: u32, fresh: bool) -> Result<(), Error> {
    let wrap = |e: std::io::Error| Error::file("write", path, &e);
    if let Some(folder) = path.parent().filter(|p| !p.as_os_str().is_empty()) {
        make_folder(folder)?;
    }
    if fresh && path.symlink_metadata().is_ok() {
        return Err(Error::usage(format!("{} exists already.", path.display()))
            .remedy("choose another name, or move it away"));
    }
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(format!(".{}.new", std::process::id()));
    let temporary = path.with_file_name(name);
    let write = || -> std::io::Result<()> {
        let mut file = system::create_file(&temporary, mode)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        drop(file);
        if fresh {
            fs::hard_link(&temporary, path)?;
        } else {
            fs::rename(&temporary, path)?;
        }
        Ok(())
    };
    let result = write();
    // After a rename it is gone already; after a link or a failure it is left.
    let _ = fs::remove_file(&temporary);
    result.map_err(wrap)
}

/// Creates a folder and its parents with mode 0700.
fn make_folder(folder: &Path) -> Result<(), Error> {
    if folder.is_dir() {
        return Ok(());
    }
    system::create_folder(folder).map_err(|e| Error::file("create the folder", folder, &e))
}

/// The text in these bytes, however it was saved; none if they are not text.
pub fn decode(bytes: &[u8]) -> Option<String> {
    text_file::decode(bytes).ok()
}

/// The lines of a file with certificates or host keys, for an intent: without blank ones and comments. A `path` with
/// a line break is the text itself, as `qb site export` writes it.
///
/// # Errors
/// It cannot be read, or holds a private key, which everybody could then read in the audit.
pub fn read_public_lines(path: Option<&Path>, max: u64) -> Result<Vec<String>, Error> {
    let Some(path) = path else { return Ok(Vec::new()) };
    let (text, source) = match path.to_str().filter(|text| text.contains('\n')) {
        Some(text) => (text.to_owned(), "The text".to_owned()),
        None => (read_text(path, max)?, path.display().to_string()),
    };
    if text.contains("PRIVATE KEY") {
        return Err(Error::usage(format!(
            "{source} holds a private key, which this command would make public."
        ))
        .remedy("give a file without it"));
    }
    Ok(text
        .lines()
        .map(|line| line.trim().replace('\t', " "))
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .collect())
}

/// The file that a path leads to, so that writing it leaves a link in place. The path itself if there is none yet.
pub fn resolve_symlinks(path: &Path) -> std::path::PathBuf {
    // The kernel follows it first: it refuses links that others put into shared folders.
    fs::metadata(path).and_then(|_| fs::canonicalize(path)).unwrap_or_else(|_| path.to_owned())
}

/// Deletes a file, if it exists.
///
/// # Errors
/// The system refuses.
pub fn remove(path: &Path) -> Result<(), Error> {
    match fs::remove_file(path) {
        Err(e) if e.kind() != std::io::ErrorKind::NotFound => Err(Error::file("delete", path, &e)),
        _ => Ok(()),
    }
}
