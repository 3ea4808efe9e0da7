//! Seeded sequences of a chart's versions go through Helm 3 in one namespace and through qb in another. After each, the
//! objects must be equal. `QB_HELM_SEEDS=7` or `1-100` chooses the seeds.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::chart::{Author, BY_HAND, Chart, HERE, HOOK, KEEP, title};
use super::cluster::{Cluster, eventually};
use crate::host::jobs::order::ApplicationVersion;

const VERSIONS: u8 = 5;
const RESOURCES: &str =
    "deployments,statefulsets,services,configmaps,secrets,roles,cronjobs,serviceaccounts,tills.HERE.example";
const RELEASE: &str = "meta.helm.sh/release-name";
/// The labels and annotations by which Helm, qb and the controllers know their objects.
const MARKS: [&str; 7] = [
    "app.kubernetes.io/managed-by",
    RELEASE,
    "meta.helm.sh/release-namespace",
    "qb.addon",
    "qb.io/sealed",
    "addons.qb.io/hook-run",
    "deployment.kubernetes.io/revision",
];

/// Two installations of one chart.
struct Pair<'a> {
    cluster: &'a Cluster,
    /// The namespaces of qb and of Helm.
    ours: String,
    judge: String,
    /// qb's last version that was ready.
    ready: Option<ApplicationVersion>,
}

fn template(chart: &Chart, namespace: &str) -> String {
    String::from_iter(
        chart.iter().flat_map(|object| ["---\n".to_owned(), object.to_string(), "\n".to_owned()]),
    )
    .replace(HERE, namespace)
}

/// Removes what may differ: allocated addresses and ports, the place of entries that others added, and repeated entries.
fn normalize(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                match name.as_str() {
                    "clusterIP" | "clusterIPs" | "nodePort" | "healthCheckNodePort" => {
                        *field = "allocated".into();
                    }
                    _ => normalize(field),
                }
            }
        }
        Value::Array(all) => {
            all.iter_mut().for_each(normalize);
            all.sort_by_key(|entry| entry["name"] == BY_HAND);
            all.reverse();
            all.dedup_by(|one, other| one == other || one["name"] == "twice" && other["name"] == "twice");
            all.reverse();
        }
        _ => {}
    }
}

fn comparable(mut object: Value) -> Value {
    let meta = object["metadata"].take();
    // qb marks the ConfigMaps of hooks, since Helm never deletes them.
    let is_mark = |key: &str| MARKS.contains(&key) || key == KEEP && !meta["annotations"][HOOK].is_null();
    for field in ["labels", "annotations"] {
        let all = meta[field].as_object().cloned().unwrap_or_default();
        object[field] = Value::from_iter(all.into_iter().filter(|(key, _)| !is_mark(key)));
    }
    object["status"].take();
    normalize(&mut object);
    object
}

/// Adds a line for each place at which two values differ.
fn differences(at: &str, ours: &Value, helms: &Value, lines: &mut Vec<String>) {
    match (ours, helms) {
        _ if ours == helms => {}
        (Value::Object(one), Value::Object(other)) => {
            for key in BTreeSet::from_iter(one.keys().chain(other.keys())) {
                differences(&format!("{at}/{key}"), &ours[key], &helms[key], lines);
            }
        }
        (Value::Array(one), Value::Array(other)) if one.len() == other.len() => {
            for (number, (one, other)) in one.iter().zip(other).enumerate() {
                differences(&format!("{at}/{number}"), one, other, lines);
            }
        }
        _ => lines.push(format!("{at}\n  qb:   {ours}\n  Helm: {helms}")),
    }
}

impl<'a> Pair<'a> {
    fn new(cluster: &'a Cluster, name: &str) -> Self {
        let pair =
            Self { cluster, ours: format!("ours-{name}"), judge: format!("judge-{name}"), ready: None };
        pair.on_both("kubectl create namespace HERE").unwrap();
        pair
    }

    fn on_both(&self, line: &str) -> Result<(), String> {
        let run = |namespace| self.cluster.try_run(&line.replace(HERE, namespace), "").map(drop);
        run(&self.ours).and(run(&self.judge))
    }

    fn objects(&self, namespace: &str) -> Result<BTreeMap<String, Value>, String> {
        let get = |what: &str| {
            let text =
                self.cluster.try_run(&format!("kubectl get {what} -o json").replace(HERE, namespace), "")?;
            Ok::<Value, String>(serde_json::from_str(&text.replace(namespace, HERE)).unwrap())
        };
        let (all, crd) = (get(&format!("{RESOURCES} -n HERE"))?, get("crd tills.HERE.example")?);
        let all = all["items"].as_array().unwrap().iter().filter(|one| one["type"] != "helm.sh/release.v1");
        Ok(all.chain([&crd]).map(|one| (title(one), one.clone())).collect())
    }

    /// Has qb bring the application to a version. The error is that of a version that failed.
    async fn set(&mut self, number: u8, chart: &Chart) -> Result<(), String> {
        let version = self.cluster.version(number, &template(chart, &self.ours), 600);
        let ended = eventually(async || match self.cluster.pass(&version, self.ready.as_ref()).await {
            Err(waits) if waits.remedy.is_empty() => Err(waits),
            ended => Ok(ended),
        });
        ended.await.map_err(|error| error.text)?;
        self.ready = Some(version);
        Ok(())
    }

    async fn upgrade(&mut self, number: u8, chart: &Chart, is_by_helm: bool) -> Result<(), String> {
        self.cluster.try_helm(&self.judge, &template(chart, &self.judge))?;
        match is_by_helm {
            true => self.cluster.try_helm(&self.ours, &template(chart, &self.ours)).map(drop),
            false => self.set(number, chart).await,
        }
    }

    /// Both must refuse the version. qb goes back by itself, and Helm is told to.
    async fn fail(&mut self, number: u8, chart: &Chart) -> Result<(), String> {
        let by_helm = self.cluster.try_helm(&self.judge, &template(chart, &self.judge));
        match (self.set(number, chart).await, by_helm) {
            (Err(ours), Err(_)) if ours.ends_with("runs again") => {
                self.cluster.try_run(&format!("helm rollback shop -n {}", self.judge), "").map(drop)
            }
            other => Err(format!("qb and Helm should both refuse it: {other:?}")),
        }
    }

    fn compare(&self) -> Result<(), String> {
        let (mut ours, helms) = (self.objects(&self.ours)?, self.objects(&self.judge)?);
        // qb does not delete what Helm created. Its user does.
        let is_left = |(name, one): &(&String, &Value)| {
            !helms.contains_key(*name) && !one["metadata"]["annotations"][RELEASE].is_null()
        };
        for name in Vec::from_iter(ours.iter().filter(is_left).map(|(name, _)| name.clone())) {
            let target = name.replace("Till/", &format!("tills.{}.example/", self.ours));
            self.cluster.try_run(&format!("kubectl delete {target} -n {}", self.ours), "")?;
            ours.remove(&name);
        }
        let [ours, helms] = [ours, helms]
            .map(|all| Value::from_iter(all.into_iter().map(|(name, one)| (name, comparable(one)))));
        let mut lines = Vec::new();
        differences("", &ours, &helms, &mut lines);
        if lines.is_empty() { Ok(()) } else { Err(lines.join("\n")) }
    }

    /// Frees addresses and ports, and the add-on's name.
    fn remove(&self) {
        self.on_both("kubectl delete services --all -n HERE --wait=false").unwrap();
        self.on_both("kubectl delete crd tills.HERE.example --ignore-not-found --wait=false").unwrap();
        let record = format!(
            "kubectl delete configmap qb-addon-shop --ignore-not-found -n {}",
            qb_drivers::records::NAMESPACE
        );
        self.cluster.try_run(&record, "").unwrap();
    }
}

/// An earlier version, as a rollback sets it. Objects that were kept when they left the chart stay out, since neither
/// Helm nor qb counts them as its own, and the CRD stays.
fn earlier(history: &[Chart], number: usize) -> Chart {
    let has = |chart: &Chart, object: &Value| chart.iter().any(|one| title(one) == title(object));
    let was_kept = |object: &Value| {
        history.windows(2).any(|pair| {
            let is_marked =
                |one: &Value| title(one) == title(object) && one["metadata"]["annotations"][KEEP] == "keep";
            pair[0].iter().any(is_marked) && !has(&pair[1], object)
        })
    };
    let is_crd = |one: &&Value| one["kind"] == "CustomResourceDefinition";
    let others = history[number].iter().filter(|one| !is_crd(one) && !was_kept(one));
    others.chain(history.last().unwrap().iter().filter(is_crd)).cloned().collect()
}

async fn sequence(pair: &mut Pair<'_>, author: &mut Author) -> Result<(), String> {
    // So many versions are installed by Helm on both sides, before qb takes over.
    let by_helm = [0, 0, 1, 2][author.below(4)];
    author.log.push(format!("version 1; Helm installs the first {by_helm}"));
    let mut history = vec![author.first()];
    pair.upgrade(1, &history[0], by_helm > 0).await?;
    for number in 2..=VERSIONS {
        let mut chart = history.last().unwrap().clone();
        let (course, before) = (author.below(6), chart.clone());
        author.log.push(format!("version {number}"));
        let fails = course == 0 && pair.ready.is_some() && author.edit_immutable(&mut chart);
        for may_delete in [false, false, !fails] {
            if let Some(line) = author.interfere(&before, may_delete) {
                author.log.push(format!("  before it: {line}"));
                pair.on_both(&line)?;
            }
        }
        if fails {
            author.edit_fields(&mut chart, 30);
            pair.fail(number, &chart).await?;
        } else {
            if course == 1 && history.len() > 1 {
                let back = author.below(history.len() - 1);
                author.log.push(format!("  all is as in the ready version number {}", back + 1));
                chart = earlier(&history, back);
            } else {
                if chart.iter().all(|one| one["kind"] != "Till") {
                    author.add(&mut chart, "Till");
                }
                (0..3).for_each(|_| author.edit_objects(&mut chart));
                author.edit_fields(&mut chart, 40);
            }
            pair.upgrade(number, &chart, number <= by_helm).await?;
            history.push(chart);
        }
        pair.compare()?;
    }
    Ok(())
}

async fn with_controllers() -> Cluster {
    let mut cluster = Cluster::start().await;
    cluster.start_controllers();
    cluster
}

#[tokio::test]
async fn seeded_versions_have_the_objects_that_helm_gives_them() {
    // The first has a takeover, and the second a version that fails.
    let seeds = std::env::var("QB_HELM_SEEDS").unwrap_or_else(|_| "4-5".to_owned());
    let (first, last) = seeds.split_once('-').unwrap_or((&seeds, &seeds));
    let (cluster, mut failed) = (with_controllers().await, Vec::new());
    for seed in first.parse::<u64>().unwrap()..=last.parse().unwrap() {
        eprintln!("seed {seed}");
        let (mut pair, mut author) = (Pair::new(&cluster, &format!("seed{seed}")), Author::new(seed));
        if let Err(why) = sequence(&mut pair, &mut author).await {
            eprintln!(
                "{}\nseed {seed} fails: {why}\nrepeat it: just test-helm {seed}",
                author.log.join("\n")
            );
            failed.push(seed);
        }
        pair.remove();
    }
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
}

/// Each of these changes fails in a plain server-side apply, or is left out after a takeover.
#[tokio::test]
async fn defaults_and_emptied_maps_do_not_stop_an_upgrade() {
    let cluster = with_controllers().await;
    let (mut pair, mut author) = (Pair::new(&cluster, "fixed"), Author::new(0));
    let mut chart = Author::plain();
    pair.upgrade(1, &chart, true).await.unwrap();
    author.add(&mut chart, "Deployment");
    let probe = json!({"tcpSocket": {"port": 80}});
    chart.last_mut().unwrap()["spec"]["template"]["spec"]["containers"][0]["readinessProbe"] = probe;
    author.add(&mut chart, "Till");
    pair.upgrade(2, &chart, false).await.unwrap();
    let rolling = chart.clone();
    for object in &mut chart {
        if object["kind"] == "Deployment" {
            object["spec"]["strategy"] = json!({"type": "Recreate"});
            object["spec"]["template"]["spec"]["containers"][0]["readinessProbe"] = Value::Null;
            object["spec"]["template"]["spec"]["volumes"][0]["configMap"] = json!({"name": "web"});
        } else if object["kind"] == "Till" {
            object["spec"]["tuning"] = json!({});
        } else if object["kind"] == "CustomResourceDefinition" {
            object["spec"]["names"]["shortNames"] = json!(["HERE"]);
        }
    }
    pair.upgrade(3, &chart, false).await.unwrap();
    pair.compare().unwrap_or_else(|why| panic!("{why}"));

    // The way back leads over the same changes.
    let mut refused = rolling;
    *refused.iter_mut().find(|one| one["kind"] == "CustomResourceDefinition").unwrap() =
        chart.iter().find(|one| one["kind"] == "CustomResourceDefinition").unwrap().clone();
    refused.iter_mut().find(|one| one["kind"] == "StatefulSet").unwrap()["spec"]["serviceName"] =
        "other".into();
    pair.fail(4, &refused).await.unwrap();
    pair.compare().unwrap_or_else(|why| panic!("{why}"));
}
