//! What people change by hand on a node, and what options and an upgrade make of it.

use anyhow::{Result, bail};
use qb_tests::kubernetes::{Mirror, Version};
use qb_tests::lab::{Host, Lab};

use super::drains::with_apps;
use super::events::wait_healthy;
use super::{addon_hosts, shell};

type Stage = fn(&Lab, &[Host]) -> Result<()>;

pub(super) const STAGES: &[(&str, Stage)] =
    &[("options-stray-file", stray_file), ("options-drop-in", drop_in), ("upgrade", upgrade)];

/// `flags PROGRAM` prints the arguments of its process, `firing` the alerts that fire, and `degraded` when each alert about a
/// degraded cluster began. `edit POD ARGUMENTS` runs sed on a manifest, without a temporary file that the kubelet would read.
const TOOLS: &str = r#"m=/etc/kubernetes/manifests
    flags() { for p in $(grep -slx "$(printf %.15s $1)" /proc/[0-9]*/comm); do tr '\0' '\n' <${p%comm}cmdline; done; }
    firing() { qb alert list | grep -v ' resolved '; }
    degraded() { qb alert list -o json | awk '/"rule":/ {r = $2} /"since":/ && r ~ /cluster-degraded/ {print $2}'; }
    edit() { f=$m/$1.yaml; shift; sed "$@" $f >$m/.edited; mv $m/.edited $f; }
"#;

fn run(host: &Host, what: &str, script: &str) -> Result<()> {
    shell::run(host, what, &format!("{TOOLS}{script}"))
}

fn until(host: &Host, what: &str, script: &str) -> Result<()> {
    shell::until(host, what, &format!("{TOOLS}{script}"))
}

/// Builds the bundle of [`Version::second`] on a host that has `qb`, and sends it to the site.
pub(super) fn push_next_bundle(lab: &Lab, host: &Host) -> Result<()> {
    let version = Version::second()?;
    let mirror = Mirror::of(lab, version)?;
    for name in ["releases.toml", "files.toml", "digests.toml"] {
        host.push(&mirror.catalogue.join(name), &format!("/root/next/{name}"))?;
    }
    let script = format!(
        "qb bundle build --version {version} --mirror {} --catalogue /root/next -o /root/next/bundle.qbb
        qb bundle push /root/next/bundle.qbb; rm -r /root/next",
        mirror.url
    );
    run(host, "the next bundle", &script)
}

fn stray_file(_: &Lab, hosts: &[Host]) -> Result<()> {
    let first = &hosts[0];
    let set = "qb cluster set main audit-log=on profiling=off kubelet.podPidsLimit=5000 -y";
    let copy = "rm -f /var/log/kubernetes/audit.log; cp $m/kube-apiserver.yaml $m/kube-apiserver.yaml.bak";
    run(first, "options beside a copy", &format!("{copy}; {set} --no-wait"))?;
    let named = format!(
        "if {set} --wait=3s >/tmp/said 2>&1; then exit 1; fi
        grep 'h1 cannot apply them: .*kube-apiserver.yaml.bak .*move it out' /tmp/said
        firing | grep 'h1 has a stray static pod manifest: .*kube-apiserver.yaml.bak'"
    );
    until(first, "the copy is named", &named)?;
    let applied = format!(
        r#"rm $m/kube-apiserver.yaml.bak; fails 0 'options are applied on all nodes' {set}; test -s /var/log/kubernetes/audit.log
        for c in apiserver scheduler controller-manager; do flags kube-$c | grep -x -- --profiling=false; done
        k get --raw /api/v1/nodes/h2/proxy/configz | grep -q '"podPidsLimit":5000'"#
    );
    run(first, "without the copy they are in force", &applied)?;
    run(first, "they are reset", "qb cluster set main audit-log- profiling- kubelet.podPidsLimit- -y")?;
    until(first, "the alert ends", "test $(firing | grep -c stray) = 0")?;
    wait_healthy(first)
}

/// Gives the kubelet a drop-in file. Before 1.30 it takes `--config-dir` only with that variable.
const DROP_IN: &str = r#"f=/var/lib/kubelet/kubeadm-flags.env; cp $f /root/flags.env; mkdir /etc/drop-ins
    printf 'apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\nmaxPods: 50\n' >/etc/drop-ins/mine.conf
    sed -i 's|^KUBELET_KUBEADM_ARGS="|&--config-dir=/etc/drop-ins |' $f; grep -q drop-ins $f
    printf '\nKUBELET_CONFIG_DROPIN_DIR_ALPHA=1\n' >>$f; systemctl restart kubelet"#;

fn drop_in(_: &Lab, hosts: &[Host]) -> Result<()> {
    let [first, second, _] = hosts else { bail!("this stage needs three hosts") };
    let set = "qb cluster set main kubelet.maxPods=140 -y";
    run(second, "a drop-in file", DROP_IN)?;
    // The control plane node says what it waits for after three minutes.
    let named = format!("fails 5 'kubelet of h2 runs with maxPods=50 instead of 140' {set} --wait=4m");
    run(first, "the kubelet's own value is named", &named)?;
    let remove = "mv /root/flags.env /var/lib/kubelet/kubeadm-flags.env; systemctl restart kubelet; rm -r /etc/drop-ins";
    run(second, "the drop-in file is removed", remove)?;
    run(first, "the option is in force", &format!("fails 0 'options are applied on all nodes' {set}"))?;
    run(first, "it is reset", "qb cluster set main kubelet.maxPods- -y")?;
    wait_healthy(first)
}

/// A new flag, a changed one, and one that needs a volume.
const EDITS: &str = r"mkdir -p /etc/mine; echo 'not-a-secret,somebody,1' >/etc/mine/tokens
    edit etcd '/- --data-dir=/a\    - --quota-backend-bytes=3000000000'
    edit kube-apiserver -e 's/=NodeRestriction$/&,NamespaceExists/' \
        -e '/- --secure-port=/a\    - --token-auth-file=/etc/mine/tokens' \
        -e '/^    volumeMounts:/a\    - {name: mine, mountPath: /etc/mine}' \
        -e '/^  volumes:/a\  - {name: mine, hostPath: {path: /etc/mine}}'";
const EDITS_ARE_IN_FORCE: &str = r#"flags etcd | grep -x -- --quota-backend-bytes=3000000000
    flags kube-apiserver | grep -x -- --token-auth-file=/etc/mine/tokens
    test "$(flags kube-apiserver | grep enable-admission)" = --enable-admission-plugins=NodeRestriction,NamespaceExists
    for n in h2 h3; do k get --raw /api/v1/nodes/$n/proxy/configz | grep -q '"registryBurst":17'; done"#;

fn edit_by_hand(first: &Host, second: &Host, third: &Host) -> Result<()> {
    run(first, "a Node is deleted", "k delete node h2")?;
    // A node of release 0.2.0 has no record of what kubeadm wrote.
    run(third, "a node without a record", "rm -rf /var/lib/qb/exec/clusters/main/kubelet-configs")?;
    for worker in [second, third] {
        worker.shell("echo 'registryBurst: 17' >>/var/lib/kubelet/config.yaml; systemctl restart kubelet")?;
    }
    run(first, "manual edits", EDITS)?;
    until(first, "the edits are in force", EDITS_ARE_IN_FORCE)
}

/// Kubernetes 1.34 has removed this feature gate.
fn refused_edit(first: &Host, order: &str) -> Result<()> {
    let add =
        r"edit kube-scheduler '/- --leader-elect=/a\    - --feature-gates=PodDisruptionConditions=true'";
    run(first, "an old feature gate", add)?;
    until(first, "the scheduler has it", "flags kube-scheduler | grep PodDisruptionConditions")?;
    let script = format!(
        "state() {{ cat $m/* | sha256sum; systemctl show -p MainPID qb-containerd; }}; before=$(state)
        fails 0 '^! node h1  kube-scheduler.yaml: .*halts here.*: --feature-gates$' {order} --plan
        fails 1 'kube-scheduler.yaml: .*unrecognized feature gate: PodDisruptionConditions.*remove' {order} -y
        test \"$(state)\" = \"$before\"; edit kube-scheduler /PodDisruptionConditions/d"
    );
    run(first, "what cannot be kept is named", &script)?;
    until(
        first,
        "the scheduler runs without it",
        "flags kube-scheduler >/tmp/flags; test -s /tmp/flags; ! grep PodDis /tmp/flags",
    )
}

/// kubeadm fails on h3, since a file is where it wants a folder.
fn halted(first: &Host, third: &Host, order: &str) -> Result<()> {
    let cause = "h3: .*kubeadm upgrade node ended with status 1: error.*/etc/kubernetes/tmp.*not a directory";
    third.shell("rm -rf /etc/kubernetes/tmp; touch /etc/kubernetes/tmp")?;
    let script = format!(
        "k annotate node h2 kubeadm.alpha.kubernetes.io/cri-socket-
        fails 1 '{cause}' {order} -y; grep 'h3 was rolled back.*qb node logs h3 qb-exec' /tmp/said
        k get node h3 | grep ' Ready .*{}'; qb node logs h3 qb-exec | grep 'not a directory'",
        Version::first()?
    );
    run(first, "the upgrade halts at h3", &script)?;
    until(first, "an alert has the cause", &format!("firing | grep 'main has a halted upgrade .*{cause}'"))?;
    third.shell("rm /etc/kubernetes/tmp").map(drop)
}

/// Checks that the last upgrade took a backup of the old version, and that a restore accepts it.
fn backed_up(first: &Host) -> Result<()> {
    let shown = first.shell("qb cluster show main -o json")?.json()?;
    let members = shown["members"].as_array().into_iter().flatten();
    let mut backups = members.filter_map(|member| member["upkeep"]["backups"].as_array()).flatten();
    let old = Version::first()?.to_string().split_off(1);
    let intent = serde_json::from_value(shown["upgrade"]["intent"].clone())?;
    let asked = serde_json::json!(qb_drivers::kubeadm::upkeep::upgrade_request(intent));
    let found = backups.find(|backup| backup["asked"] == asked && backup["version"] == old);
    let Some(digest) = found.and_then(|backup| backup["digest"].as_str()) else {
        bail!("the upgrade took no backup of {old}: {shown}");
    };
    run(
        first,
        "a restore accepts its backup",
        &format!("qb cluster restore --plan main -- {digest} | grep 'goes back'"),
    )
}

fn upgrade(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let [first, second, third] = hosts else { bail!("this stage needs three hosts") };
    let version = Version::second()?.to_string();
    let order = format!("qb cluster upgrade main --version {version} --batch 1 --timeout 25m");
    edit_by_hand(first, second, third)?;
    push_next_bundle(lab, first)?;
    addon_hosts::before_upgrade(lab, hosts)?;
    wait_healthy(first)?;
    let plan = format!(
        "{order} --plan >/tmp/plan; cat /tmp/plan; grep -q '^+ backup of main  taken on h1' /tmp/plan
        grep -q '^= cluster main  pods to evict: ' /tmp/plan
        grep -q '^! node h1  etcd.yaml: these flags are kept.* --quota-backend-bytes' /tmp/plan
        grep -q '^~ node h1  kube-apiserver.yaml: these edits are kept: .*volumes.mine' /tmp/plan
        test $(grep -c -e 'is replaced by' -e 'are missing' -e 'kube-scheduler.yaml' /tmp/plan) = 0"
    );
    run(first, "the plan", &plan)?;
    if Version::first()?.to_string().starts_with("v1.33.") && version.starts_with("v1.34.") {
        refused_edit(first, &order)?;
    } else {
        qb_tests::skipped("only the upgrade from 1.33 to 1.34 has an edit that must be refused");
    }
    run(first, "earlier alerts", "degraded >/tmp/degraded")?;
    run(
        first,
        "a pod on h2",
        &with_apps("app evicted 'tolerations: [{operator: Exists}],'; pod evicted >/tmp/evicted"),
    )?;
    halted(first, third, &order)?;
    backed_up(first)?;
    run(
        first,
        "the upgrade continues",
        &format!("{order} -y; test $(k get nodes | grep -c ' Ready .*{version}') = 3"),
    )?;
    let drained = r#"fails 1 NotFound k get pod $(cat /tmp/evicted); test -z "$(k get nodes -o jsonpath={..unschedulable})"
        k rollout status deployment/evicted --timeout=1s; k delete deployment evicted"#;
    until(first, "the pod was evicted and replaced", drained)?;
    until(first, "the edits are still in force", EDITS_ARE_IN_FORCE)?;
    let checked = "qb node logs h1 qb-host-order --since 1h >/tmp/log; grep 'keeping the manual' /tmp/log; ! grep 'cannot check' /tmp/log";
    run(first, "the log names them", checked)?;
    until(first, "the alert ends", "test $(firing | grep -c halted) = 0")?;
    addon_hosts::after_upgrade(lab, hosts)?;
    run(
        first,
        "the cluster was not degraded",
        "qb alert list; test $(degraded | grep -vxFf /tmp/degraded | wc -l) = 0",
    )?;
    wait_healthy(first)
}
