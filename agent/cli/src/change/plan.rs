//! `--plan` and `--expect`: what a change would do.

use qb_model::ids::Generation;
use qb_model::intent::{Expect, Intent, ObjectRef};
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
    /// Requests the plan of an intent.
    ///
    /// # Errors
    /// The site cannot be reached.
    pub async fn plan(&self, intent: &Intent) -> Result<PlanView, CliError> {
        let plan = self.request_plan(intent).await?;
        if plan.rejected.as_ref().is_some_and(|no| no.code == "stale_generation")
            && let Some(refused) = self.plan_of_leaving_cluster(intent).await
        {
            return Ok(refused);
        }
        Ok(plan)
    }

    /// The plan with the real cause, if an intent was refused as stale because its cluster is being deleted or released.
    ///
    /// The verified site no longer has such a cluster, so the intent expects generation 0. The intent without that expectation
    /// is never signed. Returns `None` if the site would accept it, or if the door makes no plan.
    async fn plan_of_leaving_cluster(&self, intent: &Intent) -> Option<PlanView> {
        let at = intent.expect.iter().position(|expect| {
            matches!(expect, Expect::Generation { object: ObjectRef::Cluster(_), generation: Generation(0) })
        })?;
        let mut unguarded = intent.clone();
        unguarded.expect.remove(at);
        self.request_plan(&unguarded).await.ok().filter(|plan| plan.rejected.is_some())
    }

    /// Adds what to do to the `error` of an intent that was refused as outdated, or replaces it with the real cause.
    pub(super) async fn explain_conflict(&self, error: CliError, intent: &Intent, command: &str) -> CliError {
        match self.plan_of_leaving_cluster(intent).await.and_then(|plan| plan.rejected) {
            // The refusal of a signed intent has a reason, and no error document.
            Some(cause) => CliError {
                exit: error.exit,
                reason: Some(cause.code.clone()),
                problem: None,
                ..CliError::from_problem(cause)
            },
            // The user should see the new plan first.
            None => error.remedy(format!("{command} --plan")),
        }
    }

    async fn request_plan(&self, intent: &Intent) -> Result<PlanView, CliError> {
        let payload = String::from_utf8(intent.to_payload())
            .map_err(|_| CliError::failed("Cannot encode the intent as text."))?;
        self.api.plan(payload).await
    }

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
