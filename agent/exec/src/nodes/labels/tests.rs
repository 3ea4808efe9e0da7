//! With an API server that keeps what kubectl tells it.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::fs;
use std::sync::{Arc, Mutex};

use futures::future::BoxFuture;
use qb_model::action::{Label, Taint, TaintEffect};
use serde_json::{Value, json};

use super::*;
use crate::config::desired_state::on_host::update;
use crate::host::dir::Dir;
use crate::host::jobs::order::Maintained;
use crate::host::programs::{Call, Output, Program, Programs};
use crate::host::status::StatusFile;
use crate::kubernetes::api::ADMIN;
use crate::lifecycle::cleanup::tests::NotedUnits;

/// The cluster's objects by `Kind/name`, and what was asked of it.
#[derive(Default)]
struct Cluster {
    objects: BTreeMap<String, Value>,
    commands: Vec<String>,
}

#[derive(Clone, Default)]
struct Played(Arc<Mutex<Cluster>>);

fn key(object: &Value) -> String {
    format!("{}/{}", object["kind"].as_str().unwrap(), object["metadata"]["name"].as_str().unwrap())
}

fn items(input: &[u8]) -> Vec<Value> {
    let value: Value = serde_json::from_slice(input).unwrap();
    match value["kind"].as_str() {
        Some("List") => value["items"].as_array().unwrap().clone(),
        _ => vec![value],
    }
}

impl Cluster {
    fn answer(&mut self, args: &[&str], input: &[u8]) -> Vec<u8> {
        match args[0] {
            "get" => {
                let wanted = |kind: &str, name: &str| {
                    let kind = if kind == "node" { "Node" } else { "ConfigMap" };
                    self.objects.get(&format!("{kind}/{name}"))
                };
                let named = args[1..3].iter().map(|arg| arg.split_once('/').unwrap());
                let found: Vec<&Value> = named.filter_map(|(kind, name)| wanted(kind, name)).collect();
                match found.as_slice() {
                    [] => Vec::new(),
                    [one] => one.to_string().into_bytes(),
                    all => json!({ "kind": "List", "items": all }).to_string().into_bytes(),
                }
            }
            "patch" => {
                let patch: Value = serde_json::from_str(args[5]).unwrap();
                let node = self.objects.get_mut(&format!("Node/{}", args[2])).unwrap();
                for (key, value) in patch["metadata"]["labels"].as_object().into_iter().flatten() {
                    let labels = node["metadata"]["labels"].as_object_mut().unwrap();
                    if value.is_null() {
                        labels.remove(key);
                    } else {
                        labels.insert(key.clone(), value.clone());
                    }
                }
                if let Some(taints) = patch["spec"].get("taints") {
                    node["spec"]["taints"] = taints.clone();
                }
                Vec::new()
            }
            "apply" => {
                self.objects.extend(items(input).into_iter().map(|o| (key(&o), o)));
                Vec::new()
            }
            other => panic!("{other}"),
        }
    }
}

impl Programs for Played {
    fn run(&self, call: Call) -> BoxFuture<'_, Result<Output, StepError>> {
        Box::pin(async move {
            assert_eq!(call.program, Program::Tree("kubectl"));
            assert!(call.args[0].ends_with("/etc/kubernetes/admin.conf"), "{:?}", call.args);
            let args: Vec<&str> = call.args[2..].iter().map(String::as_str).collect();
            let mut cluster = self.0.lock().unwrap();
            let word = if args[0] == "apply" {
                format!("apply {}", items(&call.input).iter().map(key).collect::<Vec<_>>().join(" "))
            } else {
                args[..2].join(" ")
            };
            cluster.commands.push(word);
            let stdout = cluster.answer(&args, &call.input);
            assert!(stdout.len() <= call.max_output);
            Ok(Output { status: Some(0), stdout, ..Output::default() })
        })
    }
}

struct Place {
    _temp: tempfile::TempDir,
    host: Host,
    played: Played,
}

fn place() -> Place {
    let temp = tempfile::tempdir().unwrap();
    let root = fs::canonicalize(temp.path()).unwrap().join("root");
    fs::create_dir_all(root.join("etc/kubernetes")).unwrap();
    fs::write(root.join(ADMIN), "apiVersion: v1\n").unwrap();
    let played = Played::default();
    let meta = json!({ "name": "n1", "resourceVersion": "7", "labels": { "theirs": "1" } });
    let node = json!({ "kind": "Node", "metadata": meta, "spec": {} });
    played.0.lock().unwrap().objects.insert("Node/n1".into(), node);
    let host = Host {
        cluster: "c1".parse().unwrap(),
        dir: Dir::create(&temp.path().join("cluster")).unwrap(),
        root: Dir::open(&root).unwrap(),
        programs: Box::new(played.clone()),
        units: Box::<NotedUnits>::default(),
        status: StatusFile::default(),
    };
    Place { _temp: temp, host, played }
}

impl Place {
    fn commands(&self) -> Vec<String> {
        std::mem::take(&mut self.played.0.lock().unwrap().commands)
    }

    fn node(&self) -> (String, String) {
        let cluster = self.played.0.lock().unwrap();
        let node = &cluster.objects["Node/n1"];
        (node["metadata"]["labels"].to_string(), node["spec"]["taints"].to_string())
    }
}

fn marks(host: &str, labels: &[&str], taints: &[&str]) -> Maintained {
    let label = |key: &&str| Label { key: (*key).into(), value: "x".into() };
    let taint =
        |key: &&str| Taint { key: (*key).into(), effect: TaintEffect::NoSchedule, value: String::new() };
    Maintained::Marks(NodeMarks {
        host: host.parse().unwrap(),
        labels: labels.iter().map(label).collect(),
        taints: taints.iter().map(taint).collect(),
    })
}

#[tokio::test]
async fn labels_and_taints_are_set_and_others_stay() {
    let place = place();
    update(&place.host, &[marks("n1", &["disk"], &["gpu"])]).await.unwrap();
    assert_eq!(place.commands(), ["get node/n1", "apply ConfigMap/qb-node-n1", "patch node"]);
    let (labels, taints) = place.node();
    assert_eq!(labels, r#"{"disk":"x","theirs":"1"}"#);
    assert_eq!(taints, r#"[{"effect":"NoSchedule","key":"gpu"}]"#);
    update(&place.host, &[marks("n1", &["disk"], &["gpu"])]).await.unwrap();
    assert_eq!(place.commands(), ["get node/n1"], "it is so");
    update(&place.host, &[marks("n1", &[], &[])]).await.unwrap();
    assert_eq!(place.commands(), ["get node/n1", "patch node", "apply ConfigMap/qb-node-n1"]);
    assert_eq!(place.node(), (r#"{"theirs":"1"}"#.to_owned(), "[]".to_owned()));
}

#[tokio::test]
async fn one_that_fails_does_not_hold_the_others() {
    let place = place();
    let error =
        update(&place.host, &[marks("n2", &["disk"], &[]), marks("n1", &["disk"], &[])]).await.unwrap_err();
    assert!(error.text.contains("no node n2") && error.remedy.contains("tried again"), "{error:?}");
    assert_eq!(place.node().0, r#"{"disk":"x","theirs":"1"}"#);
}

#[tokio::test]
async fn only_an_administrators_credential_will_do() {
    let place = place();
    fs::write(place.host.root.path().join(ADMIN), "").unwrap();
    let error = update(&place.host, &[marks("n1", &["disk"], &[])]).await.unwrap_err();
    assert!(error.text.contains("admin.conf"), "{error:?}");
    assert!(place.commands().is_empty());
}
