//! Turns the flags of a run into the library's context. Commands change flags and output as they go, so it is made anew for each call.

use std::sync::Arc;

use qb_client::Context;
use qb_model::charter::Charter;
use qb_model::{Name, PublicKey};

use super::{Ctx, CurrentSite, Key};
use crate::client::Client;
use crate::door::{Door, RelayUrl};
use crate::error::CliError;
use crate::local::fleets::FleetConfig;
use crate::local::keyfile::{KeyFile, Kind, Listed};
use crate::local::memory::Memory;

/// Defines methods of [`Ctx`] that call those of [`Context`].
macro_rules! forward {
    ($(fn $method:ident($($argument:ident: $kind:ty),*) -> $result:ty;)*) => {$(
        #[doc = concat!("See [`Context::", stringify!($method), "`].")]
        pub fn $method(&self, $($argument: $kind),*) -> $result {
            self.library().$method($($argument),*)
        }
    )*};
}

impl Ctx {
    /// The library's context with the present flags.
    pub fn library(&self) -> Context {
        let globals = &self.globals;
        Context {
            paths: self.paths.clone(),
            config: self.config.clone(),
            site: globals.site.clone(),
            fleet: globals.fleet.clone(),
            door: globals.door.clone(),
            key: globals.key.clone(),
            wait: globals.wait,
            no_wait: globals.no_wait,
            observer: self.out.clone().into(),
            hides_notices: self.completing,
            passphrase: Some(Arc::new(self.passphrases.clone())),
            external: self.external.clone(),
            unlocked: self.unlocked.clone(),
            ssh_agent: self.ssh_agent.clone(),
            keyring: self.keyring.clone(),
            login: self.login.clone(),
        }
    }

    forward! {
        fn has_fleet() -> bool;
        fn current_fleet() -> Result<FleetConfig, CliError>;
        fn current_site() -> Result<CurrentSite, CliError>;
        fn site(name: &Name) -> Result<CurrentSite, CliError>;
        fn doors(current: &CurrentSite) -> Vec<Door>;
        fn charter(current: &CurrentSite) -> Result<Charter, CliError>;
        fn pinned(current: &CurrentSite, url: &RelayUrl, memory: &Memory) -> Option<PublicKey>;
        fn has_key(name: &Name) -> bool;
        fn key_file(name: &Name) -> Result<KeyFile, CliError>;
        fn key_files() -> Result<Vec<Listed>, CliError>;
        fn key_name(current: &CurrentSite) -> Result<Name, CliError>;
        fn means_login(name: &Name) -> bool;
        fn open_key(name: &Name, kind: Kind, site: &Name) -> Result<Key, CliError>;
        fn open_key_file(name: &Name, kind: Kind) -> Result<Key, CliError>;
        fn open_fleet_key(name: &Name) -> Result<Key, CliError>;
        fn check_unambiguous(name: &Name) -> Result<(), CliError>;
        fn check_all_fleets(name: &Name) -> Result<(), CliError>;
    }

    /// See [`Context::client`].
    pub async fn client(
        &self,
        current: &CurrentSite,
        doors: Vec<Door>,
        key: &mut Option<Key>,
    ) -> Result<Client, CliError> {
        Box::pin(self.library().client(current, doors, key)).await
    }

    /// See [`Context::resolve_site`].
    pub async fn resolve_site(&mut self, name: &Name) -> Result<Name, CliError> {
        let mut library = self.library();
        let name = Box::pin(library.resolve_site(name)).await?;
        self.config = library.config;
        Ok(name)
    }
}
