//! The cleanup of a host on which a cluster's directories are symbolic links.

use super::*;
use crate::host::links::tests::link;

#[test]
fn links_are_deleted_and_not_followed() {
    let place = place();
    let before = place.record();
    place.write("home/precious", "theirs");
    fs::create_dir_all(place.root.join("var/lib")).unwrap();
    std::os::unix::fs::symlink(place.root.join("home"), place.root.join("var/lib/kubelet")).unwrap();
    place.write("var/lib/etcd/x", "x");
    std::os::unix::fs::symlink(place.root.join("home"), place.root.join("var/lib/etcd/link")).unwrap();
    trees::remove_all(&place.host, &before).unwrap();
    assert!(place.has("home/precious") && !place.has("var/lib/kubelet") && !place.has("var/lib/etcd"));
}

#[tokio::test]
async fn links_to_another_disk_stay_with_their_targets_and_what_was_there() {
    let moved = ["var/lib/qb", "var/lib/kubelet", "var/lib/etcd", "var/log/pods", "etc/kubernetes", "opt"];
    let target = |at: &str| format!("data/{}", at.rsplit('/').next().unwrap());
    let place = place();
    for at in moved {
        link(&place.root, at, &target(at));
    }
    place.write("data/etcd/older", "theirs");
    let before = place.record();
    place.soil();
    place.write("var/lib/etcd/member/snap", "x");

    let (volume, other) = (place.root.join("data/kubelet/pods/1/volumes/a"), place.root.join("data/new"));
    let mount = |point: &PathBuf| record::mounts::Mount { point: point.clone(), kind: "tmpfs".into() };
    assert_eq!(trees::mounts(vec![mount(&volume), mount(&other)], &place.root, &before), [volume]);

    let before = record::with_links(&place.root, before).unwrap();
    place.clean(&before).await;
    let found = compare(&before, &place.record());
    assert_eq!((line(&found.left), line(&found.foreign)), (String::new(), String::new()));
    for at in moved {
        let left = entries(&place.root.join(target(at))).unwrap();
        assert!(place.root.join(at).is_symlink() && place.root.join(at).is_dir(), "{at}");
        assert_eq!(left.len(), usize::from(at == "var/lib/etcd"), "{left:?}");
    }
}

#[test]
fn only_a_link_that_root_controls_and_that_leads_to_the_clusters_files_is_emptied() {
    use std::os::unix::fs::PermissionsExt as _;
    let place = place();
    link(&place.root, "var/log/pods", "open/pods");
    link(&place.root, "etc/kubernetes", "shared");
    let before = place.record();
    fs::set_permissions(place.root.join("open"), fs::Permissions::from_mode(0o777)).unwrap();
    // While the host is a node.
    link(&place.root, "var/lib/kubelet", "data/kubelet");
    link(&place.root, "var/lib/etcd", "srv");
    let files = [
        "open/pods/a",
        "shared/new",
        "srv/precious",
        "data/kubelet/lost+found/a",
        "data/kubelet/config.yaml",
    ];
    for file in files {
        place.write(file, "x");
    }
    let before = record::with_links(&place.root, before).unwrap();
    trees::remove_all(&place.host, &before).unwrap();
    assert_eq!(files.map(|file| place.has(file)), [true, true, true, true, false]);
    assert!(place.has("var/lib/kubelet") && place.has("var/lib/etcd") && place.has("var/log/pods"));
    assert_eq!(line(&compare(&before, &place.record()).left), "");
}

#[test]
fn files_of_others_behind_a_link_are_not_taken_for_those_of_a_pod_network() {
    // The link, its target, a file that comes while the host is a node, whether the link comes then too, and whether it stays.
    for (at, target, file, is_later, stays) in [
        ("opt/cni/bin", "usr/local/bin", "opt/cni/bin/tool", true, true),
        ("opt/cni/bin", "usr/local/bin", "opt/cni/bin/tool", false, true),
        ("etc/cni", "usr/share/cni", "etc/cni/net.d/podman.conf", true, true),
        ("opt/cni/bin", "data/cni/bin", "opt/cni/bin/calico", false, false),
    ] {
        let place = place();
        fs::create_dir_all(place.root.join(at)).unwrap();
        let early = place.record();
        fs::remove_dir_all(place.root.join(at)).unwrap();
        link(&place.root, at, target);
        let before = if is_later { early } else { place.record() };
        place.write(file, "x");
        let before = record::with_links(&place.root, before).unwrap();
        trees::remove_all(&place.host, &before).unwrap();
        trees::remove_plugins(&place.host, &before).unwrap();
        assert_eq!((place.has(file), place.root.join(at).is_symlink()), (stays, true), "{target} {is_later}");
    }
}
