//! Secrets of a cluster: data in signed orders, encrypted with keys that this node stores in the cluster's directory.
//! They go with that directory when the node leaves.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | opens a secret, in the executor or in the helper |
//! | `keys.rs` | stores a key that the agent brings; seals one to another member |
//! | `on_host.rs` | in the helper: the Secrets of an add-on |

mod keys;
pub(crate) mod on_host;

use qb_backup::DataKey;
use qb_drivers::RelPath;
use qb_model::action::{ClusterSecret, SecretScope};
use qb_model::ids::Digest;
use zeroize::Zeroizing;

use crate::host::dir::Dir;
use crate::service::progress::StepError;

pub use keys::KeyRequest;

/// The folder of the keys, in a cluster's directory. Each file is named by the key's id.
pub(crate) const FOLDER: &str = "secret-keys";
/// The ending of an empty file that says that no member has the key.
const LOST: &str = ".lost";
const SET_AGAIN: &str =
    "set it again with the same command or `qb apply`, which seals it to the present control plane";

fn path(id: Digest, ending: &str) -> Result<RelPath, StepError> {
    format!("{FOLDER}/{id}{ending}").parse().map_err(StepError::damaged)
}

/// The key with this id; none if it is missing, damaged, or for another scope.
fn read_key(dir: &Dir, scope: &SecretScope, id: Digest) -> Result<Option<DataKey>, StepError> {
    let at = path(id, "")?;
    let bytes = dir.read(&at, 4_096).map_err(|e| StepError::disk(&at, &e))?.map(Zeroizing::new);
    Ok(bytes.and_then(|bytes| DataKey::from_bytes(&bytes)).filter(|key| key.id(scope) == id))
}

/// The data of a secret from a verified order. `dir` is the cluster's directory. `file` is the encrypted data if the
/// order has none.
///
/// # Errors
/// Without a remedy: the key has not arrived yet, so try again. With one: no member has the key, or the data is damaged.
pub(crate) fn open(
    dir: &Dir,
    scope: &SecretScope,
    secret: &ClusterSecret,
    file: Option<&[u8]>,
) -> Result<Zeroizing<Vec<u8>>, StepError> {
    let what = format!("the secret of {}", scope.purpose);
    let Some(key) = read_key(dir, scope, secret.key)? else {
        let at = path(secret.key, LOST)?;
        return Err(match dir.mode(&at).map_err(|e| StepError::disk(&at, &e))? {
            Some(_) => StepError::new(format!("no control plane node can open {what}"), SET_AGAIN),
            None => StepError::waiting(format!("the key for {what} has not reached this node yet")),
        });
    };
    let data = match secret.data.is_empty() {
        true => file.and_then(|file| key.decrypt(scope, file)),
        false => qb_backup::encrypted_data(secret).and_then(|data| key.decrypt(scope, &data)),
    };
    data.ok_or_else(|| StepError::new(format!("{what} is missing or damaged"), SET_AGAIN))
}

#[cfg(test)]
mod tests;
