//! Tests of which versions fit together, over the whole catalogue. Each rule names its source.

use std::collections::BTreeSet;

use super::*;
use crate::kubeadm::PROGRAMS;

fn catalogue() -> Catalogue {
    Catalogue::read().unwrap()
}

/// The first numbers of a version: `[1, 7]` of 1.7.34.
fn line(version: &Version) -> (u32, u32) {
    let mut numbers = version.as_str().split('.').map(|n| n.parse().unwrap());
    (numbers.next().unwrap(), numbers.next().unwrap())
}

fn at_least(version: &Version, least: &str) -> bool {
    version.precedence(&least.parse().unwrap()).is_ge()
}

/// The tag of an image.
fn tag<'a>(release: &'a Release, name: &str) -> &'a str {
    let tag = release.images.iter().find_map(|image| image.strip_prefix(name)?.strip_prefix(':'));
    tag.unwrap_or_else(|| panic!("{} has no image {name}", release.version))
}

#[test]
fn no_minor_version_is_left_out() {
    let catalogue = catalogue();
    let minors: Vec<u32> = catalogue.newest().iter().map(|release| release.minor()).collect();
    assert_eq!(minors, Vec::from_iter((20..=minors[0]).rev()));
    for release in catalogue.releases() {
        let day = release.end_of_support.as_bytes();
        assert!(day.len() == 10 && day[4] == b'-' && day[7] == b'-', "{}", release.version);
    }
}

#[test]
fn every_release_has_all_files_of_a_bundle_for_every_machine() {
    let catalogue = catalogue();
    for release in catalogue.releases() {
        let mut wanted: BTreeSet<&str> = PROGRAMS.into();
        wanted.insert("bin/restic");
        // kubeadm up to 1.30 asks the runtime by crictl; snapshots of etcd 3.6 are read by etcdutl.
        wanted.extend((release.minor() <= 30).then_some("bin/crictl"));
        wanted.extend(at_least(&release.parts["etcd"], "3.6.0").then_some("bin/etcdutl"));
        for (_, arch) in ARCHS {
            let files = catalogue.downloads(release, arch).unwrap();
            let places = files.iter().flat_map(|file| file.place.iter().chain(file.take.values()));
            assert_eq!(places.map(RelPath::as_str).collect::<BTreeSet<_>>(), wanted, "{}", release.version);
            assert!(files.iter().all(|file| file.url.starts_with("https://") && !file.url.contains('{')));
        }
    }
}

#[test]
fn digests_are_whole_and_say_where_from() {
    for (kind, versions) in catalogue().digests {
        for (version, pinned) in versions {
            let hex = |c: u8| c.is_ascii_digit() || (b'a'..=b'f').contains(&c);
            assert!(pinned.sha256.len() == 64 && pinned.sha256.bytes().all(hex), "{kind} {version}");
            assert!(!pinned.sources.is_empty(), "{kind} {version}");
        }
    }
}

/// The least containerd of each of its lines that is recommended for a minor version of Kubernetes: the matrix
/// "Kubernetes Support" in containerd's RELEASES.md, for 1.24 to 1.31 as it stood while they were supported. For later
/// minor versions, renew.py reads that matrix itself.
const CONTAINERD: [(u32, &[&str]); 14] = [
    (24, &["1.6.4", "1.7.0"]),
    (25, &["1.6.4", "1.7.0"]),
    (26, &["1.6.15", "1.7.0"]),
    (27, &["1.6.15", "1.7.0"]),
    (28, &["1.6.15", "1.7.0"]),
    (29, &["1.6.27", "1.7.11"]),
    (30, &["1.6.28", "1.7.13"]),
    (31, &["1.6.34", "1.7.20"]),
    (32, &["1.6.36", "1.7.24", "2.0.1", "2.1.0"]),
    (33, &["1.6.36", "1.7.24", "2.0.4", "2.1.0"]),
    (34, &["1.6.39", "1.7.28", "2.0.6", "2.1.3"]),
    (35, &["1.7.28", "2.1.5", "2.2.0"]),
    (36, &["2.2.0", "2.3.0"]),
    (37, &["2.3.0", "2.4.0"]),
];

#[test]
fn containerd_is_one_that_its_makers_recommend() {
    for release in catalogue().releases() {
        let containerd = &release.parts["containerd"];
        let Some((_, lines)) = CONTAINERD.iter().find(|(minor, _)| *minor == release.minor()) else {
            // Older than the matrix: the table of deprecated versions there has every later 1.x for 1.20 and on.
            assert_eq!(release.minor() < 24, line(containerd).0 == 1, "{}", release.version);
            continue;
        };
        let fits =
            |least: &&str| line(&least.parse().unwrap()) == line(containerd) && at_least(containerd, least);
        assert!(lines.iter().any(fits), "{}: containerd {containerd}", release.version);
    }
}

/// The kubelet speaks v1 of the runtime's interface since 1.23, and nothing else since 1.26
/// (kubernetes.io/docs/concepts/containers/cri). containerd has v1 since 1.6, and v1alpha2 until 1.7
/// (its RELEASES.md).
#[test]
fn kubelet_and_containerd_speak_the_same_interface() {
    for release in catalogue().releases() {
        let containerd = line(&release.parts["containerd"]);
        let v1 = release.minor() >= 23 && containerd >= (1, 6);
        let v1alpha2 = release.minor() <= 25 && containerd <= (1, 7);
        assert!(v1 || v1alpha2, "{}: containerd {containerd:?}", release.version);
    }
}

/// containerd is upgraded by one minor version at a time ("Upgrade Path" in its RELEASES.md), 2.0 after 1.7.
#[test]
fn an_upgrade_leaves_out_no_containerd() {
    let catalogue = catalogue();
    let at = |release: &Release| match line(&release.parts["containerd"]) {
        (1, 7) => 0,
        (2, minor) => minor + 1,
        other => panic!("{}: containerd {other:?}", release.version),
    };
    for from in catalogue.releases() {
        for to in catalogue.next(from) {
            assert!((at(from)..=at(from) + 1).contains(&at(to)), "{} to {}", from.version, to.version);
        }
    }
}

/// The runc that a release of containerd is tested with: `script/setup/runc-version` at its tag. Later patch
/// releases of containerd need at least that one.
#[test]
fn runc_is_at_least_the_one_that_containerd_is_tested_with() {
    const RUNC: [(&str, &str); 5] = [
        ("1.7.34", "1.3.6"),
        ("2.0.11", "1.3.6"),
        ("2.1.9", "1.3.6"),
        ("2.2.7", "1.3.6"),
        ("2.3.5", "1.5.1"),
    ];
    for release in catalogue().releases() {
        let (containerd, runc) = (&release.parts["containerd"], &release.parts["runc"]);
        let tested = RUNC.iter().rfind(|(since, _)| at_least(containerd, since));
        assert!(tested.is_some_and(|(_, least)| at_least(runc, least)), "{}: runc {runc}", release.version);
    }
}

/// etcd goes up by one minor version at a time (etcd.io/docs/v3.6/upgrades), and to 3.6 from no version before
/// 3.5.20, or its members do not come up (upgrade_3_6 there). Whoever goes from the newest release of a minor
/// version, which is the way that qb shows, keeps to that.
#[test]
fn etcd_can_be_upgraded_with_kubernetes() {
    let catalogue = catalogue();
    for from in catalogue.newest() {
        for to in catalogue.next(from) {
            let (old, new) = (&from.parts["etcd"], &to.parts["etcd"]);
            // Within a minor version it may be older: kubeadm leaves the newer one in place.
            let (old_line, new_line) = (line(old), line(new));
            assert!(
                (old_line.1..=old_line.1 + 1).contains(&new_line.1),
                "{} to {}",
                from.version,
                to.version
            );
            assert!(new_line != (3, 6) || at_least(old, "3.5.20"), "{} to {}", from.version, to.version);
        }
    }
}

/// All members need 3.5.32 or later before the first goes to 3.6 (etcd.io/docs/v3.6/upgrades/upgrade_3_6).
#[test]
fn releases_with_etcd_3_6_bring_the_3_5_that_precedes_it() {
    for release in catalogue().releases().iter().filter(|release| line(&release.parts["etcd"]) == (3, 6)) {
        let tags =
            release.extra_images.iter().filter_map(|image| image.strip_prefix("etcd:")?.split('-').next());
        let mut versions = tags.map(|tag| tag.parse::<Version>().unwrap());
        assert!(
            versions.any(|etcd| line(&etcd) == (3, 5) && at_least(&etcd, "3.5.32")),
            "{}",
            release.version
        );
    }
}

/// Whole names are compared: kubeadm up to 1.21 looks for `k8s.gcr.io/...`.
#[test]
fn images_have_the_names_that_the_driver_expects() {
    for release in catalogue().releases() {
        let names: Vec<String> = release.images.iter().map(|image| release.name_on_node(image)).collect();
        assert_eq!(images::Required::predicted(&release.version).check(&names, true), Ok(()));
        let registry = if release.minor() <= 21 { "k8s.gcr.io/" } else { "registry.k8s.io/" };
        assert!(names.iter().all(|name| name.starts_with(registry)), "{names:?}");
    }
}

/// Kubernetes signs its images since 1.24, and mirrors often leave signatures out.
#[test]
fn the_default_release_and_unsigned_ones_have_every_image_pinned() {
    let catalogue = catalogue();
    let unsigned = catalogue.releases().iter().filter(|release| release.minor() < 24);
    for release in unsigned.chain(catalogue.default_release()) {
        for image in release.images.iter().chain(&release.extra_images) {
            assert!(catalogue.image(image).is_some(), "{}: {image}", release.version);
        }
    }
}

#[test]
fn the_default_is_the_newest_patch_of_the_newest_minor_version_that_ran() {
    let default = |extents: [&str; 2]| {
        let minor = |(minor, extent): (u32, &str)| {
            let patch = |n| format!("{{ version = '1.{minor}.{n}', images = ['etcd:3.6.8-0'] }}");
            format!(
                "[[minor]]\nend_of_support = ''\nkernel = ''\ncontainerd = '2.0.0'\nrunc = '1.0.0'\ncni = '1.0.0'\n\
                 releases = [{}, {}]\ntested = {{ version = '1.{minor}.1', extent = '{extent}', notes = '' }}\n",
                patch(1),
                patch(2)
            )
        };
        let text: String = [35, 36].into_iter().zip(extents).map(minor).collect();
        Catalogue::parse(&text, "", "").unwrap().default_release().unwrap().version.to_string()
    };
    assert_eq!(default(["cluster", "cluster"]), "1.36.2");
    assert_eq!(default(["cluster", "partial"]), "1.35.2");
    assert_eq!(default(["partial", "partial"]), "1.36.2");
}

#[test]
fn what_was_tested_is_of_its_minor_version() {
    let catalogue = catalogue();
    assert_eq!(catalogue.default_release().unwrap().tested.as_ref().unwrap().extent, Extent::Cluster);
    for release in catalogue.releases() {
        assert!(release.tested.iter().all(|tested| line(&tested.version) == line(&release.version)));
    }
}

/// The versions that kubeadm names: `CoreDNSVersion` and `SupportedEtcdVersion` in
/// cmd/kubeadm/app/constants/constants.go of each release, as `kubeadm config images list` prints them.
#[test]
fn dns_and_store_are_those_of_kubeadm() {
    const KUBEADM: [(u32, &str, &str); 18] = [
        (20, "1.7.0", "3.4.13-0"),
        (21, "v1.8.0", "3.4.13-0"),
        (22, "v1.8.4", "3.5.6-0"),
        (23, "v1.8.6", "3.5.6-0"),
        (24, "v1.8.6", "3.5.6-0"),
        (25, "v1.9.3", "3.5.9-0"),
        (26, "v1.9.3", "3.5.10-0"),
        (27, "v1.10.1", "3.5.12-0"),
        (28, "v1.10.1", "3.5.15-0"),
        (29, "v1.11.1", "3.5.16-0"),
        (30, "v1.11.3", "3.5.15-0"),
        (31, "v1.11.3", "3.5.24-0"),
        (32, "v1.11.3", "3.5.24-0"),
        (33, "v1.12.0", "3.5.24-0"),
        (34, "v1.12.1", "3.6.5-0"),
        (35, "v1.13.1", "3.6.6-0"),
        (36, "v1.14.2", "3.6.8-0"),
        (37, "v1.14.6", "3.7.0-0"),
    ];
    for (release, (minor, dns, etcd)) in catalogue().newest().into_iter().rev().zip(KUBEADM) {
        let coredns = if minor == 20 { "coredns" } else { "coredns/coredns" };
        assert_eq!((release.minor(), tag(release, coredns), tag(release, "etcd")), (minor, dns, etcd));
    }
}

/// kubeadm's check of the kernel: `KernelSpec` of k8s.io/system-validators, 1.8 in Kubernetes up to 1.31, 1.9 in 1.32
/// and 1.33, 1.10 and newer since 1.34.
#[test]
fn the_kernel_is_the_one_that_kubeadm_wants() {
    for release in catalogue().releases() {
        let kernel = match release.minor() {
            ..=31 => "3.10",
            32..=33 => "4.19",
            _ => "5.4",
        };
        assert_eq!(release.kernel, kernel, "{}", release.version);
    }
}

/// "It's recommended to use the same cri-tools and Kubernetes minor version": README of kubernetes-sigs/cri-tools.
#[test]
fn crictl_is_of_the_same_minor_version() {
    for release in catalogue().releases() {
        let crictl = release.part("crictl").map(line);
        assert_eq!(crictl, (release.minor() <= 30).then_some((1, release.minor())), "{}", release.version);
    }
}

#[test]
fn clusters_go_up_by_one_minor_version() {
    let catalogue = catalogue();
    for from in catalogue.releases() {
        let next = catalogue.next(from);
        let minors: Vec<u32> = next.iter().map(|to| to.minor()).collect();
        let (newest, last) = (catalogue.newest(), from.minor() == catalogue.releases()[0].minor());
        let mut wanted = Vec::new();
        wanted.extend((!newest.contains(&from)).then_some(from.minor()));
        wanted.extend((!last).then_some(from.minor() + 1));
        assert_eq!(minors, wanted, "{}", from.version);
        assert!(next.iter().all(|to| newest.contains(to)));
    }
}
