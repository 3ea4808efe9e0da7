//! A site's life from a waiting machine to a restore, written once for all ways of giving orders. Each way must leave the same
//! site.
//!
//! `kubernetes/story` tells it on real hosts, and `site/story.rs` with the driver `rehearsal`. `QB_STAGES=curl,apply` chooses ways.

mod commands;
mod curl;
mod files;
mod record;

use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use qb_model::basics::driver::KUBEADM;
use qb_tests::fleet::{ENTER, Id, LATE};
use qb_tests::wait::eventually;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

pub(crate) use self::commands::Commands;
pub(crate) use self::curl::Curl;
pub(crate) use self::files::Files;

pub(crate) const SITE: &str = "lyon";
pub(crate) const ORG: &str = "acme";
/// The browser's form suggests this name.
pub(crate) const CLUSTER: &str = "main";
pub(crate) const ADDON: &str = "shop";
/// The option that is set, and its value.
pub(crate) const OPTION: (&str, &str) = ("kubelet.maxPods", "50");
/// The label that the machine gets.
pub(crate) const LABEL: (&str, &str) = ("rack", "r7");

const MANIFEST: &str = "apiVersion: apps/v1
kind: DaemonSet
metadata: {name: shop, namespace: default}
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      tolerations: [{operator: Exists}]
      containers:
      - name: shop
        image: IMAGE
        imagePullPolicy: Never
";

/// A way of giving orders, for a site that is created and has no machine yet. A step may return once it is signed.
pub(crate) trait Way {
    /// The command that installs a machine.
    fn install_line(&mut self) -> Result<String>;
    fn authorize(&mut self, node: &str, id: &Id) -> Result<()>;
    /// Gets the software of a version, and creates the cluster.
    fn create(&mut self, version: &str) -> Result<()>;
    fn attach(&mut self, node: &str) -> Result<()>;
    fn set_addon(&mut self, manifest: &str) -> Result<()>;
    /// Called when the add-on's pod runs, for a way that measures how much it took.
    fn pod_runs(&mut self) -> Result<()> {
        Ok(())
    }
    fn set_option(&mut self) -> Result<()>;
    fn label(&mut self, node: &str) -> Result<()>;
    /// Gets the software of a version, and upgrades the cluster.
    fn upgrade(&mut self, version: &str) -> Result<()>;
    fn back_up(&mut self) -> Result<()>;
    /// Restores the newest backup, which has this id.
    fn restore(&mut self, backup: &str) -> Result<()>;
}

/// The site's only machine. Results are read from it, and never through the way that is tested.
pub(crate) trait Machine {
    fn name(&self) -> String;
    fn driver(&self) -> &'static str;
    /// Installs the agent, and returns what it prints about itself.
    fn install(&mut self, line: &str) -> Result<Id>;
    /// Makes the first or the second version available, and returns its number.
    fn offer(&mut self, index: usize) -> Result<String>;
    /// An image that the machine has and that keeps running.
    fn image(&self) -> Result<String>;
    /// A document below the site, from the agent's socket.
    fn get(&self, leaf: &str) -> Result<Value>;
    /// Runs a `qb` that has no key at the agent's socket, and returns its document.
    fn qb(&self, args: &[&str]) -> Result<Value>;
    /// Returns what `kubectl` prints.
    fn kubectl(&self, args: &[&str]) -> Result<String>;
}

/// Waits until a list of nodes has one in this state.
fn await_node(state: &str, list: impl Fn() -> Result<Value>) -> Result<()> {
    eventually(LATE, &format!("the machine has the state {state}"), || {
        let nodes = list()?;
        let is_settled = state == "waiting" || nodes[0]["waiting_on"].is_null();
        ensure!(nodes[0]["state"] == state && is_settled, "{nodes}");
        Ok(())
    })
}

fn cluster(machine: &dyn Machine) -> Result<Value> {
    machine.get(&format!("/clusters/{CLUSTER}"))
}

/// Waits until `kubectl get` prints exactly this.
fn await_object(machine: &dyn Machine, object: &str, path: &str, expected: &str) -> Result<()> {
    eventually(ENTER, &format!("{object} shows {expected}"), || {
        let shown = machine.kubectl(&["get", object, "-o", &format!("jsonpath={path}")])?;
        ensure!(shown == expected, "it shows {shown}");
        Ok(())
    })
}

fn await_ready(machine: &dyn Machine, version: &str) -> Result<()> {
    eventually(ENTER, &format!("the cluster is ready with {version}"), || {
        let view = cluster(machine)?;
        let is_changing = view["upgrade"]["state"] == "rolling" || !view["options_wait"].is_null();
        ensure!(view["state"] == "ready" && view["version"] == version && !is_changing, "{view}");
        Ok(())
    })?;
    if machine.driver() != KUBEADM {
        return Ok(());
    }
    let path = r#"{range .items[*]}{.metadata.name} {.status.nodeInfo.kubeletVersion} {.status.conditions[?(@.type=="Ready")].status}{end}"#;
    await_object(machine, "nodes", path, &format!("{} v{version} True", machine.name()))
}

fn await_pod(machine: &dyn Machine) -> Result<()> {
    await_object(machine, &format!("daemonset/{ADDON}"), "{.status.numberReady}", "1")
}

/// Waits for a backup that `is_wanted` accepts, and returns its view.
fn await_backup(machine: &dyn Machine, is_wanted: impl Fn(&Value) -> bool) -> Result<Value> {
    eventually(LATE, "the machine has the backup", || {
        let upkeep = &cluster(machine)?["members"][0]["upkeep"];
        let found = upkeep["backups"].as_array().into_iter().flatten().find(|one| is_wanted(one));
        found.cloned().with_context(|| upkeep.to_string())
    })
}

/// Returns the backup's digest.
fn back_up_and_restore(way: &mut dyn Way, machine: &dyn Machine, version: &str) -> Result<String> {
    let of_upgrade = await_backup(machine, |one| one["asked"].is_string())?;
    machine.kubectl(&["create", "configmap", "before"])?;
    way.back_up()?;
    let backup =
        await_backup(machine, |one| one["asked"].is_string() && one["asked"] != of_upgrade["asked"])?;
    machine.kubectl(&["create", "configmap", "after"])?;
    let hash = Sha256::digest(format!("{CLUSTER}@{}", backup["taken"]));
    way.restore(&format!("{:08x}", u32::from_be_bytes([hash[0], hash[1], hash[2], hash[3]])))?;
    await_object(machine, "configmaps", "{.items[*].metadata.name}", "before kube-root-ca.crt")?;
    await_ready(machine, version)?;
    await_pod(machine)?;
    Ok(backup["digest"].as_str().context("the backup has no digest")?.to_owned())
}

/// Tells the story, and returns what the site is at its end, one fact on each line. The driver `rehearsal` has no add-ons,
/// options, upgrades or restores.
pub(crate) fn tell(way: &mut dyn Way, machine: &mut dyn Machine) -> Result<Vec<String>> {
    let (node, has_kubernetes, begun) = (machine.name(), machine.driver() == KUBEADM, Instant::now());
    let reached = |what: &str| eprintln!("{:4} s  {what}", begun.elapsed().as_secs());
    let first = machine.offer(0)?;
    let id = machine.install(&way.install_line()?)?;
    way.authorize(&node, &id)?;
    await_node("pool", || machine.get("/nodes"))?;
    reached("the machine is authorized");
    way.create(&first)?;
    way.attach(&node)?;
    await_ready(machine, &first)?;
    reached("the cluster is ready");
    if has_kubernetes {
        way.set_addon(&MANIFEST.replace("IMAGE", &machine.image()?))?;
        await_pod(machine)?;
        way.pod_runs()?;
        reached("the pod runs");
        way.set_option()?;
        await_object(machine, &format!("node/{node}"), "{.status.capacity.pods}", OPTION.1)?;
        await_ready(machine, &first)?;
    }
    way.label(&node)?;
    eventually(LATE, "the machine has its label", || {
        let labels = &machine.get("/nodes")?[0]["labels"];
        ensure!(labels[0] == format!("{}={}", LABEL.0, LABEL.1), "it has {labels}");
        Ok(())
    })?;
    reached("the settings are applied");
    if !has_kubernetes {
        return record::of(machine, None);
    }
    let second = machine.offer(1)?;
    way.upgrade(&second)?;
    await_ready(machine, &second)?;
    reached("the cluster is upgraded");
    let backup = back_up_and_restore(way, machine, &second)?;
    reached("the backup is restored");
    record::of(machine, Some(backup))
}

/// Has `tell_by` tell the story in each chosen way, one after the other, and compares the sites with the first. What they are
/// is also written to `target/tmp/story`.
pub(crate) fn compare<T>(
    driver: &str,
    ways: &[(&str, T)],
    tell_by: impl Fn(&str, &T) -> Result<Vec<String>>,
) -> Result<()> {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("story");
    std::fs::create_dir_all(&folder)?;
    let (mut first, mut failed) = (None, Vec::new());
    for (name, way) in qb_tests::stages::chosen(ways)? {
        eprintln!("way {name} begins");
        let result = tell_by(name, way).and_then(|site| {
            std::fs::write(folder.join(format!("{driver}-{name}.txt")), site.join("\n") + "\n")?;
            let (other, expected) = first.get_or_insert_with(|| (name, site.clone()));
            let lines = record::differences(expected, &site);
            ensure!(lines.is_empty(), "its site (+) differs from that of {other} (-):\n{}", lines.join("\n"));
            Ok(site.len())
        });
        match result {
            Ok(count) => eprintln!("way {name} passed with {count} facts"),
            Err(error) => {
                eprintln!("way {name} FAILED: {error:#}");
                failed.push(name);
            }
        }
    }
    ensure!(failed.is_empty(), "these ways failed: {failed:?}");
    Ok(())
}
