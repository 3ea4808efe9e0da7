//! Names the orders of a fleet, and prints what the sites make of a new entry.

use std::collections::{BTreeMap, BTreeSet};

use qb_model::SiteId;
use qb_model::fleet::entry::{Body, Change, SignedEntry};
use serde_json::json;

use super::progress::{State, describe, verdict};
use super::{admin, channel};
use crate::error::CliError;
use crate::fleet::{Appended, FleetSession};
use crate::out::paint::Tone;
use crate::text::plural;

impl FleetSession<'_> {
    /// The sentence of the order with this number. One without common steps is named by its parts, if the relay shows them.
    pub(super) async fn order_name(&self, seq: u64) -> Result<Option<String>, CliError> {
        let Some((signed, order)) = self.log.get(seq).and_then(|signed| Some((signed, signed.order()?)))
        else {
            return Ok(None);
        };
        let parts = if order.steps.is_empty() { self.visible_parts(signed).await? } else { None };
        Ok(Some(signed.entry().body.sentence_with(parts.as_ref())))
    }

    /// The [names](Self::order_name) of the newest orders, by number. Parts are too large to fetch those of all.
    pub(super) async fn newest_order_names(&self) -> Result<BTreeMap<u64, String>, CliError> {
        let mut names = BTreeMap::new();
        for seq in self.log.orders().keys().rev().take(super::order::NAMED_ORDERS) {
            names.extend(self.order_name(*seq).await?.map(|name| (*seq, name)));
        }
        Ok(names)
    }

    /// Prints that an entry is stored, and waits for what the sites or the relay make of it.
    ///
    /// # Errors
    /// An order has failed or is still going; with `--wait`, a site has not confirmed another entry.
    pub async fn follow(&mut self, appended: &Appended) -> Result<(), CliError> {
        self.follow_except(appended, &BTreeSet::new()).await
    }

    /// Like [`Self::follow`], but the sites in `except` are not waited for, and do not decide the result.
    pub(in crate::cmd) async fn follow_except(
        &mut self,
        appended: &Appended,
        except: &BTreeSet<SiteId>,
    ) -> Result<(), CliError> {
        let (ctx, Appended { seq, digest }) = (self.ctx, *appended);
        let signed = self.entry(seq)?;
        let (body, kind) = (&signed.entry().body, if signed.order().is_some() { "order" } else { "entry" });
        if ctx.out.documents() {
            ctx.out.document(&json!({"v": 1, "fleet": self.config.id, kind: seq, "digest": digest}))?;
        }
        ctx.out.hint(&format!("The relay has stored {kind} {seq} of fleet {}.", self.config.name));
        if let Body::People(Change::Add { admin, .. }) = body {
            ctx.out.hint(&format!("Next, {admin} types: {}", admin::first_command(&self.config)));
        }
        match body {
            // A key that has just removed itself, or a recovery key, cannot read the reports.
            _ if ctx.globals.no_wait || self.author().is_err() => return Ok(()),
            Body::ChannelSet(_) | Body::ChannelTest { .. } => return channel::await_test(self, digest).await,
            Body::ChannelRemove { .. } | Body::Sites { .. } => return Ok(()),
            Body::Order(order) if order.rollout.is_some() && ctx.globals.wait.is_none() => {
                ctx.out.hint(&format!(
                    "The rollout continues without this computer.  Next: qb fleet order show {seq}"
                ));
                return Ok(());
            }
            _ => {}
        }
        self.await_confirmation(&signed, except).await
    }

    /// Waits for the sites' reports about a stored entry, and says what they show.
    pub(super) async fn await_confirmation(
        &mut self,
        signed: &SignedEntry,
        except: &BTreeSet<SiteId>,
    ) -> Result<(), CliError> {
        let (ctx, seq) = (self.ctx, signed.entry().seq);
        let kind = if signed.order().is_some() { "order" } else { "entry" };
        // The entry is stored, so an error must not make the user sign it again.
        let all = self.await_sites(signed, except).await.map_err(|error| {
            CliError::still_going(format!(
                "The {kind} is stored, but its progress is unknown. {}",
                error.text
            ))
            .remedy("qb fleet status")
        })?;
        if signed.order().is_some() {
            verdict(seq, &all)?;
        } else if let Some(sites) = describe(&all, State::is_open) {
            let text = format!("Not confirmed yet by {sites}. Each site applies it when it connects.");
            if ctx.globals.wait.is_some() {
                return Err(CliError::still_going(text).remedy("qb fleet status"));
            }
            ctx.out.print_err(&text);
            return Ok(());
        }
        ctx.out.hint(&format!(
            "{} confirmed by {}",
            ctx.out.err.marked(Tone::Good),
            plural(all.len(), "site")
        ));
        Ok(())
    }
}
