//! A folder with the files of a bundle. Files are read one after the other, never as a whole.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use qb_drivers::RelPath;
use qb_drivers::addon_sets;
use qb_drivers::agent::elf_arch;
use qb_drivers::bundle::limits::ARTIFACTS;
use qb_drivers::bundle::{ArtifactKind, BUNDLE_BYTES, Label, Place, Tally, Unsigned};
use qb_drivers::kubeadm::images::{DNS_ARCHIVE, PAUSE_FOLDER, Required, VERSION_FILE};
use qb_drivers::kubeadm::{PROGRAMS, needs_agent_0_4};
use qb_model::basics::driver::KUBEADM;
use qb_model::{Millis, Name, Version};

use crate::archive::image_names;
use crate::error::BuildError;
use crate::origins::ORIGINS;
use crate::trust::UNVERIFIED;

/// The folders whose files become part of the bundle.
const FOLDERS: [&str; 4] = ["bin", "cni", "images", "manifests"];
/// The oldest agent that can install the bundle.
const OLDEST_AGENT: &str = "0.1.0";
/// The same for Kubernetes 1.37 and later.
const OLDEST_AGENT_SINCE_1_37: &str = "0.4.0";
const MISSING_IMAGES: &str = "save the images that `kubeadm config images list` names into images/, with `docker save`; if nodes \
    pull them from a registry, pass --allow-missing-images";
/// Bytes that are read and written at a time.
const PIECE: usize = 256 * 1024;
/// The largest depth of folders.
const DEPTH: usize = 3;

/// Gets the number of bytes that were read since the last call.
type Progress<'a> = &'a mut dyn FnMut(u64);

/// A folder with the files of a bundle.
#[derive(Debug)]
pub struct Tree {
    root: PathBuf,
    files: BTreeMap<RelPath, u64>,
    /// The content of those files that do not lie in the folder, which may be somebody's own.
    generated: BTreeMap<RelPath, Vec<u8>>,
    arch: &'static str,
    /// The bundle's name and its driver.
    names: [String; 2],
}

impl Tree {
    /// Reads the list of files in a folder.
    ///
    /// # Errors
    /// A file is missing, or not allowed in a bundle.
    pub fn scan(root: &Path) -> Result<Self, BuildError> {
        let files = list(root, &FOLDERS)?;
        check_complete(&files, root)?;
        let arch = one_arch(root, &files)?;
        Self::of(root, files, arch, [KUBEADM, KUBEADM].map(str::to_owned))
    }

    /// Reads the list of files in the folder of an add-on, whose images are for `arch` as publishers name it.
    ///
    /// # Errors
    /// The folder cannot be read, or is too large for a bundle.
    pub fn scan_addon(root: &Path, addon: &Name, arch: &str) -> Result<Self, BuildError> {
        let known = qb_drivers::catalogue::ARCHS.iter().find(|(_, publisher)| *publisher == arch);
        let (arch, _) = known.ok_or_else(|| {
            BuildError::usage(format!("Kubernetes does not support the architecture {arch}"))
        })?;
        let files = list(root, &[addon_sets::FILES, "images"])?;
        Self::of(root, files, arch, [addon_sets::bundle_name(addon), addon_sets::DRIVER.to_owned()])
    }

    fn of(
        root: &Path,
        files: BTreeMap<RelPath, u64>,
        arch: &'static str,
        names: [String; 2],
    ) -> Result<Self, BuildError> {
        let size: u64 = files.values().sum();
        if files.len() > ARTIFACTS || size > BUNDLE_BYTES {
            let text = format!(
                "{} contains {} files with {size} bytes, but a bundle may have at most {ARTIFACTS} files and {BUNDLE_BYTES} bytes",
                root.display(),
                files.len()
            );
            return Err(
                BuildError::usage(text).remedy("remove images and plugins that the cluster does not need")
            );
        }
        Ok(Self { root: root.to_owned(), files, generated: BTreeMap::new(), arch, names })
    }

    /// Checks that the archives hold the required images of this version of Kubernetes. Adds the file that has nodes
    /// check them again, and the one that names the pause image.
    ///
    /// # Errors
    /// An image is missing, or an archive cannot be read.
    pub fn check_images(mut self, version: &Version, required: &Required) -> Result<Self, BuildError> {
        let present = self.images()?;
        required
            .check(&present, self.has_dns())
            .map_err(|e| BuildError::usage(e.to_string()).remedy(MISSING_IMAGES))?;
        self.generate(VERSION_FILE, version.as_str())?;
        self.name_pause(required.pause_tag(&present))
    }

    /// Leaves the images unchecked. The pause image is still named for versions of which agents may not know it.
    ///
    /// # Errors
    /// An archive cannot be read.
    pub fn allow_missing_images(self, version: &Version) -> Result<Self, BuildError> {
        if !needs_agent_0_4(version) {
            return Ok(self);
        }
        let present = self.images()?;
        self.name_pause(Required::predicted(version).pause_tag(&present))
    }

    fn name_pause(mut self, tag: Option<&str>) -> Result<Self, BuildError> {
        if let Some(tag) = tag {
            self.generate(&format!("{PAUSE_FOLDER}{tag}"), tag)?;
        }
        Ok(self)
    }

    /// Adds a file of one line.
    fn generate(&mut self, path: &str, line: &str) -> Result<(), BuildError> {
        self.add(path, format!("{line}\n").into_bytes())
    }

    /// Adds a file that does not lie in the folder.
    ///
    /// # Errors
    /// The path is not allowed in a bundle.
    pub fn add(&mut self, path: &str, content: Vec<u8>) -> Result<(), BuildError> {
        let path: RelPath = path.parse().map_err(BuildError::local)?;
        self.files.insert(path.clone(), content.len() as u64);
        self.generated.insert(path, content);
        Ok(())
    }

    /// The full names of the images that nodes import.
    fn images(&self) -> Result<Vec<String>, BuildError> {
        // Nodes import no archive from a folder below.
        let is_archive = |name: &str| name.ends_with(".tar") && !name.contains('/');
        let mut present = Vec::new();
        for path in self.files.keys().filter(|p| p.as_str().strip_prefix("images/").is_some_and(is_archive)) {
            present.extend(image_names(&self.root.join(path.as_str())).map_err(|e| {
                let why = e.to_string().escape_debug().take(200).collect::<String>();
                BuildError::usage(format!("{path} cannot be read as a docker archive: {why}"))
                    .remedy(MISSING_IMAGES)
            })?);
        }
        Ok(present)
    }

    /// The architecture of its programs, such as `x86_64`.
    pub fn arch(&self) -> &'static str {
        self.arch
    }

    fn open(&self, path: &RelPath) -> io::Result<Box<dyn Read>> {
        Ok(match self.generated.get(path) {
            Some(content) => Box::new(io::Cursor::new(content.clone())),
            None => Box::new(File::open(self.root.join(path.as_str()))?),
        })
    }

    /// The size of all files in bytes.
    pub fn size(&self) -> u64 {
        self.files.values().sum()
    }

    /// Whether CoreDNS is among the images: without it, a cluster resolves no names of services.
    pub fn has_dns(&self) -> bool {
        let mut archives = self.files.keys().filter_map(|path| path.as_str().strip_prefix("images/"));
        archives.any(|name| name.starts_with(DNS_ARCHIVE))
    }

    /// Reads all files and describes them in a manifest, which a publisher signs.
    ///
    /// # Errors
    /// A file cannot be read, or the bundle would break a rule.
    pub fn describe(
        &self,
        version: &Version,
        created_ms: Millis,
        progress: Progress<'_>,
    ) -> Result<Unsigned, BuildError> {
        let named = |e: qb_model::IdError| BuildError::failed(e.to_string());
        let mut tally = Tally::default();
        for (number, path) in self.files.keys().enumerate() {
            let at = self.root.join(path.as_str());
            let fail = |e: io::Error| BuildError::file("read", &at, &e);
            let executable = path.as_str().starts_with("bin/") || path.as_str().starts_with("cni/");
            let kind = ArtifactKind::File(Place { path: path.clone(), executable });
            let name: Name = format!("file-{number}").parse().map_err(named)?;
            let mut file = Counted { file: self.open(path).map_err(fail)?, progress: &mut *progress };
            tally.add(name, kind, None, &mut file).map_err(fail)?;
        }
        let [name, driver] = &self.names;
        let is_new = driver == KUBEADM && needs_agent_0_4(version);
        let oldest = if is_new { OLDEST_AGENT_SINCE_1_37 } else { OLDEST_AGENT };
        let label = Label {
            name: name.parse().map_err(named)?,
            driver: driver.parse().map_err(named)?,
            version: version.clone(),
            channel: "stable".parse().map_err(named)?,
            arch: self.arch.to_owned(),
            created_ms,
            min_agent: oldest.parse().map_err(named)?,
        };
        tally.finish(label).map_err(|e| BuildError::usage(e.to_string()))
    }

    /// Writes all files, one after the other: what follows the signed head in a bundle.
    ///
    /// # Errors
    /// A file cannot be read, or `to` cannot be written.
    pub fn write(&self, to: &mut dyn Write, progress: Progress<'_>) -> io::Result<()> {
        let mut piece = vec![0; PIECE];
        for path in self.files.keys() {
            let at = self.root.join(path.as_str());
            let named = |e: io::Error| io::Error::new(e.kind(), format!("{}: {e}", at.display()));
            let file = self.open(path).map_err(named)?;
            let mut file = Counted { file, progress: &mut *progress };
            loop {
                match file.read(&mut piece).map_err(named)? {
                    0 => break,
                    read => to.write_all(&piece[..read])?,
                }
            }
        }
        Ok(())
    }
}

/// A file whose reading advances a progress bar.
struct Counted<'a, 'b> {
    file: Box<dyn Read>,
    progress: &'a mut (dyn FnMut(u64) + 'b),
}

impl Read for Counted<'_, '_> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read(to)?;
        (self.progress)(read as u64);
        Ok(read)
    }
}

/// The files in these folders, and those beside them that say what a bundle is, with their sizes.
fn list(root: &Path, folders: &[&str]) -> Result<BTreeMap<RelPath, u64>, BuildError> {
    let mut files = BTreeMap::new();
    for folder in folders.iter().filter(|folder| root.join(folder).is_dir()) {
        walk(root, folder, DEPTH, &mut files)?;
    }
    for name in [ORIGINS, UNVERIFIED, addon_sets::DEFINITION] {
        files.extend(name.parse().ok().zip(root.join(name).metadata().ok().map(|file| file.len())));
    }
    Ok(files)
}

fn walk(root: &Path, at: &str, depth: usize, files: &mut BTreeMap<RelPath, u64>) -> Result<(), BuildError> {
    let folder = root.join(at);
    let fail = |e: io::Error| BuildError::file("read", &folder, &e);
    for entry in std::fs::read_dir(&folder).map_err(fail)? {
        let entry = entry.map_err(fail)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let path: RelPath = format!("{at}/{name}").parse().map_err(|e| BuildError::usage(format!("{e}")))?;
        // Symbolic links are followed, and their targets become part of the bundle.
        let meta = std::fs::metadata(entry.path()).map_err(fail)?;
        if meta.is_file() {
            files.insert(path, meta.len());
        } else if meta.is_dir() && depth > 1 {
            walk(root, path.as_str(), depth - 1, files)?;
        } else {
            let text = format!("{} cannot be part of a bundle", entry.path().display());
            return Err(BuildError::usage(text)
                .remedy("bin/, cni/, images/ and manifests/ may contain regular files only"));
        }
    }
    Ok(())
}

/// Checks that all programs and at least one archive of images exist.
fn check_complete(files: &BTreeMap<RelPath, u64>, root: &Path) -> Result<(), BuildError> {
    let mut missing: Vec<&str> =
        PROGRAMS.into_iter().filter(|needed| !files.keys().any(|path| path.as_str() == *needed)).collect();
    let image = |path: &RelPath| path.as_str().starts_with("images/") && path.as_str().ends_with(".tar");
    if !files.keys().any(image) {
        missing.push("images/*.tar (docker archives of the images that `kubeadm config images list` names)");
    }
    if missing.is_empty() {
        return Ok(());
    }
    let text = format!("{} does not contain {}", root.display(), missing.join(", "));
    Err(BuildError::usage(text).remedy("see the folders in qb bundle build --help"))
}

/// The architecture of the programs, which must be the same for all.
fn one_arch(root: &Path, files: &BTreeMap<RelPath, u64>) -> Result<&'static str, BuildError> {
    let mut found: Option<(&'static str, &RelPath)> = None;
    for path in files.keys().filter(|p| p.as_str().starts_with("bin/") || p.as_str().starts_with("cni/")) {
        let at = root.join(path.as_str());
        let mut head = Vec::new();
        let read = File::open(&at).and_then(|file| file.take(64).read_to_end(&mut head));
        read.map_err(|e| BuildError::file("read", &at, &e))?;
        // Scripts have no architecture.
        if head.starts_with(b"#!") {
            continue;
        }
        let arch = elf_arch(path.as_str(), &head).map_err(|e| BuildError::usage(e.to_string()))?;
        match found {
            Some((before, other)) if before != arch => {
                let text = format!("{path} is for {arch}, but {other} is for {before}");
                return Err(BuildError::usage(text).remedy("build one bundle for each architecture"));
            }
            Some(_) => {}
            None => found = Some((arch, path)),
        }
    }
    // `check_complete` has found programs.
    found.map(|(arch, _)| arch).ok_or_else(|| BuildError::usage("The folder contains no program"))
}
