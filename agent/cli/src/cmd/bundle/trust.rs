//! `qb bundle floor` without arguments: from which version on a site accepts bundles.

use crate::context::Ctx;
use crate::error::CliError;
use crate::out::table::{Column, Table};
use crate::proof::audit;

/// Prints the oldest allowed versions, derived from the signed log on this computer.
pub(super) async fn floors(ctx: &Ctx) -> Result<(), CliError> {
    let session = ctx.session().await?;
    let trust = audit::trust_state(&session).await?;
    if ctx.out.documents() {
        return ctx.out.document(trust.floors());
    }
    if trust.floors().is_empty() {
        ctx.out
            .hint("There is no limit: nodes may install any version.  Next: qb bundle floor DRIVER VERSION");
        return Ok(());
    }
    let mut table = Table::new([Column::new("DRIVER"), Column::new("OLDEST")]);
    for (driver, version) in trust.floors() {
        table.row([driver.as_str().into(), version.as_str().into()]);
    }
    ctx.out.print(&ctx.out.render(&table))
}
