#![allow(clippy::unwrap_used)]
use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_drivers::kubeadm::rotation::{blocks, field};
use qb_model::assignment::Citation;
use qb_model::ids::Digest;
use qb_model::state::RotationStep::{self, Distrust, Finish, Kubelets, Secrets, Switch, Trust};
use secrecy::ExposeSecret as _;

use super::RotationTurn;
use super::certificates::{bridge, is_signed_by, public_half, public_key};
use super::files::{self, AUTHORITY_FIELD, PKI};
use super::keys::Keys;
use super::record::{Next, Record, decide};
use crate::config::options::stored::{required, write};
use crate::host::clock;
use crate::host::dir::Dir;
use crate::kubernetes::authority::Authority;
use crate::lifecycle::join::kube::FILES;
use crate::security::certificates::expiry::{CERTIFICATES, CREDENTIALS};
use crate::security::certificates::serving::names;
use crate::security::tls::pki;

const MANIFEST: &str = "etc/kubernetes/manifests/kube-controller-manager.yaml";
const FLAG: &str = "- --cluster-signing-cert-file=/etc/kubernetes/pki/ca.crt\n";

fn new_keys() -> Keys {
    let pairs = [(); 4].map(|()| {
        let key = pki::new_key().unwrap();
        (pki::authority("kubernetes", &key).unwrap(), key.expose_secret().to_owned())
    });
    let [(ca, ca_key), (public, sa), (proxy, proxy_key), (etcd, etcd_key)] = pairs;
    Keys { files: vec![ca, ca_key, sa, public, proxy, proxy_key, etcd, etcd_key], bridge: String::new() }
}

/// The files of a control plane node, below the root of a new directory.
fn node(keys: &Keys) -> (tempfile::TempDir, Dir) {
    let temp = tempfile::tempdir().unwrap();
    let root = Dir::open(temp.path()).unwrap();
    let put = |path: &str, text: &str| write(&root, &format!("etc/kubernetes/{path}"), text).unwrap();
    FILES.iter().zip(&keys.files).for_each(|(file, text)| put(&format!("pki/{}", file.path), text));
    let key = keys.file("ca.key").unwrap().to_owned().into();
    let leaf = pki::serving("kubernetes", &key, "10.0.0.1".parse().unwrap()).unwrap().certificate;
    CERTIFICATES.iter().for_each(|name| put(&format!("{name}.crt"), &leaf));
    let data = STANDARD.encode(&leaf);
    let config =
        format!("  {AUTHORITY_FIELD}: eA==\n  client-certificate-data: {data}\n  client-key-data: eA==\n");
    CREDENTIALS.iter().chain(&["kubelet.conf"]).for_each(|name| put(name, &config));
    write(&root, MANIFEST, FLAG).unwrap();
    (temp, root)
}

#[test]
fn a_rotation_that_is_cut_between_any_two_files_ends_with_the_new_keys_only() {
    let (old, mut new) = (new_keys(), new_keys());
    new.bridge = bridge(new.authority(), &Authority::read(&node(&old).1).unwrap()).unwrap();
    assert!(
        is_signed_by(&new.bridge, old.authority()) && public_key(&new.bridge) == public_key(new.authority())
    );
    for cut in (0..30).step_by(3) {
        let (_temp, root) = node(&old);
        let read = |path: &str| required(&root, &format!("etc/kubernetes/{path}")).unwrap().to_string();
        for step in [Trust, Switch, Kubelets, Distrust] {
            for most in [cut, usize::MAX] {
                let all = files::changes((&root, &root), step, &new, clock::now()).unwrap();
                files::write((&root, &root), &all[..most.min(all.len())]).unwrap();
            }
            let signer = if step == Distrust { read("pki/ca.crt") } else { read("pki/ca-signing.crt") };
            assert_eq!(blocks(&signer), blocks(&read("pki/ca.crt"))[..1], "{step:?}");
            assert_eq!(public_key(&signer), public_half(&read("pki/ca.key")).ok(), "{step:?}");
            assert_eq!(required(&root, MANIFEST).unwrap().as_str() == FLAG, step == Distrust);
            assert_eq!(blocks(&read("pki/sa.pub")).len(), if step == Distrust { 1 } else { 2 });
        }
        for (file, text) in FILES.iter().zip(&new.files) {
            assert_eq!(blocks(&read(&format!("pki/{}", file.path))), blocks(text), "{}", file.path);
        }
        let signers = BTreeMap::from([
            ("pki/front-proxy-client", "front-proxy-ca.crt"),
            ("pki/etcd/peer", "etcd/ca.crt"),
            ("pki/apiserver-etcd-client", "etcd/ca.crt"),
            ("pki/apiserver", "ca.crt"),
        ]);
        for (name, signer) in signers {
            let leaf = read(&format!("{name}.crt"));
            assert!(
                is_signed_by(&leaf, new.file(signer).unwrap()) && !is_signed_by(&leaf, old.authority()),
                "{name}"
            );
            assert_eq!(public_key(&leaf), public_half(&read(&format!("{name}.key"))).ok());
            assert_eq!(names(&leaf).unwrap(), ["10.0.0.1"]);
        }
        assert!(read("pki/apiserver.crt").ends_with(&new.bridge));
        assert!(is_signed_by(
            &field(&read("admin.conf"), "client-certificate-data").unwrap(),
            new.authority()
        ));
        assert_eq!(field(&read("kubelet.conf"), AUTHORITY_FIELD).unwrap(), new.authority());
    }
}

#[test]
fn each_step_of_a_rotation_makes_another_pod_and_the_last_one_the_first_again() {
    let plain = "metadata:\n  labels:\n    component: etcd\n  name: etcd\n";
    let trust = files::marked(plain, Trust);
    let switch = files::marked(&trust, Switch);
    assert!(trust != plain && switch != trust && switch.matches("rotation").count() == 1);
    assert_eq!(files::marked(&switch, Switch), switch);
    assert_eq!(files::marked(&switch, Distrust), plain);
}

#[test]
fn keys_of_a_rotation_count_only_with_the_old_authoritys_signature() {
    let (old, new, intent) = (new_keys(), new_keys(), Digest([1; 32]));
    let ((_own, root), (_other, stranger)) = (node(&old), node(&new));
    let signed = new.signed(&root, &intent, true).unwrap();
    assert_eq!(Keys::verify(&signed, &root, &intent).unwrap().files, new.files);
    assert!(Keys::verify(&signed, &root, &Digest([2; 32])).is_err());
    assert!(Keys::verify(&new.signed(&stranger, &intent, true).unwrap(), &root, &intent).is_err());
    let for_worker = new.signed(&root, &intent, false).unwrap();
    assert!(!String::from_utf8_lossy(&for_worker).contains("PRIVATE"));
    assert_eq!(Keys::verify(&for_worker, &root, &intent).unwrap().authority(), new.authority());
    let both = format!("{}{}", old.authority(), new.authority());
    write(&root, &format!("{PKI}/ca.crt"), &both).unwrap();
    let key = new.file("ca.key").unwrap().to_owned().into();
    let address = "10.0.0.1".parse().unwrap();
    let served = pki::serving("kubernetes", &key, address).unwrap().certificate;
    assert!(
        pki::is_valid(served.as_bytes(), both.as_bytes(), address),
        "the second authority of a file counts"
    );
}

#[test]
fn a_node_takes_the_steps_of_one_rotation_in_sequence() {
    const KEYS: RotationStep = RotationStep::Keys;
    let cites = |index: u8| Citation { digest: Digest([index; 32]), index: index.into() };
    let at = |index, taken, is_own| {
        Some(Record {
            cites: cites(index),
            earlier: (1..index).map(|n| cites(n).digest).collect(),
            authority: "a".into(),
            is_own,
            taken,
            begun: None,
        })
    };
    // The record, the step and authority of rotation 5, and what a control plane node and a worker do.
    let (take, fetch, nothing) = (Some(Next::Take), Some(Next::Fetch), Some(Next::Nothing));
    let table = [
        (None, KEYS, "", [take, None]),
        (None, KEYS, "a", [fetch, fetch]),
        (None, Trust, "a", [None, None]),
        (at(5, KEYS, true), KEYS, "", [nothing, nothing]),
        (at(5, KEYS, false), KEYS, "", [take, None]),
        (at(5, KEYS, true), KEYS, "b", [fetch, fetch]),
        (at(5, KEYS, false), Trust, "a", [take, take]),
        (at(5, KEYS, false), Switch, "a", [None, None]),
        (at(5, Trust, false), KEYS, "b", [None, None]),
        (at(5, Trust, false), Switch, "a", [take, None]),
        (at(5, Trust, false), Kubelets, "a", [None, take]),
        (at(5, Kubelets, false), Secrets, "a", [take, None]),
        (at(5, Kubelets, false), Distrust, "a", [take, take]),
        (at(5, Finish, false), Trust, "a", [nothing, nothing]),
        (at(4, Distrust, false), KEYS, "b", [fetch, fetch]),
        (at(4, Switch, false), KEYS, "b", [None, None]),
        (at(6, Finish, false), KEYS, "", [None, None]),
    ];
    for (record, step, authority, expected) in table {
        let turn = RotationTurn { step, authority: authority.into(), keys: None };
        let next = [true, false].map(|role| decide(record.as_ref(), &cites(5), &turn, role).ok());
        assert_eq!(next, expected, "{record:?} {step:?} {authority}");
    }
}
