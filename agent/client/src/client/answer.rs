//! Reads the answers of a door.

use std::io::Read as _;
use std::time::Duration;

use bytes::Bytes;
use flate2::read::GzDecoder;
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper::header::CONTENT_ENCODING;
use hyper::{Response, StatusCode};
use qb_portal::view::Problem;
use serde::de::DeserializeOwned;

use crate::error::Error;

/// Longest time for an answer: the limit of the API, and a margin.
pub(super) const DEADLINE: Duration = Duration::from_secs(240);
/// Longest answer in bytes, enough for 10,000 nodes of 3 KiB.
const ANSWER: usize = 32 << 20;
/// Longest answer in bytes after decompression, enough for 20,000 reports of 6 KiB.
const DECOMPRESSED: usize = 128 << 20;

/// The bytes of a document, decompressed if necessary.
pub(super) async fn body(response: Response<Incoming>) -> Result<Bytes, Error> {
    let is_gzip = response.headers().get(CONTENT_ENCODING).is_some_and(|name| name == "gzip");
    let bytes = body_of(response, ANSWER).await?;
    if is_gzip { decompress(&bytes, DECOMPRESSED) } else { Ok(bytes) }
}

fn decompress(gzip: &[u8], max: usize) -> Result<Bytes, Error> {
    let mut bytes = Vec::new();
    let why = match GzDecoder::new(gzip).take(max as u64 + 1).read_to_end(&mut bytes) {
        Ok(length) if length <= max => return Ok(bytes.into()),
        Ok(_) => format!("it has more than {max} bytes"),
        Err(error) => error.to_string(),
    };
    Err(Error::failed(format!("Cannot decompress the relay's answer: {why}."))
        .remedy("tell the relay's operator"))
}

pub(super) async fn body_of(response: Response<Incoming>, max: usize) -> Result<Bytes, Error> {
    let collected = tokio::time::timeout(DEADLINE, Limited::new(response.into_body(), max).collect()).await;
    match collected {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(e)) => Err(Error::unreachable(format!("The site's answer was interrupted: {e}."))),
        Err(_) => Err(Error::unreachable("The site's answer did not end in time.")),
    }
}

/// Turns every status except success into an error.
pub(super) async fn check(response: Response<Incoming>) -> Result<Response<Incoming>, Error> {
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    let bytes = body(response).await?;
    Err(match serde_json::from_slice::<Problem>(&bytes) {
        Ok(problem) => Error::from_problem(problem),
        Err(_) if status == StatusCode::NOT_FOUND => {
            Error::failed("The agent does not know this request. It may be older than this qb.")
        }
        Err(_) => Error::failed(format!("The site answered with status {status} and without a reason.")),
    })
}

pub(super) fn parse<T: DeserializeOwned>(path: &str, bytes: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(bytes).map_err(|e| {
        Error::failed(format!("Cannot read the site's answer to {path}: {e}."))
            .remedy("install the newest version of qb: this one may be older than the agent")
    })
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::decompress;

    #[test]
    fn a_compressed_answer_must_be_whole_and_within_the_limit() -> std::io::Result<()> {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        encoder.write_all(&[7; 1_000])?;
        let gzip = encoder.finish()?;
        assert!(decompress(&gzip, 1_000).is_ok_and(|bytes| bytes[..] == [7_u8; 1_000]));
        assert!(decompress(&gzip, 999).is_err());
        assert!(decompress(&gzip[..gzip.len() - 1], 1_000).is_err());
        Ok(())
    }
}
