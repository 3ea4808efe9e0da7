//! A bundle of a release: everything is downloaded through a mirror on this computer, which has the layout of a proxy
//! of registries and files.

use serde_json::{Value, json};

use crate::bundles::write;
use crate::door::Lab;
use crate::small_release::{Files, image, publish, publish_release, serve, unpin};

/// Whether a bundle's file has this text in it.
fn holds(lab: &Lab, bundle: &str, text: &str) -> bool {
    String::from_utf8_lossy(&std::fs::read(lab.folder.path().join(bundle)).unwrap()).contains(text)
}

/// Builds the release of the catalogue in the laboratory's folder from a mirror with these files, as `k.qbb`.
fn build_from(lab: &Lab, files: &Files, version: &str, more: &[&str]) -> (i32, String) {
    let own = ["bundle", "build", "--version", version, "--arch", "amd64", "--catalogue", "catalogue"];
    let ran =
        lab.qb(&[&own[..], &["--mirror", &serve(files.clone()).unwrap(), "-o", "k.qbb"], more].concat());
    (ran.code, ran.err)
}

const ALLOW: &str = "--allow-unverified-images";

#[test]
fn images_of_1_21_get_the_names_that_its_kubeadm_looks_for() {
    let lab = Lab::new(1);
    let images = ["etcd:3.4.13-0", "coredns/coredns:v1.8.0", "pause:3.4.1"];
    let files = publish_release(&lab.folder.path().join("catalogue"), "1.21.14", &images).unwrap();
    let (code, err) = build_from(&lab, &files, "1.21", &[]);
    assert_eq!(code, 0, "{err}");
    assert!(holds(&lab, "k.qbb", r#""RepoTags":["k8s.gcr.io/pause:3.4.1"]"#));
    assert_eq!(lab.qb(&["bundle", "verify", "k.qbb"]).code, 0);
}

#[test]
fn an_image_without_digest_and_signature_needs_the_flag() {
    let lab = Lab::new(1);
    let catalogue = lab.folder.path().join("catalogue");
    let files = publish(&catalogue).unwrap();
    unpin(&catalogue, "pause:3.10.1").unwrap();
    let (code, err) = build_from(&lab, &files, "1.35", &[]);
    assert!(code == 3 && err.contains("registry.k8s.io/pause:3.10.1@") && err.contains(ALLOW), "{err}");
    assert!(!lab.folder.path().join("k.qbb").exists());
    let (code, err) = build_from(&lab, &files, "1.35", &[ALLOW]);
    assert!(code == 0 && err.contains("Not verified"), "{err}");
}

#[test]
fn an_invalid_signature_stops_the_build_despite_the_flag() {
    let lab = Lab::new(1);
    let mut files = publish(&lab.folder.path().join("catalogue")).unwrap();
    let digest = image(&mut files, "/registry.k8s.io/pause", "3.10.1");
    // The real signature of another image.
    let list = include_bytes!("../../../fetch/tests/data/pause-3.10.sig.json").to_vec();
    let payload = include_bytes!("../../../fetch/tests/data/pause-3.10.payload.json").to_vec();
    let blob = format!("/v2/registry.k8s.io/pause/blobs/{}", qb_fetch::Checksum::of(&payload));
    files.insert(
        format!("/v2/registry.k8s.io/pause/manifests/sha256-{digest}.sig"),
        ("application/json", list),
    );
    files.insert(blob, ("application/json", payload));
    let (code, err) = build_from(&lab, &files, "1.35", &[ALLOW]);
    assert!(code == 3 && err.contains("pause:3.10.1: its signature is invalid"), "{err}");
}

#[test]
fn further_images_and_those_of_add_ons_are_pinned_or_allowed() {
    let lab = Lab::new(1);
    let catalogue = lab.folder.path().join("catalogue");
    let mut files = publish(&catalogue).unwrap();
    let pinned = format!("a.example/app:1@sha256:{}", image(&mut files, "/a.example/app", "1"));
    // This is refused before anything is downloaded: the mirror has nothing.
    let (code, err) = build_from(&lab, &Files::new(), "1.35", &["--image", "a.example/app:1"]);
    assert!(code == 3 && err.contains("a.example/app:1 (") && err.contains(ALLOW), "{err}");
    let (code, err) = build_from(&lab, &files, "1.35", &["--image", &pinned]);
    assert_eq!(code, 0, "{err}");

    for (image, flags, expected) in
        [("a.example/app:1", &[][..], 3), ("a.example/app:1", &[ALLOW], 0), (&pinned, &[], 0)]
    {
        let set = format!(
            "meaning = 'a'\nrelease = [{{ version = '1.0.0', kubernetes = '1.20-', images = ['{image}'] }}]"
        );
        write(catalogue.join("addons/app.toml"), set.as_bytes());
        let (code, err) = build_from(&lab, &files, "1.0.0", &[&["--addon", "app"][..], flags].concat());
        assert_eq!(code, expected, "{image}: {err}");
    }
}

#[test]
fn a_release_is_downloaded_signed_and_compared_again() {
    let lab = Lab::new(1);
    let home = lab.folder.path();
    let files = publish(&home.join("catalogue")).unwrap();
    let mirror = serve(files).unwrap();
    write(home.join("dns.yaml"), b"kind: List\n");
    let build = |mirror: &str, more: &[&str]| {
        let own = ["bundle", "build", "--version", "1.35", "--arch", "amd64", "--catalogue", "catalogue"];
        lab.qb(&[&own[..], &["--mirror", mirror, "--manifest", "dns.yaml"], more].concat())
    };
    let ran = build(&mirror, &[]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.err.contains("Kubernetes 1.35.2 for amd64: 7 files and 8 images"), "{}", ran.err);
    assert!(ran.err.contains("the pinned digest of 15 files and images"), "{}", ran.err);
    assert!(holds(&lab, "kubeadm-1.35.2.qbb", r#""RepoTags":["registry.k8s.io/etcd:3.5.32-0"]"#));
    let verified = lab.qb(&["bundle", "verify", "kubeadm-1.35.2.qbb", "-o", "json"]);
    let verified: Value = serde_json::from_str(&verified.out).unwrap();
    // Five programs, eight images and the manifest; seven programs are out of archives.
    assert_eq!(verified["origins"], json!({"equal": 13, "unpacked": 7, "unpinned": 1}));
    assert_eq!(verified["version"], "1.35.2");

    // Everything is there already. Scripts for 0.2.0 add the etcd that the release now brings.
    let empty = serve(Files::new()).unwrap();
    let ran = build(&empty, &["-o", "again.qbb", "--image", "registry.k8s.io/etcd:3.5.32-0"]);
    assert_eq!(ran.code, 0, "{ran:?}");

    let ran = lab.qb(&["bundle", "build", "--version", "1.19", "--catalogue", "catalogue"]);
    assert!(ran.code == 2 && ran.err.contains("no release 1.19 of Kubernetes"), "{ran:?}");
}

#[test]
fn a_file_that_differs_from_its_publishers_is_refused() {
    let lab = Lab::new(1);
    let home = lab.folder.path();
    let mut files = publish(&home.join("catalogue")).unwrap();
    files.get_mut("/files.example/kubelet-amd64").unwrap().1[40] ^= 1;
    let build = ["bundle", "build", "--version", "1.35.2", "--arch", "amd64", "--catalogue", "catalogue"];
    let ran = lab.qb(&[&build[..], &["--mirror", &serve(files).unwrap()]].concat());
    assert!(ran.code == 3 && ran.err.contains("/files.example/kubelet-amd64: its digest is"), "{ran:?}");
    assert!(!home.join("kubeadm-1.35.2.qbb").exists());
}
