//! Sets an application at one site.

use std::time::Duration;

use qb_drivers::addon_sets::Choice;
use qb_drivers::addon_sets::application::DEFAULT_TIMEOUT_S;
use qb_model::Version;
use qb_model::action::{Action, AddonSecrets};
use qb_model::fields::ObjectId;
use qb_portal::view::{AddonState, AddonView};

use super::input::{Input, Source};
use super::live::Api;
use super::manifests;
use super::plan::{self, Earlier};
use super::render::{Place, Rendered};
use crate::change::Change;
use crate::cmd::bundle::application as bundle;
use crate::cmd::cluster::addon::set::{Target, signed_addon, values_of};
use crate::cmd::cluster::addon::sign;
use crate::cmd::{checked, cluster_secret, setting};
use crate::context::session::Session;
use crate::error::CliError;

/// How long the command waits for nodes to get the images, besides the time for a version and for going back.
const IMAGES_TIME: Duration = Duration::from_secs(15 * 60);

impl Input {
    fn object(&self) -> ObjectId {
        ObjectId::Addon(self.cluster.clone(), self.addon.clone())
    }

    /// The lines that are signed now; empty if the cluster lacks the add-on.
    async fn signed_lines(&self, session: &Session<'_>) -> Result<Vec<String>, CliError> {
        let site = session.verified().await?;
        Ok(site.addons(&self.cluster).get(&self.addon).map(|(lines, _)| lines.to_vec()).unwrap_or_default())
    }

    /// Renders it with what the cluster has, unless that has no nodes yet or `--offline` is given.
    async fn render_for(
        &self,
        session: &mut Session<'_>,
        kubernetes: &Version,
    ) -> Result<Rendered, CliError> {
        let (ctx, site) = (session.ctx, session.verified_exact().await?);
        let has_nodes = !site.members(&self.cluster).is_empty();
        let is_upgrade = has_nodes && signed_addon(&site, &self.cluster, &self.addon).is_some();
        if !has_nodes || self.args.offline || !matches!(self.source, Source::Chart(_)) {
            return self.render(ctx, Place { kubernetes, is_upgrade, api: None, is_fleet: false }).await;
        }
        let (api, mut proxy) = Api::open(session, &self.cluster).await?;
        let render = async {
            // After a first version that failed, the cluster runs the hooks of an installation again.
            let is_upgrade = is_upgrade && api.was_ready(&self.addon).await?.unwrap_or(true);
            self.render(ctx, Place { kubernetes, is_upgrade, api: Some(&api), is_fleet: false }).await
        };
        tokio::select! {
            rendered = render => rendered,
            () = proxy.serve(session) => Err(CliError::unreachable("The tunnel to the cluster was closed.")),
        }
    }

    /// What the signed lines hold, for the plan.
    async fn earlier(&self, session: &Session<'_>, lines: &[String]) -> Earlier {
        let (own, secrets) = AddonSecrets::split(lines);
        let objects = match Choice::read(lines).ok().flatten() {
            Some(choice) if choice.application.is_some() => bundle::objects(session, &choice.bundle).await,
            Some(_) => Err(CliError::failed("It comes from the catalogue, and the application replaces it.")),
            None if own.is_empty() => Ok(Vec::new()),
            None => manifests::parse(&own.join("\n"), "Its manifest", true),
        };
        let objects = objects.unwrap_or_else(|error| {
            let (out, name) = (&session.ctx.out, &self.addon);
            out.print_err(&format!(
                "The present version of {name} is not compared, so all objects show as new. {error}"
            ));
            Vec::new()
        });
        Earlier { objects, secrets: secrets.map(|secrets| secrets.names).unwrap_or_default() }
    }

    /// Whether the cluster has it from the same inputs, by an order that no compromised key signed.
    async fn is_current(&self, session: &Session<'_>, kubernetes: &Version) -> Result<bool, CliError> {
        let site = session.verified().await?;
        let Some(now) = signed_addon(&site, &self.cluster, &self.addon) else { return Ok(false) };
        Ok(setting::is_settled(&site, &self.object())
            && self.is_signed(session.ctx, kubernetes, &values_of(&now))?
            && !self.needs_sealing(session).await?)
    }

    /// Whether it has failed while its Secrets are sealed only to nodes that have left. Signed again unchanged, it would fail again.
    async fn needs_sealing(&self, session: &Session<'_>) -> Result<bool, CliError> {
        let signed = cluster_secret::signed_secrets(session, (&self.cluster, &self.addon)).await?;
        let Some(signed) = signed else { return Ok(false) };
        if cluster_secret::has_holder(session, &self.cluster, &signed.sealed).await? {
            return Ok(false);
        }
        let target = Target::of(&checked::cluster(session, &self.cluster).await?)?;
        Ok(target.addon(&self.addon).is_some_and(|addon| addon.state == AddonState::Failed))
    }

    /// Its fingerprint and the lines of its plan; none if the cluster has it from the same inputs. The cluster need not exist.
    ///
    /// # Errors
    /// It cannot be rendered.
    pub(in crate::cmd) async fn preview(
        &self,
        session: &mut Session<'_>,
        kubernetes: &Version,
    ) -> Result<Option<(String, Vec<String>)>, CliError> {
        if self.is_current(session, kubernetes).await? {
            return Ok(None);
        }
        let rendered = self.render_for(session, kubernetes).await?;
        let earlier = self.earlier(session, &self.signed_lines(session).await?).await;
        let lines = plan::lines(self, &rendered, &earlier, true)
            .into_iter()
            .map(|line| format!("  {line}"))
            .collect();
        Ok(Some((rendered.fingerprint, lines)))
    }

    /// Seals the Secrets, and builds and sends the bundle. Returns the lines to sign.
    async fn pack(&self, session: &mut Session<'_>, rendered: &Rendered) -> Result<Vec<String>, CliError> {
        let names = (&self.cluster, &self.addon);
        let sealed = cluster_secret::seal_objects(session, names, &rendered.contents.secrets).await?;
        let payload = rendered.payload(self, sealed.as_ref().and_then(|sealed| sealed.file.as_deref()));
        let mut lines = rendered.choice(self, payload.push(session).await?).lines();
        lines.extend(sealed.iter().flat_map(|sealed| sealed.secrets.lines()));
        Ok(lines)
    }

    /// Signs the lines. Returns the index at which the site accepted them; none with `--plan`.
    async fn sign(&self, session: &mut Session<'_>, manifest: Vec<String>) -> Result<Option<u64>, CliError> {
        let (cluster, addon) = (self.cluster.clone(), self.addon.clone());
        // The typed command is not repeated: --set may hold a secret.
        let command = format!("qb cluster addon set {cluster} {addon} ...");
        let change = Change::new(Action::ClusterAddonSet { cluster, addon, manifest }, command);
        let Some(view) = session.change(&change).await? else { return Ok(None) };
        session.finish(&view, &format!("add-on {} of {} is set", self.title(), self.cluster), None)?;
        Ok(Some(view.index.unwrap_or(u64::MAX)))
    }

    /// Renders, packs and signs the application unless the cluster has it from the same inputs, and waits for its pods.
    /// With `--plan` it shows the difference.
    ///
    /// # Errors
    /// It cannot be rendered, an image cannot be had, the site refuses, or the version does not become ready.
    pub(in crate::cmd) async fn set(&self, session: &mut Session<'_>) -> Result<(), CliError> {
        let (ctx, target) = (session.ctx, Target::of(&checked::cluster(session, &self.cluster).await?)?);
        let (site, mut lines) = (session.verified().await?, self.signed_lines(session).await?);
        let (now, is_plan) = (target.addon(&self.addon), ctx.globals.plan.is_some());
        let accepted_at = if !self.is_current(session, &target.kubernetes).await? {
            let rendered = self.render_for(session, &target.kubernetes).await?;
            plan::show(ctx, self, &rendered, &self.earlier(session, &lines).await, is_plan)?;
            if is_plan {
                ctx.out.hint("Nothing was changed. Without --plan, its images are downloaded and sent to the site first.");
                return Ok(());
            }
            lines = self.pack(session, &rendered).await?;
            // Accepting a publisher has moved the anchor past what this command has read.
            let latest = signed_addon(&*session.verified().await?, &self.cluster, &self.addon);
            if latest.map(|addon| addon.intent) != now.map(|addon| addon.intent) {
                return Err(setting::conflict(&self.object()));
            }
            self.sign(session, lines.clone()).await?
        } else if now.is_some_and(|now| now.state == AddonState::Failed) {
            ctx.out.hint(&format!(
                "{} has failed with these inputs; signing it again tries once more.",
                self.title()
            ));
            self.sign(session, lines.clone()).await?
        } else {
            let text =
                format!("{} of {} already has these inputs. Nothing to do.", self.title(), self.cluster);
            ctx.out.hint(&text);
            if is_plan && ctx.out.documents() {
                let (version, values) = (now.and_then(|now| now.version.as_ref()), now.map(values_of));
                return ctx.out.document(&serde_json::json!({
                    "v": 1, "addon": self.addon, "version": version, "values": values, "difference": null, "changes": [text],
                }));
            }
            (!is_plan).then_some(site.head.index)
        };
        let Some(accepted_at) = accepted_at else { return Ok(()) };
        let bundle = Choice::read(&lines).ok().flatten().map(|choice| choice.bundle);
        let limit =
            self.args.timeout.unwrap_or(Duration::from_secs(DEFAULT_TIMEOUT_S.into())) * 2 + IMAGES_TIME;
        let is_so = |addon: &AddonView| addon.bundle == bundle;
        sign::wait(session, (&self.cluster, &self.addon), accepted_at, limit, is_so).await
    }
}
