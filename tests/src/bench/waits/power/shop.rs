//! How long a shop's DNS, single pod and StatefulSet are gone after one of three machines lost power, beside plain kubeadm.
//!
//! The DNS pods are where kubeadm or qb has put them, and the first machine with one is lost. On both sides it also has the two
//! single pods and all leaders.

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use crate::bench::script::{self, ARCHIVE};
use crate::bench::waits::site::{Site, run, until};
use crate::bench::{ms, print, spread};
use crate::kubernetes::TOOLS;
use crate::kubernetes::shop::{Outages, Shop};
use crate::lab::watchdog::Watchdogs;
use crate::lab::{Host, Lab};

/// How long the machine stays off at most.
const LIMIT: Duration = Duration::from_secs(480);
/// The API's address in kubeadm's cluster. Each host answers it itself, as a load balancer would that never fails.
const ENDPOINT: &str = "10.77.0.250";
/// Makes [`TOOLS`] use the programs of kubeadm's cluster.
const PROGRAMS: &str = "bin=/var/lib/qb/script/bin\n";
const DNS_NODES: &str =
    "k -n kube-system get pods -l k8s-app=kube-dns -o jsonpath='{.items[*].spec.nodeName}'";

/// Measures kubeadm once, since that takes all of [`LIMIT`], and qb even if that has failed. It leaves no cluster.
pub(in crate::bench::waits) fn measure(site: &Site, rounds: u32) -> Result<()> {
    let (lab, hosts) = (&site.lab, &site.hosts[..3]);
    site.without_cluster()?;
    script::supply(lab, hosts)?;
    let plain = with_kubeadm(lab, hosts);
    if let Err(error) = &plain {
        eprintln!("{}\nshop with kubeadm: {error:#}", lab.journals(20));
    }
    script::erase(lab, hosts)?;
    hosts.iter().try_for_each(|host| host.ok(&["rm", ARCHIVE]).map(drop))?;
    until(site.first(), "the site has its machines back", "qb preflight h1 h2 h3")?;

    site.with_cluster(3, 0)?;
    let _watchdogs = Watchdogs::install(hosts)?;
    let measured = with_qb(site, hosts, rounds);
    measured.and(plain).and(site.without_cluster())
}

fn with_kubeadm(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let answer = format!("ip address add {ENDPOINT}/32 dev lo");
    // Until the others have their own API servers, the first one answers them.
    hosts[0].shell(&answer)?;
    script::cluster_at(hosts, ENDPOINT)?;
    hosts[1..].iter().try_for_each(|host| host.shell(&answer).map(drop))?;
    for host in hosts {
        for other in hosts.iter().filter(|other| other.index() != host.index()) {
            host.shell(&format!("ip route add 10.244.{}.0/24 via {}", other.index(), other.address()))?;
        }
    }
    run(&hosts[0], &format!("{PROGRAMS}k taint node h2 h3 node-role.kubernetes.io/control-plane-"))?;
    let shop = Shop::open_with(hosts, format!("{TOOLS}{PROGRAMS}"))?;
    let lost = gather(&shop, hosts, PROGRAMS)?;
    cut_power(lab, &shop, lost, "by_kubeadm").map(drop)
}

fn with_qb(site: &Site, hosts: &[Host], rounds: u32) -> Result<()> {
    run(site.first(), "qb cluster set main fencing=on -y")?;
    let shop = Shop::open(hosts)?;
    let mut samples = std::collections::BTreeMap::<_, Vec<Duration>>::new();
    for _ in 0..rounds {
        site.await_spread()?;
        let lost = gather(&shop, hosts, "")?;
        shop.await_fencing(lost)?;
        let outages = cut_power(&site.lab, &shop, lost, "round")?;
        ensure!(outages.are_over(), "the shop is closed: {outages}");
        for (name, time) in outages.named() {
            samples.entry(name).or_default().extend(time);
        }
        shop.await_return()?;
    }
    shop.check_one_writer()?;
    samples.iter().try_for_each(|(name, times)| spread(&format!("shop_{name}"), times))
}

/// Brings leaders and single pods to the first host with a DNS pod, and returns that host. No DNS pod goes back to a machine that
/// was lost, so losing the same one again would not disturb the DNS.
fn gather<'a>(shop: &Shop<'_>, hosts: &'a [Host], programs: &str) -> Result<&'a Host> {
    let nodes = run(&hosts[0], &format!("{programs}{DNS_NODES}"))?;
    eprintln!("shop: the DNS runs on {nodes}");
    let host = hosts.iter().find(|host| nodes.split_whitespace().any(|node| node == host.name()));
    let host = host.context("no host has a DNS pod")?;
    shop.gather_leaders(host)?;
    shop.gather(host)?;
    Ok(host)
}

/// Prints the outages as figures that end in `suffix`, and then boots the host again.
fn cut_power(lab: &Lab, shop: &Shop<'_>, lost: &Host, suffix: &str) -> Result<Outages> {
    eprintln!("shop: {} loses power, for at most {} s", lost.name(), LIMIT.as_secs());
    let since = SystemTime::now();
    lab.unplug(lost.index())?;
    let outages = lost.kill().and_then(|()| shop.outages(lost, since, LIMIT));
    for (name, time) in outages.iter().flat_map(Outages::named) {
        let figure =
            json!({ "unit": "ms", "lost": lost.name(), "back_after": time.map(ms), "limit": ms(LIMIT) });
        print(&format!("shop_{name}_{suffix}"), &figure)?;
    }
    lab.plug(lost.index())?;
    lab.boot_again([lost.index()])?;
    outages
}
