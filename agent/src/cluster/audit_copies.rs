//! Copies the segments of the site's audit archive to a backup target, sealed like the site's backups.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use qb_backup::{SegmentDescription, SiteDescription, Span};
use qb_model::Digest;
use qb_targets::{Listing, Store, StoredCopy};
use sha2::{Digest as _, Sha256};
use tempfile::NamedTempFile;

use crate::context::files;
use crate::context::node::Node;
use crate::site::archive::Archive;

/// Most segments that are sent in one round, so that a long history does not hold up backups.
const AT_ONCE: usize = 16;

/// Sends the oldest of the `due` segments that the target lacks, each sealed in `folder` first.
/// Returns whether none is left.
pub(super) async fn send(
    node: &Node,
    archive: &Arc<Archive>,
    (store, listed): (&Store, &Listing),
    due: &[Span],
    folder: &Path,
) -> Result<bool> {
    let stored = listed.segments.iter().filter(|copy| !listed.is_hidden(copy));
    let stored = BTreeSet::from_iter(stored.filter_map(|copy| Span::parse(copy.segment.as_ref()?)));
    let lacking = Vec::from_iter(due.iter().filter(|span| !stored.contains(span)));
    for span in lacking.iter().take(AT_ONCE) {
        // One that has left the archive meanwhile is not due in the next round.
        let Some(segment) = archive.segment(span.first).await?.filter(|it| it.span() == **span) else {
            continue;
        };
        let (state, taken, folder) = (node.site(), node.site_now(), folder.to_owned());
        let site = StoredCopy::site_of(state.name(), state.site());
        let seal = move || {
            files::make_dir(&folder)?;
            let (mut file, bytes) = (NamedTempFile::new_in(&folder)?, segment.encode()?);
            let digest = Digest(Sha256::digest(&bytes).into());
            let about = SiteDescription { site: state.site(), name: state.name().clone(), taken, digest };
            let recipients = qb_backup::recipients(state.trust(), taken);
            qb_backup::seal(SegmentDescription(about), &recipients, &[], &mut &bytes[..], &mut file)?;
            anyhow::Ok((file.as_file().metadata()?.len(), file))
        };
        let (bytes, file) = tokio::task::spawn_blocking(seal).await??;
        let copy = StoredCopy { site, cluster: None, segment: Some(span.to_string()), taken, bytes };
        store.put(listed, &copy, file.path()).await?;
    }
    Ok(lacking.len() <= AT_ONCE)
}
