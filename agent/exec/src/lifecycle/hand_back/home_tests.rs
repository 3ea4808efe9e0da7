#![allow(clippy::unwrap_used)]

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use qb_model::assignment::{Assignment, Citation, Stage};
use qb_model::ids::{Digest, Generation, NodeId, SiteId};

use super::*;
use crate::host::cluster_dir::clusters_below;
use crate::lifecycle::hand_back::{has_begun, settles};

const OLD: &str = "var/lib/qb/exec/clusters/c1";

fn node() -> (tempfile::TempDir, PathBuf) {
    let root = tempfile::tempdir().unwrap();
    let files = [
        (format!("{OLD}/bundle/b/bin/kubeadm"), format!("/{OLD}/ stays in programs")),
        (format!("{OLD}/bundle/b/bin/kubectl"), "ours".to_owned()),
        (format!("{OLD}/config/registries/a:5000/hosts.toml"), format!("ca = '/{OLD}/config/ca.crt'")),
        (format!("{UNITS}/kubelet.service"), format!("ExecStart=/{OLD}/current/bin/kubelet")),
        (
            format!("{UNITS}/qb-containerd.service.d/proxy.conf"),
            format!("EnvironmentFile=/{OLD}/config/proxy"),
        ),
        ("usr/local/bin/kubectl".to_owned(), "theirs".to_owned()),
        (format!("{OLD}/secret-keys/0a"), "invented".to_owned()),
    ];
    for (path, text) in files {
        let path = root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
    }
    let dir = root.path().join(OLD);
    symlink("bundle/b", dir.join("current")).unwrap();
    (root, dir)
}

fn order(stage: Stage) -> Assignment {
    let cites = Citation { digest: Digest([7; 32]), index: 12 };
    Assignment {
        site: SiteId(Digest([9; 32])),
        node: NodeId([1; 32]),
        generation: Generation(4),
        cluster: "c1".parse().unwrap(),
        driver: "kubeadm".parse().unwrap(),
        version: "1.36.2".parse().unwrap(),
        bundle: Digest([8; 32]),
        settings: Default::default(),
        role: qb_model::action::NodeRole::Worker,
        stage,
        members: Vec::new(),
        first: NodeId([1; 32]),
        cites,
        created_by: cites,
    }
}

#[test]
fn the_node_runs_from_the_copy_and_old_paths_lead_there() {
    let (root, dir) = node();
    let (root, read) = (root.path(), |path: &Path| fs::read_to_string(path).unwrap());
    copy(root, &dir).unwrap();
    fs::write(dir.join("config/proxy"), "written after the first copy").unwrap();
    prepare_switch(root, &dir).unwrap();
    prepare_switch(root, &dir).unwrap();
    switch(root, &dir).unwrap();
    let hosts = root.join(HOME).join("config/registries/a:5000/hosts.toml");
    assert_eq!(read(&hosts), "ca = '/var/lib/kubeadm/config/ca.crt'");
    assert_eq!(fs::metadata(hosts).unwrap().mode() & 0o777, 0o600);
    assert_eq!(read(&dir.join("config/proxy")), "written after the first copy");
    assert_eq!(read(&dir.join("current/bin/kubeadm")), format!("/{OLD}/ stays in programs"));
    assert_eq!(
        read(&root.join(UNITS).join("kubelet.service")),
        "ExecStart=/var/lib/kubeadm/current/bin/kubelet"
    );
    assert!(
        read(&root.join(UNITS).join("qb-containerd.service.d/proxy.conf")).contains("=/var/lib/kubeadm/")
    );
    assert!(root.join("usr/local/bin/kubeadm").is_symlink());
    assert!(!dir.join("secret-keys").exists());
    assert_eq!(read(&root.join("usr/local/bin/kubectl")), "theirs");
    assert_eq!(clusters_below(&root.join("var/lib/qb/exec")).unwrap(), []);
}

#[test]
fn a_folder_of_somebody_else_is_not_used() {
    let (root, dir) = node();
    fs::create_dir_all(root.path().join(HOME).join("theirs")).unwrap();
    assert!(copy(root.path(), &dir).unwrap_err().text.contains("is not qb's"));
    assert!(!has_begun(root.path()));
}

#[test]
fn no_later_order_changes_the_node() {
    let (root, dir) = node();
    let (root, own) = (root.path(), Dir::open(dir.parent().unwrap().parent().unwrap()).unwrap());
    let judged = || {
        [Stage::HandBack, Stage::Leave, Stage::Prepare, Stage::Upgrade, Stage::Restore]
            .map(|stage| settles(root, &own, &order(stage)).ok())
    };
    assert_eq!(judged(), [Some(false); 5]);
    prepare_switch(root, &dir).unwrap();
    assert_eq!(judged(), [Some(false), Some(true), None, None, None]);
    switch(root, &dir).unwrap();
    assert_eq!(judged(), [Some(true), Some(true), None, None, None]);
    fs::remove_dir_all(root.join(HOME)).unwrap();
    assert_eq!(settles(root, &own, &order(Stage::Prepare)).ok(), Some(false));
    assert!(!dir.is_symlink());
}
