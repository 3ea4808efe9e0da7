//! The sites of a portal, and which of them an address means. An address never changes its meaning while the portal runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use qb_model::action::Action;
use qb_model::fleet::log::FleetLog;
use qb_model::{Name, SiteId};

use super::upstream::{Destination, Upstream};
use crate::change::author::Author;
use crate::client::Client;
use crate::context::Ctx;
use crate::error::CliError;
use crate::local::fleets::{self, FleetConfig};
use crate::local::keyfile::Kind;
use crate::proof::source::Source;
use crate::proof::verified::{Need, Snapshot};
use crate::sentence::short_key;

/// A site, and the way to it.
#[derive(Clone)]
pub(super) struct Site {
    pub(super) id: SiteId,
    /// From the configuration or from a fleet's signed log; never from a door.
    pub(super) name: Name,
    pub(super) upstream: Arc<Upstream>,
}

impl Site {
    /// Verifies the site as a command does before it signs `action`, independently of what the page has verified.
    pub(super) async fn verified(&self, action: Option<&Action>) -> Result<Snapshot, CliError> {
        self.upstream.read(|client| self.verified_at(client, action)).await
    }

    async fn verified_at(&self, client: Client, action: Option<&Action>) -> Result<Snapshot, CliError> {
        let ctx = match self.upstream.fleet() {
            Some(fleet) => {
                self.upstream
                    .fleet_session(fleet, client.with_same_login())
                    .await?
                    .site_ctx(&self.name)
                    .await?
            }
            None => self.upstream.ctx.clone(),
        };
        let site = ctx.site(&self.name)?;
        if site.config.id != self.id {
            let text = format!("The fleet has given the name {} to another site.", self.name);
            return Err(CliError::refused(text).remedy("restart qb portal"));
        }
        let source = Source { ctx: &ctx.library(), site: &site, client: &client };
        let verified = source.load(Need::Latest).await?;
        if let Some(action) = action {
            verified.check_complete_for(action)?;
            source.confirm_holders(&verified, action).await?;
        }
        Ok(verified)
    }

    /// The administrator as whom the portal signs here.
    pub(super) fn author(&self, verified: &Snapshot) -> Result<Author, CliError> {
        let key = self.upstream.key.clone()?;
        if let Some(credential) = key.credential() {
            return Author::of_login(&verified.trust, credential);
        }
        Author::of(&verified.trust, &key.public).ok_or_else(|| {
            let short = short_key(&key.public);
            CliError::refused(format!(
                "Your key {short} does not belong to any administrator of {}.",
                self.name
            ))
            .remedy(format!("an owner types: qb admin add-key ADMIN {}", key.argument()))
        })
    }
}

/// Reads a fleet of this computer and opens its key, which may ask for a passphrase. It uses no network.
pub(super) fn open_fleet(ctx: &Ctx, name: &Name) -> Result<(FleetLog, Arc<Upstream>), CliError> {
    let config = FleetConfig::load(&ctx.paths, name)?;
    let log = config.load_log(&ctx.paths)?;
    let key = ctx.open_fleet_key(ctx.globals.key.as_ref().unwrap_or(&config.key))?;
    Ok((log, Upstream::new(ctx, Destination::Fleet(config), Ok(key), None)))
}

/// All sites and fleets.
#[derive(Default)]
pub(super) struct Directory {
    pub(super) sites: BTreeMap<SiteId, Site>,
    pub(super) fleets: Vec<Arc<Upstream>>,
    /// `None` for a name that several sites have.
    names: BTreeMap<String, Option<SiteId>>,
}

impl Directory {
    /// Reads sites and fleets, and opens their keys, which may ask for passphrases. It uses no network. Whatever
    /// cannot be opened is reported, and does not affect the rest.
    pub(super) fn load(ctx: &Ctx) -> Self {
        let mut directory = Self::default();
        let report = |name: &Name, error: &CliError| {
            ctx.out.print_err(&format!("The portal cannot open {name}. {}", error.lines().join("\n")));
        };
        for site in ctx.config.site.keys().filter_map(|name| ctx.site(name).ok()) {
            let (id, name) = (site.config.id, site.name.clone());
            let key = ctx.key_name(&site).and_then(|key| ctx.open_key(&key, Kind::Admin, &name));
            let key = key.inspect_err(|error| report(&name, error));
            directory.add(Site {
                id,
                name,
                upstream: Upstream::new(ctx, Destination::Site(site), key, None),
            });
        }
        for name in ctx.globals.fleet.clone().map_or_else(|| fleets::names(&ctx.paths), |name| vec![name]) {
            match open_fleet(ctx, &name) {
                Ok((log, upstream)) => directory.add_fleet(&log, upstream),
                Err(error) => report(&name, &error),
            }
        }
        // Doors know a site by the name in its charter, also if it was renamed on this computer.
        let charters = ctx.config.site.keys().filter_map(|name| ctx.charter(&ctx.site(name).ok()?).ok());
        let mut aliases =
            Vec::from_iter(charters.map(|charter| (charter.body().name.clone(), charter.site_id())));
        aliases.retain(|(name, _)| !directory.names.contains_key(name.as_str()));
        aliases.iter().for_each(|(name, id)| directory.add_name(name, *id));
        directory
    }

    /// Adds a fleet with its sites. One that is known already keeps its key.
    pub(super) fn add_fleet(&mut self, log: &FleetLog, upstream: Arc<Upstream>) {
        if !self.fleets.iter().filter_map(|known| known.fleet()).any(|known| known.id == log.id()) {
            self.add_listed(log, &upstream);
            self.fleets.push(upstream);
        }
    }

    /// Adds the sites in a fleet's log.
    pub(super) fn add_listed(&mut self, log: &FleetLog, upstream: &Arc<Upstream>) {
        for listed in log.sites().values() {
            self.add(Site { id: listed.site, name: listed.name.clone(), upstream: Arc::clone(upstream) });
        }
    }

    /// Adds a site. One that is known already keeps its door and key.
    pub(super) fn add(&mut self, site: Site) {
        self.add_name(&site.name, site.id);
        self.sites.entry(site.id).or_insert(site);
    }

    fn add_name(&mut self, name: &Name, id: SiteId) {
        self.names.entry(name.to_string()).or_insert(Some(id)).take_if(|known| *known != id);
    }

    /// The first fleet or site whose key could be opened.
    pub(super) fn first_with_key(&self) -> Option<&Arc<Upstream>> {
        self.fleets.iter().chain(self.sites.values().map(|site| &site.upstream)).find(|it| it.key.is_ok())
    }

    /// The site with this id, or the only one with this name.
    pub(super) fn find(&self, address: &str) -> Option<Site> {
        let by_id = address.parse().ok().and_then(|id: SiteId| self.sites.get(&id));
        by_id.or_else(|| self.sites.get(self.names.get(address)?.as_ref()?)).cloned()
    }

    /// What a site is called in paths: its name, or its id if the name is ambiguous.
    pub(super) fn address(&self, site: &Site) -> String {
        if self.is_unique(site) { site.name.to_string() } else { site.id.to_string() }
    }

    /// What a site is called in a prompt.
    pub(super) fn label(&self, site: &Site) -> String {
        let id = if self.is_unique(site) { String::new() } else { format!(" ({})", site.id.short()) };
        let fleet =
            site.upstream.fleet().map(|fleet| format!(" of fleet {}", fleet.name)).unwrap_or_default();
        format!("{}{id}{fleet}", site.name)
    }

    fn is_unique(&self, site: &Site) -> bool {
        self.find(site.name.as_str()).is_some_and(|found| found.id == site.id)
    }
}
