//! Who the site's owners were at the newest trust log that this node accepted. A compacted log must lead through them.
//!
//! This is a file beside the floor, since executors of earlier releases refuse a floor with more fields.

use std::io;

use qb_drivers::RelPath;
use qb_model::charter::Charter;
use qb_model::ids::Digest;
use qb_model::trust::{TrustEntry, replay_log};
use serde::{Deserialize, Serialize};

use super::floor::FloorError;
use crate::host::dir::Dir;

/// Bytes of the file: two digests.
const FILE_BYTES: u64 = 1024;

#[derive(Debug, Serialize, Deserialize)]
struct Stored {
    trust_head: Digest,
    owners: Digest,
}

/// Checks a verified log with this head against the stored owners, and stores its own.
pub(super) fn follow(
    root: &Dir,
    path: &RelPath,
    head: Digest,
    charter: &[u8],
    log: &[TrustEntry],
) -> Result<(), FloorError> {
    let failed = |verb| move |e: io::Error| FloorError::OwnersFile(verb, e);
    let bytes = root.read(path, FILE_BYTES).map_err(failed("read"))?;
    let stored = bytes.map(|bytes| serde_json::from_slice::<Stored>(&bytes)).transpose();
    let stored = stored.map_err(io::Error::other).map_err(failed("parsed"))?;
    if stored.as_ref().is_some_and(|stored| stored.trust_head == head) {
        return Ok(());
    }
    let trust = Charter::verify(charter).ok().and_then(|charter| replay_log(&charter, log).ok());
    let trust =
        trust.filter(|trust| stored.is_none_or(|old| trust.had_owners(&old.trust_head, || old.owners)));
    let next = Stored { trust_head: head, owners: trust.ok_or(FloorError::OtherOwners)?.owners_digest() };
    let bytes = serde_json::to_vec(&next).map_err(io::Error::other).map_err(failed("written"))?;
    root.write(path, &bytes, 0o600).map_err(failed("written"))
}
