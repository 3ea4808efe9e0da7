//! New entries of a fleet's log, which a passkey signs at a trusted portal.

use std::collections::BTreeMap;

use qb_model::action::{FleetLimits, SITE_WINDOW};
use qb_model::fleet::entry::{Body, Entry, FleetError};
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::parts::Parts;
use qb_model::fleet::report::SignedReport;
use qb_model::fleet::rollout::Rollout;
use qb_model::fleet::step::{Order, Part};
use qb_model::fleet::summary::SiteInput;
use qb_model::fleet::waves::{Ranking, Waves};
use qb_model::{Millis, Name, PublicKey, SiteId};
use serde_json::{Value, json};

use crate::call::{Answer, Call, ensure};
use crate::fleet::Fleet;

fn log<'a>(call: &'a Call<'_>) -> Answer<&'a FleetLog> {
    Ok(&call.held::<Fleet>(0)?.log)
}

/// The payload of an entry, as text, if it is within all limits.
fn payload(entry: &Entry) -> Answer {
    let payload = entry.to_payload();
    Entry::parse(&payload)?;
    Ok(String::from_utf8(payload)?.into())
}

/// `by`, `time`, `founding`: the payload of a fleet's first entry.
pub(crate) fn first(call: &Call<'_>) -> Answer {
    payload(&Entry::first(call.argument(0)?, call.argument(1)?, call.argument(2)?))
}

/// `log`, `by`, `time`, `body`: the payload of the entry that follows the head.
pub(crate) fn next(call: &Call<'_>) -> Answer {
    payload(&log(call)?.next(call.argument(1)?, call.argument(2)?, call.argument(3)?))
}

/// `log`, `time` and the bytes of a signed entry: how many more people must sign it. Fails if that would not help.
pub(crate) fn check(call: &Call<'_>) -> Answer {
    match log(call)?.check_new(call.bytes, call.argument(1)?) {
        Err(FleetError::Pending { have, need }) => Ok(json!(need.saturating_sub(have))),
        checked => Ok(checked.map(|_| json!(0))?),
    }
}

/// `log`, `labels`: the order by which a site joins the fleet, without limits.
pub(crate) fn join(call: &Call<'_>) -> Answer {
    Ok(json!(log(call)?.join(call.argument(1)?, FleetLimits::default())))
}

/// A site's id and name, its report if the page has verified one, and else perhaps why it has refused that.
type Reported = (SiteId, Name, Option<String>, Option<String>);

fn input((id, name, signed, refusal): Reported) -> Answer<SiteInput> {
    let read = |signed: String| -> Answer<_> {
        Ok(serde_json::from_slice::<SignedReport>(signed.as_bytes())?.parse_unverified()?)
    };
    let report = signed.map(read).transpose()?;
    Ok(SiteInput { id, name, connected: true, report: refusal.map_or(Ok(report), Err) })
}

/// `log`, `time`, an `order` without parts, the `sites` that it selects, the `sizes` of the waves, the `canaries`, `soak` and
/// `deadline` in milliseconds, `failures`, whether sites `wait` for their windows, and the bundle's `publisher` or null: the
/// body and the parts of the rollout, and what its plan shows.
pub(crate) fn plan(call: &Call<'_>) -> Answer {
    let (log, now, mut order): (_, Millis, Order) = (log(call)?, call.argument(1)?, call.argument(2)?);
    let sites: Vec<SiteInput> =
        call.argument::<Vec<Reported>>(3)?.into_iter().map(input).collect::<Answer<_>>()?;
    let sizes: Waves = call.argument::<String>(4)?.parse().map_err(|why| format!("For the waves, {why}."))?;
    let canaries: Vec<Name> = call.argument(5)?;
    // The page offers no rollout of an add-on.
    let ranking = Ranking::new(log.id(), &sites, &order.steps, &canaries, now, |_| None)?;
    ensure(!ranking.sites.is_empty(), "None of the chosen sites has reported what this change needs.")?;
    if let Some(name) = ranking.missing_canary(&canaries) {
        return Err(format!("The first site {name} is not among the rollout's sites.").into());
    }
    let (waves, members) = ranking.waves(&sizes)?;
    let part = |(site, member)| (site, Part { steps: Vec::new(), wave: Some(member) });
    let parts = Parts::new(&BTreeMap::from_iter(members.into_iter().map(part)))?;
    let window = if call.argument(9)? { SITE_WINDOW.to_owned() } else { String::new() };
    let (soak_ms, deadline_ms, max_failures) = (call.argument(6)?, call.argument(7)?, call.argument(8)?);
    order.rollout = Some(Rollout { waves, soak_ms, deadline_ms, max_failures, window });
    order.parts = Some(parts.root());
    order.check()?;
    let names = |wave: &[(&Name, _)]| Value::from_iter(wave.iter().map(|(name, _)| name.as_str()));
    Ok(json!({
        "sentence": order.sentence(),
        "waves": Value::from_iter(sizes.split(&ranking.sites).into_iter().map(names)),
        "warnings": warnings(&ranking, &sizes, now, call.argument(10)?),
        "body": Body::Order(Box::new(order)),
        "parts": String::from_utf8(parts.to_bytes())?,
    }))
}

/// Groups of sites, each with what the signer should know about them.
fn warnings(ranking: &Ranking<'_>, sizes: &Waves, now: Millis, publisher: Option<PublicKey>) -> Value {
    let mut all = Vec::from_iter(
        ranking.left_out().map(|(names, why)| (names.to_vec(), format!("Left out, because {why}"))),
    );
    let stale = "Later waves wait for these, of which the relay has only an old report";
    all.push((ranking.stale_before_last_wave(sizes, now), stale.to_owned()));
    let refusing = ranking
        .sites
        .iter()
        .filter(|(_, report)| publisher.is_some_and(|key| !report.publishers.contains(&key)));
    let refuse = "These do not accept the bundle's publisher, so they cannot install it";
    all.push((refusing.map(|(name, _)| name.as_str()).collect(), refuse.to_owned()));
    all.into_iter().filter(|(names, _)| !names.is_empty()).map(|(names, text)| json!([text, names])).collect()
}
