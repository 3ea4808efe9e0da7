//! Answers requests about the repositories at one target. Files pass through a scratch folder, so memory does not grow
//! with the number of nodes that send some.

use std::collections::BTreeMap;
use std::io::{self, Error, SeekFrom, Write as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tempfile::NamedTempFile;
use tokio::fs::File;
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::{FILE_BYTES, KINDS, PIECE, Reply, RepositoryName, Request, is_hex};
use crate::Store;

/// After this long, a request is answered with [`Reply::Pending`]. The mesh ends requests after two minutes.
const ANSWER_WITHIN: Duration = Duration::from_secs(45);
/// How long a download, or work that nobody asks for any more, is kept.
const KEEP: Duration = Duration::from_secs(60);
/// Most downloads that are kept. restic reads a pack in several requests.
const DOWNLOADS: usize = 16;
/// Most files that are being uploaded.
const UPLOADS: usize = 256;
/// Entries of a listing in one reply: about 1.4 MB.
const PAGE: usize = 20_000;
/// Transfers at once to a target without a bandwidth limit.
const TRANSFERS: usize = 4;

type Answer = io::Result<(Reply, Vec<u8>)>;
/// Scratch files by their path at the target, each with the time of its last change.
type Scratch = Mutex<BTreeMap<String, (Arc<NamedTempFile>, Instant)>>;
type Pending = BTreeMap<(String, Request), (JoinHandle<Answer>, Instant)>;

/// The repositories at one target.
pub struct Repositories {
    store: Store,
    scratch: PathBuf,
    /// The limit of bandwidth holds for each transfer, so with one they take turns.
    transfers: Semaphore,
    uploads: Scratch,
    downloads: Scratch,
    pending: Mutex<Pending>,
}

impl Repositories {
    /// `scratch` is a folder for files on their way.
    pub fn new(store: Store, scratch: PathBuf) -> Arc<Self> {
        let transfers = Semaphore::new(if store.pace.kib_per_s > 0 { 1 } else { TRANSFERS });
        let (uploads, downloads, pending) = Default::default();
        Arc::new(Self { store, scratch, transfers, uploads, downloads, pending })
    }

    /// Deletes the scratch files and ends the work that nobody has asked about lately.
    pub fn sweep(&self) {
        self.uploads.lock().retain(|_, (_, at)| at.elapsed() < 10 * KEEP);
        self.downloads.lock().retain(|_, (_, at)| at.elapsed() < KEEP);
        self.pending.lock().retain(|_, (task, at)| {
            let is_awaited = at.elapsed() < KEEP / 4;
            if !is_awaited {
                task.abort();
            }
            is_awaited
        });
    }

    /// Answers a request about the repository of this name, with the bytes that come with it. The caller has checked that
    /// the sender may ask it.
    ///
    /// # Errors
    /// A name is invalid, or the target fails.
    pub async fn handle(self: &Arc<Self>, name: &str, request: Request, bytes: Vec<u8>) -> Answer {
        self.sweep();
        let key = (name.to_owned(), request);
        let running = self.pending.lock().remove(&key).map(|(task, _)| task);
        let mut task = running.unwrap_or_else(|| {
            let (holder, (name, request)) = (self.clone(), key.clone());
            tokio::spawn(async move { holder.answer(&name, request, bytes).await })
        });
        if let Ok(ended) = timeout(ANSWER_WITHIN, &mut task).await {
            return ended?;
        }
        self.pending.lock().insert(key, (task, Instant::now()));
        Ok((Reply::Pending, Vec::new()))
    }

    async fn answer(&self, name: &str, request: Request, bytes: Vec<u8>) -> Answer {
        let invalid = || Error::other("the request names no file of a repository");
        let repository = || RepositoryName::parse(name).ok_or_else(invalid);
        let path = |file: &str| repository()?.path(file).ok_or_else(invalid);
        let reply = match request {
            Request::Repositories => {
                let names = self.store.folders().await?.into_iter();
                let names = names.filter(|name| RepositoryName::parse(name).is_some());
                Reply::Files(names.take(PAGE).map(|name| (name, 0)).collect(), false)
            }
            Request::List(kind, after) if KINDS.contains(&kind.as_str()) => {
                let folder = format!("{}/{kind}", repository()?.as_str());
                let mut all = self.store.list_folder(&folder, kind == "data").await?;
                all.retain(|(name, _)| is_hex(name, 64) && *name > after);
                all.sort_unstable();
                let has_more = all.len() > PAGE;
                all.truncate(PAGE);
                Reply::Files(all, has_more)
            }
            Request::List(..) => return Err(invalid()),
            Request::Read(file, offset, length) => return self.read(&path(&file)?, offset, length).await,
            Request::Upload(file, offset) => self.upload(path(&file)?, offset, bytes).await?,
            Request::Commit(file, size) => {
                let path = path(&file)?;
                let uploaded = self.uploads.lock().remove(&path).map(|(file, _)| file);
                let is_whole =
                    |file: &Arc<NamedTempFile>| file.as_file().metadata().is_ok_and(|it| it.len() == size);
                let uploaded = uploaded.filter(is_whole).ok_or_else(interrupted)?;
                let _turn = self.transfers.acquire().await.map_err(Error::other)?;
                self.store.put_file(&path, (uploaded.path(), size)).await?;
                self.downloads.lock().remove(&path);
                Reply::Done
            }
            Request::Delete(file) => {
                let path = path(&file)?;
                self.downloads.lock().remove(&path);
                self.store.delete_file(&path).await.map(|()| Reply::Done)?
            }
        };
        Ok((reply, Vec::new()))
    }

    async fn upload(&self, path: String, offset: u64, bytes: Vec<u8>) -> io::Result<Reply> {
        let file = {
            let mut uploads = self.uploads.lock();
            let file = match uploads.remove(&path) {
                _ if offset == 0 && uploads.len() >= UPLOADS => {
                    return Err(Error::other(format!("{UPLOADS} other files are being uploaded")));
                }
                _ if offset == 0 => Arc::new(NamedTempFile::new_in(&self.scratch)?),
                begun => begun.ok_or_else(interrupted)?.0,
            };
            uploads.insert(path, (file.clone(), Instant::now()));
            file
        };
        let write = move || {
            if file.as_file().metadata()?.len() != offset || offset + bytes.len() as u64 > FILE_BYTES {
                return Err(interrupted());
            }
            file.as_file().write_all(&bytes).map(|()| Reply::Done)
        };
        tokio::task::spawn_blocking(write).await?
    }

    async fn read(&self, path: &str, offset: u64, length: u64) -> Answer {
        let file = match self.store.open_file(path).await? {
            Some(of_share) => of_share,
            None => self.download(path).await?,
        };
        let Some(mut file) = file else { return Ok((Reply::Missing, Vec::new())) };
        let size = file.metadata().await?.len();
        let mut bytes = vec![0; length.min(size.saturating_sub(offset)).min(PIECE as u64) as usize];
        file.seek(SeekFrom::Start(offset.min(size))).await?;
        file.read_exact(&mut bytes).await?;
        Ok((Reply::Size(size), bytes))
    }

    async fn download(&self, path: &str) -> io::Result<Option<File>> {
        let kept = || self.downloads.lock().get(path).map(|(file, _)| file.reopen().map(File::from_std));
        if let Some(file) = kept() {
            return file.map(Some);
        }
        let _turn = self.transfers.acquire().await.map_err(Error::other)?;
        if let Some(file) = kept() {
            return file.map(Some);
        }
        let file = NamedTempFile::new_in(&self.scratch)?;
        if !self.store.get_file(path, file.path()).await? {
            return Ok(None);
        }
        let (opened, mut downloads) = (File::from_std(file.reopen()?), self.downloads.lock());
        let oldest = downloads.iter().min_by_key(|(_, (_, at))| *at).map(|(path, _)| path.clone());
        if let Some(oldest) = oldest.filter(|_| downloads.len() >= DOWNLOADS) {
            downloads.remove(&oldest);
        }
        downloads.insert(path.to_owned(), (Arc::new(file), Instant::now()));
        Ok(Some(opened))
    }
}

fn interrupted() -> Error {
    Error::other("the upload of a file was interrupted")
}
