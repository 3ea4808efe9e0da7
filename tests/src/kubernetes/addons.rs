//! The publishers of add-ons, on the laboratory's segment. Their images cannot be had here, so each is made of busybox
//! and, where it can be had, the add-on's own program.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow};
use qb_drivers::addon_sets::{CATALOGUE, Set};

use super::image::Image;
use super::mirror::{FILE, Files, publish_image, serve};
use super::{Version, dir, folder, forge};
use crate::lab::{Host, Lab};

/// Names a folder with the catalogue's files as a mirror has them, `HOST/PATH`, and with programs in `programs/`, each
/// called like the last part of its image's name. Traefik needs none: conda-forge has its program.
const FOLDER: &str = "QB_ADDONS";
/// Where a host has the catalogue.
const ON_HOST: &str = "/root/catalogue/addons";

/// A mirror of add-ons that serves as long as the program runs.
#[derive(Debug)]
pub struct AddonMirror {
    /// The flags with which a host's `qb` downloads from it.
    pub flags: String,
    folder: Option<PathBuf>,
    /// Where its files lie.
    _dir: tempfile::TempDir,
}

impl AddonMirror {
    /// Publishes these add-ons of the catalogue and the sets in `own`, by name and text, and gives the host their files.
    ///
    /// # Errors
    /// A program cannot be had, or the segment is not up.
    pub fn start(lab: &Lab, host: &Host, names: &[&str], own: &[(&str, &str)]) -> Result<Self> {
        let folder = std::env::var_os(FOLDER).map(PathBuf::from);
        let (temporary, mut files) = (tempfile::Builder::new().prefix("qb-addons-").tempdir()?, Files::new());
        for (name, text) in CATALOGUE.iter().filter(|(name, _)| names.contains(name)).chain(own) {
            // No image here has its publisher's digest.
            let mut text = without_image_digests(text);
            if *name == "traefik" {
                text = only_releases(&text, &forge::TRAEFIK);
            }
            let set = Set::parse(&text).map_err(|why| anyhow!("{name}: {why}"))?;
            if set.helm.is_some() {
                host.push(&forge::ensure_helm(&dir(lab.place()))?, "/usr/local/bin/helm")?;
            }
            for release in &set.releases {
                for path in release.files.iter().filter_map(|file| file.url.strip_prefix("https://")) {
                    files.extend(
                        folder.as_ref().map(|folder| (format!("/{path}"), (FILE, folder.join(path)))),
                    );
                }
                for image in &release.images {
                    let last = image.rsplit('/').next().unwrap_or_default();
                    let program = match last.split_once(":v") {
                        Some(("traefik", version)) => {
                            Some(forge::ensure_traefik(&dir(lab.place()), version)?)
                        }
                        Some((name, _)) => program(folder.as_deref(), name),
                        None => None,
                    };
                    let archive = temporary.path().join(format!("{}.tar", last.replace(':', "-")));
                    match image_root(image) {
                        Some(root) => image_of(&root)?.write(image, &archive)?,
                        None => folder::write_image(
                            lab,
                            Version::first()?,
                            (image, program.as_deref()),
                            &archive,
                        )?,
                    }
                    let (_, digest) = publish_image(&archive, temporary.path(), &mut files)
                        .with_context(|| image.clone())?;
                    fs::remove_file(&archive)?;
                    text = with_digest(&text, image, &digest);
                }
            }
            host.write_file(&format!("{ON_HOST}/{name}.toml"), text.as_bytes(), 0o644)?;
        }
        let flags = format!("--mirror {} --catalogue /root/catalogue", serve(lab, files)?);
        Ok(Self { flags, folder, _dir: temporary })
    }

    /// Whether it has the publishers' manifests.
    pub fn has_manifests(&self) -> bool {
        self.folder.is_some()
    }

    /// Whether `QB_ADDONS` has the files of images below this name, such as `quay.io/calico`.
    pub fn has_images(prefix: &str) -> bool {
        image_root(prefix).is_some()
    }

    /// The same as [`Self::has_program`], before a mirror is started.
    pub fn provides(name: &str) -> bool {
        program(std::env::var_os(FOLDER).map(PathBuf::from).as_deref(), name).is_some()
    }

    /// Whether the image with this last part of its name runs the add-on's own program.
    pub fn has_program(&self, name: &str) -> bool {
        program(self.folder.as_deref(), name).is_some()
    }
}

/// The folder with the whole file system of an image, if there is one.
fn image_root(name: &str) -> Option<PathBuf> {
    Some(PathBuf::from(std::env::var_os(FOLDER)?).join("images").join(name)).filter(|path| path.is_dir())
}

/// The image with this file system. Its file `user`, if there is one, names the user that it runs as.
fn image_of(root: &Path) -> Result<Image> {
    let (mut image, user) = (Image::new(&["/entrypoint"]), root.join("user"));
    if user.exists() {
        fs::read_to_string(user)?.trim().clone_into(&mut image.user);
    }
    with_files(image, root, root)
}

/// Adds everything in `folder` to an image, by its path below `root`.
fn with_files(mut image: Image, root: &Path, folder: &Path) -> Result<Image> {
    for entry in fs::read_dir(folder)? {
        let from = entry?.path();
        let path = from.strip_prefix(root)?;
        image = if from.is_symlink() {
            image.link(path, &fs::read_link(&from)?.to_string_lossy())
        } else if from.is_dir() {
            with_files(image.folder(path, 0o755), root, &from)?
        } else {
            image.file(path, &from)
        };
    }
    Ok(image)
}

fn program(folder: Option<&Path>, name: &str) -> Option<PathBuf> {
    Some(folder?.join("programs").join(name)).filter(|path| path.is_file())
}

/// Pins an image in the lists `images` of a set. Edits and objects that name it stay as they are.
fn with_digest(text: &str, image: &str, digest: &str) -> String {
    let pin = |rest: &str| {
        let (list, after) = rest.split_at(rest.find(']').unwrap_or(rest.len()));
        list.replace(&format!("{image:?}"), &format!("\"{image}@sha256:{digest}\"")) + after
    };
    let mut parts = text.split("images = [");
    let first = parts.next().unwrap_or_default().to_owned();
    std::iter::once(first).chain(parts.map(pin)).collect::<Vec<_>>().join("images = [")
}

/// A set without its other releases. Each is one paragraph of its file.
fn only_releases(text: &str, versions: &[&str]) -> String {
    let stays = |paragraph: &&str| {
        !paragraph.starts_with("[[release]]")
            || versions.iter().any(|version| paragraph.contains(&format!("version = {version:?}")))
    };
    text.split_inclusive("\n\n").filter(stays).collect()
}

fn without_image_digests(text: &str) -> String {
    let cut =
        |line: &str| line.split_once("@sha256:").map_or(line.to_owned(), |(name, _)| format!("{name}\","));
    text.lines().map(|line| cut(line) + "\n").collect()
}
