//! `qb audit list`.

use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::watch::{Listing, print_once};
use crate::out::table::{Column, Table};
use crate::text::short_hash;

pub(super) async fn list(session: &Session<'_>, from: u64) -> Result<(), CliError> {
    session.warn_if_stale().await?;
    let export = session.api.audit_from(from).await?;
    let clock = session.ctx.out.clock();
    let mut table = Table::new([
        Column::number("NUMBER", 9),
        Column::new("TIME"),
        Column::cut("BY", 5),
        Column::cut("WHAT", 2),
        Column::cut("OUTCOME", 4),
        Column::cut("HEAD", 1),
    ]);
    for record in &export.records {
        table.row([
            record.number.to_string().into(),
            clock.moment(record.at).into(),
            record.by.as_str().into(),
            record.sentence.as_str().into(),
            record.outcome.as_str().into(),
            short_hash(&record.head.0).into(),
        ]);
    }
    let text = session.ctx.out.render(&table);
    let items = export.records.into_iter().map(|r| (r.digest.to_string(), r)).collect();
    let footer = Some("To verify the log: qb audit verify".to_owned());
    print_once(session.ctx, &Listing { items, text, footer, lines: Vec::new() }, true)
}
