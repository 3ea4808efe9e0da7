//! Compresses the layers in image archives that `docker save` and `podman save` write without compression. After its import
//! an archive is only kept to bring a deleted image back.
//!
//! The result is a docker archive of the same image: containerd detects the compression of each layer, and the image's id is
//! that of its configuration. An OCI layout names its layers by their digests, and stays as it is.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, Read as _, Seek as _, Write as _};
use std::os::unix::fs::FileExt as _;

use flate2::Compression;
use flate2::write::GzEncoder;
use qb_drivers::RelPath;
use serde::Deserialize;

use super::SYNC_EVERY;
use super::unpack::clean;
use crate::host::dir::Dir;

/// The file that is written, and then renamed. Its name does not end like that of an archive.
const TEMPORARY: &str = ".compressing";
/// Bytes that stay free while an archive exists twice. etcd and the site's log may be on the same disk.
const RESERVED_BYTES: u64 = 256 << 20;
/// Bytes of a block of a tar archive.
const BLOCK: u64 = 512;
/// Bytes of an archive's `manifest.json`.
const TABLE_BYTES: u64 = 1 << 20;
/// Where the header of a tar archive's first entry says what it is, and what it says. Compressed layers have no such header.
const TAR_MAGIC: (u64, &[u8; 5]) = (257, b"ustar");

/// An image in `manifest.json`.
#[derive(Deserialize)]
struct Image {
    #[serde(rename = "Layers")]
    layers: Vec<String>,
}

/// Compresses the archives in a folder. Each is replaced atomically, and only once.
///
/// `turn` waits until no order runs, and its result keeps orders waiting. That is held only while a name in the folder is
/// made. It is also asked for after each [`SYNC_EVERY`] bytes, so that compressing pauses during an order.
pub(super) fn compress_all<G>(folder: &Dir, turn: &dyn Fn() -> io::Result<G>) -> io::Result<()> {
    let temporary = clean(TEMPORARY)?;
    for name in folder.names()?.iter().filter(|name| name.as_str().ends_with(".tar")) {
        let compressed = compress(folder, name, &temporary, turn);
        folder.remove(&temporary)?;
        compressed.map_err(|e| io::Error::new(e.kind(), format!("images/{name}: {e}")))?;
    }
    Ok(())
}

fn compress<G>(
    folder: &Dir,
    name: &RelPath,
    temporary: &RelPath,
    turn: &dyn Fn() -> io::Result<G>,
) -> io::Result<()> {
    let mut from = folder.file(name)?.ok_or(io::ErrorKind::NotFound)?;
    let layers = plain_layers(&from)?;
    if layers.is_empty() {
        return Ok(());
    }
    folder.remove(temporary)?;
    if folder.free_bytes()? < from.metadata()?.len().saturating_add(RESERVED_BYTES) {
        return Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is too full to compress it"));
    }
    let mut to = turn().and_then(|_turn| folder.create_new(temporary, 0o644))?;
    from.rewind()?;
    // Raw: entries that extend the next one are copied like all others.
    for entry in tar::Archive::new(BufReader::with_capacity(1 << 20, from)).entries()?.raw(true) {
        let mut entry = entry?;
        let (mut header, start) = (entry.header().clone(), to.stream_position()?);
        to.write_all(header.as_bytes())?;
        if layers.contains(&entry.raw_file_position()) {
            let mut packer = GzEncoder::new(&to, Compression::fast());
            while io::copy(&mut (&mut entry).take(SYNC_EVERY), &mut packer)? > 0 {
                to.sync_data()?;
                turn()?;
            }
            packer.finish()?;
            header.set_size(to.stream_position()? - start - BLOCK);
            header.set_cksum();
            to.write_all_at(header.as_bytes(), start)?;
        } else {
            io::copy(&mut entry, &mut to)?;
        }
        let end = to.stream_position()?;
        io::copy(&mut io::repeat(0).take(end.next_multiple_of(BLOCK) - end), &mut to)?;
    }
    io::copy(&mut io::repeat(0).take(2 * BLOCK), &mut to)?;
    to.sync_all()?;
    turn().and_then(|_turn| folder.rename(temporary, name))
}

/// Where the layers of a docker archive begin that are not compressed. None of an OCI layout.
fn plain_layers(file: &File) -> io::Result<BTreeSet<u64>> {
    let (mut images, mut plain) = (Vec::<Image>::new(), Vec::new());
    for entry in tar::Archive::new(file).entries_with_seek()?.raw(true) {
        let entry = entry?;
        let (path, at) =
            (String::from_utf8_lossy(&entry.path_bytes()).into_owned(), entry.raw_file_position());
        let kind = entry.header().entry_type();
        // An extension may state the size of the next entry.
        if path.ends_with("oci-layout") || kind.is_pax_local_extensions() {
            return Ok(BTreeSet::new());
        }
        if path == "manifest.json" {
            // An archive that is not understood stays as it is.
            images = serde_json::from_reader(entry.take(TABLE_BYTES)).unwrap_or_default();
        } else if kind.is_file() && entry.size() >= BLOCK {
            let mut magic = [0; 5];
            file.read_exact_at(&mut magic, at + TAR_MAGIC.0)?;
            plain.extend((magic == *TAR_MAGIC.1).then_some((path, at)));
        }
    }
    let is_layer = |path: &String| images.iter().any(|image| image.layers.contains(path));
    Ok(plain.into_iter().filter(|(path, _)| is_layer(path)).map(|(_, at)| at).collect())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn archive(files: &[(&str, &[u8])]) -> Vec<u8> {
        let mut archive = tar::Builder::new(Vec::new());
        for (name, content) in files {
            let mut header = tar::Header::new_ustar();
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, name, *content).unwrap();
        }
        archive.into_inner().unwrap()
    }

    #[test]
    fn plain_layers_are_compressed_once_and_all_else_stays() {
        let layer = archive(&[("kube-proxy", b"program ".repeat(10_000).as_slice())]);
        let table: &[u8] = br#"[{"Config":"c.json","RepoTags":["a:1"],"Layers":["1/layer.tar"]}]"#;
        let docker: [(&str, &[u8]); 4] =
            [("c.json", b"{}"), ("1/layer.tar", &layer), ("other.tar", &layer), ("manifest.json", table)];
        let oci = archive(&[("oci-layout", b"{}".as_slice()), docker[1], docker[3]]);
        let temp = tempfile::tempdir().unwrap();
        std::fs::write(temp.path().join("docker.tar"), archive(&docker)).unwrap();
        std::fs::write(temp.path().join("oci.tar"), &oci).unwrap();
        let folder = Dir::open(temp.path()).unwrap();
        // The machine is held after the first turn.
        let turns = std::cell::Cell::new(0);
        let once = || if turns.replace(1) == 0 { Ok(()) } else { Err(io::Error::other("held")) };
        assert!(compress_all(&folder, &once).is_err() && folder.names().unwrap().len() == 2);
        assert!(std::fs::read(temp.path().join("docker.tar")).unwrap() == archive(&docker));
        for _ in 0..2 {
            compress_all(&folder, &|| Ok(())).unwrap();
            let mut found = tar::Archive::new(File::open(temp.path().join("docker.tar")).unwrap());
            let mut entries = found.entries().unwrap();
            for (name, content) in docker {
                let (mut entry, mut bytes) = (entries.next().unwrap().unwrap(), Vec::new());
                assert_eq!(entry.path().unwrap().to_str(), Some(name));
                if name == "1/layer.tar" {
                    assert!(entry.size() < 8_000);
                    flate2::read::GzDecoder::new(entry).read_to_end(&mut bytes).unwrap();
                } else {
                    entry.read_to_end(&mut bytes).unwrap();
                }
                assert!(bytes == content, "{name}");
            }
            assert!(std::fs::read(temp.path().join("oci.tar")).unwrap() == oci);
            assert_eq!(folder.names().unwrap().len(), 2);
        }
    }
}
