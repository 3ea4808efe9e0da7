//! `qb cluster grant` and `qb cluster ungrant`.

use std::time::Duration;

use qb_model::Name;
use qb_model::action::Action;
use qb_model::care::{RoleGrant, scope};

use crate::args::values;
use crate::change::Change;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::{now, typed_command};

/// Whose rights, and where.
#[derive(Debug, clap::Args)]
pub struct GranteeArgs {
    /// The cluster
    pub cluster: Name,
    /// An administrator of the site, usually a viewer
    pub admin: Name,
    /// Only in this namespace, which is created if necessary [default: the whole cluster]
    #[arg(short, long)]
    pub namespace: Option<String>,
}

/// `qb cluster grant`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster grant prod eve --role edit --namespace shop
  qb cluster grant prod eve --role cluster-admin --for 4h
  qb cluster grant prod eve --role admin -n shop --plan")]
pub struct GrantArgs {
    /// Whose rights, and where.
    #[command(flatten)]
    pub to: GranteeArgs,
    /// A ClusterRole, such as edit or admin
    #[arg(long)]
    pub role: String,
    /// The grant ends after this time [default: never]
    #[arg(long = "for", value_parser = values::life, value_name = "TIME")]
    pub lasts: Option<Duration>,
}

/// Kubernetes has no upper case in these names.
fn normal(name: &str) -> String {
    name.trim().to_ascii_lowercase()
}

/// The action of `qb cluster grant`, and the text for when it is accepted.
pub(in crate::cmd) fn grant_action(args: &GrantArgs) -> (Action, String) {
    let (cluster, admin) = (args.to.cluster.clone(), args.to.admin.clone());
    let (namespace, role) = (args.to.namespace.as_deref().map(normal), normal(&args.role));
    let until_ms = args.lasts.map(|lasts| now().plus(u64::try_from(lasts.as_millis()).unwrap_or(u64::MAX)));
    let done = format!("{admin} gets the role {role} in {}", scope(&cluster, namespace.as_deref()));
    (Action::ClusterGrant(RoleGrant { cluster, admin, namespace, role, until_ms }), done)
}

/// The same for `qb cluster ungrant`.
pub(in crate::cmd) fn ungrant_action(args: &GranteeArgs) -> (Action, String) {
    let (cluster, admin) = (args.cluster.clone(), args.admin.clone());
    let namespace = args.namespace.as_deref().map(normal);
    let done = format!("the role of {admin} in {} is revoked", scope(&cluster, namespace.as_deref()));
    (Action::ClusterUngrant { cluster, admin, namespace }, done)
}

pub(super) async fn grant(session: &mut Session<'_>, args: GrantArgs) -> Result<(), CliError> {
    let (action, done) = grant_action(&args);
    session.set(&Change::new(action, typed_command()), &done).await.map(drop)
}

pub(super) async fn ungrant(session: &mut Session<'_>, args: GranteeArgs) -> Result<(), CliError> {
    let (action, done) = ungrant_action(&args);
    session.set(&Change::new(action, typed_command()), &done).await.map(drop)
}
