//! Chooses the cluster and namespace of a command, and the nodes at which its tunnel may end. People without a role at the
//! site can read only the view `access` for that.

use std::collections::BTreeSet;

use qb_model::limits::ATTESTATION_BYTES;
use qb_model::{Name, NodeId};
use qb_portal::paths;
use qb_portal::view::{AccessView, ClusterAccessView};

use crate::context::session::Session;
use crate::context::{Ctx, CurrentSite};
use crate::error::CliError;
use crate::local::sso::{self, SsoLogin};
use crate::text::clean;

use super::admissions;

/// Where a command goes.
pub struct Target {
    /// The cluster.
    pub cluster: Name,
    /// All that a person without a role at the site knows of it; none for everybody else.
    pub limited: Option<ClusterAccessView>,
}

impl Target {
    /// The cluster that is named, else the only one that the user may use.
    ///
    /// # Errors
    /// The site cannot be reached, the person's groups have no role in the cluster, or there is not exactly one to choose.
    pub async fn choose(session: &Session<'_>, named: Option<&Name>) -> Result<Self, CliError> {
        let view = limited_view(session).await?;
        let cluster = match (named, &view) {
            (Some(name), _) => name.clone(),
            (None, Some(view)) if view.clusters.is_empty() => {
                return Err(CliError::refused("None of your groups has a role in a cluster.").remedy(
                    "ask an owner to run: qb cluster grant CLUSTER --group NAME --role edit -n NAMESPACE",
                ));
            }
            (None, Some(view)) => only(view.clusters.iter().map(|cluster| &cluster.name))?,
            (None, None) => only(session.verified().await?.clusters.keys())?,
        };
        let limited = view.as_ref().map(|view| granted(view, &cluster).cloned()).transpose()?;
        Ok(Self { cluster, limited })
    }

    /// Whether the cluster runs Kubernetes, and not stand-ins.
    ///
    /// # Errors
    /// The site cannot be reached.
    pub async fn is_kubernetes(&self, session: &Session<'_>) -> Result<bool, CliError> {
        if let Some(limited) = &self.limited {
            return Ok(!limited.rehearsal);
        }
        let site = session.verified().await?;
        let driver = site.clusters.get(&self.cluster).map_or("", |cluster| cluster.driver.as_str());
        Ok(qb_model::basics::driver::capabilities(driver).kubernetes)
    }

    /// The namespace for kubectl's context: the only one in which a person without a role has rights.
    pub fn namespace(&self) -> Option<&str> {
        let mut all = self.limited.as_ref()?.grants.iter().map(|grant| grant.namespace.as_deref());
        let first = all.next()?;
        first.filter(|_| all.all(|other| other == first))
    }
}

fn only<'a>(clusters: impl Iterator<Item = &'a Name>) -> Result<Name, CliError> {
    match Vec::from_iter(clusters).as_slice() {
        [one] => Ok((*one).clone()),
        [] => Err(CliError::usage("The site has no cluster.").remedy("create one: qb cluster create NAME")),
        several => {
            let names = Vec::from_iter(several.iter().map(|name| name.as_str())).join(", ");
            Err(CliError::usage("There are several clusters.").remedy(format!("name one of them: {names}")))
        }
    }
}

fn granted<'a>(view: &'a AccessView, cluster: &Name) -> Result<&'a ClusterAccessView, CliError> {
    view.cluster(cluster).ok_or_else(|| {
        let own = Vec::from_iter(view.clusters.iter().map(|own| own.name.as_str())).join(", ");
        let ask =
            format!("ask an owner to run: qb cluster grant {cluster} --group NAME --role edit -n NAMESPACE");
        CliError::refused(format!("None of your groups has a role in a cluster {cluster}."))
            .remedy(if own.is_empty() { ask } else { format!("use {own}, or {ask}") })
    })
}

/// The login of `qb login` that signs for a site; none if a key does, or nothing.
pub(super) fn login(ctx: &Ctx, current: &CurrentSite) -> Option<SsoLogin> {
    // Whatever needs the key reports these errors.
    ctx.key_name(current).ok().filter(|name| ctx.means_login(name))?;
    sso::of_site(&ctx.paths, current.config.id).ok()?
}

/// The view of a person without a role at the site; none for everybody else. Admins' keys never request it, so no door can
/// make them do without the site's log.
async fn limited_view(session: &Session<'_>) -> Result<Option<AccessView>, CliError> {
    let Some(login) = login(session.ctx, &session.site) else { return Ok(None) };
    let path = paths::access(&session.api.site);
    let view: AccessView = session.api.client.get_bounded(&path, ATTESTATION_BYTES).await?;
    // With a login for several sites, the stored role may be that of another one.
    if view.limited && login.identity.role.is_some() && login.sites.len() == 1 {
        let text =
            format!("The door says that you have no role at {}, but your login had one.", session.site.name);
        return Err(
            CliError::refused(text).remedy("ask an owner; if they changed your groups' role: qb login")
        );
    }
    Ok(view.limited.then_some(view))
}

/// The nodes that are proved to belong to the site, as far as a tunnel to `cluster` needs them.
///
/// # Errors
/// The site cannot be reached, the person's groups have no role in the cluster, or the door's proof is not valid.
pub(super) async fn proven_nodes(
    session: &Session<'_>,
    cluster: &Name,
) -> Result<BTreeSet<NodeId>, CliError> {
    let Some(view) = limited_view(session).await? else { return session.roster().await };
    let proven = admissions::nodes(session.site.config.id, &view, &granted(&view, cluster)?.admissions);
    let nodes = proven.map_err(|why| {
        CliError::refused(format!("The nodes of {cluster} cannot be verified: {}.", clean(&why)))
            .remedy("connect to another machine with --door, and tell an owner of the site")
    })?;
    among_verified(nodes, session.source().cached_nodes()).ok_or_else(|| {
        let site = &session.site.name;
        CliError::refused(format!(
            "The door says that you have no role at {site}, and names nodes of {cluster} that were not members when you had one."
        ))
        .remedy(format!("ask an owner; if you have lost your role: qb site forget {site}, then log in again"))
    })
}

/// Limits the nodes that a door names to the members that this computer has verified, if it ever could. Otherwise a door
/// could claim that an operator has no role, and present an order that a removed admin has backdated. None if no node is left.
fn among_verified(named: BTreeSet<NodeId>, verified: Option<BTreeSet<NodeId>>) -> Option<BTreeSet<NodeId>> {
    match verified {
        Some(members) if !named.is_empty() => Some(&named & &members).filter(|left| !left.is_empty()),
        _ => Some(named),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use qb_portal::view::GrantView;

    use super::*;

    #[test]
    fn a_namespace_is_the_default_only_if_it_is_the_only_one() {
        for (granted, default) in [
            (vec![Some("shop")], Some("shop")),
            (vec![Some("shop"), Some("shop")], Some("shop")),
            (vec![Some("shop"), Some("bank")], None),
            (vec![Some("shop"), None], None),
            (vec![None], None),
        ] {
            let grant = |namespace: &Option<&str>| GrantView {
                admin: "group-shop".into(),
                group: None,
                role: "edit".into(),
                namespace: namespace.map(Into::into),
                until: None,
            };
            let limited = ClusterAccessView {
                name: "prod".parse().unwrap(),
                rehearsal: false,
                endpoint: None,
                load_balancer: None,
                grants: granted.iter().map(grant).collect(),
                admissions: Vec::new(),
            };
            let target = Target { cluster: limited.name.clone(), limited: Some(limited) };
            assert_eq!(target.namespace(), default, "{granted:?}");
        }
    }

    #[test]
    fn a_door_adds_no_node_to_those_that_this_computer_has_verified() {
        let nodes = |seeds: &[u8]| BTreeSet::from_iter(seeds.iter().map(|seed| NodeId([*seed; 32])));
        assert_eq!(among_verified(nodes(&[1, 9]), None), Some(nodes(&[1, 9])));
        assert_eq!(among_verified(nodes(&[1, 9]), Some(nodes(&[1, 2]))), Some(nodes(&[1])));
        assert_eq!(among_verified(nodes(&[9]), Some(nodes(&[1, 2]))), None);
        assert_eq!(among_verified(nodes(&[]), Some(nodes(&[1, 2]))), Some(nodes(&[])));
    }

    #[test]
    fn a_cluster_is_the_default_only_if_it_is_the_only_one() {
        let names: [Name; 2] = ["prod", "test"].map(|name| name.parse().unwrap());
        assert_eq!(only(names[..1].iter()).unwrap(), names[0]);
        assert_eq!(only(names.iter()).unwrap_err().remedy.unwrap(), "name one of them: prod, test");
        assert!(only(names[..0].iter()).is_err());
    }
}
