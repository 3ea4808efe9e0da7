//! How long a shop's DNS, single pod and StatefulSet are gone after the first of three machines lost power, beside plain kubeadm.
//!
//! On both sides that machine has the two single pods and all leaders. The DNS pods are where kubeadm or qb has put them.

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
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
const DNS_IS_SPREAD: &str = "k -n kube-system rollout status deployment/coredns --timeout=1s
    test $(k -n kube-system get pods -l k8s-app=kube-dns -o jsonpath='{.items[*].spec.nodeName}' | xargs -n1 | sort -u | wc -l) -gt 1";

/// Measures kubeadm once, since that takes all of [`LIMIT`]. It leaves no cluster.
pub(in crate::bench::waits) fn measure(site: &Site, rounds: u32) -> Result<()> {
    let (lab, hosts) = (&site.lab, &site.hosts[..3]);
    site.without_cluster()?;
    script::supply(lab, hosts)?;
    let (plain, erased) = (with_kubeadm(lab, hosts), script::erase(lab, hosts));
    for (name, time) in plain?.named() {
        let figure = json!({ "unit": "ms", "back_after": time.map(ms), "limit": ms(LIMIT) });
        print(&format!("shop_{name}_by_kubeadm"), &figure)?;
    }
    erased?;
    hosts.iter().try_for_each(|host| host.ok(&["rm", ARCHIVE]).map(drop))?;
    until(site.first(), "the site has its machines back", "qb preflight h1 h2 h3")?;

    site.with_cluster(3, 0)?;
    let _watchdogs = Watchdogs::install(hosts)?;
    let measured = with_qb(lab, hosts, rounds);
    measured.and(site.without_cluster())
}

fn with_kubeadm(lab: &Lab, hosts: &[Host]) -> Result<Outages> {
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
    let programs = "bin=/var/lib/qb/script/bin\n";
    run(&hosts[0], &format!("{programs}k taint node h2 h3 node-role.kubernetes.io/control-plane-"))?;
    let shop = Shop::open_with(hosts, format!("{TOOLS}{programs}"))?;
    shop.gather_leaders(&hosts[0])?;
    shop.gather(&hosts[0])?;
    cut_power(lab, &shop, &hosts[0])
}

fn with_qb(lab: &Lab, hosts: &[Host], rounds: u32) -> Result<()> {
    let first = &hosts[0];
    run(first, "qb cluster set main fencing=on -y")?;
    let shop = Shop::open(hosts)?;
    let mut samples = std::collections::BTreeMap::<_, Vec<Duration>>::new();
    for _ in 0..rounds {
        until(first, "the DNS is spread", DNS_IS_SPREAD)?;
        shop.gather_leaders(first)?;
        shop.gather(first)?;
        shop.await_fencing(first)?;
        let outages = cut_power(lab, &shop, first)?;
        ensure!(outages.are_over(), "the shop is closed: {outages}");
        for (name, time) in outages.named() {
            samples.entry(name).or_default().extend(time);
        }
        shop.await_return()?;
    }
    shop.check_one_writer()?;
    samples.iter().try_for_each(|(name, times)| spread(&format!("shop_{name}"), times))
}

/// Boots the host again afterwards.
fn cut_power(lab: &Lab, shop: &Shop<'_>, lost: &Host) -> Result<Outages> {
    let since = SystemTime::now();
    lab.unplug(lost.index())?;
    let outages = lost.kill().and_then(|()| shop.outages(lost, since, LIMIT));
    lab.plug(lost.index())?;
    lab.boot_again([lost.index()])?;
    outages
}
