//! `qb alert ack`, `silence` and `unsilence`.

use qb_model::action::Action;
use qb_model::standing::Acknowledgement;
use qb_model::{HostName, Name};
use qb_orders::alerts::SITE_DARK;

use crate::change::Change;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::clean;

use super::rules::{choose, read_name};

/// What to do about a code that is not known.
const RULES: &str = "qb alert rules; a node or cluster follows --on";

/// Chooses alerts.
#[derive(Debug, clap::Args)]
pub struct AlertSelector {
    /// The alerts' code, as in qb alert rules [default: any]
    pub rule: Option<String>,
    /// The node, cluster or site that they are about [default: any]
    #[arg(long, value_name = "NAME")]
    pub on: Option<String>,
}

impl AlertSelector {
    /// Code and subject as they are signed.
    pub(super) fn names(&self) -> Result<(Option<Name>, Option<HostName>), CliError> {
        let rule = self.rule.as_ref().map(|rule| read_name("alert", rule, RULES)).transpose()?;
        Ok((rule, self.on.as_ref().map(|on| read_name("node or cluster", on, "qb node list")).transpose()?))
    }
}

/// Checks that the site knows code and subject: a silence with a typing error would cover nothing, without a word.
pub(in crate::cmd) async fn check(
    session: &Session<'_>,
    (rule, subject): (&Option<Name>, &Option<HostName>),
) -> Result<(), CliError> {
    let (rules, nodes, clusters) =
        (session.api.alert_rules().await?, session.api.nodes().await?, session.api.clusters().await?);
    let codes: Vec<&str> = rules.rules.iter().map(|rule| rule.rule.as_str()).chain([SITE_DARK]).collect();
    let mut subjects = vec![session.site.name.as_str()];
    subjects.extend(
        nodes
            .iter()
            .map(|node| node.name.as_str())
            .chain(clusters.iter().map(|cluster| cluster.name.as_str())),
    );
    subjects.extend(rules.silences.iter().filter_map(|silence| silence.subject.as_deref()));
    rule.iter().try_for_each(|rule| choose("alert", rule.as_str(), &codes, RULES).map(drop))?;
    subject
        .iter()
        .try_for_each(|on| choose("node or cluster", on.as_str(), &subjects, "qb node list").map(drop))
}

pub(super) async fn acknowledge(session: &mut Session<'_>, which: &AlertSelector) -> Result<(), CliError> {
    let (rule, subject) = which.names()?;
    check(session, (&rule, &subject)).await?;
    let mut firing = session.api.alerts().await?;
    firing.retain(|alert| {
        alert.resolved.is_none()
            && rule.as_ref().is_none_or(|rule| rule.as_str() == alert.rule)
            && subject.as_ref().is_none_or(|subject| subject.as_str() == alert.subject)
    });
    let commands: Vec<String> = firing
        .iter()
        .map(|alert| clean(&format!("qb alert ack {} --on {}", alert.rule, alert.subject)))
        .collect();
    let alert = match &firing[..] {
        [one] => one,
        [] => return Err(CliError::failed("No matching alert is firing.").remedy("qb alert list")),
        all => {
            return Err(CliError::usage(format!("{} matching alerts are firing: choose one.", all.len()))
                .remedy(commands.join("\n")));
        }
    };
    let seen =
        Acknowledgement { rule: alert.rule.parse()?, subject: alert.subject.parse()?, since_ms: alert.since };
    let done = format!("acknowledged {} on {}", seen.rule, seen.subject);
    session.set(&Change::new(Action::AlertAcknowledge(seen), commands.concat()), &done).await.map(drop)
}
