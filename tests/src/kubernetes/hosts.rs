//! Hosts that stand for systems which the laboratory cannot have as they are.

use anyhow::Result;

use super::debian::{Debian, fresh};
use crate::lab::{Host, Kind, Lab, Release, system};

/// The script that makes a host with dnf a system of rpm: its database provides what qb's package requires, and apt is gone.
fn as_rpm_system() -> String {
    let provides = Kind::rpm_dependencies().join(", ").replace(">=", "=");
    format!(
        r"cd /tmp; export HOME=/tmp
    printf 'Name: system\nVersion: 1\nRelease: 1\nSummary: s\nLicense: none\nBuildArch: noarch\n' >system.spec
    printf 'Provides: {provides}, /bin/sh\n%%description\n%%files\n' >>system.spec
    mkdir -p /etc/rpm /etc/dnf/vars; echo '%_dbpath /var/lib/rpm' >/etc/rpm/macros; echo 1 >/etc/dnf/vars/releasever
    rpmbuild -bb --quiet system.spec; rpm -i rpmbuild/RPMS/noarch/*.rpm; rm /usr/bin/apt-get /usr/bin/dpkg"
    )
}

/// Prepares a new host, if its kind needs that.
///
/// Debian 11 gets the C library of Debian 12, for the bundle's containerd, runc and plugins: their makers link them
/// statically, Debian does not.
///
/// # Errors
/// A package cannot be had, or the host refuses.
pub fn adapt(lab: &Lab, host: &Host) -> Result<()> {
    let kind = host.kind()?;
    if kind.release == Release::Bullseye {
        let dir = super::dir(lab.place());
        let _alone = system::lock(&dir.join("lock"))?;
        let folder = fresh(&dir.join("libc"))?;
        for deb in
            Debian::open(dir.join("apt-bookworm"), "bookworm")?.download(&["libc6", "libc-bin"], &folder)?
        {
            host.push(&deb, "/tmp/libc.deb")?;
            host.shell(
                "DEBIAN_FRONTEND=noninteractive dpkg -i --force-depends --force-breaks /tmp/libc.deb",
            )?;
        }
    }
    if kind.include.contains("dnf") {
        host.shell(&as_rpm_system())?;
    }
    Ok(())
}
