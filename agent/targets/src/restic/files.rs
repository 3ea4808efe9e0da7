//! Files in folders below a target. Paths come from [`RepositoryName`](super::RepositoryName), and need no quoting.
//!
//! Something counts as missing only if the target says so. restic deletes the data of snapshots that a listing lacks.

use std::io::{self, Error, ErrorKind};
use std::path::Path;

use tokio::fs;

use super::FILE_BYTES;
use crate::stream::Output;
use crate::{Kind, PATIENCE, Store, folder, within};

/// How long a listing may take: a repository of a TiB has 65,000 files.
const LIST_LIMIT: std::time::Duration = std::time::Duration::from_secs(240);

/// A missing file is none, unless the whole share is missing.
async fn found<T>(share: &Path, result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            fs::metadata(share).await.map(|_| None).map_err(|e| folder::explained(share, &e))
        }
        Err(error) => Err(folder::explained(share, &error)),
    }
}

async fn entries(share: &Path, folder: &str) -> io::Result<Vec<(String, u64)>> {
    let Some(mut entries) = found(share, fs::read_dir(share.join(folder)).await).await? else {
        return Ok(Vec::new());
    };
    let mut all = Vec::new();
    while let Some(entry) = entries.next_entry().await? {
        let size = found(share, entry.metadata().await).await?.map(|file| file.len());
        all.extend(size.map(|size| (entry.file_name().to_string_lossy().into_owned(), size)));
    }
    Ok(all)
}

impl Store {
    /// The names in the target's own folder, among them those of all folders.
    pub(super) async fn folders(&self) -> io::Result<Vec<String>> {
        match &self.kind {
            Kind::S3(s3) => s3.folders().await,
            _ => Ok(self.files().await?.into_iter().map(|(name, _)| name).collect()),
        }
    }

    /// Names and sizes of the files in a folder; with `is_nested`, of those in its subfolders instead.
    pub(super) async fn list_folder(&self, folder: &str, is_nested: bool) -> io::Result<Vec<(String, u64)>> {
        let list = async {
            let top = match &self.kind {
                Kind::S3(s3) => return s3.files_below(folder).await,
                Kind::Sftp(sftp) => sftp.list_folder(folder).await?,
                Kind::Folder(at) => entries(at, folder).await?,
            };
            if !is_nested {
                return Ok(top);
            }
            let names = top.iter().filter(|(name, _)| super::is_hex(name, 2));
            let (folders, mut all) =
                (Vec::from_iter(names.map(|(name, _)| format!("{folder}/{name}"))), Vec::new());
            match &self.kind {
                Kind::Folder(at) => {
                    for folder in &folders {
                        all.extend(entries(at, folder).await?);
                    }
                }
                Kind::Sftp(sftp) => all = sftp.list_folders(&folders).await?,
                Kind::S3(_) => {}
            }
            Ok(all)
        };
        within(LIST_LIMIT, list).await
    }

    /// Downloads a file. False if there is none.
    pub(super) async fn get_file(&self, path: &str, to: &Path) -> io::Result<bool> {
        let get = async {
            match &self.kind {
                Kind::S3(s3) => {
                    let mut output = Output::new(Some(fs::File::create(to).await?), FILE_BYTES);
                    match s3.get(path, &[], &mut output, self.pace).await {
                        Err(error) if crate::s3::is_missing(&error) => Ok(false),
                        got => got.and(output.finish().await).map(|_| true),
                    }
                }
                Kind::Sftp(sftp) => match sftp.get(path, to).await {
                    Ok(()) => Ok(true),
                    Err(error) => {
                        if sftp.has(path).await? {
                            Err(error)
                        } else {
                            Ok(false)
                        }
                    }
                },
                Kind::Folder(_) => Err(Error::from(ErrorKind::Unsupported)),
            }
        };
        within(self.pace.limit(FILE_BYTES), get).await
    }

    /// Opens a file of a share, which needs no download. The outer value is none for other kinds.
    pub(super) async fn open_file(&self, path: &str) -> io::Result<Option<Option<fs::File>>> {
        let Kind::Folder(at) = &self.kind else { return Ok(None) };
        within(PATIENCE, async { found(at, fs::File::open(at.join(path)).await).await }).await.map(Some)
    }

    /// Stores a file of this many bytes. It gets its name only when it is whole.
    pub(super) async fn put_file(&self, path: &str, (from, bytes): (&Path, u64)) -> io::Result<()> {
        // In the repository's own folder, where restic lists nothing.
        let (repository, file) = (path.split('/').next(), path.rsplit('/').next());
        let part = format!("{}/{}.part", repository.unwrap_or_default(), file.unwrap_or_default());
        let folders = Vec::from_iter(path.match_indices('/').map(|(end, _)| &path[..end]));
        let put = async {
            match &self.kind {
                Kind::S3(s3) => s3.put_file(path, (from, bytes), self.pace).await,
                Kind::Sftp(sftp) => sftp.put_file(&folders, from, (&part, path)).await,
                Kind::Folder(at) => {
                    for name in &folders {
                        match fs::create_dir(at.join(name)).await {
                            Err(e) if e.kind() != ErrorKind::AlreadyExists => {
                                return Err(folder::explained(at, &e));
                            }
                            _ => {}
                        }
                    }
                    // What an earlier attempt has left is never continued.
                    if self.pace.kib_per_s == 0 {
                        folder::copy(at, &part, from).await?;
                    } else {
                        let pace = crate::Pace { part_bytes: u64::MAX, ..self.pace };
                        folder::put(at, &part, (from, bytes), pace).await?;
                    }
                    fs::rename(at.join(&part), at.join(path)).await?;
                    // Else a power cut could keep a snapshot and lose its data. Some shares cannot sync a folder.
                    if let Some(parent) = folders.last() {
                        let _ = fs::File::open(at.join(parent)).await?.sync_all().await;
                    }
                    Ok(())
                }
            }
        };
        within(self.pace.limit(bytes), put).await
    }

    /// Deletes a file, unless it is gone.
    pub(super) async fn delete_file(&self, path: &str) -> io::Result<()> {
        match (self.remove(path, None).await, &self.kind) {
            (Err(error), Kind::Folder(at)) => found::<()>(at, Err(error)).await.map(drop),
            (Err(_), Kind::Sftp(sftp)) if !within(PATIENCE, sftp.has(path)).await? => Ok(()),
            (removed, _) => removed,
        }
    }
}
