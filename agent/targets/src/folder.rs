//! A folder on a mounted share. It is never made here: where it is missing, the share is not mounted.

use std::io::{self, ErrorKind};
use std::path::Path;

use tokio::fs;

use crate::Pace;
use crate::stream::{self, Output};

pub(crate) fn explained(folder: &Path, error: &io::Error) -> io::Error {
    let remedy = match error.kind() {
        ErrorKind::NotFound => "; mount the share and create the folder",
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
            "; it must be under /mnt and writable by the user qb"
        }
        _ => "",
    };
    io::Error::other(format!("{}: {error}{remedy}", folder.display()))
}

pub(crate) async fn list(folder: &Path) -> io::Result<Vec<(String, u64)>> {
    let (mut entries, mut all) = (fs::read_dir(folder).await.map_err(|e| explained(folder, &e))?, Vec::new());
    while let Some(entry) = entries.next_entry().await? {
        // Others may write here, too, and their files come and go.
        if let Ok(file) = entry.metadata().await {
            all.push((entry.file_name().to_string_lossy().into_owned(), file.len()));
        }
    }
    Ok(all)
}

/// Writes and syncs a small file at full speed. The kernel copies it, which [`put`] cannot let it do.
pub(crate) async fn copy(folder: &Path, part: &str, from: &Path) -> io::Result<()> {
    let (from, part) = (from.to_owned(), folder.join(part));
    let copy = move || {
        let write = || {
            let mut file = std::fs::File::create(&part)?;
            io::copy(&mut std::fs::File::open(&from)?, &mut file)?;
            file.sync_all()
        };
        // It only takes the room that may be lacking.
        write().inspect_err(|_| _ = std::fs::remove_file(&part))
    };
    tokio::task::spawn_blocking(copy).await?.map_err(|error| explained(folder, &error))
}

/// Writes a file of this many bytes. A large one continues behind what an earlier attempt has left. Returns whether it did.
pub(crate) async fn put(
    folder: &Path,
    part: &str,
    (from, bytes): (&Path, u64),
    pace: Pace,
) -> io::Result<bool> {
    let is_large = bytes > pace.part_bytes;
    let part = folder.join(part);
    let write = async {
        let before = fs::metadata(&part).await.ok().map(|file| file.len());
        let start = before.filter(|before| is_large && *before <= bytes).unwrap_or(0);
        let file = match start {
            0 => fs::File::create(&part).await?,
            _ => fs::OpenOptions::new().append(true).open(&part).await?,
        };
        let mut output = Output::new(Some(file), bytes);
        output.take(stream::read(from, start..bytes, pace.kib_per_s).await?).await??;
        output.finish().await.map(|_| start > 0)
    };
    let error = match write.await {
        Ok(is_continued) => return Ok(is_continued),
        Err(error) => error,
    };
    if !is_large || matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) {
        // It only takes the room that may be lacking.
        let _ = fs::remove_file(&part).await;
    }
    Err(explained(folder, &error))
}
