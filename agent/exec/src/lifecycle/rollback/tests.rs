#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;

use super::*;
use crate::host::dir::Dir;
use crate::host::programs::{Output, Programs};
use crate::host::status::StatusFile;
use crate::host::units::{HostUnits, UnitStatus};

const MANIFEST: &str = "etc/kubernetes/manifests/kube-apiserver.yaml";
const CONFIG: &str = "var/lib/kubelet/config.yaml";
const UNIT: &str = "etc/systemd/system/kubelet.service";

/// A tree's kubelet says what the tree is of, and a node is what its kubelet says, unless it is unhealthy.
struct Tools {
    dir: PathBuf,
    healthy: bool,
}

impl Programs for Tools {
    fn run(&self, call: Call) -> BoxFuture<'_, Result<Output, StepError>> {
        let version = fs::read_to_string(self.dir.join("current/version")).unwrap();
        let out = match call.name() {
            "kubelet" => format!("Kubernetes v{version}\n"),
            "kubectl" => {
                let status = if self.healthy { "True" } else { "False" };
                format!(
                    r#"{{"status":{{"conditions":[{{"type":"Ready","status":"{status}"}}],"nodeInfo":{{"kubeletVersion":"v{version}"}}}}}}"#
                )
            }
            other => panic!("{other}"),
        };
        Box::pin(async move { Ok(Output { status: Some(0), stdout: out.into_bytes(), ..Output::default() }) })
    }
}

/// Units that are as they should be; what is started is noted. While the flag is set, a start fails.
#[derive(Clone, Default)]
struct Started(Arc<Mutex<Vec<String>>>, Arc<Mutex<bool>>);

impl HostUnits for Started {
    fn status<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<UnitStatus, StepError>> {
        let seen = UnitStatus {
            active: "active".into(),
            file: format!("/etc/systemd/system/{name}"),
            enabled: "enabled".into(),
            ..UnitStatus::default()
        };
        Box::pin(async move { Ok(seen) })
    }
    fn reload(&self) -> BoxFuture<'_, Result<(), StepError>> {
        Box::pin(async { Ok(()) })
    }
    fn enable<'a>(&'a self, _: &'a str, _: bool) -> BoxFuture<'a, Result<(), StepError>> {
        Box::pin(async { Ok(()) })
    }
    fn restart<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), StepError>> {
        self.0.lock().unwrap().push(name.to_owned());
        let fails = *self.1.lock().unwrap();
        Box::pin(async move { if fails { Err(StepError::new("it hangs", "wait")) } else { Ok(()) } })
    }
    fn read_again<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), StepError>> {
        Box::pin(async { Ok(()) })
    }
    fn stop<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), StepError>> {
        Box::pin(async { Ok(()) })
    }
}

struct Node {
    temp: tempfile::TempDir,
    host: Host,
    started: Started,
}

fn tree(version: &str) -> RelPath {
    format!("bundle/{version}").parse().unwrap()
}

/// A worker or control plane node at 1.20.2 that has 1.20.3 unpacked.
fn node(healthy: bool) -> Node {
    let temp = tempfile::tempdir().unwrap();
    let base = fs::canonicalize(temp.path()).unwrap();
    fs::create_dir_all(base.join("root")).unwrap();
    let dir = Dir::create(&base.join("cluster")).unwrap();
    for version in ["1.20.2", "1.20.3"] {
        let tree = base.join("cluster/bundle").join(version);
        fs::create_dir_all(tree.join("cni")).unwrap();
        fs::write(tree.join("version"), version).unwrap();
        fs::write(tree.join("cni/bridge"), version).unwrap();
        fs::write(tree.join("cni/portmap"), version).unwrap();
    }
    let started = Started::default();
    let host = Host {
        cluster: "c1".parse().unwrap(),
        root: Dir::open(&base.join("root")).unwrap(),
        programs: Box::new(Tools { dir: base.join("cluster"), healthy }),
        units: Box::new(started.clone()),
        status: StatusFile::default(),
        dir,
    };
    let node = Node { temp, host, started };
    files::select(&node.host, &tree("1.20.2")).unwrap();
    plugins::install(&node.host).unwrap();
    node.write("root", MANIFEST, "image: x:v1.20.2");
    node.write("root", CONFIG, "old");
    node.write("cluster", "config/containerd.toml", "old");
    node.ours(UNIT, "old");
    node
}

impl Node {
    fn at(&self, below: &str, path: &str) -> PathBuf {
        self.temp.path().join(below).join(path)
    }

    fn write(&self, below: &str, path: &str, text: &str) {
        let at = self.at(below, path);
        fs::create_dir_all(at.parent().unwrap()).unwrap();
        fs::write(at, text).unwrap();
    }

    fn ours(&self, path: &str, text: &str) {
        let mut ours = OwnedFiles::open(&self.host.dir, &self.host.root).unwrap();
        ours.write(&path.parse().unwrap(), text.as_bytes(), 0o644).unwrap();
    }

    /// What an upgrade to 1.20.3 changes.
    fn upgrade(&self) {
        self.write("root", MANIFEST, "image: x:v1.20.3");
        self.write("root", CONFIG, "new");
        self.write("root", "var/lib/kubelet/instance-config.yaml", "new");
        self.write("cluster", "config/containerd.toml", "new");
        self.write("cluster", UPGRADED, "v1.20.3");
        self.ours(UNIT, "new");
        files::select(&self.host, &tree("1.20.3")).unwrap();
        plugins::install(&self.host).unwrap();
    }

    /// Everything that an upgrade changes, as text.
    fn state(&self) -> Vec<String> {
        let read = |below: &str, path: &str| {
            fs::read_to_string(self.at(below, path)).unwrap_or_else(|_| "absent".into())
        };
        vec![
            read("root", MANIFEST),
            read("root", CONFIG),
            read("root", "var/lib/kubelet/instance-config.yaml"),
            read("root", UNIT),
            read("root", "opt/cni/bin/bridge"),
            read("cluster", "config/containerd.toml"),
            read("cluster", UPGRADED),
            read("cluster", "current/version"),
        ]
    }

    async fn back(&self, version: &str) -> Result<(), StepError> {
        roll_back(&self.host, &tree(version), &"lyon-1".parse().unwrap(), None, 0).await
    }
}

#[tokio::test]
async fn a_node_goes_back_to_all_that_was_before() {
    let node = node(true);
    let before = node.state();
    assert!(!is_stored(&node.host, &tree("1.20.3")).unwrap());
    store(&node.host, &tree("1.20.3")).unwrap();
    assert!(is_stored(&node.host, &tree("1.20.3")).unwrap());
    node.upgrade();
    assert!(node.state().iter().zip(&before).all(|(now, was)| now != was));
    node.back("1.20.3").await.unwrap();
    assert_eq!(node.state(), before);
    assert!(is_rolled_back(&node.host, &tree("1.20.3")).unwrap());
    let started = node.started.0.lock().unwrap().clone();
    assert_eq!(started, ["qb-containerd.service", "kubelet.service"]);
}

#[tokio::test]
async fn a_rollback_writes_no_file_that_the_upgrade_did_not_change() {
    use std::os::unix::fs::MetadataExt as _;

    let node = node(true);
    store(&node.host, &tree("1.20.3")).unwrap();
    // The open files keep their inodes from being used again.
    let open = [UNIT, MANIFEST].map(|path| (path, fs::File::open(node.at("root", path)).unwrap()));
    node.back("1.20.3").await.unwrap();
    for (path, before) in open {
        let after = fs::metadata(node.at("root", path)).unwrap();
        assert_eq!(after.ino(), before.metadata().unwrap().ino(), "{path}");
    }
}

#[tokio::test]
async fn a_rollback_restarts_the_runtime_only_if_the_upgrade_tried_to() {
    for (has_tried, expected) in
        [(false, &["kubelet.service"][..]), (true, &["qb-containerd.service", "kubelet.service"][..])]
    {
        let node = node(true);
        services::start(&node.host, HostUnit::Containerd).await.unwrap();
        store(&node.host, &tree("1.20.3")).unwrap();
        node.upgrade();
        if has_tried {
            *node.started.1.lock().unwrap() = true;
            services::start(&node.host, HostUnit::Containerd).await.unwrap_err();
            *node.started.1.lock().unwrap() = false;
        }
        node.started.0.lock().unwrap().clear();
        node.back("1.20.3").await.unwrap();
        assert_eq!(*node.started.0.lock().unwrap(), expected);
    }
}

#[tokio::test]
async fn half_of_an_upgrade_and_half_of_the_way_back_go_back_too() {
    let node = node(true);
    let before = node.state();
    store(&node.host, &tree("1.20.3")).unwrap();
    // kubeadm failed at its first file; nothing was selected.
    node.write("root", MANIFEST, "");
    node.back("1.20.3").await.unwrap();
    assert_eq!(node.state(), before);
    // A helper that was killed on the way back begins it again.
    store(&node.host, &tree("1.20.3")).unwrap();
    node.upgrade();
    let half = stored(&node.host, &tree("1.20.3")).unwrap().unwrap();
    restore_file(&node.host, &half.files[1]).unwrap();
    node.back("1.20.3").await.unwrap();
    assert_eq!(node.state(), before);
}

#[tokio::test]
async fn what_was_kept_for_another_upgrade_is_left_alone() {
    let node = node(true);
    store(&node.host, &tree("1.20.3")).unwrap();
    node.upgrade();
    let done = node.state();
    // The next order fails before it keeps anything.
    node.back("1.20.4").await.unwrap();
    assert_eq!(node.state(), done);
    assert!(node.started.0.lock().unwrap().is_empty());
}

#[tokio::test]
async fn a_node_that_is_not_well_is_not_back() {
    let node = node(false);
    store(&node.host, &tree("1.20.3")).unwrap();
    node.upgrade();
    let error = node.back("1.20.3").await.unwrap_err();
    assert!(error.text.contains("not ready"), "{}", error.text);
    assert!(is_stored(&node.host, &tree("1.20.3")).unwrap(), "it is gone back to again");
}

#[tokio::test]
async fn a_plugin_of_calico_outlives_upgrade_and_rollback() {
    let node = node(true);
    node.write("root", "var/lib/calico/nodename", "lyon-1");
    node.write("root", "opt/cni/bin/portmap", "Calico's");
    let before = node.state();
    store(&node.host, &tree("1.20.3")).unwrap();
    node.upgrade();
    assert!(plugins::are_installed(&node.host).unwrap());
    node.back("1.20.3").await.unwrap();
    assert_eq!(node.state(), before);
    assert_eq!(fs::read_to_string(node.at("root", "opt/cni/bin/portmap")).unwrap(), "Calico's");
}

#[test]
fn every_file_in_the_way_is_named_before_the_upgrade_begins() {
    let steps = include_str!("../../../../drivers/tests/golden/kubeadm-1.36.3-first-upgrade.txt");
    let written = steps.lines().filter_map(|line| line.strip_prefix("       /")?.split_once(" 0"));
    let mut all = Vec::from_iter(written.map(|(path, _)| path.to_owned()));
    assert!(all.iter().any(|path| path == UNIT));
    let services = qb_drivers::kubeadm::own_services::OwnService::ALL;
    all.extend(services.map(|service| format!("etc/systemd/system/{}", service.unit().name())));
    all.push("opt/cni/bin/portmap".to_owned());
    let node = node(true);
    all.iter().for_each(|path| node.write("root", path, "theirs"));
    let error = store(&node.host, &tree("1.20.3")).unwrap_err();
    assert!(all.iter().all(|path| error.text.contains(path)), "{error:?}");
    assert!(is_rolled_back(&node.host, &tree("1.20.3")).unwrap());
}

#[tokio::test]
async fn files_that_others_change_meanwhile_do_not_stop_a_rollback() {
    let (node, changed) = (node(true), [UNIT, "opt/cni/bin/bridge"]);
    store(&node.host, &tree("1.20.3")).unwrap();
    node.upgrade();
    changed.iter().for_each(|path| node.write("root", path, "theirs"));
    node.back("1.20.3").await.unwrap();
    let read = |path| fs::read_to_string(node.at("root", path)).unwrap();
    assert_eq!(changed.map(read), ["theirs"; 2]);
    assert_eq!(read("opt/cni/bin/portmap"), "1.20.2");
}

#[tokio::test]
async fn markers_belong_to_one_upgrade() {
    let node = node(true);
    node.write("cluster", UPGRADED, "v1.20.2");
    store(&node.host, &tree("1.20.3")).unwrap();
    assert!(!node.at("cluster", UPGRADED).exists());
    node.write("cluster", AWAIT_KUBELET, "1");
    node.back("1.20.3").await.unwrap();
    assert!(node.at("cluster", UPGRADED).exists() && !node.at("cluster", AWAIT_KUBELET).exists());
}

#[test]
fn the_kubelet_keeps_its_options_even_if_it_got_them_while_it_joined() {
    use crate::kubernetes::manual_edits::{keep_kubelet, record_kubelet};

    let (node, of_kubeadm) = (node(true), "kind: KubeletConfiguration\n");
    let options = qb_drivers::options::Published::default()
        .next(&[("kubelet.maxPods".into(), "150".into())].into(), true);
    let with_options = options.kubelet(of_kubeadm).unwrap().unwrap();
    node.write("root", CONFIG, &with_options);
    node.write("cluster", "options.json", &serde_json::to_string(&options).unwrap());
    record_kubelet(&node.host).unwrap();
    node.write("root", CONFIG, &format!("{}\npodPidsLimit: 7\n", with_options.trim_end()));

    store(&node.host, &tree("1.20.3")).unwrap();
    node.write("root", CONFIG, of_kubeadm);
    keep_kubelet(&node.host, &tree("1.20.3")).unwrap();
    let kept = fs::read_to_string(node.at("root", CONFIG)).unwrap();
    assert!(kept.contains("maxPods: 150") && kept.contains("podPidsLimit: 7"), "{kept}");
}
