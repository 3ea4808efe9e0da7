//! Decides whether harm was done. It reads the cluster with kubectl and the volume from its disk, never through qb.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};
use qb_tests::lab::Host;
use serde_json::{Value, json};

use crate::shell::poll;
use crate::up::MAIN;

/// What there was at the last check.
pub(crate) struct Judge {
    objects: BTreeMap<String, Value>,
    records: String,
}

impl Judge {
    pub(crate) fn new(hosts: &[Host]) -> Result<Self> {
        let objects = foreign_objects(&hosts[0])?;
        ensure!(objects.len() == 10, "the foreign objects are {:?}", objects.keys());
        Ok(Self { objects, records: records_other_than(&hosts[1], "")? })
    }

    /// Fails if a foreign object or a record is gone or changed, if the ledger writes no more, or if qb reports what is not so.
    pub(crate) fn check(&mut self, hosts: &[Host]) -> Result<()> {
        let objects = foreign_objects(&hosts[0])?;
        for (name, before) in &self.objects {
            ensure!(objects.get(name) == Some(before), "{name} was {before} and is {:?}", objects.get(name));
        }
        let records = records_other_than(&hosts[1], &records_other_than(&hosts[1], "")?)?;
        records_are_kept(&self.records, &records)?;
        self.records = records;
        poll(&hosts[0], "qb reports what is", || reports_agree(&hosts[0], UNIX_EPOCH))
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Identity and data of each object that qb did not make, by kind and name.
fn foreign_objects(host: &Host) -> Result<BTreeMap<String, Value>> {
    let kinds = "namespace,pv,pvc,statefulset,deployment,service,pdb,configmap,secret";
    let list = poll(host, "the API answers", || {
        host.kubectl(MAIN, &["get", kinds, "-A", "-l", "foreign", "-o", "json"])?.ended(0)?.json()
    })?;
    let entry = |object: &Value| {
        let meta = &object["metadata"];
        let name = format!("{} {}/{}", text(&object["kind"]), text(&meta["namespace"]), text(&meta["name"]));
        (name, json!([meta["uid"], meta["deletionTimestamp"], object["data"]]))
    };
    Ok(items(&list["items"]).map(entry).collect())
}

fn records_other_than(host: &Host, known: &str) -> Result<String> {
    poll(host, "the ledger writes", || {
        let records = String::from_utf8(host.read_file("/srv/ledger/records")?)?;
        ensure!(records != known, "it has no new record");
        Ok(records)
    })
}

fn records_are_kept(before: &str, now: &str) -> Result<()> {
    let mut kept = now.lines();
    for record in before.lines() {
        ensure!(kept.next() == Some(record), "record {record} is lost");
    }
    for (record, number) in now.lines().zip(1..) {
        ensure!(record.starts_with(&format!("{number} ")), "record {number} is {record}");
    }
    Ok(())
}

/// Fails unless qb has read the cluster `since` then and says what kubectl shows, or an alert names the difference.
pub(crate) fn reports_agree(host: &Host, since: SystemTime) -> Result<()> {
    let cluster = host.ok(&["qb", "cluster", "show", MAIN, "-o", "json"])?.json()?;
    let read = cluster["kubernetes"]["read"].as_u64().map(|ms| UNIX_EPOCH + Duration::from_millis(ms));
    ensure!(read >= Some(since), "qb has not read the cluster again: {}", cluster["waiting_on"]);
    let alerts = host.exec(&["qb", "alert", "list", "-o", "json"])?.json()?;
    ensure!(alerts.is_array(), "the alerts are {alerts}");
    let nodes = host.kubectl(MAIN, &["get", "nodes", "-o", "json"])?.ended(0)?.json()?;
    nodes_agree(&cluster, &alerts, &nodes["items"])?;
    options_agree(&cluster, &nodes["items"], &host.ok(&["pgrep", "-a", "-x", "kube-apiserver"])?.stdout)
}

fn nodes_agree(cluster: &Value, alerts: &Value, nodes: &Value) -> Result<()> {
    let is_named = |name: &str| {
        let mut firing = items(alerts).filter(|alert| alert["resolved"].is_null());
        firing.any(|alert| alert["subject"] == name || text(&alert["text"]).contains(name))
    };
    let names: BTreeSet<_> = items(nodes).map(|node| text(&node["metadata"]["name"])).collect();
    // One that joins or leaves need not have a Node.
    let is_counted = |member: &&Value| {
        !["none", "prepare"].contains(&text(&member["done"])) || names.contains(text(&member["host"]))
    };
    let members: BTreeSet<_> =
        items(&cluster["members"]).filter(is_counted).map(|member| text(&member["host"])).collect();
    for name in members.symmetric_difference(&names) {
        ensure!(
            is_named(name),
            "the members are {members:?}, the Nodes {names:?}, and no alert names {name}"
        );
    }
    let is_ready = |node: &&Value| {
        items(&node["status"]["conditions"]).any(|is| is["type"] == "Ready" && is["status"] == "True")
    };
    let ready = items(nodes)
        .filter(is_ready)
        .filter(|node| members.contains(text(&node["metadata"]["name"])))
        .count();
    let counts = json!([cluster["kubernetes"]["nodes_ready"], cluster["kubernetes"]["nodes"]]);
    ensure!(
        counts == json!([ready, members.len()]),
        "qb counts {counts}, but {ready} of {} members are ready",
        members.len()
    );
    Ok(())
}

/// Options that qb reports as applied must show in the kubelets and on the command line of the API server.
fn options_agree(cluster: &Value, nodes: &Value, api_server: &str) -> Result<()> {
    for option in items(&cluster["options"]).map(text).filter(|_| cluster["options_wait"].is_null()) {
        let (name, value) = option.split_once('=').context("an option has no value")?;
        if name == "kubelet.maxPods" {
            ensure!(
                items(nodes).all(|node| node["status"]["capacity"]["pods"] == value),
                "a kubelet lacks {option}"
            );
        } else if let Some(flag) = option.strip_prefix("api-server.") {
            ensure!(api_server.contains(flag), "the API server lacks {option}");
        }
    }
    Ok(())
}

#[test]
fn lost_and_repeated_records_are_found() {
    for (now, is_kept) in
        [("1 a\n2 b\n3 c\n", true), ("1 a\n", false), ("1 a\n2 x\n3 c\n", false), ("1 a\n2 b\n2 c\n", false)]
    {
        assert_eq!(records_are_kept("1 a\n2 b\n", now).is_ok(), is_kept, "{now}");
    }
}

#[test]
fn false_reports_are_found() {
    let nodes = json!([{"metadata": {"name": "h1"}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}}]);
    for (counted, alerts, agrees) in [
        (2, json!([{"text": "h2 has no Node"}]), true),
        (1, json!([{"text": "h2 has no Node"}]), false),
        (2, json!([{"text": "h2 has no Node", "resolved": 1}]), false),
        (2, json!([]), false),
    ] {
        let cluster = json!({"members": [{"host": "h1"}, {"host": "h2"}], "kubernetes": {"nodes_ready": 1, "nodes": counted}});
        assert_eq!(nodes_agree(&cluster, &alerts, &nodes).is_ok(), agrees, "{counted} {alerts}");
    }
    let cluster = json!({"options": ["api-server.event-ttl=2h"]});
    assert!(options_agree(&cluster, &nodes, "kube-apiserver --event-ttl=2h").is_ok());
    assert!(options_agree(&cluster, &nodes, "kube-apiserver").is_err());
}
