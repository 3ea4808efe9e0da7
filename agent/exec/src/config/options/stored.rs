//! The options that this node has applied, in its cluster's directory.

use qb_drivers::options::Published;
use zeroize::Zeroizing;

use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::service::progress::StepError;

/// The options that were applied last, in the cluster's directory.
const STORED: &str = "options.json";
const FILE_BYTES: u64 = 256 * 1024;

/// None for a file that is absent or empty.
pub(crate) fn read(dir: &Dir, path: &str) -> Result<Option<Zeroizing<String>>, StepError> {
    let bytes = dir.read(&rel_path(path)?, FILE_BYTES).map_err(|e| StepError::disk(path, &e))?;
    let text = bytes.filter(|bytes| !bytes.is_empty()).map(String::from_utf8).transpose();
    Ok(text.map_err(|_| StepError::damaged(path))?.map(Zeroizing::new))
}

/// A file that must exist.
pub(crate) fn required(dir: &Dir, path: &str) -> Result<Zeroizing<String>, StepError> {
    read(dir, path)?.ok_or_else(|| StepError::damaged(path))
}

pub(crate) fn write(dir: &Dir, path: &str, text: &str) -> Result<(), StepError> {
    let disk = |e| StepError::disk(path, &e);
    if let Some((folder, _)) = path.rsplit_once('/') {
        dir.make_dirs(&rel_path(folder)?).map_err(disk)?;
    }
    dir.write(&rel_path(path)?, text.as_bytes(), 0o600).map_err(disk)
}

/// The options that were applied last, from a cluster's directory.
pub(crate) fn stored(dir: &Dir) -> Result<Option<Published>, StepError> {
    read(dir, STORED)?
        .map(|text| serde_json::from_str(&text).map_err(|_| StepError::damaged(STORED)))
        .transpose()
}

pub(super) fn store(dir: &Dir, published: &Published) -> Result<(), StepError> {
    write(dir, STORED, &serde_json::json!(published).to_string())
}
