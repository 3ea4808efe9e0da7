//! What a cluster of 250 nodes and 5,000 pods costs qb, beside one of 25 and 500. A ratio above 10 grows faster than the
//! cluster.
//!
//! | lines | real | played |
//! |---|---|---|
//! | `large` | Kubernetes' control plane on h1, the worker h2 with five pods, and qb on both | the kubelets of all other nodes (`kubelets.rs`, `objects.rs`). They are not members of the site |
//! | `large_members` | state machine and planner, and the model's functions that views are made of | all members and their reports (`members.rs`). There is no Raft, mesh or HTTP |
//!
//! Rest and churn are watched once. `rounds` repeats what is short.

mod kubelets;
mod members;
mod objects;

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::site::{Site, run, timed, until};
use crate::bench::idle::leave_alone;
use crate::bench::site::Spread;
use crate::bench::{ms, print};
use crate::fleet::ENTER;
use crate::lab::Host;
use kubelets::Kubelets;
use objects::{APPS, LABEL, PODS_OF_NODE};

/// Played nodes.
const SIZES: [usize; 2] = [25, 250];
/// How long costs are counted: executors read the cluster and compare the host once in this time.
const SPAN: Duration = Duration::from_secs(30);
/// Pods that are replaced within [`SPAN`], at either size. The real worker's rules name one in five.
const CHURN: u32 = 150;
/// Prints a line for each service: its name, microseconds of processor time, and KiB of memory (PSS). Helpers are
/// children of systemd.
const USAGE: &str = r#"groups=/sys/fs/cgroup; test ! -d $groups/unified || groups=$groups/unified
    for unit in qb-agent qb-exec qb-balancer; do
        pid=$(systemctl show -p MainPID --value $unit); test "$pid" != 0 || continue
        stat=$groups$(systemctl show -p ControlGroup --value $unit)/cpu.stat
        echo $unit $(awk '/^usage_usec/ {print $2}' $stat) $(awk '/^Pss:/ {print $2}' /proc/$pid/smaps_rollup)
    done
    echo helpers $(awk '{print ($16 + $17) "0000"}' /proc/1/stat) 0"#;

/// Costs at one size, by names that end with their unit.
type Costs = Vec<(String, f64)>;

pub(super) fn measure(site: &Site, rounds: u32) -> Result<()> {
    let [small, large] = SIZES.map(members::costs);
    compare("large_members", &small?, &large?)?;
    // The worker is drained below, and the time for that must not depend on the pods of other figures.
    let foreign = "k get pods -A --field-selector spec.nodeName!=h1 -l k8s-app!=kube-proxy -o name";
    if run(site.first(), foreign).is_ok_and(|pods| !pods.trim().is_empty()) {
        site.without_cluster()?;
    }
    site.with_cluster(1, 1)?;
    site.lab.in_net(|| {
        let mut kubelets = Kubelets::connect(site.first())?;
        let mut at = |nodes| at_size(site, &mut kubelets, nodes, rounds.max(1));
        let measured = at(SIZES[0]).and_then(|small| compare("large", &small, &at(SIZES[1])?));
        let gone = format!("left=$(k get namespaces,nodes -l {LABEL} -o name); test -z \"$left\"");
        let removed =
            kubelets.remove().and_then(|()| until(site.first(), "all that was played is gone", &gone));
        measured.and(removed.map(drop))
    })
}

fn compare(figure: &str, small: &Costs, large: &Costs) -> Result<()> {
    let round = |value: f64| (value * 1e3).round() / 1e3;
    for ((cost, small), (_, large)) in small.iter().zip(large) {
        let ratio = (*small > 0.0).then(|| (large / small * 10.0).round() / 10.0);
        print(
            figure,
            &json!({ "cost": cost, "at_25": round(*small), "at_250": round(*large), "ratio": ratio }),
        )?;
    }
    Ok(())
}

fn median(values: Vec<f64>) -> f64 {
    Spread::new(values).at(500).unwrap_or_default()
}

fn at_size(site: &Site, kubelets: &mut Kubelets, nodes: usize, rounds: u32) -> Result<Costs> {
    let (first, worker, pods) = (site.first(), &site.hosts[1], nodes * PODS_OF_NODE);
    let begun = Instant::now();
    kubelets.grow(nodes)?;
    let images =
        "k get node h2 -o jsonpath='{.status.images[*].names[*]}' | tr ' ' '\\n' | grep -m 1 /pause:";
    kubelets.add_real_pods(&worker.name(), until(first, "the worker names its images", images)?.trim())?;
    let ready = "k wait -A -l real --for=condition=Ready pod --timeout=1s
        taints=$(k get nodes -o jsonpath='{.items[*].spec.taints[*].key}'); case $taints in *not-ready*) false; esac";
    until(first, "the real pods and all nodes are ready", ready)?;
    let peers = format!("test $(iptables-save -t mangle | grep -c -e --src-range) -ge {}", pods / APPS);
    until(worker, "the rules name all peers", &peers)?;
    print("large_filled", &json!({ "nodes": nodes, "pods": pods, "ms": ms(begun.elapsed()) }))?;

    let mut costs = count(site, kubelets, "at rest", |_| leave_alone(SPAN))?;
    costs.extend(count(site, kubelets, "under churn", |kubelets| kubelets.churn(CHURN, SPAN))?);
    // A reading from the time of the churn lacks the pods that were being replaced.
    first.eventually(ENTER, "qb sees all pods", |first| {
        let shown: Value = serde_json::from_str(&run(first, "qb cluster show main -o json")?)?;
        let seen = shown["kubernetes"]["pods_ready"].as_u64().unwrap_or_default();
        ensure!(seen >= pods as u64, "it sees {seen} of {pods} ready");
        Ok(())
    })?;

    costs.extend(of_rules(worker, kubelets, rounds)?);
    costs.extend(of_views(first, rounds)?);
    let drained = timed(first, "qb node drain h2 -y");
    run(first, "qb node uncordon h2 -y")?;
    costs.push(("order to drain the real worker, ms".to_owned(), ms(drained?)));
    Ok(costs)
}

/// The lines of [`USAGE`] on the control plane node and the worker.
fn usage(site: &Site) -> Result<Vec<(String, f64, f64)>> {
    let mut all = Vec::new();
    for (role, host) in ["control plane", "worker"].into_iter().zip(&site.hosts) {
        for line in run(host, USAGE)?.lines() {
            let words: Vec<&str> = line.split(' ').collect();
            let [service, micros, kib] = words[..] else { anyhow::bail!("a service's usage is {line:?}") };
            all.push((format!("{service} of the {role}"), micros.parse()?, kib.parse()?));
        }
    }
    Ok(all)
}

/// What qb's processes use and ask while `work` runs. Kubernetes' own parts watch instead of listing, and this program
/// lists nothing meanwhile, so the lists that the API server counts are qb's.
fn count(
    site: &Site,
    kubelets: &mut Kubelets,
    when: &str,
    work: impl FnOnce(&mut Kubelets) -> Result<()>,
) -> Result<Costs> {
    let (listed, used, begun) = (kubelets.lists()?, usage(site)?, Instant::now());
    work(kubelets)?;
    let (seconds, mut costs) = (begun.elapsed().as_secs_f64(), Costs::new());
    for ((service, micros, kib), (_, before, _)) in usage(site)?.into_iter().zip(used) {
        costs.push((format!("{service} {when}, % of a core"), (micros - before) / seconds / 1e4));
        costs.extend((kib > 0.0).then(|| (format!("{service} {when}, MiB"), kib / 1024.0)));
    }
    let [requests, bytes] = kubelets.lists()?;
    costs.push((format!("lists from the API {when}, requests/min"), (requests - listed[0]) / seconds * 60.0));
    costs.push((format!("lists from the API {when}, KiB/s"), (bytes - listed[1]) / seconds / 1024.0));
    Ok(costs)
}

/// The time from a peer's address in the API to the real worker's rules, and their size.
fn of_rules(worker: &Host, kubelets: &mut Kubelets, rounds: u32) -> Result<Costs> {
    let mut times = Vec::new();
    for _ in 0..rounds {
        let (address, begun) = kubelets.add_peer()?;
        // The file is written after the rules are set. Looking at it leaves the processors to the helper.
        let bits = address.to_bits();
        run(worker, &format!("until grep -q '\\[{bits},' $own/policies.json; do sleep 0.01; done"))?;
        times.push(ms(begun.elapsed()));
        run(worker, &format!("iptables-save -t mangle | grep -F -e '--src-range {address}-'"))?;
    }
    let rules = run(worker, "iptables-save -t mangle | grep '^-A QB-POLICY'")?;
    Ok(vec![
        ("a new pod until it is in the worker's rules, ms".to_owned(), median(times)),
        ("the worker's rules, lines".to_owned(), rules.lines().count() as f64),
        ("the worker's rules, bytes".to_owned(), rules.len() as f64),
    ])
}

/// Time and bytes of commands, and of the documents that the portal's pages of a cluster load.
fn of_views(host: &Host, rounds: u32) -> Result<Costs> {
    let door = "curl -sS --fail --unix-socket /run/qb/agent/agent.sock http://localhost/v1/sites/h1";
    let commands = ["qb cluster show main", "qb cluster workloads main", "qb node drain h2 --plan"];
    let commands = commands.map(|command| (command.to_owned(), command.to_owned()));
    let documents = ["/clusters/main", "/clusters/main/workloads", "/nodes"];
    let documents = documents.map(|path| (format!("GET {path}"), format!("{door}{path}")));
    let mut costs = Costs::new();
    for (name, command) in commands.into_iter().chain(documents) {
        let script = format!("begun=$(date +%s%N); {command}; echo; echo $(($(date +%s%N) - begun))");
        let (mut times, mut bytes) = (Vec::new(), 0);
        for _ in 0..rounds {
            let printed = run(host, &script)?;
            let (text, nanos) = printed.trim_end().rsplit_once('\n').context("no time was printed")?;
            ensure!(!text.contains("cannot be queried"), "{name} did not read the cluster: {text}");
            times.push(nanos.parse::<f64>()? / 1e6);
            bytes = text.len();
        }
        costs.extend([(format!("{name}, ms"), median(times)), (format!("{name}, bytes"), bytes as f64)]);
    }
    Ok(costs)
}
