//! The volumes of a cluster of `qb up`, by the add-on `local-path`. A cluster is of use without them, so the command goes
//! on if they cannot be had, and says so.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use qb_model::Name;
use qb_orders::request::SetAddon;
use qb_portal::view::{AddonView, ClusterView};

use super::UpArgs;
use crate::cmd::bundle::push;
use crate::cmd::bundle::storage::{ADDON, extract};
use crate::cmd::cluster::addon::{set, sign};
use crate::context::Ctx;
use crate::error::{CliError, Exit};
use crate::text::{clean, quoted};

/// The namespace of the add-on's pods.
pub(super) const NAMESPACE: &str = "local-path-storage";
/// The default of the add-on's option `path`.
const FOLDER: &str = "/opt/local-path-provisioner";
/// Where `qb backup volumes restore` puts volumes.
const RESTORED_FOLDER: &str = "/var/lib/qb-volumes";
/// For how long the add-on may get no closer to running, once the cluster's other pods do.
const TIMEOUT: Duration = Duration::from_secs(300);

/// Sets the add-on, unless the cluster has nodes or the add-on already. So a run that was interrupted goes on here, and
/// a cluster that is in use is left as it is.
///
/// # Errors
/// The add-on's bundle cannot be had, or the site refuses it.
pub(super) async fn order(ctx: &Ctx, inner: &Ctx, args: &UpArgs) -> Result<(), CliError> {
    let mut session = inner.session().await?;
    let cluster = session.api.cluster(&args.cluster).await?;
    if args.no_storage || !cluster.members.is_empty() || addon(&cluster).is_some() {
        return Ok(());
    }
    let id = match &args.bundle {
        Some(path) => Some(push::push_bytes(&session, from_file(path)?).await?.digest.to_string()),
        None => {
            ctx.out.hint(&format!("Downloading add-on {ADDON}."));
            None
        }
    };
    let wanted = SetAddon::new(&args.cluster, &ADDON.parse()?, None);
    let done = set::set(&mut session, &wanted, id.as_deref(), &args.mirror).await;
    if id.is_none() {
        super::machine::remove_folder(&ctx.paths.cache().join("bundles"))?;
    }
    done
}

/// The add-on's bundle in a bundle of Kubernetes.
fn from_file(path: &Path) -> Result<Vec<u8>, CliError> {
    let (file, mut found) = (path.display(), extract(path)?);
    let why = match found.pop() {
        Some(bundle) if found.is_empty() => return Ok(bundle),
        // With the add-on of one architecture, machines of the other could not join.
        Some(_) => format!("{file} has it for two architectures, in bundles that are not merged."),
        None => format!("{file} was built without --with-storage."),
    };
    Err(CliError::usage(why))
}

fn addon(cluster: &ClusterView) -> Option<&AddonView> {
    cluster.addons.iter().find(|addon| addon.name.as_str() == ADDON)
}

/// Waits until the add-on runs, if the cluster has it, and returns whether it does. `ordered` is the result of [`order`].
///
/// # Errors
/// The user interrupts. All else is printed as a warning.
pub(super) async fn finish(
    ctx: &Ctx,
    inner: &Ctx,
    args: &UpArgs,
    ordered: Result<(), CliError>,
) -> Result<bool, CliError> {
    let name = &args.cluster;
    let (error, remedy) = match ordered {
        Err(error) => (error, add_later(name, args.bundle.is_some())),
        Ok(()) => match runs(inner, name).await {
            Ok(runs) => return Ok(runs),
            Err(error) => (error, format!("See why: sudo qb cluster addon list {name}")),
        },
    };
    if error.exit == Exit::Interrupted {
        return Err(error);
    }
    let why = clean(&error.text);
    ctx.out.print_err(&format!(
        "Cluster {name} runs, but without add-on {ADDON} its claims get no volumes. {why}\n  {remedy}"
    ));
    Ok(false)
}

async fn runs(inner: &Ctx, name: &Name) -> Result<bool, CliError> {
    let mut session = inner.session().await?;
    if addon(&session.api.cluster(name).await?).is_none_or(|addon| addon.removed) {
        return Ok(false);
    }
    sign::wait(&mut session, (name, &ADDON.parse()?), 0, TIMEOUT, |addon| !addon.removed).await?;
    Ok(true)
}

fn add_later(cluster: &Name, is_offline: bool) -> String {
    let set = format!("sudo qb cluster addon set {cluster} {ADDON}");
    match is_offline {
        true => format!(
            "Add it: {set}\n  Without the internet, push its bundle first: see Add-ons in the manual."
        ),
        false => format!("Add it: {set}"),
    }
}

/// What `qb down` says of the volumes on this machine; none if there are none. It leaves them: pods wrote them, not qb.
pub(super) fn kept_volumes(clusters: &[ClusterView]) -> Option<String> {
    let chosen = clusters.iter().filter_map(addon).filter_map(|addon| set::values_of(addon).remove("path"));
    let folders: BTreeSet<String> = chosen.chain([FOLDER.to_owned()]).collect();
    describe_kept(&folders, RESTORED_FOLDER)
}

/// The sentence about those of the provisioner's folders, and of the folder of restored volumes, that are not empty.
fn describe_kept(folders: &BTreeSet<String>, restored: &str) -> Option<String> {
    let has_entries = |folder: &str| std::fs::read_dir(folder).is_ok_and(|mut all| all.next().is_some());
    let mut shown =
        Vec::from_iter(folders.iter().filter(|folder| has_entries(folder)).map(|folder| clean(folder)));
    // The folder may be one that holds other things, too.
    let mut volumes = Vec::from_iter(shown.iter().map(|folder| format!("{}/pvc-*", quoted(folder))));
    if has_entries(restored) {
        shown.push(restored.to_owned());
        volumes.push(restored.to_owned());
    }
    (!shown.is_empty()).then(|| {
        format!(
            "The files of volumes stay in {}, and a new cluster does not use them. To delete them: sudo rm -r {}",
            shown.join(" and "),
            volumes.join(" ")
        )
    })
}

#[cfg(test)]
mod tests {
    use qb_drivers::addon_sets::{CATALOGUE, Set, Values};

    use super::*;

    #[test]
    fn restored_volumes_are_named_among_what_stays() {
        let dir = tempfile::tempdir().unwrap();
        let restored = dir.path().to_str().unwrap();
        assert_eq!(describe_kept(&BTreeSet::new(), restored), None);
        std::fs::create_dir(dir.path().join("0123456789ab")).unwrap();
        assert!(describe_kept(&BTreeSet::new(), restored).unwrap().ends_with(&format!("rm -r {restored}")));
    }

    #[test]
    fn the_folder_and_the_namespace_are_those_of_the_catalogue() {
        let (_, text) = CATALOGUE.into_iter().find(|(name, _)| *name == ADDON).unwrap();
        assert_eq!(Set::parse(text).unwrap().complete(&Values::new()).unwrap()["path"], FOLDER);
        assert!(text.contains(&format!("\"Namespace/{NAMESPACE}\"")));
    }
}
