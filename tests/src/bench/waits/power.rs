//! How long requests to a Service fail after a node with one of its pods lost power, beside Kubernetes alone.

pub(super) mod shop;

use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::{Value, json};

use super::site::{Site, run, until};
use crate::bench::{ms, print, spread};
use crate::fleet::ENTER;
use crate::lab::Host;
use crate::wait::eventually;

/// A pod on every node, and their Service.
const WORKLOAD: &str = r#"k apply -f - <<END
{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: power}, spec: {selector: {matchLabels: {app: power}},
  template: {metadata: {labels: {app: power}}, spec: {tolerations: [{operator: Exists}], terminationGracePeriodSeconds: 1,
    containers: [{name: web, image: "$(image)", command: [busybox, httpd, -f, -p, "8080", -h, /etc]}]}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: power}, spec: {type: NodePort, selector: {app: power},
  ports: [{port: 8080, nodePort: 30089}]}}
END"#;
/// The Service's port at its ClusterIP, and on every node.
const PORTS: (u16, u16) = (8080, 30_089);
/// Prints the host whose controller manager is at work.
const LEASE_HOLDER: &str =
    "k -n kube-system get lease kube-controller-manager -o jsonpath='{.spec.holderIdentity}' | cut -d_ -f1";
/// Time from one request to the next, whether or not that has its answer.
const PACE: Duration = Duration::from_millis(50);
/// Time limit of connecting, and of the answer.
const LIMIT: Duration = Duration::from_secs(2);
/// Failures are over when no request of this time has failed. A fifth of its 60 requests would go to the lost pod.
const CALM: Duration = Duration::from_secs(3);
/// The longest time for which requests may fail.
const LONGEST: Duration = Duration::from_secs(120);

/// Measures the loss of a worker and that of the control plane node whose controller manager is at work, and once that of a worker
/// which has opted out.
pub(super) fn measure(site: &Site, rounds: u32) -> Result<()> {
    site.with_cluster(3, 2)?;
    run(site.first(), WORKLOAD)?;
    let measured = compare(site, rounds);
    let removed = run(
        site.first(),
        "k delete daemonset,service power --wait=false; k label node --all qb.io/failover-",
    );
    measured.and(removed.map(drop))
}

fn compare(site: &Site, rounds: u32) -> Result<()> {
    let worker = &site.hosts[4];
    let (mut of_worker, mut of_control_plane) = (Vec::new(), Vec::new());
    for round in 0..rounds {
        of_worker.push(lose(site, worker, round == 0)?);
        let holder = run(site.first(), LEASE_HOLDER)?;
        let host = site.hosts.iter().find(|host| host.name() == holder.trim());
        of_control_plane.push(lose(site, host.context("no host holds the lease")?, round == 0)?);
    }
    run(site.first(), &format!("k label node {} --overwrite qb.io/failover=off", worker.name()))?;
    let alone = lose(site, worker, false)?;
    spread("power_worker_kubernetes_alone", &[alone])?;
    for (figure, mut times) in [("power_worker", of_worker), ("power_control_plane", of_control_plane)] {
        spread(figure, &times)?;
        times.sort_unstable();
        let ratio = times.get(times.len() / 2).map(|median| median.as_secs_f64() / alone.as_secs_f64());
        print(&format!("{figure}_ratio"), &json!({ "to_kubernetes_alone": ratio }))?;
    }
    Ok(())
}

/// Cuts a host's power and boots it again. Returns when the last failed request began, of those to the NodePort of a worker and
/// those of a control plane node to the ClusterIP.
fn lose(site: &Site, lost: &Host, is_traced: bool) -> Result<Duration> {
    let (lab, entry) = (&site.lab, &site.hosts[3]);
    let inside = site.hosts.iter().find(|host| host.index() != lost.index()).context("no other host")?;
    let cluster_ip = run(inside, "k get service power -o jsonpath='{.spec.clusterIP}'")?;
    let cluster_ip = SocketAddr::new(cluster_ip.trim().parse()?, PORTS.0);
    let node_port = SocketAddr::new(entry.address().parse()?, PORTS.1);
    await_cluster(site)?;
    let serves = |to| eventually(ENTER, "the Service answers", || (0..30).try_for_each(|_| request(to)));
    lab.in_net(|| serves(node_port))?;
    lab.in_host(inside.index(), || serves(cluster_ip))?;

    // The cable first: the kernel of a host of the laboratory would close the connections of its killed processes.
    let (cut, cut_at) = (Instant::now(), SystemTime::now().duration_since(UNIX_EPOCH)?);
    lab.unplug(lost.index())?;
    let client = inside.index();
    let (killed, outside, within) = std::thread::scope(|scope| {
        let outside = scope.spawn(|| lab.in_net(|| last_failure(node_port, cut)));
        let within = scope.spawn(|| lab.in_host(client, || last_failure(cluster_ip, cut)));
        let killed = lost.kill();
        let [outside, within] = [outside, within]
            .map(|thread| thread.join().unwrap_or_else(|_| Err(anyhow!("the client panicked"))));
        (killed, outside, within)
    });
    lab.plug(lost.index())?;
    killed?;
    lab.boot_again([lost.index()])?;
    await_cluster(site)?;

    let (outside, within) = (outside?, within?);
    let steps = if is_traced { steps(inside, cut_at)? } else { Vec::new() };
    print(
        "power_round",
        &json!({ "unit": "ms", "lost": lost.name(), "node_port": ms(outside), "cluster_ip": ms(within), "steps": steps }),
    )?;
    Ok(outside.max(within))
}

/// Waits until every host has reported since it booted, every API server is ready, and the Service has all its pods.
fn await_cluster(site: &Site) -> Result<()> {
    for host in &site.hosts {
        let boot = run(host, "cat /proc/sys/kernel/random/boot_id")?;
        let reported = format!("k get node {} -o jsonpath='{{.status.nodeInfo.bootID}}'", host.name());
        until(site.first(), "a node has reported", &format!("{reported} | grep -q {}", boot.trim()))?;
    }
    for host in &site.hosts[..3] {
        let ready = format!("k --server https://{}:6443 get --raw /readyz", host.address());
        until(site.first(), "an API server is ready", &ready)?;
    }
    let serving = format!(
        "k wait --for=condition=Ready node --all --timeout=1s; k wait --for=condition=Ready pod -l app=power --timeout=1s
        k get endpointslices -l kubernetes.io/service-name=power -o jsonpath='{{.items[*].endpoints[*].conditions.ready}}' |
            tr ' ' '\\n' | grep -c true | grep -qx {}",
        site.hosts.len()
    );
    until(site.first(), "the Service has a pod on every node", &serving).map(drop)
}

fn request(to: SocketAddr) -> Result<()> {
    let (mut stream, mut answer) = (crate::kubernetes::load::connect(&to, LIMIT)?, String::new());
    stream.set_read_timeout(Some(LIMIT))?;
    stream.write_all(b"GET /hostname HTTP/1.0\r\n\r\n")?;
    stream.read_to_string(&mut answer)?;
    ensure!(answer.contains(" 200 "), "it answers {answer:?}");
    Ok(())
}

/// Sends requests until they succeed again, and returns how long after `cut` the last failed one began.
fn last_failure(to: SocketAddr, cut: Instant) -> Result<Duration> {
    let last_ms = &AtomicU64::new(0);
    let last = || Duration::from_millis(last_ms.load(Ordering::Relaxed));
    // These threads have the network of the one that starts them.
    std::thread::scope(|scope| {
        while cut.elapsed() < (last() + CALM + LIMIT).min(LONGEST) {
            let begun_ms = (cut.elapsed().as_millis() as u64).max(1);
            scope.spawn(move || request(to).map_err(|_| last_ms.fetch_max(begun_ms, Ordering::Relaxed)));
            std::thread::sleep(PACE);
        }
    });
    let last = last();
    ensure!(!last.is_zero(), "no request to {to} failed, so none went to the lost pod");
    ensure!(last + CALM + LIMIT < LONGEST, "requests to {to} still fail after {} s", last.as_secs());
    Ok(last)
}

/// What qb on a control plane node logged about the loss, each with its milliseconds since the cut.
fn steps(host: &Host, cut_at: Duration) -> Result<Vec<Value>> {
    let lines = format!(
        "journalctl -q -u qb-agent -u qb-balancer -o short-unix --since @{} | grep -E 'is gone|Services|accepts no conn' || true",
        cut_at.as_secs()
    );
    let step = |line: &str| {
        let at = Duration::try_from_secs_f64(line.split(' ').next()?.parse().ok()?).ok()?;
        Some(json!([ms(at.checked_sub(cut_at)?), line.split_once("]: ")?.1]))
    };
    Ok(run(host, &lines)?.lines().filter_map(step).collect())
}
