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
    bundle_with(driver, (0..size).map(|n| (n ^ (n >> 9) ^ (n >> 20)) as u8).collect())
}

fn bundle_with(driver: &str, content: Vec<u8>) -> (Arc<VerifiedHead>, Vec<u8>) {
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

/// Three chunks of which the second does not shrink, in a store.
fn stored_bundle(dir: &std::path::Path) -> (Blobs, Arc<VerifiedHead>, Vec<u8>) {
    use sha2::{Digest as _, Sha256};
    let noise = (0..CHUNK_BYTES / 32).flat_map(|n| Sha256::digest(n.to_be_bytes()).to_vec());
    let content = vec![1; CHUNK_BYTES].into_iter().chain(noise).chain([2; 999]).collect();
    let (head, bytes) = bundle_with("kubeadm", content);
    std::fs::write(dir.join(format!("{}.qbb", head.digest())), &bytes).unwrap();
    (Blobs::open(dir.to_owned()).unwrap(), head, bytes)
}

fn damage(path: &std::path::Path) {
    let file = std::fs::OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(b"damaged", file.metadata().unwrap().len() - 1_000_000).unwrap();
}

#[test]
fn a_compressed_bundle_is_served_and_expanded_as_the_same() {
    let temp = tempfile::tempdir().unwrap();
    let (blobs, head, bytes) = stored_bundle(temp.path());
    let (digest, day) = (head.digest(), Duration::from_secs(86_400));
    blobs.open_file(&digest).unwrap().unwrap().set_modified(SystemTime::now() - day).unwrap();
    assert!(blobs.get(&digest).is_some() && blobs.compress(&head, 1 << 60).is_err());
    blobs.compress(&head, 0).unwrap();
    assert!(blobs.has(&digest) && blobs.list() == [digest] && blobs.open_file(&digest).unwrap().is_none());
    assert!(blobs.file(&digest, "qbz").metadata().unwrap().len() < CHUNK_BYTES as u64 + 9_000);
    assert!(u128::from(blobs.ages()[0].1) >= day.as_millis());
    let (beginning, size) = blobs.head(&digest).unwrap().unwrap();
    assert_eq!((beginning.len() as u64, size), (head.start(), head.file_size()));

    // It serves all chunks also while it is expanded.
    let partial = blobs.create(Arc::clone(&head), &beginning).unwrap();
    let (stored, mut exported) = (blobs.get(&digest).unwrap(), Vec::new());
    assert_eq!([0, 1, 2].map(|n| stored.packed_chunk(n).unwrap().unwrap().1), [true, false, true]);
    for _ in 0..5 {
        exported.extend(stored.part_at(exported.len() as u64).unwrap());
    }
    assert!(exported == bytes);
    for offset in [9, beginning.len() + 9, bytes.len() - 9] {
        assert_eq!(stored.part_at(offset as u64).unwrap()[..9], bytes[offset..offset + 9]);
    }
    blobs.expand(&partial).unwrap();
    blobs.finish(&partial).unwrap();
    assert!(std::fs::read(blobs.path(&digest)).unwrap() == bytes);
    assert_eq!(std::fs::read_dir(temp.path()).unwrap().count(), 1);

    // An older release has fetched it again.
    blobs.compress(&head, 0).unwrap();
    std::fs::write(blobs.path(&digest), &bytes).unwrap();
    let blobs = Blobs::open(temp.path().to_owned()).unwrap();
    assert!(blobs.compressed(&digest).is_none() && blobs.path(&digest).exists());
    blobs.compress(&head, 0).unwrap();
    blobs.let_go(&digest).unwrap();
    assert_eq!(std::fs::read_dir(temp.path()).unwrap().count(), 0);
}

#[test]
fn an_expansion_that_is_not_complete_neither_replaces_the_bundle_nor_stays() {
    let temp = tempfile::tempdir().unwrap();
    let (blobs, head, bytes) = stored_bundle(temp.path());
    blobs.compress(&head, 0).unwrap();
    let shared = blobs.create(Arc::clone(&head), &bytes).unwrap();
    blobs.expand(&shared).unwrap();
    blobs.finish(&shared).unwrap();
    blobs.compress(&head, 0).unwrap();
    blobs.create(Arc::clone(&head), &bytes).unwrap();
    // A slow push that wrote to the first one ends now.
    blobs.finish(&shared).unwrap();
    assert!(blobs.compressed(&head.digest()).is_some() && !blobs.path(&head.digest()).exists());

    let blobs = Blobs::open(temp.path().to_owned()).unwrap();
    assert!(blobs.has(&head.digest()) && std::fs::read_dir(temp.path()).unwrap().count() == 1);
}

#[test]
fn damage_is_neither_compressed_nor_expanded() {
    let temp = tempfile::tempdir().unwrap();
    let (blobs, head, bytes) = stored_bundle(temp.path());
    let digest = head.digest();
    damage(&blobs.path(&digest));
    assert!(blobs.compress(&head, 0).unwrap_err().to_string().contains("chunk 1 of the bundle"));
    assert!(blobs.path(&digest).exists() && std::fs::read_dir(temp.path()).unwrap().count() == 1);

    std::fs::write(blobs.path(&digest), &bytes).unwrap();
    blobs.compress(&head, 0).unwrap();
    damage(&blobs.file(&digest, "qbz"));
    let partial = blobs.create(Arc::clone(&head), &bytes).unwrap();
    blobs.expand(&partial).unwrap();
    assert_eq!([0, 1, 2].map(|n| partial.have().has(n)), [true, false, true]);
    assert!(blobs.finish(&partial).is_err() && blobs.has(&digest));
}

#[test]
fn a_chunk_is_passed_on_as_it_arrived_and_a_pushed_bundle_is_not_let_go() {
    let temp = tempfile::tempdir().unwrap();
    let (head, bytes) = bundle_with("kubeadm", vec![1; 999]);
    let blobs = Blobs::open(temp.path().to_owned()).unwrap();
    let partial = blobs.create(Arc::clone(&head), &bytes).unwrap();
    blobs.keep_frames(&partial).unwrap();
    let pack = qb_drivers::bundle::packed::pack;
    assert!(partial.write_packed(0, &pack(&[2; 999]).unwrap()).is_err());
    assert_eq!(partial.stored().packed_chunk(0).unwrap(), None);
    // This node would have made one frame of it.
    let frames = [pack(&[1; 900]).unwrap(), pack(&[1; 99]).unwrap()].concat();
    partial.write_packed(0, &frames).unwrap();
    assert_eq!(partial.stored().packed_chunk(0).unwrap(), Some((frames, true)));

    blobs.mark_fetched(&head.digest()).unwrap();
    partial.mark_pushed();
    blobs.finish(&partial).unwrap();
    assert!(blobs.since_fetched(&head.digest()).is_none());
}
