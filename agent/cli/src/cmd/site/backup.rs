//! `qb site backup`.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use qb_model::Name;
use qb_model::attest::Verifier;
use qb_model::backup::{self, Backup, MAX_BYTES};
use qb_model::state::SiteState;
use tokio::time::Instant;

use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::{CliError, sentence};
use crate::local::{files, sealed};
use crate::out::paint::Tone;
use crate::text::{Clock, bytes as size, count, plural};

/// The number of bytes that encryption adds at most.
pub(super) const SEAL: u64 = 4096;

/// How long voters may take to sign the newest state: twice as long as they usually do.
const SIGNED_WITHIN: Duration = Duration::from_secs(60);
/// How often their last signatures are read.
const POLL: Duration = Duration::from_secs(1);

/// `qb site backup`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb site backup
  qb site backup /mnt/safe/lyon.backup
  qb --door https://10.20.1.11:8443 site backup lyon.backup

The backup holds the site's machines, clusters, administrators and policy, without private keys. The
data of Kubernetes clusters is not part of it: see qb cluster backup. The file is read back and
verified after writing.")]
pub struct BackupArgs {
    /// The file to write; default: SITE-DATE.backup
    #[arg(value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Write the backup unencrypted; it names every machine, address and administrator
    #[arg(long)]
    pub no_passphrase: bool,
}

/// `qb site backup`.
///
/// # Errors
/// The site cannot be reached, the backup is invalid, or the file cannot be written.
pub async fn run(ctx: &Ctx, args: &BackupArgs) -> Result<(), CliError> {
    let session = ctx.session().await?;
    let clock = ctx.out.clock();
    let path = args.file.clone().unwrap_or_else(|| default_name(&session.site.name, &clock));
    if path.symlink_metadata().is_ok() {
        return Err(
            CliError::usage(format!("{} exists already.", path.display())).remedy("choose another name")
        );
    }
    let passphrase = ctx.passphrases.for_backup(args.no_passphrase)?;
    let mut verifier = session.source().verifier();
    let taken = newest(&session, &mut verifier).await?;
    let content = match &passphrase {
        Some(passphrase) => sealed::seal(&taken, passphrase)?,
        None => taken.to_vec(),
    };
    files::write(&path, &content, 0o600, true)?;
    let read = files::read(&path, MAX_BYTES as u64 + SEAL)?;
    let read = match &passphrase {
        Some(passphrase) => sealed::open(&read, || Ok(passphrase.clone()))?.to_vec(),
        None => read,
    };
    let backup = verify(&mut verifier, &read).map_err(|e| {
        CliError::failed(format!("{} was written, but cannot be read again: {}", path.display(), e.text))
    })?;
    print_result(ctx, &path, &backup, content.len() as u64, passphrase.is_some())
}

/// A backup with everything that the site had decided when the command began. Voters sign the state every half minute:
/// one that they signed before would lack the last changes.
async fn newest(session: &Session<'_>, verifier: &mut Verifier) -> Result<Bytes, CliError> {
    let head = session.api.head().await?;
    let (started, mut has_hinted) = (Instant::now(), false);
    loop {
        let taken = session.api.backup().await?;
        // Verified before anything is written, since a node could return anything.
        let signed = verify(verifier, &taken)?.state.chain_head().0;
        if signed >= head.index || session.ctx.globals.no_wait {
            return Ok(taken);
        }
        if started.elapsed() > SIGNED_WITHIN {
            let text = format!(
                "A majority of the voters has signed the state up to log entry {}, and the site is at entry {}.",
                count(signed),
                count(head.index)
            );
            return Err(CliError::failed(text)
                .remedy("qb site status; for a backup without the last changes: qb site backup --no-wait"));
        }
        if !has_hinted {
            session.ctx.out.hint("Waiting until a majority of the voters has signed the last changes.");
            has_hinted = true;
        }
        tokio::time::sleep(POLL).await;
    }
}

fn default_name(site: &Name, clock: &Clock) -> PathBuf {
    PathBuf::from(format!("{site}-{}.backup", clock.stamp()))
}

pub(super) fn verify(verifier: &mut Verifier, bytes: &[u8]) -> Result<Backup, CliError> {
    backup::read_with(verifier, bytes).map_err(|e| CliError::refused(sentence(&e.to_string())))
}

/// What a backup contains, in words.
pub(super) fn contents(state: &SiteState) -> String {
    let (nodes, clusters) = (state.nodes().len(), state.clusters().len());
    format!(
        "{}, {}, {}",
        plural(nodes, "node"),
        plural(clusters, "cluster"),
        plural(state.trust().admins().len(), "admin")
    )
}

fn print_result(ctx: &Ctx, path: &Path, backup: &Backup, length: u64, sealed: bool) -> Result<(), CliError> {
    let (state, signed_state) = (&backup.state, &backup.attested);
    if ctx.out.documents() {
        return ctx.out.document(&serde_json::json!({
            "v": 1, "file": path.display().to_string(), "bytes": length, "sealed": sealed,
            "site": state.site(), "epoch": signed_state.epoch, "index": signed_state.index, "taken": signed_state.log_time,
            "state": backup.digest, "state_hash": signed_state.state_hash, "trust_head": signed_state.trust_head,
            "signed": signed_state.signed.len(), "voters": signed_state.voters.nodes.len(),
        }));
    }
    let mark = ctx.out.err.marked(Tone::Good);
    let clock = ctx.out.clock();
    ctx.out.print_err(&format!(
        "{mark} {}  {}, written and verified: {}; id {}, log entry {}, signed by {} of {} voters {}",
        path.display(),
        size(length),
        contents(state),
        backup.digest.short(),
        count(signed_state.index),
        signed_state.signed.len(),
        signed_state.voters.nodes.len(),
        clock.moment(signed_state.log_time),
    ));
    if !sealed {
        ctx.out.hint(
            "The file is not encrypted: whoever reads it learns every machine, address and administrator.",
        );
    }
    Ok(())
}
