//! `qb session`: the logins of this key at a door.

use qb_portal::view::SessionView;

use crate::args::relay::SessionCommand;
use crate::context::Ctx;
use crate::error::CliError;
use crate::follow::watch::{Listing, print_once};
use crate::out::table::{Column, Table};
use crate::text::clean;

pub(super) async fn run(ctx: &Ctx, verb: SessionCommand) -> Result<(), CliError> {
    let client = ctx.session().await?.api.client;
    if let SessionCommand::End { id } = verb {
        client.change(hyper::Method::DELETE, &format!("/v1/sessions/{id}"), &()).await?;
        ctx.out.hint(
            "The session has ended. Its key can log in again until an owner revokes it: qb admin --help",
        );
        return Ok(());
    }
    let sessions: Vec<SessionView> = client.get("/v1/sessions").await?;
    let mut table = Table::new(["ID", "FROM", "OPENED", "USED"].map(Column::new));
    for session in &sessions {
        let ago = |at| format!("{} ago", ctx.out.clock().ago(qb_model::Millis(at)));
        let from = session.address.map(|address| address.to_string()).unwrap_or_default();
        let used = if session.current { "by this command".to_owned() } else { ago(session.used_ms) };
        table.row([clean(&session.id), from, ago(session.opened_ms), used].map(Into::into));
    }
    let footer = Some(format!(
        "At {}. Each door has sessions of its own; the local socket needs none.",
        client.door()
    ));
    let items = sessions.into_iter().map(|session| (clean(&session.id), session)).collect();
    print_once(ctx, &Listing { items, text: ctx.out.render(&table), footer, lines: Vec::new() }, true)
}
