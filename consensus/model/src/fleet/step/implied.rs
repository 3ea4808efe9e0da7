//! The actions that a step allows. The site builds them and verifiers check them with the same function.

use super::{SECRETS_KEY, SITE_WINDOW_IF_SET, Step, addon};
use crate::basics::ids::{Digest, Millis, NodeId};
use crate::orders::action::{
    Action, AuthorizedNode, ClusterOptions, Holder, Label, Maintenance, NodeRole, PlacedNode, Placement,
    Policy, SITE_WINDOW, TimeServers,
};
use crate::orders::intent::Intent;
use crate::orders::settings::ChosenSettings;
use crate::orders::statement::{SignedBytes, TokenUse};

/// Stands for a node that the site chooses. It is the base point of ed25519, so it passes the checks of keys.
pub(super) const PLACEHOLDER: NodeId = {
    let mut key = [0x66; 32];
    key[0] = 0x58;
    NodeId(key)
};

/// The values that a site adds to a step. Each kind of step reads only its own. Lists are sorted by node.
#[derive(Debug, Default)]
pub struct Choice {
    /// The settings of the cluster to upgrade.
    pub settings: Option<ChosenSettings>,
    /// The nodes that the step names or selects.
    pub nodes: Vec<NodeId>,
    /// The nodes whose probation ends.
    pub authorized: Vec<AuthorizedNode>,
    /// The nodes to attach.
    pub placed: Vec<PlacedNode>,
    /// Those who get a sealed secret.
    pub holders: Vec<Holder>,
    /// The intent of the upgrade to stop.
    pub upgrade: Option<Digest>,
    /// The end of maintenance.
    pub until: Millis,
    /// The lines of an add-on whose values are kept.
    pub lines: Vec<String>,
    /// Whether the site has a maintenance window.
    pub has_window: bool,
    /// The policy whose other settings are kept.
    pub policy: Policy,
    /// The number of the next key for Secrets.
    pub key: u32,
}

impl Choice {
    fn of(action: &Action) -> Self {
        let mut choice = Self::default();
        match action.inner().clone() {
            Action::ClusterUpgrade { settings, .. } => choice.settings = settings,
            Action::AgentUpgrade { first, .. } => choice.nodes = first,
            Action::NodeMaintain(order) => {
                choice.has_window = order.window == SITE_WINDOW;
                (choice.nodes, choice.until) = (order.nodes, order.until_ms);
            }
            Action::PolicySet { policy } => choice.policy = policy,
            Action::ClusterConfigure(new) => {
                choice.key = new.options.first().and_then(|option| option.value.parse().ok()).unwrap_or(0);
            }
            Action::ClusterAddonSet { manifest, .. } => choice.lines = manifest,
            Action::ClusterUpgradeStop { upgrade, .. } | Action::AgentUpgradeStop { upgrade } => {
                choice.upgrade = Some(upgrade);
            }
            Action::NodeLabel { node, .. } | Action::NodeNtp(TimeServers { node, .. }) => {
                choice.nodes = vec![node];
            }
            Action::NodeAuthorize { nodes } => choice.authorized = nodes,
            Action::ClusterAttach { placement: Placement::Explicit { nodes }, .. } => choice.placed = nodes,
            Action::BackupTargetSet(target) => choice.holders = target.writers,
            Action::AlertChannelSet(channel) => choice.holders = channel.senders,
            _ => {}
        }
        choice
    }
}

impl Step {
    /// The action of this step with these values.
    pub fn complete(&self, choice: Choice) -> Action {
        let node = choice.nodes.first().copied().unwrap_or(PLACEHOLDER);
        let upgrade = choice.upgrade.unwrap_or(Digest([0; 32]));
        match self.clone() {
            Self::Do(action) => action,
            Self::StopUpgrade { cluster: Some(cluster) } => Action::ClusterUpgradeStop { cluster, upgrade },
            Self::StopUpgrade { cluster: None } => Action::AgentUpgradeStop { upgrade },
            Self::UpgradeCluster(action) => {
                let (drain, mut upgrade) = (action.drain_choices(), action.into_base());
                if let Action::ClusterUpgrade { settings, .. } = &mut upgrade {
                    *settings = choice.settings;
                }
                upgrade.with_drain(drain)
            }
            Self::UpgradeAgents { bundle, version, batch } => {
                Action::AgentUpgrade { bundle, version, first: vec![node], batch }
            }
            Self::UpdateAddon { cluster, addon, manifest, reset, .. } => Action::ClusterAddonSet {
                cluster,
                addon,
                manifest: addon::merge(&manifest, &choice.lines, &reset),
            },
            Self::Maintain(step) => Action::NodeMaintain(Maintenance {
                until_ms: choice.until,
                name: step.name,
                task: step.task,
                nodes: choice.nodes,
                batch: step.batch,
                window: match step.window.as_str() {
                    SITE_WINDOW_IF_SET if choice.has_window => SITE_WINDOW.to_owned(),
                    SITE_WINDOW_IF_SET => String::new(),
                    given => given.to_owned(),
                },
                every_days: step.every_days,
            })
            .with_drain(step.drain),
            Self::Authorize { .. } => Action::NodeAuthorize { nodes: choice.authorized },
            Self::LabelNode { set: mut labels, remove: mut fields, .. } => {
                labels.sort_by(|a, b| a.key.cmp(&b.key));
                fields.extend(labels.iter().map(|label| label.key.clone()));
                fields.sort();
                Action::WithFields { order: Box::new(Action::NodeLabel { node, labels }), fields }
            }
            Self::Attach { cluster, ignore, .. } => Action::ClusterAttach {
                cluster,
                placement: Placement::Explicit { nodes: choice.placed },
                ignore: (!ignore.is_empty()).then_some(ignore),
            },
            Self::SetPolicy(changes) => Action::PolicySet { policy: changes.apply(choice.policy) },
            Self::SetNtp { servers, .. } => Action::NodeNtp(TimeServers { node, servers }),
            Self::RotateKey { cluster } => {
                let options =
                    vec![Label { key: SECRETS_KEY.to_owned(), value: choice.key.max(2).to_string() }];
                let order = Box::new(Action::ClusterConfigure(ClusterOptions { cluster, options }));
                Action::WithFields { order, fields: vec![SECRETS_KEY.to_owned()] }
            }
            Self::Reseal(mut action) => {
                match &mut action {
                    Action::BackupTargetSet(target) => target.writers = choice.holders,
                    Action::AlertChannelSet(channel) => channel.senders = choice.holders,
                    _ => {}
                }
                action
            }
        }
    }

    /// Its action with placeholders for the open values. It has the name, rights and feature level of the real one.
    pub fn sample(&self) -> Action {
        let node = PLACEHOLDER;
        let host = self.hosts().first().copied().cloned();
        let choice = Choice {
            nodes: vec![node],
            authorized: Vec::from_iter(host.map(|host| AuthorizedNode {
                node,
                host,
                knock: Digest([0; 32]),
            })),
            placed: vec![PlacedNode { node, role: NodeRole::Worker }],
            holders: Vec::from_iter(self.sealed().map(|(_, holder)| Holder { node, ..holder.clone() })),
            ..Choice::default()
        };
        self.complete(choice)
    }

    /// For `Reseal`: the URL that the secret belongs to, and its only holder.
    pub fn sealed(&self) -> Option<(&str, &Holder)> {
        let (url, holders) = match self {
            Self::Reseal(Action::BackupTargetSet(target)) => (&target.url, &target.writers),
            Self::Reseal(Action::AlertChannelSet(channel)) => (&channel.url, &channel.senders),
            _ => return None,
        };
        if let [holder] = holders.as_slice() { Some((url, holder)) } else { None }
    }

    /// Whether a site may turn this step into the action of `intent`. This needs no state, so it cannot tell which node
    /// has which name; replicas check that, too.
    ///
    /// A derived `node.authorize` proves membership to others, and anybody can assemble one. So `token_uses` must hold
    /// the token's signature for each of its nodes, in the same sequence. For other steps it must be empty.
    pub fn implies(&self, intent: &Intent, token_uses: &[SignedBytes]) -> bool {
        let choice = Choice::of(&intent.action);
        let is_allowed = match self {
            Self::Authorize { token, hosts } => {
                let is_proved = |(node, proof): (&AuthorizedNode, &SignedBytes)| {
                    #[cfg(mutant)]
                    if crate::mutant::planted("fleet-authorizes-any-key") {
                        return true;
                    }
                    let names_node = |used: &TokenUse| used.site == intent.site && used.node == node.node;
                    hosts.contains(&node.host)
                        && proof.key == *token
                        && proof.open::<TokenUse>().is_ok_and(|used| names_node(used.value()))
                };
                token_uses.len() == choice.authorized.len()
                    && token_uses.len() <= hosts.len()
                    && choice.authorized.iter().zip(token_uses).all(is_proved)
            }
            _ if !token_uses.is_empty() => false,
            Self::Attach { control_plane, workers, .. } => {
                let count = |role| choice.placed.iter().filter(|placed| placed.role == role).count();
                count(NodeRole::ControlPlane) <= control_plane.len()
                    && count(NodeRole::Worker) <= workers.len()
            }
            Self::Maintain(step) => choice.until <= step.until(intent.expires_ms),
            _ => true,
        };
        is_allowed && self.complete(choice) == intent.action
    }
}
