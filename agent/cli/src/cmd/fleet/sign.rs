//! The path of every change of a fleet: sites and waves, `--plan`, confirmation, append.

use std::collections::BTreeMap;
use std::time::Duration;

use qb_model::action::{Action, Label, Role};
use qb_model::care::SITE_WINDOW;
use qb_model::fleet::entry::Body;
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::parts::Parts;
use qb_model::fleet::report::{OrderProgress, REPORT_STALE_MS, SiteReport};
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::{Order, Part, Step};
use qb_model::fleet::summary::SiteInput;
use qb_model::limits::DAY_MS;
use qb_model::words::{fingerprint, span};
use qb_model::{Digest, Millis, Name, SiteId};
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::waves;
use crate::args::PlanMode;
use crate::change::confirm::Confirm;
use crate::change::review;
use crate::error::CliError;
use crate::fleet::{Appended, FleetSession, OrderDraft, refused};
use crate::text::{begins, clean, names, now, plural, typed_command};

/// For how long sites that were offline still carry out an order, in milliseconds.
pub(super) const ORDER_LIFE_MS: u64 = 180 * DAY_MS;
/// How many different steps of single sites a short plan lists.
const SHOWN_STEPS: usize = 10;

pub(super) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

/// A site's verified report, if it says that the site is in this fleet.
pub(in crate::cmd) fn member_report<'a>(log: &FleetLog, site: &'a SiteInput) -> Option<&'a SiteReport> {
    site.report.iter().flatten().find(|report| report.fleet.as_ref().is_some_and(|at| at.id == log.id()))
}

/// Whether a report is recent enough to say how its site is now.
pub(in crate::cmd) fn is_fresh(report: &SiteReport) -> bool {
    now().since(report.at) <= REPORT_STALE_MS
}

/// Whether a site has yet to receive or finish the order with this number, as far as its report shows.
pub(in crate::cmd) fn is_open(report: Option<&SiteReport>, seq: u64) -> bool {
    let state = report.and_then(|report| report.order(seq)).map(|order| order.state);
    matches!(state, Some(OrderProgress::Waiting | OrderProgress::Running))
        || report.and_then(|report| report.fleet.as_ref()).is_none_or(|position| position.seq < seq)
}

/// The labels that a site has signed, else those in the fleet's list.
pub(in crate::cmd) fn labels(log: &FleetLog, site: &SiteInput) -> Vec<Label> {
    match member_report(log, site).and_then(|report| report.fleet.as_ref()) {
        Some(at) => at.labels.clone().into_iter().map(|(key, value)| Label { key, value }).collect(),
        None => log.sites().get(&site.id).map(|listed| listed.labels.clone()).unwrap_or_default(),
    }
}

/// Whether an order of this person is meant for a site. If the fleet's list has newer labels than the site's report, either
/// counts: otherwise a relay could keep a site out of the plan with an old report, and still deliver the order.
pub(super) fn is_selected(log: &FleetLog, site: &SiteInput, selector: &Selector, by: &Name) -> bool {
    let matches = |labels: &[Label]| {
        selector.matches(labels) && log.people().role_at(by, labels) >= Some(Role::Operator)
    };
    matches(&labels(log, site))
        || (log.sites().get(&site.id).is_some_and(|listed| matches(&listed.labels))
            && is_listed_since_report(log, site))
}

/// Whether an entry that the site's report does not cover has listed the site.
fn is_listed_since_report(log: &FleetLog, site: &SiteInput) -> bool {
    let Some(at) = member_report(log, site).and_then(|report| report.fleet.as_ref()) else { return false };
    let entries = log.entries().iter().rev().map(|signed| signed.entry());
    entries.take_while(|entry| entry.seq > at.seq).any(|entry| {
        matches!(&entry.body, Body::Sites { set, .. } if set.iter().any(|listed| listed.site == site.id))
    })
}

fn site_name(log: &FleetLog, site: &SiteId) -> String {
    log.sites().get(site).map_or_else(|| site.short(), |listed| listed.name.to_string())
}

pub(in crate::cmd) fn site_list<T: AsRef<str>>(sites: &[T], is_full: bool) -> String {
    let mut all: Vec<&str> = sites.iter().map(AsRef::as_ref).collect();
    all.sort_unstable();
    format!("{} ({})", plural(all.len(), "site"), if is_full { all.join(", ") } else { names(&all) })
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
    /// The sites that a selector means and that the signer may change, by name.
    ///
    /// # Errors
    /// There are none, or the relay cannot be reached.
    pub(super) async fn targets(&self, selector: &Selector) -> Result<Vec<SiteInput>, CliError> {
        self.select(self.reports().await?, selector)
    }

    fn select(&self, mut sites: Vec<SiteInput>, selector: &Selector) -> Result<Vec<SiteInput>, CliError> {
        let by = self.author()?;
        sites.retain(|site| is_selected(&self.log, site, selector, &by));
        if sites.is_empty() {
            let with = if selector.is_all() { String::new() } else { format!(" with the labels {selector}") };
            return Err(CliError::usage(format!(
                "Fleet {} has no site{with} that {by} may change.",
                self.config.name
            ))
            .remedy("qb fleet status -o wide; to name one site, give --site NAME"));
        }
        Ok(sites)
    }

    /// Signs an order, in waves if `--waves` says so. With `--plan` it prints the plan and returns `None`.
    ///
    /// # Errors
    /// No site is selected, the user declines, or see [`Self::append`].
    pub async fn order(&mut self, draft: OrderDraft) -> Result<Option<Appended>, CliError> {
        let (ctx, has_parts) = (self.ctx, !draft.parts.is_empty());
        let mut order = Order::new(draft.selector, now().plus(ORDER_LIFE_MS), draft.steps);
        (order.series, order.bandwidth_kbit) = (draft.series, ctx.globals.rollout.bandwidth);
        let part = |(site, steps): (SiteId, Vec<Step>)| (site, Part { steps, wave: None });
        let mut parts: BTreeMap<SiteId, Part> = draft.parts.into_iter().map(part).collect();
        let all = self.reports().await?;
        self.check_not_behind(&all).await?;
        let mut sites = if has_parts { all } else { self.select(all, &order.selector)? };
        sites.retain(|site| !has_parts || parts.contains_key(&site.id));
        for (site, part) in sites.iter().filter_map(|site| Some((site, parts.get(&site.id)?))) {
            let located =
                |error: CliError| CliError { text: format!("Site {}: {}", site.name, error.text), ..error };
            self.check_steps(&part.steps, &labels(&self.log, site)).map_err(located)?;
        }
        let mut notes = draft.notes;
        // A rollout leaves such sites out.
        if !has_parts && ctx.globals.rollout.waves.is_none() {
            notes.extend(Box::pin(super::lacking::notes(self, &order, &sites)).await?);
        }
        if let Some(sizes) = &ctx.globals.rollout.waves {
            order.rollout = Some(waves::plan(self, &order.steps, &sites, sizes, &mut parts)?);
            sites.retain(|site| parts.contains_key(&site.id));
        }
        let parts = (!parts.is_empty()).then(|| Parts::new(&parts)).transpose().map_err(refused)?;
        order.parts = parts.as_ref().map(Parts::root);
        let sites = Vec::from_iter(sites.iter().map(|site| site.name.as_str()));
        self.submit(&Body::Order(Box::new(order)), parts.as_ref(), &sites, &notes, &draft.confirm).await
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

#[cfg(test)]
mod tests {
    use qb_model::Nonce16;
    use qb_model::action::{KeyClass, NewKey};
    use qb_model::charter::Founder;
    use qb_model::dsse::{SecretKey, Signer as _};
    use qb_model::fleet::entry::{Entry, Founding, ListedSite};

    use super::*;

    #[test]
    fn an_old_report_keeps_no_site_with_new_labels_out_of_a_plan() -> anyhow::Result<()> {
        let (key, id) = (SecretKey::from_bytes(&[2; 32]), SiteId(Digest([1; 32])));
        let (mira, name) = ("mira".parse::<Name>()?, "lyon".parse::<Name>()?);
        let keys = vec![NewKey { key: key.public_key(), class: KeyClass::Cli, expires_ms: None }];
        let founders = vec![Founder { admin: mira.clone(), name: "Mira".into(), keys }];
        let founding = Founding { name: "acme".parse()?, nonce: Nonce16([1; 16]), founders, recovery: None };
        let mut log = FleetLog::new(&Entry::first(mira.clone(), now(), founding).sign(&[&key])?.to_bytes())?;
        let labels = vec![Label { key: "region".into(), value: "south".into() }];
        let set = vec![ListedSite { site: id, name: name.clone(), labels }];
        let entry = log.next(mira.clone(), now(), Body::Sites { set, remove: Vec::new() }).sign(&[&key])?;
        log.append(&entry.to_bytes())?;
        for (seq, selector, expected) in [
            (0, "region=south", true),
            (0, "region=north", true),
            (0, "region=east", false),
            (1, "region=south", false),
        ] {
            let report: SiteReport = serde_json::from_value(json!({
                "v": 1, "site": id, "at": 500, "epoch": 0, "index": 7, "level": 3, "node_count": 1, "nodes_down": 0,
                "fleet": {"id": log.id(), "seq": seq, "head": log.id(), "people": log.id(), "labels": {"region": "north"}},
            }))?;
            let site = SiteInput { id, name: name.clone(), connected: true, report: Ok(Some(report)) };
            assert_eq!(
                is_selected(&log, &site, &selector.parse().unwrap(), &mira),
                expected,
                "{selector} at {seq}"
            );
        }
        Ok(())
    }
}
