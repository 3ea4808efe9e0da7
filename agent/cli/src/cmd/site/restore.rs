//! `qb site restore` and `qb site resume`: the site continues from a backup.

use std::path::PathBuf;

use qb_model::Name;
use qb_model::action::Action;
use qb_model::attest::Verifier;
use qb_model::backup::{Backup, MAX_BYTES};
use qb_model::state::SiteState;
use qb_portal::view::{Head, RestoreView};

use crate::change::Change;
use crate::change::author::Author;
use crate::change::confirm::Confirm;
use crate::cmd::backup::show;
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::local::{files, sealed};
use crate::sentence;
use crate::text::{clean, names};

use super::backup::{SEAL, contents, verify};

/// Most epochs by which a restore may be ahead of its backup. Epochs are finite, and a door must not use them up.
const MAX_EPOCH_STEP: u64 = 100;

/// `qb site restore`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb --door unix:/run/qb/agent/agent.sock site restore lyon.backup
  qb --door https://10.20.1.11:8443 site restore lyon.backup
  qb site resume                           after you have checked the restored state

The machine that you connect to starts the site again from the backup, and all others follow it.
Machines that were revoked after the backup stay revoked if any machine that answers remembers it.
The site changes no machine until you type qb site resume.")]
pub struct RestoreArgs {
    /// A file of `qb site backup`
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// The key that decrypts a backup from a target, by its name in `qb key list`: a recovery key, or an owner's
    #[arg(long, value_name = "NAME")]
    pub with: Option<Name>,
    /// Restore even if some machines still have the site's state
    #[arg(long)]
    pub force: bool,
}

/// `qb site restore`.
///
/// # Errors
/// The file cannot be decrypted or is invalid, the site refuses, or the user declines.
pub async fn restore(ctx: &Ctx, args: &RestoreArgs) -> Result<(), CliError> {
    let current = ctx.current_site()?;
    let file = files::read(&args.file, MAX_BYTES as u64 + SEAL)?;
    let shown = args.file.display().to_string();
    let content = if sealed::is_sealed(&file) {
        sealed::open(&file, || ctx.passphrases.for_existing(&shown))?.to_vec()
    } else if show::is_of_site(&args.file) {
        let with = args.with.as_ref().ok_or_else(|| {
            CliError::usage("This backup is encrypted: choose the key that decrypts it with --with NAME.")
                .remedy(format!("qb backup show {shown}"))
        })?;
        show::open_site(ctx, &args.file, with)?.1
    } else {
        file
    };
    let backup = verify(&mut Verifier::new(current.config.id), &content)?;
    let mut session = ctx.session().await?;
    let mut view = session.api.send_backup(content.into()).await?;
    if view.backup != backup.digest {
        return Err(CliError::failed(
            "The backup that the machine received differs from the one that was sent.",
        ));
    }
    check_answer(&mut view, &backup.state)?;
    print_backup(ctx, &view, &backup);
    let who = names(&view.held_by.iter().map(|h| clean(h)).collect::<Vec<_>>());
    if ctx.globals.plan.is_some() {
        ctx.out.print_err(&format!("{} would continue the site in epoch {}.", view.host, view.epoch));
        if !view.held_by.is_empty() {
            ctx.out.print_err(&format!("The site's state still exists on {who}. A recovery loses less."));
        }
        return Ok(());
    }
    if !args.force && !view.held_by.is_empty() {
        let text = format!(
            "{who} still have the site's state, so recovering from there loses less. Nothing was changed."
        );
        return Err(CliError::refused(text).remedy("qb site recover"));
    }
    let action = Action::SiteRestore {
        epoch: view.epoch,
        node: view.node,
        host: view.host.clone(),
        backup: view.backup,
        force: args.force,
    };
    let mut change = Change::new(action, format!("qb site restore {shown}"));
    change.confirm = Confirm::Type(current.name.to_string());
    let author = author(&mut session, &backup.state)?;
    let mut intent = session.draft(&change, &author, &view.head)?;
    qb_orders::leave_time_for_owners(&mut intent, backup.state.trust())?;
    let key = qb_model::words::fingerprint(&view.node.0);
    let what =
        format!("{} (machine key {key}, epoch {})", sentence::of(&change.action, &change.hosts), view.epoch);
    session.confirm(&author, &what, &change.confirm)?;
    let done = session.start_site(&intent).await?;
    session.finish(&done, &format!("{} continues the site in epoch {}", view.host, view.epoch), None)?;
    ctx.out.hint("The site is paused and changes no machine yet. Check the restored state: qb site status, qb node list, qb cluster list\nThen resume it: qb site resume");
    Ok(())
}

/// Replaces what the backup determines in a machine's answer. The machine may be new, and others may know a later epoch,
/// so key and epoch can only be checked.
///
/// # Errors
/// The machine is revoked in the backup, or its epoch cannot follow that of the backup.
pub fn check_answer(view: &mut RestoreView, backup: &SiteState) -> Result<(), CliError> {
    let refuse = |why: &str| {
        Err(CliError::refused(format!("{why} Nothing was signed."))
            .remedy("connect to another machine with --door"))
    };
    if backup.tombstones().contains_key(&view.node) {
        return refuse("This machine is revoked in the backup.");
    }
    if !(1..=MAX_EPOCH_STEP).contains(&view.epoch.saturating_sub(backup.epoch())) {
        return refuse(&format!(
            "This machine proposes epoch {}, but the backup is of epoch {}.",
            view.epoch,
            backup.epoch()
        ));
    }
    if let Some(known) = backup.node(&view.node) {
        view.host = known.host.clone();
    }
    // Only a machine with a state can have a newer history, and restoring over one needs --force.
    if view.held_by.is_empty() {
        let (index, hash) = backup.chain_head();
        view.head = Head { index, hash, trust: backup.trust().head(), log_time: backup.log_time() };
    }
    Ok(())
}

fn print_backup(ctx: &Ctx, view: &RestoreView, backup: &Backup) {
    let clock = ctx.out.clock();
    ctx.out.print_err(&format!(
        "backup of {}: {}",
        clock.moment(backup.attested.log_time),
        contents(&backup.state)
    ));
    for line in &view.changes {
        ctx.out.print_err(&clean(line));
    }
}

/// The administrator who signs, according to the backup: the machine may not know any administrator yet.
fn author(session: &mut Session<'_>, state: &SiteState) -> Result<Author, CliError> {
    let public = session.key()?.public;
    let key = sentence::short_key(&public);
    Author::of(state.trust(), &public).ok_or_else(|| {
        CliError::refused(format!(
            "Your key {key} did not belong to any administrator when the backup was made."
        ))
        .remedy("choose an owner's key: --key NAME; qb key list shows your keys")
    })
}

/// `qb site resume`.
///
/// # Errors
/// The site was not restored, or it refuses.
pub async fn resume(session: &mut Session<'_>) -> Result<(), CliError> {
    let epoch = session.verified().await?.trust.epoch();
    let change = Change::new(Action::SiteResume { epoch }, "qb site resume");
    let Some(view) = session.change(&change).await? else { return Ok(()) };
    session.finish(&view, "the site is resumed", Some("qb site status"))
}
