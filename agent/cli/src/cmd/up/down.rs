//! `qb down`: deletes the clusters of this machine's site, then the site, and leaves the machine as it was.

use std::path::Path;

use qb_model::Name;
use qb_portal::view::{NodeState, NodeView};

use crate::access::kubectl::program;
use crate::args::cluster::ClusterCommand;
use crate::cmd::cluster;
use crate::context::{Ctx, CurrentSite};
use crate::error::CliError;
use crate::local::config::{self, Config};
use crate::local::files;
use crate::prompt::read_line;
use crate::text::names;

use super::{again, for_site, machine, site};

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
    if !own.enrolled {
        // An earlier run was interrupted when only the keys were left.
        return forget(ctx, &inner);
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
    let what = if named.is_empty() {
        String::new()
    } else {
        format!("cluster {} with all data, and ", names(&named))
    };
    confirm(ctx, own.name.as_str(), &format!("Delete {what}site {} with its keys", own.name))?;
    for cluster in &clusters {
        remove_context(&format!("{}@{}", cluster.name, own.name)).await;
        let mut inner = inner.clone();
        inner.globals.confirm = Some(cluster.name.to_string());
        inner.out.quiet = ctx.out.quiet;
        cluster::run(&inner, ClusterCommand::Delete { cluster: cluster.name.clone() }).await?;
    }
    machine::stop().await?;
    machine::reset().await?;
    forget(ctx, &inner)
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
        let folder = Path::new(&home).join(".kube");
        let _ = std::fs::remove_file(folder.join("config"));
        let _ = std::fs::remove_dir_all(folder.join("cache"));
        // Fails if the user has other files there.
        let _ = std::fs::remove_dir(folder);
    }
}

/// Deletes the site's keys, unless another site uses them, then its entry in the configuration. That comes last, so that
/// an interrupted run can continue.
fn forget(ctx: &Ctx, inner: &Ctx) -> Result<(), CliError> {
    let CurrentSite { name, config: site } = &inner.current_site()?;
    let paths = &inner.paths;
    let mut others = inner.config.site.iter().filter(|(other, _)| *other != name).map(|(_, site)| site);
    let is_used = |key: &&Name| others.any(|o| [&o.key, &o.publisher_key].contains(&&Some((*key).clone())));
    let keys: Vec<&Name> = site.key.iter().chain(&site.publisher_key).collect();
    let (_, own): (Vec<&Name>, Vec<&Name>) = keys.into_iter().partition(is_used);
    for key in own {
        files::remove(&paths.key(key.as_str()))?;
    }
    for path in [site.charter.clone(), paths.memory(name), paths.names(name), paths.invitation_token(name)] {
        files::remove(&path)?;
    }
    let left = config::edit(&paths.config, |text| Ok(config::without_site(text, name)))?;
    if left == Config::default() {
        paths.remove_empty()?;
    }
    super::done(ctx, &format!("site {name} is deleted; the packages stay"));
    Ok(())
}
