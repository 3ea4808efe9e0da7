//! Keeps the Secrets of manifests out of a plan, and seals them when their step runs. By then a new cluster has the
//! control plane that they are sealed to.

use std::collections::BTreeMap;

use qb_model::Name;
use qb_model::action::Action;
use qb_orders::Request;

use super::file::SiteFile;
use super::step::Step;
use crate::cmd::cluster::addon::own::OwnManifest;
use crate::cmd::work::Work;
use crate::context::session::Session;
use crate::error::CliError;

/// The manifests with Secrets, by cluster and add-on.
#[derive(Default)]
pub(super) struct Unsealed(BTreeMap<(Name, Name), OwnManifest>);

impl Unsealed {
    /// Replaces each manifest that has Secrets with [`OwnManifest::planned`].
    pub(super) async fn take(session: &Session<'_>, wanted: &mut SiteFile) -> Result<Self, CliError> {
        let mut all = Self::default();
        for (cluster, spec) in &mut wanted.clusters {
            for (addon, spec) in spec.addons.iter_mut().filter(|(_, spec)| !spec.manifest.is_empty()) {
                let own = OwnManifest::read(&spec.manifest, &format!("add-on {addon}"))?;
                if own.has_secrets() {
                    let (cluster, addon): (Name, Name) = (cluster.parse()?, addon.parse()?);
                    spec.manifest = own.planned(session, (&cluster, &addon)).await?.join("\n") + "\n";
                    all.0.insert((cluster, addon), own);
                }
            }
        }
        Ok(all)
    }

    /// Gives the steps their Secrets, and moves them behind the last step that attaches nodes to their cluster.
    pub(super) fn put_back(mut self, steps: &mut [Step]) {
        for at in (0..steps.len()).rev() {
            let Some(Request::Do(Action::ClusterAddonSet { cluster, addon, .. })) = steps[at].work.request()
            else {
                continue;
            };
            let Some(((cluster, addon), own)) = self.0.remove_entry(&(cluster.clone(), addon.clone())) else {
                continue;
            };
            let attaches = |step: &Step| matches!(step.work.request(), Some(Request::Attach(it)) if it.cluster == cluster);
            let last = steps.iter().rposition(attaches).unwrap_or(at).max(at);
            steps[at].work = Work::Manifest(cluster, addon, Box::new(own));
            steps[at..=last].rotate_left(1);
        }
    }
}
