//! `qb fleet order retry`: signs the steps of an order again, for the sites that have failed and those that they hold up.

use std::collections::{BTreeMap, BTreeSet};

use qb_model::SiteId;
use qb_model::fleet::entry::{Body, SignedEntry};
use qb_model::fleet::log::{FleetLog, OrderState};
use qb_model::fleet::parts::Parts;
use qb_model::fleet::queue::MAX_CLOSED;
use qb_model::fleet::rollout::{self, Wave};
use qb_model::fleet::step::{Order, Part, Step, overrides};
use qb_model::fleet::summary::SiteInput;

use super::destructive::destroyed;
use super::progress::{SiteProgress, State, halt, progress, state_at};
use super::sign::{ORDER_LIFE_MS, labels, member_report, site_list};
use super::waves::signers;
use crate::change::confirm::Confirm;
use crate::error::{CliError, Exit, sentence};
use crate::fleet::{FleetSession, refused};
use crate::text::now;

/// The order with this number, if it can be repeated.
fn repeatable(log: &FleetLog, seq: u64) -> Result<(SignedEntry, Order), CliError> {
    let found = log.get(seq).and_then(|signed| Some((signed.clone(), signed.order()?.clone())));
    let (why, remedy) = match (found, log.orders().get(&seq)) {
        (None, _) | (_, None) => ("the fleet has no such order", "qb fleet order list"),
        (_, Some(OrderState::Withdrawn)) => ("it was withdrawn", "qb fleet order list"),
        (Some((_, order)), _) if order.expires_ms < now() => ("it has expired", "repeat its command"),
        // Its steps were planned for the sites as they were then.
        (Some((_, order)), _) if order.series.is_some() => {
            ("it came from a template", "apply its files again")
        }
        (Some(found), _) => return Ok(found),
    };
    Err(CliError::refused(format!("Cannot retry order {seq}, because {why}.")).remedy(remedy))
}

/// Whether a site may have applied an order that came after `retried`, or may still apply it.
fn may_reach(log: &FleetLog, retried: &SignedEntry, later: &SignedEntry, site: &SiteInput) -> bool {
    match state_at(log, later, site).0 {
        State::Failed | State::Skipped => false,
        // Only a full report forgets orders, and first those that ended first. If it still has the failure, the site ran
        // the retried order after whatever it has forgotten.
        State::Unlisted => {
            let position = member_report(log, site).and_then(|report| report.fleet.as_ref());
            position.is_some_and(|at| at.orders.len() >= MAX_CLOSED)
                && state_at(log, retried, site).0 != State::Failed
        }
        _ => true,
    }
}

/// The sites at which repeating their `steps` would undo an order that came after `retried`. Parts are fetched only for
/// orders that may reach one of the sites.
async fn overridden(
    fleet: &FleetSession<'_>,
    retried: &SignedEntry,
    sites: &[SiteInput],
    steps: impl Fn(&SiteId) -> Vec<Step>,
) -> Result<BTreeSet<SiteId>, CliError> {
    let (log, mut found) = (&fleet.log, BTreeSet::new());
    for signed in log.orders().range(retried.entry().seq + 1..).filter_map(|(later, _)| log.get(*later)) {
        let open =
            sites.iter().filter(|site| !found.contains(&site.id) && may_reach(log, retried, signed, site));
        let open = Vec::from_iter(open);
        if open.is_empty() {
            continue;
        }
        let (Some(order), parts) = (signed.order(), fleet.parts_of(signed).await?) else { continue };
        let all = progress(log, signed, parts.as_ref(), sites);
        let meant = BTreeSet::from_iter(all.iter().map(|one| &one.site));
        for site in open.into_iter().filter(|site| meant.contains(&site.name)) {
            let part = parts.as_ref().and_then(|parts| parts.get(&site.id));
            if overrides(&Vec::from_iter(order.steps_with(part.as_ref()).cloned()), &steps(&site.id)) {
                found.insert(site.id);
            }
        }
    }
    Ok(found)
}

/// The sites in this state, for a sentence; none if there are none.
fn in_state<'a>(all: impl IntoIterator<Item = &'a SiteProgress>, state: State) -> Option<String> {
    let names = Vec::from_iter(all.into_iter().filter(|one| one.state == state).map(|one| one.site.as_str()));
    (!names.is_empty()).then(|| site_list(&names, false))
}

/// Puts the failed sites into the first wave. The others keep their sequence.
fn place(
    log: &FleetLog,
    chosen: &[(&SiteInput, &SiteProgress)],
    parts: &mut BTreeMap<SiteId, Part>,
) -> Result<Vec<Wave>, CliError> {
    let mut by_wave: BTreeMap<Option<usize>, Vec<_>> = BTreeMap::new();
    for (site, before) in chosen {
        let report = member_report(log, site).ok_or_else(|| {
            CliError::refused(format!("Cannot plan the waves, because {} has no verified report.", site.name))
                .remedy("qb fleet status")
        })?;
        let wave = before.wave.filter(|_| before.state != State::Failed);
        by_wave.entry(wave).or_default().push((site.id, signers(report)));
    }
    let (waves, members) = rollout::waves(&Vec::from_iter(by_wave.into_values()))
        .map_err(|error| CliError::usage(sentence(&format!("Cannot plan the rollout: {error}"))))?;
    for (site, member) in members {
        parts.entry(site).or_default().wave = Some(member);
    }
    Ok(waves)
}

pub(super) async fn retry(fleet: &mut FleetSession<'_>, seq: u64) -> Result<(), CliError> {
    let sites = fleet.reports_and_log().await?;
    let (signed, mut order) = repeatable(&fleet.log, seq)?;
    let (old_parts, log) = (fleet.parts_of(&signed).await?, &fleet.log);
    let all = progress(log, &signed, old_parts.as_ref(), &sites);
    let is_halted = halt(log, &signed, &all, None).is_some();
    // The withdrawal would stop them between two steps.
    if let Some(running) = in_state(&all, State::Running).filter(|_| is_halted) {
        return Err(CliError::refused(format!("Cannot retry order {seq} while it runs at {running}."))
            .remedy(format!("wait for them: qb fleet order show {seq}")));
    }
    let is_due = |one: &&SiteProgress| match one.state {
        State::Failed => true,
        State::Waiting | State::Unconfirmed => is_halted,
        _ => false,
    };
    let due = BTreeMap::from_iter(all.iter().filter(is_due).map(|one| (&one.site, one)));
    let (mut chosen, mut parts, mut left_out) = (Vec::new(), BTreeMap::new(), Vec::new());
    let sites = Vec::from_iter(sites.into_iter().filter(|site| due.contains_key(&site.name)));
    let own_steps =
        |site: &SiteId| old_parts.as_ref().and_then(|old| old.get(site)).unwrap_or_default().steps;
    let replaced =
        overridden(fleet, &signed, &sites, |site| [own_steps(site), order.steps.clone()].concat()).await?;
    for (site, before) in sites.iter().filter_map(|site| Some((site, *due.get(&site.name)?))) {
        let steps = own_steps(&site.id);
        if replaced.contains(&site.id) {
            left_out.push(site.name.as_str());
            continue;
        }
        fleet.check_steps(&steps, &labels(log, site))?;
        parts.insert(site.id, Part { steps, wave: None });
        chosen.push((site, before));
    }
    let mut notes = Vec::from_iter(
        (!left_out.is_empty())
            .then(|| format!("a later order has replaced it at {}", site_list(&left_out, false))),
    );
    if chosen.is_empty() {
        let why = notes.pop().unwrap_or_else(|| "no site reports that it has failed".to_owned());
        return Err(CliError::refused(format!("Cannot retry order {seq}, because {why}."))
            .remedy(format!("qb fleet order show {seq}")));
    }
    if let Some(rollout) = &mut order.rollout {
        rollout.waves = place(log, &chosen, &mut parts)?;
    }
    let confirm = match destroyed(parts.values().flat_map(|part| &part.steps).chain(&order.steps)) {
        Some(_) => Confirm::Type(format!("{}/{seq}", fleet.config.name)),
        None => Confirm::YesNo,
    };
    let parts = Parts::new(&parts).map_err(refused)?;
    (order.parts, order.expires_ms) = (Some(parts.root()), now().plus(ORDER_LIFE_MS));
    let withdrawal = is_halted.then_some(Body::Withdraw { order: seq });
    if let Some(body) = &withdrawal {
        fleet.check(body)?;
        notes.push(format!("order {seq} is withdrawn"));
    }
    let names = Vec::from_iter(chosen.iter().map(|(site, _)| site.name.as_str()));
    let silent = in_state(chosen.iter().map(|(_, before)| *before), State::Unconfirmed);
    notes.extend(silent.map(|sites| format!("{sites} may have applied order {seq} without reporting it")));
    let submitted = fleet.submit(&Body::Order(Box::new(order)), Some(&parts), &names, &notes, &confirm).await;
    let Some(appended) = submitted.map_err(|error| match &error.remedy {
        Some(next) if error.exit == Exit::Signatures && is_halted => {
            let remedy = format!("{next}\nthen: qb fleet order withdraw {seq}");
            error.remedy(remedy)
        }
        _ => error,
    })?
    else {
        return Ok(());
    };
    if let Some(body) = withdrawal {
        fleet.append(body).await.map_err(|error| error.remedy(format!("qb fleet order withdraw {seq}")))?;
    }
    fleet.follow(&appended).await
}
