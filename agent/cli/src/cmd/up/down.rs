//! `qb down`: deletes the clusters of this machine's site, then the site, and leaves the machine as it was.

use std::path::Path;

use qb_portal::view::{NodeState, NodeView};

use crate::access::kubectl::program;
use crate::cmd::cluster;
use crate::cmd::cluster::ClusterCommand;
use crate::context::Ctx;
use crate::error::CliError;
use crate::prompt::read_line;
use crate::text::names;

use super::local_files::{self, Deletion};
use super::{again, for_site, machine, site, storage};

/// Runs `qb down`.
///
/// # Errors
/// Other machines belong to the site, the user does not confirm, or a step fails. Then the same command continues.
pub async fn down(ctx: &Ctx) -> Result<(), CliError> {
    machine::check().await?;
    let own = site::choose(ctx)?;
    if !own.exists {
        ctx.out.hint("This machine belongs to no site. Nothing is left to do.");
        return Ok(());
    }
    let inner = for_site(ctx, &own.name)?;
    let current = inner.current_site()?;
    if !own.enrolled {
        // An earlier run may have been interrupted when only the keys were left.
        let Some(deletion) = Deletion::read(&inner.paths, &current) else {
            ctx.out.hint(&format!(
                "This machine belongs to no site, so nothing was deleted. To remove {0} from this computer: qb site forget {0}",
                own.name
            ));
            return Ok(());
        };
        return forget(ctx, &inner, &deletion);
    }
    let node = site::enter(ctx, &inner).await?;
    let session = inner.session().await?;
    let nodes = session.api.nodes().await?;
    let others = others(&nodes, &node);
    if !others.is_empty() {
        let text = format!("Other machines belong to site {} too: {}.", own.name, names(&others));
        return Err(CliError::refused(text).remedy("remove them first: sudo qb node revoke NODE --then wipe"));
    }
    let clusters = session.api.clusters().await?;
    let named: Vec<&str> = clusters.iter().map(|cluster| cluster.name.as_str()).collect();
    let volumes = storage::kept_volumes(&clusters);
    let data = if volumes.is_some() { "all its objects" } else { "all data" };
    let what =
        if named.is_empty() { String::new() } else { format!("cluster {} with {data}, and ", names(&named)) };
    if let Some(volumes) = &volumes {
        ctx.out.print_err(volumes);
    }
    // If the agent cannot list its targets, there may be some.
    let keep_admin_key = !session.api.backup_targets().await.is_ok_and(|view| view.targets.is_empty());
    let keys = if keep_admin_key { "its publisher key" } else { "its keys" };
    let question = format!("Delete {what}site {} with {keys} and all backups on this machine", own.name);
    confirm(ctx, own.name.as_str(), &question)?;
    for cluster in &clusters {
        remove_context(&format!("{}@{}", cluster.name, own.name)).await;
        let mut inner = inner.clone();
        inner.globals.confirm = Some(cluster.name.to_string());
        inner.out.quiet = ctx.out.quiet;
        cluster::run(&inner, ClusterCommand::Delete { cluster: cluster.name.clone() }).await?;
    }
    let deletion = Deletion { site: current.config.id, keep_admin_key };
    deletion.write(&inner.paths, &own.name)?;
    machine::stop().await?;
    machine::reset().await?;
    forget(ctx, &inner, &deletion)
}

/// The names of other machines that were let into the site.
fn others<'a>(nodes: &'a [NodeView], own: &NodeView) -> Vec<&'a str> {
    let in_site = |node: &&NodeView| {
        node.id != own.id && !matches!(node.state, NodeState::Waiting | NodeState::Revoked)
    };
    nodes.iter().filter(in_site).map(|node| node.name.as_str()).collect()
}

fn confirm(ctx: &Ctx, name: &str, what: &str) -> Result<(), CliError> {
    let typed = match &ctx.globals.confirm {
        Some(typed) => typed.clone(),
        None if !ctx.can_prompt() => {
            return Err(CliError::usage(
                "Cannot ask for confirmation without a terminal. Nothing was changed.",
            )
            .remedy(again::with(&["--confirm", name])));
        }
        None => read_line(&format!("{what}.\nThis cannot be undone. Type {name} to continue: "))?,
    };
    if typed.trim() == name {
        return Ok(());
    }
    Err(CliError::usage(format!("You did not type {name}. Nothing was changed.")))
}

/// Removes a cluster from root's kubeconfig, and the file if nothing else is in it.
async fn remove_context(name: &str) {
    for what in ["delete-context", "delete-cluster", "delete-user"] {
        // Where `qb up` could not write the file, there is nothing to remove.
        let _ = machine::run(program(), &["config", what, name]).await;
    }
    let left = machine::run(program(), &["config", "view", "-o", "json"]).await.unwrap_or_default();
    let left: serde_json::Value = serde_json::from_slice(&left).unwrap_or_default();
    let is_empty =
        left.is_object() && ["clusters", "users", "contexts"].iter().all(|part| left[part].is_null());
    if let (true, None, Some(home)) = (is_empty, std::env::var_os("KUBECONFIG"), std::env::var_os("HOME")) {
        remove_kube_folder(&Path::new(&home).join(".kube"));
    }
}

/// Removes an empty kubeconfig, and the folder if nothing but kubectl's cache is left in it. Failures leave harmless
/// files behind, and are ignored.
fn remove_kube_folder(folder: &Path) {
    let config = folder.join("config");
    // Links are the user's own.
    if folder.is_symlink() || config.is_symlink() {
        return;
    }
    let _ = std::fs::remove_file(config);
    let is_cache =
        |entry: std::io::Result<std::fs::DirEntry>| entry.is_ok_and(|entry| entry.file_name() == "cache");
    // Other files there may be kubeconfigs, which use the cache as well.
    if std::fs::read_dir(folder).is_ok_and(|mut entries| entries.all(is_cache)) {
        let _ = std::fs::remove_dir_all(folder);
    }
}

/// Deletes what this computer has of the site, and says which keys stay.
fn forget(ctx: &Ctx, inner: &Ctx, deletion: &Deletion) -> Result<(), CliError> {
    let site = inner.current_site()?;
    for kept in local_files::delete(&inner.paths, &inner.config, &site, deletion)? {
        ctx.out.hint(&kept);
    }
    super::done(ctx, &format!("site {} is deleted; the packages stay", site.name));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_of_kubectl_stays_while_other_kubeconfigs_may_use_it() {
        let home = tempfile::tempdir().unwrap();
        let folder = home.path().join(".kube");
        std::fs::create_dir_all(folder.join("cache/http")).unwrap();
        for file in ["config", "work.yaml"] {
            std::fs::write(folder.join(file), "").unwrap();
        }
        remove_kube_folder(&folder);
        assert!(folder.join("cache/http").exists() && !folder.join("config").exists());
        std::fs::remove_file(folder.join("work.yaml")).unwrap();
        remove_kube_folder(&folder);
        assert!(!folder.exists());
    }
}
