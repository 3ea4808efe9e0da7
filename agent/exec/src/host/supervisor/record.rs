//! Records of units in a cluster's directory: the executor starts recorded units again when it starts.

use qb_drivers::{PathError, RelPath, StandIn};

use super::UnitRecord;
use crate::host::dir::Dir;

/// Bytes of a record.
const FILE_BYTES: u64 = 1 << 20;

/// The directory of the records, in the cluster's directory.
pub(crate) const UNITS: &str = "units";

/// The file of a unit's record, in the cluster's directory.
pub(crate) fn record_path(stand_in: StandIn) -> Result<RelPath, PathError> {
    format!("{UNITS}/{}.json", stand_in.name()).parse()
}

/// Reads a record; none if it does not exist or cannot be parsed.
pub(crate) fn read_record(dir: &Dir, stand_in: StandIn) -> std::io::Result<Option<UnitRecord>> {
    let at = record_path(stand_in).map_err(std::io::Error::other)?;
    Ok(dir.read(&at, FILE_BYTES)?.and_then(|bytes| serde_json::from_slice(&bytes).ok()))
}
