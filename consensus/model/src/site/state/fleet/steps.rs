//! Completes a step with the site's own values, and judges the intent that results.

use std::collections::BTreeSet;

use crate::basics::driver::capabilities;
use crate::basics::ids::{Digest, HostName, Millis, Name, PublicKey};
use crate::fleet::derive::derive;
use crate::fleet::queue::{OpenOrder, Progress};
use crate::fleet::step::{Choice, ENCRYPT_SECRETS, MaintenanceStep, SECRETS_KEY, Step, is_mergeable};
use crate::judgement::judge::{Refusal, Verdict, Verified, judge_derived};
use crate::judgement::token::Entry;
use crate::orders::action::{Action, AuthorizedNode, Holder, NodeRole, PlacedNode};
use crate::orders::fields::{self, ObjectId};
use crate::orders::outcome::Reason;
use crate::orders::statement::SignedBytes;
use crate::site::state::{ClusterPhase, NodeRecord, SiteState};

/// What becomes of a step whose turn it is.
pub(crate) enum Decision {
    /// It waits, for this reason.
    Wait(String),
    /// It concerns nothing at this site.
    Omit,
    /// It is validly signed, and the site already is as ordered.
    Unchanged,
    /// Its intent is recorded, whether it is accepted or rejected.
    Settle { step: Box<Step>, verdict: Box<Verdict> },
    /// Its order ends without an intent.
    Close(Progress, String),
}

fn fail(why: impl std::fmt::Display) -> Decision {
    Decision::Close(Progress::Failed, why.to_string())
}

impl SiteState {
    /// Decides the step with this number at the site's time `now`. `holders` complete a [`Step::Reseal`].
    pub(crate) fn decide_step(
        &self,
        order: &OpenOrder,
        number: usize,
        holders: &[Holder],
        now: Millis,
    ) -> Decision {
        let parsed =
            order.parse(self.site).and_then(|(entry, steps)| Some((entry, steps.into_iter().nth(number)?)));
        let Some((entry, step)) = parsed else { return fail("the stored order cannot be read") };
        let (action, token_uses) = match self.complete_step(&step, holders, now) {
            Ok(completed) => completed,
            Err(decision) => return decision,
        };
        let has_publisher = matches!(action, Action::PublisherAdd { .. }) && self.is_as_ordered(&action);
        let envelope = match derive(self.site, &entry, order.part.as_ref(), number, action, token_uses) {
            Ok(envelope) => envelope.to_bytes(),
            Err(why) => return fail(why),
        };
        let verdict = self.with_context(now, self.feature_level, |context| judge_derived(context, &envelope));
        let without_intent = match &verdict {
            Verdict::Refused(Refusal::Unsigned | Refusal::NotByAuthor(_)) => {
                let why = format!("the key with which {} signed it is not valid at this site", order.by);
                Some(Decision::Close(Progress::Skipped, why))
            }
            Verdict::Refused(Refusal::Busy(reason)) | Verdict::Hold { reason, .. } => {
                Some(Decision::Wait(format!("waits: {reason}")))
            }
            Verdict::Refused(refusal) => Some(fail(refusal)),
            Verdict::Pending { have, need, .. } => Some(fail(format!("it has {have} of {need} signatures"))),
            Verdict::Pass(verified) => self.dry_run(verified),
            // A site that limits its fleet may have accepted the publisher itself. The next step then needs nothing more.
            Verdict::Rejected { .. } if has_publisher => Some(Decision::Omit),
            Verdict::Rejected { .. } | Verdict::Duplicate { .. } => None,
        };
        without_intent
            .unwrap_or_else(|| Decision::Settle { step: Box::new(step), verdict: Box::new(verdict) })
    }

    /// Whether a step is validly signed, and would change nothing only because the site's feature level is too low.
    pub(crate) fn step_needs_level(&self, order: &OpenOrder, number: usize, now: Millis) -> bool {
        let step = order.parse(self.site).and_then(|(_, steps)| steps.into_iter().nth(number));
        let Some(Step::UpgradeCluster(action)) = step else { return false };
        let Action::ClusterUpgrade { cluster, bundle, .. } = action.base() else { return false };
        self.lacks_level_for(&action)
            && self.cluster(cluster).is_some_and(|known| known.can_switch_to(bundle))
            && matches!(self.decide_step(order, number, &[], now), Decision::Unchanged)
    }

    /// Finds out whether an intent would change nothing, or is only too early.
    fn dry_run(&self, verified: &Verified) -> Option<Decision> {
        if self.is_as_ordered(&verified.intent().action) {
            return Some(Decision::Unchanged);
        }
        match self.clone().carry_out(verified).err()? {
            Reason::NoChange { .. } => Some(Decision::Unchanged),
            // Waiting would block the attach that gives this cluster its nodes.
            Reason::ClusterBusy { cluster, .. }
                if self.cluster(&cluster).is_some_and(|known| known.phase == ClusterPhase::Empty) =>
            {
                None
            }
            reason if matches!(reason.code(), "cluster_busy" | "agent_upgrade_running") => {
                Some(Decision::Wait(format!("waits: {reason}")))
            }
            _ => None,
        }
    }

    fn is_as_ordered(&self, action: &Action) -> bool {
        match action.base() {
            // Signing these again has an effect.
            Action::NodeMaintain(_) | Action::AlertChannelTest { .. } => false,
            // The version is not compared, since upgrades change it.
            Action::ClusterCreate { cluster, driver, settings, .. } => {
                self.cluster(cluster).is_some_and(|known| {
                    known.deleting.is_none()
                        && known.driver == *driver
                        && known.settings.chosen() == *settings
                })
            }
            Action::ClusterManage { cluster, nodes: None } => {
                self.cluster(cluster).is_some()
                    && !self.members(cluster).any(|node| self.is_only_watched(node))
            }
            // While its members are still leaving, the cluster is busy and the step waits.
            Action::ClusterDelete { cluster } | Action::ClusterRelease { cluster } => {
                self.cluster(cluster).is_none()
            }
            Action::ClusterUpgrade { cluster, version, bundle, .. } => {
                let may_switch = action.allows_same_version() && !self.lacks_level_for(action);
                self.cluster(cluster).is_some_and(|known| {
                    known.version == *version && !(may_switch && known.can_switch_to(bundle))
                })
            }
            Action::AgentUpgrade { version, .. } => self.agent_upgrade().is_some_and(|last| {
                last.version == *version && self.nodes.keys().all(|node| last.is_done(node))
            }),
            Action::ClusterUpgradeStop { cluster, .. } => self.running_upgrade(Some(cluster)).is_none(),
            Action::AgentUpgradeStop { .. } => self.running_upgrade(None).is_none(),
            Action::PublisherAdd { key, .. } => self.trust.publishers().contains_key(key),
            Action::PublisherRemove { key } => !self.trust.publishers().contains_key(key),
            Action::RelayAdd { key, url } => {
                self.trust.relays().get(key).is_some_and(|relay| relay.url == *url)
            }
            Action::RelayRemove { key } => !self.trust.relays().contains_key(key),
            Action::AdminRemove { admin, .. } => !self.trust.admins().contains_key(admin),
            Action::KeyRevoke { key, .. } => self.trust.key_use(key).is_none(),
            Action::NodeRevoke { node, .. } => !self.nodes.contains_key(node),
            Action::TokenRevoke { token } => !self.tokens.contains_key(token),
            _ => ObjectId::of(action).is_some_and(|object| {
                let old = self.value_of(&object);
                fields::merge(old.as_ref(), action) == old
                    && (old.is_none() || self.held_fields(&object).is_empty())
            }),
        }
    }

    /// Whether somebody has changed an add-on or an option of this order since. The site's health then says nothing
    /// about the order.
    pub(super) fn is_reverted(&self, order: &OpenOrder) -> bool {
        let steps = order.parse(self.site).into_iter().flat_map(|(_, steps)| steps);
        // A rotation always completes to a key that the cluster does not have yet.
        let steps = steps.filter(|step| !matches!(step, Step::RotateKey { .. }));
        let actions = steps.filter_map(|step| Some(self.complete_step(&step, &[], self.log_time).ok()?.0));
        // Of several versions of an add-on, only the last stays.
        let mut addons = BTreeSet::new();
        let mut last = Vec::from_iter(actions).into_iter().rev().filter(|action| {
            !matches!(action, Action::ClusterAddonSet { .. }) || addons.insert(ObjectId::of(action))
        });
        last.any(|action| {
            matches!(
                action.inner(),
                Action::ClusterAddonSet { .. } | Action::ClusterConfigure(_) | Action::ClusterGroupSet(_)
            ) && !self.is_as_ordered(&action)
        })
    }

    /// The action of a step at this site, with the uses of a token that prove it.
    fn complete_step(
        &self,
        step: &Step,
        holders: &[Holder],
        now: Millis,
    ) -> Result<(Action, Vec<SignedBytes>), Decision> {
        let (mut choice, mut token_uses) = (Choice::default(), Vec::new());
        let named = self.members_named(&step.hosts())?;
        let mut is_empty = false;
        match step {
            Step::Do(_) => {}
            Step::SetPolicy(_) => choice.policy = self.trust.policy().clone(),
            Step::RotateKey { cluster } => choice.key = self.next_secrets_key(cluster)?,
            Step::StopUpgrade { cluster } => choice.upgrade = self.running_upgrade(cluster.as_ref()),
            Step::UpgradeCluster(action) => {
                if let Action::ClusterUpgrade { cluster, .. } = action.base() {
                    choice.settings = self.cluster(cluster).and_then(|known| known.settings.chosen());
                }
            }
            Step::UpgradeAgents { .. } => {
                let importance = |node: &&NodeRecord| {
                    (node.seat.is_some(), node.phase.role() == Some(NodeRole::ControlPlane))
                };
                choice.nodes.extend(self.nodes.values().min_by_key(importance).map(|node| node.node));
            }
            Step::UpdateAddon { cluster, addon, if_installed, .. } => {
                choice.lines = self.addon_lines(cluster, addon)?;
                is_empty = *if_installed && choice.lines.is_empty();
            }
            Step::Maintain(wanted) => {
                choice.has_window = self.is_window_held() || !self.maintenance_policy().window.is_empty();
                choice.nodes.extend(
                    self.nodes.values().filter(|node| self.maintains(wanted, node)).map(|node| node.node),
                );
                (choice.until, is_empty) = (wanted.until(now), choice.nodes.is_empty());
            }
            Step::Authorize { token, .. } => {
                for node in named.iter().filter(|node| node.probation) {
                    token_uses.push(self.token_use(node, token)?);
                    choice.authorized.push(AuthorizedNode {
                        node: node.node,
                        host: node.host.clone(),
                        knock: Digest([0; 32]),
                    });
                }
                is_empty = token_uses.is_empty();
            }
            Step::LabelNode { .. } | Step::SetNtp { .. } => {
                choice.nodes.extend(named.iter().map(|node| node.node));
            }
            Step::Attach { cluster, workers, .. } => {
                for node in named.iter().filter(|node| node.phase.cluster() != Some(cluster)) {
                    let role =
                        if workers.contains(&node.host) { NodeRole::Worker } else { NodeRole::ControlPlane };
                    choice.placed.push(PlacedNode { node: node.node, role });
                }
                is_empty = choice.placed.is_empty();
            }
            // The planner asks before the leader has sealed the secret.
            Step::Reseal(_) if holders.is_empty() => return Ok((step.sample(), token_uses)),
            Step::Reseal(_) => choice.holders = holders.to_vec(),
        }
        if is_empty { Err(Decision::Omit) } else { Ok((step.complete(choice), token_uses)) }
    }

    /// The number of the key after the one that encrypts the Secrets of a cluster.
    fn next_secrets_key(&self, cluster: &Name) -> Result<u32, Decision> {
        let options =
            self.value_of(&ObjectId::options(cluster)).as_ref().map(fields::values).unwrap_or_default();
        if options.get(ENCRYPT_SECRETS).is_none_or(|value| value != "on") {
            return Err(fail(format!(
                "there is no key to rotate, because no cluster {cluster} has {ENCRYPT_SECRETS}=on"
            )));
        }
        Ok(options.get(SECRETS_KEY).and_then(|key| key.parse::<u32>().ok()).unwrap_or(1).saturating_add(1))
    }

    /// The intent of the upgrade that is running in this cluster, or without a cluster that of the agents.
    fn running_upgrade(&self, cluster: Option<&Name>) -> Option<Digest> {
        match cluster {
            Some(name) => {
                self.cluster(name)?.upgrade.as_ref().filter(|it| it.rolling()).map(|it| it.cites.digest)
            }
            None => self.agent_upgrade().filter(|it| it.rolling()).map(|it| it.cites.digest),
        }
    }

    /// The members with these names, sorted by key.
    fn members_named(&self, hosts: &[&HostName]) -> Result<Vec<&NodeRecord>, Decision> {
        let found = Vec::from_iter(self.nodes.values().filter(|node| hosts.contains(&&node.host)));
        let count = |host: &HostName| found.iter().filter(|node| node.host == *host).count();
        if let Some(host) = hosts.iter().find(|host| count(host) > 1) {
            return Err(Decision::Wait(format!(
                "waits, because several members are named {host}: revoke or rename all but one"
            )));
        }
        let missing = Vec::from_iter(hosts.iter().filter(|host| count(host) == 0).map(|host| host.as_str()));
        if missing.is_empty() {
            Ok(found)
        } else {
            Err(Decision::Wait(format!("waits for {} to join", missing.join(", "))))
        }
    }

    /// The signature with which a token admitted a node.
    fn token_use(&self, node: &NodeRecord, token: &PublicKey) -> Result<SignedBytes, Decision> {
        let entry =
            self.intents.get(&node.authorized.digest).and_then(|live| Entry::open(&live.envelope).ok());
        // Authorizing also ends a quarantine, which a person must decide.
        match entry.filter(|entry| entry.token() == *token && node.quarantine.is_none()) {
            Some(entry) => Ok(entry.said().token_use.clone()),
            None => Err(Decision::Wait(format!(
                "waits, because {0} is quarantined or did not join with the site's token: qb --site {1} node authorize {0}",
                node.host, self.name
            ))),
        }
    }

    /// The lines of an add-on whose values can be kept; empty if it is not installed.
    fn addon_lines(&self, cluster: &Name, addon: &Name) -> Result<Vec<String>, Decision> {
        let object = ObjectId::Addon(cluster.clone(), addon.clone());
        let Some(Action::ClusterAddonSet { manifest, .. }) = self.value_of(&object) else {
            return Ok(Vec::new());
        };
        if !self.held_fields(&object).is_empty() {
            return Err(fail(format!("a compromised key set the {object}; set it at this site first")));
        }
        if !is_mergeable(&manifest) {
            return Err(fail(format!("the values of the {object} cannot be kept; set it at this site")));
        }
        Ok(manifest)
    }

    fn maintains(&self, step: &MaintenanceStep, node: &NodeRecord) -> bool {
        let cluster = node.phase.cluster().and_then(|name| self.cluster(name));
        let has_pods = cluster.is_some_and(|cluster| capabilities(cluster.driver.as_str()).kubernetes);
        (step.task.may_restart() || has_pods)
            && (step.cluster.is_none() || step.cluster.as_ref() == node.phase.cluster())
            && step.labels.iter().all(|label| node.labels.contains(label))
    }
}
