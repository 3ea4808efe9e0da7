//! Images that stand for those of Kubernetes' conformance tests, whose registry cannot be reached here. Each has the
//! program that its original is about, from Debian or from the provided folder, and the tools that the tests call.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use super::debian::Debian;
use super::image::Image;
use super::images::with_libraries;
use crate::lab::{Kind, Lab, system};

/// Debian's packages that the images are made of.
const PACKAGES: [&str; 6] =
    ["bind9-dnsutils", "busybox", "curl", "iproute2", "netcat-openbsd", "nginx-light"];
/// The tools of the images `agnhost` and `glibc-dns-testing`: their name, and their place in a root tree.
const TOOLS: [(&str, &str); 6] = [
    ("bash", "usr/bin/bash"),
    ("curl", "usr/bin/curl"),
    ("dig", "usr/bin/dig"),
    ("getent", "usr/bin/getent"),
    ("ip", "usr/bin/ip"),
    ("nc", "usr/bin/nc.openbsd"),
];
/// Small files that all images have.
const FILES: [(&str, &str); 5] = [
    (
        "etc/passwd",
        "root:x:0:0::/:/bin/sh\nuser-defined-in-image:x:1000:1000::/:/bin/sh\nnobody:x:65534:65534::/:/bin/sh\n",
    ),
    (
        "etc/group",
        "root:x:0:\nuser-defined-in-image:x:1000:\ngroup-defined-in-image:x:50000:user-defined-in-image\nnogroup:x:65534:\n",
    ),
    ("etc/nsswitch.conf", "hosts: files dns\n"),
    (
        "etc/nginx/nginx.conf",
        "daemon off; pid /tmp/nginx.pid; events {} http { access_log off; server { root /usr/share/nginx/html; } }\n",
    ),
    ("usr/share/nginx/html/index.html", "nginx\n"),
];

/// Writes an archive into `to` for each of the images `names` that can be made here. `agnhost` is that program of
/// Kubernetes. Returns the archives.
///
/// # Errors
/// Debian's packages cannot be had, or a file cannot be written.
pub fn write_images(lab: &Lab, agnhost: &Path, names: &[String], to: &Path) -> Result<Vec<PathBuf>> {
    let tree = lab.prepare([&Kind::default().with(PACKAGES)])?.remove(0);
    let base = base(&tree, to)?;
    let busybox = newer_busybox(lab, to)?;
    let tools = TOOLS.map(|(name, from)| (format!("usr/bin/{name}"), tree.join(from)));
    let tools = Vec::from_iter(tools.iter().map(|(path, from)| (path.as_str(), from.clone())));
    let mut archives = Vec::new();
    for name in names {
        let last = name.rsplit('/').next().unwrap_or_default();
        let image = match last.split_once(':').map(|(name, _)| name) {
            Some("busybox") => base.clone().file("usr/local/bin/sh", &busybox).runs(&[], &["sh"]),
            Some("glibc-dns-testing") => with_libraries(&tree, base.clone(), &tools)?.runs(&[], &["sh"]),
            Some("nginx") => {
                let image = base.clone().folder("var/lib/nginx", 0o1777).folder("var/log/nginx", 0o1777);
                with_libraries(&tree, image, &[("usr/bin/nginx", tree.join("usr/sbin/nginx"))])?
                    .runs(&[], &["nginx"])
            }
            Some("agnhost") => {
                let image = base.clone().file("agnhost", agnhost).link("agnhost-2", "agnhost");
                let image = image.file("localhost.crt", to.join("crt")).file("localhost.key", to.join("key"));
                with_libraries(&tree, image.folder("uploads", 0o755), &tools)?.runs(&["/agnhost"], &["pause"])
            }
            _ => continue,
        };
        let archive = to.join(format!("{}.tar", archives.len()));
        image.write(name, &archive)?;
        archives.push(archive);
    }
    Ok(archives)
}

/// Unpacks the busybox of Debian 14 below `scratch`. The shells of Debian's older ones drop variables such as `data-1`,
/// which specs expect to see when they run `sh`. It cannot be `/bin/sh` as well: a spec compares that shell's error message,
/// to which busybox 1.38 adds a line number.
fn newer_busybox(lab: &Lab, scratch: &Path) -> Result<PathBuf> {
    let to = scratch.join("busybox");
    fs::create_dir_all(&to)?;
    Debian::open(super::dir(lab.place()).join("apt-forky"), "forky")?.unpack(&["busybox-static"], &to)?;
    Ok(to.join("usr/bin/busybox"))
}

/// busybox under all its names, and [`FILES`]. Their sources, and a certificate for `agnhost`, are written to `scratch`.
fn base(tree: &Path, scratch: &Path) -> Result<Image> {
    let busybox = tree.join("usr/bin/busybox");
    let mut command = system::program("chroot");
    command.arg(tree).args(["busybox", "--list"]);
    let applets = system::run(command, b"", system::TOOL)?.ok()?.stdout;
    let mut image = Image::new(&[]).folder("tmp", 0o1777).folder("root", 0o700).link("bin", "usr/bin");
    for name in String::from_utf8_lossy(&applets).lines() {
        image = image.link(format!("usr/bin/{name}"), "busybox");
    }
    for (index, (path, text)) in FILES.iter().enumerate() {
        let source = scratch.join(format!("file-{index}"));
        fs::write(&source, text)?;
        image = image.file(path, source);
    }
    let pair =
        rcgen::generate_simple_self_signed(["localhost".to_owned()]).context("cannot make a certificate")?;
    fs::write(scratch.join("crt"), pair.cert.pem())?;
    fs::write(scratch.join("key"), pair.signing_key.serialize_pem())?;
    with_libraries(tree, image, &[("usr/bin/busybox", busybox)])
}
