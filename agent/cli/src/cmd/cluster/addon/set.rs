//! Sets an add-on of the catalogue: finds its version and bundle, and checks its values.

use std::path::PathBuf;

use qb_drivers::addon_sets::{self, Values};
use qb_model::fields::{Changes, ObjectId};
use qb_model::proofs::verified::VerifiedSite;
use qb_model::settings::Settings;
use qb_model::{Name, Version};
use qb_orders::addon::Checked;
use qb_orders::request::SetAddon;
use qb_orders::{Site, Software};
use qb_portal::view::{AddonView, BundleView, ClusterView};

use super::application::args::ApplicationArgs;
use crate::args::mirror::MirrorArgs;
use crate::args::values;
use crate::cmd::bundle::addon::{Known, catalogue, unknown};
use crate::cmd::bundle::find::find_bundle;
use crate::cmd::bundle::signed::{self, Wanted};
use crate::cmd::cluster::options;
use crate::cmd::{checked, planning, setting};
use crate::context::session::Session;
use crate::error::CliError;

/// `qb cluster addon set`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster addon set clus100 metallb addresses=10.1.0.200-10.1.0.220 --plan=full
  qb cluster addon set clus100 shop --chart oci://registry.example/charts/shop -n shop --values shop.yaml
  qb cluster addon set clus100 policies -f policies.yaml

An add-on of the catalogue is downloaded with its images, signed with your publisher key and sent
to the site, unless the site has it. The command ends when its pods are ready.

A chart, a kustomize folder and manifests are rendered on this computer, and sent in the same way with
the images that they name. Give all values each time: the same command again changes nothing. One
manifest of at most 28 KiB is stored in the site's log instead, and nodes must be able to pull its
images. Secrets are sealed to the control plane.

A control plane node reapplies the objects every ten minutes; a Job runs once for each version.
All get the label qb.addon=NAME. An object that a new version lacks is deleted if the add-on created
it, unless it holds data or objects of others.")]
#[command(group = clap::ArgGroup::new("source"))]
pub struct AddonSetArgs {
    /// The cluster
    pub cluster: Name,
    /// An add-on of the catalogue; with --chart, --kustomize or --file, any name of lower-case letters, digits and -
    pub addon: Name,
    /// Its options as NAME=VALUE; NAME- resets one, and the others stay as they are
    #[arg(value_name = "OPTION")]
    pub values: Vec<String>,
    /// Manifests of your own in YAML or JSON: a file, a folder, or - for stdin; can be repeated
    #[arg(short = 'f', long = "file", value_name = "FILE", group = "source", conflicts_with_all = ["values", "version", "bundle", "any_kubernetes"])]
    pub files: Vec<PathBuf>,
    /// The version of the add-on or chart; default: the one that the cluster has, else the newest for its Kubernetes
    #[arg(long, value_name = "VERSION")]
    pub version: Option<String>,
    /// The id of its bundle in `qb bundle list`; default: the site's, or one that is downloaded
    #[arg(long, value_name = "DIGEST", allow_hyphen_values = true, conflicts_with = "version")]
    pub bundle: Option<String>,
    /// Install it even on a Kubernetes version that it does not officially support
    #[arg(long)]
    pub any_kubernetes: bool,
    /// Charts, kustomize folders and manifests.
    #[command(flatten)]
    pub application: ApplicationArgs,
    /// Where to download from.
    #[command(flatten)]
    pub mirror: MirrorArgs,
}

/// What an add-on has to go with.
pub(in crate::cmd) struct Target {
    pub cluster: Name,
    pub kubernetes: Version,
    pub settings: Settings,
    pub addons: Vec<AddonView>,
}

impl Target {
    /// # Errors
    /// It is no cluster of Kubernetes.
    pub(in crate::cmd) fn of(view: &ClusterView) -> Result<Self, CliError> {
        let settings = view.settings.clone().ok_or_else(|| {
            CliError::refused(format!(
                "{} uses driver {}, which does not run Kubernetes.",
                view.name, view.driver
            ))
            .remedy("create another cluster: qb cluster create NAME --driver kubeadm")
        })?;
        let addons = view.addons.iter().filter(|addon| !addon.removed).cloned().collect();
        Ok(Self {
            cluster: view.name.clone(),
            kubernetes: view.version.clone(),
            settings: qb_drivers::options::endpoints::with_added(settings, &options::current(view)),
            addons,
        })
    }

    pub(super) fn addon(&self, name: &Name) -> Option<&AddonView> {
        self.addons.iter().find(|addon| addon.name == *name)
    }
}

/// The values that an add-on was given.
pub(in crate::cmd) fn values_of(addon: &AddonView) -> Values {
    crate::text::assignments(&addon.values)
}

/// An add-on as it was last signed.
pub(super) fn signed_addon(site: &VerifiedSite, cluster: &Name, name: &Name) -> Option<AddonView> {
    checked::addons(site, cluster, &[]).into_iter().find(|addon| addon.name == *name)
}

impl AddonSetArgs {
    /// Whether they name an add-on of the catalogue.
    pub(in crate::cmd) fn is_of_catalogue(&self) -> bool {
        self.files.is_empty() && self.application.chart.is_none() && self.application.kustomize.is_none()
    }

    /// The request for an add-on of the catalogue, without its bundle.
    ///
    /// # Errors
    /// The version or an option is malformed.
    pub(in crate::cmd) fn request(&self) -> Result<SetAddon, CliError> {
        let invalid = |e| CliError::usage(format!("--version is not valid: {e}."));
        let version = self.version.as_deref().map(values::version).transpose().map_err(invalid)?;
        let options =
            planning::assignments(&self.values, &format!("qb cluster addon catalogue {}", self.addon))?;
        let plain = SetAddon::new(&self.cluster, &self.addon, version);
        Ok(SetAddon { options, any_kubernetes: self.any_kubernetes, ..plain })
    }
}

/// An add-on that fits its cluster, with what is needed to show and to get it.
pub(in crate::cmd) struct Prepared {
    pub(super) known: Known,
    pub(super) checked: Checked,
    /// The site's bundle, if it has one.
    pub(super) bundle: Option<BundleView>,
}

/// Checks all that can be checked before anything is downloaded or signed. `id` is the value of `--bundle`.
///
/// # Errors
/// There is no such add-on, or it does not go with the cluster.
pub(in crate::cmd) async fn prepare(
    session: &Session<'_>,
    site: &Site,
    (wanted, id): (&SetAddon, Option<&str>),
    mirror: &MirrorArgs,
) -> Result<Prepared, CliError> {
    let (name, own) = (&wanted.addon, addon_sets::bundle_name(&wanted.addon));
    let mut all = catalogue(mirror.catalogue.as_deref())?;
    let stored =
        signed::bundles(session, Wanted { name: Some(&own), id, version: wanted.version.as_ref() }).await?;
    let other = |other: &Name| {
        CliError::usage(format!("That is a bundle of {other}, not of add-on {name}."))
            .remedy("qb bundle list")
    };
    let named = id.map(|text| find_bundle(&stored, text, &own, other)).transpose()?;
    let wanted = SetAddon { bundle: named.map(|bundle| bundle.digest), ..wanted.clone() };
    let (bundles, mut catalogue) = (planning::accepted(&stored), planning::sets(&all));
    let (version, digest) =
        qb_orders::addon::release(&wanted, site, Software { catalogue: &catalogue, bundles: &bundles })?;
    let bundle = stored.into_iter().find(|bundle| Some(bundle.digest) == digest);
    // A bundle describes itself, also if it is newer than this program.
    let known = match (all.remove(name), &bundle) {
        (Some(known), _) if known.set.release(&version).is_some() => known,
        (_, Some(bundle)) => Known::of_bundle(session, name, bundle).await?.0,
        (known, None) => known.ok_or_else(|| unknown(&all, name))?,
    };
    catalogue.insert(name.clone(), known.set.clone());
    let wanted = SetAddon { version: Some(version), bundle: digest, ..wanted };
    let checked =
        qb_orders::addon::check(&wanted, site, Software { catalogue: &catalogue, bundles: &bundles })?;
    Ok(Prepared { known, checked, bundle })
}

/// Carries out a request. `id` is the value of `--bundle`.
pub(in crate::cmd) async fn set(
    session: &mut Session<'_>,
    wanted: &SetAddon,
    id: Option<&str>,
    mirror: &MirrorArgs,
) -> Result<(), CliError> {
    let object = ObjectId::Addon(wanted.cluster.clone(), wanted.addon.clone());
    loop {
        let before = session.verified().await?;
        let (site, view) = planning::site_with(session, &wanted.cluster).await?;
        let target = Target::of(&view)?;
        let prepared = prepare(session, &site, (wanted, id), mirror).await?;
        let changes = prepared.checked.request.options.clone();
        let Err(error) = prepared.sign(session, &target, mirror).await else { return Ok(()) };
        // An add-on is signed whole. If only other options were changed meanwhile, sign again on top of those.
        let after = setting::after_conflict(session, &before, &object, &error).await?;
        let new = signed_addon(&after, &wanted.cluster, &wanted.addon);
        if !target
            .addon(&wanted.addon)
            .zip(new)
            .is_some_and(|(old, new)| differs_elsewhere(old, &new, &changes))
        {
            return Err(error);
        }
    }
}

/// Whether an add-on has changed, but only in options that `changes` does not name.
fn differs_elsewhere(old: &AddonView, new: &AddonView, changes: &Changes) -> bool {
    let (before, after) = (values_of(old), values_of(new));
    (old.bundle, &old.kubernetes) == (new.bundle, &new.kubernetes)
        && before != after
        && changes.keys().all(|option| before.get(option) == after.get(option))
}
