//! `--plan` and `--expect`: one run shows a plan with its digest, and a later one makes exactly these changes.

use sha2::{Digest as _, Sha256};

use crate::context::Ctx;
use crate::error::{CliError, Exit};

/// The exit code of `--plan` if there is a difference.
pub(super) const DIFFERENT: Exit = Exit::Program(2);

/// The digest that `--expect` compares.
pub(super) fn plan_digest(plan: &serde_json::Value) -> String {
    qb_model::Digest(Sha256::digest(plan.to_string()).into()).short()
}

/// Handles `--plan`, for which it returns the exit code, and `--expect`.
pub(super) fn review(ctx: &Ctx, changes: &str, digest: &str) -> Result<Option<Exit>, CliError> {
    if ctx.globals.plan.is_some() {
        ctx.out.hint(&format!("{changes}. To make exactly these, replace --plan by --expect {digest}"));
        return Ok(Some(DIFFERENT));
    }
    if ctx.globals.expect.as_ref().is_some_and(|typed| typed.replace(' ', "") != digest) {
        return Err(CliError::refused(format!(
            "The plan has changed: its digest is {digest} now. Nothing was sent."
        )));
    }
    Ok(None)
}
