//! A cluster works while agent and executor do not, on any machine.

use anyhow::{Result, anyhow, ensure};
use qb_tests::fleet::ENTER;
use qb_tests::lab::{Host, Lab};

use super::events::wait_healthy;
use super::shell::{TOOLS, poll};

/// Ways in which qb can be gone. Each follows the one before.
pub(super) const ABSENCES: [(&str, &str); 2] = [
    ("frozen", "systemctl service-watchdogs no; pkill -STOP -x 'qb-agent|qb-exec'"),
    (
        "stopped",
        "systemctl disable qb-agent qb-exec; pkill -KILL -x 'qb-agent|qb-exec' || true; systemctl stop qb-agent qb-exec",
    ),
];

/// Only pods with the label `allowed` reach the server.
pub(super) const SERVER: &str = r#"k run server --image=$(image) --overrides='{"spec":{"nodeName":"h2"}}' --port=80 --expose \
        --command -- busybox httpd -f -h /etc
    echo '{"apiVersion":"networking.k8s.io/v1","kind":"NetworkPolicy","metadata":{"name":"server"},"spec":{
        "podSelector":{"matchLabels":{"run":"server"}},"ingress":[{"from":[{"podSelector":{"matchLabels":{"allowed":"yes"}}}]}]}}' | k apply -f -"#;

fn k(control: &Host, script: &str) -> Result<String> {
    Ok(control.shell(&format!("{TOOLS}{script}"))?.stdout)
}

/// New pods on h1 and h2 reach the server by its name until they lose the label.
pub(super) fn new_pods_follow_the_policy(control: &Host, round: &str) -> Result<()> {
    for node in ["h1", "h2"] {
        let pod = format!("{round}-{node}");
        k(
            control,
            &format!(
                r#"k run {pod} -l allowed=yes --image=$(image) --overrides='{{"spec":{{"nodeSelector":{{"kubernetes.io/hostname":"{node}"}}}}}}' \
                --command -- busybox sleep 86400"#
            ),
        )?;
        let get = |path: &str| {
            format!("k exec {pod} -- busybox timeout 3 busybox wget -q -O /dev/null http://{path}")
        };
        let server = get("server.default.svc.cluster.local/hostname");
        poll(control, &format!("{pod} reaches the server"), || k(control, &server))?;
        k(control, &format!("k label pod {pod} allowed-"))?;
        let other = get("kube-dns.kube-system.svc.cluster.local:9153/metrics");
        poll(control, &format!("{pod} reaches others only"), || {
            ensure!(k(control, &server).is_err(), "it reaches the server");
            k(control, &other)
        })?;
    }
    Ok(())
}

fn story(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let (control, worker) = (&hosts[0], &hosts[1]);
    let balancer = worker.property("qb-balancer", "MainPID")?;
    let shares = r#"file() { stat -Lc %d:%i /proc/$(systemctl show -P MainPID $1)/exe; }
        test "$(file qb-balancer) $(file qb-network)" = "$(file qb-agent) $(file qb-exec)""#;
    worker.shell(shares)?;
    for (round, script) in ABSENCES {
        hosts.iter().try_for_each(|host| host.shell(script).map(drop))?;
        if round == ABSENCES[0].0 {
            // The cluster's first policy.
            k(control, SERVER)?;
        }
        new_pods_follow_the_policy(control, round)?;
        for host in hosts {
            let running = host.shell("pgrep -a -r R,S,D -x 'qb-agent|qb-exec' || true")?.stdout;
            ensure!(running.is_empty(), "these run although they should be {round}: {running}");
        }
    }
    ensure!(worker.property("qb-balancer", "MainPID")? == balancer, "the balancer was restarted");

    hosts.iter().try_for_each(Host::kill)?;
    lab.boot_again(1..=2)?;
    control.eventually(ENTER, "the API answers", |control| k(control, "k get nodes"))?;
    new_pods_follow_the_policy(control, "rebooted")?;
    for host in hosts {
        host.shell("! pgrep -x 'qb-agent|qb-exec' && systemctl disable --now qb-balancer qb-network")?;
    }
    // The worker is now like a node after a return to an older release; this one, like a node that such a release attached.
    control.shell(
        r#"rm -r /var/lib/qb/exec/services /var/lib/qb/balancer
        sed -i -E 's/"qb-(balancer|network).service":"[^"]*",?//g; s/,}/}/' /var/lib/qb/exec/clusters/main/started.json"#,
    )?;
    for host in hosts {
        host.shell("systemctl enable --now qb-exec qb-agent")?;
    }
    for host in hosts {
        host.eventually(ENTER, "the services are installed, and the agent has left the port", |host| {
            host.is_active("qb-network")?;
            let sockets = host.ok(&["ss", "-Htanp", "sport = :6444"])?.stdout;
            ensure!(sockets.contains("qb-balancer") && !sockets.contains("qb-agent"), "{sockets}");
            Ok(())
        })?;
    }
    wait_healthy(control)
}

#[test]
fn a_cluster_needs_neither_agent_nor_executor() -> Result<()> {
    let lab = Lab::create("t-unmanaged")?;
    let hosts = super::ready::cluster(&lab, 2)?;
    story(&lab, &hosts).map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
}
