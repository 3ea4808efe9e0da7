//! `--plan` and `--expect`: what a change would do.

use qb_portal::view::PlanView;

use crate::args::{Format, PlanMode};
use crate::context::session::Session;
use crate::error::{CliError, Exit};
use crate::out::plan;
use crate::text::{clean, short_hash};

use super::Change;

/// The lines of a plan without its warning about the feature level. Before it signs, `qb` gives its own, from the verified site.
pub(super) fn before_signing(plan: &PlanView) -> impl Iterator<Item = &String> {
    plan.changes.iter().enumerate().filter(|(at, _)| Some(*at) != plan.level_line).map(|(_, line)| line)
}

impl Session<'_> {
    /// Prints a plan.
    ///
    /// # Errors
    /// The site would refuse the change, or stdout is closed.
    pub fn show_plan(&self, plan: &PlanView, mode: PlanMode, command: &str) -> Result<(), CliError> {
        let out = &self.ctx.out;
        match out.format {
            Format::Json | Format::Yaml => out.document(plan)?,
            _ => out.print(&out.with_site(&plan::render(plan, mode, command, &out.paint)))?,
        }
        match &plan.rejected {
            None => Ok(()),
            Some(problem) => Err(CliError {
                exit: Exit::Refused,
                text: String::new(),
                remedy: None,
                problem: Some(Box::new(problem.clone())),
                reason: None,
            }),
        }
    }

    /// Prints the lines of a plan that warn, on stderr.
    pub(super) fn show_warnings(&self, plan: &PlanView) {
        for line in before_signing(plan).filter(|line| line.starts_with('!')) {
            self.ctx.out.hint(&clean(line));
        }
    }

    pub(super) fn check_plan(&self, plan: &PlanView, change: &Change) -> Result<(), CliError> {
        if let Some(typed) = &self.ctx.globals.expect
            && !plan::is_digest(plan, typed)
        {
            let now = short_hash(&plan.digest.0);
            let text = format!(
                "The plan has changed: its digest is {now} now, not {}. Nothing was sent.",
                clean(typed)
            );
            return Err(CliError::refused(text).remedy(format!("{} --plan", change.command)));
        }
        if change.shows_plan() && !self.ctx.out.quiet && !self.ctx.out.documents() {
            for line in before_signing(plan) {
                self.ctx.out.print_err(&clean(line));
            }
        } else if change.disrupts() {
            self.show_warnings(plan);
        }
        match &plan.rejected {
            Some(problem) => Err(CliError::from_problem(problem.clone())),
            None => Ok(()),
        }
    }
}
