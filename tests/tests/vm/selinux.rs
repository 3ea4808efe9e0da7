//! A worker with SELinux enforcing Debian's policy, installed from the rpm, whose attach loses power three times.

use anyhow::{Result, ensure};
use qb_tests::kubernetes::Version;
use qb_tests::lab::Vm;

use crate::worker::{DIR, Site, timed};

/// A source with a newer version of an installed package, whose script writes down its SELinux context.
const SOURCE: &str = r#"mkdir -p /srv/apt /srv/p/DEBIAN; cd /srv/apt
    for v in 1 2; do
        printf 'Package: theirs\nVersion: %s\nArchitecture: all\nMaintainer: nobody\nDescription: a test\n' $v >../p/DEBIAN/control
        dpkg-deb -b ../p $v.deb
        printf '#!/bin/sh\ncat /proc/self/attr/current >/var/lib/theirs\n' >../p/DEBIAN/postinst; chmod 755 ../p/DEBIAN/postinst
    done
    dpkg -i 1.deb
    { cat ../p/DEBIAN/control; echo "Filename: ./2.deb"; echo "Size: $(stat -c %s 2.deb)"; echo "SHA256: $(sha256sum <2.deb | cut -c-64)"; } >Packages
    echo 'deb [trusted=yes] copy:/srv/apt ./' >/etc/apt/sources.list"#;

fn install(site: &Site) -> Result<()> {
    let Site { fleet, worker, .. } = site;
    worker.shell(r#"test "$(getenforce)" = Enforcing"#)?;
    worker.push(&fleet.packages.rpm("qb-agent")?, "/root/qb-agent.rpm")?;
    worker.push(&fleet.enrolment(), "/etc/qb/site.enroll.json")?;
    let said =
        worker.exec_within(crate::worker::STEP / 10, &["rpm", "-i", "--nodeps", "/root/qb-agent.rpm"])?;
    let said = said.ended(0)?.stderr;
    // The policy itself has the label, so that it outlasts a relabelling of the whole disk.
    let labels =
        worker.shell("matchpathcon -n /var/lib/qb/exec/clusters; stat -c %C /var/lib/qb/exec")?.stdout;
    ensure!(labels.matches(":bin_t:").count() == 2, "the labels are {labels}; rpm said {said}");
    Ok(())
}

fn attach(site: &Site) -> Result<()> {
    site.attach()?;
    site.cut_power("while the bundle is unpacked", &format!("set -- {DIR}/bundle/.new-*/*/*; test -e $1"))?;
    let snapshots = "/var/lib/qb/containerd/io.containerd.snapshotter.v1.overlayfs/snapshots";
    let importing = format!("set -- {snapshots}/[0-9]*; test $# -gt 1 -a -e {DIR}/images-unsynced");
    site.cut_power("while images are imported", &importing)?;
    site.cut_power("while kubeadm joins", "test -s /etc/kubernetes/kubelet.conf")?;
    site.await_pod(Version::first()?)
}

/// By apt: Debian's policy has no domains for rpm. dpkg changes the domain of scripts by the same call as rpm does.
fn update(site: &Site) -> Result<()> {
    site.worker.shell(SOURCE)?;
    site.fleet.order(&["node", "update", "h3"])?;
    site.await_update()?;
    let context = site.worker.ok(&["cat", "/var/lib/theirs"])?.stdout;
    ensure!(context.contains(":dpkg_script_t:"), "the package's script ran as {context}");
    Ok(())
}

#[test]
fn the_rpm_makes_a_worker_where_selinux_enforces() -> Result<()> {
    let vm = Vm { selinux: true, include: ["rpm".to_owned()].into() };
    Site::run("t-vm-selinux", &vm, |site| {
        timed("the rpm is installed", || install(site))?;
        site.await_control_plane()?;
        timed("an attach", || attach(site))?;
        timed("an update", || update(site))
    })
}
