//! Thresholds and silences of alerts. One site may have rules that are newer than this program, so its caller asks it for
//! their codes. For a fleet, only the rules of this program count.

use qb_model::Name;
use qb_model::action::Action;
use qb_model::alerts::Rule;
use qb_model::fields::ObjectId;
use qb_model::standing::{Silence, Thresholds};

use crate::error::{Error, suggestion};
use crate::order::Order;
use crate::request::SetThresholds;
use crate::site::{Site, Source};

/// The code of the alert that a relay raises about a site.
pub const SITE_DARK: &str = "site-dark";

fn check_code(rule: &Name) -> Result<(), Error> {
    let codes = Vec::from_iter(Rule::all().map(Rule::word).chain([SITE_DARK]));
    if codes.contains(&rule.as_str()) {
        return Ok(());
    }
    let near = suggestion(rule.as_str(), &codes);
    Err(Error::usage(format!("There is no alert {rule}.{near}")).remedy("qb alert rules"))
}

/// Refuses a silence for many sites that would cover nothing.
pub(crate) fn check_silence(action: &Action, site: &Site) -> Result<(), Error> {
    match action {
        Action::AlertSilence(Silence { rule: Some(rule), .. })
        | Action::AlertUnsilence { rule: Some(rule), .. }
            if site.source == Source::Report =>
        {
            check_code(rule)
        }
        _ => Ok(()),
    }
}

/// The thresholds that a site is known to have, or else the rule's defaults; none if this program knows none.
pub fn in_force(site: &Site, rule: &Name) -> Option<Thresholds> {
    let object = ObjectId::of(&Action::AlertThreshold { rule: rule.clone(), thresholds: None })?;
    let Some(values) = site.settings.get(&object.to_string()) else {
        return Some(Rule::all().find(|known| known.word() == rule.as_str())?.entry().thresholds?.0);
    };
    let number = |field: &str| values.get(field)?.parse().ok();
    Some(Thresholds { warning: number("warning")?, critical: number("critical") })
}

/// Both thresholds are signed together, so one that is not given is the one [in force](in_force).
pub(crate) fn set_thresholds(wanted: &SetThresholds, site: &Site) -> Result<Order, Error> {
    let SetThresholds { rule, warning, critical } = wanted.clone();
    let before = in_force(site, &rule);
    if site.source == Source::Report && before.is_none() {
        check_code(&rule)?;
        return Err(Error::usage(format!("{rule} has no thresholds.")));
    }
    let thresholds = match (warning, critical, before) {
        (None, None, _) => None,
        (_, _, Some(old)) => Some((warning.unwrap_or(old.warning), critical.or(old.critical))),
        (Some(warning), Some(_), None) => Some((warning, critical)),
        _ => {
            let text = format!("This version of qb does not know the default thresholds of {rule}.");
            return Err(Error::usage(text).remedy("give both --warning and --critical"));
        }
    };
    let thresholds =
        thresholds.map(|(warning, critical)| Thresholds { warning, critical: critical.filter(|it| *it > 0) });
    Ok(Order::exactly(Action::AlertThreshold { rule, thresholds }))
}
