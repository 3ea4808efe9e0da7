//! A cluster of an older release gets this tree's agents, and then runs for an hour without them. h2 is the worker; h1, h3
//! and h4 run the control plane. `QB_MINUTES` shortens the hour.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::fleet::Packages;
use qb_tests::kubernetes::load;
use qb_tests::lab::{Host, Kind, Lab};
use qb_tests::releases;

use super::shell::{run, until};
use super::unmanaged::{ABSENCES, SERVER, new_pods_follow_the_policy};
use super::up;

/// Both programs are killed every 15 seconds. Any faster, and eight starting programs starve a cluster that shares two cores.
const CRASH_LOOP: &str =
    r#"systemd-run --unit=crashes sh -c "while sleep 15; do pkill -KILL -x 'qb-agent|qb-exec'; done""#;
/// When each node's readiness last changed, and to what.
const READINESS: &str = r#"k get nodes -o jsonpath='{.items[*].status.conditions[?(@.type=="Ready")]['"'status','lastTransitionTime'"']}'"#;
/// One connection through the node's balancer, which nothing opens again.
const WATCH: &str = r#"pem=/var/lib/kubelet/pki/kubelet-client-current.pem
    systemd-run --unit=watch curl -fsSN -o /run/watched --cacert /etc/kubernetes/pki/ca.crt --cert $pem --key $pem \
        'https://127.0.0.1:6444/api/v1/services?watch=1&timeoutSeconds=86400'"#;
/// Time from one round of new pods to the next.
const PACE: Duration = Duration::from_secs(90);

fn on_all(hosts: &[Host], script: &str) -> Result<()> {
    hosts.iter().try_for_each(|host| host.shell(script).map(drop))
}

/// Does `work`, during which no request may fail and no node's readiness may change.
fn unnoticed(lab: &Lab, first: &Host, what: &str, work: impl FnOnce() -> Result<()>) -> Result<()> {
    until(
        first,
        "all nodes are ready",
        &format!("k wait --for=condition=Ready node --all; {READINESS} >/root/ready; grep -q Z /root/ready"),
    )?;
    load::await_service(lab, first)?;
    let failed = load::during(lab, first, what, work)?;
    ensure!(failed.is_empty(), "{what}: requests failed: {failed:?}");
    run(first, "every node stayed ready", &format!("{READINESS} | diff /root/ready -"))
}

fn new_pods(first: &Host) -> Result<()> {
    new_pods_follow_the_policy(first, "new")?;
    until(first, "the new pods are deleted", "k delete pod new-h1 new-h2 --now --ignore-not-found")
}

fn new_pods_for(first: &Host, length: Duration) -> Result<()> {
    let end = Instant::now() + length;
    while Instant::now() < end {
        std::thread::sleep(PACE.min(end.saturating_duration_since(Instant::now())));
        new_pods(first)?;
    }
    Ok(())
}

fn install_agents(hosts: &[Host], packages: &Packages) -> Result<()> {
    hosts.iter().try_for_each(|host| up::install(host, packages, &["qb-agent"]))?;
    let moved = "systemctl is-active qb-network; ss -Htanp 'sport = :6444' >/tmp/sockets
        grep qb-balancer /tmp/sockets; ! grep qb-agent /tmp/sockets";
    hosts.iter().try_for_each(|host| until(host, "the balancer has taken the port over", moved))
}

fn create(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let (first, packages) = (&hosts[0], Packages::find()?);
    let old = releases::upgrade()?.map(|upgrade| upgrade.old.packages);
    up::with_pool(lab, hosts, old.as_ref().unwrap_or(&packages))?;
    until(first, "two machines may run a control plane", "qb node authorize h3 h4 -y")?;
    let attach = "qb cluster attach main h2 h3 h4 --control-plane h3,h4";
    until(first, "all machines are in the pool", &format!("{attach} --plan"))?;
    run(
        first,
        "a cluster of four",
        &format!("{attach} -y; qb cluster set main control-plane-workloads=on -y"),
    )?;
    run(first, "workloads", &format!("{}\n{SERVER}", load::SHOP))?;
    unnoticed(lab, first, "the move to the node's own services", || install_agents(hosts, &packages))?;
    up::install(first, &packages, &["qb"])
}

fn upgrade_agents(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let packages = Packages::find()?;
    let newer = packages.newer(&packages.deb("qb-agent")?, "99.0.0-1", &lab.place().dir, "true")?;
    for host in hosts {
        let before = host.property("qb-agent", "MainPID")?;
        host.push(&newer, "/root/newer.deb")?;
        host.apt_install("/root/newer.deb")?;
        until(
            host,
            "the agent has restarted",
            &format!("systemctl is-active qb-agent; test ! -e /proc/{before}"),
        )?;
    }
    new_pods(&hosts[0])
}

fn outage(lab: &Lab, hosts: &[Host], length: Duration) -> Result<()> {
    let first = &hosts[0];
    on_all(hosts, WATCH)?;
    hosts.iter().try_for_each(|host| until(host, "the watch is open", "test -s /run/watched"))?;
    unnoticed(lab, first, "upgraded", || upgrade_agents(lab, hosts))?;
    on_all(hosts, "systemctl is-active watch")?;
    let [frozen, stopped] = ABSENCES;
    let stop = format!("systemctl stop crashes; {}", stopped.1);
    for (name, script) in [frozen, ("crash-looping", CRASH_LOOP), (stopped.0, &stop)] {
        unnoticed(lab, first, name, || on_all(hosts, script).and_then(|()| new_pods_for(first, length / 3)))?;
    }
    Ok(())
}

/// With qb still stopped, the busier of two control plane nodes loses power, and then the worker.
fn losses(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let (first, worker) = (&hosts[0], &hosts[1]);
    let connections = worker.ok(&["ss", "-Htn", "dport = :6443"])?.stdout;
    let lost = hosts[2..]
        .iter()
        .max_by_key(|host| connections.matches(&host.address()).count())
        .context("no host")?;
    lost.kill()?;
    until(first, "the lost node is given up", &format!("k get node {} | grep NotReady", lost.name()))?;
    run(first, "the others are ready", "test $(k get nodes | grep -c ' Ready ') = 3")?;
    new_pods(first)?;
    worker.kill()?;
    lab.boot_again([worker.index()])?;
    new_pods(first)?;
    lab.boot_again([lost.index()])?;
    until(first, "all nodes are back", "test $(k get nodes | grep -c ' Ready ') = 4")?;
    load::await_service(lab, first)?;
    on_all(hosts, "! pgrep -x 'qb-agent|qb-exec'")
}

#[test]
fn a_cluster_outlasts_an_outage_of_qb() -> Result<()> {
    let minutes =
        std::env::var("QB_MINUTES").map_or(Ok(60), |text| text.parse::<u64>()).context("QB_MINUTES")?;
    let lab = Lab::create("t-outage")?;
    // Before 0.3.0 qb asked for conntrack with every release of Kubernetes.
    let hosts = lab.boot(1..=4, &Kind::kubernetes().with(["conntrack"]))?;
    let story = || {
        create(&lab, &hosts)?;
        outage(&lab, &hosts, Duration::from_secs(minutes * 60))?;
        losses(&lab, &hosts)?;
        on_all(&hosts, "systemctl enable --now --no-block qb-exec qb-agent")?;
        until(&hosts[0], "qb reads the cluster again", "qb cluster health main | grep '4 of 4 nodes ready'")
    };
    story().map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
}
