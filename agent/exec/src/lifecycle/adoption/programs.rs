//! The programs of an adopted node. An upgrade replaces kubelet, kubeadm and kubectl where they are installed, so the node
//! never runs from qb's directory, and its unit stays as it is.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::Duration;

use futures::future::BoxFuture;
use qb_drivers::RelPath;
use qb_drivers::host_step::HostUnit;
use qb_model::ids::Version;

use super::{Record, survey};
use crate::config::options::stored::{read, write};
use crate::etcd::backup::on_host::digest;
use crate::host::Host;
use crate::host::files::rel_path;
use crate::host::programs::{Call, Output, Program, Programs, SYSTEM_DIRS, SystemProgram};
use crate::kubernetes::containers::SOCKET;
use crate::kubernetes::{api, kubelet};
use crate::service::progress::StepError;

/// How long the API may be away before an upgrade begins.
const API_LIMIT: Duration = Duration::from_secs(180);
/// Copies of the programs from before the last upgrade, in the cluster's directory. Each has its number in the record.
const BEFORE: &str = "programs-before";
/// The version of the kubelet among them, which can differ from that of the control plane.
const VERSION: &str = "programs-before/version";

/// Starts programs, and leads `ctr` to the machine's own containerd.
pub(crate) struct OnOwnRuntime<P> {
    pub(crate) programs: P,
    pub(crate) socket: String,
}

impl<P: Programs> Programs for OnOwnRuntime<P> {
    fn run(&self, mut call: Call) -> BoxFuture<'_, Result<Output, StepError>> {
        if call.program == Program::Tree("ctr") {
            call.args
                .iter_mut()
                .filter(|word| *word == SOCKET)
                .for_each(|word| word.clone_from(&self.socket));
            // A newer `ctr` imports images by a service that containerd 1.6 lacks.
            if SYSTEM_DIRS.iter().any(|folder| Path::new("/").join(folder).join("ctr").is_file()) {
                call.program = Program::System(SystemProgram::Ctr);
            }
        }
        self.programs.run(call)
    }
}

/// Makes `to` a copy of `from`, unless it is one: atomically, and with the mode and the SELinux label that `to` had.
pub(super) fn install(from: &Path, to: &Path) -> io::Result<()> {
    let sum = |path: &Path| fs::File::open(path).and_then(digest);
    let old = fs::metadata(to).ok();
    if old.is_some() && sum(to)? == sum(from)? {
        return Ok(());
    }
    let (folder, new) = (to.parent().ok_or(io::ErrorKind::InvalidInput)?, to.with_extension("qb-new"));
    let copy = || {
        fs::copy(from, &new)?;
        if let Some(old) = &old {
            fs::set_permissions(&new, old.permissions())?;
            crate::lifecycle::hand_back::home::copy_label(to, &new)?;
        }
        fs::File::open(&new)?.sync_all()?;
        fs::rename(&new, to)
    };
    // A full disk must not keep half a copy. The first error is the one to report.
    copy().inspect_err(|_| drop(fs::remove_file(&new)))?;
    fs::File::open(folder)?.sync_all()
}

/// Before an upgrade: keeps copies of the programs.
pub(crate) async fn keep(host: &Host, record: &Record) -> Result<(), StepError> {
    let (name, mut timer) = (kubelet::node_name().await?, host.stall_timer(API_LIMIT));
    // The new kubelet of the node before this one restarts its API server, which may be the only one.
    let node = loop {
        match api::node(host, &name).await {
            Err(_) if timer.check().is_ok() => tokio::time::sleep(Duration::from_secs(2)).await,
            answer => break answer?,
        }
    };
    let node =
        node.ok_or_else(|| StepError::new("this machine has no Node in Kubernetes", "restart its kubelet"))?;
    let (at, disk) = (rel_path(BEFORE)?, |e| StepError::disk(BEFORE, &e));
    host.dir.remove_tree(&at).and_then(|()| host.dir.make_dirs(&at)).map_err(disk)?;
    for (number, path) in record.programs.iter().enumerate().filter(|(_, path)| Path::new(path).exists()) {
        // Found now, and not after kubeadm has upgraded the control plane.
        rustix::fs::access(path.as_str(), rustix::fs::Access::WRITE_OK).or_else(|errno| match errno {
            rustix::io::Errno::ROFS => Err(StepError::new(
                format!("{path} is on a read-only file system"),
                "release the cluster, and upgrade it as this system requires",
            )),
            _ => Ok(()),
        })?;
        let copy = host.dir.path().join(BEFORE).join(number.to_string());
        install(Path::new(path), &copy).map_err(|e| StepError::disk(path, &e))?;
    }
    write(&host.dir, VERSION, node.kubelet_version())
}

/// Installs the programs of a tree, and restarts the kubelet unless it runs the new one.
pub(super) async fn replace(host: &Host, record: &Record, tree: &RelPath) -> Result<(), StepError> {
    for path in record.programs.iter().map(Path::new).filter(|path| path.exists()) {
        let new = host.dir.path().join(tree.as_str()).join("bin").join(path.file_name().unwrap_or_default());
        install(&new, path).map_err(|e| StepError::disk(path.display(), &e))?;
    }
    let file = |path: &Path| fs::metadata(path).ok().map(|file| (file.dev(), file.ino()));
    let running = survey::kubelet_process(host).await?.and_then(|(link, _)| file(&link));
    if running.is_some() && running == record.programs.first().and_then(|path| file(Path::new(path))) {
        return Ok(());
    }
    host.units.restart(HostUnit::Kubelet.name()).await
}

/// Puts back what [`keep`] has kept, and restarts the kubelet. Returns its version.
pub(crate) async fn restore(host: &Host, record: &Record) -> Result<Version, StepError> {
    for (number, path) in record.programs.iter().enumerate() {
        let copy = host.dir.path().join(BEFORE).join(number.to_string());
        if copy.exists() {
            install(&copy, Path::new(path)).map_err(|e| StepError::disk(path, &e))?;
        }
    }
    host.units.restart(HostUnit::Kubelet.name()).await?;
    let version = read(&host.dir, VERSION)?.and_then(|text| text.parse().ok());
    version.ok_or_else(|| StepError::damaged(VERSION))
}
