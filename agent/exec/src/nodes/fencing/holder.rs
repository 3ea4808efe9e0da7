//! Renews this node's lease and keeps its record current, with the kubelet's credential.

use std::collections::BTreeSet;
use std::net::SocketAddrV4;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context as _, Result, ensure};
use parking_lot::Mutex;
use qb_drivers::kube::{Node, Pod};
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::guard::Guard;
use super::record::{FENCE, Record, fenced_by, log_name};
use super::rules::{LEASE_S, Promise, Witnesses};
use super::takeover::{delete_pods, pods_of};
use super::witness::{self, Question};
use super::{
    LIMIT, PROBLEM_FILE, PROMISE_FILE, ROUND, RUNTIME, TICK, log_change, on_host, pods, random, uptime,
    watchdog,
};
use crate::config::options::stored;
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::kubernetes::client::{Api, Resource};
use crate::kubernetes::watch::kubelet::connect_as_kubelet;
use crate::network::firewall::WITNESS_PORT;
use crate::nodes::failover::rule::has_opted_out;

/// The balancer's list of API servers.
const SERVERS: &str = "/var/lib/qb/balancer/servers.json";
/// Seconds without a renewal after which the lease is renewed through the API.
const FALLBACK_S: u64 = 5;
/// Seconds after which the pods are read again although none has started, for changed labels and deleted pods.
const RELIST_S: u64 = 20;

/// The promise of an earlier process.
pub(super) fn stored_promise(dir: &Dir) -> Result<Promise> {
    match stored::read(dir, PROMISE_FILE)? {
        Some(text) => serde_json::from_str(&text).with_context(|| format!("{PROMISE_FILE} is damaged")),
        None => Ok(Promise { key: random()?, ..Promise::default() }),
    }
}

/// An error with its causes. Those of the API client repeat their cause's text.
fn describe(error: &anyhow::Error) -> String {
    let mut texts = Vec::from_iter(error.chain().map(ToString::to_string));
    texts.dedup();
    texts.join(": ")
}

fn witnesses() -> Result<Witnesses> {
    #[derive(serde::Deserialize)]
    struct Servers {
        backends: Vec<SocketAddrV4>,
    }
    let servers: Servers = serde_json::from_slice(&std::fs::read(SERVERS)?)?;
    ensure!(!servers.backends.is_empty(), "it is empty");
    Ok(servers.backends.iter().map(|server| *server.ip()).collect())
}

/// Never returns. A node with an expired lease is silent, or it would prevent the takeover of pods that it has stopped.
pub(super) async fn renew_by_witnesses(name: &str, guard: &Mutex<Guard>) {
    let mut logged = String::new();
    loop {
        let (lease, sent) = (guard.lock().lease.clone(), uptime());
        if lease.is_valid(sent) {
            let all: Witnesses = lease.promise.witnesses.iter().flatten().copied().collect();
            match witness::ask(Question::Renew, name, &lease.promise.key, &all).await {
                Ok(answered) => guard.lock().lease.witnessed(sent, &answered, uptime()),
                Err(error) => {
                    log_change(&mut logged, format!("cannot ask the control plane nodes: {error:#}"));
                }
            }
        }
        sleep(ROUND / 2).await;
    }
}

/// The writer of this node's record.
pub(super) struct Holder<'a> {
    name: &'a str,
    dir: Arc<Dir>,
    guard: &'a Mutex<Guard>,
    api: Option<Api>,
    /// This node's pods, when they were read, and which had started by then.
    pods: Vec<Pod>,
    listed: (u64, BTreeSet<String>),
    /// When the witnesses last failed to renew the lease.
    fell_back: Option<u64>,
}

impl<'a> Holder<'a> {
    pub(super) fn new(name: &'a str, dir: Arc<Dir>, guard: &'a Mutex<Guard>) -> Self {
        Self { name, dir, guard, api: None, pods: Vec::new(), listed: Default::default(), fell_back: None }
    }

    /// Never returns.
    pub(super) async fn run(&mut self) {
        let mut logged = String::new();
        loop {
            let problem = self.round(false).await.unwrap_or_else(|error| describe(&error));
            // A missing file raises the alert, too.
            _ = std::fs::write(Path::new("/").join(RUNTIME).join(PROBLEM_FILE), &problem);
            log_change(&mut logged, problem);
            sleep(ROUND).await;
        }
    }

    /// Returns once the record is removed and the watchdog is disarmed. The pods keep running.
    pub(super) async fn withdraw(&mut self) {
        let mut logged = String::new();
        while let Err(error) = self.round(true).await {
            log_change(&mut logged, format!("cannot withdraw from fencing: {}", describe(&error)));
            sleep(TICK).await;
        }
    }

    /// Returns why pods are not fully protected; empty if they are.
    async fn round(&mut self, is_ending: bool) -> Result<String> {
        let mut api = match self.api.take() {
            Some(api) => api,
            None => timeout(LIMIT, connect_as_kubelet())
                .await
                .context("no API server answers")??
                .with_timeout(LIMIT),
        };
        let problem = self.publish(&mut api, is_ending).await?;
        self.api = Some(api);
        Ok(problem)
    }

    async fn publish(&mut self, api: &mut Api, is_ending: bool) -> Result<String> {
        let object = Resource::Nodes.named(self.name);
        let found: Option<Node> = api.find(&object).await?;
        let (exists, node) = (found.is_some(), found.unwrap_or_default());
        let (old, is_fenced) = (Record::of(&node).unwrap_or_default(), fenced_by(&node).is_some());
        if is_fenced && !old.pods.is_empty() {
            ensure!(
                self.guard.lock().stop_pods()?,
                "this node's pods were taken over, and are not stopped yet"
            );
            delete_pods(api, self.name, |pod| old.covers(pod)).await?;
        }
        let (lease, now, started) =
            (self.guard.lock().lease.clone(), uptime(), pods::started(Path::new("/")));
        let is_due = !lease.is_valid(now + LEASE_S - FALLBACK_S);
        // After the Node, so that no pod is unblocked that a takeover has deleted.
        let is_listed = is_due || is_ending || now >= self.listed.0 + RELIST_S || started != self.listed.1;
        if is_listed {
            (self.pods, self.listed) = (pods_of(api, self.name).await?, (now, started));
        }
        let usable =
            watchdog::check().and_then(|()| witnesses().with_context(|| format!("cannot read {SERVERS}")));
        let mut problem = usable.as_ref().err().map(|error| format!("{error:#}"));
        let is_wanted = exists && !is_ending && !has_opted_out(&node) && on_host::is_on(&self.dir)?;
        // After an expiry the first record names no pods, so that they start again even if the watchdog is gone.
        let protects = is_wanted && !is_fenced && usable.is_ok() && lease.is_valid(now);
        let running =
            Vec::from_iter(self.pods.iter().filter(|pod| protects && self.listed.1.contains(&log_name(pod))));
        let (key, witnesses) = (&lease.promise.key, witnesses().unwrap_or_default());
        let (mut record, mut promise) = Record::new(&node, key, &witnesses, &running);
        let extended = self.guard.lock().extend(&promise);
        if let Err(error) = extended {
            problem = Some(format!("{error:#}"));
            (record, promise) = Record::new(&node, key, &witnesses, &[]);
        }
        record.serial.clone_from(&old.serial);
        // The guard may have blocked a pod that began after the list of an earlier write.
        let is_stuck = |pod: &Pod| !pod.is_terminating() && pods::is_blocked(Path::new("/"), &log_name(pod));
        let has_stuck = is_listed && self.pods.iter().any(is_stuck);
        if is_due || is_ending || has_stuck || record != old || promise != lease.promise {
            if !is_listed {
                self.pods = pods_of(api, self.name).await?;
            }
            if !promise.pods.is_empty() {
                self.store(lease.promise.and(&promise)).await?;
            }
            record.serial = random()?;
            let (text, sent) = ((!is_ending).then(|| json!(record).to_string()), uptime());
            if exists {
                let metadata =
                    json!({"resourceVersion": node.metadata.resource_version, "annotations": {FENCE: text}});
                // The status takes annotations, too. A webhook for Nodes may run in a pod that waits for this write.
                api.patch(&object.status(), &json!({"metadata": metadata}))
                    .await
                    .context("cannot annotate this Node")?;
            }
            self.confirm(sent, promise.clone())?;
        }
        self.store(promise).await?;
        if is_due && lease.is_valid(now) {
            self.fell_back = Some(now);
        }
        if self.fell_back.is_some_and(|at| now < at + LEASE_S) {
            problem.get_or_insert(format!(
                "too few control plane nodes answer at {WITNESS_PORT}/udp, so an outage of the API would stop protected pods; open that port"
            ));
        }
        Ok(problem.filter(|_| is_wanted).unwrap_or_default())
    }

    /// Acts on a record that the API has accepted. Deleted pods stay blocked, since the kubelet may not know of that yet.
    fn confirm(&self, sent: u64, promise: Promise) -> Result<()> {
        let mut guard = self.guard.lock();
        if promise.pods.is_empty() || uptime() < sent + LEASE_S {
            for pod in self.pods.iter().filter(|pod| !pod.is_terminating()) {
                pods::unblock(Path::new("/"), &log_name(pod))
                    .with_context(|| format!("cannot unblock {}", pod.full_name()))?;
            }
        }
        guard.lease.written(sent, promise);
        guard.tick();
        Ok(())
    }

    /// Stores a promise if it has changed. A slow disk must not delay the datagrams, so another thread does it.
    async fn store(&self, promise: Promise) -> Result<()> {
        let dir = Arc::clone(&self.dir);
        let write = move || -> Result<()> {
            let text = (!promise.pods.is_empty()).then(|| json!(promise).to_string());
            if stored::read(&dir, PROMISE_FILE)?.as_deref() != text.as_ref() {
                match text {
                    Some(text) => stored::write(&dir, PROMISE_FILE, &text)?,
                    None => dir.remove(&rel_path(PROMISE_FILE)?)?,
                }
            }
            Ok(())
        };
        tokio::task::spawn_blocking(write).await?
    }
}
