//! Sends a bundle in [pieces](piece): only the chunks that the site asks for, compressed.

use std::collections::BTreeSet;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use qb_drivers::bundle::{CHUNK_BYTES, packed, piece};
use qb_model::Digest;
use qb_portal::limits::UPLOAD_ANSWER;
use qb_portal::view::{BundleProgress, BundleView};
use qb_portal::{bundle_pieces, paths};
use tokio::time::Instant;

use crate::client::api::suggest_direct_push;
use crate::client::{Client, whole};
use crate::context::session::Session;
use crate::door::Door;
use crate::error::CliError;
use crate::out::byte_bar::ByteBar;
use crate::out::status_line::StatusLine;
use crate::text::bytes;

const CHUNK: u64 = CHUNK_BYTES as u64;
/// Requests under way over a fast connection: one is sent while the site verifies the other.
const CONNECTIONS: usize = 2;
/// Bytes per second from which a connection is fast. Large pieces then take a quarter of the time that a door allows.
const FAST: f64 = 256.0 * 1024.0;
/// How often an upload may begin with the head: again after the site's node has restarted, or another has taken over.
const MAX_BEGINNINGS: u32 = 8;
const _: () = assert!(piece::MAX_CHUNKS * (CHUNK_BYTES + 8) <= bundle_pieces::MAX_BYTES);

/// Where a bundle's bytes are.
#[derive(Debug, Clone)]
pub(super) enum Source {
    File(PathBuf),
    Memory(Bytes),
}

impl Source {
    /// Up to `length` bytes from an offset.
    fn read(&self, from: u64, length: u64) -> Result<Vec<u8>, CliError> {
        let size = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX);
        match self {
            Self::File(path) => {
                let read = || -> io::Result<Vec<u8>> {
                    let (mut file, mut part) = (std::fs::File::open(path)?, Vec::with_capacity(CHUNK_BYTES));
                    file.seek(SeekFrom::Start(from))?;
                    file.take(length).read_to_end(&mut part)?;
                    Ok(part)
                };
                read().map_err(|e| CliError::file("read", path, &e))
            }
            Self::Memory(all) => {
                let end = all.len().min(size(from + length));
                Ok(all.get(size(from)..end).unwrap_or_default().to_vec())
            }
        }
    }
}

/// A bundle's file, whose size matches its manifest.
#[derive(Debug, Clone)]
pub(super) struct BundleFile {
    pub(super) source: Source,
    pub(super) digest: Digest,
    /// Bytes before the first chunk.
    pub(super) start: u64,
    /// Bytes of the whole file.
    pub(super) size: u64,
}

impl BundleFile {
    /// The bytes of a chunk; 0 if there is no such chunk.
    fn chunk_size(&self, chunk: u32) -> u64 {
        self.size.saturating_sub(self.start + u64::from(chunk) * CHUNK).min(CHUNK)
    }

    /// Reads chunks into a piece.
    fn piece(&self, chunks: &[u32], compress: bool) -> Result<Vec<u8>, CliError> {
        let mut all = Vec::with_capacity(bundle_pieces::MAX_BYTES);
        for chunk in chunks {
            let plain = self.source.read(self.start + u64::from(*chunk) * CHUNK, CHUNK)?;
            let frame = if compress { packed::pack(&plain) } else { None };
            piece::append(&mut all, *chunk, &frame.unwrap_or(plain));
        }
        Ok(all)
    }
}

/// Sends what the site lacks of a bundle, on average within `--bandwidth`, and says how much that was. Returns none if
/// the door, or the agent behind it, is older than 0.3.0; nothing was sent then.
///
/// # Errors
/// The file cannot be read, the connection fails, or the site refuses the bundle.
pub(super) async fn push(
    session: &Session<'_>,
    file: &BundleFile,
    bar: &mut ByteBar,
) -> Result<Option<BundleView>, CliError> {
    let (out, client) = (&session.ctx.out, &session.api.client);
    let route = Route {
        client,
        path: paths::bundle_file(&session.api.site, &file.digest.to_string()),
        kbit: session.ctx.globals.rollout.bandwidth,
        file,
    };
    // It has no body, since an answer that comes before the body is sent can be lost with the connection.
    match route.ask(Vec::new()).await {
        Ok(earlier) if earlier.stored > 0 => {
            let had = bytes(u64::from(earlier.stored) * CHUNK);
            out.hint(&format!("Continuing an earlier upload after {had}."));
        }
        Ok(_) => {}
        Err(error) if error.problem.as_ref().is_some_and(|problem| problem.status == 405) => return Ok(None),
        Err(error) => return Err(if session.at_relay() { suggest_direct_push(error) } else { error }),
    }
    let mut total = Total::default();
    for _ in 0..MAX_BEGINNINGS {
        if let Some(bundle) = upload(session, &route, bar, &mut total).await? {
            bar.finish();
            let plain: u64 = total.chunks.iter().map(|chunk| file.chunk_size(*chunk)).sum();
            let sent = format!("Sent {} for a bundle of {}", bytes(total.sent), bytes(file.size));
            match file.size - file.start - plain {
                0 if is_local(client) => {}
                0 => out.hint(&format!("{sent}.")),
                had => out.hint(&format!("{sent}, of which the site had {}.", bytes(had))),
            }
            return Ok(Some(bundle));
        }
    }
    Err(CliError::failed("The site asks for pieces that were sent already or that the file does not have.")
        .remedy("qb bundle verify FILE; then repeat the command"))
}

/// What a push has sent.
#[derive(Debug, Default)]
struct Total {
    /// Bytes of all pieces.
    sent: u64,
    /// The chunks in them.
    chunks: BTreeSet<u32>,
}

/// Sends the head, and then each chunk that is asked for, once. Returns none if the site loses the head or makes no progress.
async fn upload(
    session: &Session<'_>,
    route: &Route<'_>,
    bar: &mut ByteBar,
    total: &mut Total,
) -> Result<Option<BundleView>, CliError> {
    let file = route.file;
    let head = piece::of_head(&file.source.read(0, file.start)?);
    total.sent += head.len() as u64;
    let mut progress = route.ask(head).await?;
    let mut idle: Vec<Client> = (0..CONNECTIONS).map(|_| route.client.with_same_login()).collect();
    let (mut running, mut requested) = (FuturesUnordered::new(), BTreeSet::new());
    let (mut is_fast, mut stored_when_asked) = (false, None);
    while progress.begun && progress.bundle.is_none() {
        let stored = file.size.min(file.start + u64::from(progress.stored) * CHUNK);
        bar.set(stored, file.size);
        let (most_running, most_chunks) = if is_fast { (CONNECTIONS, piece::MAX_CHUNKS) } else { (1, 1) };
        while running.len() < most_running {
            // An answer also names the chunks that are still under way.
            let is_new = |chunk: &u32| file.chunk_size(*chunk) > 0 && requested.insert(*chunk);
            let chunks: Vec<u32> =
                progress.missing.iter().copied().filter(is_new).take(most_chunks).collect();
            let Some(client) = idle.pop_if(|_| !chunks.is_empty()) else { break };
            total.chunks.extend(chunks.iter().copied());
            running.push(route.send(client, chunks));
        }
        if let Some(answered) = running.next().await {
            let answered = answered?;
            total.sent += answered.sent;
            (progress, is_fast) = (answered.progress, answered.is_fast);
            idle.push(answered.client);
            continue;
        }
        if stored_when_asked >= Some(stored) {
            break;
        }
        stored_when_asked = Some(stored);
        let doing =
            if stored == file.size { "the site verifies the bundle" } else { "the site copies what it has" };
        progress = tokio::select! {
            answer = route.ask(Vec::new()) => answer?,
            never = StatusLine::new(&session.ctx.out).keep_showing(doing) => match never {},
        };
    }
    Ok(progress.bundle)
}

/// Where the pieces of a bundle go.
struct Route<'a> {
    client: &'a Client,
    path: String,
    /// The limit of `--bandwidth`, in kbit/s.
    kbit: Option<u32>,
    file: &'a BundleFile,
}

/// The answer to a piece with chunks.
struct Answered {
    progress: BundleProgress,
    /// Its connection, which is free again.
    client: Client,
    /// Bytes of the piece.
    sent: u64,
    /// Whether larger pieces may follow, and several at a time.
    is_fast: bool,
}

impl Route<'_> {
    /// Sends the head or nothing. The site may verify a whole bundle before it answers.
    async fn ask(&self, piece: Vec<u8>) -> Result<BundleProgress, CliError> {
        let body = (piece.len() as u64, whole(piece.into()));
        self.client.upload(&self.path, body, UPLOAD_ANSWER).await.map_err(resumable)
    }

    /// Sends chunks over a connection that stays open, and then waits for as long as `--bandwidth` demands.
    async fn send(&self, client: Client, chunks: Vec<u32>) -> Result<Answered, CliError> {
        let (file, compress) = (self.file.clone(), !is_local(&client));
        let read = tokio::task::spawn_blocking(move || file.piece(&chunks, compress)).await;
        let piece = read.map_err(|e| CliError::failed(format!("Cannot read the bundle's file: {e}.")))??;
        let (sent, begun) = (piece.len() as u64, Instant::now());
        let answer = client.send(&self.path, "application/octet-stream", piece.into()).await;
        let progress: BundleProgress = answer.map_err(resumable)?;
        let is_fast = self.kbit.is_none() && sent as f64 >= FAST * begun.elapsed().as_secs_f64();
        if let Some(kbit) = self.kbit {
            tokio::time::sleep_until(begun + Duration::from_millis(sent * 8 / u64::from(kbit.max(1)))).await;
        }
        Ok(Answered { progress, client, sent, is_fast })
    }
}

/// Whether the door is on this machine, where compressing takes longer than copying.
fn is_local(client: &Client) -> bool {
    matches!(client.door(), Door::Unix(_))
}

/// Adds a remedy to an error of the connection.
fn resumable(error: CliError) -> CliError {
    if error.problem.is_none() { error.remedy("repeat the command to continue the upload") } else { error }
}
