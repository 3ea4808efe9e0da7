//! The helper's jobs for add-ons: images, plans of removals, and steps of applications.

use qb_drivers::addons::Addon;
use qb_drivers::bundle::directory_name;
use qb_model::ids::{Digest, Name};

use crate::host::Host;
use crate::host::cluster_dir::ADDONS;
use crate::host::files::rel_path;
use crate::host::jobs::order::ApplicationJob;
use crate::kubernetes::images;
use crate::kubernetes::records::check_is_admin;
use crate::service::progress::StepError;

/// Brings the runtime and the add-on's folder to this bundle, which is unpacked; with none, to nothing. The
/// `previous` one is kept if it is there. Images of others stay for pods that still run them, until the kubelet cleans up.
pub(crate) async fn update(
    host: &Host,
    addon: &Name,
    bundle: Option<&Digest>,
    previous: Option<&Digest>,
) -> Result<(), StepError> {
    let folder = rel_path(&format!("{ADDONS}/{addon}"))?;
    let own = bundle.map(|digest| rel_path(&format!("{folder}/{}", directory_name(digest)))).transpose()?;
    let of_this =
        images::addon_trees(host)?.into_iter().filter(|tree| tree.parts().nth(1) == Some(addon.as_str()));
    let previous = previous.map(directory_name);
    let others = of_this.filter(|tree| Some(tree) != own.as_ref());
    let (kept, old): (Vec<_>, Vec<_>) = others.partition(|tree| tree.parts().last() == previous.as_deref());
    let at = rel_path(&format!("{folder}/{}", images::signed::PREVIOUS))?;
    let noted = match kept.first() {
        Some(tree) => host.dir.write(&at, tree.as_str().as_bytes(), 0o600),
        None => host.dir.remove(&at),
    };
    noted.map_err(|e| StepError::disk(&at, &e))?;
    for tree in kept.iter().chain(&own) {
        images::import(host, &images::RequiredImages::of_addon(tree)).await?;
    }
    images::release(host, &old).await?;
    for tree in &old {
        let head = rel_path(&format!("{tree}.head"))?;
        host.dir
            .remove_tree(tree)
            .and_then(|()| host.dir.remove(&head))
            .map_err(|e| StepError::disk(tree, &e))?;
    }
    match own {
        Some(_) => images::signed::restore(host).await,
        None => host.dir.remove_tree(&folder).map_err(|e| StepError::disk(&folder, &e)),
    }
}

/// The lines of the plan of removing an add-on. Changes nothing.
pub(crate) async fn plan_removal(host: &Host, addon: &Addon) -> Result<Vec<String>, StepError> {
    check_is_admin(host)?;
    super::objects::plan_removal(host, addon).await
}

/// Takes the next steps of an application.
pub(crate) async fn update_application(host: &Host, job: &ApplicationJob) -> Result<(), StepError> {
    check_is_admin(host)?;
    super::application::steps::update(host, job).await
}
