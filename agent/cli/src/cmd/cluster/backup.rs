//! `qb cluster restore`: the data of a cluster, that is, its etcd.

use qb_model::action::{Action, NodeRole};
use qb_model::intent::ObjectRef;
use qb_model::proofs::verified::VerifiedSite;
use qb_model::statement::Observation;
use qb_model::{Name, NodeId, SiteId};
use qb_portal::view::{BackupView, ClusterView, MemberView, StoredBackupView};

use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::cmd::backup::id::{self, Backup};
use crate::cmd::bundle::signed;
use crate::cmd::checked;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::{Clock, begins, clean, quoted};

use super::follow::{Goal, follow};

/// `qb cluster restore`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster restore clus100 3f9a51c2
  qb cluster restore clus100 latest --plan
  qb cluster restore clus100 2026-03-03T17:20 --on lyon-r1-02

The other control plane nodes are reset and join again. If only one of them is left, it returns to
the pool instead, since two control plane nodes are less reliable than one. Workers and their pods
keep running.")]
pub struct RestoreArgs {
    /// The cluster
    pub cluster: Name,
    /// The backup's id or digest; `latest`; or a time, for the last backup up to that time
    #[arg(value_name = "BACKUP")]
    pub backup: String,
    /// The control plane node that restores the backup, if several have it
    #[arg(long, value_name = "NODE")]
    pub on: Option<String>,
}

/// Finds the backup that a text names, and the control plane node that has it. With the site's `copies`, their digests
/// name backups, too.
///
/// # Errors
/// No backup matches, only a copy of it is left, several match, or several nodes have it.
pub fn find_backup<'a>(
    cluster: &'a ClusterView,
    copies: &[StoredBackupView],
    text: &str,
    on: Option<&str>,
    clock: &Clock,
) -> Result<(&'a MemberView, &'a BackupView), CliError> {
    let name = &cluster.name;
    let mut all = id::all(std::slice::from_ref(cluster), copies);
    all.retain(|backup| backup.cluster == *name);
    let locate = |backup: &Backup| {
        let (host, digest) = backup.snapshot.as_ref()?;
        let member =
            cluster.members.iter().find(|m| m.host == *host && on.is_none_or(|on| host.as_str() == on))?;
        let mut backups = member.upkeep.as_ref()?.backups.iter();
        Some((member, backups.find(|b| b.digest == *digest && b.taken == backup.taken)?))
    };
    let named = id::matching(&all, text, clock, |backup| locate(backup).is_some());
    let (found, places): (Vec<&Backup>, Vec<_>) =
        named.iter().filter_map(|backup| Some((*backup, locate(backup)?))).unzip();
    let Some(first) = places.first().copied() else {
        if let Some(copy) = named.iter().find(|backup| backup.snapshot.is_none()) {
            let id = copy.id();
            return Err(CliError::usage(format!(
                "No control plane node of {name} has backup {id} any more. Its copy can be used to recreate the cluster on another machine."
            ))
            .remedy(format!("qb backup save {id}, then: qb backup adopt --help")));
        }
        let where_ = on.map(|on| format!(" on {}", clean(on))).unwrap_or_default();
        let usable: Vec<&Backup> = all.iter().filter(|backup| locate(backup).is_some()).collect();
        let remedy = if usable.is_empty() {
            format!("qb cluster show {name}")
        } else {
            format!("choose one of: {}", id::describe(&usable, clock))
        };
        let text = format!("There is no backup of {name}{where_} that matches \"{}\".", clean(text));
        return Err(CliError::usage(text).remedy(remedy));
    };
    if places.iter().any(|(_, backup)| backup.digest != first.1.digest) {
        return Err(id::ambiguous(text, &found, clock));
    }
    if places.iter().any(|(member, _)| member.node != first.0.node) {
        let hosts: Vec<&str> = places.iter().map(|(member, _)| member.host.as_str()).collect();
        return Err(CliError::usage(format!("{} all have this backup: choose one.", hosts.join(", ")))
            .remedy(format!("qb cluster restore {name} {} --on {}", quoted(text), hosts[0])));
    }
    Ok(first)
}

/// Checks that each control plane node has signed its list of backups. Agents before 0.3.0 sign none, which is
/// acceptable only if the user typed the snapshot's digest.
///
/// # Errors
/// A signature is invalid, or is missing and needed.
pub fn check_signed(site: SiteId, cluster: &ClusterView, is_digest_typed: bool) -> Result<(), CliError> {
    for member in &cluster.members {
        let Some(upkeep) = &member.upkeep else { continue };
        let listed = Observation::backups(&cluster.name, upkeep.backups.iter().map(|b| (b.taken, b.digest)));
        let (name, host) = (&cluster.name, &member.host);
        match &upkeep.backups_signature {
            Some(signature) if listed.signer(site, signature) != Some(member.node) => {
                return Err(CliError::refused(format!(
                    "This door lists other backups of {host} than that node has signed."
                ))
                .remedy("connect to another machine with --door"));
            }
            None if !is_digest_typed && !upkeep.backups.is_empty() => {
                return Err(CliError::refused(format!(
                    "The list of backups of {host} is not signed, which needs agents and relays of 0.3.0."
                ))
                .remedy(format!(
                    "name the backup by its snapshot's digest: qb cluster show {name} -o json"
                )));
            }
            _ => {}
        }
    }
    Ok(())
}

/// `qb cluster restore`.
///
/// # Errors
/// The site cannot be reached or refuses, or an argument is wrong.
pub async fn restore(session: &mut Session<'_>, args: &RestoreArgs) -> Result<(), CliError> {
    let cluster = checked::cluster(session, &args.cluster).await?;
    let clock = session.ctx.out.clock();
    let find =
        |copies: &[StoredBackupView]| find_backup(&cluster, copies, &args.backup, args.on.as_deref(), &clock);
    let (member, backup) = match find(&[]) {
        Ok(found) => found,
        // Relays do not list copies, so these are read only when needed, and the first error stands without them.
        Err(error) => find(&signed::backups(session).await.map_err(|_| error)?)?,
    };
    let is_digest_typed = id::until(&args.backup, &clock).is_none() && begins(&backup.digest, &args.backup);
    check_signed(session.site.config.id, &cluster, is_digest_typed)?;
    restore_backup(session, &cluster, (member, backup), Confirm::Type(cluster.name.to_string())).await
}

/// Restores a backup whose list has passed [`check_signed`], and follows that.
pub(super) async fn restore_backup(
    session: &mut Session<'_>,
    cluster: &ClusterView,
    (member, backup): (&MemberView, &BackupView),
    confirm: Confirm,
) -> Result<(), CliError> {
    if let Some(version) = &backup.version {
        qb_drivers::kubeadm::upkeep::check_restorable(version, &cluster.version)
            .map_err(|(text, remedy)| CliError::refused(crate::error::sentence(&text)).remedy(remedy))?;
    }
    let (name, clock) = (&cluster.name, session.ctx.out.clock());
    let id = id::of(name, backup.taken);
    // What is signed names the backup by its digest.
    session.ctx.out.hint(&format!(
        "Backup {id} was taken {} on {}. It contains snapshot {}.",
        clock.moment(backup.taken),
        member.host,
        backup.digest.short()
    ));
    let command = format!("qb cluster restore {name} {id} --on {}", member.host);
    let site = session.verified().await?;
    let change = Change { confirm, ..restore_change(&site, cluster, member, backup, command) };
    let Some(view) = session.change(&change).await? else { return Ok(()) };
    session.print_accepted(&view, &format!("the data of {name} is being restored on {}", member.host));
    follow(session, &view, name, Goal::Restored).await
}

fn restore_change(
    site: &VerifiedSite,
    cluster: &ClusterView,
    member: &MemberView,
    backup: &BackupView,
    command: String,
) -> Change {
    let mut others: Vec<NodeId> = if site.is_exact() {
        let members = site.members(&cluster.name).into_iter();
        members.filter(|node| node.role == Some(NodeRole::ControlPlane)).map(|node| node.id).collect()
    } else {
        // An earlier restore may still wait for absent nodes. The site refuses any list but the right one.
        let stays = |m: &&MemberView| m.role == NodeRole::ControlPlane && m.done != "none";
        cluster.members.iter().filter(stays).map(|m| m.node).collect()
    };
    others.retain(|node| *node != member.node);
    others.sort_unstable();
    let action = Action::ClusterRestore {
        cluster: cluster.name.clone(),
        node: member.node,
        backup: backup.digest,
        others,
    };
    let mut change = Change::new(action, command);
    change.expect.push(ObjectRef::Cluster(cluster.name.clone()));
    change.hosts = cluster.members.iter().map(|m| (m.node, m.host.clone())).collect();
    change
}
