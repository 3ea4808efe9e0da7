//! Makes the tags of add-ons' images name the signed images. A kubelet pulls a tag from its registry if a pod arrives before
//! the bundle, as on a node that was off while the add-on was upgraded.

use std::collections::{BTreeMap, BTreeSet};

use qb_drivers::RelPath;

use crate::host::Host;
use crate::host::files::rel_path;
use crate::kubernetes::images::{self, RequiredImages};
use crate::service::progress::StepError;

/// The file beside an add-on's trees that names the one to which it can go back.
pub(crate) const PREVIOUS: &str = "previous";

fn is_previous(host: &Host, tree: &RelPath) -> Result<bool, StepError> {
    let folder = tree.as_str().rsplit_once('/').map_or("", |(folder, _)| folder);
    let at = rel_path(&format!("{folder}/{PREVIOUS}"))?;
    let named = host.dir.read(&at, 4_096).map_err(|e| StepError::disk(&at, &e))?;
    Ok(named.is_some_and(|named| named == tree.as_str().as_bytes()))
}

/// By tag, the digests of its signed manifests. Two add-ons may bring different builds of one tag.
type Signed = BTreeMap<String, BTreeSet<String>>;

/// The tags in the output of `ctr images list` that name an image which was not signed.
fn unsigned(table: &str, signed: &Signed) -> BTreeSet<String> {
    let rows = images::rows(table)
        .filter(|(tag, digest)| signed.get(*tag).is_some_and(|all| !all.contains(*digest)));
    rows.map(|(tag, _)| tag.to_owned()).collect()
}

/// Imports the signed image for each tag that names another. Running containers change at their next start: to end those of a
/// storage or network add-on would interrupt workloads.
pub(crate) async fn restore(host: &Host) -> Result<(), StepError> {
    let (mut trees, mut signed, mut earlier) = (Vec::new(), Signed::new(), Signed::new());
    for tree in images::addon_trees(host)? {
        // A tag that two versions share names the image of the ordered one, which is therefore imported last.
        let (tags, place) =
            if is_previous(host, &tree)? { (&mut earlier, 0) } else { (&mut signed, trees.len()) };
        for (tag, digest) in images::digests(host, &tree)? {
            tags.entry(tag).or_default().insert(digest);
        }
        trees.insert(place, tree);
    }
    for (tag, digests) in earlier {
        signed.entry(tag).or_insert(digests);
    }
    if signed.is_empty() {
        return Ok(());
    }
    // The bundle of Kubernetes is signed, too.
    for tag in images::in_bundle(host, None)? {
        signed.remove(&tag);
    }
    let wrong = unsigned(&images::table(host).await?, &signed);
    if wrong.is_empty() {
        return Ok(());
    }
    for tree in &trees {
        images::import_over(host, &RequiredImages::of_addon(tree), &wrong).await?;
    }
    if let Some(tag) = unsigned(&images::table(host).await?, &signed).first() {
        return Err(StepError::new(
            format!("{tag} is not the signed image, even after an import"),
            images::REMEDY,
        ));
    }
    eprintln!("replaced by the signed images: {}", Vec::from_iter(wrong).join(", "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_counts_only_with_a_signed_digest() {
        let digests = BTreeSet::from(["sha256:1", "sha256:2"].map(str::to_owned));
        let signed =
            Signed::from(["a.io/own:1", "a.io/pulled:1"].map(|tag| (tag.to_owned(), digests.clone())));
        let table = "REF TYPE DIGEST SIZE\na.io/own:1 manifest sha256:2 1 MiB\n\
            a.io/pulled:1 index sha256:3 1 MiB\na.io/workload:1 index sha256:4 1 MiB\n";
        assert_eq!(Vec::from_iter(unsigned(table, &signed)), ["a.io/pulled:1"]);
    }
}
