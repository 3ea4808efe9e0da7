//! A restore with programs that are played: what runs follows from the manifests that are there.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use qb_drivers::host_step::HostAction;
use qb_drivers::kubeadm::upkeep::BackupRecord;
use qb_model::ids::Millis;
use sha2::{Digest as _, Sha256};

use super::*;
use crate::host::dir::Dir;
use crate::host::helper::actions::{apply, check};
use crate::host::programs::{Output, Programs};
use crate::host::status::StatusFile;
use crate::lifecycle::cleanup::tests::NotedUnits;

const SNAPSHOT_TEXT: &str = "a snapshot";

#[derive(Clone, Default)]
struct Played {
    root: PathBuf,
    asked: Arc<Mutex<Vec<String>>>,
    /// Control plane nodes that the API knows.
    nodes: Arc<Mutex<Vec<String>>>,
    /// Whether etcdctl is killed before it is done.
    killed: Arc<Mutex<bool>>,
    /// What etcdctl says that it can do.
    help: Arc<Mutex<&'static str>>,
    /// Whether etcd has an alarm, and how many more calls it leaves unanswered.
    alarm: Arc<Mutex<(bool, u8)>>,
}

impl Played {
    fn answer(&self, call: &Call) -> Output {
        let args: Vec<&str> =
            call.args.iter().map(String::as_str).filter(|a| !a.starts_with("--kube")).collect();
        let ok =
            |text: &str| Output { status: Some(0), stdout: text.as_bytes().to_vec(), ..Output::default() };
        let there = |part: &str| self.root.join(format!("{MANIFESTS}/{part}.yaml")).exists();
        match (call.name(), args.as_slice()) {
            ("ctr", [.., "containers", "list", "-q", filter]) => {
                let part = filter.split("==").nth(1).unwrap().split(',').next().unwrap();
                // A workload has a container of that name as well.
                let all = !filter.ends_with(r#",labels."io.kubernetes.pod.namespace"==kube-system"#);
                ok(&format!("{part}\n{}", if all { "workload\n" } else { "" }))
            }
            ("ctr", [.., "tasks", "list"]) => {
                let parts = PARTS.iter().filter(|p| there(p)).map(|p| format!("{p} 1 RUNNING\n"));
                ok(&format!("workload 9 RUNNING\n{}", parts.collect::<String>()))
            }
            ("etcdctl", ["snapshot", "restore", "--help"]) => ok(*self.help.lock().unwrap()),
            ("etcdctl", ["snapshot", "status", ..]) => ok(r#"{"revision":41,"totalKey":12}"#),
            ("etcdctl", ["snapshot", "restore", file, rest @ ..]) => {
                assert!(PARTS.iter().all(|p| !there(p)), "something runs");
                assert_eq!(fs::read_to_string(file).unwrap(), SNAPSHOT_TEXT);
                self.asked.lock().unwrap().push(rest[1..].join(" "));
                let data = self.root.join(RESTORING).join("member");
                fs::create_dir_all(&data).unwrap();
                if std::mem::take(&mut *self.killed.lock().unwrap()) {
                    return Output::default();
                }
                fs::write(data.join("db"), "restored").unwrap();
                ok("")
            }
            ("etcdctl", [.., "member", "list", _]) => {
                let mut alarm = self.alarm.lock().unwrap();
                let Some(left) = alarm.1.checked_sub(1) else {
                    let members = vec![r#"{"ID":1}"#; self.nodes.lock().unwrap().len().max(1)];
                    return ok(&format!(r#"{{"members":[{}]}}"#, members.join(",")));
                };
                alarm.1 = left;
                Output { status: Some(1), ..Output::default() }
            }
            ("etcdctl", [.., "endpoint", "status", _, _]) => {
                ok(r#"[{"Status":{"dbSize":9,"dbSizeInUse":9}}]"#)
            }
            ("etcdctl", [.., "alarm", "disarm"]) => {
                self.alarm.lock().unwrap().0 = false;
                ok("")
            }
            ("kubectl", [_, "get", "nodes", ..]) => ok(&self.nodes.lock().unwrap().join(" ")),
            ("kubectl", [_, "delete", "node", name, ..]) => {
                self.nodes.lock().unwrap().retain(|n| n != name);
                ok("")
            }
            ("kubectl", [_, "delete", "pods", ..]) => {
                self.asked.lock().unwrap().push(args.join(" "));
                ok("")
            }
            ("kubectl", [_, "get", "configmap", ..]) => {
                ok(r#"{"metadata":{"resourceVersion":"7"},"data":{}}"#)
            }
            other => panic!("{other:?}"),
        }
    }
}

impl Programs for Played {
    fn run(&self, call: Call) -> BoxFuture<'_, Result<Output, StepError>> {
        let output = self.answer(&call);
        Box::pin(async move { Ok(output) })
    }
}

struct Machine {
    _temp: tempfile::TempDir,
    base: PathBuf,
    host: Host,
    played: Played,
}

fn write(path: &Path, content: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

fn digest() -> Digest {
    Digest(Sha256::digest(SNAPSHOT_TEXT).into())
}

fn machine() -> Machine {
    let temp = tempfile::tempdir().unwrap();
    let base = fs::canonicalize(temp.path()).unwrap();
    let root = base.join("root");
    for part in PARTS {
        write(&root.join(format!("{MANIFESTS}/{part}.yaml")), &format!("the {part}"));
    }
    write(&root.join(DATA).join("db"), "before");
    write(&root.join("etc/kubernetes/admin.conf"), "x");
    let backup = BackupRecord {
        v: 1,
        cluster: "c1".parse().unwrap(),
        taken: Millis(7),
        asked: None,
        version: "1.20.2".parse().unwrap(),
        digest: digest(),
        bytes: 10,
        revision: 41,
        keys: 12,
    };
    let folder = base.join("cluster/backups").join(backup_name(Millis(7)));
    write(&folder.join("record.json"), &serde_json::to_string(&backup).unwrap());
    write(&folder.join(SNAPSHOT), SNAPSHOT_TEXT);
    write(&base.join("cluster/tree/bin/etcdctl"), "");
    let played = Played { root: root.clone(), ..Played::default() };
    let host = Host {
        cluster: "c1".parse().unwrap(),
        dir: Dir::open(&base.join("cluster")).unwrap(),
        root: Dir::open(&root).unwrap(),
        programs: Box::new(played.clone()),
        units: Box::<NotedUnits>::default(),
        status: StatusFile::default(),
    };
    host.dir.point(&rel_path("current").unwrap(), "tree").unwrap();
    Machine { _temp: temp, base, host, played }
}

fn steps(order: u64) -> Vec<HostAction> {
    let (backup, order, name) = (digest(), Generation(order), "h1".parse::<HostName>().unwrap());
    vec![
        HostAction::CheckBackup { backup },
        HostAction::Park { order, limit_s: 5 },
        HostAction::RestoreStore { backup, order, name: name.clone(), address: "10.77.0.1".into() },
        HostAction::Unpark,
        HostAction::OnlyControlPlane { name, version: "1.20.2".parse().unwrap() },
    ]
}

impl Machine {
    async fn run(&self, order: u64) -> Result<(), StepError> {
        for action in steps(order) {
            if !check(&self.host, &action).await? {
                apply(&self.host, &action).await?;
                let once = matches!(action, HostAction::CheckBackup { .. });
                assert!(once || check(&self.host, &action).await?, "{action:?}");
            }
        }
        Ok(())
    }

    fn read(&self, path: &str) -> String {
        fs::read_to_string(self.base.join("root").join(path)).unwrap_or_default()
    }
}

#[tokio::test]
async fn a_store_of_one_member_takes_the_place_of_the_old_one() {
    let machine = machine();
    machine.played.nodes.lock().unwrap().extend(["h1", "h2", "h3"].map(str::to_owned));
    machine.run(9).await.unwrap();
    let wanted = "--name=h1 --initial-cluster=h1=https://10.77.0.1:2380 --initial-advertise-peer-urls=https://10.77.0.1:2380";
    assert_eq!(*machine.played.asked.lock().unwrap(), [wanted]);
    assert_eq!(
        (machine.read("var/lib/etcd/member/db"), machine.read("var/lib/etcd/before-9/db")),
        ("restored".into(), "before".into())
    );
    for part in PARTS {
        assert_eq!(machine.read(&format!("{MANIFESTS}/{part}.yaml")), format!("the {part}"));
    }
    assert_eq!(*machine.played.nodes.lock().unwrap(), ["h1"]);
    // The same order once more changes nothing; another one does it again.
    machine.run(9).await.unwrap();
    assert_eq!(machine.played.asked.lock().unwrap().len(), 1);
    machine.run(10).await.unwrap();
    assert_eq!(machine.played.asked.lock().unwrap().len(), 2);
    assert!(!machine.base.join("root/var/lib/etcd/before-9").exists(), "one is enough");
    assert_eq!(machine.read("var/lib/etcd/before-10/db"), "restored");
}

#[tokio::test]
async fn who_watches_the_cluster_is_made_to_list_it_anew_where_the_program_can() {
    let machine = machine();
    machine.played.nodes.lock().unwrap().push("h1".into());
    *machine.played.help.lock().unwrap() =
        "OPTIONS:\n --bump-revision=0 how much\n --mark-compacted[=false]\n";
    // One of the same backup goes further still: what was seen since the first one is behind it as well.
    for order in [9, 10] {
        machine.run(order).await.unwrap();
        let asked = machine.played.asked.lock().unwrap().pop().unwrap();
        let wanted = format!(" --bump-revision={order}000000000 --mark-compacted");
        assert!(asked.ends_with(&wanted), "{asked}");
    }
}

#[tokio::test]
async fn one_that_was_cut_off_goes_on_and_keeps_the_data_of_before() {
    let machine = machine();
    machine.played.nodes.lock().unwrap().push("h1".into());
    *machine.played.killed.lock().unwrap() = true;
    assert!(machine.run(9).await.is_err());
    assert_eq!(machine.read("var/lib/etcd/member/db"), "before");
    assert!(machine.base.join("cluster/parked/etcd").exists());
    // As if it had ended after the new data was in place, and before that was noted.
    fs::rename(
        machine.base.join("root/var/lib/etcd/member"),
        machine.base.join("root/var/lib/etcd/before-9"),
    )
    .unwrap();
    write(&machine.base.join("root/var/lib/etcd/member/db"), "half");
    machine.run(9).await.unwrap();
    assert_eq!(
        (machine.read("var/lib/etcd/member/db"), machine.read("var/lib/etcd/before-9/db")),
        ("restored".into(), "before".into())
    );
}

#[tokio::test]
async fn nothing_is_stopped_for_a_backup_that_is_not_there_or_not_whole() {
    let machine = machine();
    let folder = machine.base.join("cluster/backups").join(backup_name(Millis(7)));
    fs::write(folder.join(SNAPSHOT), "another").unwrap();
    let error = machine.run(9).await.unwrap_err();
    assert!(error.text.contains("has changed since the backup"), "{error:?}");
    fs::remove_dir_all(folder).unwrap();
    let error = machine.run(9).await.unwrap_err();
    assert!(error.text.contains("has no backup") && error.remedy.contains("qb cluster show c1"), "{error:?}");
    assert_eq!(machine.read(&format!("{MANIFESTS}/etcd.yaml")), "the etcd");
}

#[tokio::test]
async fn a_cluster_begins_with_what_root_put_beside_the_executor() {
    let mut machine = machine();
    let executor = machine.base.join("exec");
    let (own, adopted) = (executor.join("clusters/c1"), executor.join("adopted/c1"));
    write(&own.join("tree/bin/etcdctl"), "");
    machine.host.dir = Dir::open(&own).unwrap();
    machine.host.dir.point(&rel_path("current").unwrap(), "tree").unwrap();
    fs::remove_dir_all(machine.base.join("root/etc/kubernetes/manifests")).unwrap();
    machine.played.nodes.lock().unwrap().extend(["h1", "h7", "h8"].map(str::to_owned));
    let (order, name) = (Generation(3), "h1".parse::<HostName>().unwrap());
    let adopt =
        |snapshot| HostAction::Adopt { snapshot, order, name: name.clone(), address: "10.77.0.1".into() };
    let cluster = "c1".parse().unwrap();
    assert_eq!(adopt::adopted(&executor, &cluster).unwrap(), None);
    assert!(
        apply(&machine.host, &adopt(digest())).await.unwrap_err().remedy.contains("qb backup adopt FILE")
    );

    let files = crate::lifecycle::join::kube::FILES.map(|file| (file.path, format!("the {}", file.path)));
    let files: std::collections::BTreeMap<_, _> = files.into_iter().collect();
    write(&adopted.join("identity.json"), &serde_json::json!({"v": 1, "files": files}).to_string());
    write(&adopted.join("snapshot.db"), SNAPSHOT_TEXT);
    assert_eq!(adopt::adopted(&executor, &cluster).unwrap(), None, "it is not complete");
    let about = serde_json::json!({
        "site": qb_model::ids::SiteId(digest()), "cluster": "c1", "taken": 7, "version": "1.20.2",
        "digest": digest(), "bytes": 10, "revision": 41, "keys": 12, "pods": "10.244.0.0/16", "services": null,
    });
    write(&adopted.join("backup.json"), &about.to_string());
    let found = adopt::adopted(&executor, &cluster).unwrap().unwrap();
    assert_eq!((found.snapshot, found.version.as_str()), (digest(), "1.20.2"));

    assert!(apply(&machine.host, &adopt(Digest([1; 32]))).await.unwrap_err().text.contains("has changed"));
    assert!(!check(&machine.host, &adopt(digest())).await.unwrap());
    apply(&machine.host, &adopt(digest())).await.unwrap();
    assert!(check(&machine.host, &adopt(digest())).await.unwrap());
    assert_eq!(machine.read("var/lib/etcd/member/db"), "restored");
    assert_eq!(machine.read("etc/kubernetes/pki/etcd/ca.key"), "the etcd/ca.key");
    for action in [
        HostAction::OnlyNode { name: name.clone(), version: "1.20.2".parse().unwrap() },
        HostAction::DropAdopted,
    ] {
        assert!(!check(&machine.host, &action).await.unwrap(), "{action:?}");
        apply(&machine.host, &action).await.unwrap();
        assert!(check(&machine.host, &action).await.unwrap(), "{action:?}");
    }
    assert_eq!(*machine.played.nodes.lock().unwrap(), ["h1"]);
    assert!(!adopted.exists(), "its secrets are gone");
    let asked = machine.played.asked.lock().unwrap();
    let restarts = |call: &String| call.contains("delete pods") && call.contains("k8s-app=kube-proxy");
    assert!(asked.iter().any(restarts), "kube-proxy still has the lost machine's address: {asked:?}");
}

#[tokio::test]
async fn a_cluster_begins_with_the_keys_for_secrets_of_its_backup_or_not_at_all() {
    use qb_drivers::options::inherited::{Inherited, PATH};
    const LOCAL: &str =
        "resources: [{resources: [secrets], providers: [{aescbc: {keys: [{secret: c2Vj}]}}]}]";
    let kms = LOCAL.replace("aescbc", "kms");
    // What the backup has, and what root puts beside it.
    for (carried, given) in [(Some(LOCAL), None), (None, Some(LOCAL)), (Some(kms.as_str()), None)] {
        let mut machine = machine();
        let (own, adopted) = (machine.base.join("exec/clusters/c1"), machine.base.join("exec/adopted/c1"));
        write(&own.join("tree/bin/etcdctl"), "");
        machine.host.dir = Dir::open(&own).unwrap();
        machine.host.dir.point(&rel_path("current").unwrap(), "tree").unwrap();
        fs::remove_dir_all(machine.base.join("root/etc/kubernetes/manifests")).unwrap();
        let files = crate::lifecycle::join::kube::FILES.map(|file| (file.path, "key\n".to_owned()));
        let mut files = std::collections::BTreeMap::from(files);
        files.extend(carried.map(|text| ("sa.key", Inherited::parse(text).added_to("key\n"))));
        write(&adopted.join("identity.json"), &serde_json::json!({"v": 1, "files": files}).to_string());
        write(&adopted.join("snapshot.db"), SNAPSHOT_TEXT);
        if let Some(text) = given {
            write(&adopted.join("encryption.yaml"), text);
        }
        let (name, address) = ("h1".parse().unwrap(), "10.77.0.1".into());
        let adopt = HostAction::Adopt { snapshot: digest(), order: Generation(3), name, address };
        let ended = apply(&machine.host, &adopt).await;
        if carried == Some(kms.as_str()) {
            let error = ended.unwrap_err();
            assert!(error.text.contains("KMS") && error.remedy.contains("c1/encryption.yaml"), "{error:?}");
            assert!(!machine.base.join("root/etc/kubernetes/pki").exists());
            continue;
        }
        ended.unwrap();
        assert!(machine.read(&PATH[1..]).contains("c2Vj"));
        assert!(Inherited::of(&machine.read("etc/kubernetes/pki/sa.key")) == Some(Inherited::parse(LOCAL)));
    }
}

#[tokio::test(start_paused = true)]
async fn the_data_stays_while_an_etcd_in_an_unknown_container_has_it_open() {
    let machine = machine();
    let path = machine.base.join("root/var/lib/etcd/member/snap/db");
    write(&path, "in use");
    let etcd = fs::File::open(&path).unwrap();
    etcd.lock().unwrap();
    let waited = machine.run(9).await.unwrap_err();
    let refused = apply(&machine.host, &steps(9)[2]).await.unwrap_err();
    for error in [waited, refused] {
        assert!(error.text.starts_with("a process still holds the lock on /var/lib/etcd/"), "{error:?}");
    }
    assert_eq!(machine.read("var/lib/etcd/member/snap/db"), "in use");

    let ends = async {
        sleep(Duration::from_secs(2)).await;
        etcd.unlock().unwrap();
    };
    tokio::join!(machine.run(9), ends).0.unwrap();
    assert_eq!(machine.read("var/lib/etcd/member/db"), "restored");
}

#[tokio::test]
async fn a_database_that_cannot_be_opened_is_replaced() {
    let machine = machine();
    write(&machine.base.join("root/var/lib/etcd/member/snap"), "not a directory");
    machine.run(9).await.unwrap();
    assert_eq!(machine.read("var/lib/etcd/member/db"), "restored");
}

#[tokio::test(start_paused = true)]
async fn only_the_alarms_of_a_backup_are_disarmed() {
    let machine = machine();
    let has_alarm = || machine.played.alarm.lock().unwrap().0;
    let api_is_ready = || async {
        sleep(Duration::from_secs(10)).await;
        if has_alarm() { Err(StepError::new("not ready", "wait")) } else { Ok(()) }
    };
    for (restore, unanswered, is_ready) in
        [(None, 0, false), (Some(9), 3, true), (None, 0, false), (Some(10), 99, false), (None, 0, true)]
    {
        if let Some(order) = restore {
            machine.run(order).await.unwrap();
        }
        *machine.played.alarm.lock().unwrap() = (true, unanswered);
        let ended = alarms::disarm_during(&machine.host, api_is_ready()).await;
        assert_eq!((ended.is_ok(), !has_alarm()), (is_ready, is_ready), "{restore:?}, {unanswered}");
    }
    // An API server can be ready beside `NOSPACE`.
    machine.run(11).await.unwrap();
    *machine.played.alarm.lock().unwrap() = (true, 1);
    alarms::disarm_during(&machine.host, async {
        sleep(Duration::from_millis(1)).await;
        Ok(())
    })
    .await
    .unwrap();
    assert!(!has_alarm() && !alarms::are_pending(&machine.host));
    // Other members have joined.
    machine.run(12).await.unwrap();
    machine.played.nodes.lock().unwrap().extend(["h1", "h2"].map(str::to_owned));
    *machine.played.alarm.lock().unwrap() = (true, 0);
    assert!(alarms::disarm_during(&machine.host, api_is_ready()).await.is_err());
    assert!(has_alarm() && !alarms::are_pending(&machine.host));
}
