//! Renders an application for a cluster: its objects, its Secrets and its images.

use std::collections::{BTreeMap, BTreeSet};

use qb_drivers::addon_sets::Choice;
use qb_drivers::addon_sets::application::{Application, Contents, DEFAULT_TIMEOUT_S, keep_first_definitions};
use qb_model::{Digest, Version};
use serde_json::Value;

use super::chart::{Chart, Release};
use super::generated::{self, Outcome};
use super::images::{self, Images};
use super::input::{Input, Source};
use super::kinds::{self, Served};
use super::live::Api;
use super::{manifests, memory};
use crate::cmd::bundle::application::Payload;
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
}

/// A rendered application.
pub(super) struct Rendered {
    pub contents: Contents,
    pub images: Images,
    pub generated: Outcome,
    pub fingerprint: String,
    pub version: Version,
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
        (place, served): (Place<'_>, &Served),
    ) -> Result<[Contents; 2], CliError> {
        let mut api_versions = kinds::api_versions(served, place.kubernetes);
        api_versions.extend(self.args.api_versions.iter().cloned());
        let release = Release {
            name: &self.addon,
            namespace: &self.namespace,
            kubernetes: place.kubernetes,
            api_versions: &api_versions,
            is_upgrade: place.is_upgrade,
        };
        let mut kubeconfig = place.api.filter(|_| chart.uses_lookup).map(Api::kubeconfig);
        let first = match chart.render(&release, kubeconfig).await {
            // Helm 4 reads a cluster only for charts whose kinds that already has.
            Err(error) if kubeconfig.is_some() && error.text.contains("resource mapping not found") => {
                kubeconfig = None;
                chart.render(&release, None).await?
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
        let second = chart.render(&release, kubeconfig).await?;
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

    async fn render_chart(
        &self,
        ctx: &Ctx,
        chart: &Chart,
        place: Place<'_>,
    ) -> Result<(Contents, Outcome), CliError> {
        let served = match place.api {
            Some(api) => api.served().await?,
            None => Served::new(),
        };
        let [mut first, mut second] = self.render_twice(ctx, chart, (place, &served)).await?;
        // The cluster has no `stringData`, so a generated value is found there only under `data`.
        for secret in first.secrets.iter_mut().chain(&mut second.secrets) {
            *secret = qb_drivers::addons::secrets::normalized(secret)
                .map_err(|e| CliError::usage(clean(&format!("Cannot set {}: {e}.", self.title()))))?;
        }
        let public = first.objects.len();
        first.objects.append(&mut first.secrets);
        second.objects.append(&mut second.secrets);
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
                let all = Vec::from_iter(fields.iter().map(|field| field.name(&first.objects)));
                return Err(CliError::refused(clean(&format!(
                    "The chart generates {} anew, and without reading the cluster qb cannot keep the present values.",
                    names(&all)
                )))
                .remedy("give them with --values, set one site without --offline, or accept new ones with --regenerate"));
            }
            None => {}
        }
        let outcome = generated::keep(&mut first.objects, &fields, &live);
        first.secrets = first.objects.split_off(public);
        Ok((first, outcome))
    }

    /// # Errors
    /// The chart, its values or an object is wrong, the cluster cannot be read, or generated values would be lost.
    pub(super) async fn render(&self, ctx: &Ctx, place: Place<'_>) -> Result<Rendered, CliError> {
        let (mut contents, generated) = match &self.source {
            Source::Chart(chart) => self.render_chart(ctx, chart, place).await?,
            Source::Objects(objects) => (self.contents(objects.clone())?, Outcome::default()),
        };
        let all = contents.objects.iter_mut().chain(&mut contents.secrets);
        let images = images::collect(all, &self.args.images, &self.args.skip_images)?;
        let fingerprint = self.fingerprint(ctx, place.kubernetes, !contents.secrets.is_empty())?;
        let version = self.version(&fingerprint)?;
        let rendered = Rendered { contents, images, generated, fingerprint, version };
        if ctx.globals.plan.is_none() {
            memory::remember(ctx, self, &rendered);
        }
        Ok(rendered)
    }
}

impl Rendered {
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
