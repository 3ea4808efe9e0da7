//! Groups of nodes: on a running worker, on one that joins, with a setting that stops a kubelet, and removed.

use anyhow::Result;
use qb_tests::lab::Host;

use crate::ready::on_machines;
use crate::shell::{run, until};

/// `node NAME PATH` prints a field of a Node, `marks NAME` what the test's group sets there, and `pod NAME NODE TOLERATIONS`
/// asks the scheduler for a pod on a node.
const TOOLS: &str = r#"node() { k get node $1 -o jsonpath="$2"; }
    shown='{.status.allocatable.pods} {.metadata.labels.tier} {.metadata.labels.node-restriction\.kubernetes\.io/gpu} [{.spec.taints[*].key}]'
    marks() { node $1 "$shown"; }
    containers() { k get pods -A -l k8s-app!=kube-dns --field-selector spec.nodeName=$1 -o jsonpath='{..containerID}'; }
    pod() { k -n groups run $1 --image="$(image)" --overrides="{\"spec\": {\"terminationGracePeriodSeconds\": 0,
        \"nodeSelector\": {\"kubernetes.io/hostname\": \"$2\"}, \"tolerations\": [${3-}]}}" --command -- busybox sleep 3600; }
    runs() { k -n groups wait --for=condition=Ready --timeout=90s pod/$1; }
    list() { qb cluster group list main 2>&1 | tee /dev/stderr; }
"#;

/// Stands in for NVIDIA's toolkit, which also ends in runc.
const TOOLKIT: &str = r#"printf '#!/bin/sh\necho "$*" >>/run/groups.started\nexec runc "$@"\n' >/usr/bin/nvidia-container-runtime
    chmod 755 /usr/bin/nvidia-container-runtime; rm -f /run/groups.started"#;

const RUNNING: &str = r#"k create namespace groups; k label node h2 tier=theirs --overwrite
    until k -n groups get serviceaccount default; do sleep 1; done
    pod stays h2; runs stays; containers h2 >/run/groups.containers
    qb node label h2 kind=gpu -y
    cat >/run/groups.yaml <<END
clusters:
  main:
    groups:
      gpu:
        selector: kind=gpu
        labels: {tier: gold, node-restriction.kubernetes.io/gpu: yes}
        taints: [gpu:NoSchedule]
        settings: {kubelet.maxPods: 60, kubelet.kubeReserved.cpu: 100m, runtime: nvidia}
END
    qb cluster group set main gpu --selector kind=gpu kubelet.maxPods=60 --plan >/run/groups.plan 2>&1 || test $? = 2
    cat /run/groups.plan; grep -q 'node h2 .*the kubelet restarts' /run/groups.plan; test $(grep -c 'node.* h3' /run/groups.plan) = 0"#;

const APPLIED: &str = r#"test "$(marks h2)" = '60 gold yes [gpu]'; test "$(marks h3)" = '110   []'
    test "$(node h2 '{.status.allocatable.cpu}')" = $(($(node h2 '{.status.capacity.cpu}') * 1000 - 100))m
    test "$(containers h2)" = "$(cat /run/groups.containers)"
    list | grep -q 'h2 (gpu): applied'
    qb apply -f /run/groups.yaml -y 2>&1 | grep -q 'Nothing to do'"#;

/// No disk is so large, and the kubelet ends when it finds that out.
const REFUSED: &str = r#"fails 1 'h2 cannot apply it: the kubelet does not start' \
        qb cluster group set main bad --all kubelet.systemReserved.ephemeral-storage=60000Gi -y"#;

const HALTED: &str = r#"list >/run/groups.list; grep -q 'h3 (bad): waiting; halted, because h2' /run/groups.list &&
    grep -q 'h1 (bad): waiting; halted, because h2' /run/groups.list"#;

/// Records every version of the Node from its registration on.
const JOIN: &str = r#"qb node label h3 kind=gpu -y
    pod plain h3; pod tolerant h3 '{"key": "gpu", "operator": "Exists"}'
    $bin/kubectl --kubeconfig=/etc/kubernetes/admin.conf get nodes --field-selector metadata.name=h3 --watch \
        -o jsonpath="$shown{'\n'}" >/run/groups.versions 2>&1 </dev/null &
    trap "kill $!" EXIT
    qb cluster attach main h3 --control-planes 1 -y; runs tolerant
    uniq /run/groups.versions; head -n 1 /run/groups.versions | grep -q qb.io/joining
    test -z "$(grep -v qb.io/joining /run/groups.versions | grep -v '^60 gold yes .*gpu')"
    test -z "$(k -n groups get pod plain -o jsonpath='{.spec.nodeName}')"; test "$(marks h3)" = '60 gold yes [gpu]'"#;

/// The pods of DaemonSets, which tolerate every taint, are among them.
const STARTED_BY_TOOLKIT: &str = r#"all=$($bin/ctr -a /run/qb/containerd/containerd.sock -n k8s.io tasks list -q); test -n "$all"
    for id in $all; do grep -q $id /run/groups.started; done
    test $(grep -c joining /var/lib/kubelet/kubeadm-flags.env) = 0"#;

const AS_BEFORE: &str = r#"test $(grep -c 'kubeReserved\|systemReserved\|maxPods' /var/lib/kubelet/config.yaml) = 0
    test $(grep -c nvidia-default /var/lib/qb/exec/clusters/main/config/containerd.toml) = 0"#;

/// Also after a run that failed half way.
const CLEAN: &str = r#"k delete namespace groups --ignore-not-found; k label node h2 tier-
    qb cluster group remove main bad -y || true; qb cluster group remove main gpu -y || true
    qb node label h2 kind- -y || true; qb node label h3 kind- -y || true; rm -f /run/groups.*"#;

fn step(host: &Host, what: &str, script: &str) -> Result<()> {
    run(host, what, &format!("{TOOLS}{script}"))
}

fn wait(host: &Host, what: &str, script: &str) -> Result<()> {
    until(host, what, &format!("{TOOLS}{script}"))
}

#[test]
fn a_group_changes_running_and_joining_nodes_and_leaves_nothing() -> Result<()> {
    on_machines("t-groups", 3, |_, hosts| {
        let result = stages(hosts);
        if result.is_err() {
            let _ = step(
                &hosts[0],
                "what there is",
                "list; k get nodes -o yaml | grep -A8 'taints:\\|qb.io/group' || true",
            );
        }
        let cleaned = step(&hosts[0], "nothing is left", CLEAN);
        for worker in &hosts[1..] {
            worker.shell("rm -f /usr/bin/nvidia-container-runtime /run/groups.*")?;
        }
        result.and(cleaned)
    })
}

fn stages(hosts: &[Host]) -> Result<()> {
    let [first, running, joining] = hosts else { unreachable!("three hosts") };
    [running, joining].into_iter().try_for_each(|host| run(host, "a container toolkit", TOOLKIT))?;
    step(first, "a pod, a label and a plan", RUNNING)?;

    let kubelet = |host: &Host| anyhow::Ok(host.shell("systemctl show -p MainPID kubelet")?.stdout);
    let before = [kubelet(first)?, kubelet(joining)?];
    step(first, "a setting that stops the kubelet", REFUSED)?;
    wait(first, "the others do not try it", HALTED)?;
    step(first, "that group is removed", "qb cluster group remove main bad -y")?;
    anyhow::ensure!(before == [kubelet(first)?, kubelet(joining)?], "another kubelet was restarted");
    run(running, "its files are as before", AS_BEFORE)?;

    step(first, "a group for a running worker", "qb apply -f /run/groups.yaml -y")?;
    step(first, "it has all, and its pods stayed", APPLIED)?;

    step(first, "an option for all kubelets", "qb cluster set main kubelet.maxPods=100 -y")?;
    wait(first, "the group wins", "test \"$(marks h2), $(marks h3)\" = '60 gold yes [gpu], 100   []'")?;

    step(first, "a worker leaves", "qb cluster detach main h3 -y")?;
    step(first, "it joins as one of the group", JOIN)?;
    run(joining, "all its pods have the runtime", STARTED_BY_TOOLKIT)?;

    step(first, "its machine loses the label", "qb node label h3 kind- -y")?;
    wait(first, "it leaves the group", "test \"$(marks h3)\" = '100   []'")?;
    step(first, "the waiting pod starts there", "runs plain")?;

    step(
        first,
        "the option is reset",
        "qb cluster set main kubelet.maxPods- -y; containers h2 >/run/groups.containers",
    )?;
    step(first, "the group is removed", "qb cluster group remove main gpu -y")?;
    let restored = r#"test "$(marks h2)" = '110 theirs  []'; test "$(containers h2)" = "$(cat /run/groups.containers)"
        test -z "$(k -n kube-system get configmap qb-groups -o jsonpath='{.data}')"; list | grep -q 'has no groups'"#;
    step(first, "only what it set has gone", restored)?;
    [running, joining].into_iter().try_for_each(|host| run(host, "its files are as before", AS_BEFORE))
}
