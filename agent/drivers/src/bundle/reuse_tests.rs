use std::cell::RefCell;

use qb_model::ids::Millis;

use super::*;
use crate::bundle::{Label, Place, Tally, parse_manifest};

const MIB: usize = CHUNK_BYTES;

struct Bundle {
    digest: Digest,
    manifest: Manifest,
    bytes: Vec<u8>,
}

impl Bundle {
    fn new(id: u8, driver: &str, files: &[(&str, Vec<u8>)]) -> Self {
        let mut tally = Tally::default();
        for (number, (path, content)) in files.iter().enumerate() {
            let kind = ArtifactKind::File(Place { path: path.parse().unwrap(), executable: false });
            let name = format!("file-{number}").parse().unwrap();
            tally.add(name, kind, None, &mut content.as_slice()).unwrap();
        }
        let label = Label {
            name: driver.parse().unwrap(),
            driver: driver.parse().unwrap(),
            version: "1.36.2".parse().unwrap(),
            channel: "stable".parse().unwrap(),
            arch: "x86_64".to_owned(),
            created_ms: Millis(id.into()),
            min_agent: "0.1.0".parse().unwrap(),
        };
        let manifest = parse_manifest(&tally.finish(label).unwrap().manifest).unwrap();
        let contents: Vec<&[u8]> = files.iter().map(|(_, content)| content.as_slice()).collect();
        Self { digest: Digest([id; 32]), manifest, bytes: contents.concat() }
    }

    fn chunk(&self, chunk: u32) -> Option<Vec<u8>> {
        self.bytes.chunks(MIB).nth(chunk as usize).map(<[u8]>::to_vec)
    }
}

/// Bytes that differ when they are shifted, or have another seed.
fn content(seed: u8, size: usize) -> Vec<u8> {
    let pattern: Vec<u8> = (0..251_u8).map(|n| n.wrapping_mul(seed | 1) ^ seed).collect();
    let mut bytes = pattern.repeat(size.div_ceil(pattern.len()));
    bytes.truncate(size);
    bytes
}

/// An archive of members with these names, seeds and sizes.
fn archive(members: &[(&str, u8, usize)]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, seed, size) in members {
        let mut header = tar::Header::new_gnu();
        header.set_size(*size as u64);
        archive.append_data(&mut header, name, content(*seed, *size).as_slice()).unwrap();
    }
    archive.into_inner().unwrap()
}

/// Completes `new` beside `old`. Returns the chunks that each step asked for.
fn transfers(old: &Bundle, is_readable: bool, new: &Bundle) -> Vec<Vec<u32>> {
    let here = RefCell::new(BTreeSet::<u32>::new());
    let read = |digest: &Digest, chunk: u32| match *digest == old.digest {
        true => old.chunk(chunk).filter(|_| is_readable),
        false => new.chunk(chunk).filter(|_| here.borrow().contains(&chunk)),
    };
    let mut reuse = Reuse::new(new.digest, &new.manifest, &[(old.digest, old.manifest.clone())], &read);
    let mut steps = Vec::new();
    while here.borrow().len() < new.bytes.len().div_ceil(MIB) {
        let before: BTreeSet<u32> = here.borrow().clone();
        let mut write = |chunk: u32, bytes: &[u8]| {
            Ok::<_, ()>(new.chunk(chunk).is_some_and(|own| own == bytes) && here.borrow_mut().insert(chunk))
        };
        let missing = reuse.step(&|chunk| before.contains(&chunk), &read, &mut write).unwrap();
        here.borrow_mut().extend(missing.iter().copied());
        assert!(here.borrow().len() > before.len(), "no progress after {steps:?}");
        steps.push(missing);
    }
    steps
}

#[test]
fn equal_files_are_copied_wherever_they_are() {
    let (runc, cni) = (content(1, 2 * MIB + 7), content(2, MIB));
    let old = Bundle::new(1, "kubeadm", &[("cni", cni.clone()), ("runc", runc.clone())]);
    let files = [("kubelet", content(3, MIB + 9)), ("runc", runc), ("empty", Vec::new()), ("other", cni)];
    let new = Bundle::new(2, "kubeadm", &files);
    assert_eq!(transfers(&old, true, &new), [[0, 1]]);
    assert_eq!(transfers(&old, false, &new), [[0, 1, 2, 3, 4]], "the old bundle was deleted");
    assert_eq!(transfers(&old, true, &Bundle::new(2, "addon", &files)), [[0, 1, 2, 3, 4]]);
}

#[test]
fn equal_layers_are_copied_once_their_headers_have_arrived() {
    let image = |id, bytes| Bundle::new(id, "kubeadm", &[("images/proxy.tar", bytes)]);
    let old = image(1, archive(&[("index", 1, 90), ("base", 2, 3 * MIB)]));
    let moved = archive(&[("top", 3, 2 * MIB), ("base", 2, 3 * MIB)]);
    let table = [
        ("the layer has moved", moved, vec![vec![0_u32], vec![1, 2], vec![5]]),
        ("its name lies", archive(&[("base", 4, 3 * MIB)]), vec![vec![0], vec![1, 2, 3]]),
        ("another size", archive(&[("base", 2, 3 * MIB + 1)]), vec![vec![0], vec![1, 2, 3]]),
        ("not an archive", content(5, 3 * MIB), vec![vec![0], vec![1, 2]]),
    ];
    for (case, bytes, expected) in table {
        assert_eq!(transfers(&old, true, &image(2, bytes)), expected, "{case}");
    }
}

#[test]
fn without_stored_layers_everything_is_asked_for_at_once() {
    let old = Bundle::new(1, "kubeadm", &[("runc", content(1, 9))]);
    let new = Bundle::new(2, "kubeadm", &[("images/proxy.tar", archive(&[("base", 2, 2 * MIB)]))]);
    assert_eq!(transfers(&old, true, &new), [[0, 1, 2]]);
}

#[test]
fn a_step_copies_a_limited_number_of_chunks() {
    let files = [("kubelet", content(1, (STEP_CHUNKS + 1) * MIB))];
    let steps = transfers(&Bundle::new(1, "kubeadm", &files), true, &Bundle::new(2, "kubeadm", &files));
    assert_eq!(steps, vec![Vec::<u32>::new(); 2]);
}
