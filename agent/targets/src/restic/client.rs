//! One repository at one place, wherever the machine is that holds it.

use std::io::{self, Error};
use std::ops::Range;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{Stream, TryStreamExt as _};

use super::{CONFIG, FILE_BYTES, PIECE, Reply, Repositories, Request};

type Answer = io::Result<(Reply, Vec<u8>)>;

/// A repository. Every method fails if the place cannot be reached or refuses.
#[derive(Clone)]
pub struct Repository(Arc<dyn Fn(Request, Vec<u8>) -> BoxFuture<'static, Answer> + Send + Sync>);

fn unexpected() -> Error {
    Error::other("the machine that holds the repository sent an unexpected answer: upgrade all agents")
}

#[allow(clippy::missing_errors_doc, reason = "the type says it")]
impl Repository {
    /// `send` takes a request and its bytes to the [`Repositories`] of the place.
    pub fn new<F: Future<Output = Answer> + Send + 'static>(
        send: impl Fn(Request, Vec<u8>) -> F + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(move |request, bytes| Box::pin(send(request, bytes))))
    }

    /// A repository at a target that this process has opened.
    pub fn at(holder: &Arc<Repositories>, name: &str) -> Self {
        let (holder, name) = (holder.clone(), name.to_owned());
        Self::new(move |request, bytes| {
            let (holder, name) = (holder.clone(), name.clone());
            async move { holder.handle(&name, request, bytes).await }
        })
    }

    async fn call(&self, request: Request, mut bytes: Vec<u8>) -> Answer {
        loop {
            let answer = (self.0)(request.clone(), std::mem::take(&mut bytes)).await?;
            if answer.0 != Reply::Pending {
                return Ok(answer);
            }
        }
    }

    async fn change(&self, request: Request, bytes: Vec<u8>) -> io::Result<()> {
        if self.call(request, bytes).await?.0 == Reply::Done { Ok(()) } else { Err(unexpected()) }
    }

    /// The names of all repositories at the same place.
    pub async fn siblings(&self) -> io::Result<Vec<String>> {
        match self.call(Request::Repositories, Vec::new()).await?.0 {
            Reply::Files(all, _) => Ok(all.into_iter().map(|(name, _)| name).collect()),
            _ => Err(unexpected()),
        }
    }

    pub(super) async fn list(&self, kind: &str) -> io::Result<Vec<(String, u64)>> {
        let mut all: Vec<(String, u64)> = Vec::new();
        loop {
            let after = all.last().map(|(name, _)| name.clone()).unwrap_or_default();
            let (reply, _) = self.call(Request::List(kind.to_owned(), after.clone()), Vec::new()).await?;
            match reply {
                Reply::Files(page, false) => return Ok([all, page].concat()),
                Reply::Files(page, true) if page.last().is_some_and(|(last, _)| *last > after) => {
                    all.extend(page);
                }
                _ => return Err(unexpected()),
            }
        }
    }

    /// The size of a file, and its bytes within a range. None if there is no such file.
    pub(super) async fn read_range(
        &self,
        file: &str,
        range: Range<u64>,
    ) -> io::Result<Option<(u64, Vec<u8>)>> {
        let mut all = Vec::new();
        loop {
            let at = range.start + all.len() as u64;
            let request = Request::Read(file.to_owned(), at, range.end.saturating_sub(at));
            let (size, bytes) = match self.call(request, Vec::new()).await? {
                (Reply::Missing, _) => return Ok(None),
                (Reply::Size(size), bytes) if size <= FILE_BYTES => (size, bytes),
                _ => return Err(unexpected()),
            };
            all.extend_from_slice(&bytes);
            if at.saturating_add(bytes.len() as u64) >= range.end.min(size) {
                return Ok(Some((size, all)));
            }
            if bytes.is_empty() {
                return Err(unexpected());
            }
        }
    }

    /// A whole file; none if there is none.
    pub async fn read(&self, file: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(self.read_range(file, 0..FILE_BYTES).await?.map(|(_, bytes)| bytes))
    }

    /// Stores a file that is not empty.
    pub async fn write(&self, file: &str, bytes: &[u8]) -> io::Result<()> {
        self.write_from(file, futures::stream::iter([Ok(bytes)])).await
    }

    /// Stores a file that is not empty while its parts arrive, so that only one piece is in memory. If they end with an
    /// error, nothing is stored.
    pub(super) async fn write_from<B: AsRef<[u8]>>(
        &self,
        file: &str,
        mut parts: impl Stream<Item = io::Result<B>> + Unpin,
    ) -> io::Result<()> {
        let (mut piece, mut sent) = (Vec::with_capacity(PIECE), 0);
        while let Some(part) = parts.try_next().await? {
            let mut rest = part.as_ref();
            while !rest.is_empty() {
                if piece.len() == PIECE {
                    let full = std::mem::replace(&mut piece, Vec::with_capacity(PIECE));
                    self.change(Request::Upload(file.to_owned(), sent), full).await?;
                    sent += PIECE as u64;
                }
                let (fitting, later) = rest.split_at(rest.len().min(PIECE - piece.len()));
                piece.extend_from_slice(fitting);
                rest = later;
            }
        }
        let size = sent + piece.len() as u64;
        if size > 0 {
            self.change(Request::Upload(file.to_owned(), sent), piece).await?;
        }
        self.change(Request::Commit(file.to_owned(), size), Vec::new()).await
    }

    pub(super) async fn delete(&self, file: &str) -> io::Result<()> {
        self.change(Request::Delete(file.to_owned()), Vec::new()).await
    }

    /// Whether restic has initialized it.
    pub async fn exists(&self) -> io::Result<bool> {
        Ok(self.read(CONFIG).await?.is_some())
    }

    /// Prepares a backup, and returns whether `restic init` must run first. An interrupted one leaves a key without a
    /// configuration, which restic would refuse or mistake for the right one.
    pub async fn prepare(&self) -> io::Result<bool> {
        if self.exists().await? {
            return Ok(false);
        }
        if !self.list("snapshots").await?.is_empty() {
            return Err(Error::other(
                "the repository has snapshots, but has lost its file config: move its folder away, and the next backup begins a new one",
            ));
        }
        for (key, _) in self.list("keys").await? {
            self.delete(&format!("keys/{key}")).await?;
        }
        Ok(true)
    }
}
