//! The site as this computer has verified it. Commands take from here whatever enters an intent.

mod cache;
mod earlier;
mod load;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use qb_model::NodeId;
use qb_model::action::{Action, Standing};
use qb_model::trust::TrustState;
use qb_model::words::fingerprint;
use tokio::time::Instant;

use self::load::PAUSE;
use super::source::Source;
use crate::context::session::Session;
use crate::context::{Context, CurrentSite};
use crate::error::Error;
use crate::local::memory::Memory;

pub use super::snapshot::Snapshot;
pub use load::Need;

/// How long `qb` waits for a checkpoint where it needs one. It usually follows a change within a second.
const CHECKPOINT_WAIT: Duration = Duration::from_secs(15);
/// Pause between two downloads of the signed state. Voters sign at most one a second.
const STATE_PAUSE: Duration = Duration::from_secs(1);

/// A site's trust log as this computer last verified it; none if it never did. It needs no network.
pub fn cached_trust(ctx: &Context, site: &CurrentSite) -> Option<TrustState> {
    Some(cache::Cache::load(&ctx.paths.verified(&site.name), &ctx.charter(site).ok()?)?.site.trust)
}

impl Source<'_> {
    /// Waits until a checkpoint covers everyone to whom an action seals a secret. The anchor is not enough here: a secret
    /// is disclosed even if the site refuses the intent.
    pub async fn confirm_holders(&self, known: &Snapshot, action: &Action) -> Result<(), Error> {
        let Some((_, Some(value))) = Standing::of(action) else { return Ok(()) };
        let sealed = value.holders().iter().filter(|holder| !holder.sealed.is_empty());
        let nodes = sealed.map(|holder| holder.node).collect();
        self.confirm_nodes(known, &nodes).await
    }

    /// The site once a checkpoint covers the name, cluster and role of each member. Anybody can assemble the record of a
    /// fleet's attach for other machines than it names, so only the voters' signatures show that the site has accepted it.
    ///
    /// # Errors
    /// The door has no checkpoint, or no such one comes; or see [`Self::load`].
    pub async fn load_confirmed(&self, need: Need) -> Result<Snapshot, Error> {
        let (mut site, started) = (self.load(need).await?, Instant::now());
        while !(site.is_exact() && site.newly_named.is_empty() && site.newly_placed.is_empty()) {
            if site.signed_at.is_none() || started.elapsed() > CHECKPOINT_WAIT {
                let text = "The voters have not confirmed the machines of the site and their roles.";
                return Err(Error::refused(text).remedy("qb site verify"));
            }
            tokio::time::sleep(if site.is_exact() { PAUSE } else { STATE_PAUSE }).await;
            site = self.load(if site.is_exact() { need } else { Need::Members }).await?;
        }
        Ok(site)
    }

    /// Waits until a checkpoint covers these members or relays.
    pub async fn confirm_nodes(&self, known: &Snapshot, nodes: &BTreeSet<NodeId>) -> Result<(), Error> {
        let unconfirmed = |site: &Snapshot| nodes.difference(&site.confirmed).next().copied();
        let (mut open, started) = (unconfirmed(known), Instant::now());
        while let Some(node) = open {
            if started.elapsed() > CHECKPOINT_WAIT {
                let name = known.hosts().get(&node).map_or_else(|| fingerprint(&node.0), ToString::to_string);
                let text = format!(
                    "The voters have not confirmed that {name} belongs to the site. Nothing was signed."
                );
                return Err(Error::refused(text).remedy("qb site verify"));
            }
            tokio::time::sleep(PAUSE).await;
            open = unconfirmed(&self.load(Need::Latest).await?);
        }
        Ok(())
    }
}

impl Session {
    /// The verified site. It stays the same until this session sends an intent, so that the intent's anchor is what the
    /// command has read.
    ///
    /// # Errors
    /// The site cannot be reached, its log is not valid, or it contradicts what this computer has seen.
    pub async fn verified(&self) -> Result<Arc<Snapshot>, Error> {
        let pinned = self.pinned.lock().await.clone();
        match pinned {
            Some(site) => Ok(site),
            None => self.refresh_verified().await,
        }
    }

    /// Reads the site again. Nothing from an earlier snapshot may enter the next intent.
    ///
    /// # Errors
    /// See [`Self::verified`].
    pub async fn refresh_verified(&self) -> Result<Arc<Snapshot>, Error> {
        self.pin(Need::Latest).await
    }

    /// The verified site with all members of clusters and their roles, also those that the leader chose.
    ///
    /// # Errors
    /// See [`Self::verified`]; or the door returns no signed state that proves them.
    pub async fn verified_exact(&self) -> Result<Arc<Snapshot>, Error> {
        let (mut site, started) = (self.verified().await?, Instant::now());
        while !site.is_exact() {
            if started.elapsed() > CHECKPOINT_WAIT {
                let text =
                    "The members of the clusters cannot be verified while the site still chooses them.";
                return Err(
                    Error::failed(text).remedy("wait until the attach or restore is done: qb cluster list")
                );
            }
            site = self.pin(Need::Members).await?;
            if !site.is_exact() {
                tokio::time::sleep(STATE_PAUSE).await;
            }
        }
        Ok(site)
    }

    /// Corrects an error that calls something nonexistent, if this session could verify only a part of the site's log.
    pub async fn qualify(&self, error: Error) -> Error {
        let is_missing =
            error.reason.as_deref() == Some(qb_portal::error::code::NOT_FOUND) && error.problem.is_none();
        match self.pinned.lock().await.as_ref().and_then(|site| site.incomplete.as_ref()) {
            Some(why) if is_missing => {
                Error::unreachable(format!("The name may be in records that this computer lacks. {why}"))
                    .remedy(
                        "try again when the site is online, or connect to one of its machines with --door",
                    )
            }
            _ => error,
        }
    }

    /// Reads the site again with what `need` asks for. The next intent is built from the result.
    ///
    /// # Errors
    /// See [`Self::verified`].
    pub async fn pin(&self, need: Need) -> Result<Arc<Snapshot>, Error> {
        let mut site = self.source().load(need).await?;
        self.add_history(&mut site).await?;
        let site = Arc::new(site);
        if let Some(why) = &site.incomplete {
            self.ctx.observer.hint(&format!("{why} Names and old values may be outdated."));
        }
        *self.pinned.lock().await = Some(Arc::clone(&site));
        Ok(site)
    }

    /// The members of the site according to its verified log. If the log is not available: the nodes that this
    /// computer authorized.
    pub async fn roster(&self) -> Result<BTreeSet<NodeId>, Error> {
        let mut known = Memory::load(&self.ctx.paths.memory(&self.site.name))?.nodes;
        match self.source().load(Need::Latest).await {
            Ok(site) => {
                known.retain(|node| site.incomplete.is_some() && !site.revoked.contains_key(node));
                known.extend(site.nodes.keys());
            }
            Err(error) => {
                self.ctx.observer.trace(&format!("cannot read the members from the log: {}", error.text));
            }
        }
        Ok(known)
    }
}
