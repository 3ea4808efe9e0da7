//! The context of one run of `qb`: flags, configuration, output, keys. `session` connects to a site.

mod key_files;
mod library;
pub mod session;

use std::io::IsTerminal as _;
use std::path::Path;
use std::sync::Arc;

use qb_model::Name;

use crate::args::{Globals, Output};
use crate::client::Client;
use crate::error::CliError;
use crate::local::config::{self, Config, Paths};
use crate::local::external::ExternalKeys;
use crate::local::fleets;
use crate::local::unlocked::{self, Unlocked};
use crate::out::Out;
use crate::prompt::passphrase::Passphrases;
use crate::signer::agent::{self, Agent};

pub use qb_client::context::{CurrentSite, keyring};
pub use qb_client::signer::Key;

/// The context of one run.
#[derive(Debug, Clone)]
pub struct Ctx {
    /// The flags of every command.
    pub globals: Globals,
    /// Where the files of `qb` are.
    pub paths: Paths,
    /// The configuration.
    pub config: Config,
    /// How output is printed.
    pub out: Out,
    /// The source of passphrases.
    pub passphrases: Passphrases,
    /// The keys from a file or a variable.
    pub external: ExternalKeys,
    /// The keys that were unlocked for this shell.
    pub unlocked: Option<Unlocked>,
    /// The ssh-agent of this shell.
    pub ssh_agent: Agent,
    /// Whether this run completes a command line. Messages are not visible then, so no unknown node is trusted.
    pub completing: bool,
    /// Keeps opened keys for the rest of the run; only on a computer with a fleet.
    pub keyring: Option<keyring::Keyring>,
    /// A login at a relay that sessions use instead of the site's doors.
    pub login: Option<Arc<Client>>,
}

impl Ctx {
    /// Creates the context from flags and environment.
    ///
    /// # Errors
    /// The configuration is wrong, or a key from a file or a variable cannot be read.
    pub fn new(mut globals: Globals, env: &dyn Fn(&str) -> Option<String>) -> Result<Self, CliError> {
        let (external, key) = key_files::chosen(globals.key_arg.as_ref(), env)?;
        globals.key = key;
        let paths = Paths::find(globals.config.as_deref(), env)?;
        let config = config::load(&paths.config)?;
        let out = Out::new(&globals, env);
        let passphrases = Passphrases { file: env("QB_PASSPHRASE_FILE"), no_input: globals.no_input };
        let unlocked = env(unlocked::VARIABLE).map(|secret| Unlocked::of(&paths, secret));
        let keyring = fleets::current(&paths).map(|_| keyring::Keyring::default());
        Ok(Self {
            globals,
            paths,
            config,
            out,
            passphrases,
            external,
            unlocked,
            ssh_agent: Agent::at(env(agent::VARIABLE)),
            completing: false,
            keyring,
            login: None,
        })
    }

    /// A copy for one site, as if `--site` had been typed instead of a selector.
    #[must_use]
    pub fn for_site(&self, name: &Name) -> Self {
        let mut ctx = self.clone();
        (ctx.globals.site, ctx.globals.sites, ctx.globals.all_sites) = (Some(name.clone()), None, false);
        ctx
    }

    /// Whether the user can be asked on a terminal.
    pub fn can_prompt(&self) -> bool {
        !self.globals.no_input && std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
    }

    /// The file that `-o` names, if it names a file.
    pub fn file(&self) -> Option<&Path> {
        match &self.globals.output {
            Some(Output::File(path)) => Some(path),
            _ => None,
        }
    }
}
