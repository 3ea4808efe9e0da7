//! What add-ons of the catalogue leave among things of others: routes and CNI plugins. Their own paths, links and chains have
//! unique names, and are removed with those of the cluster.

use std::fs;
use std::path::Path;

use qb_drivers::addon_sets::hosts::{self, Declaration};

use super::record::collect::route_name;
use super::record::{Kind, Record};
use crate::network::kernel::{Kernel, Route};
use crate::service::progress::StepError;

/// The add-ons that have run on this host, whether or not the cluster still has them.
pub(crate) fn present(root: &Path) -> impl Iterator<Item = &'static Declaration> {
    hosts::ALL.iter().filter(|addon| addon.paths.iter().any(|path| root.join(path).exists()))
}

/// The paths of their CNI plugins, below the root.
pub(crate) fn plugins(root: &Path) -> impl Iterator<Item = String> {
    present(root).flat_map(|addon| addon.plugins).map(|name| format!("opt/cni/bin/{name}"))
}

/// Deletes those of their CNI plugins that are not in the record.
pub(super) fn remove_plugins(root: &Path, before: &Record) -> Result<(), StepError> {
    let new = super::trees::plugins(root, before)?;
    let mut own = plugins(root).filter(|path| new.contains(&root.join(path)));
    own.try_for_each(|path| super::ignore_missing(fs::remove_file(root.join(&path)), &path))
}

/// Deletes those of their routes that are not in the record. An add-on whose chains are recorded ran before the cluster came, and
/// keeps all its routes.
pub(super) async fn remove_routes(root: &Path, before: &Record) -> Result<(), StepError> {
    let ran_before = |prefix: &str| before.of(Kind::Chain).any(|(name, _)| name.contains(prefix));
    let own = present(root).filter(|addon| !addon.chain_prefix.is_some_and(ran_before));
    let protocols = Vec::from_iter(own.filter_map(|addon| addon.route_protocol));
    let kernel = Kernel::connect()?;
    let links = kernel.links().await?;
    let is_left = |route: &Route| {
        protocols.contains(&route.protocol) && !before.has_recorded(Kind::Route, route_name(route, &links))
    };
    Ok(kernel.drop_routes(is_left).await?)
}
