//! The path of every change of a site. Each step takes what only the step before it can make, so none can be left out.
//!
//! ```text
//!  Change ─ prepare ─> Draft ─ (plan, check, the caller's questions) ─ sign ─> Signed ─ send ─> outcome
//! ```

pub mod author;
mod draft;
mod form;
pub mod outcome;
mod plan;
mod proposal;
pub mod queue;
mod relay;
mod submit;

use std::sync::Arc;

use qb_model::action::Action;
use qb_model::envelope::Envelope;
use qb_model::intent::{Intent, ObjectRef};
use qb_portal::view::IntentView;

use crate::context::session::Session;
use crate::error::Error;
use crate::proof::attestation;
use crate::proof::verified::Snapshot;

use author::Author;

/// A change of a site.
#[derive(Debug, Clone)]
pub struct Change {
    /// The action.
    pub action: Action,
    /// Objects that must not have changed since they were verified.
    pub expect: Vec<ObjectRef>,
    /// Whether it may wait at the site while another order runs.
    pub may_queue: bool,
    /// Whether the signer has agreed to one exact plan. A whole object is then not built again after others changed it.
    pub is_plan_fixed: bool,
    /// The remedy of the error if somebody else changes the object first; by default the site's.
    pub conflict_remedy: Option<String>,
}

impl Change {
    /// A change that expects these objects to be unchanged, and does not wait in the queue.
    pub fn new(action: Action, expect: Vec<ObjectRef>) -> Self {
        Self { action, expect, may_queue: false, is_plan_fixed: false, conflict_remedy: None }
    }

    /// Lets an unsigned intent wait at the site, if this change may.
    pub fn queueable(&self, mut intent: Intent) -> Intent {
        if self.may_queue {
            qb_model::orders::queue::prepare(&mut intent);
        }
        intent
    }
}

impl From<qb_orders::Order> for Change {
    fn from(order: qb_orders::Order) -> Self {
        Self::new(order.action, order.expect)
    }
}

/// What the intent of a draft does.
#[derive(Debug)]
enum Kind {
    Change(Box<Change>),
    Proposal,
    Approval,
}

/// An intent that was built from the verified site, and is not signed yet.
#[derive(Debug)]
pub struct Draft {
    intent: Intent,
    author: Author,
    site: Arc<Snapshot>,
    kind: Kind,
    is_checked: bool,
}

impl Draft {
    fn new(intent: Intent, author: Author, site: Arc<Snapshot>, kind: Kind) -> Self {
        Self { intent, author, site, kind, is_checked: false }
    }

    /// The intent.
    pub fn intent(&self) -> &Intent {
        &self.intent
    }

    /// Who signs it.
    pub fn author(&self) -> &Author {
        &self.author
    }

    /// The verified site that it is anchored at.
    pub fn site(&self) -> &Snapshot {
        &self.site
    }
}

/// A draft with its signature.
#[derive(Debug)]
pub struct Signed {
    draft: Draft,
    envelope: Envelope,
}

/// Whether the site refused a change because somebody else changed the object in the meantime.
fn is_conflict(error: &Error) -> bool {
    matches!(error.code(), "stale_generation" | "conflict")
}

impl Session {
    /// Builds the intent of a change from the site that [`Self::verified`] returns.
    ///
    /// # Errors
    /// The key belongs to no administrator, or the site cannot be verified far enough for this change.
    pub async fn prepare(&mut self, change: impl Into<Change>) -> Result<Draft, Error> {
        let change = change.into();
        let (author, site) = self.author_and_site(&change.action).await?;
        let intent = self.intent_for(&change, &author, &site).await?;
        Ok(Draft::new(intent, author, site, Kind::Change(Box::new(change))))
    }

    /// The signer, and the verified site if it is complete enough for this action.
    async fn author_and_site(&mut self, action: &Action) -> Result<(Author, Arc<Snapshot>), Error> {
        let (author, site) = (self.author().await?, self.verified().await?);
        site.check_complete_for(action)?;
        Ok((author, site))
    }

    /// Reports what the signer should know, and waits until the voters have confirmed every node that gets a secret.
    /// [`Self::sign`] does this unless it is done; a caller that asks a person does it before the question.
    ///
    /// # Errors
    /// The voters do not confirm such a node, or the site cannot be reached.
    pub async fn check(&self, draft: &mut Draft) -> Result<(), Error> {
        if draft.is_checked {
            return Ok(());
        }
        let Draft { intent, site, kind, .. } = &*draft;
        attestation::check_before_signing(self).await?;
        // The plan that an approver is shown has this warning.
        if let Some(warning) = site.level_warning(&intent.action).filter(|_| !matches!(kind, Kind::Approval))
        {
            self.ctx.observer.hint(&warning);
        }
        if matches!(kind, Kind::Change(_)) {
            self.warn_of_undelivered(intent, site);
        }
        let action = match (kind, &intent.action) {
            (Kind::Change(change), _) => &change.action,
            (_, Action::ProposalOpen { order }) => order,
            (_, action) => action,
        };
        self.source().confirm_holders(site, action).await?;
        draft.is_checked = true;
        Ok(())
    }

    /// Signs a draft.
    ///
    /// # Errors
    /// See [`Self::check`]; or the key cannot sign.
    pub async fn sign(&mut self, mut draft: Draft) -> Result<Signed, Error> {
        self.check(&mut draft).await?;
        Ok(Signed { envelope: self.sign_intent(&draft.intent)?, draft })
    }

    /// Sends a signed draft, and returns once the site has accepted it. Through a relay, only a receipt that a member has
    /// signed counts. If the site cannot read a change of single fields, it is signed again as the whole object.
    ///
    /// # Errors
    /// The site refused the intent, needs more signatures, has not decided yet, or cannot be reached. In the last two cases
    /// the signed intent stays on this computer.
    pub async fn send(&mut self, signed: Signed) -> Result<IntentView, Error> {
        let Signed { draft: Draft { intent, author, site, kind, .. }, envelope } = signed;
        let Kind::Change(change) = kind else { return self.send_new(&intent, &envelope).await };
        match self.send_change((intent.clone(), &envelope), &change, &author, &site).await {
            Err(error) if is_conflict(&error) => {
                Err(self.explain_conflict(error, &intent, change.conflict_remedy.as_deref()).await)
            }
            sent => sent.map_err(|error| queue::advise(error, &intent, &site)),
        }
    }
}
