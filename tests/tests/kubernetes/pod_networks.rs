//! The programs of Flannel and Calico, from their publishers' manifests, if `QB_ADDONS` has images with them.

use anyhow::{Result, anyhow, ensure};
use qb_tests::kubernetes::{AddonMirror, Version};
use qb_tests::lab::{Host, Lab};

use super::by_hand;
use super::shell::{run, until};

/// Prints what a pod network changes on a host.
const STATE: &str = "set +e; ip route; ls /sys/class/net; iptables-save | grep ^-A; ls -d /opt/cni /etc/cni
    ls /run /var/lib /var/log | grep -E 'calico|flannel'; true";

/// Starts a web server on each node.
const SERVERS: &str = r#"for h in h1 h2; do
        k run $h --image="$(image)" --overrides="{\"spec\": {\"nodeName\": \"$h\"}}" --command -- busybox httpd -f -p 8080 -h /etc
    done
    k wait pod h1 h2 --for=condition=Ready --timeout=200s"#;
const ANSWERS: &str = "test $(k exec h2 -- busybox timeout 5 busybox wget -qO- $(k get pod h1 -o jsonpath={.status.podIP}):8080/hostname) = h1";

fn connects(first: &Host) -> Result<()> {
    run(first, "new pods start", SERVERS)?;
    until(first, "they reach each other", ANSWERS)?;
    run(first, "they are deleted", "k delete pod h1 h2 --now")
}

fn upgrade_with_calico(lab: &Lab, first: &Host, second: &Host) -> Result<()> {
    let effects = "fails 1 '' cmp /opt/cni/bin/portmap $bin/../cni/portmap
        ip route show proto 80 | grep blackhole; ip route show proto 80 | grep 'via 10.77.0.1 '";
    run(second, "Calico has replaced a plugin, and has routes", effects)?;
    by_hand::push_next_bundle(lab, first)?;
    let order = format!("qb cluster upgrade main --version {} --timeout 25m -y", Version::second()?);
    // kubeadm fails where it finds a file in place of this folder.
    second.shell("rm -rf /etc/kubernetes/tmp; touch /etc/kubernetes/tmp")?;
    run(first, "the worker is rolled back", &format!("fails 1 'h2 was rolled back' {order}"))?;
    connects(first)?;
    second.shell("rm /etc/kubernetes/tmp")?;
    run(first, "the upgrade continues", &order)?;
    connects(first)?;
    run(second, "both are still there", effects)
}

fn life(lab: &Lab, [first, second]: [&Host; 2], addon: &str) -> Result<()> {
    let mirror = AddonMirror::start(lab, first, &[addon], &[])?;
    let before = second.shell(STATE)?.stdout;
    let create = format!(
        "qb cluster delete main --confirm main; qb cluster create main --cni {addon} {} -y
        qb cluster attach main h1 -y --no-wait || test $? = 5",
        mirror.flags
    );
    run(first, addon, &create)?;
    until(first, "it runs", &format!("qb cluster addon list main | grep '{addon}  *[^ ]* applied'"))?;
    let join =
        "qb cluster attach main h2 --control-planes 1 -y; k wait node h2 --for=condition=Ready --timeout=200s
        test -z \"$(k get events -A -o name --field-selector reason=Pulling)\"";
    run(first, "a late node pulls nothing", join)?;
    connects(first)?;
    if addon == "calico" {
        upgrade_with_calico(lab, first, second)?;
    }
    run(first, "the node leaves", "qb cluster detach main h2 -y")?;
    let after = second.shell(STATE)?.stdout;
    ensure!(after == before, "before, the host had\n{before}\nand now it has\n{after}");
    Ok(())
}

#[test]
fn add_ons_for_pod_networks_run_and_leave_nothing() -> Result<()> {
    let mut addons = Vec::new();
    // Calico is last, since it upgrades Kubernetes.
    for (addon, images) in [("flannel", "ghcr.io/flannel-io"), ("calico", "quay.io/calico")] {
        if AddonMirror::has_images(images) {
            addons.push(addon);
        } else {
            qb_tests::skipped(&format!("QB_ADDONS has no images/{images}: {addon} is not run"));
        }
    }
    if addons.is_empty() {
        return Ok(());
    }
    let lab = Lab::create("t-cni")?;
    let hosts = crate::ready::pool(&lab, 2)?;
    // Calico's pod mounts these, and a host of the laboratory has only parts of /sys.
    let mounts = "for d in /sys/fs/bpf /sys/kernel/security; do test -d $d || { mount -o remount,rw /sys; mkdir -p $d; }; done";
    hosts.iter().try_for_each(|host| host.shell(mounts).map(drop))?;
    let ended = addons.iter().try_for_each(|addon| life(&lab, [&hosts[0], &hosts[1]], addon));
    ended.map_err(|e| anyhow!("{}\n{e:#}", lab.journals(40)))
}
