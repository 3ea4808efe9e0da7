//! Seals a secret to machines of the site.

use std::time::{Duration, Instant};

use qb_model::action::Action;
use qb_model::{NodeId, SiteId};
use zeroize::Zeroizing;

use super::node::find::find_member;
use super::{checked, planning};
use crate::change::Change;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::typed_command;

/// How long to wait for a checkpoint, which a site lacks for a moment after its voters have started.
const CHECKPOINT_WAIT: Duration = Duration::from_secs(15);
/// Pause between two requests during that time.
const PAUSE: Duration = Duration::from_millis(250);

/// Reads a secret from a file of at most `max` bytes, or from an environment variable; none if neither is named.
///
/// # Errors
/// The file cannot be read, or the variable is empty or too long.
pub(super) fn read(
    file: Option<&std::path::Path>,
    variable: Option<&str>,
    max: u64,
) -> Result<Option<String>, CliError> {
    let Some(name) = variable else {
        return file.map(|file| crate::local::files::read_text(file, max)).transpose();
    };
    // Somebody may have given the secret itself, so this is not repeated.
    if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
        return Err(CliError::usage("The name of a secret's variable takes only letters, digits and _.")
            .remedy("give the variable's name without $, and not its value"));
    }
    match std::env::var(name) {
        Ok(secret) if !secret.trim().is_empty() && secret.len() as u64 <= max => Ok(Some(secret)),
        _ => Err(CliError::usage(format!(
            "The variable {name} is not set, empty, or longer than {max} bytes."
        ))
        .remedy("set it to the secret, or name a file with the secret instead")),
    }
}

/// Waits until the door has a checkpoint, which proves who the voters are.
async fn await_voters(session: &Session<'_>) -> Result<(), CliError> {
    let (mut site, started) = (session.verified().await?, Instant::now());
    while site.voters.is_empty() {
        if started.elapsed() > CHECKPOINT_WAIT {
            return Err(CliError::refused(
                "This door has no checkpoint that proves which machines are voters.",
            )
            .remedy("name the machines with --from; to check this door: qb site verify"));
        }
        tokio::time::sleep(PAUSE).await;
        site = session.refresh_verified().await?;
    }
    Ok(())
}

/// A backup target or an alert channel whose secret is not sealed yet.
#[derive(Clone)]
pub(super) struct WithSecret {
    /// The action that sets it, without holders.
    pub action: Action,
    pub secret: Zeroizing<String>,
    /// The machines that get the secret; empty for the voters.
    pub from: Vec<String>,
    /// Whether the site's relays get it, too.
    pub relay: bool,
}

impl WithSecret {
    pub(super) fn new(action: Action, secret: Zeroizing<String>, from: &[String]) -> Self {
        Self { action, secret, from: from.iter().map(|name| name.trim().to_owned()).collect(), relay: false }
    }

    /// The action with the secret sealed to these keys of a site.
    pub(super) fn sealed_to(&self, site: SiteId, mut keys: Vec<NodeId>) -> Result<Action, CliError> {
        let mut action = self.action.clone();
        let (address, holders) = match &mut action {
            Action::BackupTargetSet(target) => (&target.url, &mut target.writers),
            Action::AlertChannelSet(channel) => (&channel.url, &mut channel.senders),
            _ => return Ok(action),
        };
        keys.sort_unstable();
        for key in keys {
            let sealed = qb_backup::seal_secret(site, address, key, &self.secret);
            holders.push(sealed.map_err(|e| CliError::failed(format!("Cannot seal the secret: {e}.")))?);
        }
        Ok(action)
    }

    /// The change for one site. Only keys of its signed log get the secret: a relay could name one of its own.
    ///
    /// # Errors
    /// A name means no member, or the site trusts no relay.
    pub(super) async fn change(&self, session: &Session<'_>) -> Result<Change, CliError> {
        let from = if self.from.is_empty() {
            await_voters(session).await.map(|()| Vec::new())?
        } else {
            let nodes = checked::nodes(session).await?;
            let key = |name: &String| find_member(&nodes, name).map(|node| node.id.to_string());
            self.from.iter().map(key).collect::<Result<_, _>>()?
        };
        let (mut keys, mut hosts) =
            (planning::site(session).await?.holders(&from)?, session.verified().await?.hosts());
        if self.relay {
            let trust = crate::proof::audit::trust_state(session).await?;
            if trust.relays().is_empty() {
                return Err(CliError::usage("The site trusts no relay.")
                    .remedy("leave out --relay, or: qb relay add URL"));
            }
            for relay in trust.relays().keys().map(|key| NodeId(key.0)) {
                keys.push(relay);
                hosts.insert(relay, format!("relay-{}", qb_model::words::fingerprint(&relay.0)).parse()?);
            }
        }
        Ok(Change { hosts, ..Change::new(self.sealed_to(session.site.config.id, keys)?, typed_command()) })
    }
}
