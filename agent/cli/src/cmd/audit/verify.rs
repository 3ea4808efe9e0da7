//! `qb audit verify`: verifies the log of a door or in a file, and prints what that has shown.

use std::path::{Path, PathBuf};

use qb_model::chain::AuditRecord;
use qb_model::{Name, SiteId};

use super::archive::Folder;
use super::export::Exported;
use crate::context::Ctx;
use crate::error::CliError;
use crate::local::files;
use crate::local::memory::{Memory, SeenHead};
use crate::out::paint::Tone;
use crate::proof::audit::{Growth, charter, records};
use crate::proof::history::{Gap, History, Verifier};
use crate::text::{count, short_hash};

/// Longest exported log in bytes.
const EXPORT_MAX: u64 = 3 << 30;

/// The arguments of `qb audit verify`.
#[derive(Debug, clap::Args)]
pub struct VerifyArgs {
    /// A file of `qb audit export`, which is verified offline; default: what the door answers with
    file: Option<PathBuf>,
    /// Take the older entries from this folder of `qb backup fetch --audit`
    #[arg(long, value_name = "FOLDER", conflicts_with = "file", requires = "with")]
    archive: Option<PathBuf>,
    /// A key that decrypts that folder's files, by its name in `qb key list`; can be repeated
    #[arg(long, value_name = "NAME", requires = "archive")]
    with: Vec<Name>,
}

/// Verifies records, and compares them with the head that this computer has seen.
struct Check {
    verifier: Verifier,
    growth: Growth,
}

impl Check {
    fn push<'a>(&mut self, records: impl IntoIterator<Item = &'a AuditRecord>) -> Result<(), CliError> {
        for record in records {
            self.verifier.push(record)?;
            self.growth.note(record);
        }
        Ok(())
    }
}

pub(super) async fn verify(ctx: &Ctx, args: &VerifyArgs) -> Result<(), CliError> {
    if let Some(file) = &args.file {
        return verify_file(ctx, file);
    }
    let session = ctx.session().await?;
    session.warn_if_stale().await?;
    let site = session.site.config.id;
    let growth = Growth::new(Memory::load(&ctx.paths.memory(&session.site.name))?.head);
    let attestation = session.api.attestation().await.ok();
    let mut page = session.api.audit_page(1).await?;
    let mut check = Check { verifier: Verifier::new(charter(&page, Some(site))?, attestation), growth };
    if let Some(path) = &args.archive {
        let folder = Folder::open(ctx, path, &args.with, site)?;
        for path in folder.linked(&session).await? {
            let (segment, next) = (folder.read(path)?, check.verifier.next_index());
            check.push(segment.records().iter().filter(|record| record.index >= next))?;
        }
        page = session.api.audit_page(check.verifier.next_index()).await?;
    }
    while !page.records.is_empty() {
        check.push(&records(&page)?)?;
        page = session.api.audit_page(check.verifier.next_index()).await?;
    }
    let history = check.verifier.finish(page.head)?;
    report(ctx, site, &history, check.growth.check()?)?;
    // After a gap the members are not known, so only the checkpoint is proved, and not the head.
    if history.checkpoint.is_some() {
        return Ok(());
    }
    let head = history.proof.head;
    session.remember(|memory| memory.head = Some(SeenHead { index: head.index, hash: head.hash }))
}

fn verify_file(ctx: &Ctx, file: &Path) -> Result<(), CliError> {
    let Exported { log, attestation } = serde_json::from_str(&files::read_text(file, EXPORT_MAX)?)
        .map_err(|e| CliError::usage(format!("{} is not an exported audit log: {e}.", file.display())))?;
    let current = ctx.current_site().ok();
    let memory = current.as_ref().and_then(|site| Memory::load(&ctx.paths.memory(&site.name)).ok());
    let verifier = Verifier::new(charter(&log, current.map(|site| site.config.id))?, attestation);
    let mut check = Check { verifier, growth: Growth::new(memory.and_then(|memory| memory.head)) };
    check.push(&records(&log)?)?;
    let history = check.verifier.finish(log.head)?;
    report(ctx, log.site, &history, check.growth.check()?)
}

fn report(ctx: &Ctx, site: SiteId, history: &History, known_head: Option<SeenHead>) -> Result<(), CliError> {
    let History { proof, gaps, checkpoint } = history;
    if ctx.out.documents() {
        let document = serde_json::json!({
            "v": 1, "site": site, "entries": proof.head.index, "head": proof.head.hash,
            "accepted": proof.accepted, "rejected": proof.rejected, "pending": proof.pending,
            "commands": proof.commands, "entries_by_token": proof.entries, "ticks": proof.ticks, "compared": known_head.map(|s| s.index),
            "complete": gaps.is_empty(), "missing": gaps, "checkpoint": checkpoint,
        });
        return ctx.out.document(&document);
    }
    let completeness = match known_head {
        Some(known_head) => {
            format!("Complete up to entry {}, the newest one that this computer has seen before.", count(known_head.index))
        }
        None => "This computer has not seen the log before, so it cannot tell whether the newest entries are missing.".to_owned(),
    };
    let (tone, extent) = match checkpoint {
        None => {
            let (from, to) = (site.short(), short_hash(&proof.head.hash.0));
            (Tone::Good, format!("No entry is missing from the founding ({from}) to {to}.\n  {completeness}"))
        }
        Some(checkpoint) => {
            let ranges =
                Vec::from_iter(gaps.iter().map(|gap| format!("{} to {}", count(gap.first), count(gap.last))));
            let text = format!(
                "They lead to the checkpoint that the voters signed at entry {}. Later entries are not proved.\n  \
                Entries {} are not verified: they are gone, or only their digests are left.\n  \
                An earlier export or a backup target may have them: qb audit verify --help",
                count(*checkpoint),
                ranges.join(", ")
            );
            (Tone::Unknown, text)
        }
    };
    let bare = match proof.bare {
        0 => String::new(),
        bare => format!("\n  Of {} refused intents, the site stores the digest only.", count(bare)),
    };
    let missing: u64 = gaps.iter().map(|Gap { first, last }| last - first + 1).sum();
    ctx.out.print(&format!(
        "{} {} entries are valid: {} signed by administrators, {} by nodes. {extent}{bare}\n",
        ctx.out.paint.marked(tone),
        count(proof.head.index - missing),
        count(proof.accepted + proof.rejected + proof.pending),
        count(proof.commands),
    ))
}
