//! What an admin signs for an add-on of the catalogue. It stands in `cluster.addon.set` in place of a manifest, so that
//! such add-ons are listed, removed, audited and backed up like all others.

use qb_model::action::AddonSecrets;
use qb_model::ids::{Digest, Name, Version};
use serde::{Deserialize, Serialize};

use super::application::Application;
use super::{Minors, Values, flat};

/// The first line, by which a choice is distinguished from a manifest. No API of Kubernetes has this group.
const FIRST_LINE: &str = "apiVersion: addons.qb.io/v1";

/// A release of a set with its values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Choice {
    /// The add-on's version.
    pub version: Version,
    /// The manifest of its bundle.
    pub bundle: Digest,
    /// The versions of Kubernetes to which the site holds the cluster; none for any.
    #[serde(default)]
    pub kubernetes: Option<Minors>,
    /// Set if the bundle holds an application instead of a set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub application: Option<Application>,
    /// The values that were given. Those of an application only describe where it came from.
    #[serde(default)]
    pub values: Values,
}

impl Choice {
    /// Most lines of one. Longer manifests need not be read to know that they are none.
    pub const LINES: u16 = 40;

    /// The choice in the lines of an intent; none if they are a manifest.
    ///
    /// # Errors
    /// They begin as a choice and are none.
    pub fn read(lines: &[String]) -> Result<Option<Self>, String> {
        let (own, secrets) = AddonSecrets::split(lines);
        match own.split_first() {
            Some((first, _)) if first == FIRST_LINE && lines.len() > Self::LINES.into() => {
                Err(format!("it has more than {} lines", Self::LINES))
            }
            Some((first, rest)) if first == FIRST_LINE => {
                let choice: Self = if cfg!(target_arch = "wasm32") {
                    flat::read(rest).ok_or("it is not in the usual layout")?
                } else {
                    // Not `crate::yaml`: every release, and `flat`, must read the same from these few signed lines.
                    serde_yaml_ng::from_str(&rest.join("\n")).map_err(|e| e.to_string())?
                };
                match secrets.is_some() && choice.application.is_none() {
                    true => Err("only an application can have Secrets".to_owned()),
                    false => Ok(Some(choice)),
                }
            }
            _ => Ok(None),
        }
    }

    /// The lines that are signed. Those of an application's [`AddonSecrets`] follow them.
    pub fn lines(&self) -> Vec<String> {
        if cfg!(target_arch = "wasm32") {
            let mut lines = flat::write(self);
            lines.insert(0, FIRST_LINE.to_owned());
            return lines;
        }
        // A struct of texts can always be written as YAML.
        let text = serde_yaml_ng::to_string(self).unwrap_or_default();
        [FIRST_LINE].into_iter().chain(text.lines()).map(str::to_owned).collect()
    }

    /// The values as `NAME=VALUE`.
    pub fn words(&self) -> Vec<String> {
        self.values.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }

    /// Why the add-on with this name does not run on a version of Kubernetes; none if it does.
    pub fn misfit(&self, addon: &Name, kubernetes: &Version) -> Option<String> {
        let minors = self.kubernetes.filter(|minors| !minors.hold(kubernetes))?;
        Some(format!("add-on {addon} {} is for Kubernetes {minors}, not {kubernetes}", self.version))
    }
}
