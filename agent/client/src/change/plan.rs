//! What an intent would do, according to the site.

use qb_model::ids::Generation;
use qb_model::intent::{Expect, Intent, ObjectRef};
use qb_portal::view::PlanView;

use crate::context::session::Session;
use crate::error::Error;

impl Session {
    /// Requests the plan of an intent.
    ///
    /// # Errors
    /// The site cannot be reached.
    pub async fn plan(&self, intent: &Intent) -> Result<PlanView, Error> {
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

    /// Adds `remedy` to the `error` of an intent that was refused as outdated, or replaces it with the real cause.
    pub(super) async fn explain_conflict(
        &self,
        error: Error,
        intent: &Intent,
        remedy: Option<&str>,
    ) -> Error {
        match self.plan_of_leaving_cluster(intent).await.and_then(|plan| plan.rejected) {
            // The refusal of a signed intent has a reason, and no error document.
            Some(cause) => Error {
                exit: error.exit,
                reason: Some(cause.code.clone()),
                problem: None,
                ..Error::from_problem(cause)
            },
            None => Error { remedy: remedy.map(str::to_owned).or(error.remedy), ..error },
        }
    }

    async fn request_plan(&self, intent: &Intent) -> Result<PlanView, Error> {
        let payload = String::from_utf8(intent.to_payload())
            .map_err(|_| Error::failed("Cannot encode the intent as text."))?;
        self.api.plan(payload).await
    }
}
