//! What is known of a site, in one form: from its verified log, or from the report that it signed for its fleet.

use std::collections::{BTreeMap, BTreeSet};

use qb_drivers::addon_sets::{Choice, Minors};
use qb_model::action::{Action, Label, NodeRole, Placement, Policy, Standing};
use qb_model::fields::{self, Changes, ObjectId, Values};
use qb_model::fleet::report::{ReportedAddon, SiteReport, manifest_digest, setting_values};
use qb_model::proofs::verified::{Origin, VerifiedSite};
use qb_model::settings::Settings;
use qb_model::{Digest, Name, NodeId, Version};

use crate::error::Error;
use crate::software::Catalogue;

/// Where the knowledge of a site comes from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Source {
    /// Its log. The actions of a plan are signed.
    Log,
    /// Its report, which can be old or absent. The steps of a plan are signed, and the site completes them.
    #[default]
    Report,
}

/// A site. The default is one of a fleet about which nothing is known, or that has not started.
#[derive(Debug, Clone, Default)]
pub struct Site {
    /// Where this comes from.
    pub source: Source,
    /// The members.
    pub nodes: Vec<Node>,
    /// Those that vote. The log does not show them; whoever has the site's checkpoint sets them.
    pub voters: BTreeSet<NodeId>,
    /// The clusters.
    pub clusters: BTreeMap<Name, Cluster>,
    /// The [values](setting_values) of its settings by key, such as `backup schedule`, without those on hold.
    pub settings: BTreeMap<String, Values>,
    /// The security policy. Reports do not have it.
    pub policy: Policy,
    /// The intent of the upgrade of the agents that is under way. Whoever has asked the site sets it.
    pub agent_upgrade: Option<Digest>,
    /// Whether it has agents of 0.3, which begin a step without waiting for the add-on or upgrade before it.
    pub has_old_agents: bool,
}

/// A member of a site.
#[derive(Debug, Clone)]
pub struct Node {
    /// Its key.
    pub id: NodeId,
    /// Its name.
    pub name: String,
    /// Its labels at the site.
    pub labels: Values,
    /// The cluster that it is in.
    pub cluster: Option<Name>,
    /// Its role there, if that is known.
    pub role: Option<NodeRole>,
}

/// A cluster.
#[derive(Debug, Clone)]
pub struct Cluster {
    /// Its driver.
    pub driver: Name,
    /// The version that all its members have reached.
    pub version: Version,
    /// The bundle of that version, if it is known.
    pub bundle: Option<Digest>,
    /// The version of an upgrade that is under way. The log does not show that; whoever has asked the site sets it.
    pub upgrading_to: Option<Version>,
    /// The bundle of its last upgrade, whatever became of it. Reports do not have it.
    pub upgrade_bundle: Option<Digest>,
    /// The intent of that upgrade.
    pub upgrade: Option<Digest>,
    /// Whether it was adopted. Whoever has asked the site sets it.
    pub is_adopted: bool,
    /// Its networks and endpoints.
    pub settings: Settings,
    /// The options that are set.
    pub options: Values,
    /// Its add-ons.
    pub addons: BTreeMap<Name, Addon>,
}

/// An add-on of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Addon {
    /// Its version; none for a plain manifest.
    pub version: Option<Version>,
    /// Its bundle.
    pub bundle: Option<Digest>,
    /// The versions of Kubernetes to which the site holds its cluster; none for any.
    pub kubernetes: Option<Minors>,
    /// The options that are set.
    pub values: Values,
    /// Its signed lines. Reports do not have them.
    pub lines: Vec<String>,
    /// Their [short digest](manifest_digest).
    pub digest: String,
    /// Whether a compromised key signed it, and owners have neither released it nor closed the key's review.
    pub needs_review: bool,
}

/// Whether an add-on's values are those of an application: a chart, a kustomize folder or manifests in a bundle.
pub fn is_application(values: &Values) -> bool {
    values.contains_key("inputs") && values.contains_key("namespace")
}

fn needs_review(site: &VerifiedSite, intent: &Origin) -> bool {
    let is_review = |(stored, origin): (Standing, &Origin)| {
        matches!(stored, Standing::KeyReviewed(key) if intent.keys.contains(&key)) && !site.is_held(origin)
    };
    site.is_held(intent) && !site.standing().any(is_review)
}

/// The values after the changes.
pub fn changed(mut values: Values, changes: &Changes) -> Values {
    values.retain(|field, _| !changes.contains_key(field));
    values.extend(changes.iter().filter_map(|(field, value)| Some((field.clone(), value.clone()?))));
    values
}

fn values(labels: &[Label]) -> Values {
    labels.iter().map(|label| (label.key.clone(), label.value.clone())).collect()
}

impl Addon {
    /// The add-on with these signed lines.
    pub fn of_lines(lines: &[String]) -> Self {
        let plain = Self { lines: lines.to_vec(), digest: manifest_digest(lines), ..Self::default() };
        match Choice::read(lines) {
            Ok(Some(Choice { version, bundle, kubernetes, values, .. })) => {
                Self { version: Some(version), bundle: Some(bundle), kubernetes, values, ..plain }
            }
            _ => plain,
        }
    }

    /// A report does not say whether an add-on was set with `--any-kubernetes`, but the digest of its lines shows it.
    fn of_report(name: &Name, reported: &ReportedAddon, catalogue: &Catalogue) -> Self {
        let ReportedAddon { version, digest, bundle, values } = reported.clone();
        let kubernetes = version.clone().zip(bundle).and_then(|(version, bundle)| {
            let minors = catalogue.get(name)?.release(&version)?.kubernetes;
            let free =
                Choice { version, bundle, kubernetes: None, application: None, values: values.clone() };
            (!is_application(&values) && manifest_digest(&free.lines()) != digest).then_some(minors)
        });
        Self { version, bundle, kubernetes, values, digest, ..Self::default() }
    }

    /// Whether these are its signed lines, as far as that is known.
    pub fn has_lines(&self, lines: &[String]) -> bool {
        if self.lines.is_empty() { self.digest == manifest_digest(lines) } else { self.lines == lines }
    }

    /// Whether it is one of the catalogue. An application can have the same name.
    pub fn is_of_catalogue(&self) -> bool {
        self.version.is_some() && !is_application(&self.values)
    }
}

impl Cluster {
    /// An empty cluster.
    pub fn new(driver: &Name, version: &Version, settings: Settings) -> Self {
        Self {
            driver: driver.clone(),
            version: version.clone(),
            bundle: None,
            upgrading_to: None,
            upgrade_bundle: None,
            upgrade: None,
            is_adopted: false,
            settings,
            options: Values::new(),
            addons: BTreeMap::new(),
        }
    }
}

impl Site {
    /// A site as its verified log describes it.
    ///
    /// # Errors
    /// The signed settings of a cluster are invalid.
    pub fn verified(site: &VerifiedSite) -> Result<Self, Error> {
        let nodes = site.nodes.values().map(|node| Node {
            id: node.id,
            name: node.name.to_string(),
            labels: values(&node.labels),
            cluster: node.cluster.clone(),
            role: node.role,
        });
        let mut clusters = BTreeMap::new();
        for (name, signed) in &site.clusters {
            let settings = Settings::of(signed.settings.as_ref())
                .map_err(|e| Error::refused(format!("The signed settings of {name} are invalid: {e}.")))?;
            let addons = site.addons(name).into_iter().map(|(name, (lines, origin))| {
                (name.clone(), Addon { needs_review: needs_review(site, origin), ..Addon::of_lines(lines) })
            });
            let cluster = Cluster {
                bundle: Some(signed.bundle),
                upgrade_bundle: signed.upgrade.as_ref().map(|upgrade| upgrade.bundle),
                upgrade: signed.upgrade.as_ref().map(|upgrade| upgrade.origin.cites.digest),
                options: values(site.options(name)),
                addons: addons.collect(),
                ..Cluster::new(&signed.driver, &signed.version, settings)
            };
            clusters.insert(name.clone(), cluster);
        }
        let settings = site.objects.iter().filter_map(|(id, object)| {
            let ObjectId::Setting(key) = id else { return None };
            let value =
                object.value.as_ref().filter(|_| object.origin().is_some_and(|it| !site.is_held(it)))?;
            Some((key.clone(), setting_values(value)))
        });
        Ok(Self {
            source: Source::Log,
            nodes: nodes.collect(),
            clusters,
            settings: settings.collect(),
            policy: site.trust.policy().clone(),
            ..Self::default()
        })
    }

    /// A site as its verified report describes it.
    pub fn reported(report: &SiteReport, catalogue: &Catalogue) -> Self {
        let nodes = report.nodes.iter().map(|node| Node {
            id: node.id,
            name: node.name.to_string(),
            labels: node.labels.clone(),
            cluster: node.cluster.clone(),
            role: node.role,
        });
        let clusters = report.clusters.iter().map(|it| {
            let addons = it
                .addons
                .iter()
                .map(|(name, addon)| (name.clone(), Addon::of_report(name, addon, catalogue)));
            let cluster = Cluster {
                bundle: it.bundle,
                upgrading_to: it.upgrading_to.clone(),
                options: it.options.clone(),
                addons: addons.collect(),
                ..Cluster::new(&it.driver, &it.version, it.settings.clone())
            };
            (it.name.clone(), cluster)
        });
        Self {
            nodes: nodes.collect(),
            clusters: clusters.collect(),
            voters: report.nodes.iter().filter(|node| node.voter).map(|node| node.id).collect(),
            settings: report.settings.clone(),
            has_old_agents: report.agents.keys().any(|version| version.starts_with("0.3.")),
            ..Self::default()
        }
    }

    /// The members of a cluster.
    pub fn members<'a>(&'a self, cluster: &'a Name) -> impl Iterator<Item = &'a Node> {
        self.nodes.iter().filter(move |node| node.cluster.as_ref() == Some(cluster))
    }

    pub(crate) fn cluster(&self, name: &Name) -> Result<&Cluster, Error> {
        let absent = || Error::usage(format!("There is no cluster {name}.")).remedy("qb cluster list");
        self.clusters.get(name).ok_or_else(absent)
    }

    /// Changes the clusters as an action will, so that the next request can be planned before this one is signed.
    pub fn assume(&mut self, action: &Action) {
        match action.base() {
            Action::ClusterCreate { cluster, driver, version, bundle, settings } => {
                let settings = Settings::of(settings.as_ref()).unwrap_or_default();
                let new = Cluster { bundle: Some(*bundle), ..Cluster::new(driver, version, settings) };
                self.clusters.entry(cluster.clone()).or_insert(new);
            }
            Action::ClusterUpgrade { cluster, version, bundle, .. } => {
                if let Some(it) = self.clusters.get_mut(cluster) {
                    (it.version, it.bundle, it.upgrading_to) = (version.clone(), Some(*bundle), None);
                }
            }
            Action::ClusterAddonSet { cluster, addon, manifest } => {
                if let Some(it) = self.clusters.get_mut(cluster) {
                    it.addons.insert(addon.clone(), Addon::of_lines(manifest));
                }
            }
            Action::ClusterAttach { cluster, placement: Placement::Explicit { nodes }, .. } => {
                for placed in nodes {
                    if let Some(node) = self.nodes.iter_mut().find(|node| node.id == placed.node) {
                        (node.cluster, node.role) = (Some(cluster.clone()), Some(placed.role));
                    }
                }
            }
            _ => {}
        }
        if let Action::ClusterConfigure(new) = action.inner()
            && let Some(it) = self.clusters.get_mut(&new.cluster)
        {
            let named = action.named_fields();
            it.options.retain(|option, _| !named.is_empty() && !named.contains(option));
            it.options.extend(fields::values(action));
        }
    }
}
