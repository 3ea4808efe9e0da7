//! The applications of a template, and its manifests with Secrets, which become applications: a report shows the inputs of
//! those, so a plan sees whether they have changed. Each is read and rendered once for all sites with the same fields.

use std::collections::BTreeMap;
use std::sync::Arc;

use qb_drivers::addon_sets::Values;
use qb_model::action::{Action, AddonSecrets, MAX_HOLDERS};
use qb_model::fleet::step::Step;
use qb_model::{Digest, Name, NodeId, PublicKey, Version};
use serde_json::json;

use super::site::{Members, Plan, Site, Software, Unsealed, Wanted};
use crate::cmd::apply::file::{AddonSpec, SiteFile};
use crate::cmd::cluster::addon::application::manifests::{self, Manifest};
use crate::cmd::cluster::addon::application::{Input, OLD_AGENTS, Prepared};
use crate::cmd::cluster::addon::own::OwnManifest;
use crate::error::CliError;
use crate::fleet::FleetSession;

/// Takes the applications out of a description.
///
/// # Errors
/// A name or a manifest is invalid.
pub(super) fn take(site: &mut SiteFile) -> Result<Vec<Wanted>, CliError> {
    let mut all = Vec::new();
    for (cluster, spec) in &mut site.clusters {
        for (addon, own) in std::mem::take(&mut spec.addons) {
            let has_secrets = !own.manifest.is_empty()
                && OwnManifest::read(&own.manifest, &format!("add-on {addon}"))
                    .map_err(|error| site.origins.locate(&["clusters", cluster], error))?
                    .has_secrets();
            if has_secrets || own.is_application() {
                all.push((cluster.parse()?, addon.parse()?, own));
            } else {
                spec.addons.insert(addon, own);
            }
        }
    }
    Ok(all)
}

/// What was read and rendered so far, by everything that it depends on.
#[derive(Default)]
pub(super) struct Renderer {
    inputs: BTreeMap<String, Arc<Input>>,
    /// Whether signed values have the same inputs. The hash is slow on purpose.
    is_signed: BTreeMap<String, bool>,
    prepared: BTreeMap<String, Arc<Prepared>>,
}

async fn load(
    fleet: &FleetSession<'_>,
    (cluster, addon, spec): &Wanted,
    now: Option<&Values>,
) -> Result<Input, CliError> {
    let (cluster, addon) = (cluster.as_str(), addon.as_str());
    if spec.manifest.is_empty() {
        let args = spec.command(cluster, addon)?.1;
        return Input::load(fleet.ctx, &args, &manifests::read(&args.files)?, now).await;
    }
    let file = Manifest { source: format!("add-on {addon}"), text: spec.manifest.clone() };
    // As for a manifest without Secrets, nodes pull its images.
    let plain = AddonSpec {
        files: vec![file.source.clone()],
        skip_images: vec!["*".to_owned()],
        ..AddonSpec::default()
    };
    Input::load(fleet.ctx, &plain.command(cluster, addon)?.1, &[file], now).await
}

/// Who gets the Secrets of a cluster: its control plane, else the members that this plan makes that, else whoever has the
/// site's box. The site's report can only take machines away.
fn recipients(site: &Site<'_>, cluster: &Name, steps: &[Step]) -> Result<Vec<NodeId>, String> {
    let mut keys = match &site.members {
        Members::Unverified(why) => return Err(format!("its machines cannot be verified. {why}")),
        Members::Verified(known) if known.control_plane(cluster).is_empty() => {
            let names = steps.iter().flat_map(|step| match step {
                Step::Attach { cluster: of, control_plane, .. } if of == cluster => control_plane.as_slice(),
                _ => &[],
            });
            let named =
                known.nodes.iter().filter(|node| names.clone().any(|name| name.as_str() == node.name));
            // Anybody with a join token can choose a name.
            let on_probation = |id: &NodeId| {
                site.report.iter().flat_map(|it| &it.nodes).any(|node| node.id == *id && node.probation)
            };
            named.map(|node| node.id).filter(|id| !on_probation(id)).take(MAX_HOLDERS).collect()
        }
        Members::Verified(known) => known.control_plane(cluster),
        // The site has not started, or it is planned again when it is verified.
        Members::Unread if site.report.is_some() => return Ok(Vec::new()),
        Members::Unread => Vec::new(),
    };
    if keys.is_empty() {
        keys.push(NodeId(site.keys.ok_or("the cluster has no control plane node")?.founder.0));
    }
    keys.sort_unstable();
    Ok(keys)
}

/// Whether the Secrets of an add-on are sealed to none of the control plane nodes, as those for a box are.
fn lacks_holder(site: &Site<'_>, (cluster, addon, _): &Wanted) -> bool {
    let Members::Verified(known) = &site.members else { return false };
    let lines = known.clusters.get(cluster).and_then(|it| it.addons.get(addon)).map(|it| it.lines.as_slice());
    let (secrets, nodes) =
        (lines.and_then(|lines| AddonSecrets::split(lines).1), known.control_plane(cluster));
    secrets.is_some_and(|it| !it.sealed.holders.iter().any(|holder| nodes.contains(&holder.node)))
}

impl Renderer {
    /// The application for a cluster that has the signed values `now`; none if they have the same inputs and it need not
    /// be set `again`.
    async fn prepare(
        &mut self,
        fleet: &FleetSession<'_>,
        wanted: &Wanted,
        (kubernetes, now): (&Version, Option<&Values>),
        again: bool,
    ) -> Result<Option<Arc<Prepared>>, CliError> {
        let kept = now.map(|now| Vec::from_iter(now.iter().filter(|(name, _)| *name != "inputs")));
        let key = json!([wanted, kept]).to_string();
        let input = match self.inputs.get(&key) {
            Some(input) => Arc::clone(input),
            None => Arc::new(Box::pin(load(fleet, wanted, now)).await?),
        };
        self.inputs.insert(key.clone(), Arc::clone(&input));
        let key = format!("{key} {kubernetes}");
        if let Some(now) = now.filter(|_| !again) {
            let key = format!("{key} {now:?}");
            let known = self.is_signed.get(&key).copied();
            let is_signed = known.map_or_else(|| input.is_signed(fleet.ctx, kubernetes, now), Ok)?;
            self.is_signed.insert(key, is_signed);
            if is_signed {
                return Ok(None);
            }
        }
        if !self.prepared.contains_key(&key) {
            let prepared = Box::pin(Prepared::new(fleet.ctx, input, kubernetes, now.is_some())).await?;
            self.prepared.insert(key.clone(), Arc::new(prepared));
        }
        Ok(self.prepared.get(&key).cloned())
    }

    /// Appends the steps for the applications of a site that differ from those that it has reported.
    ///
    /// # Errors
    /// A field is wrong, or an application cannot be read or rendered.
    pub(super) async fn add(
        &mut self,
        fleet: &FleetSession<'_>,
        (site, own_publisher): (&Site<'_>, Option<(Name, PublicKey)>),
        plan: &mut Plan,
    ) -> Result<(), CliError> {
        let has_failure =
            site.report.is_some_and(|it| it.alerts.iter().any(|alert| alert.rule == "addon-failed"));
        for wanted in std::mem::take(&mut plan.applications) {
            let (cluster, addon, spec) = &wanted;
            let subject = format!("cluster {cluster} add-on {addon}");
            plan.extra.retain(|extra| *extra != subject);
            // The plan has a conflict that explains a missing cluster.
            let Some(after) = plan.after.clusters.get(cluster) else { continue };
            let now = after.addons.get(addon).map(|now| &now.values);
            // The bootstrap key is erased after a week, and agents of 0.3 do not try it.
            plan.needs_members |= has_failure;
            let again = has_failure && lacks_holder(site, &wanted);
            let located = |error| site.wanted.origins.locate(&["clusters", cluster.as_str()], error);
            let prepared =
                self.prepare(fleet, &wanted, (&after.version, now), again).await.map_err(located)?;
            let Some(application) = prepared else { continue };
            plan.needs_members |= application.has_secrets();
            let keys = match application.has_secrets() {
                _ if application.generates() && plan.after.has_old_agents => Err(OLD_AGENTS.to_owned()),
                true => recipients(site, cluster, &plan.steps),
                false => Ok(Vec::new()),
            };
            let keys = match keys {
                Ok(keys) => keys,
                Err(why) => {
                    plan.conflicts.push(format!("{subject} cannot be set, because {why}"));
                    continue;
                }
            };
            if let Some((publisher, key)) =
                own_publisher.clone().filter(|(_, key)| !plan.publishers.contains(key))
            {
                let step = Step::Do(Action::PublisherAdd { publisher, key });
                plan.changes.push(format!("+ {}", step.sentence()));
                plan.steps.push(step);
                plan.publishers.push(key);
            }
            plan.changes.push(format!("{} {subject}", if now.is_some() { '~' } else { '+' }));
            let is_for_box = site.keys.is_some_and(|own| keys == [NodeId(own.founder.0)]);
            let warning =
                is_for_box.then(|| "whoever has the site's join.token can read these Secrets".to_owned());
            let lines = application.lines().into_iter().chain(spec.filled.clone()).chain(warning);
            plan.changes.extend(lines.map(|line| format!("    {line}")));
            let (step, publishers) = (plan.steps.len(), plan.publishers.clone());
            plan.steps.push(Step::Do(application.action(Digest([0; 32]), site.id, &[])?));
            plan.unsealed.push(Unsealed { step, application, keys, publishers });
        }
        Ok(())
    }
}

/// The name and the key with which this computer signs bundles for the fleet, unless the fleet has distrusted it.
pub(super) fn own_publisher(fleet: &FleetSession<'_>, software: &Software) -> Option<(Name, PublicKey)> {
    let name = fleet.ctx.external.publisher().or(fleet.config.publisher_key.clone())?;
    software.own_publishers.iter().find(|(_, own)| **own == name).map(|(key, _)| (name.clone(), *key))
}
