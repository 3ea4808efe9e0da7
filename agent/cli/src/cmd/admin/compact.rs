//! `qb admin compact`: has the site drop the changes of its trust log that nothing rests on.

use qb_client::proof::compaction;
use qb_model::action::{Action, COMPACT_LEVEL, Role};
use qb_model::limits::{TRUST_BYTES, TRUST_ENTRIES};

use crate::change::Change;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::now;

/// For a log that is full of what a compaction keeps, such as changes of owners and policies.
const WAY_OUT: &str =
    "if the log stays nearly full, move the clusters to a new site: qb cluster release --help";

/// Signs the summary of the verified trust log. The site decides what it drops, and changes nobody's rights by that.
pub(super) async fn run(session: &mut Session<'_>) -> Result<(), CliError> {
    let site = session.verified().await?;
    let (summary, (entries, bytes)) = (site.trust.summary_digest(), site.trust.usage());
    let way_out = (entries >= TRUST_ENTRIES / 4 * 3 || bytes >= TRUST_BYTES / 4 * 3).then_some(WAY_OUT);
    let change = Change::new(Action::TrustCompact { summary }, "qb admin compact");
    match session.change(&change).await {
        Ok(Some(view)) => session.finish(&view, "the trust log is compacted", way_out),
        Ok(None) => Ok(()),
        Err(error) if way_out.is_some() && error.reason.as_deref() == Some("nothing_to_compact") => {
            let remedy = Vec::from_iter(error.remedy.as_deref().into_iter().chain(way_out)).join("\n");
            Err(error.remedy(remedy))
        }
        Err(error) => Err(error),
    }
}

/// After a removal, advises an owner to compact the log if that is due. Below its feature level, it would end the way back to
/// older releases. The removal has succeeded, so a site that cannot be read now is no error.
pub(in crate::cmd) async fn advise(session: &mut Session<'_>) {
    let (Ok(site), Ok(key)) = (session.verified().await, session.key().map(|key| key.public)) else { return };
    let is_owner = site.trust.signatory(&key, now()).is_some_and(|who| who.role == Role::Owner);
    if is_owner && site.level >= COMPACT_LEVEL && compaction::is_due(&site.trust) {
        session.ctx.out.hint("New computers and machines still verify the changes of many removed people and keys. To drop them: qb admin compact");
    }
}
