//! A release of Kubernetes in miniature, its catalogue, and a mirror on this computer that has the layout of a proxy of
//! registries and files. Tests of `qb` name this file, too.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use serde_json::json;
use sha2::{Digest as _, Sha256};

const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const FILE: &str = "application/octet-stream";
/// Its version.
pub const VERSION: &str = "1.35.2";

/// The image that its bundle has besides those that kubeadm names.
const EXTRA_IMAGE: &str = "etcd:3.5.32-0";

/// What the mirror has, by path: type and content.
pub type Files = BTreeMap<String, (&'static str, Vec<u8>)>;

/// Serves files for as long as the program runs. Returns the mirror's address.
///
/// # Errors
/// The system refuses.
pub fn serve(files: Files) -> Result<String> {
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    let address = format!("http://{}", listener.local_addr()?);
    listener.set_nonblocking(true)?;
    let files = Arc::new(files);
    let answer = move |request: Request| {
        let found = files.get(request.uri().path()).cloned();
        std::future::ready(match found {
            Some((kind, content)) => ([("content-type", kind)], content).into_response(),
            None => StatusCode::NOT_FOUND.into_response(),
        })
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    std::thread::spawn(move || {
        runtime.block_on(async {
            let listener = tokio::net::TcpListener::from_std(listener)?;
            axum::serve(listener, Router::new().fallback(answer)).await
        })
    });
    Ok(address)
}

/// A program for x86-64 that says nothing but its name.
fn program(name: &str) -> Vec<u8> {
    let mut file = b"\x7fELF\x02\x01\x01".to_vec();
    file.resize(16, 0);
    file.extend_from_slice(&[3, 0, 62, 0]);
    file.extend(name.bytes().cycle().take(200_000));
    file
}

fn archive(paths: &[&str]) -> Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for path in paths {
        let program = program(path);
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o755);
        header.set_size(program.len() as u64);
        archive.append_data(&mut header, path, program.as_slice())?;
    }
    Ok(archive.into_inner()?)
}

fn sha256(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().fold(String::new(), |text, byte| text + &format!("{byte:02x}"))
}

/// An image for amd64 without layers, below a path of the mirror. Returns its digest.
pub fn image(files: &mut Files, path: &str, tag: &str) -> String {
    let config = json!({"architecture": "amd64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": []}, "n": tag});
    let config = config.to_string().into_bytes();
    let digest = format!("sha256:{}", sha256(&config));
    let named = json!({"mediaType": CONFIG, "digest": digest, "size": config.len()});
    files.insert(format!("/v2{path}/blobs/{digest}"), (FILE, config));
    let manifest = json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": named, "layers": []});
    let manifest = manifest.to_string().into_bytes();
    let digest = sha256(&manifest);
    for name in [tag, &format!("sha256:{digest}")] {
        files.insert(format!("/v2{path}/manifests/{name}"), (MANIFEST, manifest.clone()));
    }
    digest
}

/// Writes a catalogue with the one release into a folder. Returns everything of the release, for [`serve`].
///
/// # Errors
/// The folder cannot be written.
pub fn publish(catalogue: &Path) -> Result<Files> {
    publish_release(catalogue, VERSION, &["etcd:3.6.1-0", "coredns/coredns:v1.12.1", "pause:3.10.1"])
}

/// The same for another version, with these images besides Kubernetes' own, the first of which is etcd's.
///
/// # Errors
/// The folder cannot be written.
pub fn publish_release(catalogue: &Path, kubernetes: &str, images: &[&str]) -> Result<Files> {
    let etcd = images.first().and_then(|image| image.strip_prefix("etcd:")?.split('-').next());
    let etcd = etcd.context("the first image is not etcd's")?;
    let mut files = Files::new();
    let plain = ["kubeadm", "kubelet", "kubectl", "runc", "etcd"];
    let packed = [
        ("containerd", &["bin/containerd", "bin/containerd-shim-runc-v2", "bin/ctr"][..], "bin"),
        ("cni", &["bridge", "host-local", "loopback", "portmap"], "cni"),
    ];
    let versions = [("runc", "1.3.0"), ("etcd", etcd), ("containerd", "2.1.0"), ("cni", "1.9.0")];
    let version = |name: &str| versions.iter().find(|(part, _)| *part == name).map_or(kubernetes, |(_, v)| v);
    let (mut places, mut digests) = (String::new(), String::new());
    let mut add = |name: &str, content: Vec<u8>, place: &str| -> Result<()> {
        writeln!(places, "[{name}]\nurl = \"https://files.example/{name}-{{arch}}\"\n{place}")?;
        let (version, digest) = (version(name), sha256(&content));
        writeln!(digests, "[{name}-amd64]\n{version:?} = {{ sha256 = \"{digest}\", sources = [] }}")?;
        files.insert(format!("/files.example/{name}-amd64"), (FILE, content));
        Ok(())
    };
    for name in plain {
        let place = if name == "etcd" { "etcdctl" } else { name };
        add(name, program(name), &format!("place = \"bin/{place}\""))?;
    }
    for (name, paths, folder) in packed {
        let place = |path: &&str| {
            format!("{{ path = \"{path}\", place = \"{folder}/{}\" }}", path.trim_start_matches("bin/"))
        };
        let take: Vec<String> = paths.iter().map(place).collect();
        add(name, archive(paths)?, &format!("take = [{}]", take.join(", ")))?;
    }
    let own = qb_drivers::kubeadm::images::COMPONENTS.map(|name| format!("{name}:v{kubernetes}"));
    digests.push_str("[image]\n");
    for name in own.iter().map(String::as_str).chain(images.iter().copied()).chain([EXTRA_IMAGE]) {
        let (path, tag) = name.split_once(':').context("an image has no tag")?;
        let digest = image(&mut files, &format!("/registry.k8s.io/{path}"), tag);
        writeln!(digests, "{name:?} = {{ sha256 = \"{digest}\", sources = [] }}")?;
    }
    let releases = format!(
        "[[minor]]\nend_of_support = \"2099-01-01\"\nkernel = \"5.4\"\ncontainerd = \"2.1.0\"\nrunc = \"1.3.0\"\n\
         cni = \"1.9.0\"\nextra_images = [{EXTRA_IMAGE:?}]\nreleases = [{{ version = \"{kubernetes}\", images = {images:?} }}]\n"
    );
    std::fs::create_dir_all(catalogue)?;
    for (name, text) in [("releases.toml", releases), ("files.toml", places), ("digests.toml", digests)] {
        std::fs::write(catalogue.join(name), text).with_context(|| format!("cannot write {name}"))?;
    }
    Ok(files)
}

/// Removes the digest of an image, such as `pause:3.10.1`, from the catalogue in a folder.
///
/// # Errors
/// The file cannot be read or written.
pub fn unpin(catalogue: &Path, image: &str) -> Result<()> {
    let path = catalogue.join("digests.toml");
    let text = std::fs::read_to_string(&path)?;
    let kept: Vec<&str> = text.lines().filter(|line| !line.contains(image)).collect();
    Ok(std::fs::write(path, kept.join("\n"))?)
}

/// Bytes that cannot be compressed, like the layers of published images. They are the same for the same seed.
pub fn noise(seed: u8, size: usize) -> Vec<u8> {
    // xorshift64
    let (mut state, mut bytes) = (0x9e37_79b9_7f4a_7c15_u64 ^ u64::from(seed), Vec::with_capacity(size + 8));
    while bytes.len() < size {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend_from_slice(&state.to_le_bytes());
    }
    bytes.truncate(size);
    bytes
}

/// A docker archive that names the images of Kubernetes 1.36.2, CoreDNS aside, and holds `bytes` bytes in their place.
///
/// # Errors
/// None are expected: it is written to memory.
pub fn placeholder_images(bytes: usize) -> Result<Vec<u8>> {
    let own = qb_drivers::kubeadm::images::COMPONENTS.map(|name| format!("{name}:v1.36.2"));
    let names = own.iter().map(String::as_str).chain(["etcd:3.6.8-0", "pause:3.10.2"]);
    let names: Vec<String> = names.map(|name| format!("registry.k8s.io/{name}")).collect();
    let table = json!([{ "RepoTags": names }]).to_string().into_bytes();
    let layer = noise(0, bytes);
    let mut archive = tar::Builder::new(Vec::new());
    for (path, content) in [("manifest.json", table), ("layer", layer)] {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o644);
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, path, content.as_slice())?;
    }
    Ok(archive.into_inner()?)
}
