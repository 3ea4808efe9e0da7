//! Renders an application for a cluster: its objects, its Secrets and its images.

use std::collections::{BTreeMap, BTreeSet};

use qb_drivers::addon_sets::Choice;
use qb_drivers::addon_sets::application::recipe::Recipe;
use qb_drivers::addon_sets::application::{Application, Contents, DEFAULT_TIMEOUT_S, keep_first_definitions};
use qb_model::{Digest, Version};
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::chart::{Chart, Release};
use super::generated::{self, Outcome};
use super::images::{self, Images};
use super::input::{Input, Source};
use super::kinds::{self, Served};
use super::live::Api;
use super::markers::Calls;
use super::{manifests, memory, recipe};
use crate::cmd::bundle::application::Payload;
use crate::cmd::bundle::fleet_bundle::FleetBundle;
use crate::context::Ctx;
use crate::error::CliError;
use crate::text::{clean, names};

/// The cluster that an application is rendered for.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
    pub kubernetes: &'a Version,
    /// Whether it may have an earlier version of the application.
    pub is_upgrade: bool,
    /// None if it is not read.
    pub api: Option<&'a Api>,
    /// Whether it stands for the clusters of many sites, each of which generates its own values.
    pub is_fleet: bool,
}

/// A rendered application.
pub(super) struct Rendered {
    pub contents: Contents,
    pub images: Images,
    pub generated: Outcome,
    pub fingerprint: String,
    pub version: Version,
}

/// The error for an upgrade that would replace these generated fields.
fn cannot_keep(fields: &[String]) -> CliError {
    CliError::refused(clean(&format!(
        "The chart generates {} anew, and without reading the cluster qb cannot keep the present values.",
        names(fields)
    )))
    .remedy("give them with --values, set one site without --offline, or accept new ones with --regenerate")
}

impl Input {
    fn contents(&self, objects: Vec<Value>) -> Result<Contents, CliError> {
        Contents::new(objects, &self.namespace).map_err(|error| {
            CliError::usage(clean(&format!("Cannot set {}: {error}.", self.title()))).remedy(error.remedy())
        })
    }

    /// Renders a chart twice, so that the values that it generates can be told from the rest.
    async fn render_twice(
        &self,
        ctx: &Ctx,
        chart: &Chart,
        (place, release): (Place<'_>, &mut Release<'_>),
    ) -> Result<[Contents; 2], CliError> {
        let mut kubeconfig = place.api.filter(|_| chart.uses_lookup).map(Api::kubeconfig);
        let first = match chart.render(release, kubeconfig).await {
            // Helm 4 reads a cluster only for charts whose kinds that already has.
            Err(error) if kubeconfig.is_some() && error.text.contains("resource mapping not found") => {
                kubeconfig = None;
                chart.render(release, None).await?
            }
            // Charts refuse an upgrade when `lookup` finds no password. Here each site keeps its own.
            Err(_) if place.is_fleet && release.is_upgrade && chart.uses_lookup => {
                release.is_upgrade = false;
                let first = chart.render(release, None).await?;
                ctx.out.hint("The chart is rendered as for an installation, because it refuses an upgrade without lookup.");
                first
            }
            other => other?,
        };
        if chart.uses_lookup && kubeconfig.is_none() && (place.is_upgrade || place.api.is_some()) {
            let why = if place.api.is_some() {
                "Helm 4 cannot read a cluster that lacks the chart's CRDs"
            } else {
                "the cluster is not read"
            };
            ctx.out.print_err(&format!("The chart's calls of lookup find nothing, because {why}."));
        }
        // Helm's warning about CRDs is true of every rendering, and the user can do nothing about it.
        let warnings =
            BTreeSet::from_iter(first.messages.iter().filter(|line| !line.contains("contains CRDs")));
        warnings.into_iter().for_each(|line| ctx.out.hint(&format!("helm: {}", clean(line))));
        let second = chart.render(release, kubeconfig).await?;
        let parse = |text: &str| manifests::parse(text, "The output of helm template", true);
        let mut objects = parse(&first.stdout)?;
        let mut repeated = keep_first_definitions(&mut objects);
        let mut contents = self.contents(objects)?;
        let note =
            |crd| format!("{} is defined more than once: the first definition counts", kinds::title(crd));
        contents.notes.extend(repeated.iter().map(note));
        if first.stdout == second.stdout {
            return Ok([contents.clone(), contents]);
        }
        // Helm's order of subcharts can vary, and another choice of a CRD would look like generated values.
        repeated.extend(parse(&second.stdout)?);
        keep_first_definitions(&mut repeated);
        Ok([contents, self.contents(repeated)?])
    }

    /// Takes out the objects and then the Secrets. The cluster has no `stringData`, so their values are all under `data`.
    fn flattened(&self, contents: &mut Contents) -> Result<Vec<Value>, CliError> {
        let mut all = std::mem::take(&mut contents.objects);
        for secret in std::mem::take(&mut contents.secrets) {
            let secret = qb_drivers::addons::secrets::normalized(&secret);
            all.push(
                secret.map_err(|e| CliError::usage(clean(&format!("Cannot set {}: {e}.", self.title()))))?,
            );
        }
        Ok(all)
    }

    /// The objects with markers for random values. It is empty if the chart refuses those; the plan then says that the
    /// values are shared.
    async fn render_marked(&self, chart: &Chart, release: Release<'_>, calls: Calls) -> Vec<Value> {
        let objects = async {
            let output = chart.render(&Release { markers: Some(calls), ..release }, None).await?;
            let mut objects = manifests::parse(&output.stdout, "The output of helm template", true)?;
            keep_first_definitions(&mut objects);
            self.flattened(&mut self.contents(objects)?)
        };
        objects.await.unwrap_or_default()
    }

    /// Replaces the generated values in `objects` by a recipe for the sites.
    async fn leave_to_sites(
        &self,
        (chart, release): (&Chart, Release<'_>),
        objects: &mut [Value],
        second: &[Value],
    ) -> (Recipe, Outcome) {
        let (checksums, regenerate) = (recipe::checksums(objects, second), self.args.regenerate);
        let marked = self.render_marked(chart, release, Calls::Distinct).await;
        let (recipe, outcome) = recipe::take(objects, second, &marked);
        if !checksums.is_empty() && !regenerate {
            recipe::settle(objects, &checksums, &self.render_marked(chart, release, Calls::Alike).await);
        }
        (Recipe { regenerate, ..recipe }, outcome)
    }

    async fn render_chart(
        &self,
        ctx: &Ctx,
        chart: &Chart,
        place: Place<'_>,
    ) -> Result<(Contents, Recipe, Outcome), CliError> {
        let served = match place.api {
            Some(api) => api.served().await?,
            None => Served::new(),
        };
        let mut api_versions = kinds::api_versions(&served, place.kubernetes);
        api_versions.extend(self.args.api_versions.iter().cloned());
        let mut release = Release {
            name: &self.addon,
            namespace: &self.namespace,
            kubernetes: place.kubernetes,
            api_versions: &api_versions,
            is_upgrade: place.is_upgrade,
            markers: None,
        };
        let [mut first, mut second] = self.render_twice(ctx, chart, (place, &mut release)).await?;
        let public = first.objects.len();
        first.objects = self.flattened(&mut first)?;
        second.objects = self.flattened(&mut second)?;
        if place.is_fleet && first.objects != second.objects {
            let (recipe, outcome) =
                self.leave_to_sites((chart, release), &mut first.objects, &second.objects).await;
            if place.is_upgrade && !self.args.regenerate && !outcome.new.is_empty() {
                return Err(cannot_keep(&Vec::from_iter(outcome.new)));
            }
            first.secrets = first.objects.split_off(public);
            return Ok((first, recipe, outcome));
        }
        let (fields, mut live) = (generated::compare(&first.objects, &second.objects), BTreeMap::new());
        match place.api {
            _ if self.args.regenerate || fields.is_empty() => {}
            Some(api) => {
                for index in BTreeSet::from_iter(fields.iter().map(|field| field.object)) {
                    live.extend(
                        api.stored(&served, &first.objects[index]).await?.map(|stored| (index, stored)),
                    );
                }
            }
            None if place.is_upgrade => {
                return Err(cannot_keep(&Vec::from_iter(
                    fields.iter().map(|field| field.name(&first.objects)),
                )));
            }
            None => {}
        }
        let outcome = generated::keep(&mut first.objects, &fields, &live);
        first.secrets = first.objects.split_off(public);
        Ok((first, Recipe::default(), outcome))
    }

    /// # Errors
    /// The chart, its values or an object is wrong, the cluster cannot be read, or generated values would be lost.
    pub(super) async fn render(&self, ctx: &Ctx, place: Place<'_>) -> Result<Rendered, CliError> {
        let (mut contents, recipe, generated) = match &self.source {
            Source::Chart(chart) => self.render_chart(ctx, chart, place).await?,
            Source::Objects(objects) => {
                (self.contents(objects.clone())?, Recipe::default(), Outcome::default())
            }
        };
        let all = contents.objects.iter_mut().chain(&mut contents.secrets);
        let images = images::collect(all, &self.args.images, &self.args.skip_images)?;
        contents.secrets.extend(generated.has_recipe().then(|| recipe.entry(&self.addon)));
        let fingerprint = self.fingerprint(ctx, place.kubernetes, !contents.secrets.is_empty())?;
        let version = self.version(&fingerprint)?;
        let rendered = Rendered { contents, images, generated, fingerprint, version };
        if ctx.globals.plan.is_none() {
            memory::remember(ctx, self, &rendered.contents, &rendered.fingerprint);
        }
        Ok(rendered)
    }
}

impl Rendered {
    /// Whether a bundle has its version and its objects.
    pub(super) fn is_in(&self, bundle: &FleetBundle) -> bool {
        let has_objects =
            |digest: Digest| digest == Digest(Sha256::digest(self.contents.objects_file()).into());
        bundle.version == self.version
            && bundle.manifest.artifacts.first().is_some_and(|it| has_objects(it.sha256))
    }

    /// What goes into the bundle. `secrets` are the encrypted ones that do not fit into the order.
    pub(super) fn payload<'a>(&'a self, input: &'a Input, secrets: Option<&'a [u8]>) -> Payload<'a> {
        Payload {
            addon: &input.addon,
            version: &self.version,
            objects: self.contents.objects_file(),
            secrets,
            images: &self.images.carried,
            arches: &input.args.arches,
            from: &input.mirror,
        }
    }

    /// What is signed for the bundle with this digest.
    pub(super) fn choice(&self, input: &Input, bundle: Digest) -> Choice {
        let timeout_s = input.args.timeout.and_then(|time| time.as_secs().try_into().ok());
        Choice {
            version: self.version.clone(),
            bundle,
            kubernetes: None,
            application: Some(Application::new(&self.contents, timeout_s.unwrap_or(DEFAULT_TIMEOUT_S))),
            values: input.describe(&self.fingerprint),
        }
    }
}
