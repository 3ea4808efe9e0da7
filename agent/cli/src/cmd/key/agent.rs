//! `qb key from-agent`.

use std::path::Path;

use qb_model::Name;

use crate::cmd::admin::public_key::PUBLIC_FILE_BYTES;
use crate::context::Ctx;
use crate::error::CliError;
use crate::local::files;
use crate::local::keyfile::KeyFile;
use crate::openssh::{self, SshKey, SshKeyError};
use crate::signer::agent::Identity;
use crate::text::clean;

use super::show::{show, view};

fn unusable(error: SshKeyError) -> CliError {
    CliError::usage(format!("Cannot use the key, because {error}."))
}

/// Keeps the keys that a fingerprint, a comment, a `.pub` file or its line names.
fn select(keys: &mut Vec<Identity>, text: &str) -> Result<(), CliError> {
    let is_named = |key: &Identity| key.comment == text || openssh::fingerprint(&key.blob) == text;
    let is_file = Path::new(text).is_file();
    // A comment can be the path of the private key, so it is tried first.
    if keys.iter().any(is_named) || !(is_file || openssh::is_line(text)) {
        keys.retain(is_named);
        return Ok(());
    }
    let line = if is_file { files::read_text(Path::new(text), PUBLIC_FILE_BYTES)? } else { text.to_owned() };
    let blob = SshKey::from_line(&line).map_err(unusable)?.blob();
    keys.retain(|key| key.blob == blob);
    Ok(())
}

/// The only supported key among those that match.
fn only(keys: &[Identity]) -> Result<SshKey, CliError> {
    let parsed = Vec::from_iter(keys.iter().map(|key| SshKey::from_blob(&key.blob)));
    match (Vec::from_iter(parsed.iter().flatten()).as_slice(), parsed.first()) {
        ([key], _) => Ok(**key),
        ([], Some(Err(error))) => Err(unusable(*error)),
        ([], _) => Err(CliError::refused("No matching key is in ssh-agent, or the agent is locked.")
            .remedy("list its keys: ssh-add -l; load one: ssh-add FILE")),
        (several, _) => Err(CliError::usage(format!("{} keys in ssh-agent match.", several.len()))
            .remedy("name one by its .pub file, or by the fingerprint that ssh-add -l prints")),
    }
}

pub(super) fn register(ctx: &Ctx, name: &Name, identity: Option<&str>) -> Result<(), CliError> {
    let path = ctx.paths.key(name.as_str());
    if path.symlink_metadata().is_ok() {
        return Err(CliError::usage(format!("There is a key {name} already.")).remedy("qb key list"));
    }
    let mut keys = ctx.ssh_agent.identities()?;
    if let Some(text) = identity {
        select(&mut keys, text)?;
    }
    let key = only(&keys)?;
    if let Some(found) = keys.iter().find(|found| found.blob == key.blob()) {
        ctx.out.hint(&format!("Using {} {}", openssh::fingerprint(&found.blob), clean(&found.comment)));
    }
    show(ctx, &view(ctx, name.clone(), &KeyFile::refer_to(&path, key)?))?;
    ctx.out.hint(&format!(
        "This key cannot decrypt backups, so a site that you own needs a recovery key.\n\
         Next: qb admin add-key ADMIN \"{}\"\n\
         Then: qb site use SITE --key {name}",
        key.line()
    ));
    Ok(())
}
