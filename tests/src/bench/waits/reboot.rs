//! A rolling reboot of four workers, by qb and by a script of `kubectl drain` and `reboot`, in turns.
//!
//! Both go on to the next machine once the last one is ready after its boot, is uncordoned, and its pods are replaced.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, anyhow, ensure};
use serde_json::json;

use super::site::{Site, run};
use crate::bench::{ms, print, spread};
use crate::fleet::ENTER;
use crate::kubernetes::load::{SHOP, await_service, during};
use crate::lab::{Host, State};
use crate::wait::eventually;

const WORKERS: usize = 4;
/// Changes of [`SHOP`] that keep one replica on h1 and one on h2. So every pass evicts one pod, and waits for its replacement.
/// With free placement, passes would differ by 15 s for each pod that moves to a later machine.
const PLACEMENT: [(&str, &str); 2] = [
    ("operator: NotIn, values: [h1]", "operator: In, values: [h1, h2]"),
    (
        "affinity: {nodeAffinity",
        "tolerations: [{key: node-role.kubernetes.io/control-plane, operator: Exists}],
    affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [
      {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: web}}}]},
      nodeAffinity",
    ),
];
/// Keeps the DNS on the same two hosts. Otherwise a pass would evict one of its pods up to four times.
const PLACE_DNS: &str =
    "k -n kube-system patch deployment coredns -p 'spec: {template: {spec: {affinity: {nodeAffinity: {
    requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [
      {key: kubernetes.io/hostname, operator: In, values: [h1, h2]}]}]}}}}}}'";
const DELETE_SHOP: &str = "k delete --ignore-not-found deployment/web service/web pdb/web
    k delete pods -l app=web --grace-period=1";
/// The lines of the journals that show where a pass spends its time.
const TRACE: &str = r"maintenance \(reboot\)|StopContainer for|will reboot now|Reached target reboot|Startup finished|just became ready";

pub(super) fn measure(site: &Site, rounds: u32) -> Result<()> {
    site.with_cluster(1, WORKERS)?;
    let mut shop = SHOP.to_owned();
    for (from, to) in PLACEMENT {
        ensure!(shop.contains(from), "the Service's manifest no longer has {from:?}");
        shop = shop.replace(from, to);
    }
    run(site.first(), &format!("{PLACE_DNS}\n{DELETE_SHOP}\n{shop}"))?;
    site.await_spread()?;
    let compared = compare(site, rounds);
    run(site.first(), DELETE_SHOP)?;
    compared
}

fn compare(site: &Site, rounds: u32) -> Result<()> {
    let (mut qb, mut script, mut failed) = (Vec::new(), Vec::new(), [0, 0]);
    for round in 0..rounds {
        await_service(&site.lab, site.first())?;
        let (since, begun, mut order) = (SystemTime::now(), Instant::now(), String::new());
        let work = || by_qb(site).map(|name| order = name);
        failed[0] += during(&site.lab, site.first(), "qb node reboot", work)?.len();
        qb.push(begun.elapsed());
        run(site.first(), &format!("qb node halt {order} -y"))?;
        if round == 0 {
            print_journals("reboot_trace", &site.hosts[1..], since, TRACE)?;
        }

        await_service(&site.lab, site.first())?;
        let begun = Instant::now();
        failed[1] += during(&site.lab, site.first(), "kubectl drain and reboot", || by_script(site))?.len();
        script.push(begun.elapsed());
    }
    spread("reboot_qb", &qb)?;
    spread("reboot_script", &script)?;
    let ratio = (median(qb)?.div_duration_f64(median(script)?) * 100.0).round() / 100.0;
    print("reboot", &json!({ "ratio": ratio, "failed_with_qb": failed[0], "failed_with_script": failed[1] }))
}

fn median(mut times: Vec<Duration>) -> Result<Duration> {
    times.sort_unstable();
    times.get(times.len() / 2).copied().context("no round was measured")
}

/// Plays the firmware of the next worker that shuts down. No other one may be away meanwhile.
fn boot_next(site: &Site) -> Result<()> {
    let off = eventually(ENTER, "a worker shuts down", || {
        let is_off = |host: &&Host| host.state().is_ok_and(|state| state == State::Off);
        let off: Vec<u8> = site.hosts[1..].iter().filter(is_off).map(Host::index).collect();
        ensure!(!off.is_empty(), "all run");
        Ok(off)
    })?;
    ensure!(off.len() == 1, "the hosts {off:?} are away at once");
    site.lab.boot_again(off).map(drop)
}

/// Returns the name of the order.
fn by_qb(site: &Site) -> Result<String> {
    let names: Vec<String> = site.hosts[1..].iter().map(Host::name).collect();
    let (first, order) = (site.first(), format!("qb node reboot {} -y 2>&1", names.join(" ")));
    let said = std::thread::scope(|scope| {
        let command = scope.spawn(|| run(first, &order));
        let booted = (0..WORKERS).try_for_each(|_| boot_next(site));
        let said = command.join().map_err(|_| anyhow!("a thread panicked"))??;
        booted.map(|()| said)
    })?;
    let name = said.split_once(", reboot of ").and_then(|(before, _)| before.rsplit(' ').next());
    name.map(str::to_owned).with_context(|| format!("qb has not named its order: {said}"))
}

fn by_script(site: &Site) -> Result<()> {
    for host in &site.hosts[1..] {
        let name = host.name();
        run(site.first(), &format!("k drain {name} --ignore-daemonsets --delete-emptydir-data"))?;
        host.shell("systemd-run --on-active=0.1 --timer-property=AccuracySec=10ms systemctl reboot")?;
        boot_next(site)?;
        let boot = host.shell("cat /proc/sys/kernel/random/boot_id")?.stdout;
        let returns = format!(
            "k wait node/{name} --for=jsonpath={{.status.nodeInfo.bootID}}={} --timeout=3m
            k wait node/{name} --for=condition=Ready --timeout=3m; k uncordon {name}
            k wait deployment/web --for=jsonpath={{.status.readyReplicas}}=2 --timeout=3m",
            boot.trim()
        );
        run(site.first(), &returns)?;
    }
    Ok(())
}

/// Prints the lines of the hosts' journals since a time that match an extended regular expression, in the order of time.
pub(super) fn print_journals(figure: &str, hosts: &[Host], since: SystemTime, pattern: &str) -> Result<()> {
    let (since, mut all) = (since.duration_since(UNIX_EPOCH)?, Vec::new());
    for host in hosts {
        let read =
            format!("journalctl -q -o short-unix --since @{} | grep -E '{pattern}' || true", since.as_secs());
        for line in run(host, &read)?.lines() {
            let (seconds, what) = line.split_once(' ').with_context(|| format!("{line:?} has no time"))?;
            let at = Duration::try_from_secs_f64(seconds.parse()?)?.saturating_sub(since);
            all.push((at, String::from_iter(what.chars().take(160))));
        }
    }
    all.sort();
    all.into_iter()
        .try_for_each(|(at, what)| print(figure, &json!({ "at_ms": ms(at).round(), "what": what })))
}
