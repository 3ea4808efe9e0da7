//! `qb key show`, and what the other verbs print of a key.

use qb_model::Name;
use qb_model::words::{fingerprint, words};
use serde::Serialize;

use crate::context::Ctx;
use crate::error::CliError;
use crate::local::config::SiteConfig;
use crate::local::keyfile::{KeyFile, Kind};

/// A key in the output of `-o json`.
#[derive(Serialize)]
pub(super) struct KeyView {
    pub(super) name: Name,
    pub(super) kind: Kind,
    public: qb_model::PublicKey,
    pub(super) fingerprint: String,
    words: String,
    passphrase: bool,
    pub(super) made_ms: qb_model::Millis,
    pub(super) sites: Vec<Name>,
    /// The OpenSSH public key, if the key is in ssh-agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    ssh_agent: Option<String>,
}

impl KeyView {
    /// Whether `qb` asks for a passphrase, or leaves that to ssh-agent.
    pub(super) fn passphrase_word(&self) -> &'static str {
        match (&self.ssh_agent, self.passphrase) {
            (Some(_), _) => "ssh-agent",
            (None, true) => "yes",
            (None, false) => "no",
        }
    }
}

pub(super) fn view(ctx: &Ctx, name: Name, file: &KeyFile) -> KeyView {
    let uses = |c: &SiteConfig| c.key.as_ref() == Some(&name) || c.publisher_key.as_ref() == Some(&name);
    let sites = ctx.config.site.iter().filter(|(_, c)| uses(c)).map(|(n, _)| n.clone()).collect();
    KeyView {
        kind: file.kind,
        public: file.public,
        fingerprint: fingerprint(&file.public.0),
        words: words(&file.public.0).join(" "),
        passphrase: file.sealed(),
        made_ms: file.made_ms,
        ssh_agent: file.in_agent().map(|key| key.line()),
        sites,
        name,
    }
}

pub(super) fn show(ctx: &Ctx, key: &KeyView) -> Result<(), CliError> {
    if ctx.out.documents() {
        return ctx.out.document(key);
    }
    let sites: Vec<&str> = key.sites.iter().map(Name::as_str).collect();
    ctx.out.print(&format!(
        "{}  {} key\n  fingerprint  {}\n  words        {}\n  public       {}\n  sites        {}\n  passphrase   {}\n",
        key.name,
        key.kind.word(),
        key.fingerprint,
        key.words,
        key.ssh_agent.clone().unwrap_or_else(|| key.public.to_string()),
        sites.join(", "),
        key.passphrase_word(),
    ))
}
