//! Pods leave their Services when their machine stops answering, and only then. Some are moved. All marks go without qb.

use anyhow::Result;
use qb_tests::lab::{Host, Lab};

use super::ready;
use super::shell::{run, until};

/// The Service `spread` has a pod on every node, and `alone` has one on h2. So has a Deployment of each strategy.
const WORKLOADS: &str = r#"k apply -f - <<END
{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: spread}, spec: {selector: {matchLabels: {app: spread}},
  template: {metadata: {labels: {app: spread}}, spec: {tolerations: [{operator: Exists}], terminationGracePeriodSeconds: 1,
    containers: [{name: web, image: "$(image)", command: [busybox, httpd, -f, -p, "8080", -h, /etc]}]}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: spread}, spec: {selector: {app: spread}, ports: [{port: 8080}]}}
END
k run alone --image=$(image) --overrides='{"spec":{"nodeName":"h2"}}' --port=8080 --expose --command -- busybox httpd -f -p 8080
for strategy in RollingUpdate Recreate; do name=$(echo $strategy | tr A-Z a-z); k create -f - <<END
{apiVersion: apps/v1, kind: Deployment, metadata: {name: $name}, spec: {strategy: {type: $strategy}, selector: {matchLabels: {app: $name}},
  template: {metadata: {labels: {app: $name}}, spec: {nodeSelector: {kubernetes.io/hostname: h2}, terminationGracePeriodSeconds: 1,
    containers: [{name: web, image: "$(image)", command: [busybox, sleep, "7200"]}]}}}}
END
k rollout status deployment/$name --timeout=200s; done
date +%s >/root/begun"#;
/// Prints the nodes on which `spread` has a ready endpoint.
const SERVING: &str = r#"k get endpointslices -l kubernetes.io/service-name=spread \
    -o jsonpath='{.items[*].endpoints[?(@.conditions.ready==true)].nodeName}' | tr ' ' '\n' | sort | xargs"#;
/// Prints the versions of the pods, which every change raises.
const VERSIONS: &str = "k get pods -o jsonpath='{.items[*].metadata.resourceVersion}'";

fn await_serving(first: &Host, nodes: &str) -> Result<()> {
    until(first, &format!("the Service has pods on {nodes}"), &format!("{SERVING} | grep -x '{nodes}'"))
}

fn await_log(first: &Host, text: &str) -> Result<()> {
    until(first, text, &format!("journalctl -u qb-agent --since @$(cat /root/begun) | grep '{text}'"))
}

fn set_option(first: &Host, option: &str) -> Result<()> {
    let running = "pgrep -x 'kube-.*|kubelet|containerd|etcd'";
    let set = format!(
        "{running} >/root/running; qb cluster set main {option} -y; {running} | diff /root/running -"
    );
    until(first, "the site answers", "qb cluster health main")?;
    run(first, "the option restarts nothing", &set)
}

fn a_machine_that_answers_keeps_its_pods(first: &Host, frozen: &Host, stopped: &Host) -> Result<()> {
    run(
        first,
        "the pods are ready",
        &format!("k wait --for=condition=Ready pod/alone --timeout=200s; {VERSIONS} >/root/pods"),
    )?;
    frozen.shell("systemctl kill --signal=STOP qb-agent")?;
    await_log(first, "the machine h2 still answers")?;
    frozen.shell("systemctl kill --signal=CONT qb-agent")?;
    await_log(first, "h2 is back")?;
    stopped.shell("systemctl stop qb-exec kubelet; systemctl stop qb-agent")?;
    await_log(first, "the machine h3 still answers")?;
    run(first, "no pod has changed", &format!("{VERSIONS} | diff /root/pods -"))?;
    stopped.shell("systemctl start kubelet qb-exec qb-agent")?;
    await_log(first, "h3 is back")?;
    await_serving(first, "h1 h2 h3")
}

fn a_silent_machine_loses_them_until_it_returns(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let (first, lost) = (&hosts[0], &hosts[1]);
    set_option(first, "move-pods=off")?;
    lab.unplug(lost.index())?;
    await_log(first, "no answer from h2, so .* taken out")?;
    await_serving(first, "h1 h3")?;
    await_log(first, "move-pods is off")?;
    let untouched = r#"k get pods -l app=spread --field-selector spec.nodeName=h2 -o yaml | grep 'reason: MachineUnreachable'
        k wait --for=condition=Ready pod/alone node/h2 --timeout=0
        test -z "$(k get node h2 -o jsonpath='{.spec.taints}')""#;
    run(first, "the Node and a Service's only pod are as before", untouched)?;
    returns_without_qb(lab, hosts)
}

fn a_new_cluster_moves_the_pods_that_may_run_twice(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let (first, lost) = (&hosts[0], &hosts[1]);
    set_option(first, "move-pods-")?;
    lab.unplug(lost.index())?;
    await_log(first, "h2 stays silent")?;
    until(
        first,
        "the replacement avoids h2",
        "k get pods -l app=rollingupdate -o yaml | grep 'reason: Unschedulable'",
    )?;
    let others = r#"k get node h2 -o yaml | grep 'reason: MachineUnreachable'; k wait --for=condition=Ready=false pod/alone --timeout=0
        test -z "$(k get pods -l app!=rollingupdate -o jsonpath={..deletionTimestamp})""#;
    run(first, "the other pods stay", others)?;
    returns_without_qb(lab, hosts)
}

fn returns_without_qb(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let (first, lost) = (&hosts[0], &hosts[1]);
    hosts.iter().try_for_each(|host| host.shell("systemctl stop qb-agent qb-exec").map(drop))?;
    lab.plug(lost.index())?;
    await_serving(first, "h1 h2 h3")?;
    let clean = r#"k rollout status deployment/rollingupdate --timeout=1s; test -z "$(k get node h2 -o jsonpath='{.spec.taints}')"
        test -z "$(k get nodes,pods -A -o yaml | grep MachineUnreachable)""#;
    until(first, "nothing of qb is left", clean)?;
    hosts.iter().try_for_each(|host| host.shell("systemctl start qb-exec qb-agent").map(drop))
}

#[test]
fn only_a_silent_machine_loses_its_place_in_services() -> Result<()> {
    ready::on_machines("t-failover", 3, |lab, hosts| {
        let first = &hosts[0];
        run(first, "workloads", WORKLOADS)?;
        await_serving(first, "h1 h2 h3")?;
        a_machine_that_answers_keeps_its_pods(first, &hosts[1], &hosts[2])?;
        a_silent_machine_loses_them_until_it_returns(lab, hosts)?;
        a_new_cluster_moves_the_pods_that_may_run_twice(lab, hosts)?;
        run(
            first,
            "the workloads are deleted",
            "k delete daemonset/spread service/spread pod/alone service/alone deployment/rollingupdate deployment/recreate --now",
        )
    })
}
