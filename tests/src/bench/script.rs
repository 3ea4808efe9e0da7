//! A cluster of control plane nodes by a script of plain kubeadm (`script/kubeadm.sh`): what `qb up` and an attach are
//! compared with. It has the files of qb's bundle on each host, and waits for the same pods.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, ensure};

use super::ms;
use crate::fleet::ENTER;
use crate::kubernetes::{Version, ensure_folder};
use crate::lab::{Host, Lab};

/// The functions of the script.
pub(super) const FUNCTIONS: &str = include_str!("script/kubeadm.sh");
/// Where it finds programs and images.
pub(super) const ARCHIVE: &str = "/root/kubernetes.tar";

/// How long a run took.
pub(super) struct Times {
    /// Until all hosts had unpacked [`ARCHIVE`].
    pub(super) unpack: Duration,
    /// Until all hosts had their programs and images.
    pub(super) prepare: Duration,
    /// `kubeadm init` alone.
    pub(super) init: Duration,
    /// Until all nodes and their pods were ready.
    pub(super) total: Duration,
}

/// Puts [`ARCHIVE`] on the hosts.
pub(super) fn supply(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let (from, dir) = (ensure_folder(lab, Version::first()?)?, tempfile::tempdir()?);
    let archive = dir.path().join("kubernetes.tar");
    let packed = Command::new("tar").arg("-cf").arg(&archive).arg("-C").arg(&from).arg(".").status()?;
    ensure!(packed.success(), "cannot pack {}", from.display());
    hosts.iter().try_for_each(|host| host.push(&archive, ARCHIVE))?;
    // Writing it out is not the work of either side.
    hosts.iter().try_for_each(|host| host.shell("sync").map(drop))
}

/// Makes the cluster. The hosts prepare side by side, and join one after the other.
pub(super) fn cluster(hosts: &[Host]) -> Result<Times> {
    cluster_at(hosts, &hosts.first().context("a cluster needs a host")?.address())
}

/// The same with `endpoint`, an address of the first host, as that of the API.
pub(super) fn cluster_at(hosts: &[Host], endpoint: &str) -> Result<Times> {
    let (first, others) = hosts.split_first().context("a cluster needs a host")?;
    let version = Version::first()?;
    let run = |host: &Host, commands: &str| -> Result<String> {
        let (address, slot) = (host.address(), host.index());
        let script = format!(
            "address={address} first={endpoint} slot={slot} version={version}\n{FUNCTIONS}{commands}"
        );
        Ok(host.exec_within(ENTER, &["sh", "-euc", &script])?.ended(0)?.stdout)
    };
    let on_all = |commands: &'static str| -> Result<()> {
        std::thread::scope(|scope| {
            let all: Vec<_> = hosts.iter().map(|host| scope.spawn(move || run(host, commands))).collect();
            all.into_iter().try_for_each(|one| one.join().map_err(|_| anyhow!("a thread failed"))?.map(drop))
        })
    };
    let begun = Instant::now();
    on_all("unpack")?;
    let unpack = begun.elapsed();
    on_all("prepare")?;
    run(first, "configure")?;
    let prepare = begun.elapsed();
    let arguments = run(first, "initialize")?;
    let init = begun.elapsed() - prepare;
    for host in others {
        run(host, &format!("join {arguments}"))?;
    }
    run(first, &format!("await {}", hosts.len()))?;
    Ok(Times { unpack, prepare, init, total: begun.elapsed() })
}

/// Removes the cluster from the hosts, with a reboot of each.
pub(super) fn erase(lab: &Lab, hosts: &[Host]) -> Result<()> {
    for host in hosts {
        host.shell(&format!("{FUNCTIONS}disable"))?;
        host.kill()?;
        lab.boot_again([host.index()])?;
        host.exec_within(ENTER, &["sh", "-euc", &format!("{FUNCTIONS}erase; sync")])?.ended(0)?;
    }
    Ok(())
}

/// The first median over the second, with two decimals.
pub(super) fn ratio(one: &[Duration], other: &[Duration]) -> f64 {
    (median(one) / median(other) * 100.0).round() / 100.0
}

fn median(all: &[Duration]) -> f64 {
    let mut all: Vec<f64> = all.iter().map(|one| ms(*one)).collect();
    all.sort_by(f64::total_cmp);
    all.get(all.len() / 2).copied().unwrap_or_default()
}
