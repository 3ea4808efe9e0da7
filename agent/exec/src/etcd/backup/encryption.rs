//! The keys for Secrets that a backup needs besides qb's own: see [`qb_drivers::options::inherited`].

use qb_drivers::kubeadm::adoption::found::encryption_file;
use qb_drivers::options::inherited::Inherited;
use qb_drivers::options::render::FILES;
use zeroize::Zeroizing;

use crate::config::options::stored::read;
use crate::host::dir::Dir;
use crate::kubernetes::kubeadm::MANIFESTS;
use crate::service::progress::StepError;
/// Bytes of an encryption configuration, with its comments.
const FILE_BYTES: u64 = 256 * 1024;

/// The keys that this node's API server is given; none if it has none, or those that follow from `sa.key`. In an adopted
/// cluster they never count as qb's, even if it was once released by qb.
///
/// # Errors
/// The API server's manifest cannot be read. A file of keys that cannot be read is no error: a backup without them is
/// better than none.
pub(crate) fn in_use(root: &Dir, is_adopted: bool) -> Result<Option<Inherited>, StepError> {
    let manifest = read(root, &format!("{MANIFESTS}/kube-apiserver.yaml"))?.unwrap_or_default();
    let is_foreign = |path: &String| is_adopted || !path.starts_with(&format!("/{FILES}/"));
    Ok(encryption_file(&manifest).filter(is_foreign).map(|path| {
        match root.read_named(&path, FILE_BYTES).map(Zeroizing::new) {
            Ok(bytes) => Inherited::parse(&String::from_utf8_lossy(&bytes)),
            Err(error) => Inherited::Missing(format!("{path} cannot be read ({error})")),
        }
    }))
}
