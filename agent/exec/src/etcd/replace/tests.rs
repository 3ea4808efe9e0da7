//! A replacement against a played etcd and kubelet.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde_json::json;

use super::*;
use crate::etcd::restore::{DATABASE, STORE};
use crate::host::Host;
use crate::host::programs::{Call, Output, Programs};
use crate::host::status::StatusFile;
use crate::kubernetes::etcd::OWN;
use crate::kubernetes::etcd_upgrade::MANIFEST;
use crate::lifecycle::cleanup::tests::NotedUnits;

const POD: &str = "spec: {volumes: [{hostPath: {path: /var/lib/etcd}}], containers: [{command: [etcd, --name=h1, \
    --data-dir=/var/lib/etcd, '--initial-advertise-peer-urls=https://192.0.2.1:2380', --initial-cluster=alone]}]}";
const INTENT: Digest = Digest([1; 32]);
/// The id of the member that works.
const NEW: u64 = 9;
/// etcd's types of alarms.
const NOSPACE: u8 = 1;
const CORRUPT: u8 = 2;

#[derive(Default)]
struct Etcd {
    root: PathBuf,
    /// The id of this node's member, and whether it is a learner.
    own: Option<(u64, bool)>,
    is_third_down: bool,
    /// Whether the second member has begun a cluster of its own, and is the one that answers.
    is_second_alone: bool,
    /// The type of the active alarm.
    alarm: Option<u8>,
    /// The members whose data differs, each in its own way. This node's is 1, and answers if it is among them.
    corrupt: Vec<u8>,
    changes: Vec<String>,
    calls: usize,
    /// The call that has its effect and never returns.
    crash_at: usize,
}

impl Programs for Arc<Mutex<Etcd>> {
    fn run(&self, call: Call) -> BoxFuture<'_, Result<Output, StepError>> {
        let mut etcd = self.lock();
        let args = Vec::from_iter(call.args.iter().map(String::as_str).filter(|it| !it.starts_with("--")));
        let mut output = Output { status: Some(0), ..Output::default() };
        let asked =
            [2_u8, 3].into_iter().find(|n| call.args[0].ends_with(&format!(".{n}:2379"))).unwrap_or(1);
        let is_down =
            (call.args[0].ends_with(OWN) && etcd.own != Some((NEW, false)) && !etcd.corrupt.contains(&1))
                || (etcd.is_third_down && call.args[0] == "--endpoints=https://192.0.2.3:2379");
        match args[..] {
            _ if is_down => output.status = Some(1),
            ["endpoint", "health"] if etcd.alarm.is_some() => output.status = Some(1),
            ["endpoint", "hashkv"] => {
                let hash = if etcd.corrupt.contains(&asked) { asked } else { 77 };
                let found = json!({"header": {"revision": 5}, "hash": hash, "compact_revision": -1});
                output.stdout = json!([{"HashKV": found}]).to_string().into();
            }
            ["alarm", "list"] => {
                let list = etcd.alarm.map_or(json!({}), |alarm| json!({"alarms": [{"alarm": alarm}]}));
                output.stdout = list.to_string().into();
            }
            ["alarm", "disarm"] => {
                etcd.alarm = None;
                etcd.changes.push("disarm".to_owned());
            }
            ["member", "list"] => {
                let member = |n: u8, (id, is_learner): (u64, bool)| {
                    let url = |port: u16| [format!("https://192.0.2.{n}:{port}")];
                    json!({"ID": id, "name": format!("h{n}"), "peerURLs": url(2380), "clientURLs": url(2379), "isLearner": is_learner})
                };
                let mut all = vec![member(2, (2, false)), member(3, (3, false))];
                all.extend(etcd.own.map(|own| member(1, own)));
                if etcd.is_second_alone {
                    all.truncate(1);
                }
                output.stdout = json!({"members": all}).to_string().into();
            }
            ["member", verb, what] => {
                let manifest = fs::read_to_string(etcd.root.join(MANIFEST)).unwrap();
                assert!(manifest.contains("state=existing") && !manifest.contains("alone"), "{manifest}");
                assert_eq!(etcd.root.join(DATABASE).exists(), verb == "remove");
                etcd.own = (verb != "remove").then_some((NEW, verb == "add"));
                etcd.corrupt.retain(|member| *member != 1);
                etcd.changes.push(format!("{verb} {what}"));
            }
            _ => {}
        }
        etcd.calls += 1;
        if etcd.calls == etcd.crash_at {
            return Box::pin(std::future::pending());
        }
        Box::pin(async move { Ok(output) })
    }
}

fn machine(root: &Path, etcd: Etcd) -> (Host, Arc<Mutex<Etcd>>) {
    let root = fs::canonicalize(root).unwrap();
    let dir = Dir::open(&root).unwrap();
    for (path, text) in [
        (MANIFEST, POD),
        (DATABASE, "damaged"),
        ("var/lib/etcd/replaced-5/snap/db", "earlier"),
        ("var/lib/etcd/replaced-by-hand/snap/db", "theirs"),
        ("tree/bin/etcdctl", "x"),
    ] {
        write(&dir, path, text).unwrap();
    }
    std::os::unix::fs::symlink("tree", root.join(crate::host::files::CURRENT)).unwrap();
    let etcd = Arc::new(Mutex::new(Etcd { root: root.clone(), ..etcd }));
    let host = Host {
        cluster: "c1".parse().unwrap(),
        dir,
        root: Dir::open(&root).unwrap(),
        programs: Box::new(etcd.clone()),
        units: Box::<NotedUnits>::default(),
        status: StatusFile::default(),
    };
    (host, etcd)
}

fn job(cause: Cause) -> Job {
    let ip = |n: u8| IpAddr::from([192, 0, 2, n]);
    Job { cause, own: ip(1), others: vec![ip(2), ip(3)] }
}

/// One run of the helper beside a kubelet; none if it crashed.
async fn attempt(host: &Host, job: &Job, pod: &str) -> Option<Outcome> {
    let kubelet = async {
        tokio::time::sleep(Duration::from_secs(2)).await;
        write(&host.root, &format!("var/log/pods/kube-system_etcd-h1_{pod}/log"), "").unwrap();
    };
    let helper = tokio::time::timeout(Duration::from_secs(30), on_host::replace(host, job));
    tokio::join!(helper, kubelet).0.ok().map(Result::unwrap)
}

#[tokio::test(start_paused = true)]
async fn a_crash_at_any_step_ends_with_one_new_member_and_the_old_files() {
    for crash_at in 1..100 {
        let temp = tempfile::tempdir().unwrap();
        let (host, etcd) = machine(temp.path(), Etcd { own: Some((1, false)), crash_at, ..Etcd::default() });
        let job = job(Cause::Healing(INTENT));
        let has_crashed = attempt(&host, &job, "a").await.is_none();
        if has_crashed {
            let due = Record::read(&host.dir).unwrap().due(None, None);
            assert!(due == Some(job.cause) || etcd.lock().changes.is_empty());
            assert_eq!(attempt(&host, &job, "b").await, Some(Outcome::Done));
        }
        assert_eq!(etcd.lock().changes, ["remove 1", "add new", "promote 9"], "call {crash_at}");
        let kept = fs::read_dir(temp.path().join(STORE)).unwrap();
        let mut kept =
            Vec::from_iter(kept.map(|it| fs::read_to_string(it.unwrap().path().join("snap/db")).unwrap()));
        kept.sort();
        assert_eq!(kept, ["damaged", "theirs"]);
        let (record, newer) = (Record::read(&host.dir).unwrap(), Digest([2; 32]));
        assert_eq!([INTENT, newer].map(|it| record.due(None, Some(it))), [None, Some(Cause::Healing(newer))]);
        if !has_crashed {
            return;
        }
    }
    panic!("the replacement never ends");
}

#[tokio::test]
async fn nothing_changes_without_damage_or_without_a_majority() {
    let temp = tempfile::tempdir().unwrap();
    let (host, etcd) = machine(temp.path(), Etcd { own: Some((1, false)), ..Etcd::default() });
    let error = on_host::prepare(&host, &job(Cause::Healing(INTENT))).await.unwrap_err();
    assert!(error.text.contains("no damage"), "{error:?}");
    let order = job(Cause::Order(INTENT));
    etcd.lock().is_third_down = true;
    for result in [on_host::prepare(&host, &order).await, on_host::replace(&host, &order).await] {
        assert!(result.unwrap_err().text.contains("192.0.2.3:2380 is not healthy"));
    }
    etcd.lock().own = Some((NEW, false));
    assert_eq!(on_host::prepare(&host, &order).await, Ok(Outcome::Already));
    assert_eq!(Record::read(&host.dir).unwrap().due(Some(INTENT), None), None);
    assert!(etcd.lock().changes.is_empty());
    assert_eq!(fs::read_to_string(temp.path().join(MANIFEST)).unwrap(), POD);
}

#[tokio::test]
async fn nothing_changes_beside_an_empty_cluster_or_a_corrupt_member() {
    let alarmed =
        |corrupt| Etcd { own: Some((NEW, false)), alarm: Some(CORRUPT), corrupt, ..Etcd::default() };
    for (played, why) in [
        (Etcd { own: Some((NEW, false)), is_second_alone: true, ..Etcd::default() }, "does not know most"),
        (alarmed(vec![3]), "is that of h3"),
        (alarmed(vec![1, 3]), "do not have the same data"),
    ] {
        let temp = tempfile::tempdir().unwrap();
        let (host, etcd) = machine(temp.path(), played);
        let order = job(Cause::Order(INTENT));
        for result in [on_host::prepare(&host, &order).await, on_host::replace(&host, &order).await] {
            let error = result.unwrap_err();
            assert!(error.text.contains(why), "{error:?}");
        }
        assert!(etcd.lock().changes.is_empty());
        assert_eq!(fs::read_to_string(temp.path().join(MANIFEST)).unwrap(), POD);
    }
}

#[tokio::test(start_paused = true)]
async fn the_alarm_of_a_corrupt_member_is_disarmed_once_that_is_removed() {
    for crash_at in 1..100 {
        let temp = tempfile::tempdir().unwrap();
        let played = Etcd {
            own: Some((1, false)),
            alarm: Some(CORRUPT),
            corrupt: vec![1],
            crash_at,
            ..Etcd::default()
        };
        let ((host, etcd), order) = (machine(temp.path(), played), job(Cause::Order(INTENT)));
        let has_crashed = attempt(&host, &order, "a").await.is_none();
        if has_crashed {
            assert_eq!(attempt(&host, &order, "b").await, Some(Outcome::Done));
        }
        assert_eq!(etcd.lock().changes, ["remove 1", "disarm", "add new", "promote 9"], "call {crash_at}");
        if !has_crashed {
            return;
        }
    }
    panic!("the replacement never ends");
}

#[tokio::test(start_paused = true)]
async fn a_full_database_keeps_its_alarm_and_holds_up_no_replacement() {
    let temp = tempfile::tempdir().unwrap();
    let played = Etcd { own: Some((1, false)), alarm: Some(NOSPACE), ..Etcd::default() };
    let (host, etcd) = machine(temp.path(), played);
    assert_eq!(attempt(&host, &job(Cause::Order(INTENT)), "a").await, Some(Outcome::Done));
    assert_eq!(etcd.lock().changes, ["remove 1", "add new", "promote 9"]);
}

#[tokio::test]
async fn only_the_member_that_alone_differs_is_called_corrupt() {
    for (alarm, corrupt, expected) in [
        (CORRUPT, vec![1], true),
        (CORRUPT, vec![3], false),
        (CORRUPT, vec![1, 3], false),
        (CORRUPT, vec![], false),
        (NOSPACE, vec![1], false),
    ] {
        let temp = tempfile::tempdir().unwrap();
        let played = Etcd { own: Some((NEW, false)), alarm: Some(alarm), corrupt, ..Etcd::default() };
        let (host, etcd) = machine(temp.path(), played);
        let found = corruption::is_own_corrupt(&host).await;
        assert_eq!(found, Ok(expected), "{:?}", etcd.lock().corrupt);
    }
}
