//! Lets a service that was started from a copy of a program run from the original file, while the two are equal.
//!
//! The kernel holds the code of each file in memory once, so the service then shares it with the agent or the executor. The copy
//! still decides what runs: an original that was upgraded, damaged or removed differs from it. A hard link would need both on one
//! file system, and `/var` is often a separate one.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The variable that is set once the process runs from the original.
const SWITCHED: &str = "QB_RUNS_ORIGINAL";
/// Bytes that are compared at a time.
const PIECE: u64 = 64 * 1024;

/// Starts this process again, with its number, name and arguments, from the first of `originals` that equals its program.
/// Returns in that second start, or if none is equal. A failure is printed and costs only memory.
///
/// Call it before anything else, since threads and open files do not survive it.
pub fn run_from_original(originals: &[&str]) {
    if let Err(error) = switch(originals) {
        crate::print_error(&format!("cannot share this program's memory with its original: {error}"));
    }
}

fn switch(originals: &[&str]) -> io::Result<()> {
    let mut arguments = std::env::args_os();
    let copy = PathBuf::from(arguments.next().unwrap_or_default());
    if std::env::var_os(SWITCHED).is_some() {
        // The kernel has named the process after the descriptor.
        return std::fs::write("/proc/self/comm", copy.file_name().unwrap_or_default().as_bytes());
    }
    let Some(original) = first_equal(Path::new("/proc/self/exe"), originals) else { return Ok(()) };
    // By its descriptor, since an upgrade may have replaced the path after the comparison.
    let mut command = Command::new(format!("/proc/self/fd/{}", original.as_raw_fd()));
    let error = command.arg0(&copy).args(arguments).env(SWITCHED, "1").exec();
    ignore_broken_pipes();
    Err(error)
}

/// Makes a write to a closed connection an error again. An `exec` that fails leaves it a signal that ends the process.
#[allow(unsafe_code, reason = "the standard library cannot ignore a signal")]
fn ignore_broken_pipes() {
    // SAFETY: no handler is installed, and Rust's runtime makes the same call at each start.
    unsafe { libc::signal(libc::SIGPIPE, libc::SIG_IGN) };
}

/// Opens the first of `originals` that has the bytes of `copy`. One that cannot be read differs.
fn first_equal(copy: &Path, originals: &[impl AsRef<Path>]) -> Option<File> {
    let is_equal = |original: &File| File::open(copy).and_then(|copy| are_equal(&copy, original));
    originals.iter().filter_map(|path| File::open(path).ok()).find(|file| is_equal(file).unwrap_or(false))
}

/// Compares what is left to read of two files, without holding either in memory.
///
/// # Errors
/// One of them cannot be read.
pub fn are_equal(one: &File, other: &File) -> io::Result<bool> {
    let (mut left, mut right) = (Vec::new(), Vec::new());
    loop {
        for (file, piece) in [(one, &mut left), (other, &mut right)] {
            piece.clear();
            file.take(PIECE).read_to_end(piece)?;
        }
        if left != right || left.is_empty() {
            return Ok(left == right);
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn only_an_original_with_the_same_bytes_is_taken() {
        let temp = tempfile::tempdir().unwrap();
        let [copy, missing, upgraded, same] =
            ["copy", "missing", "upgraded", "same"].map(|name| temp.path().join(name));
        let program = vec![7_u8; 2 * usize::try_from(PIECE).unwrap()];
        std::fs::write(&copy, &program).unwrap();
        std::fs::write(&same, &program).unwrap();
        let (all, shorter) = (program.as_slice(), &program[1..]);
        for other in [Vec::new(), shorter.to_vec(), [shorter, b"x".as_slice()].concat(), [all, all].concat()]
        {
            std::fs::write(&upgraded, other).unwrap();
            assert!(first_equal(&copy, &[&missing, &upgraded]).is_none());
            let taken = first_equal(&copy, &[&missing, &upgraded, &same]).unwrap();
            assert_eq!(taken.metadata().unwrap().ino(), same.metadata().unwrap().ino());
        }
    }
}
