//! What all processes of qb take from a worker at rest, beside node_exporter on the same host.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use serde_json::json;

use super::site::{Site, run};
use crate::bench::idle::leave_alone;
use crate::bench::print;
use crate::bench::site::Spread;
use crate::lab::{Host, system};

/// Time between two requests to node_exporter, as Prometheus is usually set up.
const SCRAPE: Duration = Duration::from_secs(15);
/// Requests in a round. It spans five minutes, and so one run of the helper that compares the host's settings.
const SCRAPES: u32 = 20;
/// The first is the peer. `systemd` stands for its own work and for the helpers that it starts, which are all qb's at rest.
const SERVICES: [&str; 6] = ["node-exporter", "qb-agent", "qb-exec", "qb-balancer", "qb-network", "systemd"];

/// Prints a line for a service: microseconds on a processor, KiB of memory (PSS), and KiB of those that are not the program's file.
const USAGE: &str = r#"usage() {
    if [ $1 = systemd ]; then awk '{print ($14 + $15 + $16 + $17) * 10000, 0, 0}' /proc/1/stat; return; fi
    cd /proc/$(systemctl show -p MainPID --value $1)
    echo $(awk '{print ($14 + $15) * 10000}' stat) $(awk '/^Pss:/ {print $2}' smaps_rollup) $(awk '/^Pss_Anon:/ {print $2}' smaps_rollup)
}"#;

/// The three numbers of [`USAGE`] for each of the [`SERVICES`].
fn usage(host: &Host) -> Result<Vec<[f64; 3]>> {
    let numbers = |line: &str| {
        let numbers: Vec<f64> = line.split(' ').filter_map(|number| number.parse().ok()).collect();
        numbers.try_into().ok().with_context(|| format!("the usage of a service is {line:?}"))
    };
    run(host, &format!("{USAGE}; for unit in {}; do usage $unit; done", SERVICES.join(" ")))?
        .lines()
        .map(numbers)
        .collect()
}

/// For each service: percent of a core, MiB, and MiB of data.
fn round(worker: &Host) -> Result<Vec<[f64; 3]>> {
    let (before, begun) = (usage(worker)?, Instant::now());
    for _ in 0..SCRAPES {
        worker.shell("curl -sfo /dev/null 127.0.0.1:9100/metrics")?;
        leave_alone(SCRAPE)?;
    }
    let span_us = begun.elapsed().as_secs_f64() * 1e6;
    let cost = |([us, kib, data], before): ([f64; 3], [f64; 3])| {
        [(us - before[0]) / span_us * 100.0, kib / 1024.0, data / 1024.0]
    };
    Ok(usage(worker)?.into_iter().zip(before).map(cost).collect())
}

pub(super) fn measure(site: &Site, rounds: u32) -> Result<()> {
    site.with_cluster(3, 2)?;
    let worker = &site.hosts[4];
    let exporter =
        system::on_path("prometheus-node-exporter").context("node_exporter is missing: .ci/setup bench")?;
    worker.push(&exporter, "/root/node-exporter")?;
    run(worker, "systemd-run --unit=node-exporter /root/node-exporter --web.listen-address=127.0.0.1:9100")?;
    // Agent and executor give memory back half a minute after their last work.
    let all =
        leave_alone(SCRAPE * 3).and_then(|()| (0..rounds).map(|_| round(worker)).collect::<Result<Vec<_>>>());
    run(worker, "systemctl stop node-exporter")?;
    let all = all?;
    let parts = SERVICES.iter().enumerate().map(|(at, name)| (*name, at..at + 1));
    for (name, services) in parts.chain([("all of qb", 1..SERVICES.len())]) {
        let mut line = json!({ "service": name, "of": ["min", "median", "max"] });
        for (at, figure) in ["percent_of_a_core", "mib", "data_mib"].into_iter().enumerate() {
            let sum =
                |round: &Vec<[f64; 3]>| round[services.clone()].iter().map(|cost| cost[at]).sum::<f64>();
            let spread = Spread::new(all.iter().map(sum).collect());
            line[figure] = json!([0, 500, 1_000].map(|part| spread.at(part)));
        }
        print("worker_at_rest", &line)?;
    }
    Ok(())
}
