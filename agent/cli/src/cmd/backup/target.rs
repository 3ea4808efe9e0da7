//! `qb backup target` and `qb backup schedule`.

use std::time::{Duration, Instant};

use qb_model::Name;
use qb_model::action::Action;
use qb_model::fields::{self, ObjectId};
use qb_model::standing::{Schedule, Target};

use crate::args::values;
use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::cmd::secret::WithSecret;
use crate::cmd::setting;
use crate::context::session::Session;
use crate::error::{CliError, Exit};
use crate::follow::watch::{Listing, print_once};
use crate::out::paint::Tone;
use crate::text::{bytes, clean, names, typed_command};

use super::place::{self, PlaceArgs};

/// How long the first copies are waited for, unless `--wait` says otherwise.
const FIRST_COPY: Duration = Duration::from_secs(120);
/// The polling interval.
const POLL: Duration = Duration::from_millis(250);

/// `qb backup schedule`.
#[derive(Debug, Default, PartialEq, clap::Args)]
#[command(after_help = "Examples:
  qb backup schedule
  qb backup schedule --every 15m
  qb backup schedule --hourly 48 --daily 30 --monthly 12")]
pub struct ScheduleArgs {
    /// The time between two backups, from 1m to 1d
    #[arg(long, value_name = "TIME", value_parser = values::minutes)]
    pub every: Option<u16>,
    /// How many hourly backups targets keep
    #[arg(long, value_name = "N")]
    pub hourly: Option<u16>,
    /// How many daily backups targets keep
    #[arg(long, value_name = "N")]
    pub daily: Option<u16>,
    /// How many monthly backups targets keep
    #[arg(long, value_name = "N")]
    pub monthly: Option<u16>,
}

/// The verbs of `qb backup target`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb backup target list
  qb backup target add nas /mnt/nas/qb
  qb backup target remove nas")]
pub enum TargetCommand {
    /// List the targets, and whether they have the newest backups
    #[command(after_help = "Examples:
  qb backup target list
  qb backup target list -o json
  qb backup target list --site lyon")]
    List,
    /// Add or replace a target, and wait until it has its first copies
    Add(TargetArgs),
    /// Stop copying backups to a target; existing copies are kept
    #[command(after_help = "Examples:
  qb backup target remove nas
  qb backup target remove nas --plan
  qb backup target remove nas --yes")]
    Remove {
        /// The target
        name: Name,
    },
}

/// `qb backup target add`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb backup target add far https://s3.example.com/backups/lyon --secret-file keys --lock-days 30
  qb backup target add hq sftp://qb@hq.example.com/srv/qb --secret-file id_ed25519 --trust hosts
  qb backup target add nas /mnt/nas/qb --from web-1,web-2")]
pub struct TargetArgs {
    /// A name for the target
    pub name: Name,
    /// Where it is.
    #[command(flatten)]
    pub place: PlaceArgs,
    /// The machines that upload to it; only they and their successors get its secret [default: the voters]
    #[arg(long, value_name = "NODE,NODE", value_delimiter = ',')]
    pub from: Vec<String>,
    /// Bandwidth limit in KiB/s, or with a unit such as 10M [default: no limit]
    #[arg(long, value_name = "KIB", value_parser = values::kib_per_second)]
    pub limit: Option<u32>,
    /// Protect each copy from deletion for this many days, with S3 Object Lock
    #[arg(long, value_name = "N", value_parser = values::days)]
    pub lock_days: Option<u16>,
}

/// The action that sets the typed fields of the schedule.
pub(in crate::cmd) fn schedule_action(args: &ScheduleArgs) -> Result<Action, CliError> {
    let flags = [
        ("every_minutes", args.every),
        ("hourly", args.hourly),
        ("daily", args.daily),
        ("monthly", args.monthly),
    ];
    let changes = setting::given(flags.map(|(field, count)| (field, count.map(|count| count.to_string()))));
    setting::action(&Action::BackupSchedule(Schedule::default()), &changes)
}

fn text(Schedule { every_minutes, hourly, daily, monthly }: Schedule) -> String {
    format!(
        "backups are taken every {every_minutes} min; targets keep {hourly} hourly, {daily} daily and {monthly} monthly ones"
    )
}

pub(super) async fn show_schedule(session: &Session<'_>) -> Result<(), CliError> {
    let (signed, out) = (session.api.backup_targets().await?.schedule, &session.ctx.out);
    let old = signed.map(|s| Schedule {
        every_minutes: s.every_minutes,
        hourly: s.hourly,
        daily: s.daily,
        monthly: s.monthly,
    });
    match out.documents() {
        true => out.document(&serde_json::json!({"v": 1, "schedule": signed})),
        false => out.print(&old.map_or(
            "backups are taken once a day; targets keep all until an owner signs a schedule".to_owned(),
            text,
        )),
    }
}

/// Signs a change of the schedule. One that keeps fewer backups is confirmed by name.
pub(in crate::cmd) async fn set_schedule(session: &mut Session<'_>, action: Action) -> Result<(), CliError> {
    let site = session.verified().await?;
    let before = match site.value(&ObjectId::backup_schedule()) {
        Some(Action::BackupSchedule(signed)) => *signed,
        _ => Schedule::default(),
    };
    let mut change = Change::new(action, typed_command());
    if let Some(Action::BackupSchedule(new)) =
        fields::merge(Some(&Action::BackupSchedule(before)), &change.action)
        && (new.hourly < before.hourly || new.daily < before.daily || new.monthly < before.monthly)
    {
        change.confirm = Confirm::Type(session.site.name.to_string());
    }
    let Some(view) = session.change(&change).await? else { return Ok(()) };
    // Somebody may have changed another field at the same time.
    let after = session.verified().await.ok().filter(|site| Some(site.head.index) >= view.index);
    let done = match after.as_ref().and_then(|site| site.value(&ObjectId::backup_schedule())) {
        Some(Action::BackupSchedule(merged)) => text(*merged),
        _ => "the backup schedule is set".to_owned(),
    };
    session.finish(&view, &done, None)
}

/// The target without writers, not checked yet.
pub(in crate::cmd) fn settings(args: &TargetArgs) -> Result<Target, CliError> {
    let (kib_per_s, lock_days) = (args.limit.unwrap_or(0), args.lock_days.unwrap_or(0));
    Ok(Target { kib_per_s, lock_days, ..place::target(args.name.clone(), &args.place)? })
}

impl TargetArgs {
    /// The checked target with its secret.
    pub(in crate::cmd) fn request(&self) -> Result<WithSecret, CliError> {
        let (target, password) = (settings(self)?, super::secret::for_target(&self.place)?);
        place::open(&target, &password)?;
        Ok(WithSecret::new(Action::BackupTargetSet(target), password, &self.from))
    }
}

pub(in crate::cmd) async fn add(session: &mut Session<'_>, wanted: &WithSecret) -> Result<(), CliError> {
    let Action::BackupTargetSet(Target { name, .. }) = &wanted.action else { return Ok(()) };
    let (ctx, change) = (session.ctx, wanted.change(session).await?);
    if !session.set(&change, &format!("{name} is a target for backups")).await? || ctx.globals.no_wait {
        return Ok(());
    }
    let until = Instant::now() + ctx.globals.wait.unwrap_or(FIRST_COPY);
    while Instant::now() < until {
        tokio::time::sleep(POLL).await;
        let all = session.api.backup_targets().await?.targets;
        let Some(tried) =
            all.into_iter().find(|target| target.name == name.as_str() && target.checked.is_some())
        else {
            continue;
        };
        if let Some(error) = tried.error {
            let remedy = format!(
                "the site keeps retrying; add it again with corrected settings, or: qb backup target remove {name}"
            );
            return Err(CliError::failed(format!("Cannot copy backups to the target: {}", clean(&error)))
                .remedy(remedy));
        }
        if let Some(note) = tried.note {
            ctx.out.hint(&crate::error::sentence(&clean(&note)));
        }
        ctx.out.hint("The newest backups were copied and verified. Keep the target's secret outside the site, too: qb backup fetch needs it.");
        return Ok(());
    }
    Err(CliError {
        exit: Exit::StillGoing,
        ..CliError::failed("The first copies are still on their way.").remedy("qb backup target list")
    })
}

pub(super) async fn list(session: &Session<'_>) -> Result<(), CliError> {
    let (targets, out) = (session.api.backup_targets().await?.targets, &session.ctx.out);
    let mut text = String::new();
    for target in &targets {
        let (tone, state) = match (&target.error, target.copies.first()) {
            (Some(error), _) => (Tone::Broken, clean(error)),
            (None, None) => (Tone::Unknown, "no reachable machine has uploaded to it yet".to_owned()),
            (None, Some(newest)) => {
                let size = bytes(target.copies.iter().fold(0, |sum, copy| copy.size.saturating_add(sum)));
                (
                    Tone::Good,
                    format!(
                        "newest of {}: {} ago; {size} in all",
                        target.copies.len(),
                        out.clock().ago(newest.taken)
                    ),
                )
            }
        };
        let head = clean(&format!("{}  {}, from {}", target.name, target.url, names(&target.writers)));
        text += &format!("{} {head}\n  {state}\n", out.paint.marked(tone));
        text.extend(target.note.iter().map(|note| format!("  {}\n", clean(note))));
    }
    let footer = targets
        .is_empty()
        .then(|| "No backup target is configured.  Next: qb backup target add --help".to_owned());
    let items = targets.into_iter().map(|target| (clean(&target.name), target)).collect();
    print_once(session.ctx, &Listing { items, text, footer, lines: Vec::new() }, true)
}
