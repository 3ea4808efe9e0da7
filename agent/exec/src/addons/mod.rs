//! Add-ons of the catalogue. Every node unpacks an add-on's bundle and imports its images; then one control plane node
//! renders its objects and applies them. Both verify the signed intent and the bundle's publisher.
//!
//! ```text
//!   clusters/CLUSTER/addons/NAME/sha256-…/   the bundle
//!                               imported    the bundle whose images the runtime has
//!                               previous    the bundle to which an application can go back
//!                               applied     how far this node has brought which intent
//!                               held-up     exists while this node reports a missing bundle or missing images
//! ```
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | verifies a request; imports |
//! | `apply.rs` | waits for images, checks addresses, applies, waits for pods |
//! | `application/` | hands an application, with the version to go back to, to the helper, and takes its steps there |
//! | `removal.rs` | asks the helper what a removal would delete |
//! | `objects/` | in the helper: applies and deletes the objects of any add-on, also of a plain manifest |
//! | `on_host.rs` | in the helper: its entry points; imports and releases images |
//! | `plugins.rs` | in the helper: installs qb's CNI plugins beside those of add-ons |

pub(crate) mod application;
mod apply;
pub(crate) mod objects;
pub(crate) mod on_host;
pub(crate) mod plugins;
mod removal;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use qb_drivers::RelPath;
use qb_drivers::addon_sets::{self, Choice, DEFINITION, Set, TEXT_BYTES, rollout};
use qb_drivers::bundle::{HEAD_BYTES, Manifest, VerifiedHead, directory_name};
use qb_drivers::kube::Node;
use qb_model::action::Action;
use qb_model::ids::{Digest, Name, PublicKey};
use qb_model::settings::Settings;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio_util::sync::CancellationToken;

use crate::host::cluster_dir::{ADDONS, cluster_dir};
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::host::jobs::order::{ApplicationVersion, HostJob, Lane, Work};
use crate::host::jobs::runner::Task;
use crate::kubernetes::client::{ApiError, Resource};
use crate::kubernetes::watch::kubelet::{connect_as_kubelet, node_name};
use crate::network::on_host::pods_of_slot;
use crate::security::access::{AccessError, CitedIntent, TrustGrounds};
use crate::service::exec::Exec;
use crate::service::progress::StepError;
use crate::software::bundle::{Bundle, unpack};

const IMPORTED: &str = "imported";
/// Time limit of importing the images of one add-on.
const IMPORT_LIMIT: Duration = Duration::from_secs(1_800);
/// What helps against a bundle that is wrong.
const REBUILD: &str =
    "build the add-on's bundle again, push it, and name it with --bundle: qb bundle build --help";

/// A request about one add-on. Its intents are verified.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddonRequest {
    /// Proof of who the administrators and publishers are.
    pub grounds: TrustGrounds,
    /// The intent that created the cluster or upgraded it last, which has its settings.
    pub installed: CitedIntent,
    /// The intent that set the add-on or removed it.
    pub intent: CitedIntent,
    /// Whether this machine is about to join, so that an import has no Node to annotate.
    #[serde(default)]
    pub before_join: bool,
    /// The last intent whose application was ready. Only the cluster's own record allows going back to it.
    #[serde(default)]
    pub previous: Option<CitedIntent>,
    /// Whether an import is that of `previous`. It must follow that of `intent`.
    #[serde(default)]
    pub imports_previous: bool,
}

/// What verified intents want of one add-on. Only [`Exec::verify_addon`] makes it.
pub(crate) struct VerifiedAddon {
    cluster: Name,
    name: Name,
    settings: Settings,
    intent: Digest,
    before_join: bool,
    /// None if it is removed, or a manifest now.
    pub(crate) choice: Option<Choice>,
    application: Option<ApplicationVersion>,
    previous: Option<(Choice, ApplicationVersion)>,
    imports_previous: bool,
    pub(crate) publishers: Vec<PublicKey>,
}

impl VerifiedAddon {
    /// The choice whose bundle an import is about.
    pub(crate) fn imported(&self) -> Option<&Choice> {
        if self.imports_previous {
            self.previous.as_ref().map(|(choice, _)| choice)
        } else {
            self.choice.as_ref()
        }
    }

    /// A file of this add-on in the cluster's directory.
    fn path(&self, file: &str) -> Result<RelPath, StepError> {
        rel_path(&format!("{ADDONS}/{}/{file}", self.name))
    }

    fn read(&self, dir: &Dir, file: &str) -> Result<Option<String>, StepError> {
        let at = self.path(file)?;
        let bytes = dir.read(&at, TEXT_BYTES).map_err(|e| StepError::disk(&at, &e))?;
        Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }

    fn write(&self, dir: &Dir, file: &str, text: &str) -> Result<(), StepError> {
        let at = self.path(file)?;
        dir.write(&at, text.as_bytes(), 0o600).map_err(|e| StepError::disk(&at, &e))
    }

    /// Whether a bundle is unpacked. Its publisher must still be accepted.
    fn is_unpacked(&self, dir: &Dir, choice: &Choice) -> Result<bool, StepError> {
        if !dir.has_dir(&self.path(&directory_name(&choice.bundle))?) {
            return Ok(false);
        }
        let at = self.path(&unpack::head_name(&choice.bundle))?;
        let head = dir.read(&at, HEAD_BYTES as u64).map_err(|e| StepError::disk(&at, &e))?;
        let head = VerifiedHead::verify(&head.unwrap_or_default(), &self.publishers);
        let head = head.and_then(|head| head.is(&choice.bundle).map(|()| head));
        self.check(choice, head.map_err(|e| StepError::new(e.to_string(), REBUILD))?.manifest())?;
        Ok(true)
    }

    /// The set in the unpacked bundle; none if that is not unpacked, or has none.
    fn set(&self, dir: &Dir, choice: &Choice) -> Result<Option<Set>, StepError> {
        let file = format!("{}/{DEFINITION}", directory_name(&choice.bundle));
        let text = if self.is_unpacked(dir, choice)? { self.read(dir, &file)? } else { None };
        let Some(text) = text else { return Ok(None) };
        Set::parse(&text)
            .map(Some)
            .map_err(|why| StepError::new(format!("{DEFINITION} of its bundle: {why}"), REBUILD))
    }

    /// Checks that a bundle is this add-on in the signed version, for this machine.
    fn check(&self, choice: &Choice, manifest: &Manifest) -> Result<(), StepError> {
        let arch = std::env::consts::ARCH;
        let text = if manifest.name.as_str() != addon_sets::bundle_name(&self.name)
            || manifest.version != choice.version
        {
            format!(
                "its bundle is {} {}, not {} {}",
                manifest.name, manifest.version, self.name, choice.version
            )
        } else if !manifest.runs_on(arch) {
            format!("its bundle has nothing for {arch}")
        } else {
            return Ok(());
        };
        Err(StepError::new(text, REBUILD))
    }
}

impl Exec {
    /// Verifies that administrators signed the intents.
    pub(crate) fn verify_addon(&self, request: &AddonRequest) -> Result<VerifiedAddon, AccessError> {
        let trust = self.admins(&request.grounds)?;
        let addon = request.intent.verify(self, &trust, "set an add-on", |action| match action.into_base() {
            Action::ClusterAddonSet { cluster, addon, manifest } => Some((cluster, addon, manifest)),
            Action::ClusterAddonRemove { cluster, addon } => Some((cluster, addon, Vec::new())),
            _ => None,
        });
        let (cluster, name, lines) = addon.map_err(AccessError::Intent)?;
        let (choice, purpose) =
            (Choice::read(&lines).map_err(AccessError::Intent)?, format!("install {cluster}"));
        let settings = request.installed.verify(self, &trust, &purpose, |action| match action.into_base() {
            Action::ClusterCreate { cluster: of, settings, .. }
            | Action::ClusterUpgrade { cluster: of, settings, .. } => (of == cluster).then_some(settings),
            _ => None,
        });
        let settings = settings.map_err(AccessError::Intent)?;
        let settings = Settings::of(settings.as_ref()).map_err(|e| AccessError::Intent(e.to_string()))?;
        let options = crate::config::options::signed_options(&self.0, &cluster)
            .map_err(|e| AccessError::Intent(e.text))?;
        let settings =
            qb_drivers::options::endpoints::with_added(settings, &options.unzip().0.unwrap_or_default());
        let (intent, publishers) =
            (request.intent.cites.digest, trust.publishers().keys().copied().collect());
        let application = application::version_of(intent, &lines).map(|(_, version)| version);
        // It is outdated, so only its signatures are verified. One that no longer counts is nothing to go back to.
        let previous = request.previous.as_ref().filter(|_| application.is_some()).and_then(|cited| {
            match cited.open(self, &trust).ok()?.1 {
                Action::ClusterAddonSet { cluster: of, addon, manifest }
                    if of == cluster && addon == name =>
                {
                    application::version_of(cited.cites.digest, &manifest)
                }
                _ => None,
            }
        });
        Ok(VerifiedAddon {
            application,
            previous,
            imports_previous: request.imports_previous,
            cluster,
            name,
            settings,
            intent,
            before_join: request.before_join,
            choice,
            publishers,
        })
    }

    fn addon_dir(&self, addon: &VerifiedAddon) -> Result<Dir, StepError> {
        self.0.check_not_held()?;
        self.0.check_has_cluster(&addon.cluster)?;
        let at = cluster_dir(&addon.cluster).map_err(StepError::damaged)?;
        self.0.root.sub(&at).map_err(|e| StepError::disk(&at, &e))
    }

    /// Whether the add-on's bundle is unpacked on this machine.
    pub(crate) fn has_addon(&self, addon: &VerifiedAddon) -> bool {
        let both = addon.imported().zip(self.addon_dir(addon).ok());
        both.is_some_and(|(choice, dir)| addon.is_unpacked(&dir, choice) == Ok(true))
    }

    /// Gives this node the add-on's images and says so in its Node, or takes both back. `bundle` is needed unless
    /// [`Self::has_addon`]. Writes nothing if all is done.
    pub(crate) async fn import_addon(
        &self,
        addon: &VerifiedAddon,
        bundle: Option<Bundle>,
        stop: &CancellationToken,
    ) -> Result<(), StepError> {
        let dir = Arc::new(self.addon_dir(addon)?);
        let (folder, wanted) = (
            rel_path(&format!("{ADDONS}/{}", addon.name))?,
            addon.choice.as_ref().map(|choice| choice.bundle),
        );
        let mark = wanted.map(|digest| digest.to_string());
        let previous =
            addon.previous.as_ref().map(|(choice, _)| choice.bundle).filter(|its| Some(*its) != wanted);
        let imported = mark.as_ref().map(|mark| previous.map_or(mark.clone(), |its| format!("{mark} {its}")));
        if wanted.is_none() {
            if !dir.has_dir(&folder) {
                return Ok(());
            }
            // First, since nothing is left to remember it afterwards.
            annotate(addon, None, None).await?;
        }
        if wanted.is_none() || bundle.is_some() || addon.read(&dir, IMPORTED)? != imported {
            // Orders import images, too, and the last one removes the cluster's directory.
            let _running = self.0.running.lock().await;
            self.0.check_has_cluster(&addon.cluster)?;
            if let Some((choice, bundle)) = addon.imported().zip(bundle) {
                addon.check(choice, bundle.head().manifest())?;
                self.0.unpacker.unpack((&dir, &folder), &bundle, |_| ()).await?;
            }
            let job = HostJob::new(
                addon.cluster.clone(),
                Work::AddonImages { addon: addon.name.clone(), bundle: wanted, previous },
            );
            let task =
                Task { lane: Lane::Order, title: "import the images of an add-on", limit: IMPORT_LIMIT, job };
            self.0.runner.run(self.0.helpers()?, task, stop, |_| ()).await?;
            imported.iter().try_for_each(|text| addon.write(&dir, IMPORTED, text))?;
        }
        let Some(choice) = addon.choice.as_ref().filter(|_| !addon.before_join && !addon.imports_previous)
        else {
            return Ok(());
        };
        let lacks = || StepError::new(format!("its bundle has no {DEFINITION}"), REBUILD);
        let is_network =
            addon.application.is_none() && addon.set(&dir, choice)?.ok_or_else(lacks)?.pod_network;
        let pods = pods_of_slot(&dir)?.filter(|_| is_network).map(|pods| pods.to_string());
        // As an error, an obstacle is reported and soon checked again.
        annotate(addon, mark, pods).await?.map_or(Ok(()), Err)
    }
}

/// Writes into this machine's Node of which bundle it has the images. A pod network also gets the node's network for pods
/// there: no controller gives it one, since those go by slot. Also writes and returns what keeps the add-on's pods from
/// starting here.
async fn annotate(
    addon: &VerifiedAddon,
    mark: Option<String>,
    pods: Option<String>,
) -> Result<Option<StepError>, ApiError> {
    let (mut api, own) = (connect_as_kubelet().await?, Resource::Nodes.named(&node_name().await?));
    let (node, key) = (api.find::<Node>(&own).await?.unwrap_or_default(), rollout::annotation(&addon.name));
    let obstacle = crate::machine::facts::addons::obstacle(Path::new("/"), addon.name.as_str())
        .filter(|_| mark.is_some() && !rollout::is_reserved(&node))
        .map(|(problem, remedy)| StepError::new(problem, remedy));
    let obstacle_key = rollout::obstacle_annotation(&addon.name);
    let text = obstacle.as_ref().map(|error| format!("{}: {}", error.text, error.remedy));
    let mut patch = json!({"metadata": {"annotations": {&key: mark, &obstacle_key: text}}});
    let has = &node.metadata.annotations;
    let is_current = has.get(&key) == mark.as_ref() && has.get(&obstacle_key) == text.as_ref();
    // Kubernetes lets nobody change it once it is set.
    if let Some(pods) = pods.filter(|_| node.spec.pod_cidr.is_none()) {
        patch["spec"] = json!({"podCIDR": pods, "podCIDRs": [pods]});
    } else if is_current {
        return Ok(obstacle);
    }
    api.patch(&own, &patch).await?;
    Ok(obstacle)
}
