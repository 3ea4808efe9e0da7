//! A manifest of one's own. Its Secrets are taken out and sealed.

use qb_drivers::addon_sets::Choice;
use qb_drivers::addons::manifest::{Problem, signable};
use qb_drivers::addons::secrets::{self, Split};
use qb_model::action::{Action, AddonSecrets, ClusterSecret, SecretScope};
use qb_model::limits::{ADDON_BYTES, ADDON_LINES};
use qb_model::{Digest, Name};
use qb_orders::Site;
use serde_json::Value;

use super::manifest_lines;
use crate::cmd::cluster_secret::{self, INLINE_BYTES};
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::clean;

/// Bytes of sealed Secrets besides their names and data: the key for five nodes, and more than enough punctuation.
const SEALED_BYTES: usize = 2_000;

/// A checked manifest. It has no `Debug`, which would print values.
pub(in crate::cmd) struct OwnManifest {
    /// Names its file in errors.
    source: String,
    /// Its lines without Secrets.
    plain: Vec<String>,
    /// Its Secrets.
    secrets: Vec<Value>,
    /// Secrets that are sealed already, as in the output of `qb site export`.
    sealed: Option<AddonSecrets>,
}

impl OwnManifest {
    /// Reads a manifest of any size. `source` names its file in errors.
    ///
    /// # Errors
    /// It is not a manifest of Kubernetes, or has a Secret that cannot be sealed.
    pub(in crate::cmd) fn read(text: &str, source: &str) -> Result<Self, CliError> {
        let lines: Vec<String> = text.lines().map(str::to_owned).collect();
        let (own, sealed) = AddonSecrets::split(&lines);
        let is_empty = own.iter().all(|line| line.trim().is_empty());
        let Split { lines: plain, secrets } = if is_empty || Choice::read(&lines).is_ok_and(|c| c.is_some()) {
            Split { lines: own.to_vec(), secrets: Vec::new() }
        } else {
            secrets::split(&(own.join("\n") + "\n")).map_err(|error| {
                let text = format!("{source}, {}.", clean(&error.to_string()));
                let is_refusal = error.problem == Problem::EmbeddedSecret;
                (if is_refusal { CliError::refused(text) } else { CliError::usage(text) })
                    .remedy(error.problem.remedy())
            })?
        };
        if sealed.is_some() && !secrets.is_empty() {
            return Err(CliError::usage(format!("{source} has both sealed Secrets and others."))
                .remedy("replace the document of kind SealedSecrets with the Secrets that it names"));
        }
        Ok(Self { source: source.to_owned(), plain: signable(&plain), secrets, sealed })
    }

    /// Whether it has Secrets that are not sealed yet.
    pub(in crate::cmd) fn has_secrets(&self) -> bool {
        !self.secrets.is_empty()
    }

    /// Its lines without Secrets, and the Secrets that are not sealed yet.
    pub(in crate::cmd) fn split(&self) -> (&[String], &[Value]) {
        (&self.plain, &self.secrets)
    }

    /// Whether an order can carry it without a bundle.
    pub(in crate::cmd) fn fits(&self) -> bool {
        let bytes = |lines: &[String]| lines.iter().map(|line| line.len() + 1).sum::<usize>();
        if !self.has_secrets() {
            let lines = self.with(self.sealed.as_ref());
            return bytes(&lines) <= ADDON_BYTES && lines.len() <= ADDON_LINES;
        }
        let data = cluster_secret::secret_data(&self.secrets).map_or(0, |data| data.len());
        let lines = self.with(Some(&self.secret_names_only()));
        data <= INLINE_BYTES
            && bytes(&lines) + data.div_ceil(3) * 4 + SEALED_BYTES <= ADDON_BYTES
            && lines.len() <= ADDON_LINES
    }

    /// Checks that an order can carry it.
    ///
    /// # Errors
    /// It is empty or too large.
    pub(in crate::cmd) fn check_fits(&self) -> Result<(), CliError> {
        if !self.has_secrets() && self.sealed.is_none() {
            return manifest_lines(&(self.plain.join("\n") + "\n"), &self.source).map(drop);
        }
        if self.fits() {
            return Ok(());
        }
        let (source, all, secrets) = (&self.source, ADDON_BYTES / 1024, INLINE_BYTES / 1024);
        Err(CliError::usage(format!(
            "{source} is too large: an order carries {all} KiB, of which {secrets} KiB may be Secrets."
        ))
        .remedy("divide it into several add-ons"))
    }

    fn with(&self, sealed: Option<&AddonSecrets>) -> Vec<String> {
        self.plain.iter().cloned().chain(sealed.into_iter().flat_map(AddonSecrets::lines)).collect()
    }

    /// The names of its Secrets, and nothing that depends on their values.
    fn secret_names_only(&self) -> AddonSecrets {
        let none = Digest([0; 32]);
        let sealed = ClusterSecret { key: none, check: none, data: Vec::new(), holders: Vec::new() };
        AddonSecrets { names: self.secrets.iter().map(secrets::name).collect(), sealed }
    }

    /// The lines for a plan, which are the same each time. Secrets that have to be sealed appear only by name.
    ///
    /// # Errors
    /// The site cannot be read.
    pub(in crate::cmd) async fn planned(
        &self,
        session: &Session<'_>,
        (cluster, addon): (&Name, &Name),
    ) -> Result<Vec<String>, CliError> {
        if !self.has_secrets() {
            return Ok(self.with(self.sealed.as_ref()));
        }
        let (scope, data) = (SecretScope::addon(cluster, addon), cluster_secret::secret_data(&self.secrets)?);
        Ok(match cluster_secret::signed_secrets(session, (cluster, addon)).await? {
            Some(signed) if cluster_secret::is_current(session, &scope, &signed.sealed, &data).await? => {
                self.with(Some(&signed))
            }
            _ => self.with(Some(&self.secret_names_only())),
        })
    }

    /// Its lines for a site, with the Secrets that are sealed already.
    fn lines_for(&self, is_member: impl Fn(&qb_model::NodeId) -> bool) -> Result<Vec<String>, CliError> {
        if self
            .sealed
            .as_ref()
            .is_some_and(|it| !it.sealed.holders.iter().any(|holder| is_member(&holder.node)))
        {
            return Err(CliError::refused(format!(
                "The Secrets in {} were sealed for another site.",
                self.source
            ))
            .remedy("replace the document of kind SealedSecrets with the Secrets that it names"));
        }
        Ok(self.with(self.sealed.as_ref()))
    }

    /// Its action at a site. None if it has Secrets to seal, or sealed ones while the site's machines are not known.
    pub(in crate::cmd) fn action(
        &self,
        (cluster, addon): (&Name, &Name),
        site: &Site,
    ) -> Result<Option<Action>, CliError> {
        self.check_fits()?;
        if self.has_secrets() || self.sealed.is_some() && site.nodes.is_empty() {
            return Ok(None);
        }
        let manifest = self.lines_for(|key| site.nodes.iter().any(|node| node.id == *key))?;
        Ok(Some(Action::ClusterAddonSet { cluster: cluster.clone(), addon: addon.clone(), manifest }))
    }

    /// The lines that are signed.
    ///
    /// # Errors
    /// It does not fit into an order, or its Secrets cannot be sealed or were sealed for another site.
    pub(in crate::cmd) async fn lines(
        &self,
        session: &Session<'_>,
        (cluster, addon): (&Name, &Name),
    ) -> Result<Vec<String>, CliError> {
        self.check_fits()?;
        match cluster_secret::seal_objects(session, (cluster, addon), &self.secrets).await? {
            Some(sealed) => Ok(self.with(Some(&sealed.secrets))),
            None => {
                let hosts = session.verified().await?.hosts();
                self.lines_for(|key| hosts.contains_key(key))
            }
        }
    }
}
