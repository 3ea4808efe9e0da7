//! The path of every change of a fleet: sites and waves, `--plan`, confirmation, append.

use std::collections::BTreeMap;

use qb_client::fleet::NewOrder;
pub(super) use qb_client::fleet::ORDER_LIFE_MS;
pub(in crate::cmd) use qb_client::fleet::select::{is_fresh, is_open, labels, member_report, site_list};
use qb_model::action::Action;
use qb_model::care::SITE_WINDOW;
use qb_model::fleet::entry::{Body, Change};
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::parts::Parts;
use qb_model::fleet::step::Step;
use qb_model::words::{fingerprint, span};
use qb_model::{Digest, Millis, SiteId};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::compact::FIRST_RELEASE;
use super::waves;
use crate::args::PlanMode;
use crate::change::confirm::Confirm;
use crate::change::review;
use crate::error::CliError;
use crate::fleet::{Appended, FleetSession, OrderDraft};
use crate::text::{begins, clean, plural, typed_command};

/// How many different steps of single sites a short plan lists.
const SHOWN_STEPS: usize = 10;

fn site_name(log: &FleetLog, site: &SiteId) -> String {
    log.sites().get(site).map_or_else(|| site.short(), |listed| listed.name.to_string())
}

/// The names of a rollout's sites, by the number of their wave from 0.
fn sites_by_wave(log: &FleetLog, parts: Option<&Parts>) -> BTreeMap<usize, Vec<String>> {
    let mut waves: BTreeMap<usize, Vec<String>> = BTreeMap::new();
    for site in parts.iter().flat_map(|parts| parts.sites()) {
        if let Some(at) = parts.and_then(|parts| parts.get(&site)?.wave) {
            waves.entry(at.wave.into()).or_default().push(site_name(log, &site));
        }
    }
    waves
}

/// What a signer must see beyond an entry's sentence, as lines that are safe to print.
pub(super) fn details(log: &FleetLog, body: &Body, parts: Option<&Parts>, is_full: bool) -> Vec<String> {
    let (mut lines, mut fields) = (Vec::new(), Vec::new());
    match body {
        Body::Order(order) => {
            let mut steps: BTreeMap<String, Vec<String>> = BTreeMap::new();
            let waves = sites_by_wave(log, parts);
            for site in parts.iter().flat_map(|parts| parts.sites()) {
                let part = parts.and_then(|parts| parts.get(&site)).unwrap_or_default();
                part.steps
                    .iter()
                    .for_each(|step| steps.entry(step.sentence()).or_default().push(site_name(log, &site)));
            }
            lines.extend(steps.iter().map(|(step, sites)| format!("{step}: {}", site_list(sites, is_full))));
            if !is_full && lines.len() > SHOWN_STEPS {
                lines.truncate(SHOWN_STEPS);
                lines.push(format!("and {} more; --plan=full lists them", steps.len() - SHOWN_STEPS));
            }
            lines.extend(
                waves.iter().map(|(wave, sites)| format!("wave {}: {}", wave + 1, site_list(sites, is_full))),
            );
            let of_sites = parts.iter().flat_map(|parts| parts.sites().filter_map(|site| parts.get(&site)));
            fields =
                sso_fields(order.steps.iter().cloned().chain(of_sites.flat_map(|part| part.steps)), is_full);
            lines.extend(order.rollout.iter().map(|rollout| {
                let (soak, failures) = (span(rollout.soak_ms), plural(rollout.max_failures as usize, "site"));
                let when = match rollout.window.as_str() {
                    "" => "at any time",
                    SITE_WINDOW => "in their maintenance windows",
                    window => window,
                };
                format!("sites start {when}, and must then be healthy for {soak}; {failures} may fail")
            }));
        }
        Body::Recover { owners, recovery } => {
            for owner in owners {
                lines.extend(
                    owner
                        .keys
                        .iter()
                        .map(|new| format!("key of {}: {}", owner.admin, fingerprint(&new.key.0))),
                );
            }
            let keys = recovery.iter().flat_map(|recovery| &recovery.keys);
            lines.extend(keys.map(|key| format!("recovery key: {}", fingerprint(&key.0))));
        }
        Body::Pause { order } | Body::Resume { order, .. } | Body::Withdraw { order } => {
            lines.extend(
                log.get(*order).map(|signed| format!("order {order}: {}", signed.entry().body.sentence())),
            );
        }
        Body::People(Change::Compact {}) => {
            lines.push(format!("from then on, programs older than {FIRST_RELEASE} cannot follow the fleet"));
        }
        _ => {}
    }
    lines.iter().map(|line| format!("  {}", clean(line))).chain(fields).collect()
}

/// The fields of orders about single sign-on, whose sentences leave out clients, keys and the values of groups. Without
/// `is_full`, only those of the first.
fn sso_fields(steps: impl Iterator<Item = Step>, is_full: bool) -> Vec<String> {
    let orders = steps.filter_map(|step| match step {
        Step::Do(action @ (Action::SsoSet { .. } | Action::SsoKeys { .. })) => Some(review::fields(&action)),
        _ => None,
    });
    orders.take(if is_full { usize::MAX } else { 1 }).flatten().collect()
}

/// The command that makes the planned change. It is not repeated if it sets values of a chart, which may be secret.
fn planned_command() -> String {
    let is_value = |word: &str| matches!(word.split('=').next(), Some("--set" | "--set-string"));
    if std::env::args_os().any(|word| is_value(&word.to_string_lossy())) {
        return "repeat the command without --plan".to_owned();
    }
    typed_command()
}

impl FleetSession<'_> {
    /// Signs an order, in waves if `--waves` says so. With `--plan` it prints the plan and returns `None`.
    ///
    /// # Errors
    /// No site is selected, the user declines, or see [`qb_client::FleetSession::append`].
    pub async fn order(&mut self, draft: OrderDraft) -> Result<Option<Appended>, CliError> {
        let (ctx, has_parts) = (self.ctx, !draft.parts.is_empty());
        let mut new = self
            .prepare_order(draft.selector, draft.steps, draft.parts, ctx.globals.confirm.as_deref())
            .await?;
        let NewOrder { order, parts, sites, .. } = &mut new;
        (order.series, order.bandwidth_kbit) = (draft.series, ctx.globals.rollout.bandwidth);
        let mut notes = draft.notes;
        // A rollout leaves such sites out.
        if !has_parts && ctx.globals.rollout.waves.is_none() {
            notes.extend(Box::pin(super::lacking::notes(self, order, sites)).await?);
        }
        if let Some(sizes) = &ctx.globals.rollout.waves {
            order.rollout = Some(waves::plan(self, &order.steps, sites, sizes, parts)?);
            sites.retain(|site| parts.contains_key(&site.id));
        }
        let (body, parts) = new.entry()?;
        let sites = Vec::from_iter(new.sites.iter().map(|site| site.name.as_str()));
        self.submit(&body, parts.as_ref(), &sites, &notes, &draft.confirm).await
    }

    /// Confirms, signs and follows an entry that is not an order.
    pub(super) async fn change(&mut self, body: &Body, confirm: &Confirm) -> Result<(), CliError> {
        match self.submit(body, None, &[], &[], confirm).await? {
            Some(appended) => self.follow(&appended).await,
            None => Ok(()),
        }
    }

    /// Reviews an entry and appends it; none with `--plan`.
    pub(super) async fn submit(
        &mut self,
        body: &Body,
        parts: Option<&Parts>,
        sites: &[&str],
        notes: &[String],
        confirm: &Confirm,
    ) -> Result<Option<Appended>, CliError> {
        match self.review(body, parts, sites, notes, confirm)? {
            true => self.append_with_parts(body, parts).await.map(Some),
            false => Ok(None),
        }
    }

    /// Checks an entry, and has the user confirm it. With `--plan` it prints the plan and returns false.
    pub(super) fn review(
        &self,
        body: &Body,
        parts: Option<&Parts>,
        sites: &[&str],
        notes: &[String],
        confirm: &Confirm,
    ) -> Result<bool, CliError> {
        let ctx = self.ctx;
        // The check needs a signature of its own. Appending repeats it, so a security key is spared that touch.
        let is_deferred = self.key.needs_touch() && ctx.globals.plan.is_none();
        let signers = if is_deferred { None } else { Some(self.check(body)?) };
        let is_full = ctx.globals.plan == Some(PlanMode::Full);
        let (mut lines, mut timeless) = (details(&self.log, body, parts, is_full), body.clone());
        if let Body::Order(order) = &mut timeless {
            order.expires_ms = Millis(0);
            lines.extend(
                order
                    .rollout
                    .is_none()
                    .then(|| format!("  at once, without waves: {}", site_list(sites, is_full))),
            );
        }
        lines.extend(
            signers.filter(|count| *count > 1).map(|count| format!("  {count} signatures are needed")),
        );
        lines.extend(notes.iter().map(|note| format!("  {}", clean(note))));
        let planned = serde_json::to_vec(&(self.config.id, &timeless, sites)).map_err(CliError::json)?;
        let (digest, what) = (Digest(Sha256::digest(planned).into()), clean(&body.sentence_with(parts)));
        if ctx.globals.plan.is_some() {
            if ctx.out.documents() {
                let waves = Vec::from_iter(sites_by_wave(&self.log, parts).into_values());
                let mut plan = json!({
                    "v": 1, "digest": digest, "sentence": what, "sites": sites, "waves": waves,
                    "signers": signers, "body": body,
                });
                if !notes.is_empty() {
                    plan["notes"] = json!(notes);
                }
                return ctx.out.document(&plan).map(|()| false);
            }
            let (name, command) = (&self.config.name, planned_command());
            lines.push(format!(
                "Nothing was sent. The plan's digest is {}. To make the change:\n  {command}",
                digest.short()
            ));
            return ctx.out.print(&format!("Fleet {name}: {what}\n{}", lines.join("\n"))).map(|()| false);
        }
        if *confirm != Confirm::Done {
            if ctx.globals.expect.as_ref().is_some_and(|typed| typed.len() < 8 || !begins(&digest, typed)) {
                let text =
                    format!("The plan has changed: its digest is {} now. Nothing was sent.", digest.short());
                return Err(CliError::refused(text).remedy("repeat the command with --plan"));
            }
            for line in &lines {
                if ctx.globals.yes { ctx.out.hint(line) } else { ctx.out.print_err(line) }
            }
            self.confirm(&what, confirm)?;
        }
        Ok(true)
    }
}
