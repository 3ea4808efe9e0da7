//! `qb bundle push`: sends a bundle to the site while reading it. It goes in pieces, or else as a whole file: if it is
//! small, or the site is older than 0.3.0.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use qb_drivers::bundle::{BundleError, HEAD_BYTES, Manifest, peek, piece};
use qb_model::Digest;
use qb_portal::view::BundleView;
use tokio::sync::oneshot;

use super::pieces::{self, BundleFile, Source};
use crate::client::connect::Outgoing;
use crate::client::whole;
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::{CliError, sentence};
use crate::out::byte_bar::ByteBar;
use crate::out::status_line::StatusLine;

/// Bytes that are read and sent at a time.
const PIECE: usize = 256 * 1024;
/// Pause after the manifest, so that the site can refuse it before the rest is sent. An answer that arrives during
/// the transfer can be lost with the connection.
const REFUSAL_PAUSE: Duration = Duration::from_millis(700);
/// The largest file in bytes that relays take in one request, which all releases support.
const RELAY_BYTES: u64 = 48 << 20;

/// Sends a bundle file to the site.
///
/// # Errors
/// The file cannot be read or is not a bundle, or the site refuses it.
pub async fn push(session: &Session<'_>, path: &Path) -> Result<BundleView, CliError> {
    let fail = |e: io::Error| CliError::file("read", path, &e);
    let mut file = File::open(path).map_err(fail)?;
    let size = file.metadata().map_err(fail)?.len();
    let mut head = Vec::new();
    (&mut file).take(HEAD_BYTES as u64).read_to_end(&mut head).map_err(fail)?;
    let (digest, manifest) = peek(&head).map_err(not_a_bundle)?;
    let mut bar = ByteBar::new(&session.ctx.out, format!("{} {}", manifest.name, manifest.version), size);
    if let Some(view) = in_pieces(session, Source::File(path.to_owned()), (&head[..], size), &mut bar).await?
    {
        return as_sent(view, digest, manifest);
    }
    let (sending, sent) = oneshot::channel();
    let verifying = async {
        // The sender is dropped with the body, after its last piece.
        let _ = sent.await;
        StatusLine::new(&session.ctx.out).keep_showing("the site verifies the bundle").await
    };
    tokio::select! {
        pushed = session.api.push_bundle((size, body(file, head, bar, sending))) => as_sent(pushed?, digest, manifest),
        never = verifying => match never {},
    }
}

/// Sends only what the site lacks of a bundle with this beginning and size. Returns none if the whole file is to be sent.
async fn in_pieces(
    session: &Session<'_>,
    source: Source,
    (beginning, size): (&[u8], u64),
    bar: &mut ByteBar,
) -> Result<Option<BundleView>, CliError> {
    let is_limited = session.ctx.globals.rollout.bandwidth.is_some();
    if size <= HEAD_BYTES as u64 && !is_limited {
        return Ok(None);
    }
    let (digest, manifest) = peek(beginning).map_err(not_a_bundle)?;
    let start = piece::head_size(beginning).map_err(not_a_bundle)?;
    let expected = start + manifest.size();
    if size != expected {
        let why =
            if size < expected { "it is truncated" } else { "it has extra data after its last artifact" };
        let text = sentence(&BundleError::Damaged(why).to_string());
        return Err(CliError::refused(text).remedy("qb bundle verify FILE"));
    }
    let pushed = pieces::push(session, &BundleFile { source, digest, start, size }, bar).await?;
    if pushed.is_none() && (is_limited || (session.at_relay() && size > RELAY_BYTES)) {
        return Err(CliError::failed(
            "Relay and agents must be of release 0.3 for --bandwidth, and for more than 48 MiB through a relay.",
        )
        .remedy("send it to a machine of the site directly: qb --door https://ADDRESS:8443 bundle push FILE"));
    }
    Ok(pushed)
}

fn not_a_bundle(error: BundleError) -> CliError {
    CliError::usage(sentence(&error.to_string()))
}

/// The site's answer, with the name and version of the file that was sent.
fn as_sent(view: BundleView, digest: Digest, manifest: Manifest) -> Result<BundleView, CliError> {
    if view.digest != digest {
        return Err(CliError::failed("The bundle that the site stored differs from the one that was sent."));
    }
    Ok(BundleView { name: manifest.name, version: manifest.version, ..view })
}

/// Reads digest and manifest of a bundle file, without verifying its signature.
///
/// # Errors
/// The file cannot be read or is not a bundle.
pub fn peek_file(path: &Path) -> Result<(Digest, Manifest), CliError> {
    peek(&beginning(path)?).map_err(not_a_bundle)
}

/// The beginning of a bundle file, with its signatures and its manifest.
///
/// # Errors
/// The file cannot be read.
pub(in crate::cmd) fn beginning(path: &Path) -> Result<Vec<u8>, CliError> {
    let fail = |e: io::Error| CliError::file("read", path, &e);
    let mut head = Vec::new();
    File::open(path).map_err(fail)?.take(HEAD_BYTES as u64).read_to_end(&mut head).map_err(fail)?;
    Ok(head)
}

/// Sends a bundle from memory to the site.
///
/// # Errors
/// The site refuses it.
pub async fn push_bytes(session: &Session<'_>, file: Vec<u8>) -> Result<BundleView, CliError> {
    let (digest, manifest) = peek(&file).map_err(not_a_bundle)?;
    let (size, file) = (file.len() as u64, Bytes::from(file));
    let mut bar = ByteBar::new(&session.ctx.out, format!("{} {}", manifest.name, manifest.version), size);
    let view = match in_pieces(session, Source::Memory(file.clone()), (&file[..], size), &mut bar).await? {
        Some(view) => view,
        None => session.api.push_bundle((size, whole(file))).await?,
    };
    as_sent(view, digest, manifest)
}

fn body(file: File, head: Vec<u8>, bar: ByteBar, sending: oneshot::Sender<()>) -> Outgoing {
    let start = Some((Arc::new(file), bar, sending, Some(head)));
    StreamBody::new(stream::unfold(start, |state| async move {
        let (file, mut bar, sending, head) = state?;
        if let Some(head) = head {
            bar.add(head.len() as u64);
            return Some((Ok(Frame::data(Bytes::from(head))), Some((file, bar, sending, None))));
        }
        if bar.had <= HEAD_BYTES as u64 && bar.had < bar.of {
            tokio::time::sleep(REFUSAL_PAUSE).await;
        }
        let from = Arc::clone(&file);
        let read = tokio::task::spawn_blocking(move || {
            let mut piece = vec![0; PIECE];
            let read = (&*from).read(&mut piece)?;
            piece.truncate(read);
            Ok::<_, io::Error>(piece)
        });
        match read.await.unwrap_or_else(|e| Err(io::Error::other(e))) {
            Ok(piece) if piece.is_empty() => None,
            Ok(piece) => {
                bar.add(piece.len() as u64);
                Some((Ok(Frame::data(Bytes::from(piece))), Some((file, bar, sending, None))))
            }
            Err(error) => Some((Err(error), None)),
        }
    }))
    .boxed_unsync()
}

pub(super) fn pushed(ctx: &Ctx, view: &BundleView) -> Result<(), CliError> {
    if ctx.out.documents() {
        return ctx.out.document(view);
    }
    ctx.out.hint(&format!(
        "The site has bundle {} {} ({}) now.",
        view.name,
        view.version,
        view.digest.short()
    ));
    Ok(())
}
