//! `qb admin compact`: has the site drop the changes of its trust log that nothing rests on.

use qb_model::action::Action;

use crate::change::Change;
use crate::context::session::Session;
use crate::error::CliError;

/// Signs the summary of the verified trust log. The site decides what it drops, and changes nobody's rights by that.
pub(super) async fn run(session: &mut Session<'_>) -> Result<(), CliError> {
    let summary = session.verified().await?.trust.summary_digest();
    let change = Change::new(Action::TrustCompact { summary }, "qb admin compact");
    if let Some(view) = session.change(&change).await? {
        session.finish(&view, "the trust log is compacted", None)?;
    }
    Ok(())
}
