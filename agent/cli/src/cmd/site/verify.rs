//! `qb site verify`: checks that all doors show the same state, signed by a majority of the voters.

use futures::future::join_all;
use qb_model::attest::{Differ, Verdict, Verifier};
use qb_model::{Digest, Millis, SiteId};

use crate::context::Ctx;
use crate::error::{CliError, Exit};
use crate::local::memory::Memory;
use crate::out::paint::{Paint, Tone};
use crate::out::proof::tone;
use crate::out::table::{Cell, Column, Table};
use crate::proof::attestation::{DoorRow, DoorState, check_all, overall, read, remember, words};
use crate::text::{Clock, clean, count, short_hash};

/// The table of doors.
pub fn table(rows: &[DoorRow], clock: &Clock, paint: &Paint) -> Table {
    let mut table = Table::new([
        Column::cut("DOOR", 3),
        Column::number("INDEX", 9),
        Column::new("HEAD"),
        Column::new("SIGNED"),
        Column::cut("VERDICT", 2),
    ]);
    for row in rows {
        let (index, head, signed) = match &row.shown {
            DoorState::Signed(state) => {
                (count(state.index), short_hash(&state.chain_head.0), clock.moment(state.log_time))
            }
            _ => (String::new(), String::new(), String::new()),
        };
        let verdict = match (&row.verdict, &row.shown) {
            (Some(verdict), DoorState::Unsigned(_, Some(hint))) => {
                Cell::state(tone(verdict), &format!("{} ({hint})", words(verdict, clock)), paint)
            }
            (Some(verdict), _) => Cell::state(tone(verdict), &words(verdict, clock), paint),
            (None, DoorState::Unavailable(why)) => Cell::state(Tone::Unknown, why, paint),
            (None, _) => Cell::from(""),
        };
        table.row([row.door.as_str().into(), index.into(), head.into(), signed.into(), verdict]);
    }
    table
}

/// The text below the table: the result for the site, and two contradicting states if there are any.
pub fn summary(rows: &[DoorRow], clock: &Clock, paint: &Paint) -> String {
    let verdict = overall(rows);
    let mut out = format!("{} {}\n", paint.marked(tone(&verdict)), clean(&words(&verdict, clock)));
    if let Verdict::Split { ours, theirs, what, .. } = &verdict {
        let row = rows.iter().find(|row| row.verdict.as_ref() == Some(&verdict));
        let door = row.map_or("a door", |row| row.door.as_str());
        out.push_str(&format!("  seen before  {ours}\n  {door}  {theirs}\n"));
        let of = if *what == Differ::Trust { "administrators" } else { "the site" };
        out.push_str(&format!(
            "  voters signed two different histories of {of}: sign nothing, and contact another owner\n"
        ));
    }
    out
}

fn document(site: SiteId, rows: &[DoorRow], clock: &Clock) -> serde_json::Value {
    let verdict = overall(rows);
    let heads = |v: &Verdict| match v {
        Verdict::Split { index, what, ours, theirs } => {
            serde_json::json!({"index": index, "what": what.word(), "ours": ours, "theirs": theirs})
        }
        _ => serde_json::Value::Null,
    };
    let doors: Vec<_> = rows
        .iter()
        .map(|row| {
            let state: Option<(u64, u64, Digest, Millis)> = match &row.shown {
                DoorState::Signed(state) => {
                    Some((state.epoch, state.index, state.chain_head, state.log_time))
                }
                _ => None,
            };
            let text = match (&row.verdict, &row.shown) {
                (Some(verdict), _) => words(verdict, clock),
                (None, DoorState::Unavailable(why)) => why.clone(),
                (None, _) => String::new(),
            };
            serde_json::json!({
                "door": row.door, "verified": row.verdict.as_ref().is_some_and(Verdict::is_verified),
                "verdict": text, "epoch": state.map(|s| s.0), "index": state.map(|s| s.1),
                "head": state.map(|s| s.2), "log_time": state.map(|s| s.3),
                "split": row.verdict.as_ref().map(heads),
            })
        })
        .collect();
    serde_json::json!({
        "v": 1, "site": site, "verified": verdict.is_verified(), "verdict": words(&verdict, clock),
        "split": heads(&verdict), "doors": doors,
    })
}

/// Runs the command.
///
/// # Errors
/// There is no current site, or the file with remembered states cannot be read or written.
pub async fn run(ctx: &Ctx) -> Result<Exit, CliError> {
    let current = ctx.current_site()?;
    ctx.charter(&current)?;
    let site = current.config.id;
    let asks = ctx.doors(&current).into_iter().map(|door| {
        let current = current.clone();
        async move {
            let name = door.to_string();
            let shown =
                async { ctx.session_at(current.clone(), vec![door]).await?.api.attestation().await }.await;
            (name, shown)
        }
    });
    let mut verifier = Verifier::new(site);
    let answers = join_all(asks).await.into_iter();
    let doors = Vec::from_iter(answers.map(|(name, shown)| match shown {
        Ok(document) => (name, read(&mut verifier, &document)),
        Err(error) => (name, DoorState::Unavailable(error.text.trim_end_matches('.').to_owned())),
    }));
    let path = ctx.paths.memory(&current.name);
    let mut memory = Memory::load(&path)?;
    let clock = ctx.out.clock();
    let rows = check_all(doors, &memory, clock.now);
    remember(&mut memory, &rows);
    memory.save(&path)?;
    if ctx.out.documents() {
        ctx.out.document(&document(site, &rows, &clock))?;
    } else {
        let text = ctx.out.render(&table(&rows, &clock, &ctx.out.paint));
        ctx.out.print(&(text + &summary(&rows, &clock, &ctx.out.paint)))?;
    }
    let silent = rows.iter().all(|row| row.verdict.is_none());
    Ok(match overall(&rows) {
        _ if silent => Exit::Unreachable,
        Verdict::Verified { .. } => Exit::Done,
        _ => Exit::Failed,
    })
}
