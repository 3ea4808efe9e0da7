//! How an upgrade and a change of options restart the control plane, with a runtime that is played and in virtual time.

use std::time::Duration;

use tokio::net::TcpSocket;
use tokio::time::sleep;

use super::*;
use crate::config::options::change::Change;
use crate::config::options::pods;
use crate::kubernetes::static_pods::Watchdog;
use crate::kubernetes::upgrade_kubelet;
use crate::kubernetes::upgrade_restarts::beside;

/// The running containers. The id of each is its part, a colon and more.
type Containers = Arc<Mutex<Vec<&'static str>>>;

const API_SERVER: &str = "kube-apiserver:old";

fn control_plane() -> (Machine, Containers) {
    let containers = Arc::new(Mutex::new(vec!["etcd:old", API_SERVER]));
    let shared = Arc::clone(&containers);
    let machine = Machine::new(move |call| {
        let mut all = shared.lock().unwrap();
        let args: Vec<&str> = call.args.iter().map(String::as_str).collect();
        let lines: Vec<String> = match args[..] {
            [.., "containers", "list", "-q", filter] => {
                let is_named = |id: &str| filter.contains(&format!("=={},", id.split_once(':').unwrap().0));
                all.iter().filter(|id| is_named(id)).map(|id| (*id).to_owned()).collect()
            }
            [.., "tasks", "list"] => all.iter().map(|id| format!("{id} 1 RUNNING")).collect(),
            [.., "SIGKILL", killed] => {
                all.retain(|id| *id != killed);
                Vec::new()
            }
            ["--version"] if call.tree.is_some() => vec!["Kubernetes v1.33.4".to_owned()],
            ["--version"] => vec!["Kubernetes v1.34.3".to_owned()],
            _ => Vec::new(),
        };
        ok(&lines.join("\n"))
    });
    for part in ["etcd", "kube-apiserver"] {
        write_manifest(&machine, part, "image: old");
    }
    (machine, containers)
}

fn write_manifest(machine: &Machine, part: &str, text: &str) {
    machine.write(&format!("root/etc/kubernetes/manifests/{part}.yaml"), text);
}

fn signals(machine: &Machine) -> Vec<String> {
    machine.asked().iter().filter_map(|call| Some(call.split_once("--signal ")?.1.to_owned())).collect()
}

async fn pass(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

#[tokio::test(start_paused = true)]
async fn only_the_replaced_api_server_is_killed_and_only_after_its_time() {
    for (setting, listens, killed) in [
        ("--v=1", false, vec!["SIGKILL kube-apiserver:old"]),
        // The kubelet is down, or the server waits for a load balancer.
        ("--v=1", true, vec![]),
        ("terminationGracePeriodSeconds", false, vec![]),
        ("--shutdown-watch-termination-grace-period=20s", false, vec![]),
        // Options add this one.
        ("--shutdown-watch-termination-grace-period=2s", false, vec!["SIGKILL kube-apiserver:old"]),
    ] {
        let (machine, containers) = control_plane();
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = socket.local_addr().unwrap();
        let _listener = if listens { Some(socket.listen(1_024).unwrap()) } else { None };
        let endpoint = "kubeadm.kubernetes.io/kube-apiserver.advertise-address.endpoint";
        let old = format!(
            "image: old\nsetting: '{setting}'\nmetadata: {{annotations: {{{endpoint}: '{address}'}}}}"
        );
        write_manifest(&machine, "kube-apiserver", &old);
        let kubeadm = async {
            pass(60).await;
            write_manifest(&machine, "kube-apiserver", "image: new");
            containers.lock().unwrap().push("kube-apiserver:new");
            pass(7).await;
            assert!(signals(&machine).is_empty());
            pass(60).await;
        };
        beside(&machine.host, &run_of(KubeadmVerb::UpgradeNode), false, kubeadm).await;
        assert_eq!(signals(&machine), killed, "{setting}, {listens}");
        assert!(machine.units.done().is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn the_api_server_restarts_with_etcd_when_that_has_ended_by_itself() {
    let (machine, containers) = control_plane();
    let kubeadm = async {
        pass(5).await;
        write_manifest(&machine, "etcd", "image: new");
        pass(25).await;
        assert_eq!(signals(&machine), ["SIGTERM kube-apiserver:old"]);
        assert!(machine.units.done().is_empty());
        *containers.lock().unwrap() = vec![API_SERVER];
        pass(1).await;
    };
    beside(&machine.host, &run_of(KubeadmVerb::UpgradeNode), true, kubeadm).await;
    assert_eq!(signals(&machine), ["SIGKILL kube-apiserver:old"]);
    assert_eq!(machine.units.done(), ["restart kubelet.service"]);
}

#[tokio::test(start_paused = true)]
async fn a_kubelet_of_the_next_minor_version_has_started_when_the_old_pods_have_ended() {
    let (machine, containers) = control_plane();
    let name = HostUnit::Kubelet.name();
    let unit = UnitStatus { file: format!("/etc/systemd/system/{name}"), ..UnitStatus::default() };
    machine.units.units.lock().unwrap().insert(name.to_owned(), unit);
    machine.write("cluster/bundle/new/bin/kubelet", "");
    machine.write("cluster/before.json", r#"{"v":1,"target":"bundle/new","tree":"bundle/old","files":[]}"#);
    machine.apply(&HostAction::Select { tree: "bundle/new".parse().unwrap() }).await.unwrap();
    let start = async {
        machine.apply(&HostAction::Start { unit: HostUnit::Kubelet }).await.unwrap();
        containers.lock().unwrap().clone()
    };
    let kubelet = async {
        pass(3).await;
        containers.lock().unwrap().retain(|id| *id != API_SERVER);
        pass(3).await;
        *containers.lock().unwrap() = vec!["etcd:new"];
    };
    assert_eq!(tokio::join!(start, kubelet).0, ["etcd:new"]);
}

#[tokio::test]
async fn only_a_kubelet_that_an_upgrade_has_stopped_is_started_again() {
    let machine = Machine::new(|_| ok(""));
    upgrade_kubelet::resume(&machine.host).await.unwrap();
    assert!(machine.units.done().is_empty());
    machine.write("cluster/kubelet-stopped", "1");
    for _ in 0..2 {
        upgrade_kubelet::resume(&machine.host).await.unwrap();
    }
    assert_eq!(machine.units.done(), ["restart kubelet.service"]);
}

/// Plays a process of a part in the slice of its pod, and returns the name of that slice.
fn start_process(machine: &Machine, id: u32, part: &str) -> String {
    let slice = format!("kubepods-pod{id}.slice");
    for (file, text) in [("comm", part), ("cmdline", part), ("cgroup", slice.as_str())] {
        machine.write(&format!("root/proc/{id}/{file}"), text);
    }
    let unit = UnitStatus { active: "active".to_owned(), ..UnitStatus::default() };
    machine.units.units.lock().unwrap().insert(slice.clone(), unit);
    slice
}

#[tokio::test(start_paused = true)]
async fn an_api_server_of_the_interim_manifest_never_counts_as_the_new_one() {
    const LAST: &str = "{metadata: {labels: {tier: a}}, spec: {containers: [{image: 'a:v1.33.4'}]}}";
    for (old_pod_ends, outdated) in [(true, vec![1]), (false, vec![1, 3])] {
        let machine = Machine::new(|_| ok(""));
        let slice = start_process(&machine, 1, "kube-apiserver");
        // Its pod never ends, so the call lasts until its time limit.
        start_process(&machine, 2, "kube-scheduler");
        let all = ["kube-apiserver", "kube-scheduler"].map(|part| Change {
            path: format!("etc/kubernetes/manifests/{part}.yaml"),
            before: None,
            after: LAST.to_owned().into(),
        });
        let manifest = machine.base.join("root").join(&all[0].path);
        let is_last = || fs::read_to_string(&manifest).unwrap() == LAST;
        let kubelet = async {
            pass(2).await;
            if old_pod_ends {
                machine.units.units.lock().unwrap().remove(&slice);
            }
            sleep(Duration::from_millis(400)).await;
            assert!(!is_last(), "the kubelet may not have noted the end yet");
            pass(1).await;
            assert_eq!(is_last(), old_pod_ends);
            start_process(&machine, 3, "kube-apiserver");
        };
        let (found, ()) = tokio::join!(pods::replace(&machine.host, &all), kubelet);
        assert_eq!(Vec::from_iter(found.unwrap()), outdated);
    }
}

#[tokio::test(start_paused = true)]
async fn a_kubelet_that_is_late_with_a_pod_is_restarted_once() {
    let (machine, _) = control_plane();
    let mut watchdog = Watchdog::start();
    for (seconds, restarts) in [(59, 0), (2, 1), (600, 0)] {
        pass(seconds).await;
        watchdog.pod_is_missing(&machine.host).await;
        assert_eq!(machine.units.done(), vec!["restart kubelet.service"; restarts]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_kills_only_what_the_kubelet_does_not_stop() {
    let (machine, containers) = control_plane();
    containers.lock().unwrap().push("web:1");
    let kubelet = async {
        pass(31).await;
        containers.lock().unwrap().retain(|id| *id != "etcd:old");
    };
    tokio::join!(crate::etcd::restore::stop_control_plane(&machine.host, 120), kubelet).0.unwrap();
    assert_eq!(signals(&machine), ["SIGKILL kube-apiserver:old"]);
}
