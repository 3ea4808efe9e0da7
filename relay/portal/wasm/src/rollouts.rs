//! The plan of a rollout: its steps by `qb-orders`, and its waves by the model, as for `qb`.

use std::collections::BTreeMap;

use qb_drivers::addon_sets::Choice;
use qb_model::action::SITE_WINDOW;
use qb_model::basics::json::from_slice;
use qb_model::fleet::entry::Body;
use qb_model::fleet::parts::Parts;
use qb_model::fleet::report::SignedReport;
use qb_model::fleet::rollout::Rollout;
use qb_model::fleet::step::{Order, Part};
use qb_model::fleet::summary::SiteInput;
use qb_model::fleet::waves::{Ranking, Waves};
use qb_model::{Millis, Name, SiteId};
use qb_orders::{Bundle, Catalogue, Error, ErrorKind, Request, Software, plan_many, reports};
use serde_json::{Value, json};

use crate::call::{Answer, Call, Failure, ensure};
use crate::fleet_entries::log;

/// A site's id and name, whether it is connected, its report if the page has verified one, and else perhaps why it has refused that.
type Reported = (SiteId, Name, bool, Option<String>, Option<String>);

fn input((id, name, connected, signed, refusal): Reported) -> Answer<SiteInput> {
    let read = |signed: String| -> Answer<_> {
        Ok(from_slice::<SignedReport>(signed.as_bytes())?.parse_unverified()?)
    };
    let report = signed.map(read).transpose()?;
    Ok(SiteInput { id, name, connected, report: refusal.map_or(Ok(report), Err) })
}

/// The library's remedies are commands, so the page gets a code, and adds its own.
fn failure(error: Error) -> Failure {
    let Some(missing) = error.missing else {
        return Failure { code: (error.kind == ErrorKind::Refused).then_some("misfit"), text: error.text };
    };
    let version = missing.version.map(|version| format!(" {version}")).unwrap_or_default();
    let text = format!("The relay has no bundle of {}{version} that one of the sites accepts.", missing.name);
    Failure { code: Some("missing-bundle"), text }
}

/// `log`, `time`, an `order` without steps, the `sites` that it selects, the `sizes` of the waves, the `canaries`, `soak` and
/// `deadline` in milliseconds, `failures`, whether sites `wait` for their windows, the `request`, `bundles`, `catalogue`: the
/// body and the parts of the rollout, and what its plan shows.
pub(crate) fn plan(call: &Call<'_>) -> Answer {
    let (log, now, mut order): (_, Millis, Order) = (log(call)?, call.argument(1)?, call.argument(2)?);
    let mut sites = Vec::new();
    for reported in call.argument::<Vec<Reported>>(3)? {
        sites.push(input(reported)?);
    }
    let sizes: Waves = call.argument::<String>(4)?.parse().map_err(|why| format!("For the waves, {why}."))?;
    let (canaries, request): (Vec<Name>, Request) = (call.argument(5)?, call.argument(10)?);
    let (bundles, catalogue): (Vec<Bundle>, Catalogue) = (call.argument(11)?, call.argument(12)?);
    let known = reports::describe(log, &request, &sites, &catalogue, now);
    let software = Software { catalogue: &catalogue, bundles: &bundles };
    let planned = plan_many(&request, &known, software).map_err(failure)?;
    order.steps = planned.common;
    let addon_version = |lines: &[String]| Choice::read(lines).ok().flatten().map(|choice| choice.version);
    let mut ranking = Ranking::new(log.id(), &sites, &order.steps, &canaries, now, addon_version)?;
    // With steps of their own, the order is meant only for the sites that have a part.
    let is_meant = |site: &SiteId| planned.parts.is_empty() || planned.parts.contains_key(site);
    ranking.sites.retain(|(_, report)| is_meant(&report.site));
    ensure(!ranking.sites.is_empty(), "None of the chosen sites has reported what this change needs.")?;
    if let Some(name) = ranking.missing_canary(&canaries) {
        return Err(format!("The first site {name} is not among the rollout's sites.").into());
    }
    let ((waves, members), mut parts) = (ranking.waves(&sizes)?, BTreeMap::new());
    let mut installed = Vec::new();
    for (name, report) in &ranking.sites {
        let part = Part {
            steps: planned.parts.get(&report.site).cloned().unwrap_or_default(),
            wave: members.get(&report.site).cloned(),
        };
        let own = order.steps_with(Some(&part)).map(|step| json!(step.bundle()));
        installed.push(json!([name, Value::from_iter(own)]));
        parts.insert(report.site, part);
    }
    let parts = Parts::new(&parts)?;
    let window = if call.argument(9)? { SITE_WINDOW.to_owned() } else { String::new() };
    let (soak_ms, deadline_ms, max_failures) = (call.argument(6)?, call.argument(7)?, call.argument(8)?);
    order.rollout = Some(Rollout { waves, soak_ms, deadline_ms, max_failures, window });
    order.parts = Some(parts.root());
    order.check()?;
    let names = |wave: &[(&Name, _)]| Value::from_iter(wave.iter().map(|(name, _)| name.as_str()));
    Ok(json!({
        "sentence": order.sentence(),
        "installed": Value::Array(installed),
        "waves": Value::from_iter(sizes.split(&ranking.sites).into_iter().map(names)),
        "warnings": warnings(&ranking, &sizes, now, &planned.failing),
        "body": Body::Order(Box::new(order)),
        "parts": String::from_utf8(parts.to_bytes())?,
    }))
}

/// Groups of sites, each with what the signer should know about them.
fn warnings(
    ranking: &Ranking<'_>,
    sizes: &Waves,
    now: Millis,
    failing: &BTreeMap<String, Vec<Name>>,
) -> Value {
    let mut all = Vec::new();
    for (names, why) in ranking.left_out() {
        all.push(json!([format!("Left out, because {why}"), names]));
    }
    let stale = ranking.stale_before_last_wave(sizes, now);
    if !stale.is_empty() {
        all.push(json!(["Later waves wait for these, of which the relay has only an old report", stale]));
    }
    for (why, names) in failing {
        all.push(json!([format!("{why} So it will fail at"), names]));
    }
    Value::Array(all)
}
