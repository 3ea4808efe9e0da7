//! The password of a node's restic repository, sealed to the people who can open the site's backups. The file lies in the
//! repository, so a target and a recovery key are enough to read the volumes.

use qb_model::ids::{Digest, HostName, Name, PublicKey};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use crate::{Kind, OpenError, Opener, SealError};

/// What a sealed password says of itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PasswordDescription {
    /// The cluster whose volumes the repository holds.
    pub cluster: Name,
    /// The node that had them.
    pub host: HostName,
    /// SHA-256 of the password, which has 256 random bits.
    pub digest: Digest,
}

impl Kind for PasswordDescription {
    const MAGIC: &'static [u8] = b"qb-restic-password/1\n";
    fn digest(&self) -> Digest {
        self.digest
    }
}

/// Seals a password to people.
///
/// # Errors
/// There is no usable key.
pub fn seal_password(
    (cluster, host): (Name, HostName),
    to: &[PublicKey],
    mut password: &[u8],
) -> Result<Vec<u8>, SealError> {
    let about = PasswordDescription { cluster, host, digest: Digest(Sha256::digest(password).into()) };
    let mut file = Vec::new();
    crate::seal(about, to, &[], &mut password, &mut file)?;
    Ok(file)
}

/// What a sealed password says of itself, and who can open it. None for any other file.
pub fn describe_password(file: &[u8]) -> Option<(PasswordDescription, Vec<PublicKey>)> {
    let opener = Opener::<_, PasswordDescription>::read(file).ok()?;
    Some((opener.header().backup.clone(), opener.header().recipients.iter().map(|to| to.key).collect()))
}

/// Opens a password with the seed of a person's key. Returns it with its digest.
///
/// # Errors
/// The file is damaged, or not sealed to this key.
pub fn open_password(file: &[u8], seed: &[u8; 32]) -> Result<(Zeroizing<String>, Digest), OpenError> {
    let (opener, mut bytes) = (Opener::<_, PasswordDescription>::read(file)?, Zeroizing::new(Vec::new()));
    let digest = opener.header().backup.digest;
    opener.open(seed, &mut *bytes)?;
    let text = std::str::from_utf8(&bytes).map_err(|_| OpenError::Damaged)?;
    Ok((Zeroizing::new(text.to_owned()), digest))
}
