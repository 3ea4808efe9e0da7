//! A machine that waited in the pool becomes a worker of a cluster with three control plane nodes.

use std::time::SystemTime;

use anyhow::Result;

use super::attach::await_bundle;
use super::site::{Site, timed};
use crate::bench::kubernetes::print_steps;
use crate::bench::spread;

/// The command ends when the site has seen the node and its kube-proxy ready. kubectl must agree.
const JOIN: &str = "qb cluster attach main h4 --control-planes 3 -y
    until k -n kube-system get pods -l k8s-app=kube-proxy --field-selector spec.nodeName=h4 | grep ' 1/1 '; do
        sleep 0.1
    done";

pub(super) fn measure(site: &Site, rounds: u32) -> Result<()> {
    let mut times = Vec::new();
    for round in 1..=rounds {
        site.with_cluster(3, 0)?;
        await_bundle(&site.hosts[3..])?;
        let since = SystemTime::now();
        times.push(timed(site.first(), JOIN)?);
        if round == rounds {
            print_steps("join_step", &site.hosts[3..4], since)?;
        }
    }
    spread("worker_joins", &times)
}
