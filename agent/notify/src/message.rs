//! A message, and its words.

use qb_model::Millis;
use serde::{Deserialize, Serialize};

/// Most alerts that a text lists.
const LISTED: usize = 20;

/// One alert in a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notice {
    /// Its code.
    pub rule: String,
    /// The node, cluster or site that it is about.
    pub subject: String,
    /// `warning` or `critical`.
    pub severity: String,
    /// What is wrong, as the rest of a sentence about the subject.
    pub text: String,
    /// What helps.
    pub remedy: String,
    /// When it began.
    pub since: Millis,
    /// Whether it has ended.
    pub resolved: bool,
}

impl Notice {
    /// What tells it from the site's other alerts.
    pub(crate) fn key(&self) -> String {
        format!("{}.{}", self.rule, self.subject)
    }

    pub(crate) fn is_critical(&self) -> bool {
        self.severity == "critical"
    }

    pub(crate) fn line(&self) -> String {
        let state = if self.resolved { "resolved" } else { &self.severity };
        format!("{state}: {} {}", self.subject, self.text).replace(char::is_control, " ")
    }
}

/// Why a message is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Occasion {
    /// Alerts began, go on or ended.
    Alerts,
    /// Somebody asked for it.
    Test,
    /// Nothing was sent for long.
    Alive,
}

/// What is sent at once. A plain webhook gets it as JSON.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Message {
    /// Version of this document: 1.
    pub v: u8,
    /// The site's name.
    pub site: String,
    /// When it was made.
    pub at: Millis,
    /// Why.
    pub occasion: Occasion,
    /// How many alerts fire at the site, also those that this channel does not get.
    pub firing: usize,
    /// The most harmful first.
    pub alerts: Vec<Notice>,
    /// The command that shows all alerts, for the end of a text.
    #[serde(skip)]
    pub list_command: String,
}

pub(crate) fn timestamp(at: Millis) -> jiff::Timestamp {
    i64::try_from(at.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok()).unwrap_or_default()
}

impl Message {
    /// One line.
    pub(crate) fn title(&self) -> String {
        let what = match (&self.alerts[..], self.occasion) {
            ([], Occasion::Test) => "test: alerts will arrive here".to_owned(),
            ([], _) => "sign of life".to_owned(),
            ([one], _) => one.line(),
            ([first, more @ ..], _) => format!("{}, and {} more", first.line(), more.len()),
        };
        format!("[{}] {what}", self.site)
    }

    /// What follows the title.
    pub(crate) fn paragraphs(&self) -> Vec<String> {
        let paragraph = |alert: &Notice| {
            let remedy = if alert.resolved { String::new() } else { format!("\n{}", alert.remedy) };
            format!(
                "{}\n{} since {} UTC{remedy}",
                alert.line(),
                alert.rule,
                timestamp(alert.since).strftime("%F %R")
            )
        };
        let all =
            format!("Alerts firing at {}: {}. To see all: {}", self.site, self.firing, self.list_command);
        self.alerts.iter().take(LISTED).map(paragraph).chain([all]).collect()
    }
}
