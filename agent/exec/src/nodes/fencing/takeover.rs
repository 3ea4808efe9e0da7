//! What control plane nodes do about other nodes' leases. All of them do it at once: every change names the version or UID that
//! was read, and any of them finishes what another has begun.

use std::convert::Infallible;
use std::path::Path;

use anyhow::Result;
use parking_lot::Mutex;
use qb_drivers::kube::{Node, Pod};
use qb_model::ids::HostName;
use serde_json::json;
use tokio::time::sleep;

use super::record::{Record, fenced_by, is_back, taint_patch};
use super::rules::{LEASE_S, has_expired};
use super::witness::{self, Question, Witness};
use super::{LIMIT, ROUND, RUNTIME, log_change, uptime};
use crate::kubernetes::client::{Api, ApiError, Resource};
use crate::kubernetes::control_plane::ControlPlane;
use crate::kubernetes::watch::connect;
use crate::nodes::failover::rule::has_opted_out;
use crate::service::exec::inner::check_not_held;

/// Objects of a page. Each further page of Nodes also adds to the pause between two rounds.
const PAGE: usize = 50;
/// Seconds without the API that count as an outage. After one, nodes get the time of a lease to write a new record.
const OUTAGE_S: u64 = 30;

/// The file in [`RUNTIME`] with the names of the nodes whose pods are taken over, one on each line.
const TAKEN_FILE: &str = "taken-over";

/// For the executor: an event for each of the `gone` nodes whose takeover the service has seen completed.
pub(crate) async fn events(gone: &[HostName]) -> Vec<String> {
    // There is no such file without fencing.
    let names = tokio::fs::read_to_string(format!("/{RUNTIME}/{TAKEN_FILE}")).await.unwrap_or_default();
    let taken = gone.iter().filter(|host| names.lines().any(|name| name == host.as_str()));
    taken.map(|host| format!("{host} is fenced, so its protected pods were deleted to be replaced")).collect()
}

pub(super) async fn pods_of(api: &mut Api, node: &str) -> Result<Vec<Pod>, ApiError> {
    let mut pods = Vec::new();
    api.for_each(Resource::Pods.all().fields(&format!("spec.nodeName={node}")), PAGE, |pod: Pod| {
        pods.push(pod);
    })
    .await?;
    Ok(pods)
}

/// Deletes the `chosen` pods of a node without waiting for its kubelet.
///
/// # Errors
/// The API does not answer, or has refused a pod; the others are deleted then.
pub(super) async fn delete_pods(
    api: &mut Api,
    node: &str,
    chosen: impl Fn(&Pod) -> bool,
) -> Result<(), ApiError> {
    let (mut pods, mut result) = (pods_of(api, node).await?, Ok(()));
    pods.retain(chosen);
    for pod in pods {
        let object = Resource::Pods.within(&pod.metadata.namespace).named(&pod.metadata.name);
        let options = json!({"gracePeriodSeconds": 0, "preconditions": {"uid": pod.metadata.uid}});
        // A conflict means that its successor has the name already.
        if let Some(refusal) = api.try_delete(&object, &options).await?
            && refusal.status != hyper::StatusCode::CONFLICT
        {
            let cause = refusal.body["message"].as_str().unwrap_or("the API server gives no reason");
            result = Err(ApiError::Other(format!("cannot delete the pod {}: {cause}", pod.full_name())));
        }
    }
    result
}

/// Lifts qb's taints from a Node if its machine is back.
///
/// # Errors
/// The API does not answer or refuses.
pub(crate) async fn lift(api: &mut Api, name: &str) -> Result<(), ApiError> {
    let object = Resource::Nodes.named(name);
    let Some(node) = api.find::<Node>(&object).await? else { return Ok(()) };
    if fenced_by(&node).is_some() && node.is_ready() && is_back(&node, &pods_of(api, name).await?) {
        match api.patch(&object, &taint_patch(&node, None, false)).await {
            Ok(()) => tracing::info!("{name} is back, and takes pods again"),
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Serves as a witness and takes pods over. Never returns, and does nothing on a worker.
pub(super) async fn run(find: impl Fn() -> Option<ControlPlane>, hold: &Path) {
    // The service may start while the node joins.
    let own = &loop {
        match find() {
            Some(own) => break own,
            None => sleep(ROUND * 5).await,
        }
    };
    let witness = Mutex::default();
    let serve = async {
        let mut logged = String::new();
        loop {
            let Err(error) = witness::serve(&witness).await;
            log_change(&mut logged, format!("{error:#}"));
            sleep(ROUND).await;
        }
    };
    let follow = async {
        let mut taker = Taker { own, hold, witness: &witness, listed: 0, not_before: 0 };
        let mut logged = String::new();
        loop {
            let Err(error) = taker.follow().await;
            log_change(&mut logged, format!("cannot check the leases of other nodes: {error}"));
            sleep(ROUND).await;
        }
    };
    tokio::select! {
        () = serve => {}
        () = follow => {}
    }
}

struct Taker<'a> {
    own: &'a ControlPlane,
    hold: &'a Path,
    witness: &'a Mutex<Witness>,
    /// When the Nodes were last read.
    listed: u64,
    /// No takeover begins before this time.
    not_before: u64,
}

impl Taker<'_> {
    async fn follow(&mut self) -> Result<Infallible> {
        let mut api = connect(self.own).await?.with_timeout(LIMIT);
        loop {
            let mut nodes = Vec::new();
            api.for_each(Resource::Nodes.all(), PAGE, |node: Node| nodes.push(node)).await?;
            let now = uptime();
            if now > std::mem::replace(&mut self.listed, now) + OUTAGE_S {
                self.not_before = now + LEASE_S;
            }
            let records =
                nodes.iter().filter_map(|node| Some((node.metadata.name.clone(), Record::of(node)?)));
            self.witness.lock().observe(self.own.own_member()?.address, records.collect(), now);
            let mut result = Ok(());
            for node in &nodes {
                result = result.and(self.check(&mut api, node).await);
            }
            result?;
            let is_taken = |node: &&Node| {
                Record::of(node).is_some_and(|record| fenced_by(node) == Some(record.serial.as_str()))
            };
            let taken = Vec::from_iter(nodes.iter().filter(is_taken).map(|node| node.metadata.name.as_str()));
            std::fs::write(format!("/{RUNTIME}/{TAKEN_FILE}"), taken.join("\n"))?;
            sleep(ROUND * u32::try_from(1 + nodes.len() / PAGE)?).await;
        }
    }

    async fn check(&self, api: &mut Api, node: &Node) -> Result<()> {
        let (name, sent) = (node.metadata.name.as_str(), uptime());
        let Some(record) = Record::of(node) else { return Ok(()) };
        if let Some(serial) = fenced_by(node) {
            check_not_held(self.hold)?;
            if serial == record.serial {
                delete_pods(api, name, |pod| record.covers(pod)).await?;
            }
            return Ok(lift(api, name).await?);
        }
        let is_silent = self.witness.lock().silences.is_silent(name, sent);
        if !is_silent || !record.is_armed(node) || has_opted_out(node) || sent < self.not_before {
            return Ok(());
        }
        check_not_held(self.hold)?;
        let silent = witness::ask(Question::IsSilent, name, &record.key, &record.witnesses).await?;
        if !has_expired(&record.witnesses, &silent, sent, uptime()) {
            return Ok(());
        }
        match api
            .patch(&Resource::Nodes.named(name), &taint_patch(node, Some(&record.serial), record.volumes))
            .await
        {
            Err(error) if error.is_conflict() => return Ok(()),
            tainted => tainted?,
        }
        tracing::info!("the lease of {name} has expired, so its protected pods are taken over");
        Ok(delete_pods(api, name, |pod| record.covers(pod)).await?)
    }
}
