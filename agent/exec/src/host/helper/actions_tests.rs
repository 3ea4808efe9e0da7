//! Actions on a root of their own, with programs and units that are played.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use qb_drivers::host_step::{HostFile, HostPlace, HostUnit, Kubeadm, KubeadmVerb};
use qb_model::action::NodeRole;

use super::*;
use crate::host::dir::Dir;
use crate::host::jobs::order::{LeavingNode, Work};
use crate::host::programs::Programs;
use crate::host::programs::{Call, Output};
use crate::host::status::StatusFile;
use crate::host::units::{HostUnits, UnitStatus};
use crate::nodes::drain::on_host::remove_node;

#[path = "give_up_tests.rs"]
mod given_up_tests;
#[path = "images_tests.rs"]
mod images_tests;
#[path = "joining_tests.rs"]
mod joining_tests;
#[path = "upgrade_tests.rs"]
mod upgrade_tests;

type Answer = Box<dyn Fn(&Call) -> Output + Send + Sync>;

/// Programs that answer, and what was asked of them.
struct Played {
    asked: Arc<Mutex<Vec<String>>>,
    answer: Answer,
}

impl Programs for Played {
    fn run(&self, call: Call) -> BoxFuture<'_, Result<Output, StepError>> {
        self.asked.lock().unwrap().push(format!("{} {}", call.name(), call.args.join(" ")));
        let output = (self.answer)(&call);
        Box::pin(async move { Ok(output) })
    }
}

/// Units by name, and what was done with them.
#[derive(Clone, Default)]
struct Units {
    units: Arc<Mutex<BTreeMap<String, UnitStatus>>>,
    done: Arc<Mutex<Vec<String>>>,
    reloads: Arc<Mutex<u32>>,
}

impl Units {
    fn done(&self) -> Vec<String> {
        std::mem::take(&mut self.done.lock().unwrap())
    }

    fn change(&self, what: &str, name: &str, change: impl Fn(&mut UnitStatus)) {
        self.done.lock().unwrap().push(format!("{what} {name}"));
        change(self.units.lock().unwrap().entry(name.to_owned()).or_default());
    }
}

impl HostUnits for Units {
    fn status<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<UnitStatus, StepError>> {
        let seen = self.units.lock().unwrap().get(name).cloned().unwrap_or_default();
        Box::pin(async move { Ok(seen) })
    }
    fn reload(&self) -> BoxFuture<'_, Result<(), StepError>> {
        *self.reloads.lock().unwrap() += 1;
        Box::pin(async { Ok(()) })
    }
    fn enable<'a>(&'a self, name: &'a str, on: bool) -> BoxFuture<'a, Result<(), StepError>> {
        let word = if on { "enabled" } else { "disabled" };
        self.change(word, name, |unit| unit.enabled = word.to_owned());
        Box::pin(async { Ok(()) })
    }
    fn restart<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), StepError>> {
        self.change("restart", name, |unit| unit.active = "active".to_owned());
        Box::pin(async { Ok(()) })
    }
    fn read_again<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), StepError>> {
        self.change("read again", name, |_| ());
        Box::pin(async { Ok(()) })
    }
    fn stop<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), StepError>> {
        self.change("stop", name, |unit| unit.active = "inactive".to_owned());
        Box::pin(async { Ok(()) })
    }
}

struct Machine {
    _temp: tempfile::TempDir,
    base: PathBuf,
    host: Host,
    asked: Arc<Mutex<Vec<String>>>,
    units: Units,
}

impl Machine {
    fn new(answer: impl Fn(&Call) -> Output + Send + Sync + 'static) -> Self {
        let temp = tempfile::tempdir().unwrap();
        let base = fs::canonicalize(temp.path()).unwrap();
        fs::create_dir(base.join("root")).unwrap();
        let (asked, units) = (Arc::default(), Units::default());
        let host = Host {
            cluster: "c1".parse().unwrap(),
            dir: Dir::create(&base.join("cluster")).unwrap(),
            root: Dir::open(&base.join("root")).unwrap(),
            programs: Box::new(Played { asked: Arc::clone(&asked), answer: Box::new(answer) }),
            units: Box::new(units.clone()),
            status: StatusFile::default(),
        };
        Self { _temp: temp, base, host, asked, units }
    }

    fn write(&self, path: &str, content: &str) {
        let path = self.base.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn asked(&self) -> Vec<String> {
        std::mem::take(&mut self.asked.lock().unwrap())
    }

    async fn is(&self, action: &HostAction) -> bool {
        check(&self.host, action).await.unwrap()
    }

    async fn apply(&self, action: &HostAction) -> Result<(), StepError> {
        apply(&self.host, action).await
    }

    /// What kubeadm leaves of a join that went well.
    fn joined(&self) {
        self.write("root/etc/kubernetes/kubelet.conf", "x");
        self.write("root/var/lib/kubelet/pki/kubelet-client-2026.pem", "x");
        let link = self.base.join("root/var/lib/kubelet/pki/kubelet-client-current.pem");
        std::os::unix::fs::symlink("/var/lib/kubelet/pki/kubelet-client-2026.pem", link).unwrap();
    }

    fn manifests(&self) {
        for part in ["etcd", "kube-apiserver", "kube-controller-manager", "kube-scheduler"] {
            self.write(&format!("root/etc/kubernetes/manifests/{part}.yaml"), "x");
        }
    }
}

fn ok(stdout: &str) -> Output {
    Output { status: Some(0), stdout: stdout.as_bytes().to_vec(), tail: stdout.to_owned() }
}

fn kubeadm(verb: KubeadmVerb) -> HostAction {
    HostAction::Kubeadm(run_of(verb))
}

fn run_of(verb: KubeadmVerb) -> Kubeadm {
    Kubeadm {
        verb,
        version: "1.20.2".parse().unwrap(),
        tree: None,
        config: Some("config/kubeadm.yaml".parse().unwrap()),
        patches: None,
        ignore: vec!["ImagePull".into(), "Swap".into()],
        skip_phases: Vec::new(),
        limit_s: 60,
    }
}

#[tokio::test]
async fn kubeadm_is_given_a_file_and_names_and_is_not_believed() {
    let machine = Machine::new(|_| ok(""));
    let init = kubeadm(KubeadmVerb::Init);
    assert!(!machine.is(&init).await);
    machine.apply(&init).await.unwrap();
    let file = machine.base.join("cluster/config/kubeadm.yaml");
    let wanted = format!("kubeadm init --config={} --ignore-preflight-errors=ImagePull,Swap", file.display());
    let [first, second]: [String; 2] = machine.asked().try_into().unwrap();
    assert_eq!(first, wanted);
    assert!(second.ends_with(" namespace kube-system qb.io/move-pods-default=on"), "{second}");
    // It said that it did it, and nothing is there.
    assert!(!machine.is(&init).await);
    machine.manifests();
    machine.write("root/etc/kubernetes/admin.conf", "x");
    assert!(machine.is(&init).await);
    // What a power cut leaves is not there, and is taken away before the next try.
    machine.write("root/etc/kubernetes/manifests/etcd.yaml", "");
    assert!(!machine.is(&init).await);
    machine.apply(&init).await.unwrap();
    assert!(!machine.base.join("root/etc/kubernetes/manifests/etcd.yaml").exists());
    assert!(machine.base.join("root/etc/kubernetes/manifests/kube-apiserver.yaml").exists());
}

#[tokio::test]
async fn a_join_that_was_cut_off_late_goes_on_behind_the_kubelet() {
    let machine = Machine::new(|_| ok(""));
    let join = kubeadm(KubeadmVerb::JoinControlPlane);
    machine.joined();
    machine.manifests();
    // All files are there; whether its last phases were run is not known.
    assert!(!machine.is(&join).await);
    machine.apply(&join).await.unwrap();
    let asked = machine.asked();
    assert!(asked.len() == 1 && asked[0].ends_with(" --skip-phases=kubelet-start"), "{asked:?}");
    // What the kubelet turned away in the earlier try is looked at again.
    assert_eq!(machine.units.done(), ["restart kubelet.service"]);
    assert!(machine.is(&join).await);
    // A worker is done with its certificate, a link to the newest one.
    let worker = Machine::new(|_| ok(""));
    assert!(!worker.is(&kubeadm(KubeadmVerb::JoinWorker)).await);
    worker.apply(&kubeadm(KubeadmVerb::JoinWorker)).await.unwrap();
    assert!(worker.base.join("root/etc/kubernetes/manifests").is_dir(), "its kubelet looks there");
    worker.joined();
    assert!(worker.is(&kubeadm(KubeadmVerb::JoinWorker)).await);
    worker.write("root/var/lib/kubelet/pki/kubelet-client-2026.pem", "");
    assert!(!worker.is(&kubeadm(KubeadmVerb::JoinWorker)).await);
}

#[tokio::test]
async fn a_member_that_was_announced_and_never_started_is_taken_out_first() {
    let machine = Machine::new(|call| match (call.name(), call.args.join(" ")) {
        ("kubectl", _) => ok("https://10.77.0.1:2379"),
        ("etcdctl", args) if args.contains("member list") => ok(
            r#"{"members":[{"ID":1,"name":"h1","peerURLs":["https://10.77.0.1:2380"]},{"ID":255,"name":"","peerURLs":["https://10.77.0.2:2380"]}]}"#,
        ),
        _ => ok(""),
    });
    machine.write(
        "cluster/network.json",
        r#"{"v":1,"own":{"slot":1,"address":"10.77.0.2"},"peers":[],"networks":{"pods":"10.244.0.0/16","overlay":"10.245.0.0/16"},"quiet_link_local":false}"#,
    );
    machine.write("root/etc/kubernetes/admin.conf", "x");
    machine.write("root/etc/kubernetes/pki/etcd/healthcheck-client.crt", "x");
    machine.write("root/var/lib/etcd/member/wal/0", "x");
    machine.apply(&kubeadm(KubeadmVerb::JoinControlPlane)).await.unwrap();
    let asked = machine.asked();
    assert!(
        asked[2].contains("--endpoints=https://10.77.0.1:2379") && asked[2].ends_with("member remove ff"),
        "{asked:?}"
    );
    assert!(asked[3].starts_with("kubeadm join"), "{asked:?}");
    assert!(!machine.base.join("root/var/lib/etcd/member").exists());
}

#[tokio::test]
async fn a_repeated_join_keeps_a_member_that_votes() {
    for (version, is_learner, skipped) in [
        ("1.33.13", false, "/kubeconfig,etcd-join,kubelet-start"),
        ("1.32.13", false, "/kubeconfig,control-plane-join/etcd,kubelet-start"),
        ("1.33.13", true, "/kubeconfig,kubelet-start"),
    ] {
        let member = format!(
            r#"{{"ID":2,"name":"h2","peerURLs":["https://10.77.0.2:2380"],"isLearner":{is_learner}}}"#
        );
        let machine = Machine::new(move |_| ok(&format!(r#"{{"members":[{member}]}}"#)));
        machine.write(
            "cluster/network.json",
            r#"{"v":1,"own":{"slot":1,"address":"10.77.0.2"},"peers":[],"networks":{"pods":"10.244.0.0/16","overlay":"10.245.0.0/16"},"quiet_link_local":false}"#,
        );
        machine.joined();
        machine.manifests();
        let run = Kubeadm { version: version.parse().unwrap(), ..run_of(KubeadmVerb::JoinControlPlane) };
        machine.apply(&HostAction::Kubeadm(run)).await.unwrap();
        let asked = machine.asked();
        assert!(asked.last().unwrap().ends_with(skipped), "{asked:?}");
    }
}

#[tokio::test]
async fn a_unit_is_started_anew_when_what_it_reads_has_changed() {
    let machine = Machine::new(|_| ok(""));
    let (start, stop) =
        (HostAction::Start { unit: HostUnit::Containerd }, HostAction::Stop { unit: HostUnit::Containerd });
    let name = HostUnit::Containerd.name();
    let refused = machine.apply(&start).await.unwrap_err();
    assert!(refused.text.contains("does not exist"), "{refused:?}");
    let unit = |content: &str| HostAction::Files {
        files: vec![HostFile {
            place: HostPlace::SystemdUnit(name.parse().unwrap()),
            content: content.to_owned(),
            mode: 0o644,
        }],
    };
    machine.apply(&unit("one")).await.unwrap();
    let ours = format!("/etc/systemd/system/{name}");
    machine
        .units
        .units
        .lock()
        .unwrap()
        .insert(name.to_owned(), UnitStatus { file: ours, ..UnitStatus::default() });
    machine.apply(&start).await.unwrap();
    assert_eq!(machine.units.done(), [format!("enabled {name}"), format!("restart {name}")]);
    assert!(machine.is(&start).await);
    for change in ["unit", "configuration", "tree"] {
        match change {
            "unit" => machine.apply(&unit("two")).await.unwrap(),
            "configuration" => machine.write("cluster/config/containerd.toml", "x"),
            _ => {
                machine.write("cluster/bundle/new/bin/x", "");
                let tree = "bundle/new".parse().unwrap();
                machine.apply(&HostAction::Select { tree }).await.unwrap();
            }
        }
        assert!(!machine.is(&start).await, "{change}");
        machine.apply(&start).await.unwrap();
        assert!(machine.is(&start).await, "{change}");
    }
    machine.apply(&stop).await.unwrap();
    assert!(machine.is(&stop).await && !machine.is(&start).await);
    // One of a package is nobody's business here.
    machine.units.units.lock().unwrap().insert(
        name.to_owned(),
        UnitStatus {
            file: format!("/lib/systemd/system/{name}"),
            active: "active".into(),
            ..UnitStatus::default()
        },
    );
    assert!(machine.apply(&start).await.unwrap_err().remedy.contains("package"));
    assert!(machine.is(&stop).await);
}

/// A power cut leaves empty files.
#[tokio::test]
async fn an_upgrade_knows_the_container_runtime_whatever_a_power_cut_left() {
    let machine = Machine::new(|_| ok(""));
    let file = machine.base.join("root/var/lib/kubelet/instance-config.yaml");
    let upgrade = Kubeadm { config: None, ..run_of(KubeadmVerb::UpgradeNode) };
    let upgraded = async || machine.apply(&HostAction::Kubeadm(upgrade.clone())).await.unwrap();
    upgraded().await;
    assert!(!file.exists(), "older releases have none");
    for (before, after) in
        [("", "containerRuntimeEndpoint: \"unix:///run/qb/containerd/containerd.sock\"\n"), ("a: b", "a: b")]
    {
        machine.write("root/var/lib/kubelet/instance-config.yaml", before);
        upgraded().await;
        assert_eq!(fs::read_to_string(&file).unwrap(), after);
    }
}

#[tokio::test]
async fn a_kubelet_starts_with_time_for_its_pods_to_end() {
    for (version, grace) in [("1.20.2", "0s"), ("1.33.4", "30s")] {
        let machine = Machine::new(move |_| ok(&format!("Kubernetes v{version}")));
        let name = HostUnit::Kubelet.name();
        let file = format!("/etc/systemd/system/{name}");
        machine
            .units
            .units
            .lock()
            .unwrap()
            .insert(name.to_owned(), UnitStatus { file, ..UnitStatus::default() });
        // As kubeadm brings it from a cluster that was made without the setting.
        machine.write("root/var/lib/kubelet/config.yaml", "shutdownGracePeriod: 0s\n");
        machine.apply(&HostAction::Start { unit: HostUnit::Kubelet }).await.unwrap();
        let text = fs::read_to_string(machine.base.join("root/var/lib/kubelet/config.yaml")).unwrap();
        assert_eq!(text.lines().next(), Some(format!("shutdownGracePeriod: {grace}").as_str()), "{version}");
    }
}

#[tokio::test]
async fn a_host_of_others_is_refused() {
    let machine = Machine::new(|_| ok(""));
    let fit = async || check(&machine.host, &HostAction::Fit).await;
    machine.write("root/etc/os-release", "ID=fedora\n");
    let error = fit().await.unwrap_err();
    assert!(error.text.contains("missing: ip, iptables"), "{error:?}");
    assert!(error.remedy.starts_with("dnf install iproute iptables util-linux;"), "{error:?}");
    for program in ["ip", "iptables", "mount", "umount"] {
        machine.write(&format!("root/usr/sbin/{program}"), "");
    }
    assert_eq!(fit().await, Ok(true));
    fs::create_dir_all(machine.base.join("root/etc/kubernetes/manifests")).unwrap();
    assert_eq!(fit().await, Ok(true));
    machine.write("root/etc/kubernetes/admin.conf", "theirs");
    assert!(fit().await.unwrap_err().text.contains("/etc/kubernetes"));
    // This cluster's own, when the stage runs again.
    machine.write("cluster/record.json", "{}");
    assert_eq!(fit().await, Ok(true));
    let theirs = UnitStatus { file: "/lib/systemd/system/kubelet.service".into(), ..UnitStatus::default() };
    machine.units.units.lock().unwrap().insert("kubelet.service".into(), theirs);
    assert!(fit().await.unwrap_err().remedy.contains("dnf remove kubelet"));
}

fn leaver(role: NodeRole) -> LeavingNode {
    LeavingNode {
        name: "h2".parse().unwrap(),
        address: "10.77.0.2".into(),
        role,
        version: "1.20.2".parse().unwrap(),
    }
}

/// What was asked of kubectl and etcdctl, without how they reach the cluster.
fn words(asked: &[String]) -> Vec<String> {
    let word = |line: &String| {
        let words: Vec<&str> = line.split(' ').filter(|word| !word.starts_with("--")).collect();
        words[..4.min(words.len())].join(" ")
    };
    asked.iter().map(word).collect()
}

#[tokio::test]
async fn a_drained_node_loses_its_etcd_member_before_its_object() {
    let machine = Machine::new(|call| match (call.name(), call.args.join(" ")) {
        ("kubectl", args) if args.contains("get configmap") => ok(
            r#"{"metadata":{"resourceVersion":"7"},"data":{"ClusterStatus":"apiEndpoints:\n  h1:\n    bindPort: 6443\n  h2:\n    bindPort: 6443\nkind: ClusterStatus\n"}}"#,
        ),
        ("etcdctl", args) if args.contains("member list") => {
            ok(r#"{"members":[{"ID":255,"name":"h2","peerURLs":["https://10.77.0.2:2380"]}]}"#)
        }
        _ => ok(""),
    });
    machine.write("root/etc/kubernetes/admin.conf", "x");
    remove_node(&machine.host, &leaver(NodeRole::ControlPlane)).await.unwrap();
    let asked = machine.asked();
    let wanted = [
        "etcdctl member list",
        "etcdctl member remove ff",
        "kubectl get configmap kubeadm-config",
        "kubectl patch configmap kubeadm-config",
        "kubectl delete node h2",
    ];
    assert_eq!(words(&asked), wanted, "{asked:?}");
    let patch = asked.iter().find(|line| line.contains("patch")).unwrap();
    assert!(patch.contains(r#""resourceVersion":"7""#) && !patch.contains("h2"), "{patch}");
}

/// The steps by which a node leaves, carried out as the helper does.
async fn leave(machine: &Machine) -> Result<(), StepError> {
    let steps = [
        HostAction::Stop { unit: HostUnit::Kubelet },
        HostAction::Clean { external_network: true },
        HostAction::Stop { unit: HostUnit::Containerd },
        HostAction::Compare,
    ];
    for step in steps {
        crate::host::helper::run_work(&machine.host, &Work::Step(step)).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_node_leaves_on_which_nothing_was_ever_installed() {
    let machine = Machine::new(|call| panic!("nothing is asked, {} was", call.name()));
    // Twice: what came to its end and was not heard is ordered again.
    for _ in 0..2 {
        leave(&machine).await.unwrap();
    }
    assert_eq!(machine.units.done(), [""; 0]);

    // Preparing was refused, since somebody else's Kubernetes lives here: it stays as it is.
    machine.joined();
    machine.manifests();
    machine.write("root/etc/kubernetes/admin.conf", "theirs");
    machine.write("root/var/lib/etcd/member/snap/db", "theirs");
    let theirs = UnitStatus {
        active: "active".to_owned(),
        enabled: "enabled".to_owned(),
        file: "/etc/systemd/system/kubelet.service".to_owned(),
        ..UnitStatus::default()
    };
    machine.units.units.lock().unwrap().insert("kubelet.service".to_owned(), theirs.clone());
    leave(&machine).await.unwrap();
    assert_eq!(machine.units.done(), [""; 0]);
    assert_eq!(machine.units.units.lock().unwrap()["kubelet.service"], theirs);
    assert!(machine.base.join("root/var/lib/etcd/member/snap/db").exists());
    assert!(machine.base.join("root/etc/kubernetes/kubelet.conf").exists());
}
