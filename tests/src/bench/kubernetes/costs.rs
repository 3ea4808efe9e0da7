//! What qb takes from the nodes of a cluster: at rest, with 5,000 pods to watch, and while it takes a backup.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde_json::{Value, json};

use super::super::idle::leave_alone;
use super::{CLUSTER, CONTROL, WORKER, WRITERS, print};
use crate::fleet::{ENTER, FAR, Fleet};
use crate::lab::{Host, system};

/// How long costs are counted, and how long nodes are left alone before.
const SPAN: Duration = Duration::from_secs(60);
const PODS: u32 = 5_000;

/// Prints a line for each service: its name, ticks of 10 ms, KiB of memory (PSS), its peak (RSS), bytes written to
/// disks, and KiB of the memory that are not the program's file. Helpers are children of systemd, whose line has the ticks of those that ended, too.
const USAGE: &str = r#"for unit in qb-agent qb-exec node-exporter; do
        pid=$(systemctl show -p MainPID --value $unit); test "$pid" != 0 || continue; cd /proc/$pid
        echo $unit $(awk '{print $14 + $15}' stat) $(awk '/^Pss:/ {print $2}' smaps_rollup) \
            $(awk '/^VmHWM:/ {print $2}' status) $(awk '/^write_bytes/ {print $2}' io) \
            $(awk '/^Pss_Anon:/ {print $2}' smaps_rollup)
    done; cd /proc/1
    echo systemd-and-helpers $(awk '{print $14 + $15 + $16 + $17}' stat) 0 0 $(awk '/^write_bytes/ {print $2}' io) 0"#;

fn usage(host: &Host) -> Result<Vec<(String, [u64; 5])>> {
    let service = |line: &str| {
        let (name, numbers) = line.split_once(' ')?;
        let numbers: Vec<u64> = numbers.split(' ').filter_map(|number| number.parse().ok()).collect();
        Some((name.to_owned(), numbers.try_into().ok()?))
    };
    host.shell(USAGE)?.stdout.lines().map(|line| service(line).with_context(|| line.to_owned())).collect()
}

/// Prints what each service takes while `wait` runs.
fn count(figure: &str, hosts: &[Host], wait: impl FnOnce() -> Result<()>) -> Result<()> {
    let (before, began) = (hosts.iter().map(usage).collect::<Result<Vec<_>>>()?, Instant::now());
    wait()?;
    let seconds = began.elapsed().as_secs_f64();
    for (host, before) in hosts.iter().zip(before) {
        let role = if CONTROL.contains(&host.index()) { "control plane" } else { "worker" };
        for ((service, [ticks, pss, peak, written, data]), (_, before)) in
            usage(host)?.into_iter().zip(before)
        {
            let percent = (ticks.saturating_sub(before[0]) as f64 / seconds * 100.0).round() / 100.0;
            let line = json!({ "host": host.name(), "role": role, "service": service, "percent_of_a_core": percent,
                "pss_kib": pss, "data_kib": data, "peak_rss_kib": peak, "written_bytes": written.saturating_sub(before[3]) });
            print(figure, &line)?;
        }
    }
    Ok(())
}

fn number(host: &Host, script: &str) -> Result<f64> {
    Ok(host.shell(script)?.stdout.trim().parse()?)
}

/// While nothing is ordered. Beside it the worker runs node_exporter, which is asked every 15 s.
pub(super) fn at_rest(fleet: &Fleet, hosts: &[Host]) -> Result<()> {
    let (worker, relay) = (fleet.lab.host(WORKER), fleet.lab.host(FAR));
    let exporter =
        system::on_path("prometheus-node-exporter").context("node_exporter is missing: .ci/setup bench")?;
    worker.push(&exporter, "/root/node-exporter")?;
    worker
        .shell("systemd-run --unit=node-exporter /root/node-exporter --web.listen-address=127.0.0.1:9100")?;
    // What follows an attach is over: a first backup, and three minutes in which executors look for options.
    leave_alone(SPAN * 3 + SPAN / 4)?;
    let readiness = format!(
        "/var/lib/qb/exec/clusters/{CLUSTER}/current/bin/kubectl --kubeconfig=/etc/kubernetes/admin.conf --server=https://{}:6443 \
        get --raw /metrics | awk '/^apiserver_request_total.*readyz/ {{sum += $NF}} END {{print sum + 0}}'",
        hosts[0].address()
    );
    let traffic = "awk '/eth0:/ {print $2 + $10}' /proc/net/dev";
    let (asked, carried, began) = (number(&hosts[0], &readiness)?, number(&relay, traffic)?, Instant::now());
    let scrape =
        || worker.shell("curl -so /dev/null 127.0.0.1:9100/metrics").and_then(|_| leave_alone(SPAN / 4));
    count("at_rest", hosts, || (0..8).try_for_each(|_| scrape()))?;
    let each = began.elapsed().as_secs_f64() * hosts.len() as f64;
    // The kubelet of that node asks once a second.
    let by_agents = number(&hosts[0], &readiness)? - asked - began.elapsed().as_secs_f64();
    print(
        "requests_to_one_api_server",
        &json!({ "per_node_and_s": (by_agents / each * 100.0).round() / 100.0 }),
    )?;
    let bytes = (number(&relay, traffic)? - carried) / each * 60.0;
    print("traffic_to_relay", &json!({ "bytes_per_node_and_minute": bytes.round(), "nodes": hosts.len() }))?;
    worker.shell("systemctl stop node-exporter").map(drop)
}

/// With so many pods that wait for a scheduler, and while a backup of them is taken.
pub(super) fn of_many_pods(fleet: &Fleet, hosts: &[Host]) -> Result<()> {
    let fill = format!(
        r#"cd /root; for i in $(seq {PODS}); do
        printf 'next\nurl = https://127.0.0.1:6443/api/v1/namespaces/default/pods\ninsecure\nfail\ncert = admin.pem\noutput = /dev/null\n'
        printf 'json = {{"metadata":{{"name":"p%s"}},"spec":{{"schedulerName":"none","containers":[{{"name":"c","image":"i"}}]}}}}\n' $i
        done | tail -n +2 >requests
        for part in certificate key; do sed -n "s/.*client-$part-data: //p" /etc/kubernetes/admin.conf | base64 -d; done >admin.pem
        curl -sS --parallel --parallel-max 8 -K requests"#
    );
    hosts[0].exec_within(ENTER, &["sh", "-euc", &fill])?.ended(0)?;
    count("with_5000_pods", &hosts[..CONTROL.len()], || leave_alone(SPAN * 2))?;

    let worker = fleet.lab.host(WORKER);
    let phase = |name: &str| worker.shell(&format!("echo {name} >>/root/phases")).map(drop);
    let args =
        [WRITERS, "--kubeconfig=/root/admin.conf", "--phases=/root/phases", "--seconds=400", "--limit=5000"];
    phase("before")?;
    let report = std::thread::scope(|scope| -> Result<Value> {
        let writes = scope.spawn(|| worker.exec_within(ENTER, &args));
        let backed_up = leave_alone(SPAN / 3)
            .and_then(|()| phase("backup"))
            .and_then(|()| fleet.near(CONTROL[0], &["cluster", "backup", CLUSTER, "-y"])?.ended(0));
        phase("end")?;
        backed_up?;
        writes.join().map_err(|_| anyhow::anyhow!("the writers' thread failed"))??.ended(0)?.json()
    })?;
    report["phases"]
        .as_array()
        .into_iter()
        .flatten()
        .try_for_each(|phase| print("writes_beside_a_backup", phase))
}
