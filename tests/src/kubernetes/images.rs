//! What goes into which image.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result};

use super::closure::{LIBRARIES, LOADER, libraries};
use super::image::Image;
use super::provided::Build;
use crate::lab::system;

/// The image of pods that tests run: busybox, whose `httpd` serves and whose `wget` asks.
pub const WEB: &str = "qb.test/web:1";
const PAUSE_SOURCE: &str = include_str!("../../lab/pause.rs");
/// What is called `etcd` in its image.
const ETCD: &str = include_str!("../../lab/etcd.sh");

/// What is called `coredns` in its image.
const COREDNS: &str = include_str!("../../lab/coredns.sh");

/// What busybox is called in the image of tests.
const APPLETS: [&str; 12] =
    ["cat", "echo", "hostname", "httpd", "ip", "ls", "mkdir", "nc", "nslookup", "sh", "sleep", "wget"];
/// What `xtables` is called in the image of kube-proxy.
const TABLES: [&str; 6] =
    ["iptables", "iptables-save", "iptables-restore", "ip6tables", "ip6tables-save", "ip6tables-restore"];

/// Where programs are taken from.
#[derive(Debug)]
pub(super) struct Parts<'a> {
    /// A host's root tree, with libraries and iptables.
    pub tree: &'a Path,
    /// Debian's unpacked packages.
    pub packages: &'a Path,
    /// Programs of Kubernetes.
    pub programs: &'a Path,
    /// The program of CoreDNS.
    pub coredns: &'a Path,
    /// The images that this release asks for.
    pub names: &'a [String],
    /// A build of etcd 3.5 that is newer than Debian's, for a release that names 3.6.
    pub etcd_3_5: Option<Build>,
    /// A build of etcd 3.6, for the same. Without it, Debian's 3.5 stands for that.
    pub etcd_3_6: Option<Build>,
}

/// Writes all images of a version into a folder.
///
/// # Errors
/// A program or a library is missing.
pub(super) fn write(parts: &Parts<'_>, to: &Path) -> Result<()> {
    fs::create_dir_all(to)?;
    let pause = pause(to)?;
    Image::new(&["/pause"]).file("pause", &pause).write(parts.name("pause")?, &to.join("pause.tar"))?;
    fs::remove_file(&pause)?;
    for name in ["kube-apiserver", "kube-controller-manager", "kube-scheduler"] {
        let path = format!("usr/local/bin/{name}");
        let image = Image::new(&[name]).folder("tmp", 0o1777);
        let image = parts.with(image, &[(&path, parts.programs.join(name))])?;
        image.write(parts.name(name)?, &to.join(format!("{name}.tar")))?;
    }
    parts.proxy()?.write(parts.name("kube-proxy")?, &to.join("kube-proxy.tar"))?;
    for (name, text) in [("etcd", ETCD), ("coredns", COREDNS)] {
        let script = to.join(name);
        fs::write(&script, text)?;
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
        let image = match (name, &parts.etcd_3_6) {
            ("etcd", Some(etcd)) => parts.plain_etcd(&etcd.folder)?,
            ("etcd", None) => parts.etcd(&script)?,
            _ => parts.dns(&script)?,
        };
        image.write(parts.name(name)?, &to.join(format!("{name}.tar")))?;
        fs::remove_file(&script)?;
    }
    if parts.name("etcd")?.contains("/etcd:3.6.") {
        // The image that opens the way to etcd 3.6, and that joiners of a store of 3.5 take.
        let debian = Build { version: "3.5.30".to_owned(), folder: parts.packages.join("usr/bin") };
        let Build { version, folder } = parts.etcd_3_5.as_ref().unwrap_or(&debian);
        parts.plain_etcd(folder)?.write(&format!("qb.test/etcd:v{version}"), &to.join("etcd-patch.tar"))?;
    }
    parts.web()?.write(WEB, &to.join("web.tar"))
}

impl Parts<'_> {
    /// What the release calls an image.
    fn name(&self, image: &str) -> Result<&str> {
        let is = |name: &&String| {
            name.rsplit_once(':').is_some_and(|(path, _)| path.ends_with(&format!("/{image}")))
        };
        self.names
            .iter()
            .find(is)
            .map(String::as_str)
            .with_context(|| format!("kubeadm names no image {image}"))
    }

    /// The `etcd` of a folder, with no script that translates its flags.
    fn plain_etcd(&self, folder: &Path) -> Result<Image> {
        let image = Image::new(&["etcd"]).folder("tmp", 0o1777).folder("var/lib/etcd", 0o700);
        self.with(image, &[("usr/local/bin/etcd", folder.join("etcd"))])
    }

    fn etcd(&self, script: &Path) -> Result<Image> {
        let image = Image::new(&["etcd"]).folder("tmp", 0o1777).folder("var/lib/etcd", 0o700);
        let image = image.file("usr/local/bin/etcd", script).link("bin/sh", "../usr/bin/busybox");
        let programs = [
            ("usr/bin/busybox", "bin/busybox"),
            ("usr/bin/etcd", "usr/bin/etcd"),
            ("usr/bin/etcdctl", "usr/bin/etcdctl"),
        ]
        .map(|(path, from)| (path, self.packages.join(from)));
        self.with(image, &programs)
    }

    fn dns(&self, script: &Path) -> Result<Image> {
        let image = Image::new(&["/coredns"]).folder("tmp", 0o1777).folder("etc", 0o755);
        let image = image.file("coredns", script).link("bin", "usr/bin");
        let image =
            ["sh", "sed"].iter().fold(image, |image, name| image.link(format!("usr/bin/{name}"), "busybox"));
        let busybox = self.packages.join("bin/busybox");
        self.with(image, &[("usr/bin/busybox", busybox), ("usr/bin/coredns", self.coredns.to_owned())])
    }

    fn web(&self) -> Result<Image> {
        let mut image = Image::new(&["/bin/sh"]).folder("tmp", 0o1777).folder("etc", 0o755);
        for name in APPLETS {
            image = image.link(format!("usr/bin/{name}"), "busybox");
        }
        self.with(image.link("bin", "usr/bin"), &[("usr/bin/busybox", self.packages.join("bin/busybox"))])
    }

    /// With the tools that change a host's tables, and what they load when they run.
    fn proxy(&self) -> Result<Image> {
        let mut image = Image::new(&["kube-proxy"]).folder("tmp", 0o1777).folder("run", 0o755);
        for name in TABLES {
            image = image.link(format!("usr/sbin/{name}"), "xtables-nft-multi");
        }
        image =
            image.link("usr/sbin/modprobe", "../bin/kmod").link("sbin", "usr/sbin").link("bin", "usr/bin");
        let mut needed = vec![("usr/local/bin/kube-proxy".to_owned(), self.programs.join("kube-proxy"))];
        for path in ["usr/sbin/xtables-nft-multi", "usr/sbin/conntrack", "usr/bin/kmod"] {
            needed.push((path.to_owned(), self.tree.join(path)));
        }
        let extensions = format!("{LIBRARIES}/xtables");
        let found = fs::read_dir(self.tree.join(&extensions)).context("the tree has no iptables")?;
        for entry in found {
            let path = entry?.path();
            // Some go by two names; the image has each as a file.
            let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
            needed.push((format!("{extensions}/{name}"), path));
        }
        let needed: Vec<_> = needed.iter().map(|(path, from)| (path.as_str(), from.clone())).collect();
        self.with(image, &needed)
    }

    fn with(&self, image: Image, files: &[(&str, PathBuf)]) -> Result<Image> {
        with_libraries(self.tree, image, files)
    }
}

/// An image with these files and all libraries that they need, from a host's root tree.
pub(super) fn with_libraries(tree: &Path, mut image: Image, files: &[(&str, PathBuf)]) -> Result<Image> {
    let programs: Vec<_> = files.iter().map(|(_, from)| from.clone()).collect();
    for (path, from) in files {
        image = image.file(path, from);
    }
    for from in libraries(tree, &programs)? {
        let name = from.file_name().unwrap_or_default().to_owned();
        image = image.file(Path::new(LIBRARIES).join(name), from);
    }
    // Also for programs without libraries: those of conda-forge want to be loaded all the same.
    let loader = tree.join(LIBRARIES).join(LOADER);
    Ok(image.file(format!("usr/lib64/{LOADER}"), loader).link("lib", "usr/lib").link("lib64", "usr/lib64"))
}

/// What stands for an image of an add-on: busybox, which runs this program or else sleeps.
pub(super) fn of_addon(tree: &Path, busybox: &Path, program: Option<&Path>) -> Result<Image> {
    let path =
        program.and_then(Path::file_name).map(|name| format!("/usr/local/bin/{}", name.to_string_lossy()));
    let entrypoint = path
        .as_deref()
        .map_or(vec!["sh", "-c", "trap exit TERM; sleep 86400 & wait", "--"], |path| vec![path]);
    let image = Image::new(&entrypoint).folder("tmp", 0o1777).folder("etc", 0o755).link("bin", "usr/bin");
    let image = APPLETS
        .iter()
        .chain(&["rm"])
        .fold(image, |image, name| image.link(format!("usr/bin/{name}"), "busybox"));
    let own =
        path.as_deref().zip(program).map(|(path, from)| (path.trim_start_matches('/'), from.to_owned()));
    with_libraries(
        tree,
        image,
        &Vec::from_iter(own.into_iter().chain([("usr/bin/busybox", busybox.to_owned())])),
    )
}

/// Compiles what holds the namespaces of pods: a static program of a page or so.
fn pause(into: &Path) -> Result<PathBuf> {
    let (source, to) = (into.join("pause.rs"), into.join("pause"));
    fs::write(&source, PAUSE_SOURCE)?;
    // Whichever compiler cargo used: rustup's lies where the caller's PATH says.
    let mut command = Command::new("rustc");
    command.args([
        "--edition",
        "2024",
        "-C",
        "panic=abort",
        "-C",
        "opt-level=s",
        "-C",
        "relocation-model=static",
    ]);
    command
        .args(["-C", "link-args=-nostartfiles -nostdlib -static -s -Wl,--build-id=none", "-o"])
        .arg(&to)
        .arg(&source);
    system::run(command, b"", system::TOOL)?.ok().context("cannot compile the sandbox of pods")?;
    fs::remove_file(&source)?;
    Ok(to)
}
