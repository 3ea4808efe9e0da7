//! `qb backup volumes restore`.

use base64::Engine as _;
use qb_model::action::{Action, VolumeRestore};
use qb_model::{Digest, HostName, Name, NodeId};
use qb_portal::view::{RestoredVolumeView, VolumeRestoreView};
use qb_targets::restic::RepositoryName;
use zeroize::Zeroizing;

use super::list::{LIST, WAIT};
use super::offline::open_password;
use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::cmd::backup::{id, show};
use crate::cmd::checked;
use crate::cmd::node::find::find_member;
use crate::context::session::Session;
use crate::error::{CliError, sentence};
use crate::follow::poll::until_done;
use crate::text::{clean, typed_command};

/// `qb backup volumes restore`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb backup volumes restore prod shop/data --on web-1
  qb backup volumes restore prod shop --on web-1 --at 2026-03-03T17:20 --replace
  qb backup volumes restore prod --on web-4 --from REPOSITORY --with spare --replace

The data goes into a new folder on the node. A claim that does not exist is created. Beside one that
exists, NAME-restored-ID is created, unless you give --replace. No data is overwritten or deleted.
For the volumes of another or a lost machine, take its repository from `qb backup volumes list`.")]
pub struct RestoreArgs {
    /// The cluster
    pub cluster: Name,
    /// A namespace, or NAMESPACE/CLAIM [default: all volumes in the repository]
    pub claims: Option<String>,
    /// The node that gets the data
    #[arg(long, value_name = "NODE")]
    pub on: String,
    /// The repository of the machine that had the volumes [default: the node's own]
    #[arg(long, value_name = "REPOSITORY", requires = "with")]
    pub from: Option<String>,
    /// The key that opens that repository, by its name in `qb key list`
    #[arg(long, value_name = "NAME", requires = "from")]
    pub with: Option<Name>,
    /// Restore the last backup up to this time [default: the newest]
    #[arg(long, value_name = "TIME")]
    pub at: Option<String>,
    /// Switch existing claims to the restored data, and restart their pods
    #[arg(long)]
    pub replace: bool,
}

/// The password of a repository. Its name contains the password's digest, so a door cannot pass off another one.
async fn password(session: &Session<'_>, name: &str, key: &Name) -> Result<Zeroizing<String>, CliError> {
    let unknown = || {
        CliError::usage(format!(
            "No target and no machine has the repository {} with its password.",
            clean(name)
        ))
        .remedy(LIST)
    };
    let name = RepositoryName::parse(name).ok_or_else(unknown)?;
    let all = session.api.volume_backups().await?.repositories;
    let sealed = all.iter().filter(|it| it.name == name.as_str()).flat_map(|it| &it.sealed_passwords);
    let (seed, mut result) = (show::seed(session.ctx, key)?, Err(unknown()));
    for file in sealed.filter_map(|text| base64::engine::general_purpose::STANDARD.decode(text).ok()) {
        result = result.or_else(|_| open_password(&name, &file, &seed));
    }
    result
}

/// Opens the password of a repository with a key of this computer, and seals it to a node.
pub(super) async fn sealed_password(
    session: &Session<'_>,
    repository: &str,
    key: &Name,
    node: NodeId,
) -> Result<Vec<String>, CliError> {
    let password = password(session, repository, key).await?;
    let holder = qb_backup::seal_secret(session.site.config.id, repository, node, &password);
    Ok(holder.map_err(|e| CliError::failed(sentence(&e.to_string())))?.sealed)
}

pub(super) async fn run(session: &mut Session<'_>, args: &RestoreArgs) -> Result<(), CliError> {
    let nodes = checked::nodes(session).await?;
    let node = find_member(&nodes, &args.on)?;
    let invalid = |text: &str| {
        CliError::usage(format!("\"{}\" is not a time.", clean(text)))
            .remedy("give one such as 2026-03-03T17:20")
    };
    let at = args.at.as_deref().filter(|text| *text != "latest");
    let until_ms =
        at.map(|text| id::until(text, &session.ctx.out.clock()).ok_or_else(|| invalid(text))).transpose()?;
    let (repository, mut sealed) = (args.from.clone().unwrap_or_default(), Vec::new());
    if let Some(key) = &args.with {
        sealed = sealed_password(session, &repository, key, node.id).await?;
    }
    let order = VolumeRestore {
        cluster: args.cluster.clone(),
        node: node.id,
        repository,
        password: sealed,
        claims: args.claims.clone().unwrap_or_default(),
        until_ms,
        replace: args.replace,
    };
    let mut change = Change::new(Action::BackupVolumesRestore(order), typed_command());
    change.hosts.insert(node.id, node.name.clone());
    if args.replace {
        change.confirm = Confirm::Type(args.cluster.to_string());
    }
    let Some(view) = session.change(&change).await? else { return Ok(()) };
    session.finish(&view, &format!("{} is restoring volumes", node.name), None)?;
    if session.ctx.globals.no_wait {
        return Ok(());
    }
    await_restore(session, &node.name, view.digest).await.map(drop)
}

/// Prints the lines of a node's restore until it has ended, and returns the backups that it has read. Fails if the restore does.
pub(super) async fn await_restore(
    session: &mut Session<'_>,
    host: &HostName,
    intent: Digest,
) -> Result<Vec<RestoredVolumeView>, CliError> {
    // The result is kept from the last answer, since a node that misses a further question would seem to have no errors.
    let (intent, ended) = (intent.to_string(), std::sync::OnceLock::new());
    until_done(session, WAIT, LIST, async |session: &Session<'_>| {
        let nodes = session.api.volume_backups().await?.nodes.into_iter();
        let mut restores = nodes.filter(|it| it.host == host.as_str()).filter_map(|it| it.restore);
        let restore = restores.find(|it| it.intent == intent).unwrap_or_default();
        Ok((restore.lines.clone(), restore.is_done && ended.set(restore).is_ok()))
    })
    .await?;
    let VolumeRestoreView { restored, errors, .. } = ended.into_inner().unwrap_or_default();
    if errors.is_empty() {
        return Ok(restored);
    }
    let text = sentence(&clean(&format!("the restore failed: {}", errors.join("; "))));
    Err(CliError::failed(text)
        .remedy("it is not tried again by itself: remove the cause, and repeat the command"))
}
