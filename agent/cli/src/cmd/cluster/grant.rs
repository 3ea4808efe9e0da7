//! `qb cluster grant` and `qb cluster ungrant`.

use std::time::Duration;

use qb_model::Name;
use qb_model::action::Action;
use qb_model::care::RoleGrant;
use qb_model::sso::group_subject;

use crate::args::values;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::now;

/// Whose rights, and where.
#[derive(Debug, clap::Args)]
pub struct GranteeArgs {
    /// The cluster
    pub cluster: Name,
    /// An administrator of the site, usually a viewer
    #[arg(required_unless_present = "group")]
    pub admin: Option<Name>,
    /// A group of single sign-on instead, as `qb sso show` lists it
    #[arg(long, value_name = "NAME", conflicts_with = "admin")]
    pub group: Option<Name>,
    /// Only in this namespace, which is created if necessary [default: the whole cluster]
    #[arg(short, long)]
    pub namespace: Option<String>,
}

impl GranteeArgs {
    /// The name in the order.
    fn grantee(&self) -> Result<Name, CliError> {
        match (&self.admin, &self.group) {
            (Some(admin), None) => Ok(admin.clone()),
            (None, Some(group)) if group_subject(group) == *group => {
                Err(CliError::usage(format!("{group} is too long for the name of a group."))
                    .remedy("qb sso show"))
            }
            (None, Some(group)) => Ok(group_subject(group)),
            _ => {
                Err(CliError::usage("Name either an administrator or a group.")
                    .remedy("qb cluster grant --help"))
            }
        }
    }

    /// The action of `qb cluster ungrant`.
    pub(super) fn removal(&self) -> Result<Action, CliError> {
        let (cluster, namespace) = (self.cluster.clone(), self.namespace.as_deref().map(normal));
        Ok(Action::ClusterUngrant { cluster, admin: self.grantee()?, namespace })
    }
}

/// `qb cluster grant`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster grant prod eve --role edit --namespace shop
  qb cluster grant prod eve --role cluster-admin --for 4h
  qb cluster grant prod --group shop --role admin -n shop --plan")]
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

impl GrantArgs {
    /// Their action.
    ///
    /// # Errors
    /// They name nobody.
    pub(in crate::cmd) fn action(&self) -> Result<Action, CliError> {
        let (cluster, admin) = (self.to.cluster.clone(), self.to.grantee()?);
        let (namespace, role) = (self.to.namespace.as_deref().map(normal), normal(&self.role));
        let until_ms = self.lasts.map(|lasts| now().plus(values::millis(lasts)));
        Ok(Action::ClusterGrant(RoleGrant { cluster, admin, namespace, role, until_ms }))
    }
}

/// Warns of a grant for one namespace that gives more than that.
pub(in crate::cmd) async fn warn(session: &Session<'_>, grant: &RoleGrant) {
    let cluster = &grant.cluster;
    // The change itself reports a site that cannot be verified.
    if grant.namespace.is_some()
        && grant.role != "view"
        && let Ok(site) = session.verified().await
        && site.clusters.contains_key(cluster)
        && !site.options(cluster).iter().any(|it| it.key == "pod-security" && it.value != "privileged")
    {
        session.ctx.out.hint(&format!(
            "Warning: whoever may create pods in one namespace can become root on the nodes. To prevent that: qb cluster set {cluster} pod-security=baseline"
        ));
    }
}
