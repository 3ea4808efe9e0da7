#![allow(clippy::unwrap_used)]

use std::os::unix::fs::FileExt as _;

use qb_drivers::bundle::{ArtifactKind, CHUNK_BYTES, Label, Place, Tally};
use qb_model::dsse::{SecretKey, Signer as _};

use super::*;

fn key() -> SecretKey {
    SecretKey::from_bytes(&[5; 32])
}

/// A signed bundle with one file of this size.
pub(crate) fn bundle(size: usize) -> (Arc<VerifiedHead>, Vec<u8>) {
    bundle_of("kubeadm", size)
}

fn bundle_of(driver: &str, size: usize) -> (Arc<VerifiedHead>, Vec<u8>) {
    let content: Vec<u8> = (0..size).map(|n| (n ^ (n >> 9) ^ (n >> 20)) as u8).collect();
    let mut tally = Tally::default();
    let kind = ArtifactKind::File(Place { path: "bin/kubelet".parse().unwrap(), executable: true });
    tally.add("kubelet".parse().unwrap(), kind, None, &mut content.as_slice()).unwrap();
    let label = Label {
        name: "kubeadm".parse().unwrap(),
        driver: driver.parse().unwrap(),
        version: "1.36.2".parse().unwrap(),
        channel: "stable".parse().unwrap(),
        arch: "any".to_owned(),
        created_ms: qb_model::Millis(1),
        min_agent: "0.1.0".parse().unwrap(),
    };
    let bytes = [tally.finish(label).unwrap().sign(&[&key()]), content].concat();
    (Arc::new(VerifiedHead::verify(&bytes, &[key().public_key()]).unwrap()), bytes)
}

fn chunk(head: &VerifiedHead, bytes: &[u8], n: u32) -> Vec<u8> {
    let range = head.chunk(n).unwrap();
    bytes[range.start as usize..range.end as usize].to_vec()
}

#[test]
fn a_bundle_on_its_way_goes_on_after_a_kill_and_only_verified_chunks_are_kept() {
    let temp = tempfile::tempdir().unwrap();
    let (head, bytes) = bundle(20 * CHUNK_BYTES + 11);
    let digest = head.digest();
    let blobs = Blobs::open(temp.path().join("blobs")).unwrap();
    let partial = blobs.create(Arc::clone(&head), &bytes).unwrap();
    for n in 0..17 {
        partial.write_chunk(n, &chunk(&head, &bytes, n)).unwrap();
    }
    // A chunk with the wrong number, a shortened one, and one that does not exist.
    assert!(partial.write_chunk(18, &chunk(&head, &bytes, 3)).is_err());
    assert!(partial.write_chunk(18, &chunk(&head, &bytes, 18)[1..]).is_err());
    assert!(partial.write_chunk(21, b"x").is_err());
    assert_eq!(partial.have().count(), 17);
    assert!(blobs.list().is_empty() && !partial.is_complete());
    let stored = blobs.get(&digest).unwrap();
    assert_eq!(stored.chunk(16).unwrap().unwrap(), chunk(&head, &bytes, 16));
    assert_eq!(stored.chunk(18).unwrap(), None);
    assert_eq!(stored.head_bytes().unwrap(), bytes[..head.start() as usize]);

    // After a kill, one chunk is not on the disk: all chunks in the bitmap are verified.
    drop((stored, partial, blobs));
    let part = temp.path().join(format!("blobs/{digest}.part"));
    let file = std::fs::OpenOptions::new().write(true).open(part).unwrap();
    file.write_all_at(&[0; 100], head.chunk(5).unwrap().start).unwrap();
    let blobs = Blobs::open(temp.path().join("blobs")).unwrap();
    assert!(blobs.resume(&digest, &[SecretKey::from_bytes(&[6; 32]).public_key()]).is_none());
    let partial = blobs.resume(&digest, &[key().public_key()]).unwrap();
    // The bitmap was last written after sixteen chunks, and the fifth is damaged.
    assert_eq!((partial.have().count(), partial.have().has(5)), (15, false));
    for n in 0..head.chunks() {
        if !partial.have().has(n) {
            partial.write_chunk(n, &chunk(&head, &bytes, n)).unwrap();
        }
    }
    assert!(partial.is_complete());
    blobs.finish(&partial).unwrap();
    assert_eq!(std::fs::read(blobs.path(&digest)).unwrap(), bytes);
    assert_eq!((blobs.list(), blobs.partial(&digest).is_none()), (vec![digest], true));
    assert_eq!(blobs.get(&digest).unwrap().have().count(), 21);
    assert_eq!(std::fs::read_dir(temp.path().join("blobs")).unwrap().count(), 1);
    blobs.remove(&digest).unwrap();
    assert!(blobs.get(&digest).is_none());
}

#[test]
fn a_backup_that_went_bad_on_the_disk_gets_no_name() {
    let temp = tempfile::tempdir().unwrap();
    let (head, bytes) = bundle_of("backup", 2 * CHUNK_BYTES);
    let blobs = Blobs::open(temp.path().join("blobs")).unwrap();
    let partial = blobs.create(Arc::clone(&head), &bytes).unwrap();
    for n in 0..2 {
        partial.write_chunk(n, &chunk(&head, &bytes, n)).unwrap();
    }
    let part = temp.path().join(format!("blobs/{}.part", head.digest()));
    let file = std::fs::OpenOptions::new().write(true).open(part).unwrap();
    file.write_all_at(b"!", head.file_size() - 1).unwrap();
    assert!(blobs.finish(&partial).unwrap_err().to_string().contains("chunk 1 of the bundle"));
    assert!(blobs.list().is_empty() && partial.have().is_empty());
}

#[test]
fn a_bundle_that_was_let_go_is_remembered_until_it_is_deleted() {
    let temp = tempfile::tempdir().unwrap();
    let (head, bytes) = bundle(CHUNK_BYTES + 1);
    let (blobs, digest) = (Blobs::open(temp.path().join("blobs")).unwrap(), head.digest());
    let partial = blobs.create(Arc::clone(&head), &bytes).unwrap();
    partial.write_chunk(0, &chunk(&head, &bytes, 0)).unwrap();
    assert!(blobs.finish(&partial).unwrap_err().to_string().contains("chunks are missing"));
    partial.write_chunk(1, &chunk(&head, &bytes, 1)).unwrap();
    blobs.finish(&partial).unwrap();
    assert!(blobs.get(&digest).is_some() && blobs.since_fetched(&digest).is_none());
    blobs.mark_fetched(&digest).unwrap();
    blobs.let_go(&digest).unwrap();
    assert!(blobs.get(&digest).is_none() && blobs.list().is_empty());
    assert!(blobs.since_fetched(&digest).is_some() && blobs.ages().len() == 1);
    blobs.remove(&digest).unwrap();
    assert_eq!(std::fs::read_dir(temp.path().join("blobs")).unwrap().count(), 0);
}
