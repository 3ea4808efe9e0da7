//! `qb session`: the logins of this key at a door.

use qb_portal::view::SessionView;

use crate::context::Ctx;
use crate::error::CliError;
use crate::follow::watch::{Listing, print_once};
use crate::out::table::{Column, Table};
use crate::text::clean;

/// The verbs of `qb session`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb session list
  qb --door relay:https://relay.example session list
  qb session end 5c1e09a7d3b2f846")]
pub enum SessionCommand {
    /// List the sessions that your key has at a door
    #[command(after_help = "Examples:
  qb session list
  qb session list -o json
  qb session list --door relay:https://relay.example")]
    List,
    /// End a session, including its event streams and relay tunnels
    #[command(after_help = "Examples:
  qb session end 5c1e09a7d3b2f846
  qb session end 5c1e09a7d3b2f846 -q
  qb session end 5c1e09a7d3b2f846 --door relay:https://relay.example")]
    End {
        /// The session's id
        #[arg(value_parser = session)]
        id: String,
    },
}

fn session(text: &str) -> Result<String, &'static str> {
    let is_id = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then(|| text.to_owned()).ok_or("give an id that `qb session list` shows")
}

pub(super) async fn run(ctx: &Ctx, verb: SessionCommand) -> Result<(), CliError> {
    let client = ctx.session().await?.into_parts().1;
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
