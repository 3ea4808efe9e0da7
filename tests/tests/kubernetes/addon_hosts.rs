//! What add-ons need of hosts and leave there. Stand-ins with the names of Calico, Cilium and Longhorn do to a host what their
//! sources do, so the catalogue's own declarations are tested.

use anyhow::{Result, bail};
use qb_tests::kubernetes::AddonMirror;
use qb_tests::lab::{Host, Lab};

use super::shell::{run, until};

type Stage = fn(&Lab, &[Host]) -> Result<()>;

pub(super) const STAGES: &[(&str, Stage)] =
    &[("addon-hosts", install_leave_and_join), ("addon-cilium", cilium)];

/// The set of an add-on `NAME` whose pods run `SCRIPT` on each host.
const ON_EACH_HOST: &str = r#"meaning = "does to a host what NAME does"
release = [{ version = "1.0.0", kubernetes = "1.20-", images = ["stand-in.example/NAME:v1.0.0"] }]

[[objects]]
yaml = '''
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: NAME, namespace: kube-system}
  spec:
    selector: {matchLabels: {app: NAME}}
    template:
      metadata: {labels: {app: NAME}}
      spec:
        hostNetwork: true
        tolerations: [{operator: Exists}]
        volumes: [{name: host, hostPath: {path: /}}]
        containers: [{name: node, image: "stand-in.example/NAME:v1.0.0"}]
        initContainers:
        - name: install
          image: stand-in.example/NAME:v1.0.0
          securityContext: {privileged: true}
          volumeMounts: [{name: host, mountPath: /host}]
          command: [busybox, chroot, /host, /bin/sh, -exc]
          args:
          - |
            PATH=/usr/sbin:/usr/bin; SCRIPT
'''
"#;

/// Replaces plugins, and adds routes, a link, rules and directories. The plugins still work: they only grow by a line.
const CALICO: &str = "mkdir -p /var/lib/calico /var/log/calico/cni; cd /opt/cni/bin; cp loopback calico
    for p in host-local loopback portmap; do cp $p $p.new; echo Calico >>$p.new; mv $p.new $p; done
    ip route replace blackhole 10.99.0.0/26 proto 80
    ip route replace 10.99.0.64/26 via 10.77.0.254 proto 80
    ip link show vxlan.calico || ip link add vxlan.calico type vxlan id 4096 dstport 4789
    rule='FORWARD -m comment --comment cali:mark -j MARK --set-xmark 0x10000/0x10000'
    iptables -C $rule || iptables -A $rule";

/// Adds a plugin, a file of kernel settings, a mount, links, a route and a chain.
const CILIUM: &str = "cp /bin/true /opt/cni/bin/cilium-cni; touch /etc/sysctl.d/99-zzz-override_cilium.conf
    nsenter --mount=/proc/1/ns/mnt sh -ec 'd=/run/cilium/cgroupv2; mkdir -p $d; mountpoint $d || mount -t tmpfs none $d'
    ip link show cilium_host || ip link add cilium_host up type veth peer name cilium_net
    ip link show cilium_vxlan || ip link add cilium_vxlan type vxlan id 2 dstport 8473
    ip route replace 192.0.2.0/24 dev cilium_host
    if iptables -N CILIUM_FORWARD; then iptables -A FORWARD -m comment --comment 'cilium-feeder: CILIUM_FORWARD' -j CILIUM_FORWARD; fi";

/// A pod on h3 with the labels and the `emptyDir` of Longhorn's web server.
const LONGHORN: &str = r#"meaning = "needs of a host what Longhorn needs"
release = [{ version = "1.0.0", kubernetes = "1.20-", images = ["stand-in.example/longhorn:v1.0.0"] }]

[[objects]]
yaml = '''
- {apiVersion: v1, kind: Namespace, metadata: {name: longhorn-system}}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: ui, namespace: longhorn-system}
  spec: {selector: {matchLabels: {app: longhorn-ui}}, template: {metadata: {labels: {app: longhorn-ui}},
    spec: {nodeSelector: {kubernetes.io/hostname: h3}, volumes: [{name: cache, emptyDir: {}}],
      containers: [{name: ui, image: "stand-in.example/longhorn:v1.0.0"}]}}}
'''
"#;

const HAS_CALICOS_PLUGINS: &str =
    r#"for p in host-local loopback portmap; do test "$(tail -c 7 /opt/cni/bin/$p)" = Calico; done"#;
const INSTALL_ISCSI: &str = "cp /bin/true /usr/sbin/iscsiadm";

/// Gives the tag of Calico's image to another one, as a pull from a registry would.
const PULL: &str = r#"ctr() { $bin/ctr -a /run/qb/containerd/containerd.sock -n k8s.io "$@"; }
    ctr images tag --force "$(ctr images list -q | grep -m1 /pause:)" stand-in.example/calico:v1.0.0"#;

fn remove(first: &Host, addon: &str) -> Result<()> {
    first.shell(&format!("qb cluster addon remove main {addon} --confirm {addon} -y"))?;
    until(first, "the add-on is gone", &format!("test -z \"$(qb cluster addon list main | grep {addon})\""))
}

fn install_stand_in(lab: &Lab, first: &Host, name: &str, script: &str) -> Result<()> {
    let set = ON_EACH_HOST.replace("NAME", name).replace("SCRIPT", &script.replace("\n    ", "; "));
    let mirror = AddonMirror::start(lab, first, &[], &[(name, &set)])?;
    run(first, name, &format!("qb cluster addon set main {name} {} -y", mirror.flags))
}

fn install_calico(lab: &Lab, hosts: &[Host]) -> Result<()> {
    install_stand_in(lab, &hosts[0], "calico", CALICO)?;
    hosts.iter().try_for_each(|host| run(host, "it has replaced plugins", HAS_CALICOS_PLUGINS))
}

/// Removes the stand-in, and undoes its effects on the nodes, which stay members.
fn remove_calico(hosts: &[Host]) -> Result<()> {
    remove(&hosts[0], "calico")?;
    let undo = "ip route flush proto 80; ip link delete vxlan.calico; cd /opt/cni/bin; rm -r calico /var/lib/calico /var/log/calico
        iptables -D FORWARD -m comment --comment cali:mark -j MARK --set-xmark 0x10000/0x10000
        for p in host-local loopback portmap; do cp $p $p.new
            while [ \"$(tail -c 7 $p.new | tr -d '\\0')\" = Calico ]; do truncate -s -7 $p.new; done; mv $p.new $p; done";
    hosts.iter().try_for_each(|host| run(host, "its effects are undone", undo))
}

fn install_longhorn(lab: &Lab, [first, second, third]: [&Host; 3]) -> Result<()> {
    let mirror = AddonMirror::start(lab, first, &[], &[("longhorn", LONGHORN)])?;
    first.shell(INSTALL_ISCSI)?;
    second.shell(INSTALL_ISCSI)?;
    run(
        first,
        "Longhorn's stand-in",
        &format!("qb cluster addon set main longhorn {} -y --no-wait", mirror.flags),
    )?;
    let waits =
        "qb cluster addon list main -o wide | grep 'on h3, iscsiadm is missing: .*apt install open-iscsi'";
    until(first, "it waits for open-iscsi", waits)?;
    run(first, "nothing is applied", "fails 1 NotFound k -n longhorn-system get deployment ui")?;
    third.shell(INSTALL_ISCSI)?;
    until(first, "it goes on by itself", "qb cluster addon list main | grep 'longhorn  *[^ ]* applied'")
}

fn leave(first: &Host, third: &Host) -> Result<()> {
    let others = "date +@%s >/root/since; mkdir -p /var/lib/longhorn/replicas; ip route add blackhole 10.98.0.0/26; cp /bin/true /opt/cni/bin/theirs";
    run(third, "data, and things of others", others)?;
    run(first, "a declared emptyDir blocks no detach", "qb cluster detach main h3 -y")?;
    until(first, "the node has left", "qb node list | grep -E 'h3 .*pool'")?;
    let left = r#"test -z "$(set +e; ip route show proto 80; ip link | grep cali; iptables-save | grep cali; ls /var/lib /var/log | grep cali)"
        test "$(ls /opt/cni/bin)" = theirs
        test -z "$(journalctl -u qb-containerd --since $(cat /root/since) | grep -E 'code=killed|Scheduled restart')"
        rm -r /root/since /opt/cni /var/lib/longhorn/replicas /var/lib/longhorn; ip route delete blackhole 10.98.0.0/26"#;
    run(third, "only those are left", left)
}

fn join(first: &Host, third: &Host) -> Result<()> {
    let unfit = "rm /usr/sbin/iscsiadm; cp /bin/sleep /root/multipathd; systemd-run -u multipathd --service-type=exec /root/multipathd 1d";
    run(third, "a machine that Longhorn cannot use", unfit)?;
    first.shell("qb cluster attach main h3 --control-planes 1 -y --no-wait || test $? = 5")?;
    let refused = "qb preflight show latest >/tmp/found || true; grep 'longhorn: iscsiadm is missing' /tmp/found \
        && grep 'multipathd runs' /tmp/found && qb cluster show main | grep iscsiadm && ! k get node h3";
    until(first, "preflight stops it", refused)?;
    run(third, "the remedy", &format!("systemctl stop multipathd; rm /root/multipathd; {INSTALL_ISCSI}"))?;
    let runs = "test $(k -n kube-system get daemonset calico -o jsonpath={.status.numberReady}) = 3 \
        && k -n longhorn-system wait deployment/ui --for=condition=Available --timeout=0 && qb node list | grep -E 'h3 .*attached'";
    until(first, "the add-ons run on the late node", runs)?;
    run(
        first,
        "it pulled nothing",
        r#"test -z "$(k get events -A --field-selector reason=Pulling | grep stand-in.example)""#,
    )?;
    run(
        third,
        "its images came first",
        "test $bin/../../../addons/calico/imported -ot /etc/kubernetes/kubelet.conf",
    )
}

fn install_leave_and_join(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let [first, second, third] = hosts else { bail!("this stage needs three hosts") };
    // That image has no shell, so the add-on becomes ready only with the signed one.
    run(second, "a tag names another image", PULL)?;
    install_calico(lab, hosts)?;
    install_longhorn(lab, [first, second, third])?;
    leave(first, third)?;
    join(first, third)?;
    remove(first, "longhorn")?;
    hosts.iter().try_for_each(|host| host.shell("rm /usr/sbin/iscsiadm").map(drop))?;
    remove_calico(hosts)
}

fn cilium(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let [first, _, third] = hosts else { bail!("this stage needs three hosts") };
    let effects =
        "{ ls /run /etc/sysctl.d /opt/cni/bin /sys/class/net || true; iptables-save; } | grep -i cilium";
    install_stand_in(lab, first, "cilium", CILIUM)?;
    run(third, "it has changed the host", effects)?;
    run(first, "a node leaves", "qb cluster detach main h3 -y")?;
    run(third, "nothing is left", &format!("test -z \"$({effects})\""))?;
    run(first, "it joins again", "qb cluster attach main h3 --control-planes 1 -y")?;
    until(third, "the add-on runs on the late node", "iptables-save | grep cilium-feeder")?;
    remove(first, "cilium")?;
    let undo = "umount /run/cilium/cgroupv2; rm -r /run/cilium /opt/cni/bin/cilium-cni /etc/sysctl.d/*cilium.conf
        ip link delete cilium_host; ip link delete cilium_vxlan
        iptables -D FORWARD -m comment --comment 'cilium-feeder: CILIUM_FORWARD' -j CILIUM_FORWARD; iptables -X CILIUM_FORWARD";
    hosts.iter().try_for_each(|host| run(host, "its effects are undone", undo))
}

/// Has Calico's stand-in replace plugins on every node.
pub(super) fn before_upgrade(lab: &Lab, hosts: &[Host]) -> Result<()> {
    install_calico(lab, hosts)
}

/// Checks that upgrade and rollback left those plugins alone, and removes the stand-in.
pub(super) fn after_upgrade(_: &Lab, hosts: &[Host]) -> Result<()> {
    let script = format!("{HAS_CALICOS_PLUGINS}; cmp /opt/cni/bin/bridge $bin/../cni/bridge");
    hosts.iter().try_for_each(|host| run(host, "Calico's plugins have stayed", &script))?;
    remove_calico(hosts)
}
