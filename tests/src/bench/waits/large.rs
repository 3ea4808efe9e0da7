//! What a cluster of 250 nodes and 5,000 pods costs qb, beside one of 25 and 500. A ratio above 10 grows faster than the
//! cluster.
//!
//! | lines | real | played |
//! |---|---|---|
//! | `large` | Kubernetes' control plane on h1, the worker h2 with five pods that policies select, and qb on both | the kubelets of all other nodes (`kubelets.rs`, `objects.rs`). They are not members of the site |
//! | `large_members` | state machine and planner | all members and their reports (`members.rs`). There is no Raft or mesh |
//! | `large_portal` | the agent's views of that site and their JSON, by its example `qb-views` | the same. There is no HTTP or browser |
//!
//! Each cost is measured once in a round, at most [`MOST_ROUNDS`] times. The cluster is deleted at the end.

mod kubelets;
mod members;
mod objects;

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::site::{Site, run, timed, until};
use crate::bench::site::Spread;
use crate::bench::{ms, print};
use crate::binaries::own_dir;
use crate::lab::Host;
use kubelets::Kubelets;
use members::Scene;
use objects::{APPS, PODS_OF_NODE};

/// Played nodes.
const SIZES: [usize; 2] = [25, 250];
/// How long costs are counted: executors read the cluster and compare the host once in this time.
const SPAN: Duration = Duration::from_secs(30);
/// Pods that are replaced within [`SPAN`], at either size. The real worker's rules name one in five.
const CHURN: u32 = 150;
/// The small cluster has pods for so many rounds of [`CHURN`].
const MOST_ROUNDS: u32 = 3;
/// Prints a line for each service: its name, microseconds of processor time, and KiB of memory (PSS). Helpers are
/// children of systemd.
const USAGE: &str = r#"groups=/sys/fs/cgroup; test ! -d $groups/unified || groups=$groups/unified
    for unit in qb-agent qb-exec qb-balancer; do
        pid=$(systemctl show -p MainPID --value $unit); test "$pid" != 0 || continue
        stat=$groups$(systemctl show -p ControlGroup --value $unit)/cpu.stat
        echo $unit $(awk '/^usage_usec/ {print $2}' $stat) $(awk '/^Pss:/ {print $2}' /proc/$pid/smaps_rollup)
    done
    echo helpers $(awk '{print ($16 + $17) "0000"}' /proc/1/stat) 0"#;

/// Values at one size, by names that end with their unit. A name recurs in each round.
type Costs = Vec<(String, f64)>;

pub(super) fn measure(site: &Site, rounds: u32) -> Result<()> {
    let rounds = rounds.clamp(1, MOST_ROUNDS);
    let of_members = of_members(rounds);
    // The worker is drained below, and the time for that must not depend on the pods of other figures.
    let foreign =
        "k get pods -A --field-selector spec.nodeName!=h1 -l 'k8s-app notin (kube-proxy,kube-dns)' -o name";
    if run(site.first(), foreign).is_ok_and(|pods| !pods.trim().is_empty()) {
        site.without_cluster()?;
    }
    site.with_cluster(1, 1)?;
    // A DNS pod that is evicted from the worker would go to a simulated node.
    let pin = r#"k -n kube-system patch deployment coredns -p '{"spec": {"template": {"spec": {"nodeSelector": {"kubernetes.io/hostname": "h1"}}}}}'
        k -n kube-system rollout status deployment/coredns --timeout=200s"#;
    run(site.first(), pin)?;
    let mut costs = [Costs::new(), Costs::new()];
    let measured = site.lab.in_net(|| {
        let mut kubelets = Kubelets::connect(site.first())?;
        for (nodes, costs) in SIZES.into_iter().zip(&mut costs) {
            at_size(site, &mut kubelets, (nodes, rounds), costs)?;
        }
        Ok(())
    });
    // Also after a failure: what was measured until then took minutes.
    compare("large", &costs)?;
    // This is quicker than deleting 5,000 pods.
    let deleted = site.without_cluster();
    measured.and(deleted).and(of_members)
}

/// Prints the median and the range of each cost at both sizes.
fn compare(figure: &str, costs: &[Costs; 2]) -> Result<()> {
    let mut printed = Vec::new();
    for (cost, _) in &costs[0] {
        if printed.contains(&cost) {
            continue;
        }
        printed.push(cost);
        let [small, large] = costs.each_ref().map(|all| {
            Spread::new(all.iter().filter(|(name, _)| name == cost).map(|(_, value)| *value).collect())
        });
        let medians = small.at(500).filter(|small| *small > 0.0).zip(large.at(500));
        let ratio = medians.map(|(small, large)| (large / small * 10.0).round() / 10.0);
        let line = json!({
            "cost": cost, "at_25": small.at(500), "at_250": large.at(500), "ratio": ratio,
            "range_25": [small.at(0), small.at(1000)], "range_250": [large.at(0), large.at(1000)],
        });
        print(figure, &line)?;
    }
    Ok(())
}

/// Measures and prints what depends on the number of the site's members.
fn of_members(rounds: u32) -> Result<()> {
    let (mut costs, mut scenes) = ([Costs::new(), Costs::new()], Vec::new());
    for _ in 0..rounds {
        for (at, size) in SIZES.into_iter().enumerate() {
            let (more, scene) = members::costs(size)?;
            costs[at].extend(more);
            scenes.push((at, scene));
        }
    }
    compare("large_members", &costs)?;
    let mut costs = [Costs::new(), Costs::new()];
    for (at, scene) in scenes {
        costs[at].extend(of_portal(&scene)?);
    }
    compare("large_portal", &costs)
}

/// Time and bytes of the documents that the portal loads of such a site.
fn of_portal(scene: &Scene) -> Result<Costs> {
    let (program, dir) = (own_dir()?.join("examples/qb-views"), tempfile::tempdir()?);
    ensure!(
        program.is_file(),
        "{} is missing: cargo build -p qb-agent --example qb-views",
        program.display()
    );
    let (state, board) = (dir.path().join("state"), dir.path().join("board"));
    std::fs::write(&state, &scene.state)?;
    std::fs::write(&board, &scene.board)?;
    let ran = Command::new(program).args([state, board]).output()?;
    ensure!(ran.status.success(), "qb-views failed: {}", String::from_utf8_lossy(&ran.stderr));
    Ok(serde_json::from_slice(&ran.stdout)?)
}

/// Puts pods on the real worker, and waits until they run.
fn start_real_pods(site: &Site, kubelets: &Kubelets) -> Result<()> {
    let first = site.first();
    until(
        first,
        "the earlier real pods are gone",
        "left=$(k get pods -A -l real -o name); test -z \"$left\"",
    )?;
    let images =
        "k get node h2 -o jsonpath='{.status.images[*].names[*]}' | tr ' ' '\\n' | grep -m 1 /pause:";
    kubelets.add_real_pods("h2", until(first, "the worker names its images", images)?.trim())?;
    until(first, "the real pods are ready", "k wait -A -l real --for=condition=Ready pod --timeout=1s")
        .map(drop)
}

fn at_size(
    site: &Site,
    kubelets: &mut Kubelets,
    (nodes, rounds): (usize, u32),
    costs: &mut Costs,
) -> Result<()> {
    let (first, worker, pods) = (site.first(), &site.hosts[1], nodes * PODS_OF_NODE);
    let begun = Instant::now();
    kubelets.grow(nodes)?;
    start_real_pods(site, kubelets)?;
    let ready = "taints=$(k get nodes -o jsonpath='{.items[*].spec.taints[*].key}'); case $taints in *not-ready*) false; esac";
    until(first, "the controller has seen all nodes", ready)?;
    let peers = format!("test $(iptables-save -t mangle | grep -c -e --src-range) -ge {}", pods / APPS);
    until(worker, "the rules name all peers", &peers)?;
    print("large_filled", &json!({ "nodes": nodes, "pods": pods, "ms": ms(begun.elapsed()) }))?;

    for _ in 0..rounds {
        costs.extend(under_churn(site, kubelets)?);
    }
    // The reading may have missed pods that were being replaced, and those of a node that was taken for lost are not ready.
    let shown: Value = serde_json::from_str(&run(first, "qb cluster show main -o json")?)?;
    let [seen, ready] =
        ["pods", "pods_ready"].map(|key| shown["kubernetes"][key].as_u64().unwrap_or_default());
    print("large_seen", &json!({ "nodes": nodes, "pods": seen, "pods_ready": ready }))?;
    ensure!(seen * 100 >= pods as u64 * 99, "qb sees {seen} of {pods} pods: {}", shown["waiting_on"]);

    for _ in 0..rounds {
        costs.extend(of_rules(worker, kubelets)?);
        costs.extend(of_views(first)?);
    }
    for round in 0..rounds {
        if round > 0 {
            start_real_pods(site, kubelets)?;
        }
        costs.push((
            "order to drain the real worker, ms".to_owned(),
            ms(timed(first, "qb node drain h2 -y")?),
        ));
        run(first, "qb node uncordon h2 -y")?;
    }
    Ok(())
}

/// The lines of [`USAGE`] on the real nodes.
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

/// What qb's processes use and ask while pods are replaced. Kubernetes' own parts watch instead of listing, and this program
/// lists nothing meanwhile, so the lists that the API server counts are qb's.
fn under_churn(site: &Site, kubelets: &mut Kubelets) -> Result<Costs> {
    let (listed, used, begun) = (kubelets.lists()?, usage(site)?, Instant::now());
    kubelets.churn(CHURN, SPAN)?;
    let (seconds, mut costs) = (begun.elapsed().as_secs_f64(), Costs::new());
    for ((service, micros, kib), (_, before, _)) in usage(site)?.into_iter().zip(used) {
        costs.push((format!("{service}, % of a core"), (micros - before) / seconds / 1e4));
        costs.extend((kib > 0.0).then(|| (format!("{service}, MiB"), kib / 1024.0)));
    }
    let [requests, bytes] = kubelets.lists()?;
    costs.push(("lists from the API, requests/min".to_owned(), (requests - listed[0]) / seconds * 60.0));
    costs.push(("lists from the API, KiB/s".to_owned(), (bytes - listed[1]) / seconds / 1024.0));
    Ok(costs)
}

/// The time from a peer's address in the API to the real worker's rules, and their size.
fn of_rules(worker: &Host, kubelets: &mut Kubelets) -> Result<Costs> {
    let (address, begun) = kubelets.add_peer()?;
    // The file is written after the rules are set. Looking at it leaves the processors to the helper.
    let bits = address.to_bits();
    let wait = format!("until grep -q '\\[{bits},' $own/policies.json; do sleep 0.01; done");
    run(worker, &format!("timeout 60 sh -c \"{wait}\""))?;
    let took = ms(begun.elapsed());
    run(worker, &format!("iptables-save -t mangle | grep -F -e '--src-range {address}-'"))?;
    let rules = run(worker, "iptables-save -t mangle | grep '^-A QB-POLICY'")?;
    Ok(vec![
        ("a new pod until it is in the worker's rules, ms".to_owned(), took),
        ("the worker's rules, lines".to_owned(), rules.lines().count() as f64),
        ("the worker's rules, bytes".to_owned(), rules.len() as f64),
    ])
}

/// Time and bytes of commands, and of the documents that the portal's pages of a cluster load.
fn of_views(host: &Host) -> Result<Costs> {
    let door = "curl -sS --fail --unix-socket /run/qb/agent/agent.sock http://localhost/v1/sites/h1";
    let commands = ["qb cluster show main", "qb cluster workloads main", "qb node drain h2 --plan"];
    let commands = commands.map(|command| (command.to_owned(), command.to_owned()));
    let documents = ["/clusters/main", "/clusters/main/workloads", "/nodes"];
    let documents = documents.map(|path| (format!("GET {path}"), format!("{door}{path}")));
    let mut costs = Costs::new();
    for (name, command) in commands.into_iter().chain(documents) {
        let script = format!("begun=$(date +%s%N); {command}; echo; echo $(($(date +%s%N) - begun))");
        let printed = run(host, &script)?;
        let (text, nanos) = printed.trim_end().rsplit_once('\n').context("no time was printed")?;
        let is_read = if name.ends_with("--plan") {
            text.contains("pods to evict")
        } else {
            !text.contains("cannot be queried")
        };
        ensure!(is_read, "{name} did not read the cluster: {text}");
        costs.push((format!("{name}, ms"), nanos.parse::<f64>()? / 1e6));
        costs.push((format!("{name}, bytes"), text.len() as f64));
    }
    Ok(costs)
}
