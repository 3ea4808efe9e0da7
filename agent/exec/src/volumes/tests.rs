//! Backups and restores with the restic on `PATH`, a folder as target, and a real API server with its volume controllers.
//! Only the container runtime is played.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use qb_model::action::VolumeRestore;
use qb_model::ids::{Digest, Millis, NodeId};
use qb_targets::Store;
use qb_targets::restic::{Repositories, Repository, Server};
use serde_json::{Value, json};

use super::job::{BackupPlan, Job, Keep, Place, Places, Report, RestoreJob, RestoredClaim};
use super::restic::Snapshot;
use super::{OWN_PASSWORD, check_age, on_host, own_password, restore};
use crate::addons::application::tests::cluster::Cluster;
use crate::host::Host;
use crate::host::dir::Dir;
use crate::host::programs::{Call, Output, Programs};
use crate::service::progress::StepError;

const REPOSITORY: &str = "lyon-01010101.volumes-c1.0202020202020202-0303030303030303";

/// Runs programs for real, except `ctr`. A command in a container is noted, and fails if it is `false`. A backup
/// of a folder with the file `vanishes` ends as if restic had missed that file.
struct WithRuntime(Box<dyn Programs>, Arc<Mutex<Vec<String>>>);

impl Programs for WithRuntime {
    fn run(&self, call: Call) -> BoxFuture<'_, Result<Output, StepError>> {
        let args = Vec::from_iter(call.args.iter().map(String::as_str));
        let (status, stdout) = match (call.name(), &args[..]) {
            ("ctr", [_, _, _, _, "containers", ..]) => (0, "c"),
            ("ctr", [.., "tasks", "list"]) => (0, "c 7 RUNNING"),
            ("ctr", [.., "c", command]) => {
                self.1.lock().push((*command).to_owned());
                (i32::from(*command == "false"), "")
            }
            (name, _) => {
                self.1
                    .lock()
                    .extend((name == "restic" && args.contains(&"backup")).then(|| "backup".to_owned()));
                let lacks_files = name == "restic"
                    && args.last().is_some_and(|folder| Path::new(folder).join("vanishes").exists());
                return Box::pin(async move {
                    let output = self.0.run(call).await?;
                    Ok(if lacks_files { Output { status: Some(3), ..output } } else { output })
                });
            }
        };
        Box::pin(std::future::ready(Ok(Output {
            status: Some(status),
            stdout: stdout.into(),
            tail: String::new(),
        })))
    }
}

struct Site {
    cluster: Cluster,
    host: Host,
    /// The commands in containers, and restic's backups.
    ran: Arc<Mutex<Vec<String>>>,
    target: tempfile::TempDir,
}

fn restic() -> PathBuf {
    let path = std::env::var_os("PATH").unwrap();
    let found = std::env::split_paths(&path).map(|dir| dir.join("restic")).find(|file| file.is_file());
    found.expect("restic is missing: `.ci/setup apiserver` installs it")
}

fn order(claims: &str, until_ms: Option<u64>, replace: bool) -> VolumeRestore {
    VolumeRestore {
        cluster: "c1".parse().unwrap(),
        node: NodeId([2; 32]),
        repository: String::new(),
        password: Vec::new(),
        claims: claims.to_owned(),
        until_ms: until_ms.map(Millis),
        replace,
    }
}

impl Site {
    async fn start() -> Self {
        let (mut cluster, ran) = (Cluster::start().await, Arc::<Mutex<Vec<String>>>::default());
        cluster.start_volume_controllers();
        let mut host = cluster.another_host();
        host.programs = Box::new(WithRuntime(host.programs, ran.clone()));
        fs::create_dir_all(host.root.path().join("usr/bin")).unwrap();
        symlink(restic(), host.root.path().join("usr/bin/restic")).unwrap();
        own_password(&host.dir).unwrap();
        let site = Self { cluster, host, ran, target: tempfile::tempdir().unwrap() };
        for name in ["old", "new"] {
            site.create(&json!({"kind": "Node", "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name}}}));
        }
        site
    }

    fn create(&self, object: &Value) {
        let mut object = object.clone();
        object["apiVersion"] = "v1".into();
        self.cluster.try_run("kubectl create --validate=false -f -", &object.to_string()).unwrap();
    }

    fn path(&self, on_node: &str) -> PathBuf {
        self.host.root.path().join(on_node.trim_start_matches('/'))
    }

    /// A claim in `default` with a volume of this source on a node.
    fn add_claim(&self, name: &str, node: &str, mut spec: Value) {
        let term = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]});
        spec["nodeAffinity"] = json!({"required": {"nodeSelectorTerms": [term]}});
        (spec["capacity"], spec["accessModes"]) = (json!({"storage": "1Gi"}), json!(["ReadWriteOnce"]));
        spec["claimRef"] = json!({"namespace": "default", "name": name});
        self.create(&json!({"kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}));
        let spec = json!({"volumeName": name, "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        self.create(&json!({"kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}));
    }

    /// A claim on the node `old` whose folder has the file `rows`.
    fn add_local(&self, name: &str) -> PathBuf {
        self.add_claim(name, "old", json!({"hostPath": {"path": format!("/data/{name}")}}));
        let folder = self.path(&format!("data/{name}"));
        fs::create_dir_all(&folder).unwrap();
        fs::write(folder.join("rows"), "1").unwrap();
        folder
    }

    /// A running pod on the node `old`.
    fn add_pod(&self, name: &str, claims: &[&str], annotations: &Value) {
        let volumes = Vec::from_iter(
            claims.iter().map(|it| json!({"name": it, "persistentVolumeClaim": {"claimName": it}})),
        );
        let owner = json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "1", "controller": true});
        let metadata = json!({"name": name, "annotations": annotations, "ownerReferences": [owner]});
        let spec =
            json!({"nodeName": "old", "volumes": volumes, "containers": [{"name": "db", "image": "db"}]});
        self.create(&json!({"kind": "Pod", "metadata": metadata, "spec": spec}));
        let status = json!({"status": {"phase": "Running", "containerStatuses": [{"name": "db"}]}});
        self.cluster
            .try_run(&format!("kubectl patch pod {name} --subresource=status --type=merge -p {status}"), "")
            .unwrap();
    }

    async fn serve(&self, keep: Option<Keep>) -> (Server, Places) {
        let holder = Repositories::new(Store::folder(self.target.path().into()), self.host.dir.path().into());
        let repository = Repository::at(&holder, REPOSITORY);
        let is_new = repository.prepare().await.unwrap();
        let server = Server::start(vec![repository]).await.unwrap();
        let place = Place {
            name: "target nas".to_owned(),
            is_new,
            kib_per_s: 0,
            is_upkeep_due: keep.is_some(),
            keep,
        };
        let places = Places { port: server.port, token: server.token.clone(), all: vec![place] };
        (server, places)
    }

    async fn back_up(&self, taken: u64, keep: Option<Keep>) -> Report {
        let (_server, places) = self.serve(keep).await;
        let plan = BackupPlan { taken: Millis(taken), places, lists_uncovered: true };
        on_host(&self.host, &Job::BackUp("old".parse().unwrap(), plan)).await.unwrap()
    }

    /// Restores on a node, binds every claim twice, and restarts pods. Returns the sentences about the claims.
    async fn restore(&self, number: u8, node: &str, order: VolumeRestore) -> Vec<String> {
        let job = RestoreJob {
            order,
            intent: Digest([number; 32]),
            accepted: Millis(number.into()),
            host: node.parse().unwrap(),
        };
        let (_server, places) = self.serve(None).await;
        let (report, mut lines) =
            (on_host(&self.host, &Job::Restore(job.clone(), places)).await.unwrap(), Vec::new());
        assert_eq!(report.problems, [""; 0], "{:?}", report.lines);
        let pods = self.cluster.get("pods");
        for claim in &report.restored {
            let bind = Job::Bind(job.clone(), claim.clone());
            lines.extend(
                on_host(&self.host, &bind).await.map_or_else(|error| vec![error.text], |bound| bound.lines),
            );
            let volumes = self.cluster.get("pv");
            let _ = on_host(&self.host, &bind).await;
            let uids = |all: &Value| {
                Vec::from_iter(
                    all["items"].as_array().unwrap().iter().map(|it| it["metadata"]["uid"].clone()),
                )
            };
            assert_eq!(uids(&self.cluster.get("pv")), uids(&volumes), "the second time changes nothing");
        }
        assert_eq!(
            self.cluster.get("pods")["items"],
            pods["items"],
            "no pod restarts before all claims have switched"
        );
        for claim in report.restored.into_iter().filter(|_| job.order.replace) {
            let restarted = on_host(&self.host, &Job::RestartPods(job.clone(), claim)).await;
            lines.extend(restarted.unwrap_or_default().lines);
        }
        lines
    }

    /// The node and the folder of a bound claim.
    fn volume_of(&self, claim: &str) -> (String, PathBuf) {
        let claim = self.cluster.get(&format!("pvc {claim}"));
        assert_eq!(claim["status"]["phase"], "Bound");
        let spec =
            &self.cluster.get(&format!("pv {}", claim["spec"]["volumeName"].as_str().unwrap()))["spec"];
        let node =
            &spec["nodeAffinity"]["required"]["nodeSelectorTerms"][0]["matchExpressions"][0]["values"][0];
        (node.as_str().unwrap().to_owned(), self.path(spec["hostPath"]["path"].as_str().unwrap()))
    }

    /// Runs restic on the target's folder, without qb.
    fn plain_restic(&self, args: &[&str]) -> String {
        let mut command = std::process::Command::new(restic());
        command.arg("--repo").arg(self.target.path().join(REPOSITORY));
        let output = command
            .arg("--password-file")
            .arg(self.host.dir.path().join(OWN_PASSWORD))
            .arg("--no-cache")
            .args(args);
        let output = output.output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}

fn rows(folder: &Path) -> String {
    fs::read_to_string(folder.join("rows")).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_claim_comes_back_beside_itself_and_in_its_place_on_another_node() {
    let site = Site::start().await;
    let folder = site.add_local("db");
    let mut large = vec![0; 3 << 20];
    getrandom::fill(&mut large).unwrap();
    fs::write(folder.join("large"), &large).unwrap();
    fs::set_permissions(&folder, fs::Permissions::from_mode(0o750)).unwrap();
    site.add_pod("db-0", &["db"], &json!({}));
    assert_eq!(site.back_up(1_000, None).await.volumes[0].stored, [0]);
    fs::write(folder.join("rows"), "1 2").unwrap();
    assert_eq!(site.back_up(2_000, None).await.volumes[0].stored, [0]);
    fs::write(folder.join("rows"), "1 2 3").unwrap();
    assert_eq!(
        site.plain_restic(&["dump", "--host=default/db", "latest", folder.join("rows").to_str().unwrap()]),
        "1 2"
    );

    let lines = site.restore(1, "old", order("default/db", Some(1_999), false)).await;
    let beside = lines[0].split(' ').nth(3).unwrap().strip_prefix("default/").unwrap();
    assert!(beside.starts_with("db-restored-"), "{lines:?}");
    assert_eq!(
        (rows(&site.volume_of(beside).1), site.volume_of("db")),
        ("1".to_owned(), ("old".to_owned(), folder.clone()))
    );
    assert_eq!(site.cluster.get("pod db-0")["metadata"]["deletionTimestamp"], Value::Null);

    let lines = site.restore(4, "unknown", order("default/db", None, true)).await;
    assert_eq!(site.volume_of("db").1, folder, "{lines:?}");

    let lines = site.restore(3, "new", order("", None, true)).await;
    let (node, restored) = site.volume_of("db");
    assert_eq!(
        (node.as_str(), rows(&restored), rows(&folder)),
        ("new", "1 2".to_owned(), "1 2 3".to_owned()),
        "{lines:?}"
    );
    assert!(fs::read(restored.join("large")).unwrap() == large);
    assert_eq!(fs::metadata(&restored).unwrap().permissions().mode() & 0o777, 0o750);
    assert_ne!(site.cluster.get("pod db-0")["metadata"]["deletionTimestamp"], Value::Null);

    let lines = site.restore(2, "old", order("default", Some(1_999), true)).await;
    assert_eq!(
        (lines, site.volume_of("db").1),
        (vec!["default/db was restored by a later order".to_owned()], restored)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_enclose_a_backup_and_every_volume_without_one_is_named() {
    let site = Site::start().await;
    for name in ["data", "log", "failing", "excluded"] {
        site.add_local(name);
    }
    site.cluster.try_run("kubectl annotate pvc excluded backup.qb.io/exclude=true", "").unwrap();
    site.add_claim("missing", "old", json!({"local": {"path": "/data/missing"}}));
    site.add_claim("of-new", "new", json!({"local": {"path": "/data/data"}}));
    site.add_claim("of-lost", "lost", json!({"local": {"path": "/data/data"}}));
    site.add_claim("remote", "old", json!({"nfs": {"server": "nas.example", "path": "/a"}}));
    site.add_pod(
        "a",
        &["data", "log"],
        &json!({"backup.qb.io/before": r#"["freeze"]"#, "backup.qb.io/after": r#"["thaw"]"#}),
    );
    site.add_pod(
        "b",
        &["failing"],
        &json!({"backup.qb.io/before": r#"["false"]"#, "backup.qb.io/after": r#"["undo"]"#}),
    );
    let report = site.back_up(1_000, None).await;
    assert_eq!(*site.ran.lock(), ["freeze", "backup", "backup", "thaw", "false", "undo"]);
    let outcomes = Vec::from_iter(
        report.volumes.iter().map(|it| (it.claim.as_str(), it.stored.len(), it.problem.is_some())),
    );
    assert_eq!(
        outcomes,
        [
            ("default/data", 1, false),
            ("default/failing", 0, true),
            ("default/log", 1, false),
            ("default/missing", 0, true)
        ]
    );
    assert_eq!(
        Vec::from_iter(report.uncovered.iter().map(|it| it.0.as_str())),
        ["default/of-lost", "default/remote"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn upkeep_deletes_old_snapshots_and_finds_lost_data() {
    let site = Site::start().await;
    site.add_local("db");
    site.back_up(1_000, None).await;
    let report = site.back_up(2_000, Some(Keep::default())).await;
    assert_eq!((report.upkept, report.problems), (vec![0], Vec::new()));
    let left: Vec<Value> = serde_json::from_str(&site.plain_restic(&["snapshots", "--json"])).unwrap();
    assert_eq!(left.len(), 1);
    assert!(left[0]["tags"].as_array().unwrap().contains(&json!("taken=2000")), "{left:?}");

    let data = Dir::open(&site.target.path().join(REPOSITORY).join("data")).unwrap();
    let packs = data
        .names()
        .unwrap()
        .into_iter()
        .flat_map(|name| fs::read_dir(data.path().join(name.as_str())).unwrap());
    // The smallest pack has the rows. restic has the others, with its trees, in its cache.
    fs::remove_file(
        packs.map(|pack| pack.unwrap().path()).min_by_key(|pack| fs::metadata(pack).unwrap().len()).unwrap(),
    )
    .unwrap();
    let report = site.back_up(3_000, Some(Keep { hourly: 9, ..Keep::default() })).await;
    assert_eq!((report.upkept.len(), report.problems.len()), (0, 1), "{:?}", report.problems);
}

#[tokio::test(flavor = "multi_thread")]
async fn neither_a_snapshot_that_lacks_files_nor_a_new_volume_displaces_a_whole_one() {
    let site = Site::start().await;
    let folder = site.add_local("db");
    site.back_up(1_000, None).await;
    site.plain_restic(&["backup", "--host=default/db", folder.to_str().unwrap()]);
    fs::write(folder.join("rows"), "1 2").unwrap();
    fs::write(folder.join("vanishes"), "").unwrap();
    let report = site.back_up(2_000, Some(Keep::default())).await;
    assert!(report.volumes[0].stored.is_empty() && report.volumes[0].problem.is_some(), "{report:?}");

    site.restore(1, "old", order("default/db", None, true)).await;
    assert_eq!(rows(&site.volume_of("db").1), "1");
    assert_ne!(site.volume_of("db").1, folder);
    let report = site.back_up(3_000, Some(Keep::default())).await;
    assert_eq!((report.upkept, report.problems), (vec![0], Vec::new()));
    let left: Vec<Value> = serde_json::from_str(&site.plain_restic(&["snapshots", "--json"])).unwrap();
    let mut times = Vec::from_iter(left.iter().map(|it| it["tags"][0].as_str().unwrap_or("by hand")));
    times.sort_unstable();
    assert_eq!(times, ["by hand", "taken=1000", "taken=2000", "taken=3000"]);
}

#[test]
fn a_restore_cannot_be_cited_after_a_week() {
    let week = 7 * qb_model::limits::DAY_MS;
    for (now, is_allowed) in [(0, true), (5 + week, true), (6 + week, false)] {
        assert_eq!(check_age(Millis(5), Millis(now)).is_ok(), is_allowed, "{now}");
    }
}

#[test]
fn a_claim_that_the_node_no_longer_had_is_restored_only_by_its_name() {
    let snapshot = |place: usize, name: &str, taken| {
        let claim = RestoredClaim { name: name.to_owned(), ..RestoredClaim::default() };
        (
            place,
            Snapshot {
                id: String::new(),
                claim,
                folder: String::new(),
                taken: Millis(taken),
                is_whole: true,
            },
        )
    };
    let all = [
        (0, "a/moved", 1),
        (0, "a/db", 3),
        (1, "a/db", 1),
        (1, "a/db", 3),
        (1, "b/late", 2),
        (0, "b/late", 1),
    ];
    let all = all.map(|(place, name, taken)| snapshot(place, name, taken));
    for (claims, until, wanted, left) in [
        ("", None, "a/db@3 a/db@3 b/late@2", "a/moved@1"),
        ("a", None, "a/db@3 a/db@3", "a/moved@1"),
        ("a/moved", None, "a/moved@1", ""),
        ("", Some(1), "a/db@1 a/moved@1 b/late@1", ""),
        ("a/d", None, "", ""),
    ] {
        let chosen = restore::choose(&order(claims, until, false), &all).map(|claims| {
            Vec::from_iter(claims.iter().flatten().map(|(_, it)| format!("{}@{}", it.claim.name, it.taken.0)))
                .join(" ")
        });
        assert_eq!(chosen, [wanted, left], "{claims:?} {until:?}");
    }
}
