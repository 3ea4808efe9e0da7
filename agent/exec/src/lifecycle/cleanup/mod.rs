//! Cleanup: takes everything of a cluster off the host that kubeadm leaves behind, and compares the host with the
//! record of how it was before. Every part finds out itself what there is to do, so that an interrupted cleanup can be
//! repeated. Only things with the name of a cluster that are not in the record are removed.
//!
//! | file | what |
//! |---|---|
//! | `places.rs` | where clusters have their things, and how those are called. Pure |
//! | `addons.rs` | routes and CNI plugins of add-ons |
//! | `files.rs` | reads files and directories |
//! | `processes.rs` | processes of a cluster |
//! | `groups.rs` | control groups of pods |
//! | `trees.rs` | mounts and folders |

pub(crate) mod addons;
mod files;
mod groups;
pub(crate) mod places;
pub(crate) mod processes;
pub(crate) mod record;
mod trees;

use std::fs;
use std::io;

use qb_drivers::RelPath;
use qb_drivers::host_step::HostUnit;

use crate::host::Host;
use crate::host::owned_files::OwnedFiles;
use crate::host::programs::{Call, SystemProgram};
use crate::lifecycle::cleanup::files::entries;
use crate::lifecycle::cleanup::record::collect::{collect, nft_tables};
use crate::lifecycle::cleanup::record::compare::{Differences, compare, is_needed_by_others, line, remedy};
use crate::lifecycle::cleanup::record::{Kind, Record};
use crate::machine::facts::kernel::sysctl;
use crate::network;
use crate::network::kernel::{Kernel, ports};
use crate::network::on_host::{change_tables, read_tables};
use crate::network::plan::{BRIDGE, Change};
use crate::network::tables;
use crate::network::tables::Table;
use crate::service::progress::StepError;
use places::{DEFAULTS, SHUTDOWN_DELAY, SLICE, SYSCTLS, UNITS};

/// Tables of nftables that iptables uses.
const COMPAT: [&str; 5] = ["filter", "nat", "mangle", "raw", "security"];

/// The service that delays a shutdown.
const LOGIND: &str = "systemd-logind.service";

/// The record of how the host was before the cluster came. It is written before anything else.
fn before(host: &Host) -> Result<Record, StepError> {
    record::read(host)?.ok_or_else(|| {
        StepError::new(
            "there is no record of this host's state before it joined the cluster",
            "qb removes nothing without the record: run `kubeadm reset -f` on this host, then restart it",
        )
    })
}

/// Compares the host with the record.
async fn differences(host: &Host) -> Result<Differences, StepError> {
    Ok(compare(&before(host)?, &collect(host).await?))
}

/// Whether nothing of the cluster is left. A host without a record never had a cluster.
pub(crate) async fn check(host: &Host) -> Result<bool, StepError> {
    match record::read(host)? {
        Some(_) if network::firewall::has_opened(&host.dir)? => Ok(false),
        Some(before) => Ok(!has_in_shared(host, &before)? && differences(host).await?.left.is_empty()),
        None => Ok(true),
    }
}

/// Whether something of the cluster is left in directories that others use, too: a file that qb wrote, or a new
/// directory that nobody uses.
fn has_in_shared(host: &Host, before: &Record) -> Result<bool, StepError> {
    let has_files = OwnedFiles::open(&host.dir, &host.root)?.paths().next().is_some();
    let root = host.root.path();
    Ok(has_files || !trees::dead_containers(root, before)?.is_empty() || trees::has_unused(root, before)?)
}

/// Whether nothing is left that an add-on installed beside the CNI plugins.
pub(crate) fn check_plugins(host: &Host) -> Result<bool, StepError> {
    match record::read(host)? {
        Some(before) => Ok(trees::plugins(host.root.path(), &before)?.is_empty()),
        None => Ok(true),
    }
}

/// Removes what an add-on installed beside the CNI plugins. There is no list of its files: everything that is not in
/// the record counts.
pub(crate) fn apply_plugins(host: &Host) -> Result<(), StepError> {
    trees::remove_plugins(host, &before(host)?)
}

/// Takes the cluster off the host.
pub(crate) async fn apply(host: &Host) -> Result<(), StepError> {
    let before = before(host)?;
    // Otherwise the next start of the executor would restore the pod network.
    network::on_host::forget_members(host)?;
    host.status.set("stopping containers");
    // If it were only killed, systemd would restart it, and it would write into directories that are being removed.
    host.units.stop(HostUnit::Containerd.name()).await?;
    // Killed before their slice is stopped: systemd would ask each container to end first, and many ignore that.
    processes::kill(host.root.path(), host.dir.path()).await?;
    host.units.stop(SLICE).await?;
    groups::remove_all(host.root.path())?;
    host.status.set("unmounting");
    trees::unmount_all(host, &before)?;
    host.status.set("removing network links and rules");
    links(&before).await?;
    Kernel::connect()?.drop_host_routes().await?;
    addons::remove_routes(host.root.path(), &before).await?;
    network::firewall::close(host).await?;
    filters(host, &before).await?;
    host.status.set("removing files");
    files(host, &before).await?;
    // Before the directories that show which add-ons ran here.
    addons::remove_plugins(host.root.path(), &before)?;
    trees::remove_all(host, &before)?;
    let mut now = Record::new();
    record::collect::links(&mut now).await?;
    settings(host, &before, &now);
    // The record is deleted next, and may lie on another disk: files that came back after a power cut would stay.
    crate::kubernetes::kubeadm::sync(host)
}

/// Whether nothing of the cluster is left. Changes by others are reported.
pub(crate) async fn check_compared(host: &Host) -> Result<bool, StepError> {
    if record::read(host)?.is_none() {
        return Ok(true);
    }
    let found = differences(host).await?;
    if !found.foreign.is_empty() {
        host.status.set(&format!("changed by others since: {}", line(&found.foreign)));
        tracing::info!(
            changes = line(&found.foreign),
            "other programs have changed this host since it joined"
        );
    }
    Ok(found.left.is_empty())
}

/// Fails if anything of the cluster is left, and lists it. There is nothing to apply here.
pub(crate) async fn apply_compared(host: &Host) -> Result<(), StepError> {
    let found = differences(host).await?;
    if found.left.is_empty() {
        return Ok(());
    }
    let text = format!("this host is not as it was before: {}", line(&found.left));
    Err(StepError::new(text, remedy(&found.left)))
}

/// Removes network links, and with them their addresses, routes and forwarding entries.
async fn links(before: &Record) -> Result<(), StepError> {
    let kernel = Kernel::connect()?;
    let is_new = |name: &str| before.get(Kind::Link, name).is_none();
    // Ports first: without their bridge they could not be recognized any more.
    if is_new(BRIDGE) {
        for port in ports(&kernel.links().await?, BRIDGE) {
            kernel.drop_link(&port).await?;
        }
    }
    let all = kernel.links().await?;
    for link in all.iter().filter(|link| places::is_our_link(&link.name, "") && is_new(&link.name)) {
        kernel.drop_link(&link.name).await?;
    }
    if kernel.blocks_link_local().await? {
        kernel.apply(&Change::BlockLinkLocal(false)).await?;
    }
    Ok(())
}

/// Removes the clusters' chains from all tables, and new tables that are not used.
async fn filters(host: &Host, before: &Record) -> Result<(), StepError> {
    for filter in network::on_host::filters(host) {
        let found = read_tables(host, filter.save).await?;
        let had = |name: &str| before.has_recorded(Kind::Chain, format!("{} {name}", filter.name));
        if let Some(script) = tables::removal(&found, had) {
            change_tables(host, filter.restore, script).await?;
        }
        let family = filter.family;
        let tables = read_tables(host, filter.save).await?;
        for (name, _) in nft_tables(host).await? {
            let unused = is_unused(&name, family, &tables) && before.get(Kind::Table, &name).is_none();
            if unused || (name.starts_with(&format!("{family} ")) && places::is_our_table(&name)) {
                let words = ["delete", "table"].into_iter().chain(name.split(' ')).map(str::to_owned);
                let output = host.programs.run(Call::system(SystemProgram::Nft, words)).await?;
                output.success("nft delete table", "`nft list ruleset` on this host says who uses it")?;
            }
        }
    }
    Ok(())
}

/// Whether a table of nftables is one that iptables uses, and has no rules.
fn is_unused(name: &str, family: &str, tables: &[Table]) -> bool {
    let Some(of) = name.strip_prefix(family).and_then(|rest| rest.strip_prefix(' ')) else { return false };
    // A table that iptables does not print belongs to another program.
    COMPAT.contains(&of) && tables.iter().any(|table| table.name == of && table.is_empty())
}

/// Removes files that qb wrote, and unit files and settings of clusters.
async fn files(host: &Host, before: &Record) -> Result<(), StepError> {
    let mut ours = OwnedFiles::open(&host.dir, &host.root)?;
    let paths: Vec<RelPath> = ours.paths().cloned().collect();
    for path in &paths {
        ours.remove(path)?;
    }
    let delay = host.root.path().join(SHUTDOWN_DELAY);
    if before.get(Kind::Path, SHUTDOWN_DELAY).is_none() && delay.is_file() {
        ignore_missing(fs::remove_file(&delay), SHUTDOWN_DELAY)?;
        if let Err(error) = host.units.read_again(LOGIND).await {
            tracing::warn!("a shutdown may be held back for longer until the next boot: {}", error.text);
        }
    }
    let top = host.root.path().join(UNITS);
    let new = |name: &str| places::is_our_unit(name) && before.get(Kind::Unit, name).is_none();
    for path in entries(&top)? {
        let name = path.strip_prefix(&top).unwrap_or(&path).display().to_string();
        let wants = name.ends_with(".wants") || name.ends_with(".requires");
        if wants {
            for link in entries(&path)? {
                let name = link.strip_prefix(&top).unwrap_or(&link).display().to_string();
                if new(&name) {
                    ignore_missing(fs::remove_file(&link), &name)?;
                }
            }
            if before.get(Kind::Unit, &name).is_none() {
                // It stays if others put files into it.
                let _ = fs::remove_dir(&path);
            }
        } else if new(&name) {
            let folder = path.is_dir() && !path.is_symlink();
            ignore_missing(if folder { fs::remove_dir_all(&path) } else { fs::remove_file(&path) }, &name)?;
        }
    }
    host.units.reload().await
}

fn ignore_missing(removed: io::Result<()>, name: &str) -> Result<(), StepError> {
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(StepError::disk(name, &error)),
        _ => Ok(()),
    }
}

/// Restores kernel settings, except those that others need now. `now` holds the current network links. The comparison
/// finds settings that cannot be restored.
fn settings(host: &Host, before: &Record, now: &Record) {
    let root = host.root.path();
    for key in SYSCTLS {
        let default = DEFAULTS.iter().find(|(of, _)| *of == key).map(|(_, value)| *value);
        let Some(value) = before.get(Kind::Sysctl, key).or(default) else { continue };
        if sysctl(root, key)
            .is_some_and(|found| found != value && !is_needed_by_others(before, now, key, &found))
            && let Err(error) = fs::write(root.join("proc/sys").join(key.replace('.', "/")), value)
        {
            tracing::warn!(key, value, %error, "a kernel setting cannot be restored");
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
