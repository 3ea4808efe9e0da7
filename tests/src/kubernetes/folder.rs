//! The folder that a bundle of Kubernetes is made from: `qb bundle build --driver kubeadm --from`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};

use super::debian::{Debian, fresh};
use super::images::{self, Parts};
use super::{Version, dir, forge, provided};
use crate::lab::{Kind, Lab, system};

/// Debian's packages for a version, by release: containerd 1.6, 1.7 and 2, each beside a Kubernetes of its time.
/// containerd 1.4 starts no privileged container on a machine that lacks a capability.
fn sources(version: Version) -> Vec<(&'static str, &'static str)> {
    let (runtime, etcd) = match version.minor {
        ..=21 => ("bookworm", None),
        22..=25 => ("bookworm", Some("trixie")),
        26..=33 => ("trixie", Some("trixie")),
        _ => ("forky", Some("forky")),
    };
    let mut all = vec![
        (runtime, "containerd"),
        ("bookworm", "busybox"),
        ("bookworm", "containernetworking-plugins"),
        ("bookworm", "runc"),
    ];
    all.extend(etcd.into_iter().flat_map(|release| [(release, "etcd-client"), (release, "etcd-server")]));
    all
}

/// What of them goes where.
const BIN: [&str; 5] = [
    "usr/bin/containerd",
    "usr/bin/containerd-shim-runc-v2",
    "usr/bin/ctr",
    "usr/sbin/runc",
    "usr/bin/etcdctl",
];
/// etcd has it since 3.5.
const ETCDUTL: &str = "usr/bin/etcdutl";
const BUILT: [&str; 3] = ["kubeadm", "kubelet", "kubectl"];
const PLUGINS: &str = "usr/lib/cni";
const CNI: [&str; 4] = ["bridge", "host-local", "loopback", "portmap"];

/// Rises with every change of what a folder holds, so that none of an earlier recipe is used.
const RECIPE: u32 = 5;
/// The first minor version whose kubeadm names etcd 3.6.
const FIRST_WITH_ETCD_3_6: u32 = 34;

const CRICTL: &str = include_str!("../../lab/crictl.sh");

/// The folder of a version, made if it is not there: from nothing that takes a minute.
///
/// # Errors
/// Something cannot be downloaded, built or written; says what.
pub fn ensure_folder(lab: &Lab, version: Version) -> Result<PathBuf> {
    let place = lab.place();
    let dir = dir(place);
    fs::create_dir_all(&dir).with_context(|| format!("cannot make {}", dir.display()))?;
    let _alone = system::lock(&dir.join("lock"))?;
    let [etcd_3_5, etcd_3_6] =
        [5, 6].map(|minor| provided::etcd(minor).filter(|_| version.minor >= FIRST_WITH_ETCD_3_6));
    // A provided release of Kubernetes runs with the provided runtime, and the others with Debian's of their time.
    let runtime = ["containerd", "runc"]
        .map(|name| provided::kubernetes(version).and_then(|_| provided::newest(name, "")));
    let builds = etcd_3_5.iter().chain(&etcd_3_6).chain(runtime.iter().flatten());
    let builds: String = builds.map(|build| format!("-{}", build.version)).collect();
    let to = dir.join(format!("{version}-{RECIPE}{builds}"));
    if to.is_dir() {
        return Ok(to);
    }
    let tree = lab.prepare([&Kind::for_images()])?.remove(0);
    let packages = packages(&dir, version)?;
    let programs = forge::ensure_programs(&dir, version)?;
    let new = fresh(&to)?;
    for path in BIN.into_iter().chain(packages.join(ETCDUTL).exists().then_some(ETCDUTL)) {
        copy(&packages.join(path), &new.join("bin"))?;
    }
    if let Some(etcd) = &etcd_3_6 {
        for name in ["etcdctl", "etcdutl"] {
            fs::remove_file(new.join("bin").join(name))?;
            copy(&etcd.folder.join(name), &new.join("bin"))?;
        }
    }
    for build in runtime.iter().flatten() {
        for file in fs::read_dir(&build.folder)? {
            let file = file?;
            fs::remove_file(new.join("bin").join(file.file_name()))
                .with_context(|| format!("{} is not a program of the runtime", file.path().display()))?;
            copy(&file.path(), &new.join("bin"))?;
        }
    }
    for name in BUILT {
        copy(&programs.join(name), &new.join("bin"))?;
    }
    for name in CNI {
        copy(&packages.join(PLUGINS).join(name), &new.join("cni"))?;
    }
    fs::write(new.join("bin/crictl"), CRICTL)?;
    fs::set_permissions(new.join("bin/crictl"), fs::Permissions::from_mode(0o755))?;
    let names = forge::image_names(&programs, version)?;
    let coredns = forge::ensure_dns(&dir)?.join("coredns");
    let parts = Parts {
        tree: &tree,
        packages: &packages,
        programs: &programs,
        coredns: &coredns,
        names: &names,
        etcd_3_5,
        etcd_3_6,
    };
    images::write(&parts, &new.join("images"))?;
    fs::create_dir_all(new.join("manifests"))?;
    fs::write(new.join("manifests/10-about.yaml"), about(version))?;
    fs::rename(&new, &to).with_context(|| format!("cannot make {}", to.display()))?;
    Ok(to)
}

/// Writes the archive of an image with this name: busybox, and the program that it runs. Without one it does nothing.
///
/// # Errors
/// A part cannot be had, or the archive not be written.
pub(super) fn write_image(
    lab: &Lab,
    version: Version,
    (name, program): (&str, Option<&Path>),
    to: &Path,
) -> Result<()> {
    let (tree, packages) =
        (lab.prepare([&Kind::for_images()])?.remove(0), packages(&dir(lab.place()), version)?);
    images::of_addon(&tree, &packages.join("bin/busybox"), program)?.write(name, to)
}

/// The folder with Debian's packages over each other.
fn packages(dir: &Path, version: Version) -> Result<PathBuf> {
    let mut sources = sources(version);
    let to = dir.join(format!("packages-{}-{}", sources[0].0, sources[sources.len() - 1].0));
    if !to.is_dir() {
        let new = fresh(&to)?;
        sources.sort_unstable();
        for of_release in sources.chunk_by(|one, other| one.0 == other.0) {
            let (release, packages) =
                (of_release[0].0, Vec::from_iter(of_release.iter().map(|source| source.1)));
            Debian::open(dir.join(format!("apt-{release}")), release)?.unpack(&packages, &new)?;
        }
        for program in
            ["etcd", "etcdctl"].into_iter().filter(|program| !new.join("usr/bin").join(program).exists())
        {
            copy(&forge::ensure_old_etcd(dir)?.join(program), &new.join("usr/bin"))?;
        }
        fs::rename(&new, &to).with_context(|| format!("cannot make {}", to.display()))?;
    }
    Ok(to)
}

/// A manifest that tests find again in the cluster.
fn about(version: Version) -> String {
    format!(
        "apiVersion: v1\nkind: ConfigMap\nmetadata:\n  name: qb-about\n  namespace: kube-system\ndata:\n  version: {version}\n"
    )
}

/// A link where that goes: programs are large, and nobody changes them in place.
fn copy(from: &Path, into: &Path) -> Result<()> {
    fs::create_dir_all(into)?;
    let to = into.join(from.file_name().unwrap_or_default());
    let from = from.canonicalize().with_context(|| format!("{} is missing", from.display()))?;
    fs::hard_link(&from, &to).or_else(|_| fs::copy(&from, &to).map(drop))?;
    Ok(())
}
