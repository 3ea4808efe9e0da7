//! `qb cluster replace-etcd`.

pub(super) use qb_client::follow::cluster::etcd;
use qb_model::Name;
use qb_model::action::{Action, EtcdMember};

use super::follow::{Goal, follow};
use crate::change::Change;
use crate::cmd::checked;
use crate::cmd::node::find::{find_member, name_of};
use crate::context::session::Session;
use crate::error::CliError;

/// `qb cluster replace-etcd`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster replace-etcd prod lyon-r1-02 --plan
  qb cluster replace-etcd prod lyon-r1-02
  qb cluster replace-etcd prod lyon-r1-02 --yes --no-wait

Takes a backup first, and keeps the old files in /var/lib/etcd until the next replacement. All other
members must be healthy. A member that is healthy itself is left alone.")]
pub struct ReplaceEtcdArgs {
    /// The cluster
    pub cluster: Name,
    /// The control plane node
    pub node: String,
}

pub(super) async fn run(session: &mut Session<'_>, args: &ReplaceEtcdArgs) -> Result<(), CliError> {
    let (name, nodes) = (&args.cluster, checked::nodes(session).await?);
    let node = find_member(&nodes, &args.node)?;
    let action = Action::ClusterEtcdReplace(EtcdMember { cluster: name.clone(), node: node.id });
    let change = Change::new(action, format!("qb cluster replace-etcd {name} {}", name_of(node, &nodes)));
    let Some(view) = session.change(&change).await? else { return Ok(()) };
    session.print_accepted(&view, &format!("{} checks and replaces its etcd member", node.name));
    follow(session, &view, name, Goal::EtcdReplaced(view.digest)).await
}
