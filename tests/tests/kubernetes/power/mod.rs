//! `just test-power`: each of three control plane nodes in turn is lost while it has the shop's single pods. The customers on the
//! other two must be served again before it returns, and two tills must never run at once. The times are printed.
//!
//! `QB_STAGES` chooses among [`STAGES`], and `QB_MACHINES=h1,h3` the machines.

mod spread;

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::kubernetes::shop::Shop;
use qb_tests::lab::watchdog::Watchdogs;
use qb_tests::lab::{Host, Lab, State};

use super::ready;
use super::shell::{TOOLS, run, until};

/// Shorter than the five minutes for which Kubernetes leaves pods on a lost node: what is back by then was moved by qb.
const LIMIT: Duration = Duration::from_secs(240);
/// What a host knows about a failure.
const SHOW: &str = r#"date +%s; tail -n 4 /srv/checkout/*
    journalctl -q -u qb-agent -u qb-fence --since -10min | grep -E 'gone|back|pods|fence' | tail -n 40
    k() { $bin/kubectl --kubeconfig=/etc/kubernetes/admin.conf --request-timeout=2s "$@"; }
    k get nodes,leases,pods -A -o wide && k get nodes -o jsonpath={..taints} && k -n checkout get events | tail -n 20"#;

#[derive(Clone, Copy, PartialEq)]
enum Fault {
    /// Its power is cut while it leads etcd, the controller managers and the schedulers.
    Power,
    Cable,
    /// It hears the others, and they do not hear it.
    OneWay,
    /// It stands still, until its watchdog resets it.
    Freeze,
    /// It stands still without the till, so that nothing resets it, and goes on where it was.
    Thaw,
}

const STAGES: [(&str, Option<Fault>); 6] = [
    ("spread", None),
    ("power", Some(Fault::Power)),
    ("cable", Some(Fault::Cable)),
    ("one-way", Some(Fault::OneWay)),
    ("freeze", Some(Fault::Freeze)),
    ("thaw", Some(Fault::Thaw)),
];

fn begin(lab: &Lab, lost: &Host, others: &[&Host], fault: Fault) -> Result<()> {
    // The cable goes, too: the kernel that hosts share would answer for a frozen one, and close the connections of a killed one.
    match fault {
        Fault::Power => lab.unplug(lost.index()).and_then(|()| lost.kill()),
        Fault::Cable => lab.unplug(lost.index()),
        Fault::OneWay => others.iter().try_for_each(|other| lab.cut_one_way(lost.index(), other.index())),
        Fault::Freeze | Fault::Thaw => lab.unplug(lost.index()).and_then(|()| lost.freeze(true)),
    }
}

fn lose(lab: &Lab, hosts: &[Host], shop: &Shop<'_>, lost: &Host, fault: Fault) -> Result<String> {
    let others = Vec::from_iter(hosts.iter().filter(|host| host.index() != lost.index()));
    ready::await_spread(&hosts[0])?;
    if fault == Fault::Power {
        shop.gather_leaders(lost)?;
    }
    let with_till = if fault == Fault::Thaw { others[0] } else { lost };
    shop.bring("till", with_till)?;
    shop.bring("prices", lost)?;
    if fault == Fault::Thaw {
        // A node notices up to 20 s late that its protected pod has left.
        let record =
            format!("k get node {} -o jsonpath='{{.metadata.annotations.qb\\.io/fence}}'", lost.name());
        until(&hosts[0], "its watchdog is disarmed", &format!("{record} | grep -F '\"pods\":[]'"))?;
    }
    shop.await_service()?;
    shop.await_fencing(with_till)?;

    let since = SystemTime::now();
    begin(lab, lost, &others, fault)?;
    let outages = shop.outages(lost, since, LIMIT);
    let is_off = lost.state()? == State::Off;
    if !is_off && matches!(fault, Fault::Freeze | Fault::Thaw) {
        lost.freeze(false)?;
    }
    let outages = outages?;
    eprintln!("without {}: {outages}", lost.name());
    ensure!(outages.are_over(), "the shop is closed: {outages}");
    let seconds = since.duration_since(SystemTime::UNIX_EPOCH)?.as_secs();
    let steps = format!(
        "date -d @{seconds}; journalctl -q -u qb-agent --since @{seconds} | grep -E 'is gone|pod' | tee /tmp/steps
        k -n kube-system get lease kube-controller-manager kube-scheduler -o jsonpath='{{..acquireTime}} '
        k -n checkout get pods -l app=prices -o jsonpath='{{..creationTimestamp}} {{..startedAt}}'; echo
        grep -q '{} stays silent' /tmp/steps",
        lost.name()
    );
    run(others[0], "qb has reported the move", &steps)?;
    ensure!(is_off == matches!(fault, Fault::Power | Fault::Freeze), "the machine is {:?}", lost.state()?);

    lab.heal()?;
    if is_off {
        lab.boot_again([lost.index()])?;
    }
    shop.await_return()?;
    until(&hosts[0], "the site is whole", "qb site status | grep '3 of 3 voters answer'")?;
    shop.check_one_writer().map(|()| outages.to_string())
}

/// The hosts that `QB_MACHINES` names; all if it is not set.
fn machines(hosts: &[Host]) -> Result<Vec<&Host>> {
    let Ok(names) = std::env::var("QB_MACHINES") else { return Ok(hosts.iter().collect()) };
    qb_tests::skipped(&format!("QB_MACHINES leaves out all machines but {names}"));
    let find = |name: &str| {
        let found = hosts.iter().find(|host| host.name() == name);
        found.with_context(|| format!("QB_MACHINES names {name:?}: choose from h1, h2, h3"))
    };
    names.split(',').map(find).collect()
}

fn story(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let (stages, machines) = (qb_tests::stages::chosen(&STAGES)?, machines(hosts)?);
    let _watchdogs = Watchdogs::install(hosts)?;
    run(&hosts[0], "fencing is on", "qb cluster set main fencing=on -y")?;
    let (shop, mut times) = (Shop::open(hosts)?, Vec::new());
    for (name, fault) in stages {
        let Some(fault) = *fault else {
            spread::check(&hosts[0])?;
            continue;
        };
        for lost in &machines {
            let what = format!("stage {name}, {}", lost.name());
            times.push(format!("{what}: {}", lose(lab, hosts, &shop, lost, fault).context(what.clone())?));
        }
    }
    eprintln!("{}", times.join("\n"));
    Ok(())
}

#[test]
fn the_shop_stays_open_without_any_one_machine() -> Result<()> {
    ready::on_control_planes("t-power", |lab, hosts| {
        story(lab, hosts).map_err(|error| {
            let show = |host: &Host| {
                let shown = host.exec(&["sh", "-c", &format!("{TOOLS}{SHOW}")]);
                format!("{}: {}\n", host.name(), shown.map_or_else(|e| format!("{e:#}"), |ran| ran.stdout))
            };
            anyhow!("{}{error:#}", String::from_iter(hosts.iter().map(show)))
        })
    })
}
