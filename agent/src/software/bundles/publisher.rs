//! Finds out whether a bundle cannot be installed because the site no longer trusts its publisher.

use futures::future::join_all;
use qb_drivers::bundle::{peek, signed_by};
use qb_mesh::Lane;
use qb_model::board::remedy::trust_publisher;
use qb_model::{Digest, Name, PublicKey};

use super::{Bundles, publishers, remote};
use crate::messages::BlobPart;

/// Checks the publisher of a bundle. This only gives advice: downloads and executors verify bundles themselves.
///
/// # Errors
/// The cause and the remedy, if a former publisher signed it, and no trusted one.
pub(crate) async fn check(bundles: &Bundles, digest: &Digest) -> Result<(), (String, String)> {
    let former = bundles.node.site().trust().former_publishers();
    if former.is_empty() {
        return Ok(());
    }
    let heads = heads(bundles, digest).await;
    let signer = |keys: Vec<PublicKey>| heads.iter().find_map(|head| signed_by(head, &keys).ok());
    let (None, Some(key)) = (signer(publishers(&bundles.node)), signer(former.keys().copied().collect()))
    else {
        return Ok(());
    };
    let name = former.get(&key).and_then(Option::as_ref).map_or("publisher", Name::as_str);
    let cause = format!(
        "the site no longer trusts {name}, who signed bundle {}. If that key may be stolen, use another bundle. \
         Otherwise an owner can trust it again",
        digest.short()
    );
    Err((cause, trust_publisher(name, &key)))
}

/// The head of this node's copy, or else those of other nodes. Their signatures are not verified.
async fn heads(bundles: &Bundles, digest: &Digest) -> Vec<Vec<u8>> {
    if let Ok(Some((head, _))) = bundles.store.head(digest) {
        return vec![head];
    }
    let holders = remote::holders(&bundles.node).await.remove(digest).unwrap_or_default();
    let ask = |holder| {
        remote::ask(&bundles.node, Lane::Blob, holder, digest, BlobPart::Head, remote::HEAD_DEADLINE)
    };
    let requests: Vec<_> = holders.into_iter().take(remote::MAX_ASKED).map(ask).collect();
    let heads = join_all(requests).await.into_iter().flatten().map(|answer| answer.bytes);
    heads.filter(|head| peek(head).is_ok_and(|(of, _)| of == *digest)).collect()
}
