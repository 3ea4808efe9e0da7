//! Gives all Nodes the labels and taints of their groups, from one control plane node. It compares what each kubelet runs
//! with, and only then lifts the taint of a node that has joined. Can be repeated and interrupted anywhere.

use std::collections::BTreeMap;
use std::time::Duration;

use qb_drivers::access::BINDING_LABEL;
use qb_drivers::groups::marks::{self, Before, RECORDS};
use qb_drivers::groups::rollout::GroupMember;
use qb_drivers::groups::{self, Effective, RUNTIME, Settings, files};
use qb_drivers::kube::{ConfigMap, Node, Texts};
use qb_drivers::records::NAMESPACE;
use qb_model::board::PendingNode;
use qb_model::ids::Name;
use serde_json::json;
use tokio::time::Instant;

use super::VerifiedGroups;
use crate::kubernetes::client::Resource::{ConfigMaps, Nodes};
use crate::kubernetes::client::{Api, ApiError};
use crate::kubernetes::watch::connect_balanced;
use crate::service::exec::Exec;
use crate::service::progress::StepError;

/// Time limit of a request.
const LIMIT: Duration = Duration::from_secs(10);
/// For how long a kubelet's configuration is not read again.
const VERIFIED_FOR: Duration = Duration::from_secs(600);
/// After so many kubelets that hang, the others are not read in this round.
const MOST_TIMEOUTS: u32 = 3;
/// How often Nodes are read and patched while others change them at the same time.
const ATTEMPTS: u32 = 3;

/// A member with what it is to have.
struct Desired<'a> {
    member: &'a GroupMember,
    effective: Effective,
    /// What keeps it from taking pods.
    pending: Option<PendingNode>,
}

fn pending(member: &GroupMember, has_failed: bool, text: String) -> PendingNode {
    PendingNode { host: member.host.to_string(), has_failed, text }
}

impl Exec {
    /// Updates the Nodes of these members, and returns those that lack something.
    ///
    /// # Errors
    /// This machine is held or runs no control plane, or the API does not answer.
    pub(crate) async fn group_nodes(
        &self,
        VerifiedGroups { cluster, groups }: VerifiedGroups,
        members: &[GroupMember],
    ) -> Result<Vec<PendingNode>, StepError> {
        self.0.check_not_held()?;
        self.0.check_not_adopted(&cluster)?;
        let (mut api, mut timeouts, mut all) = (self.connect_for_groups(&cluster).await?, 0, Vec::new());
        if !groups.is_empty() || members.iter().any(|member| !member.is_applied) {
            crate::config::kubelet_restart::grant(&mut api).await;
        }
        self.with_memory(&cluster, |memory| {
            memory
                .verified
                .retain(|host, _| members.iter().any(|one| one.is_applied && one.host.as_str() == host));
        });
        for member in members {
            let effective = Effective::of(&groups, &member.labels);
            let lacks = match member.is_applied {
                false => Some(pending(member, false, "its kubelet has not been checked yet".to_owned())),
                true if timeouts == MOST_TIMEOUTS => None,
                true => match self.kubelet_mismatch(&cluster, &mut api, member, &effective.settings).await {
                    Err(error) if error.is_timeout() => {
                        (api, timeouts) = (self.connect_for_groups(&cluster).await?, timeouts + 1);
                        None
                    }
                    found => found?.map(|text| pending(member, true, text)),
                },
            };
            all.push(Desired { member, effective, pending: lacks });
        }
        let mut failed = BTreeMap::new();
        for _ in 0..ATTEMPTS {
            failed = mark(&mut api, &all).await?;
            if failed.values().all(|node| node.has_failed) {
                break;
            }
        }
        Ok(all
            .into_iter()
            .filter_map(|one| failed.remove(one.member.host.as_str()).or(one.pending))
            .collect())
    }

    async fn connect_for_groups(&self, cluster: &Name) -> Result<Api, ApiError> {
        Ok(connect_balanced(&self.0, cluster).await?.with_timeout(LIMIT))
    }

    /// How a running kubelet differs from its settings. For one that cannot be read, its node's own check counts alone:
    /// `/configz` may be off, and a serving certificate may not be approved yet.
    async fn kubelet_mismatch(
        &self,
        cluster: &Name,
        api: &mut Api,
        member: &GroupMember,
        settings: &Settings,
    ) -> Result<Option<String>, ApiError> {
        let (host, digest) = (member.host.to_string(), groups::digest(settings));
        let last = self.with_memory(cluster, |memory| memory.verified.get(&host).copied());
        if settings.keys().all(|name| name == RUNTIME)
            || last.is_some_and(|(of, at)| of == digest && at.elapsed() < VERIFIED_FOR)
        {
            return Ok(None);
        }
        let answer = api.get(&Nodes.named(&host).kubelet_configuration()).await;
        match answer.as_ref().ok().map(|answer| &answer["kubeletconfig"]).filter(|config| config.is_object())
        {
            Some(running) => {
                if let Some(how) = files::mismatch(settings, running) {
                    let remedy =
                        "remove what overrides it, such as a file in its --config-dir, and restart it";
                    return Ok(Some(format!("its kubelet runs with {how}; {remedy}")));
                }
            }
            None => {
                tracing::warn!("cannot verify the settings of {host}: its /configz is not readable");
            }
        }
        self.with_memory(cluster, |memory| memory.verified.insert(host, (digest, Instant::now())));
        match answer {
            Err(error) if !error.is_refusal() => Err(error),
            _ => Ok(None),
        }
    }
}

/// Patches the Nodes between two writes of the records. Returns those that could not be patched, by name.
async fn mark(api: &mut Api, all: &[Desired<'_>]) -> Result<BTreeMap<String, PendingNode>, ApiError> {
    let map = api.find::<ConfigMap>(&ConfigMaps.within(NAMESPACE).named(RECORDS)).await?;
    let mut nodes = BTreeMap::new();
    let take = |node: Node| {
        nodes.insert(node.metadata.name.clone(), node);
    };
    api.for_each(Nodes.all(), 50, take).await?;
    let (mut records, mut changes, mut failed) = (BTreeMap::new(), Vec::new(), BTreeMap::new());
    for Desired { member, effective, pending: lacks } in all {
        let host = member.host.as_str();
        let before = map.as_ref().map(|map| marks::record(map, host)).unwrap_or_default();
        if let Some(node) = nodes.get(host) {
            let change = marks::changes(effective, &member.own, &before, node, lacks.is_none());
            records.insert(host, change.extended.clone());
            changes.push((*member, change));
            continue;
        }
        if !effective.groups.is_empty() || !before.is_empty() {
            failed.insert(host.to_owned(), pending(member, false, "it has no Node in Kubernetes".to_owned()));
        }
        records.insert(host, before);
    }
    let map = store(api, map, &records).await?;
    for (member, change) in changes {
        let host = member.host.as_str();
        let patched = match &change.patch {
            Some(patch) => api.patch(&Nodes.named(host), patch).await,
            None => Ok(()),
        };
        match patched {
            Ok(()) => drop(records.insert(host, change.settled)),
            Err(error) if error.is_refusal() => {
                let text = format!("cannot set its labels and taints: {error}; it is tried again");
                failed.insert(host.to_owned(), pending(member, !error.is_conflict(), text));
            }
            Err(error) => return Err(error),
        }
    }
    store(api, map, &records).await.map(|_| failed)
}

/// Replaces the records in the ConfigMap that was read as `map`, if they differ, and returns it as it is then. Records of
/// nodes that have left are dropped.
async fn store(
    api: &mut Api,
    map: Option<ConfigMap>,
    records: &BTreeMap<&str, Before>,
) -> Result<Option<ConfigMap>, ApiError> {
    let kept = records.iter().filter(|(_, record)| !record.is_empty());
    let new = Texts::from_iter(kept.map(|(host, record)| ((*host).to_owned(), json!(record).to_string())));
    let is_current = |map: Option<&ConfigMap>| map.map_or(new.is_empty(), |map| map.data == new);
    if is_current(map.as_ref()) {
        return Ok(map);
    }
    let (all, path) = (ConfigMaps.within(NAMESPACE), ConfigMaps.within(NAMESPACE).named(RECORDS));
    if let Some(map) = map {
        let data = BTreeMap::from_iter(map.data.keys().chain(new.keys()).map(|host| (host, new.get(host))));
        let metadata = json!({"resourceVersion": map.metadata.resource_version});
        api.patch(&path, &json!({"metadata": metadata, "data": data})).await?;
    } else {
        let metadata = json!({"name": RECORDS, "labels": {BINDING_LABEL.0: BINDING_LABEL.1}});
        api.create(&all, &json!({"metadata": metadata, "data": new})).await?;
    }
    let stored = api.find::<ConfigMap>(&path).await?;
    match is_current(stored.as_ref()) {
        true => Ok(stored),
        false => Err(ApiError::Other(format!("another node has changed the ConfigMap {RECORDS}"))),
    }
}
