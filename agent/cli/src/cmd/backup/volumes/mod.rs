//! `qb backup volumes`: backups of the contents of local volumes.

pub(in crate::cmd) mod list;
mod moving;
mod offline;
mod pinned;
mod restore;

use std::path::PathBuf;

use qb_model::Name;
use qb_model::action::{Action, VolumeBackups};

use self::offline::OfflineArgs;
use crate::args::values;
use crate::change::Change;
use crate::context::Ctx;
use crate::error::CliError;
use crate::text::typed_command;

pub(crate) use moving::MoveArgs;
pub(in crate::cmd) use moving::detach_and_move;

/// The verbs of `qb backup volumes`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb backup volumes enable prod
  qb backup volumes list
  qb backup volumes restore prod shop/data --on web-1")]
pub enum VolumesCommand {
    /// Include a cluster's local volumes in its backups, and wait for the first one
    #[command(after_help = "Examples:
  qb backup volumes enable prod
  qb backup volumes enable prod --limit 10M
  qb backup volumes enable prod --neighbours 0

Each node backs up its hostPath and local volumes with restic, to all targets and to other machines
of the site, as often as `qb backup schedule` says.")]
    Enable(EnableArgs),
    /// Stop backing up a cluster's volumes; existing backups are kept
    #[command(after_help = "Examples:
  qb backup volumes disable prod
  qb backup volumes disable prod --plan
  qb backup volumes disable prod --yes")]
    Disable {
        /// The cluster
        cluster: Name,
    },
    /// List the volumes with their newest backups, and the repositories that hold them
    #[command(after_help = "Examples:
  qb backup volumes list
  qb backup volumes list prod
  qb backup volumes list -o json")]
    List {
        /// Only those of this cluster
        cluster: Option<Name>,
    },
    /// Restore one claim, a namespace or all volumes of a machine on a node
    Restore(restore::RestoreArgs),
    /// Read all data of the repositories at a target; needs restic, and no running site
    #[command(after_help = "Examples:
  qb backup volumes drill /mnt/nas/qb --with spare
  qb backup volumes drill https://s3.example.com/backups/lyon --secret-file keys --with spare
  qb backup volumes drill /mnt/nas/qb --with spare --restic ./restic")]
    Drill {
        /// The target, and the key.
        #[command(flatten)]
        at: OfflineArgs,
        /// The restic program [default: that on PATH]
        #[arg(long, value_name = "FILE")]
        restic: Option<PathBuf>,
    },
    /// Print the passwords with which restic reads the repositories at a target; needs no running site
    #[command(after_help = "Examples:
  qb backup volumes password /mnt/nas/qb --with spare
  qb backup volumes password /mnt/nas/qb --with spare -o json
  qb backup volumes password sftp://qb@hq.example.com/srv/qb --secret-file id_ed25519 --trust hosts --with spare")]
    Password(OfflineArgs),
}

/// `qb backup volumes enable`.
#[derive(Debug, clap::Args)]
pub struct EnableArgs {
    /// The cluster
    cluster: Name,
    /// How many other machines of the site keep a copy of each node's volumes
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(0..=2))]
    neighbours: u8,
    /// Each node's bandwidth limit in KiB/s, or with a unit such as 10M [default: no limit]
    #[arg(long, value_name = "KIB", value_parser = values::kib_per_second)]
    limit: Option<u32>,
}

impl EnableArgs {
    /// The policy that is signed.
    pub(in crate::cmd) fn policy(self) -> VolumeBackups {
        let Self { cluster, neighbours, limit } = self;
        VolumeBackups { cluster, enabled: true, neighbours, kib_per_s: limit.unwrap_or(0) }
    }
}

impl VolumesCommand {
    /// Whether it changes the site by an intent.
    pub(super) fn changes(&self) -> bool {
        matches!(self, Self::Enable(_) | Self::Disable { .. } | Self::Restore(_))
    }
}

pub(super) async fn run(ctx: &Ctx, verb: VolumesCommand) -> Result<(), CliError> {
    match verb {
        VolumesCommand::Enable(args) => set(ctx, args.policy()).await,
        VolumesCommand::Disable { cluster } => {
            set(ctx, VolumeBackups { cluster, enabled: false, neighbours: 0, kib_per_s: 0 }).await
        }
        VolumesCommand::List { cluster } => list::run(&ctx.session().await?, cluster.as_ref()).await,
        VolumesCommand::Restore(args) => restore::run(&mut ctx.session().await?, &args).await,
        VolumesCommand::Drill { at, restic } => offline::drill(ctx, &at, restic).await,
        VolumesCommand::Password(at) => offline::passwords(ctx, &at).await,
    }
}

async fn set(ctx: &Ctx, policy: VolumeBackups) -> Result<(), CliError> {
    let (mut session, cluster, is_enabled) = (ctx.session().await?, policy.cluster.clone(), policy.enabled);
    let Some(view) = session.change(&Change::new(Action::BackupVolumes(policy), typed_command())).await?
    else {
        return Ok(());
    };
    let state = if is_enabled { "include its volumes" } else { "no longer include its volumes" };
    session.finish(&view, &format!("the backups of {cluster} {state}"), None)?;
    if is_enabled {
        list::await_backup(&mut session, &cluster, &view.digest.to_string()).await
    } else {
        Ok(())
    }
}
