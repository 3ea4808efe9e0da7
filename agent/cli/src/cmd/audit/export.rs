//! `qb audit export`.

use qb_model::attest::Attestation;
use qb_portal::view::AuditExport;
use serde::{Deserialize, Serialize};

use crate::context::Ctx;
use crate::error::CliError;
use crate::local::files;
use crate::proof::audit::records;
use crate::text::count;

/// An exported log.
#[derive(Serialize, Deserialize)]
pub(super) struct Exported {
    #[serde(flatten)]
    pub(super) log: AuditExport,
    /// The voters' checkpoint, if the log lacks old records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) attestation: Option<Attestation>,
}

pub(super) async fn export(ctx: &Ctx) -> Result<(), CliError> {
    let session = ctx.session().await?;
    session.warn_if_stale().await?;
    // First, so that the log reaches it.
    let attestation = session.api.attestation().await.ok();
    let log = session.api.audit().await?;
    let is_whole =
        records(&log)?.iter().zip(1..).all(|(record, index)| record.index == index && !record.lacks_body());
    let export = Exported { log, attestation: attestation.filter(|_| !is_whole) };
    let Some(path) = ctx.file() else { return ctx.out.document(&export) };
    let bytes = serde_json::to_vec(&export).map_err(CliError::json)?;
    files::write(path, &bytes, 0o600, false)?;
    let number = count(export.log.records.len() as u64);
    ctx.out.hint(&format!(
        "Wrote {number} entries to {}.  Next: qb audit verify {}",
        path.display(),
        path.display()
    ));
    Ok(())
}
