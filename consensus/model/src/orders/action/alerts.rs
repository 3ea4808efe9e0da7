//! Orders that silence and acknowledge alerts, and set their thresholds.

use crate::orders::registry::prelude::*;

/// The longest silence, and how long an acknowledgement or the deletion of a backup is kept, in milliseconds.
pub const SILENCE_MS: u64 = 90 * DAY_MS;
/// Alerts that warn of a stolen key. No silence covers them, since a thief would order one.
pub const NEVER_SILENT: [&str; 3] = ["node-quarantined", "owners-replaced", "recovery-keys-change"];

orders! {
    /// Silences alerts, in place of a silence of the same code and subject.
    "alert.silence" => AlertSilence(new: Silence)
    rights: OPERATOR.browser_like_labels().since(2),
    example: {"reason": "new disk", "rule": "node-silent", "subject": "rack-7", "until_ms": 1_800_000_000_000_u64},
    sentence: |_| format!("silence {} until {}: {}", covered(&new.rule, &new.subject), utc(new.until_ms), new.reason),
    validate: new.rule.iter().try_for_each(check_rule),
    requires: |site| check_end(new, site.now()),
    stores: Change::set(key(&new.rule, &new.subject), Standing::Silence(new.clone())),
    undo: Action::AlertUnsilence { rule: new.rule.clone(), subject: new.subject.clone() },

    /// Ends a silence before its time.
    "alert.unsilence" => AlertUnsilence {
        /// The code that it names.
        #[serde(deserialize_with = "required_nullable")]
        rule: Option<Name>,
        /// The subject that it names.
        #[serde(deserialize_with = "required_nullable")]
        subject: Option<HostName>,
    }
    rights: OPERATOR.browser_like_labels().since(2),
    example: {"rule": null, "subject": null},
    sentence: |_| format!("end the silence of {}", covered(rule, subject)),
    stores: Change::remove(key(rule, subject), "qb alert rules"),

    /// Acknowledges an alert.
    "alert.acknowledge" => AlertAcknowledge(new: Acknowledgement)
    rights: OPERATOR.browser_like_labels().since(2),
    example: {"rule": "node-silent", "since_ms": 5, "subject": "rack-7"},
    sentence: "acknowledge {rule} on {subject}",
    stores: Change::set(
        format!("acknowledgement of {} on {}", new.rule, new.subject),
        Standing::Acknowledgement(new.clone()),
    ),

    /// Sets the thresholds of an alert.
    "alert.threshold" => AlertThreshold {
        /// Its code.
        rule: Name,
        /// The new ones; null for those that qb comes with.
        #[serde(deserialize_with = "required_nullable")]
        thresholds: Option<Thresholds>,
    }
    rights: OPERATOR.browser_like_labels().since(2),
    example: {"rule": "memory-low", "thresholds": {"critical": 99, "warning": 80}},
    sentence: |_| thresholds_sentence(rule, *thresholds),
    validate: thresholds.map_or(Ok(()), check_thresholds),
    stores: {
        let new = thresholds.map(|new| Standing::Thresholds(rule.clone(), new));
        Change::new(format!("threshold of {rule}"), new, "qb alert rules")
    },
    undo: Action::AlertThreshold { rule: rule.clone(), thresholds: None },
}

payload! {
    /// Marks alerts as expected until a time.
    pub struct Silence {
        /// The alerts' code; null for all.
        #[serde(deserialize_with = "required_nullable")]
        rule: Option<Name>,
        /// The name of the node, cluster or site that they are about; null for all.
        #[serde(deserialize_with = "required_nullable")]
        subject: Option<HostName>,
        /// When it ends: at most 90 days ahead.
        until_ms: Millis,
        /// Why.
        reason: String = range(1, 200),
    }

    /// Says that somebody is handling one alert. If it ends and fires again, it is a new one.
    pub struct Acknowledgement {
        /// Its code.
        rule: Name,
        /// What it is about.
        subject: HostName,
        /// When it began.
        since_ms: Millis,
    }

    /// From which measured values on an alert fires, in the unit of its rule.
    #[derive(Copy)]
    pub struct Thresholds {
        /// The value from which it is a warning.
        warning: u32 = at_least(1),
        /// The value from which it is critical, not below `warning`; null for never.
        #[serde(deserialize_with = "required_nullable")]
        critical: Option<u32> = at_least(1),
    }
}

impl Silence {
    /// Whether it covers an alert now.
    pub fn covers(&self, rule: &str, subject: &str, now: Millis) -> bool {
        now < self.until_ms
            && !NEVER_SILENT.contains(&rule)
            && self.rule.as_ref().is_none_or(|own| own.as_str() == rule)
            && self.subject.as_ref().is_none_or(|own| own.as_str() == subject)
    }
}

fn key(rule: &Option<Name>, subject: &Option<HostName>) -> String {
    let rule = rule.as_ref().map_or("*", Name::as_str);
    format!("silence of {rule} on {}", subject.as_ref().map_or("*", HostName::as_str))
}

/// The alerts that a silence covers.
fn covered(rule: &Option<Name>, subject: &Option<HostName>) -> String {
    let on = subject.as_ref().map(|subject| format!(" on {subject}")).unwrap_or_default();
    format!("{}{on}", rule.as_ref().map_or("all alerts", Name::as_str))
}

fn check_rule(rule: &Name) -> Result<(), ValueError> {
    let why = format!("{rule} warns of a stolen key and cannot be silenced");
    ensure(!NEVER_SILENT.contains(&rule.as_str()), "rule", why)
}

fn check_end(silence: &Silence, now: Millis) -> Result<(), Reason> {
    if (1..=SILENCE_MS).contains(&silence.until_ms.since(now)) {
        return Ok(());
    }
    let text = format!("a silence must end in the future, in less than {}", span(SILENCE_MS));
    refuse("silence_end", text, "choose another end, or compare clocks: qb site time")
}

fn check_thresholds(thresholds: Thresholds) -> Result<(), ValueError> {
    thresholds.critical.check_bounds("critical", at_least(thresholds.warning as usize))
}

fn thresholds_sentence(rule: &Name, new: Option<Thresholds>) -> String {
    let Some(new) = new else { return format!("reset the thresholds of {rule}") };
    let critical = new.critical.map_or("never critical".to_owned(), |n| format!("critical from {n}"));
    format!("make {rule} a warning from {}, {critical}", new.warning)
}
