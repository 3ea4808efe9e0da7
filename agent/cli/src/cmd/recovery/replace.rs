//! `qb recovery use` and `qb recovery sign`: replace all owners of a site with recovery keys.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use qb_model::action::{KeyClass, NewKey};
use qb_model::charter::{Founder, Recovery};
use qb_model::document::{Document as _, TrustRecover};
use qb_model::dsse::SecretKey;
use qb_model::envelope::Envelope;
use qb_model::trust::{Admin, RecoverError, Recovered, TrustState};
use qb_model::words::fingerprint;
use qb_model::{Millis, Name, PublicKey};

use crate::args::values;
use crate::change::outcome::verdict;
use crate::cmd::admin::public_key::PersonKey;
use crate::cmd::admin::review::portal::TrustedTimes;
use crate::context::session::Session;
use crate::error::{CliError, Exit, sentence};
use crate::local::files;
use crate::local::keyfile::Kind;
use crate::prompt::read_line;
use crate::proof::audit;
use crate::text::{clean, names, now};

/// Longest signed document in bytes.
const ENVELOPE: u64 = 96 * 1024;

/// `qb recovery use`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb recovery use mira=KEY --with spare
  qb recovery use mira=KEY ana=KEY --with spare --recovery-keys KEY --threshold 1
  qb recovery use mira=KEY --with spare -o lyon.recover.json

KEY is the public key of a new owner, as `qb key export-public` prints it on their computer. All
present owners are removed, and their keys are never accepted again. Operators and viewers stay. If
several recovery keys must sign, this writes a file for the next one, who runs
`qb recovery sign FILE --with NAME`. On a machine of the site you need no login.")]
pub struct UseArgs {
    /// The new owners, each with a public key
    #[arg(value_name = "ADMIN=KEY", required = true)]
    pub owners: Vec<Owner>,
    /// The recovery key to sign with, by its name in `qb key list`
    #[arg(long, value_name = "NAME")]
    pub with: Name,
    /// The new recovery keys; default: as before
    #[arg(long, value_name = "KEY,KEY", value_delimiter = ',', allow_hyphen_values = true, value_parser = values::public_key)]
    pub recovery_keys: Vec<PublicKey>,
    /// How many of the new recovery keys must sign together
    #[arg(long, value_name = "K", requires = "recovery_keys", value_parser = clap::value_parser!(u8).range(1..=8))]
    pub threshold: Option<u8>,
}

/// A new owner: `ADMIN=KEY`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Owner {
    /// The admin.
    pub admin: Name,
    /// Their public key.
    pub key: PersonKey,
}

impl std::str::FromStr for Owner {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let (admin, key) = text.split_once('=').ok_or("give an owner as ADMIN=KEY")?;
        let admin = admin.parse().map_err(|e: qb_model::IdError| e.to_string())?;
        Ok(Self { admin, key: key.parse()? })
    }
}

/// The new owners as they are signed. Those who are among `admins` keep their full names.
pub(in crate::cmd) fn founders(admins: &BTreeMap<Name, Admin>, owners: &[Owner]) -> Vec<Founder> {
    let mut all: Vec<Founder> = Vec::new();
    for Owner { admin, key } in owners {
        let key = NewKey { key: key.public, class: key.ssh_class.unwrap_or(KeyClass::Cli), expires_ms: None };
        match all.iter_mut().find(|o| o.admin == *admin) {
            Some(owner) => owner.keys.push(key),
            None => {
                let name = admins.get(admin).map_or_else(|| admin.to_string(), |a| a.name.clone());
                all.push(Founder { admin: admin.clone(), name, keys: vec![key] });
            }
        }
    }
    all.sort_by(|a, b| a.admin.cmp(&b.admin));
    all.iter_mut().for_each(|owner| owner.keys.sort_by_key(|k| k.key));
    all
}

/// The document that makes these administrators the only owners.
///
/// # Errors
/// The document is invalid, for instance without any owner.
pub fn document(
    trust: &TrustState,
    owners: &[Owner],
    recovery: Option<Recovery>,
    issued_ms: Millis,
) -> Result<TrustRecover, CliError> {
    let all = founders(trust.admins(), owners);
    let (site, head) = (trust.site(), trust.head());
    let document = TrustRecover { v: 1, site, trust: head, owners: all, recovery, issued_ms };
    document.check().map_err(|e| CliError::usage(sentence(&e.to_string())))?;
    Ok(document)
}

pub(super) async fn replace(session: &Session<'_>, args: &UseArgs) -> Result<(), CliError> {
    let trust = audit::trust_state(session).await?;
    let time = session.verified().await?.time;
    let recovery = if args.recovery_keys.is_empty() {
        trust.recovery(time).cloned()
    } else {
        let mut keys: Vec<PublicKey> = args.recovery_keys.clone();
        keys.sort_unstable();
        keys.dedup();
        Some(Recovery { threshold: args.threshold.unwrap_or(1), keys })
    };
    if TrustedTimes::of(&*session.verified().await?)?.may_know(recovery.as_ref()) {
        session.ctx.out.print_err(
            "Warning: the portal was trusted while these recovery keys were in use, and may know them. To replace them too, add --recovery-keys.",
        );
    }
    let document = document(&trust, &args.owners, recovery, now())?;
    let (ctx, site) = (session.ctx, session.site.name.clone());
    confirm(session, &describe(&document))?;
    let envelope = with_key(session, &args.with, |secret| document.sign(&[secret]))?;
    let name = format!("{site}-{}.recover.json", &document.trust.to_string()[..8]);
    let file = ctx.file().map_or_else(|| PathBuf::from(name), Path::to_path_buf);
    finish(session, &trust, time, &envelope, &file).await
}

pub(super) async fn sign(session: &Session<'_>, file: &Path, with: &Name) -> Result<(), CliError> {
    let wrong = |e: &dyn std::fmt::Display| CliError::usage(sentence(&e.to_string()));
    let mut envelope =
        Envelope::parse(files::read_text(file, ENVELOPE)?.as_bytes()).map_err(|e| wrong(&e))?;
    let document = TrustRecover::read(&envelope).map_err(|e| wrong(&e))?;
    let trust = audit::trust_state(session).await?;
    let time = session.verified().await?.time;
    confirm(session, &describe(&document))?;
    with_key(session, with, |secret| envelope.approve(secret))?;
    finish(session, &trust, time, &envelope, file).await
}

/// Signs with a recovery key. Its passphrase is not asked for again if it has logged in.
fn with_key<T>(
    session: &Session<'_>,
    name: &Name,
    sign: impl FnOnce(&SecretKey) -> T,
) -> Result<T, CliError> {
    match session.key.as_ref().filter(|key| key.name == *name) {
        Some(key) => Ok(sign(key.secret()?)),
        None => Ok(sign(session.ctx.open_key(name, Kind::Recovery, &session.site.name)?.secret()?)),
    }
}

/// Describes the change with the keys that the document names.
fn describe(document: &TrustRecover) -> String {
    let one = |o: &Founder| {
        let keys: Vec<String> = o.keys.iter().map(|k| fingerprint(&k.key.0)).collect();
        format!("{} (key {})", o.admin, names(&keys))
    };
    let owners: Vec<String> = document.owners.iter().map(one).collect();
    format!("replace all owners by {}", clean(&names(&owners)))
}

/// Asks the user to type the site's name, since the replaced owners cannot undo this.
fn confirm(session: &Session<'_>, what: &str) -> Result<(), CliError> {
    let (ctx, site) = (session.ctx, &session.site.name);
    let line = format!("Sign with a recovery key for site {site}: {what}");
    let typed = match &ctx.globals.confirm {
        Some(typed) => typed.clone(),
        None if !ctx.can_prompt() => {
            return Err(CliError::usage(format!(
                "Cannot ask for confirmation without a terminal. Nothing was signed. {line}"
            ))
            .remedy(format!("--confirm {site}")));
        }
        None => read_line(&format!("{line}.\nType {site} to sign: "))?,
    };
    if typed.trim() == site.as_str() {
        return Ok(());
    }
    Err(CliError::usage(format!("You did not type {site}. Nothing was signed.")))
}

/// Sends the document if enough recovery keys have signed it. Otherwise writes it to a file for the next signer.
async fn finish(
    session: &Session<'_>,
    trust: &TrustState,
    time: Millis,
    envelope: &Envelope,
    file: &Path,
) -> Result<(), CliError> {
    let bytes = envelope.to_bytes();
    let shown = file.display();
    match Recovered::verify(trust, &bytes, time) {
        Err(RecoverError::Few { have, need }) if have > 0 => {
            files::write(file, &bytes, 0o600, false)?;
            let text = format!("{have} of {need} recovery keys have signed. The document is in {shown}.");
            return Err(CliError::signatures(text).remedy(format!(
                "the owner of another recovery key types: qb recovery sign {shown} --with NAME"
            )));
        }
        Err(why) => {
            return Err(CliError::refused(format!("Nothing was sent: {}", sentence(&why.to_string())))
                .remedy("qb recovery show"));
        }
        Ok(_) => {}
    }
    if session.at_relay() {
        files::write(file, &bytes, 0o600, false)?;
        return Err(CliError::refused(format!(
            "A relay does not forward this. The signed document is in {shown}."
        ))
        .remedy(format!("on a computer at the site: qb intent send {shown}")));
    }
    // The file is written first, since the answer may get lost and signers may be hard to reach again. If it cannot
    // be written, the document is sent all the same: this is an emergency.
    let stored = files::write(file, &bytes, 0o600, false);
    if let Err(error) = &stored {
        session.ctx.out.print_err(&format!("Cannot store a copy: {}", error.text));
    }
    let sent = session.api.submit(bytes, std::time::Duration::from_secs(10)).await;
    let view = sent.and_then(|view| verdict(&view).map(|()| view)).map_err(|error| match error.exit {
        // The site has decided, and its error says what to do.
        Exit::Refused => error,
        _ if stored.is_err() => error,
        _ => error.remedy(format!("the signed document is stored; to send it again: qb intent send {shown}")),
    })?;
    // If this fails, the file is harmless: it cannot be used a second time.
    let _ = std::fs::remove_file(file);
    session.finish(&view, &view.sentence.clone(), Some("qb admin list"))
}
