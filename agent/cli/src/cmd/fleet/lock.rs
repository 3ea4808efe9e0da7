//! `qb fleet lock` and `qb fleet unlock`. Each step of a lock follows from the verified log, so the same command continues
//! after an interruption, or after other owners have approved.

use qb_model::action::{Recovery, Role};
use qb_model::fleet::entry::{Binding, Body, Change, Founding, SignedEntry};
use qb_model::fleet::log::{FleetLog, OrderState};
use qb_model::fleet::summary::SiteInput;
use qb_model::key::KeyId;
use qb_model::{Millis, Name, PublicKey};
use serde::Serialize;
use serde_json::json;

use super::approve::waiting;
use super::sign::{member_report, site_list};
use crate::change::confirm::Confirm;
use crate::cmd::recovery::locking::{self, Plan, RecoveryFlags, SigningKey};
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::out::Out;
use crate::out::table::{Cell, Column, Table};
use crate::text::{clean, long_id};

const LOCK: Body = Body::People(Change::Portal { trusted: false });
const UNLOCK: Body = Body::People(Change::Portal { trusted: true });
const CANNOT_UNDO: &str = "Locking cannot undo what a dishonest portal has done:
  - It may have become root on the machines of all sites. Only reinstalling them ends that.
  - It may know the old recovery words. They open the earlier backups of sites without recovery keys of their own.
  - It can still command each site that trusts the portal itself, until `qb site lock` ends that.
Orders that only a passkey has signed may fail at sites that have not run them yet.";

/// The arguments of `qb fleet lock`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb fleet lock --plan
  qb fleet lock
  qb fleet lock --recovery-key KEY --yes

First add a key of this computer to your account, on the tab Manage of the fleet's page. Lock the sites afterwards.")]
pub struct LockArgs {
    /// The new recovery keys.
    #[command(flatten)]
    recovery: RecoveryFlags,
}

/// An entry that a page may have made.
#[derive(Debug, Serialize)]
struct Row {
    entry: u64,
    at: Millis,
    by: Name,
    change: String,
}

/// The document of what to check.
#[derive(Debug, Serialize)]
struct Checklist {
    /// All of them, since a page also wrote the first entry.
    keys: Vec<SigningKey>,
    changes: Vec<Row>,
}

/// The entries that this computer's `key` has not signed, in a fleet that began with a trusted portal. Those after a lock
/// count, too: a page may have added a key of its own.
fn entries_of_others(log: &FleetLog, key: PublicKey) -> impl Iterator<Item = &SignedEntry> {
    let entries = log.entries().iter().map(|signed| &**signed).filter(|_| log.people().began_trusting());
    entries.filter(move |signed| {
        // The relay could add lines that name any key, so only the entry's verified signatures count.
        let is_own = |id: KeyId| id.key == key && signed.is_signed_by(id);
        !signed.envelope().key_ids().any(is_own)
    })
}

impl Checklist {
    async fn of(fleet: &FleetSession<'_>) -> Result<Self, CliError> {
        let (log, people) =
            (&fleet.with_history(&fleet.log, 0, qb_model::Millis(0)).await?, fleet.log.people());
        let roles = |id: &Name| Vec::from_iter(people.roles(id).iter().map(Binding::to_string)).join(" and ");
        let (mut names, mut changes) = (fleet.newest_order_names().await?, Vec::new());
        for entry in entries_of_others(log, fleet.key.public).map(SignedEntry::entry) {
            let mut change = names.remove(&entry.seq).unwrap_or_else(|| entry.body.sentence());
            if log.orders().get(&entry.seq) == Some(&OrderState::Withdrawn) {
                change.push_str(" (withdrawn)");
            }
            changes.push(Row { entry: entry.seq, at: entry.issued_ms, by: entry.by.clone(), change });
        }
        Ok(Self { keys: SigningKey::all(people.admins(), |id, _| roles(id)), changes })
    }

    fn text(&self, out: &Out) -> String {
        let mut changes = Table::new([
            Column::new("ENTRY"),
            Column::new("TIME"),
            Column::new("BY"),
            Column::whole("CHANGE", 1),
        ]);
        for row in &self.changes {
            let cells =
                [row.entry.to_string(), out.clock().moment(row.at), row.by.to_string(), clean(&row.change)];
            changes.row(cells.map(Cell::from));
        }
        format!(
            "Check that you know each key that can sign:\n{}\nCheck that somebody meant each entry:\n{}\n\
             If not, revoke the key with `qb fleet admin revoke-key ADMIN KEY --compromised`, withdraw the order, and run \
             `qb admin review` at each site.\n",
            out.render(&SigningKey::table(&self.keys)),
            out.render(&changes)
        )
    }
}

/// The recovery keys that were named last, even if a lock has ended them since.
fn last_recovery(log: &FleetLog) -> Option<&Recovery> {
    log.entries().iter().rev().find_map(|signed| match &signed.entry().body {
        Body::Found(Founding { recovery, .. })
        | Body::Recover { recovery, .. }
        | Body::People(Change::Recovery { recovery }) => recovery.as_ref(),
        _ => None,
    })
}

/// Whether another key chose the recovery keys before the last lock. A page can do that with a key of its own, while it has
/// locked the fleet itself, so that they are not known as exposed.
fn is_recovery_doubtful(log: &FleetLog, key: PublicKey) -> bool {
    let last = |is_it: fn(&Body) -> bool| {
        log.entries().iter().map(|it| it.entry()).rfind(|it| is_it(&it.body)).map(|it| it.seq)
    };
    let chosen = last(|body| matches!(body, Body::Recover { .. } | Body::People(Change::Recovery { .. })));
    (log.people().trusts_portal() || chosen < last(|body| *body == LOCK))
        && entries_of_others(log, key).any(|signed| Some(signed.entry().seq) == chosen)
}

/// The names of the members that report this choice.
fn sites_with<'a>(log: &FleetLog, sites: &'a [SiteInput], trusts_portal: bool) -> Vec<&'a str> {
    let has_chosen = |site: &&SiteInput| {
        member_report(log, site).is_some_and(|report| report.trusts_portal == trusts_portal)
    };
    sites.iter().filter(has_chosen).map(|site| site.name.as_str()).collect()
}

pub(super) async fn lock(fleet: &mut FleetSession<'_>, args: &LockArgs) -> Result<(), CliError> {
    let (ctx, name, people) = (fleet.ctx, fleet.config.name.clone(), fleet.log.people().clone());
    locking::check_flags(ctx)?;
    if people.admins().get(&fleet.author()?).is_none_or(|person| person.role != Role::Owner) {
        return Err(
            CliError::refused("Only an owner of all sites can lock the fleet.").remedy("qb fleet admin list")
        );
    }
    let is_safe = |recovery: &Recovery| !recovery.keys.iter().any(|key| people.is_exposed(key));
    let needs_recovery = people.began_trusting()
        && (!people.recovery(Millis(u64::MAX)).is_some_and(is_safe)
            || is_recovery_doubtful(&fleet.log, fleet.key.public));
    let is_used = |key: &PublicKey| people.is_exposed(key) || people.signatory(key, Millis(0)).is_some();
    let recovery =
        needs_recovery.then(|| args.recovery.read(ctx, last_recovery(&fleet.log), &is_used)).transpose()?;
    let mut steps =
        Vec::from_iter(people.trusts_portal().then(|| "let passkeys sign nothing in the fleet".to_owned()));
    steps.extend(recovery.as_ref().map(locking::recovery_step));

    let (checklist, listed) = (Checklist::of(fleet).await?, fleet.log.head().seq);
    let document = json!({"v": 1, "fleet": fleet.config.id, "steps": steps, "check": checklist});
    let text = format!("{}\n{CANNOT_UNDO}\n", checklist.text(&ctx.out));
    let plan = Plan { command: "qb fleet lock", name: &name, steps: &steps, document: &document };
    if plan.is_all_that_is_asked(ctx) {
        return plan.print(ctx, people.began_trusting().then_some(&text));
    }
    refuse_if_pending(fleet).await?;
    locking::show_before_asking(ctx, &text);
    fleet.confirm(&steps.join(", and "), &Confirm::YesNo)?;

    let mut last = None;
    if people.trusts_portal() {
        last = Some(fleet.append(LOCK).await.map_err(locking::then_repeat)?);
        ctx.out.hint(&format!("Fleet {name} is locked."));
    }
    if let Some(recovery) = recovery {
        let recovery = Some(args.recovery.complete(ctx, &name, recovery)?);
        last = Some(
            fleet.append(Body::People(Change::Recovery { recovery })).await.map_err(locking::then_repeat)?,
        );
    }
    // A relay can hold an entry back until the list has been read.
    if entries_of_others(&fleet.log, fleet.key.public).any(|signed| signed.entry().seq > listed) {
        let text = "The fleet is locked, but somebody changed it after the list above was made.";
        return Err(CliError::failed(text).remedy("check the list again: qb fleet lock"));
    }
    if ctx.out.documents() {
        ctx.out.document(&document)?;
    }
    if let Some(signed) =
        last.and_then(|last| fleet.log.get(last.seq).cloned()).filter(|_| !ctx.globals.no_wait)
    {
        fleet.await_confirmation(&signed, &[].into()).await?;
    }
    let sites = fleet.reports_and_log().await?;
    let trusting = sites_with(&fleet.log, &sites, true);
    if !trusting.is_empty() {
        let sites = site_list(&trusting, false);
        ctx.out.print_err(&format!(
            "The portal is still trusted by {sites}. Lock each: qb --site NAME site lock"
        ));
    }
    Ok(())
}

/// Refuses to sign a step again that waits for other owners. What a passkey has proposed does not hold up a lock.
async fn refuse_if_pending(fleet: &FleetSession<'_>) -> Result<(), CliError> {
    let is_locked = !fleet.log.people().trusts_portal();
    let is_step =
        |body: &Body| *body == LOCK || (is_locked && matches!(body, Body::People(Change::Recovery { .. })));
    let all = waiting(fleet).await?;
    let Some((open, _)) = all.iter().find(|(signed, _)| is_step(&signed.entry().body)) else { return Ok(()) };
    let text = format!("The entry to {} waits for signatures.", open.entry().body.sentence());
    let id = long_id(&open.proposal());
    Err(CliError::signatures(text)
        .remedy(format!("the next signer types: qb fleet approve {id}\nthen repeat this command")))
}

pub(super) async fn unlock(fleet: &mut FleetSession<'_>) -> Result<(), CliError> {
    let sites = fleet.reports_and_log().await?;
    let locked = sites_with(&fleet.log, &sites, false);
    let mut notes = Vec::new();
    if !locked.is_empty() {
        notes.push(format!("locked: {}", site_list(&locked, false)));
        notes.push(
            "a locked site leaves the fleet, unless it has too few owners of its own with lasting keys of qb: then it trusts the portal"
                .into(),
        );
        notes.push("to keep one in the fleet, first run: qb --site NAME site unlock".into());
    }
    let confirm = Confirm::Type(fleet.config.name.to_string());
    match fleet.submit(&UNLOCK, None, &[], &notes, &confirm).await? {
        // Sites that leave confirm nothing.
        Some(appended) => {
            let leaving = sites.iter().filter(|site| locked.contains(&site.name.as_str()));
            fleet.follow_except(&appended, &leaving.map(|site| site.id).collect()).await
        }
        None => Ok(()),
    }
}
