//! Pods leave their Services when their machine stops answering, and only then. They return without qb.

use anyhow::Result;
use qb_tests::lab::{Host, Lab};

use super::ready;
use super::shell::{run, until};

/// The Service `spread` has a pod on every node, and `alone` has one on h2.
const WORKLOADS: &str = r#"k apply -f - <<END
{apiVersion: apps/v1, kind: DaemonSet, metadata: {name: spread}, spec: {selector: {matchLabels: {app: spread}},
  template: {metadata: {labels: {app: spread}}, spec: {tolerations: [{operator: Exists}], terminationGracePeriodSeconds: 1,
    containers: [{name: web, image: "$(image)", command: [busybox, httpd, -f, -p, "8080", -h, /etc]}]}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: spread}, spec: {selector: {app: spread}, ports: [{port: 8080}]}}
END
k run alone --image=$(image) --overrides='{"spec":{"nodeName":"h2"}}' --port=8080 --expose --command -- busybox httpd -f -p 8080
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
    lab.unplug(lost.index())?;
    await_log(first, "no answer from h2, so .* taken out")?;
    await_serving(first, "h1 h3")?;
    let untouched = r#"k get pods -l app=spread --field-selector spec.nodeName=h2 -o yaml | grep 'reason: MachineUnreachable'
        k wait --for=condition=Ready pod/alone node/h2 --timeout=0
        test -z "$(k get node h2 -o jsonpath='{.spec.taints}')""#;
    run(first, "the Node and a Service's only pod are as before", untouched)?;
    hosts.iter().try_for_each(|host| host.shell("systemctl stop qb-agent qb-exec").map(drop))?;
    lab.plug(lost.index())?;
    await_serving(first, "h1 h2 h3")?;
    run(first, "nothing of qb is left", "test -z \"$(k get pods -A -o yaml | grep MachineUnreachable)\"")?;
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
        run(
            first,
            "the workloads are deleted",
            "k delete daemonset/spread service/spread pod/alone service/alone --now",
        )
    })
}
