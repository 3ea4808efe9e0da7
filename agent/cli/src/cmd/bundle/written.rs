//! What a command prints after it has written a bundle.

use std::path::Path;

use qb_model::Digest;

use crate::context::Ctx;
use crate::error::CliError;

/// Prints the digest of a bundle file that was written, and a likely next command.
pub(super) fn report_written(ctx: &Ctx, digest: &Digest, to: &Path, next: &str) -> Result<(), CliError> {
    if ctx.out.documents() {
        let file = to.display().to_string();
        return ctx.out.document(&serde_json::json!({"v": 1, "digest": digest, "file": file}));
    }
    ctx.out.print(&digest.to_string())?;
    let site = ctx.globals.site.as_ref().or(ctx.config.current.as_ref());
    if let Some(site) = site.filter(|_| ctx.config.site.len() > 1 || ctx.has_fleet()) {
        ctx.out.name_site(site);
    }
    let is_for_fleet = ctx.globals.site.is_none() && ctx.has_fleet();
    let next =
        if is_for_fleet { next.replacen("bundle push", "fleet bundle push", 1) } else { next.to_owned() };
    ctx.out.hint(&format!("Written to {}.  Next: {next}", to.display()));
    Ok(())
}
