//! An application that is rendered for the sites of a template. Its bundle is built, and its Secrets are sealed, only when
//! the plan is accepted.

use qb_drivers::addon_sets::bundle_name;
use qb_drivers::addons::secrets;
use qb_model::action::{Action, AddonSecrets, SecretScope};
use qb_model::{Digest, NodeId, SiteId, Version};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::input::Input;
use super::plan::{self, Earlier};
use super::render::{Place, Rendered};
use crate::cmd::bundle::fleet_bundle::FleetBundle;
use crate::cmd::cluster_secret::{self, Encrypted, INLINE_BYTES};
use crate::context::Ctx;
use crate::error::CliError;
use crate::fleet::FleetSession;

/// A rendered application with its inputs.
pub(in crate::cmd) struct Prepared {
    input: std::sync::Arc<Input>,
    rendered: Rendered,
    /// Its Secrets, if it has any.
    encrypted: Option<Encrypted>,
    /// Whether they are too large for an order, and go into the bundle.
    is_large: bool,
}

impl Prepared {
    /// Renders an application without reading a cluster.
    ///
    /// # Errors
    /// The chart, its values or an object is wrong.
    pub(in crate::cmd) async fn new(
        ctx: &Ctx,
        input: std::sync::Arc<Input>,
        kubernetes: &Version,
        is_upgrade: bool,
    ) -> Result<Self, CliError> {
        let mut rendered =
            input.render(ctx, Place { kubernetes, is_upgrade, api: None, is_fleet: true }).await?;
        let (contents, scope) = (&rendered.contents, SecretScope::addon(&input.cluster, &input.addon));
        let data = cluster_secret::secret_data(&contents.secrets)?;
        let encrypted =
            (!contents.secrets.is_empty()).then(|| Encrypted::new(ctx, scope, &data)).transpose()?;
        let is_large = data.len() > INLINE_BYTES;
        if !is_large {
            // The version names what is in the bundle, so sites that differ only in their Secrets share one.
            let all = json!([contents.objects, rendered.images.carried, input.args.arches]);
            rendered.version = input.version(&Digest(Sha256::digest(all.to_string()).into()).short())?;
        }
        Ok(Self { input, rendered, encrypted, is_large })
    }

    /// Whether it has Secrets to seal.
    pub(in crate::cmd) fn has_secrets(&self) -> bool {
        self.encrypted.is_some()
    }

    /// Whether a site has to generate or keep values for it, which agents of 0.3 cannot.
    pub(in crate::cmd) fn generates(&self) -> bool {
        self.rendered.generated.has_recipe()
    }

    /// The lines for a plan.
    pub(in crate::cmd) fn lines(&self) -> Vec<String> {
        let mut lines = plan::lines(&self.input, &self.rendered, &Earlier::default(), true);
        lines.extend(self.rendered.generated.sharing().map(|warning| format!("  ! {warning}")));
        lines
    }

    /// Whether a bundle has its objects and images.
    pub(in crate::cmd) fn is_in(&self, bundle: &FleetBundle) -> bool {
        !self.is_large
            && bundle.name.as_str() == bundle_name(&self.input.addon)
            && self.rendered.is_in(bundle)
    }

    /// Builds its bundle and uploads it.
    ///
    /// # Errors
    /// This computer has no publisher key, or a download or the upload fails.
    pub(in crate::cmd) async fn upload(&self, fleet: &FleetSession<'_>) -> Result<FleetBundle, CliError> {
        let file = self.encrypted.as_ref().filter(|_| self.is_large).map(|it| it.data.as_slice());
        self.rendered.payload(&self.input, file).upload(fleet).await
    }

    /// The action that sets it, with its Secrets sealed to these keys of a site. Without keys, it is only good for a plan.
    ///
    /// # Errors
    /// A key cannot be used for encryption.
    pub(in crate::cmd) fn action(
        &self,
        bundle: Digest,
        site: SiteId,
        keys: &[NodeId],
    ) -> Result<Action, CliError> {
        let mut manifest = self.rendered.choice(&self.input, bundle).lines();
        if let Some(encrypted) = &self.encrypted {
            let names = self.rendered.contents.secrets.iter().map(secrets::name).collect();
            manifest.extend(
                AddonSecrets { names, sealed: encrypted.sealed_to(site, keys, !self.is_large)? }.lines(),
            );
        }
        Ok(Action::ClusterAddonSet {
            cluster: self.input.cluster.clone(),
            addon: self.input.addon.clone(),
            manifest,
        })
    }
}
