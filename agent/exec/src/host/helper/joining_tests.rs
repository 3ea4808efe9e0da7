//! What is done before kubeadm makes a node.

use secrecy::ExposeSecret as _;

use super::*;
use crate::security::tls::pki;

const JOIN: &str =
    "nodeRegistration: {name: h2}\ncontrolPlane: {localAPIEndpoint: {advertiseAddress: 10.77.0.2}}\n";
const CERTIFICATE: &str = "root/var/lib/kubelet/pki/kubelet-client-current.pem";

fn of_version(verb: KubeadmVerb, version: &str) -> HostAction {
    HostAction::Kubeadm(Kubeadm { version: version.parse().unwrap(), ..run_of(verb) })
}

#[tokio::test]
async fn the_authorities_come_first_and_no_key_is_made_twice() {
    let machine = Machine::new(|_| ok(""));
    machine.apply(&of_version(KubeadmVerb::Init, "1.33.4")).await.unwrap();
    let asked = machine.asked();
    let [phases @ .., init, _annotate] = asked.as_slice() else { panic!("{asked:?}") };
    assert_eq!(phases.len(), 16);
    let is_authority = |call: &String| call.contains("ca --config=") || call.contains(" sa --config=");
    assert!(phases[..4].iter().all(is_authority) && !phases[4..].iter().any(is_authority), "{phases:?}");
    let skipped = ["admin", "controller-manager", "kubelet", "scheduler", "super-admin"];
    let skipped = skipped.map(|name| format!("kubeconfig/{name}")).join(",");
    assert!(init.ends_with(&format!(" --skip-phases={skipped}")), "{init}");
}

#[tokio::test]
async fn a_phase_that_fails_stops_the_run_after_its_round() {
    let machine = Machine::new(|call| match call.args.iter().any(|arg| arg == "etcd-ca") {
        true => Output { status: Some(1), ..ok("no space left") },
        false => ok(""),
    });
    let error = machine.apply(&of_version(KubeadmVerb::Init, "1.33.4")).await.unwrap_err();
    assert_eq!(error.text, "kubeadm init phase certs etcd-ca ended with status 1: no space left");
    assert_eq!(machine.asked().len(), 4);
}

#[tokio::test]
async fn only_a_kubelet_that_waits_for_its_own_api_server_is_given_a_certificate() {
    for (verb, version, is_given) in [
        (KubeadmVerb::JoinControlPlane, "1.33.4", true),
        (KubeadmVerb::JoinControlPlane, "1.32.9", false),
        (KubeadmVerb::JoinWorker, "1.33.4", false),
    ] {
        let (machine, key) = (Machine::new(|_| ok("")), pki::new_key().unwrap());
        machine.write("root/etc/kubernetes/pki/ca.key", key.expose_secret());
        machine.write("root/etc/kubernetes/pki/ca.crt", &pki::authority("kubernetes", &key).unwrap());
        machine.write("cluster/config/kubeadm.yaml", JOIN);
        let join = of_version(verb, version);
        machine.apply(&join).await.unwrap();
        let first = fs::read(machine.base.join(CERTIFICATE)).ok();
        assert_eq!(first.is_some(), is_given, "{verb:?} of {version}");
        // Without its kubelet the node has not joined, and the next try keeps the certificate.
        assert!(!machine.is(&join).await);
        machine.apply(&join).await.unwrap();
        assert_eq!(fs::read(machine.base.join(CERTIFICATE)).ok(), first);
        assert!(machine.asked().iter().all(|call| !call.contains("kubelet-start")));
        if let Some(pem) = first {
            let (_, block) = x509_parser::pem::parse_x509_pem(&pem).unwrap();
            let subject = block.parse_x509().unwrap().subject().to_string();
            assert!(subject.contains("O=system:nodes") && subject.contains("CN=system:node:h2"), "{subject}");
        }
    }
}

#[tokio::test]
async fn a_kubelet_that_never_ran_gets_a_serving_certificate_with_its_key() {
    let (key, certificate) = ("pki/kubelet.key", "pki/kubelet.crt");
    for (found, is_made) in [
        (vec![], true),
        (vec![key], true),
        (vec![certificate], true),
        (vec![key, certificate], false),
        (vec!["config.yaml"], false),
    ] {
        let machine = Machine::new(|_| ok(""));
        machine.write("cluster/config/kubeadm.yaml", "nodeRegistration: {name: h4}\n");
        for name in &found {
            machine.write(&format!("root/var/lib/kubelet/{name}"), "earlier");
        }
        machine.apply(&of_version(KubeadmVerb::JoinWorker, "1.33.4")).await.unwrap();
        let asked = machine.asked();
        assert!(asked.len() == 1 && !asked[0].contains("phase"), "{asked:?}");
        let [key, certificate] = [key, certificate].map(|name| {
            fs::read_to_string(machine.base.join("root/var/lib/kubelet").join(name)).unwrap_or_default()
        });
        assert_eq!([&key, &certificate].map(|pem| pem.contains("BEGIN")), [is_made; 2], "{found:?}");
        if is_made {
            let (_, block) = x509_parser::pem::parse_x509_pem(certificate.as_bytes()).unwrap();
            let parsed = block.parse_x509().unwrap();
            assert_eq!(parsed.subject().to_string(), "CN=h4");
            let key = rcgen::KeyPair::from_pem(&key).unwrap();
            assert_eq!(&*parsed.public_key().subject_public_key.data, key.public_key_raw());
        }
    }
}

#[tokio::test]
async fn systemd_reads_all_units_again_unless_the_unit_is_new() {
    for (active, enabled, stale, reloads) in [
        ("inactive", "disabled", false, 0),
        ("active", "enabled", false, 1),
        ("active", "disabled", false, 1),
        ("inactive", "enabled", false, 1),
        // Before the link is made, and after it.
        ("inactive", "disabled", true, 2),
    ] {
        let (machine, unit) = (Machine::new(|_| ok("")), HostUnit::Containerd);
        let file = format!("/etc/systemd/system/{}", unit.name());
        let status = UnitStatus {
            active: active.into(),
            enabled: enabled.into(),
            file,
            stale,
            ..UnitStatus::default()
        };
        machine.units.units.lock().unwrap().insert(unit.name().to_owned(), status);
        machine.apply(&HostAction::Start { unit }).await.unwrap();
        assert_eq!(*machine.units.reloads.lock().unwrap(), reloads, "{active} {enabled} {stale}");
        assert_eq!(machine.units.units.lock().unwrap()[unit.name()].enabled, "enabled");
    }
}
