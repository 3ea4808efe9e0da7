//! `just test-harm`: a seeded sequence of orders and of changes by hand, each with an obstacle in its way and another
//! order beside it, on a cluster that holds somebody's data. `judge.rs` checks after every step that no harm was done.

pub(super) mod judge;
mod kubelets;
mod overlaps;
pub(super) mod steps;

use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use qb_tests::fleet::ENTER;
use qb_tests::kubernetes::load;
use qb_tests::kubernetes::shop::Shop;
use qb_tests::lab::{Host, Lab, State};

use self::judge::Judge;
use self::steps::{Action, FUNCTIONS, Obstacle};
use super::shell::{TOOLS, poll, run, until};

/// What qb did not make. The ledger appends numbered records to a volume on h2; each has a random part, so a lost one
/// cannot be written again.
const FOREIGN: &str = r#"k create namespace shop; k -n shop create configmap orders --from-literal=a=1
k -n shop create secret generic till --from-literal=a=1; k -n shop create configmap shared --from-literal=a=1
k apply -f - <<END
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: ledger}, spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce],
  local: {path: /srv/ledger}, nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [
    {key: kubernetes.io/hostname, operator: In, values: [h2]}]}]}}}}
---
{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: ledger, namespace: shop}, spec: {serviceName: ledger,
  selector: {matchLabels: {app: ledger}},
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}],
  template: {metadata: {labels: {app: ledger}}, spec: {containers: [{name: ledger, image: "$(image)",
    volumeMounts: [{name: data, mountPath: /data}], workingDir: /data, command: [sh, -c, 'trap exit TERM; : >>records;
      n=\$(busybox wc -l <records); while busybox sleep 1; do n=\$((n+1)); echo \$n \$RANDOM\$RANDOM >>records; done']}]}}}}
END
k -n shop rollout status statefulset/ledger --timeout=200s
k label -n shop namespace/shop pv/ledger pvc/data-ledger-0 statefulset/ledger configmap/orders configmap/shared secret/till foreign=yes
k label deployment/web service/web pdb/web foreign=yes"#;

/// Exit codes of an order that an obstacle may cause: failed, refused, and blocked by preflight. It is then given again.
const NOT_DONE: [i32; 3] = [1, 3, 6];
/// Exit codes of an order that is done or still going.
const ACCEPTED: [i32; 2] = [0, 5];
/// So many lookups in a row fail only if the DNS is gone for five seconds. Single ones may still go to a pod that was evicted.
const DNS_IS_GONE: usize = 10;

/// Starts an action, and returns its error if it was not accepted.
fn start(hosts: &[Host], action: &Action, number: u64, is_obstructed: bool) -> Result<Option<String>> {
    let patience = if is_obstructed { "20s" } else { "400s" };
    let script = format!("{TOOLS}{FUNCTIONS}patience={patience} step={number}\n{}", action.start);
    let ran = hosts[action.host].exec_within(ENTER, &["sh", "-euc", &script])?;
    if ACCEPTED.contains(&ran.code) {
        return Ok(None);
    }
    ensure!(NOT_DONE.contains(&ran.code), "exit code {}: {}", ran.code, ran.stderr);
    Ok(Some(ran.stderr))
}

/// Ends a maintenance order that has failed, as its alert advises, and returns its line.
fn halt_failed_maintenance(host: &Host) -> Result<Option<String>> {
    let listed = host.ok(&["qb", "node", "maintenance"])?.stdout;
    let Some(line) = listed.lines().find(|line| line.contains(" failed ")) else { return Ok(None) };
    host.ok(&["qb", "node", "halt", line.split_whitespace().next().unwrap_or_default(), "-y"])?;
    Ok(Some(line.to_owned()))
}

/// Plays the firmware of hosts that have shut down to restart.
fn power_on(lab: &Lab, hosts: &[Host]) -> Result<()> {
    for host in hosts {
        if host.state()? == State::Off {
            lab.boot_again([host.index()])?;
        }
    }
    Ok(())
}

/// Repeats a script on `host` until it succeeds, and meanwhile starts the hosts that restart.
fn awaited(lab: &Lab, hosts: &[Host], host: &Host, what: &str, script: &str) -> Result<()> {
    let script = format!("{TOOLS}{FUNCTIONS}{script}");
    poll(host, what, || power_on(lab, hosts).and_then(|()| host.shell(&script).map(drop)))
}

fn step(lab: &Lab, hosts: &[Host], number: u64, action: &Action, obstacle: &Obstacle) -> Result<()> {
    let first = &hosts[0];
    let awaited = |host: &Host, what: &str, script: &str| {
        awaited(lab, hosts, host, what, &format!("step={number}\n{script}"))
    };
    action.prepare.iter().try_for_each(|script| awaited(first, "the action is prepared", script))?;
    let obstructed = &hosts[obstacle.hosts.clone()];
    obstructed.iter().try_for_each(|host| awaited(host, "the obstacle is in place", obstacle.place))?;
    let refusal = start(hosts, action, number, !obstructed.is_empty())?;
    awaited(first, "another order is given", steps::BESIDE.0)?;
    // The obstacle stays until qb has read the cluster again.
    let started = SystemTime::now();
    poll(first, "qb reports what is", || {
        power_on(lab, hosts).and_then(|()| judge::reports_agree(first, started))
    })?;
    obstructed.iter().try_for_each(|host| awaited(host, "the obstacle is removed", obstacle.remove))?;
    awaited(first, "maintenance has ended", "idle")?;
    if let Some(refusal) = halt_failed_maintenance(first)?.or(refusal) {
        eprintln!("{refusal}");
        ensure!(!obstructed.is_empty(), "it failed without an obstacle");
        awaited(first, "the cluster is healthy", "settled")?;
        let refusal = start(hosts, action, number, false)?;
        ensure!(refusal.is_none(), "it failed without the obstacle, too: {refusal:?}");
    }
    for script in action.then {
        awaited(first, "the action goes on", script)?;
    }
    awaited(first, "the other order is done", steps::BESIDE.1)?;
    awaited(first, "the cluster is healthy", "settled")
}

/// Does each kind of harm on purpose, and expects the judge to name it.
fn planted_faults(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let (first, second) = (&hosts[0], &hosts[1]);
    let replace = "k -n shop delete configmap orders; k -n shop create configmap orders --from-literal=a=1
        k -n shop label configmap orders foreign=yes";
    for (host, script, expected) in [
        (first, replace, "ConfigMap shop/orders"),
        (second, "printf x | dd of=/srv/ledger/records bs=1 seek=2 conv=notrunc", "record 1 "),
    ] {
        let mut judge = Judge::new(hosts)?;
        run(host, "a planted fault", script)?;
        let verdict = judge.check(hosts).err().context("the judge missed a planted fault")?;
        ensure!(verdict.to_string().contains(expected), "{verdict}");
    }
    let failed = load::during(lab, first, "a planted outage", || {
        until(
            first,
            "the Service has no pods",
            "k scale deployment/web --replicas=0; test -z \"$(k get pod -l app=web -o name)\"",
        )
    })?;
    ensure!(!failed.is_empty(), "the client missed a planted outage");
    Ok(())
}

/// Starts a Service on h2 and h3 and a ledger on h2, and returns their judge.
pub(super) fn deploy(lab: &Lab, hosts: &[Host]) -> Result<Judge> {
    hosts[1].shell("rm -rf /srv/ledger; mkdir -m 777 /srv/ledger")?;
    run(&hosts[0], "somebody's workloads", &format!("{}\n{FOREIGN}", load::SHOP))?;
    load::await_service(lab, &hosts[0])?;
    Judge::new(hosts)
}

/// Does `work`, during which no request to the Service may fail and the DNS must stay. Afterwards the shop's single pods serve
/// again, and never had two writers.
fn without_harm(
    lab: &Lab,
    first: &Host,
    shop: &Shop<'_>,
    what: &str,
    work: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let since = SystemTime::now();
    ensure!(load::during(lab, first, what, work)?.is_empty(), "requests failed");
    shop.await_service()?;
    let failed = shop.failed_lookups(first, since)?;
    ensure!(failed < DNS_IS_GONE, "{failed} lookups in a row failed");
    shop.check_one_writer()
}

fn story(lab: &Lab, hosts: &[Host], seed: u64, count: usize) -> Result<()> {
    let first = &hosts[0];
    clean_up(hosts)?;
    let mut judge = deploy(lab, hosts)?;
    let shop = Shop::open(hosts)?;
    for (number, (action, obstacle)) in (1..).zip(steps::sequence(seed).take(count)) {
        let what = format!("seed {seed}, step {number}: {}, with {}", action.name, obstacle.name);
        without_harm(lab, first, &shop, &what, || {
            step(lab, hosts, seed % 1000 * 37 + number, action, obstacle).and_then(|()| judge.check(hosts))
        })
        .context(what)?;
    }
    overlaps::story(lab, hosts, &shop, &mut judge)?;
    shop.close()?;
    planted_faults(lab, hosts)?;
    clean_up(hosts)
}

/// Removes what a run has made, also one that failed in a laboratory that is reused.
fn clean_up(hosts: &[Host]) -> Result<()> {
    for obstacle in steps::OBSTACLES {
        for host in &hosts[obstacle.hosts.clone()] {
            // It fails where its objects do not exist.
            host.exec(&["sh", "-c", &format!("{TOOLS}{}", obstacle.remove)])?;
        }
    }
    run(
        &hosts[0],
        "the workloads are deleted",
        "k delete --ignore-not-found namespace/shop pv/ledger deployment/web service/web pdb/web",
    )
}

#[test]
fn no_step_harms_workloads_or_data() -> Result<()> {
    let seed =
        std::env::var("QB_SEED").map_or(Ok(1), |text| text.parse()).context("the seed must be a number")?;
    let count = std::env::var("QB_STEPS").map_or(Ok(steps::ACTIONS.len()), |text| text.parse());
    let count = count.context("the count of steps must be a number")?;
    super::ready::on_machines("t-harm", 3, |lab, hosts| story(lab, hosts, seed, count))
}
