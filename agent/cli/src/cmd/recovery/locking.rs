//! What `qb site lock` and `qb fleet lock` share: the new recovery keys, the list of keys to check, and the plan.

use std::collections::{BTreeMap, BTreeSet};

use qb_model::action::Recovery;
use qb_model::trust::Admin;
use qb_model::words::fingerprint;
use qb_model::{Name, PublicKey};
use serde::Serialize;
use serde_json::Value;

use crate::args::values::Keys;
use crate::context::Ctx;
use crate::error::{CliError, Exit};
use crate::local::keyfile::{KeyFile, Kind};
use crate::out::table::{Cell, Column, Table};
use crate::sentence::class_label;
use crate::signer::backups;
use crate::text::clean;

/// The flags that choose the recovery keys after a lock.
#[derive(Debug, clap::Args)]
pub(in crate::cmd) struct RecoveryFlags {
    /// The public keys of the new recovery keys, separated by commas; default: a key is created on this computer
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    recovery_key: Option<Keys>,
    /// How many of them must sign together; default: as many as now
    #[arg(long, value_name = "K", value_parser = clap::value_parser!(u8).range(1..=8))]
    threshold: Option<u8>,
    /// Store a new recovery key unencrypted, for demos and tests
    #[arg(long, conflicts_with = "recovery_key")]
    no_passphrase: bool,
}

impl RecoveryFlags {
    /// The recovery keys that were typed in place of `old`, checked before anything is signed. Without any,
    /// [`Self::complete`] has yet to create one.
    ///
    /// # Errors
    /// A key `is_used` already, or there are fewer than must sign.
    pub(in crate::cmd) fn read(
        &self,
        ctx: &Ctx,
        old: Option<&Recovery>,
        is_used: &dyn Fn(&PublicKey) -> bool,
    ) -> Result<Recovery, CliError> {
        let keys = BTreeSet::from_iter(self.recovery_key.iter().flat_map(|keys| keys.0.iter().copied()));
        let keys = Vec::from_iter(keys);
        if keys.iter().any(is_used) {
            return Err(CliError::usage(
                "One of these keys was used here before, so the portal may know it.",
            )
            .remedy("qb key new NAME --kind recovery"));
        }
        backups::check_recovery_keys(&ctx.paths, &keys)?;
        let threshold = self.threshold.or(old.map(|old| old.threshold)).unwrap_or(1);
        if usize::from(threshold) > keys.len().max(1) {
            return Err(CliError::usage(format!(
                "{threshold} recovery keys must sign together, but there would be fewer."
            ))
            .remedy("name enough new ones with --recovery-key, or lower --threshold"));
        }
        Ok(Recovery { threshold, keys })
    }

    /// Creates a key for the site or fleet `owner` if none was typed.
    ///
    /// # Errors
    /// Its file cannot be written.
    pub(in crate::cmd) fn complete(
        &self,
        ctx: &Ctx,
        owner: &Name,
        mut new: Recovery,
    ) -> Result<Recovery, CliError> {
        if new.keys.is_empty() {
            new.keys = new_recovery_key(ctx, owner, self.no_passphrase)?;
        }
        Ok(new)
    }
}

/// Creates a recovery key under a name that is free, and returns its public key.
fn new_recovery_key(ctx: &Ctx, owner: &Name, is_plain: bool) -> Result<Vec<PublicKey>, CliError> {
    let (mut name, mut number) = (format!("{:.48}-recovery", owner.as_str()), 1);
    while ctx.paths.key(&name).symlink_metadata().is_ok() {
        number += 1;
        name = format!("{:.48}-recovery-{number}", owner.as_str());
    }
    let passphrase = ctx.passphrases.for_new(is_plain)?;
    let (file, _) =
        KeyFile::create(&ctx.paths.key(&name), Kind::Recovery, passphrase.as_ref().map(|p| p.as_str()))?;
    ctx.out.print_err(&format!("Created the recovery key {name}. Write its words down: qb key paper {name}"));
    Ok(vec![file.public])
}

/// The step of a plan that sets what [`RecoveryFlags::read`] has returned.
pub(in crate::cmd) fn recovery_step(new: &Recovery) -> String {
    match new.keys.len() {
        0 => "replace the recovery keys by a new one on this computer".to_owned(),
        count => format!("replace the recovery keys by {count}, of which {} must sign", new.threshold),
    }
}

/// Refuses the flags that are about a single signature.
pub(in crate::cmd) fn check_flags(ctx: &Ctx) -> Result<(), CliError> {
    if ctx.globals.expect.is_some() || ctx.globals.propose {
        let text = "This command signs several changes, so it supports neither --expect nor --propose.";
        return Err(CliError::usage(text));
    }
    Ok(())
}

/// Adds to the error of a step that waits for other owners that the lock is not complete with their approval.
pub(in crate::cmd) fn then_repeat(error: CliError) -> CliError {
    if error.exit != Exit::Signatures {
        return error;
    }
    let approval = error.remedy.clone().unwrap_or_else(|| "other owners approve it".to_owned());
    error.remedy(format!("{approval}\nthen repeat this command"))
}

/// A key that can sign now.
#[derive(Debug, Serialize)]
pub(in crate::cmd) struct SigningKey {
    admin: String,
    role: String,
    class: &'static str,
    fingerprint: String,
}

impl SigningKey {
    /// All keys of these people, each with the words that `role` has for its owner.
    pub(in crate::cmd) fn all(
        admins: &BTreeMap<Name, Admin>,
        role: impl Fn(&Name, &Admin) -> String,
    ) -> Vec<Self> {
        let keys = admins.iter().flat_map(|(id, admin)| admin.keys.iter().map(move |key| (id, admin, key)));
        Vec::from_iter(keys.map(|(id, admin, (key, entry))| Self {
            admin: id.to_string(),
            role: role(id, admin),
            class: class_label(entry.class),
            fingerprint: fingerprint(&key.0),
        }))
    }

    /// One row for each key.
    pub(in crate::cmd) fn table(keys: &[Self]) -> Table {
        let mut table = Table::new(["ADMIN", "ROLE", "CLASS", "FINGERPRINT"].map(Column::new));
        for key in keys {
            table.row(
                [key.admin.as_str(), &key.role, key.class, &key.fingerprint]
                    .map(|text| Cell::from(clean(text))),
            );
        }
        table
    }
}

/// What is left to do of a lock.
pub(in crate::cmd) struct Plan<'a> {
    /// The command that does it.
    pub command: &'static str,
    /// The site or fleet.
    pub name: &'a Name,
    /// Its steps, as clauses.
    pub steps: &'a [String],
    /// The output of `-o json`.
    pub document: &'a Value,
}

impl Plan<'_> {
    /// Whether the command ends with [`Self::print`]: nothing is left to do, or `--plan` was given.
    pub(in crate::cmd) fn is_all_that_is_asked(&self, ctx: &Ctx) -> bool {
        self.steps.is_empty() || ctx.globals.plan.is_some()
    }

    /// Prints it, after the `checklist` if the portal was ever trusted.
    pub(in crate::cmd) fn print(&self, ctx: &Ctx, checklist: Option<&String>) -> Result<(), CliError> {
        if ctx.out.documents() {
            return ctx.out.document(self.document);
        }
        let end = match self.steps {
            [] => format!("{} is locked already.", self.name),
            steps => format!("Nothing was sent. `{}` would {}.", self.command, steps.join(", and ")),
        };
        ctx.out.print(&(checklist.map(|text| format!("{text}\n")).unwrap_or_default() + &end))
    }
}

/// Prints the checklist ahead of the question, unless a script gets it as a document.
pub(in crate::cmd) fn show_before_asking(ctx: &Ctx, checklist: &str) {
    if !ctx.out.documents() || (ctx.can_prompt() && !ctx.globals.yes) {
        ctx.out.print_err(checklist);
    }
}
