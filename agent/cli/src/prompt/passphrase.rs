//! Passphrases are read from the file that `QB_PASSPHRASE_FILE` names, else from the terminal. They are never
//! arguments or values of variables, which other programs could read.

use std::io::IsTerminal as _;
use std::path::Path;

use zeroize::Zeroizing;

use crate::error::CliError;
use crate::local::files;

/// Longest passphrase in bytes.
const MAX: u64 = 1024;

/// The source of passphrases.
#[derive(Debug, Clone)]
pub struct Passphrases {
    /// The value of `QB_PASSPHRASE_FILE`.
    pub file: Option<String>,
    /// Whether the terminal must not be used.
    pub no_input: bool,
}

impl qb_client::context::Passphrase for Passphrases {
    fn of_key(&self, name: &qb_model::Name) -> Result<Zeroizing<String>, CliError> {
        self.for_existing(&format!("key {name}"))
    }
}

impl Passphrases {
    fn in_file(&self) -> Option<Result<Zeroizing<String>, CliError>> {
        let path = self.file.as_ref().filter(|f| !f.is_empty())?;
        let read = files::read_private(Path::new(path), MAX).and_then(|bytes| {
            // A byte order mark of UTF-8 stays, for keys that were encrypted with it.
            let text = String::from_utf8(bytes)
                .or_else(|wide| files::decode(wide.as_bytes()).ok_or(()))
                .map_err(|()| CliError::usage("The file that QB_PASSPHRASE_FILE names is not text."))?;
            let text = Zeroizing::new(text);
            Ok(Zeroizing::new(text.trim_end_matches(['\r', '\n']).to_owned()))
        });
        Some(read)
    }

    fn has_terminal(&self) -> bool {
        !self.no_input && std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
    }

    fn ask(prompt: &str) -> Result<Zeroizing<String>, CliError> {
        let term = console::Term::stderr();
        let fail = |e: std::io::Error| CliError::failed(format!("Cannot read from the terminal: {e}."));
        term.write_str(prompt).map_err(fail)?;
        term.read_secure_line().map(Zeroizing::new).map_err(fail)
    }

    /// The passphrase of an existing key or an encrypted file.
    ///
    /// # Errors
    /// There is no file and no terminal.
    pub fn for_existing(&self, key: &str) -> Result<Zeroizing<String>, CliError> {
        if let Some(read) = self.in_file() {
            return read;
        }
        if !self.has_terminal() {
            return Err(CliError::usage(format!(
                "Cannot ask for the passphrase of {key}: there is no terminal."
            ))
            .remedy("set QB_PASSPHRASE_FILE to a file of mode 0600 that contains it"));
        }
        Self::ask(&format!("Passphrase for {key}: "))
    }

    /// The passphrase for new keys; `None` stores them unencrypted.
    ///
    /// # Errors
    /// There is no file and no terminal, or the two entries differ.
    pub fn for_new(&self, none: bool) -> Result<Option<Zeroizing<String>>, CliError> {
        self.choose(none, "the new keys")
    }

    /// The passphrase for a backup; `None` writes it unencrypted.
    ///
    /// # Errors
    /// See [`Passphrases::for_new`].
    pub fn for_backup(&self, none: bool) -> Result<Option<Zeroizing<String>>, CliError> {
        self.choose(none, "the backup")
    }

    fn choose(&self, none: bool, what: &str) -> Result<Option<Zeroizing<String>>, CliError> {
        if none {
            return Ok(None);
        }
        let passphrase = match self.in_file() {
            Some(read) => Zeroizing::new(read?.trim_start_matches('\u{feff}').to_owned()),
            None if self.has_terminal() => {
                let first = Self::ask(&format!("New passphrase for {what} (empty for none): "))?;
                if !first.is_empty() && *first != *Self::ask("Repeat the passphrase: ")? {
                    return Err(CliError::usage("The two passphrases differ. Nothing was created."));
                }
                first
            }
            None => {
                return Err(CliError::usage(format!(
                    "Cannot ask for a passphrase for {what}: there is no terminal."
                ))
                .remedy("set QB_PASSPHRASE_FILE to a file of mode 0600 that contains one, or --no-passphrase for demos and tests"));
            }
        };
        Ok(Some(passphrase).filter(|p| !p.is_empty()))
    }
}
