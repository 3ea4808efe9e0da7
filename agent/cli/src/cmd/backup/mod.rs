//! `qb backup`: sealed backups of clusters and of the site, on its machines, at targets and as files.

mod adopt;
mod delete;
mod drill;
mod fetch;
pub mod id;
mod list;
mod place;
mod s3_keys;
mod save;
mod secret;
pub(super) mod show;
pub(super) mod target;
pub(super) mod volumes;

use std::path::PathBuf;

use qb_model::Name;
use qb_model::action::Action;

use crate::cmd::one_site;
use crate::cmd::work::{Work, one_site_only};
use crate::context::Ctx;
use crate::error::CliError;

use adopt::AdoptArgs;
use place::PlaceArgs;
use target::{ScheduleArgs, TargetCommand};

/// The verbs of `qb backup`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb backup list prod
  qb backup save 3f9a51c2 -o /mnt/safe/prod.backup
  sudo qb backup adopt prod.backup --with spare

Control plane nodes back up their cluster every day. Two other machines of the site keep copies of
the newest backups, encrypted to the site's recovery keys, or to its owners' keys while it has none.
`qb cluster backup` takes one now, and `qb cluster restore` goes back to one on a running cluster.")]
pub enum BackupCommand {
    /// List the cluster backups that are stored on the site's machines
    #[command(after_help = "Examples:\n  qb backup list\n  qb backup list prod\n  qb backup list -o json")]
    List {
        /// Only those of this cluster
        cluster: Option<Name>,
    },
    /// Download a copy to a file, which you can store anywhere
    #[command(after_help = "Examples:
  qb backup save 3f9a51c2
  qb backup save latest --cluster prod -o /mnt/safe/prod.backup
  qb --door https://10.20.1.11:8443 backup save 3f9a51c2")]
    Save {
        /// The backup's id or digest; `latest`; or a time, for the last copy up to that time
        backup: String,
        /// Choose among the backups of this cluster only
        #[arg(long, value_name = "CLUSTER")]
        cluster: Option<Name>,
    },
    /// Delete the copies of a backup from the machines of the site; targets keep theirs
    #[command(after_help = "Examples:
  qb backup delete 3f9a51c2
  qb backup delete latest --cluster prod --plan
  qb backup delete 3f9a51c2 --confirm 3f9a51c2")]
    Delete {
        /// The backup's id or digest; `latest`; or a time, for the last copy up to that time
        backup: String,
        /// Choose among the backups of this cluster only
        #[arg(long, value_name = "CLUSTER")]
        cluster: Option<Name>,
    },
    /// Show what a backup file contains and which keys can decrypt it
    #[command(after_help = "Examples:
  qb backup show prod.backup
  qb backup show /mnt/safe/prod.backup
  qb backup show prod.backup -o json")]
    Show {
        /// The file
        file: PathBuf,
    },
    /// Prepare this machine to recreate a lost cluster from a backup file
    #[command(after_help = "Examples:
  sudo qb backup adopt prod.backup --with spare
  sudo qb backup adopt /mnt/safe/prod.backup --with lyon
  sudo qb backup adopt prod.backup --with spare --quiet

For a cluster whose control plane nodes are all lost. The next cluster of the same name that is created
on this machine gets the backup's objects, Secrets and certificate authorities. `qb backup volumes restore`
then brings back its volumes. `qb key from-paper` makes a recovery key from its words.")]
    Adopt(AdoptArgs),
    /// Show or change how often backups are taken, and how many of them targets keep
    Schedule(ScheduleArgs),
    /// Copy backups to places outside the site: S3, a folder over SSH, a mounted share
    #[command(subcommand)]
    Target(TargetCommand),
    /// Back up and restore the contents of local volumes
    #[command(subcommand)]
    Volumes(volumes::VolumesCommand),
    /// List the backups at a target, or download one; needs no running site
    #[command(after_help = "Examples:
  qb backup fetch /mnt/nas/qb
  qb backup fetch /mnt/nas/qb prod -o prod.backup
  qb backup fetch https://s3.example.com/backups/lyon lyon --secret-file keys

For S3 without --secret-file, it takes AWS's variables, or else AWS_PROFILE or the default profile
in ~/.aws. In a bucket with versions it also finds the copies that were deleted or overwritten.")]
    Fetch {
        /// The target.
        #[command(flatten)]
        place: PlaceArgs,
        /// The name of a file there; a cluster's or site's name, for its newest backup; or a cluster's backup by id,
        /// `latest` or a time
        backup: Option<String>,
        /// Choose among the backups of this cluster only
        #[arg(long, value_name = "CLUSTER")]
        cluster: Option<Name>,
        /// In a bucket with versions, this version of the file instead of the first one that was stored
        #[arg(long, value_name = "ID", requires = "backup", allow_hyphen_values = true)]
        version_id: Option<String>,
        /// Download the segments of the audit archive that this folder lacks, for `qb audit verify --archive`
        #[arg(long, value_name = "FOLDER", conflicts_with_all = ["backup", "cluster"])]
        audit: Option<PathBuf>,
    },
    /// Test and time the restore of a backup file, in a temporary folder
    #[command(after_help = "Examples:
  qb backup drill prod.backup --with spare
  qb backup drill lyon.backup --with spare -o json
  qb backup drill prod.backup --with spare --etcdutl ./etcdutl")]
    Drill {
        /// The file, and the key that opens it.
        #[command(flatten)]
        backup: AdoptArgs,
        /// The etcdutl program to restore with [default: that of a cluster on this machine, or on PATH]
        #[arg(long, value_name = "FILE")]
        etcdutl: Option<PathBuf>,
    },
}

impl BackupCommand {
    /// Whether it changes the site by an intent.
    pub fn changes(&self) -> bool {
        matches!(
            self,
            Self::Schedule(_)
                | Self::Delete { .. }
                | Self::Target(TargetCommand::Add(_) | TargetCommand::Remove { .. })
        ) || matches!(self, Self::Volumes(verb) if verb.changes())
    }

    /// What a verb asks for that works for one site and for many.
    pub(super) fn request(&self) -> Result<Work, CliError> {
        Ok(match self {
            Self::Schedule(args) if *args == ScheduleArgs::default() => {
                return Err(CliError::usage("For many sites, give --every, --hourly, --daily or --monthly.")
                    .remedy("to show the schedule of one site: qb backup schedule --site NAME"));
            }
            Self::Schedule(args) => target::schedule_action(args)?.into(),
            Self::Target(TargetCommand::Add(args)) => args.request()?.into(),
            Self::Target(TargetCommand::Remove { name }) => {
                Action::BackupTargetRemove { name: name.clone() }.into()
            }
            _ => return Err(one_site_only()),
        })
    }
}

/// Runs the command.
///
/// # Errors
/// The site or a target cannot be reached or refuses, or a file is no backup.
pub async fn run(ctx: &Ctx, verb: BackupCommand) -> Result<(), CliError> {
    match verb {
        BackupCommand::List { cluster } => list::run(&ctx.session().await?, cluster.as_ref()).await,
        BackupCommand::Save { backup, cluster } => {
            save::save(&ctx.session().await?, &backup, cluster.as_ref()).await
        }
        BackupCommand::Delete { backup, cluster } => {
            delete::run(&mut ctx.session().await?, &backup, cluster.as_ref()).await
        }
        BackupCommand::Show { file } => show::show(ctx, &file),
        BackupCommand::Adopt(args) => adopt::adopt(ctx, &args),
        BackupCommand::Schedule(args) if args == ScheduleArgs::default() => {
            target::show_schedule(&ctx.session().await?).await
        }
        BackupCommand::Target(TargetCommand::List) => target::list(&ctx.session().await?).await,
        BackupCommand::Fetch { place, audit: Some(folder), .. } => fetch::audit(ctx, &place, &folder).await,
        BackupCommand::Fetch { place, backup, cluster, version_id, audit: None } => {
            fetch::run(ctx, &place, backup.as_deref(), (cluster.as_ref(), version_id.as_deref())).await
        }
        BackupCommand::Drill { backup, etcdutl } => drill::run(ctx, &backup, etcdutl),
        BackupCommand::Volumes(verb) => Box::pin(volumes::run(ctx, verb)).await,
        other => one_site::run(ctx, other.request()?).await,
    }
}
