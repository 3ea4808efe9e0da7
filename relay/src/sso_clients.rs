//! The clients of OpenID providers, and the sites that trust each.

use std::collections::{BTreeMap, BTreeSet};

use qb_model::action::SsoProvider;
use qb_model::sso::Credential;
use qb_model::{Digest, SiteId};
use sha2::{Digest as _, Sha256};

fn client_digest(issuer: &str, client: &str) -> Digest {
    Digest(Sha256::new().chain_update(Sha256::digest(issuer)).chain_update(client).finalize().into())
}

/// A digest of the issuer and the client that a token claims.
pub(crate) fn client_of(credential: &Credential) -> Digest {
    client_digest(credential.issuer(), credential.client().unwrap_or_default())
}

/// The same for each client of a provider.
pub(crate) fn clients_of(provider: &SsoProvider) -> impl Iterator<Item = Digest> {
    let clients = provider.cli_client.iter().chain(&provider.portal_client);
    clients.map(|client| client_digest(&provider.issuer, client))
}

/// The sites that trust each client of a provider.
#[derive(Default)]
pub(crate) struct ClientIndex {
    pub(crate) sites: BTreeMap<Digest, BTreeSet<SiteId>>,
    clients: BTreeMap<SiteId, Vec<Digest>>,
}

impl ClientIndex {
    /// Adds a site that is not in the index.
    pub(crate) fn insert(&mut self, site: SiteId, provider: &SsoProvider) {
        for client in clients_of(provider) {
            self.sites.entry(client).or_default().insert(site);
            self.clients.entry(site).or_default().push(client);
        }
    }

    /// Takes a site out, if it is in the index.
    pub(crate) fn remove(&mut self, site: &SiteId) {
        for client in self.clients.remove(site).unwrap_or_default() {
            if let Some(sites) = self.sites.get_mut(&client) {
                sites.remove(site);
                if sites.is_empty() {
                    self.sites.remove(&client);
                }
            }
        }
    }
}
