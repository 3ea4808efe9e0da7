//! Signs a prepared add-on of the catalogue, and waits for its pods.

use std::time::Duration;

use qb_drivers::addon_sets::identity;
use qb_model::fields::ObjectId;
use qb_model::{Digest, Name};
use qb_orders::addon::Checked;
use qb_portal::view::{AddonState, AddonView};

use super::set::{Prepared, Target, signed_addon, values_of};
use crate::args::PlanMode;
use crate::args::mirror::MirrorArgs;
use crate::change::Change;
use crate::cmd::bundle::addon::Known;
use crate::cmd::setting;
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::poll::until_done;
use crate::text::{clean, plural, quoted};

/// How long the command waits: the site itself gives up after ten minutes without the pods.
const TIME_LIMIT: Duration = Duration::from_secs(15 * 60);

impl Prepared {
    fn change(&self, bundle: Digest) -> Result<Change, CliError> {
        let checked = Checked { bundle: Some(bundle), ..self.checked.clone() };
        let words =
            checked.values.iter().map(|(name, value)| format!(" {}", quoted(&format!("{name}={value}"))));
        let (cluster, name, words) = (&checked.request.cluster, &self.known.name, String::from_iter(words));
        let any = if checked.kubernetes.is_none() { " --any-kubernetes" } else { "" };
        Ok(Change::of(
            checked.order()?,
            format!("qb cluster addon set {cluster} {name}{words} --bundle {bundle}{any}"),
        ))
    }

    /// Has the site hold the bundle. Returns its digest.
    ///
    /// # Errors
    /// It cannot be built or sent.
    pub(in crate::cmd) async fn send(
        &mut self,
        session: &mut Session<'_>,
        from: &MirrorArgs,
    ) -> Result<Digest, CliError> {
        let bundle = match self.bundle.take() {
            Some(bundle) => bundle,
            None => self.known.push(session, self.known.release(&self.checked.version)?, from).await?,
        };
        Ok(self.bundle.insert(bundle).digest)
    }

    /// Prints the objects that would be applied: their names, or all of them with `--plan=full`.
    async fn show(&self, session: &Session<'_>, target: &Target, from: &MirrorArgs) -> Result<(), CliError> {
        let (out, name, version) = (&session.ctx.out, &self.known.name, &self.checked.version);
        let (known, manifests) = match &self.bundle {
            Some(bundle) => Known::of_bundle(session, name, bundle).await?,
            None => (
                self.known.clone(),
                self.known.manifests(session.ctx, self.known.release(version)?, from).await?,
            ),
        };
        let release = known.release(version)?;
        let rendered = known.set.render(release, &manifests, &self.checked.values, &target.settings);
        let rendered = rendered
            .map_err(|why| CliError::failed(format!("Cannot render {name} {version}: {}.", clean(&why))))?;
        let objects: Vec<_> = rendered.all().collect();
        if out.documents() {
            let (values, images) = (&self.checked.values, &release.images);
            return out.document(&serde_json::json!({"v": 1, "addon": name, "version": version, "values": values, "images": images, "objects": objects}));
        }
        out.hint(&format!(
            "{name} {version} has {} and {}:",
            plural(objects.len(), "object"),
            plural(release.images.len(), "image")
        ));
        objects.iter().try_for_each(|object| match session.ctx.globals.plan {
            Some(PlanMode::Full) => out.print(&format!("---\n{}", crate::out::yaml(object)?)),
            _ => out.print(&format!("  {}", clean(&identity(object)))),
        })
    }

    /// Signs it and waits for its pods, or shows its plan.
    ///
    /// # Errors
    /// The bundle cannot be had, the site refuses, or cannot apply it.
    pub(in crate::cmd) async fn sign(
        mut self,
        session: &mut Session<'_>,
        target: &Target,
        from: &MirrorArgs,
    ) -> Result<(), CliError> {
        let (ctx, cluster, name) = (session.ctx, &target.cluster, self.known.name.clone());
        let now = target.addon(&name);
        self.known.set.hosts.iter().filter(|_| now.is_none()).for_each(|hosts| ctx.out.hint(&clean(hosts)));
        if ctx.globals.plan.is_some() {
            self.show(session, target, from).await?;
            match &self.bundle {
                Some(_) if ctx.out.documents() => {}
                Some(bundle) => drop(session.change(&self.change(bundle.digest)?).await?),
                None => ctx.out.hint("Nothing was changed. Without --plan, its images are downloaded and sent to the site first."),
            }
            return Ok(());
        }
        let bundle = self.send(session, from).await?;
        // Accepting a publisher has moved the anchor past what this command has read.
        let (site, object) = (session.verified().await?, ObjectId::Addon(cluster.clone(), name.clone()));
        if signed_addon(&site, cluster, &name).map(|addon| addon.intent) != now.map(|addon| addon.intent) {
            return Err(setting::conflict(&object));
        }
        let mut accepted_at = site.head.index;
        let is_so = |now: &AddonView| {
            now.bundle == Some(bundle)
                && setting::includes(&values_of(now), &self.checked.request.options)
                && now.kubernetes.is_some() == self.checked.kubernetes.is_some()
        };
        // A failed one is signed again, so that the site tries at once.
        if now.is_some_and(|now| is_so(now) && now.state != AddonState::Failed)
            && setting::is_settled(&site, &object)
        {
            ctx.out
                .hint(&format!("{name} {} of {cluster} already has these settings.", self.checked.version));
        } else if let Some(view) = session.change(&self.change(bundle)?).await? {
            session.finish(
                &view,
                &format!("add-on {name} {} of {cluster} is set", self.checked.version),
                None,
            )?;
            accepted_at = view.index.unwrap_or(u64::MAX);
        }
        wait(session, (cluster, &name), accepted_at, TIME_LIMIT, is_so).await
    }
}

/// Waits until the add-on that `is_so` recognizes runs. The site has accepted it at the index `accepted_at`.
///
/// # Errors
/// It fails or is replaced, or nothing happens for `limit`.
pub(in crate::cmd) async fn wait(
    session: &mut Session<'_>,
    (cluster, name): (&Name, &Name),
    accepted_at: u64,
    limit: Duration,
    is_so: impl Fn(&AddonView) -> bool,
) -> Result<(), CliError> {
    let object = ObjectId::Addon(cluster.clone(), name.clone());
    let list = format!("qb cluster addon list {cluster}");
    let observe = async |session: &Session<'_>| {
        let view = session.api.cluster(cluster).await?;
        match view.addons.iter().find(|addon| addon.name == *name && is_so(addon)) {
            _ if view.members.is_empty() => {
                Ok((vec![format!("{name} is applied once {cluster} has nodes.")], true))
            }
            Some(addon) if addon.state == AddonState::Failed => {
                Err(CliError::failed(format!("{name} is not applied: {}.", clean(&addon.text)))
                    .remedy(clean(&addon.remedy)))
            }
            Some(addon) if addon.state == AddonState::Applied => Ok((vec![format!("{name} runs.")], true)),
            Some(addon) => Ok((
                Vec::from_iter((!addon.text.is_empty()).then(|| format!("{name}: {}", addon.text))),
                false,
            )),
            None => {
                // The door lags behind, or somebody has changed the add-on again.
                let site = session.refresh_verified().await?;
                if site.head.index >= accepted_at
                    && !signed_addon(&site, cluster, name).as_ref().is_some_and(&is_so)
                {
                    return Err(setting::replaced(&site, &object).remedy(&list));
                }
                Ok((Vec::new(), false))
            }
        }
    };
    until_done(session, limit, &list, observe).await
}
