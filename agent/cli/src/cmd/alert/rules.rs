//! `qb alert rules`, `threshold` and `test`.

use std::str::FromStr;
use std::time::Duration;

use qb_model::alerts::{Rule, Severity, try_rule};
use qb_model::fields::ObjectId;
use qb_model::standing::Thresholds;
use qb_model::words::span;
use qb_orders::alerts::in_force;
use qb_orders::request::SetThresholds;
use qb_orders::{Request, Site};
use serde_json::json;

use crate::change::Change;
use crate::cmd::{planning, setting};
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::out::table::{Column, Table};
use crate::text::{clean, nearest, typed_command};

/// Thresholds, in the unit of a rule.
#[derive(Debug, clap::Args)]
pub struct ThresholdArgs {
    /// The warning threshold
    #[arg(long, value_name = "VALUE", value_parser = value)]
    pub warning: Option<u32>,
    /// The critical threshold; 0 disables it
    #[arg(long, value_name = "VALUE", value_parser = value)]
    pub critical: Option<u32>,
}

impl ThresholdArgs {
    /// Their request for a rule.
    pub(in crate::cmd) fn request(&self, rule: &str) -> Result<SetThresholds, CliError> {
        let rule = read_name("alert", rule, "qb alert rules")?;
        Ok(SetThresholds { rule, warning: self.warning, critical: self.critical })
    }
}

/// Reads a code or a name that was typed in whichever case. `list` is the command that shows all.
pub(super) fn read_name<T: FromStr>(kind: &str, typed: &str, list: &str) -> Result<T, CliError> {
    let unknown = |_| CliError::usage(format!("There is no {kind} {}.", clean(typed))).remedy(list);
    typed.trim().to_ascii_lowercase().parse().map_err(unknown)
}

pub(super) fn value(text: &str) -> Result<u32, &'static str> {
    text.trim_end_matches('%')
        .trim()
        .parse()
        .map_err(|_| "give a whole number such as 80; for the unit, see: qb alert rules")
}

/// The one of `known` that was typed, in whichever case. `list` is the command that shows all.
pub(super) fn choose<'a>(
    kind: &str,
    typed: &str,
    known: &[&'a str],
    list: &str,
) -> Result<&'a str, CliError> {
    known.iter().find(|name| name.eq_ignore_ascii_case(typed.trim())).copied().ok_or_else(|| {
        let near =
            nearest(typed, known).map(|near| format!(" Did you mean {}?", clean(near))).unwrap_or_default();
        CliError::usage(format!("There is no {kind} {}.{near}", clean(typed))).remedy(list)
    })
}

pub(super) async fn list(session: &Session<'_>) -> Result<(), CliError> {
    let (view, out) = (session.api.alert_rules().await?, &session.ctx.out);
    if out.documents() {
        return out.document(&view);
    }
    let mut text = String::new();
    for rule in &view.rules {
        let mark = if rule.changed { " (changed here)" } else { "" };
        text += &format!("{:<25} {}{mark}\n", clean(&rule.rule), clean(&rule.fires));
    }
    let mut table = Table::new(["SILENCED", "ON", "UNTIL", "BY", "REASON"].map(Column::new));
    for silence in &view.silences {
        let [rule, subject] = [&silence.rule, &silence.subject].map(|name| name.as_deref().unwrap_or("all"));
        table.row(
            [rule, subject, &out.clock().moment(silence.until), &silence.by, &silence.reason].map(Into::into),
        );
    }
    out.print(&if table.is_empty() { text } else { format!("{text}\n{}", out.render(&table)) })
}

pub(in crate::cmd) async fn set(session: &mut Session<'_>, wanted: SetThresholds) -> Result<(), CliError> {
    let rules = session.api.alert_rules().await?.rules;
    let codes = Vec::from_iter(rules.iter().map(|rule| rule.rule.as_str()));
    let code = choose("alert", wanted.rule.as_str(), &codes, "qb alert rules")?;
    if !rules.iter().any(|rule| rule.rule == code && rule.warning.is_some()) {
        return Err(CliError::usage(format!("{code} has no thresholds."))
            .remedy(format!("qb alert silence {code} --for 7d --reason TEXT")));
    }
    loop {
        let before = session.verified().await?;
        let site = Site::verified(&before)?;
        let change =
            Change::of(planning::order(&Request::SetThresholds(wanted.clone()), &site)?, typed_command());
        let Err(error) = session.set(&change, &format!("the thresholds of {code} are changed")).await else {
            return Ok(());
        };
        let object = ObjectId::of(&change.action).filter(|_| wanted.warning.or(wanted.critical).is_some());
        let Some(object) = object else { return Err(error) };
        // Both thresholds are signed together. If only the other one was changed meanwhile, sign again on top of that.
        let after = setting::after_conflict(session, &before, &object, &error).await?;
        let (old, new) = (in_force(&site, &wanted.rule), in_force(&Site::verified(&after)?, &wanted.rule));
        let typed =
            |all: Thresholds| (wanted.warning.map(|_| all.warning), wanted.critical.map(|_| all.critical));
        if old == new || old.map(typed) != new.map(typed) {
            return Err(error);
        }
    }
}

pub(super) fn test(
    ctx: &Ctx,
    rule: &str,
    series: &[u32],
    every: Duration,
    values: &ThresholdArgs,
) -> Result<(), CliError> {
    let code = choose("alert", rule, &Rule::all().map(Rule::word).collect::<Vec<_>>(), "qb alert rules")?;
    let found = Rule::all().find(|rule| rule.word() == code).map(|rule| (rule, rule.entry().thresholds));
    let Some((rule @ Rule::Measured(metric), Some((usual, _)))) = found else {
        return Err(CliError::usage(format!("{code} cannot be tested with a series of values."))
            .remedy("qb alert test store-slow 20 150 150"));
    };
    let critical = values.critical.or(usual.critical).filter(|critical| *critical > 0);
    let thresholds = Thresholds { warning: values.warning.unwrap_or(usual.warning), critical };
    let step_ms = every.as_millis() as u64;
    let steps =
        (0_u64..).map(|step| step * step_ms).zip(series).zip(try_rule(metric, thresholds, series, step_ms));
    if ctx.out.documents() {
        let steps: Vec<_> = steps.map(|((at, value), alert)| json!({"after_ms": at, "value": value, "severity": alert.map(Severity::word)})).collect();
        return ctx.out.document(&json!({"v": 1, "rule": code, "steps": steps}));
    }
    let mut table = Table::new(["AFTER", "VALUE", "ALERT"].map(Column::new));
    for ((at, value), alert) in steps {
        table.row([span(at).into(), value.to_string().into(), alert.map_or("none", Severity::word).into()]);
    }
    ctx.out.hint(&format!("{code}: {}", rule.entry().condition(Some(thresholds))));
    ctx.out.print(&ctx.out.render(&table))
}
