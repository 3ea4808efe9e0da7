//! Starts a site that `qb apply` has prepared: the first machine founds it and has it join its fleet.
//! [`qb_model::fleet::bootstrap`] decides what is signed.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use qb_backup::DataKey;
use qb_model::action::{ClusterSecret, SecretScope};
use qb_model::charter::Charter;
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::fleet::bootstrap::{Bootstrap, Keys, founder_seed};
use qb_model::intent::Intent;
use qb_model::limits::{ENROLMENT_BYTES, TOKEN_LIFE_MS};
use qb_model::outcome::Outcome;
use qb_model::standing::Holder;
use qb_model::state::Applied;
use qb_model::{HostName, NodeId};
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize as _, Zeroizing};

use super::founding;
use super::knock::token::{self, JoinToken};
use crate::context::node::Node;
use crate::context::{enrolment, files};
use crate::messages::{Propose, ProposeAnswer};
use crate::site::proposals::Proposer;

/// The file of [`Stored`] in the state directory.
const FILE: &str = "bootstrap.json";
/// Largest size of that file in bytes.
const MAX_BYTES: u64 = 2 * ENROLMENT_BYTES as u64;
/// How long members of a site that exists already get to answer this machine's knock.
const KNOCK_FIRST: Duration = Duration::from_secs(2);
/// How long one intent may take.
const DEADLINE: Duration = Duration::from_secs(15);
/// The first pause after a failure. It doubles up to [`MAX_PAUSE`].
const MIN_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(600);

/// What a machine keeps of the bootstrap after its token is erased.
#[derive(Serialize, Deserialize)]
struct Stored {
    plan: Bootstrap,
    /// The seed of the founder's key.
    seed: [u8; 32],
}

impl Drop for Stored {
    fn drop(&mut self) {
        self.seed.zeroize();
    }
}

fn load(node: &Node) -> Result<Option<Stored>> {
    let bytes = files::read_secret(&node.config.state.join(FILE), MAX_BYTES)?.map(Zeroizing::new);
    // The parser's message could quote the secret.
    let damaged = |_| anyhow::anyhow!("{FILE} in the state directory is damaged");
    bytes.map(|bytes| serde_json::from_slice(&bytes).map_err(damaged)).transpose()
}

/// The instructions in the stored enrolment file; `None` for a site that people founded.
fn instructions(state: &Path) -> Result<Option<Bootstrap>> {
    let file = files::read_bounded(&state.join(enrolment::STORED_COPY), ENROLMENT_BYTES as u64)?;
    Ok(file.as_deref().and_then(qb_model::enrolment::bootstrap))
}

/// The name that this machine takes instead of its own, because the site's row lists it with or without a domain.
/// Orders name machines as the row does, while installers and DHCP often add a domain.
pub fn listed_name(state: &Path, configured: Option<&HostName>) -> Option<HostName> {
    // The agent's start reports an unreadable file and an invalid name.
    let plan = instructions(state).ok()??;
    other_spelling(&plan.hosts, &crate::host::name(configured).ok()?).cloned()
}

/// The only listed name that is `own` with a domain added or removed, unless `own` itself is listed.
fn other_spelling<'a>(listed: &'a [HostName], own: &HostName) -> Option<&'a HostName> {
    let extends = |long: &HostName, short: &HostName| {
        long.as_str().strip_prefix(short.as_str()).is_some_and(|domain| domain.starts_with('.'))
    };
    let mut found = listed.iter().filter(|name| extends(name, own) || extends(own, name));
    found.next().filter(|_| found.next().is_none() && !listed.contains(own))
}

/// Stores the founder's key, if the token is the one that this site is bootstrapped with.
///
/// # Errors
/// A file cannot be read or written, or the enrolment file lacks the instructions.
pub fn prepare(node: &Node, token: &JoinToken) -> Result<()> {
    if Keys::of(&Charter::verify(&node.enrolment.charter)?)
        .is_none_or(|keys| keys.token != token.key().public_key())
    {
        return Ok(());
    }
    let Some(plan) = instructions(&node.config.state)? else {
        bail!(
            "the enrolment file has no instructions for it: use the one that `qb apply` wrote with the token"
        );
    };
    let stored = Stored { plan, seed: founder_seed(token.key()) };
    let bytes = Zeroizing::new(serde_json::to_vec(&stored)?);
    Ok(files::write_atomic(&node.config.state.join(FILE), &bytes, 0o600)?)
}

/// Does this machine's part of the bootstrap, and erases the founder's key a week after the site has joined its fleet.
/// Returns at once on a machine without that key.
///
/// # Errors
/// The key's file cannot be read or erased.
pub async fn run(node: &Node, proposer: &Proposer) -> Result<()> {
    let Some(stored) = load(node)? else { return Ok(()) };
    if node.admission.record().founding.is_some() || may_found(node, &stored.plan).await {
        start_site(node, proposer, &stored).await;
    }
    drop(stored);
    let is_over = || {
        let joined = node.site().trust().log().first().map(|entry| entry.log_time);
        joined.is_some_and(|at| node.site_now().since(at) > TOKEN_LIFE_MS)
    };
    while !is_over() {
        node.next_round(MAX_PAUSE).await;
    }
    files::erase(&node.config.state.join(FILE), MAX_BYTES)?;
    Ok(())
}

/// Waits until it is known whether this machine has to found the site. One that is reinstalled with the same files must
/// not found it a second time, so the relay has to confirm that the site has no members.
async fn may_found(node: &Node, plan: &Bootstrap) -> bool {
    let host = node.facts().host;
    let Some(first) = plan.hosts.first().filter(|_| !node.admission.is_admitted()) else { return false };
    if *first != host {
        tracing::info!("the machine named {first} founds this site; this machine is named {host}");
        return false;
    }
    tracing::info!("this machine founds the site as soon as it reaches the relay");
    node.wait_seal_key().await;
    tokio::time::sleep(KNOCK_FIRST).await;
    while !is_founded_by_another(node) {
        if node.admission.relay_knows_members().is_some() {
            return true;
        }
        node.next_round(MIN_PAUSE).await;
    }
    tracing::warn!("the site is founded already, so this machine asks to be admitted instead");
    false
}

fn is_founded_by_another(node: &Node) -> bool {
    let admission = &node.admission;
    admission.record().admit.is_some()
        || admission.founded_elsewhere().is_some()
        || admission.relay_knows_members() == Some(true)
}

/// Signs and submits the founder's intents until the site has joined its fleet.
async fn start_site(node: &Node, proposer: &Proposer, stored: &Stored) {
    let (key, mut pause) = (SecretKey::from_bytes(&stored.seed), MIN_PAUSE);
    while let Some(intent) = stored.plan.next(&node.site(), node.id(), node.site_now()) {
        if !node.site().founded() && is_founded_by_another(node) {
            return;
        }
        if let Err(why) = submit(node, proposer, &intent, &key).await {
            tracing::warn!("the bootstrap step {} failed and will be repeated: {why}", intent.action.name());
            tokio::time::sleep(pause).await;
            pause = MAX_PAUSE.min(pause * 2);
        }
    }
    token::erase(node.config.join_token.as_deref(), &node.config.state);
}

async fn submit(node: &Node, proposer: &Proposer, intent: &Intent, key: &SecretKey) -> Result<()> {
    let envelope = intent.sign(&[key])?.to_bytes();
    if intent.anchor.index == 0 {
        match node.admission.record().founding {
            Some(_) => founding::resume(node, proposer).await?,
            None => founding::found_site(node, proposer, &envelope).await?,
        }
        return Ok(());
    }
    let applied = match proposer.submit(&Propose::Intent(envelope), DEADLINE).await {
        ProposeAnswer::Applied(bytes) => {
            postcard::from_bytes(&bytes).map_err(qb_model::wire::WireError::from)?
        }
        ProposeAnswer::Refused { text, .. }
        | ProposeAnswer::Held(text)
        | ProposeAnswer::Unavailable(text) => {
            bail!(text)
        }
        ProposeAnswer::Unknown | ProposeAnswer::NotLeader(_) => bail!("the site did not decide in time"),
    };
    match applied {
        Applied::Intent { outcome: Outcome::Accepted { .. }, index, .. } => {
            let is_current = node.wait_state(DEADLINE, |state| state.chain_head().0 >= index).await;
            ensure!(is_current, "this node has not caught up with the leader");
            Ok(())
        }
        Applied::Intent { outcome: Outcome::Rejected(reason), .. } => bail!("{reason}"),
        other => bail!("the site did not accept it: {other:?}"),
    }
}

/// Opens a secret that `qb apply` sealed to the founder's key, and seals it to these nodes. The result is sorted.
///
/// # Errors
/// This machine does not have the key, or the secret was sealed for something else.
pub fn reseal(node: &Node, url: &str, sealed: &Holder, to: &[NodeId]) -> Result<Vec<Holder>, String> {
    let site = node.enrolment.site;
    let stored = load(node).map_err(|e| e.to_string())?;
    let secret = stored.and_then(|stored| qb_backup::open_secret(site, url, sealed, &stored.seed));
    let secret = secret.ok_or_else(|| {
        format!(
            "{} does not have the bootstrap key that opens the secret: run `qb apply` again",
            node.facts().host
        )
    })?;
    let seal = |node: &NodeId| qb_backup::seal_secret(site, url, *node, &secret).map_err(|e| e.to_string());
    std::collections::BTreeSet::from_iter(to).into_iter().map(seal).collect()
}

/// Opens the key of a cluster's secret that `qb apply` sealed to the founder's key. None if it was sealed to others, or
/// if this machine does not have that key.
///
/// # Errors
/// The key's file cannot be read.
pub fn open_key(node: &Node, scope: &SecretScope, secret: &ClusterSecret) -> Result<Option<DataKey>> {
    let Some(stored) = load(node)? else { return Ok(None) };
    let open = |holder| DataKey::open(node.enrolment.site, (scope, secret.key), holder, &stored.seed);
    Ok(secret.holders.iter().find_map(open))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_is_recognized_with_or_without_its_domain() {
        let name = |text: &str| text.parse::<HostName>().unwrap();
        let listed = ["lyon-1", "lyon-2.example.com", "till.a", "till.b", "db", "db.a"].map(name);
        for (own, expected) in [
            ("lyon-1.example.com", Some("lyon-1")),
            ("lyon-2", Some("lyon-2.example.com")),
            ("lyon-2.example.org", None),
            ("lyon-10", None),
            ("till", None),
            ("db.a", None),
        ] {
            assert_eq!(other_spelling(&listed, &name(own)).cloned(), expected.map(name), "{own}");
        }
    }
}
