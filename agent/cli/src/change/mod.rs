//! What a command does around the library's steps of a change:
//!
//! ```text
//!  prepare > plan (--plan ends here) > check > confirm > sign > send
//! ```

mod accepted;
pub mod confirm;
pub mod plan;
mod proposal;
pub mod proposer;
pub mod review;

use qb_client::change::{Draft, queue};
pub use qb_client::change::{author, outcome};
use qb_model::action::Action;
use qb_model::intent::{Intent, ObjectRef};
use qb_model::site::permit::Operation;
use qb_model::trust::{required, revocation};
use qb_model::words::span;
use qb_portal::view::{Head, IntentView, PlanView};

use crate::context::session::Session;
use crate::error::{CliError, Exit};
use crate::proof::verified::Snapshot;
use crate::sentence::{self, Hosts};
use crate::signer::backups;

use author::Author;
use confirm::Confirm;

/// A change that a command makes.
#[derive(Debug, Clone)]
pub struct Change {
    /// The action.
    pub action: Action,
    /// Objects that must not have changed since they were verified.
    pub expect: Vec<ObjectRef>,
    /// Names for keys in the action that are not the site's nodes.
    pub hosts: Hosts,
    /// How the user confirms the change.
    pub confirm: Confirm,
    /// The command that makes exactly this change, printed below a plan.
    pub command: String,
}

impl Change {
    /// A change that the user confirms with y.
    pub fn new(action: Action, command: impl Into<String>) -> Self {
        Self {
            action,
            expect: Vec::new(),
            hosts: Hosts::new(),
            confirm: Confirm::YesNo,
            command: command.into(),
        }
    }

    /// The change of a planned order.
    pub fn of(order: qb_orders::Order, command: impl Into<String>) -> Self {
        Self { expect: order.expect, ..Self::new(order.action, command) }
    }

    /// Whether the plan is printed before the user confirms, as for destructive changes.
    fn shows_plan(&self) -> bool {
        // Changes of administrators and keys have no steps on nodes: the prompt describes them completely.
        !required(&self.action).trust
            && (matches!(self.confirm, Confirm::Type(_))
                || matches!(
                    self.action.base(),
                    Action::ClusterDetach { .. }
                        | Action::ClusterEtcdReplace(_)
                        | Action::ClusterAdopt { .. }
                        | Action::ClusterManage { .. }
                ))
    }

    /// Whether the change may evict pods or restart a cluster's services, so that its plan can have warnings.
    fn disrupts(&self) -> bool {
        use Operation::{Groups, Options, Registries, Rotation, Upgrade};
        let warns = |it: Operation| {
            it.is_maintenance() || matches!(it, Upgrade | Options | Groups | Registries | Rotation)
        };
        matches!(self.action.inner(), Action::DrainSet(_)) || self.action.operations().into_iter().any(warns)
    }
}

impl Session<'_> {
    /// Makes a change: confirms, signs and sends it. With `--plan` it prints the plan and returns `None`.
    ///
    /// # Errors
    /// The user declined, the site refused, or it cannot be reached.
    pub async fn change(&mut self, change: &Change) -> Result<Option<IntentView>, CliError> {
        if self.ctx.globals.propose && self.ctx.globals.plan.is_none() {
            return Err(Box::pin(self.propose(change)).await?);
        }
        let change = &self.with_queue_flag(change);
        let wanted = self.for_library(change);
        let mut draft = self.prepare(wanted).await?;
        let (intent, site) = (draft.intent().clone(), self.verified().await?);
        let may_wait = qb_model::orders::queue::of(&intent).is_some();
        if let Some(mode) = self.ctx.globals.plan {
            let plan = self.plan(&intent).await?;
            self.print_difference(&change.action).await?;
            self.show_plan(&plan, mode, &change.command)?;
            return Ok(None);
        }
        if self.ctx.globals.expect.is_some() || change.shows_plan() {
            // A revocation must be able to wait at the relay of an offline site, which makes no plans.
            let is_optional = self.at_relay()
                && self.ctx.globals.expect.is_none()
                && revocation::takes_rights(&change.action, &site.trust);
            match self.plan(&intent).await {
                Err(error) if is_optional && error.exit == Exit::Unreachable => {
                    self.ctx.out.hint(&format!("The plan cannot be shown: {}", error.text));
                }
                plan => self.check_plan(&plan?, change).map_err(|e| queue::advise(e, &intent, &site))?,
            }
        } else if matches!(change.action.base(), Action::ClusterAddonRemove { .. }) {
            // The plan says what stays. A site that is out of reach has none, and still takes the order through its relay.
            match self.plan(&intent).await {
                Ok(plan) => {
                    plan::before_signing(&plan).for_each(|line| self.ctx.out.hint(&crate::text::clean(line)));
                }
                Err(error) => self.ctx.out.hint(&format!("The plan cannot be shown: {}", error.text)),
            }
        } else if change.disrupts() || may_wait {
            match self.plan(&intent).await {
                Ok(plan) => self.show_warnings(&plan),
                Err(error) => self.ctx.out.hint(&format!("The plan cannot be shown: {}", error.text)),
            }
        }
        let mut hosts = change.hosts.clone();
        hosts.extend(site.hosts());
        self.check(&mut draft).await?;
        if change.confirm != Confirm::Done {
            self.print_difference(&change.action).await?;
        }
        let when = if may_wait {
            format!(", now or at its turn within {}", span(intent.lifetime()))
        } else {
            String::new()
        };
        self.confirm(
            draft.author(),
            &format!("{}{when}", sentence::of(&change.action, &hosts)),
            &change.confirm,
        )?;
        self.sign_and_send(draft).await.map(Some)
    }

    async fn sign_and_send(&mut self, draft: Draft) -> Result<IntentView, CliError> {
        let signed = self.sign(draft).await?;
        Box::pin(self.send(signed)).await
    }

    /// The change with what `--queue` and `--expect` say.
    fn for_library(&self, change: &Change) -> qb_client::Change {
        qb_client::Change {
            may_queue: self.ctx.globals.queue,
            is_plan_fixed: self.ctx.globals.expect.is_some(),
            // The user should see the new plan first.
            conflict_remedy: Some(format!("{} --plan", change.command)),
            ..qb_client::Change::new(change.action.clone(), change.expect.clone())
        }
    }

    /// The change with `--queue` in its command, if that was typed: the plan's digest depends on it.
    fn with_queue_flag(&self, change: &Change) -> Change {
        let mut change = change.clone();
        let is_missing = change.command.split(' ').all(|word| word != "--queue");
        if self.ctx.globals.queue && qb_model::orders::queue::subject(&change.action).is_some() && is_missing
        {
            change.command.push_str(" --queue");
        }
        change
    }

    /// The intent of a change that expects no generations.
    ///
    /// # Errors
    /// The change exceeds a limit of the format.
    pub fn draft(&self, change: &Change, author: &Author, head: &Head) -> Result<Intent, CliError> {
        self.plain_intent(&change.action, author, head)
    }

    /// The plan of a change that is not complete yet, such as an attach whose nodes the site is to propose.
    ///
    /// # Errors
    /// The site would refuse it, or cannot be reached.
    pub async fn plan_draft(&mut self, draft: &Change, site: &Snapshot) -> Result<PlanView, CliError> {
        let author = self.author().await?;
        let intent = self.for_library(draft).queueable(self.draft(draft, &author, &site.anchor())?);
        let plan = self.plan(&intent).await?;
        match &plan.rejected {
            Some(problem) => Err(queue::advise(CliError::from_problem(problem.clone()), &intent, site)),
            None => Ok(plan),
        }
    }

    /// Prints on stderr what an action changes, old and new. Whoever is asked sees it even with `--quiet`.
    ///
    /// # Errors
    /// See [`qb_client::Session::verified`].
    pub async fn print_difference(&self, action: &Action) -> Result<(), CliError> {
        let (out, globals) = (&self.ctx.out, &self.ctx.globals);
        let asks = self.ctx.can_prompt() && !globals.yes && globals.plan.is_none();
        let site = self.verified().await?;
        for line in site.difference_lines(action) {
            if asks { out.print_err(&line) } else { out.hint(&line) }
        }
        if let Some(warning) = backups::warning_after(&self.ctx.paths, &site.trust, action) {
            out.print_err(warning);
        }
        Ok(())
    }

    /// Signs a change that is done once it is accepted, and says `done`. Returns whether it was signed, not just planned.
    ///
    /// # Errors
    /// As [`Self::change`].
    pub async fn set(&mut self, change: &Change, done: &str) -> Result<bool, CliError> {
        let Some(view) = self.change(change).await? else { return Ok(false) };
        self.finish(&view, done, None).map(|()| true)
    }
}
