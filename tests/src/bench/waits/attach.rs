//! Three machines that waited in the pool become a cluster, beside a script of kubeadm on the same hosts, in turns.

use std::time::{Duration, SystemTime};

use anyhow::Result;
use serde_json::json;

use super::site::{Site, timed, until};
use crate::bench::kubernetes::print_steps;
use crate::bench::script::{self, ARCHIVE, FUNCTIONS, ratio};
use crate::bench::{print, spread};
use crate::lab::Host;

const ORDER: &str = "qb cluster attach main --control-plane h1,h2,h3";

pub(super) fn measure(site: &Site, rounds: u32) -> Result<()> {
    let hosts = &site.hosts[..3];
    script::supply(&site.lab, hosts)?;
    let (mut by_qb, mut by_script) = (Vec::new(), Vec::new());
    for round in 1..=rounds {
        site.without_cluster()?;
        site.create_cluster()?;
        // The pool's work would slow the script down.
        await_bundle(&site.hosts)?;
        let made = script::cluster(hosts);
        let erased = script::erase(&site.lab, hosts);
        by_script.push(made?);
        erased?;
        until(site.first(), "the site has its machines back", "qb preflight h1 h2 h3")?;
        await_bundle(hosts)?;
        let since = SystemTime::now();
        // It ends with the script's own check, whatever `qb` has waited for.
        by_qb.push(timed(site.first(), &format!("{ORDER} -y\n{FUNCTIONS}PATH=$bin:$PATH; await 3"))?);
        if round == rounds {
            print_steps("attach_step", hosts, since)?;
        }
    }
    hosts.iter().try_for_each(|host| host.ok(&["rm", ARCHIVE]).map(drop))?;
    let part = |of: fn(&script::Times) -> Duration| Vec::from_iter(by_script.iter().map(of));
    let totals = part(|times| times.total);
    spread("attach_three", &by_qb)?;
    spread("attach_three_by_script", &totals)?;
    spread("attach_three_by_script_prepare", &part(|times| times.prepare))?;
    spread("attach_three_by_script_init", &part(|times| times.init))?;
    // qb's machines have unpacked their files before the order.
    let (whole, unpacked) =
        (ratio(&by_qb, &totals), ratio(&by_qb, &part(|times| times.total - times.unpack)));
    print("attach_three_ratio", &json!({ "ratio": whole, "ratio_both_unpacked": unpacked }))
}

/// Waits until these machines of the pool have unpacked the site's bundle.
pub(super) fn await_bundle(hosts: &[Host]) -> Result<()> {
    let is_unpacked = "ls /var/lib/qb/exec/ahead | grep -Eqx 'sha256-[0-9a-f]{64}'";
    hosts.iter().try_for_each(|host| until(host, "it has unpacked the bundle", is_unpacked).map(drop))
}
