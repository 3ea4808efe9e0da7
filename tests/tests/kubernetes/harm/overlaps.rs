//! Healing, a cordon, a rotation and an upgrade, each beside another order. They follow the seeded steps, since an upgrade cannot be
//! repeated.

use anyhow::{Context as _, Result};
use qb_tests::kubernetes::Version;
use qb_tests::kubernetes::shop::Shop;
use qb_tests::lab::{Host, Lab};

use super::judge::Judge;
use super::{awaited, without_harm};
use crate::shell::run;

type Stage = fn(&Lab, &[Host]) -> Result<()>;

const STAGES: [(&str, Stage); 4] =
    [("healing", healing), ("cordon", cordon), ("rotation", rotation), ("upgrade", upgrade)];

const REBOOT: &str = "k get node h2 -o jsonpath={..bootID} >/root/boot; qb node reboot h2 -y --no-wait";
const REBOOTED: &str = "boot=$(k get node h2 -o jsonpath={..bootID}); test $boot != $(cat /root/boot); idle";

/// While one of the two workers is silent, the other one is not taken away.
fn healing(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let (first, until) = (&hosts[0], |what, script| awaited(lab, hosts, &hosts[0], what, script));
    hosts[2].shell("systemctl stop qb-agent")?;
    until("a policy for healing", "qb heal set --cordon-after 15s -y")?;
    until("h3 is cordoned", "k get node h3 | grep SchedulingDisabled")?;
    run(first, "a reboot of the other worker", REBOOT)?;
    until("it waits for h3", "qb site queue | grep -E 'h2 .*reboot .*waiting .*h3'")?;
    run(first, "h2 still serves", "qb site queue; k get node h2 | grep ' Ready '")?;
    hosts[2].shell("systemctl start qb-agent")?;
    until("h2 has restarted", REBOOTED)?;
    until("healing has ended", "k get node h3 | grep ' Ready '; qb heal set --budget 0 -y")
}

/// The same while a person has cordoned it.
fn cordon(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let until = |what, script| awaited(lab, hosts, &hosts[0], what, script);
    until("each worker has a replica", "spread")?;
    run(&hosts[0], "a cordon and a reboot", &format!("qb node cordon h3 -y; {REBOOT}"))?;
    until("it names a remedy", "qb site queue -o json | grep -o 'qb node uncordon h3' >/root/remedy")?;
    run(
        &hosts[0],
        "that is run",
        "qb site queue; k get node h2 | grep ' Ready '; $(head -n 1 /root/remedy) -y",
    )?;
    until("h2 has restarted", REBOOTED)?;
    until("each worker has a replica again", "spread")?;
    let drain = "k -n kube-system get leases --field-selector metadata.name=kube-controller-manager --as system:node:h3 --as-group system:nodes
        qb node cordon h3 -y; qb node drain h3 -y; qb node uncordon h3 -y";
    run(&hosts[0], "a drain after a cordon", drain)
}

fn rotation(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let until = |what, script| awaited(lab, hosts, &hosts[0], what, script);
    until("each worker has a replica", "spread; qb cluster rotate-ca main --plan")?;
    let orders = "cp /etc/kubernetes/pki/ca.crt /root/old.crt; qb cluster rotate-ca main --pause 0m --confirm main --no-wait
        qb cluster group set main all --all kubelet.containerLogMaxFiles=7 -y --no-wait";
    run(&hosts[0], "a rotation and a group", orders)?;
    until(
        "the group is applied",
        "for h in h1 h2 h3; do k get --raw /api/v1/nodes/$h/proxy/configz | grep -q 'containerLogMaxFiles.:7'; done",
    )?;
    until(
        "the old authority is gone",
        "! grep -F $(tail -n 3 /root/old.crt | head -n 1) /etc/kubernetes/pki/ca.crt",
    )?;
    until("the rotation has ended", "qb cluster rotate-ca main --plan")
}

fn upgrade(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let (first, version) = (&hosts[0], Version::second()?);
    crate::lifecycle::push_bundle(lab, first, version)?;
    let order = format!("qb cluster upgrade main --version {version} -y --no-wait");
    run(first, "an upgrade that is called off", &format!("{order}; qb cluster halt main -y"))?;
    let is_halted =
        "qb cluster show main | grep halted; test -z \"$(qb site queue | grep -E 'upgrade .*running')\"";
    awaited(lab, hosts, first, "it has halted", is_halted)?;
    run(first, "it is ordered again", &order)?;
    awaited(lab, hosts, first, "it has begun", "qb site queue | grep -E 'upgrade .*running'")?;
    // The API may be down by now, so the boot is read on the host.
    let boot = hosts[1].shell("cat /proc/sys/kernel/random/boot_id")?.stdout;
    run(
        first,
        "a reboot beside it",
        &format!("echo {} >/root/boot; qb node reboot h2 -y --no-wait", boot.trim()),
    )?;
    for host in hosts {
        awaited(
            lab,
            hosts,
            first,
            "a node is upgraded",
            &format!("k get node {} | grep ' {version}$'", host.name()),
        )?;
    }
    awaited(lab, hosts, first, "h2 has restarted", REBOOTED)
}

pub(super) fn story(lab: &Lab, hosts: &[Host], shop: &Shop<'_>, judge: &mut Judge) -> Result<()> {
    for (name, stage) in qb_tests::stages::chosen(&STAGES)? {
        without_harm(lab, &hosts[0], shop, name, || {
            stage(lab, hosts)?;
            awaited(lab, hosts, &hosts[0], "the cluster is healthy", "settled")?;
            judge.check(hosts)
        })
        .with_context(|| format!("stage {name}"))?;
    }
    Ok(())
}
