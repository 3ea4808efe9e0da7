//! The way to single sites of a fleet. The signed list says which site a name means, and a site's id proves its charter.

use std::collections::BTreeSet;
use std::sync::Arc;

use qb_model::charter::Charter;
use qb_model::fleet::log::FleetLog;
use qb_model::{Name, SiteId};
use qb_portal::paths;

use super::session::FleetSession;
use crate::context::Context;
use crate::door::Door;
use crate::error::Error;
use crate::local::config::{self, Paths, SiteConfig};
use crate::local::enrolment::{Enrolment, read_charter};
use crate::local::files;
use crate::local::fleets::{self, FleetConfig};
use crate::local::memory::Memory;
use crate::text::{names, nearest};

/// The id of the site that a fleet lists under this name.
///
/// # Errors
/// It lists none.
pub fn listed(log: &FleetLog, name: &Name) -> Result<SiteId, Error> {
    log.sites().values().find(|site| site.name == *name).map(|site| site.site).ok_or_else(|| {
        let known = Vec::from_iter(log.sites().values().map(|site| site.name.as_str()));
        let near = nearest(name.as_str(), &known).map(|near| format!("did you mean {near}?"));
        Error::usage(format!("Fleet {} has no site {name}.", log.name()))
            .not_found()
            .remedy(near.unwrap_or_else(|| "qb fleet status".to_owned()))
    })
}

impl FleetSession {
    /// The configuration of a listed site. Its charter is downloaded into `paths` unless it is there.
    async fn site_config(&self, paths: &Paths, name: &Name) -> Result<SiteConfig, Error> {
        let (id, path) = (listed(&self.log, name)?, paths.charter(name));
        if !read_charter(&path).is_ok_and(|(known, _)| known.site_id() == id) {
            let enrolment: Enrolment =
                self.client.with_same_login().get(&paths::enrolment(&id.to_string())).await?;
            let envelope = serde_json::to_vec(&enrolment.charter).map_err(Error::json)?;
            let charter = Charter::verify(&envelope).ok().filter(|charter| charter.site_id() == id);
            let charter = charter.ok_or_else(|| {
                Error::refused(format!("The relay sent a charter that is not the one of {name}."))
                    .remedy("tell the relay's operator")
            })?;
            // What is remembered under this name is of another site.
            [paths.memory(name), paths.verified(name), paths.names(name)]
                .iter()
                .try_for_each(|old| files::remove(old))?;
            files::write(&path, charter.envelope(), 0o644, false)?;
        }
        Ok(SiteConfig {
            id,
            charter: path,
            doors: vec![Door::Relay(self.config.relay.clone())],
            key: Some(self.config.key.clone()),
            publisher_key: self.config.publisher_key.clone(),
            known_nodes: Vec::new(),
            seeds: Vec::new(),
        })
    }

    /// A context whose current site is this one of the fleet. Its sessions use the fleet's login at the relay.
    ///
    /// # Errors
    /// The fleet has no such site, or the relay does not send its charter.
    pub async fn site_context(&self, name: &Name) -> Result<Context, Error> {
        let mut ctx = Context { site: Some(name.clone()), ..self.ctx.clone() };
        ctx.paths = ctx.paths.with_sites_in(self.config.folder(&self.ctx.paths).join("sites"));
        ctx.config.site = [(name.clone(), self.site_config(&ctx.paths, name).await?)].into();
        ctx.login = Some(Arc::new(self.client.with_same_login()));
        Ok(ctx)
    }
}

impl Context {
    /// The name under which the configuration has the site that `name` means. Besides its own names, these are the
    /// names in the current fleet, whose sites are added on first use, and the names in charters, which the portal shows.
    /// Where a name is ambiguous, the portal shows the site's whole id instead.
    ///
    /// # Errors
    /// The fleet cannot be read, or nothing has this name.
    pub async fn resolve_site(&mut self, name: &Name) -> Result<Name, Error> {
        if let Some((local, _)) =
            self.config.site.iter().find(|(_, site)| site.id.to_string() == name.as_str())
        {
            return Ok(local.clone());
        }
        if self.config.site.contains_key(name) {
            return Ok(name.clone());
        }
        if !self.has_fleet() {
            return Ok(self.renamed(name).unwrap_or_else(|| name.clone()));
        }
        let fleet = self.fleet().await?;
        let by_id = fleet.log.sites().values().find(|site| site.site.to_string() == name.as_str());
        let name = &by_id.map_or(name, |site| &site.name).clone();
        self.check_current_fleet(name)?;
        let id = match listed(&fleet.log, name) {
            Ok(id) => id,
            Err(error) => return self.renamed(name).ok_or(error),
        };
        if let Some((local, _)) = self.config.site.iter().find(|(_, site)| site.id == id) {
            return Ok(local.clone());
        }
        let (site, path) = (fleet.site_config(&self.paths, name).await?, &self.paths.config);
        let relay = (fleet.config.relay.clone(), fleet.config.relay_key);
        Memory::update(&self.paths.memory(name), |memory| memory.relays.extend([relay]))?;
        self.config = config::edit(path, |text| match config::parse(path, text)?.site.contains_key(name) {
            // Another run was faster.
            true => Ok(text.to_owned()),
            false => config::with_site(text, name, &site),
        })?;
        Ok(name.clone())
    }

    /// The one known site whose charter has this name.
    fn renamed(&self, name: &Name) -> Option<Name> {
        let has_name =
            |site: &SiteConfig| read_charter(&site.charter).is_ok_and(|(it, _)| it.body().name == *name);
        let mut found =
            self.config.site.iter().filter(|(_, site)| has_name(site)).map(|(local, _)| local.clone());
        found.next().filter(|_| found.next().is_none())
    }

    /// Checks that a name means the same site in the configuration and in the fleets, whose views show commands with
    /// that name. It needs no network.
    ///
    /// # Errors
    /// It means two sites.
    pub fn check_unambiguous(&self, name: &Name) -> Result<(), Error> {
        self.check_all_fleets(name)?;
        self.check_current_fleet(name)
    }

    /// On a computer with several fleets, checks that a name means one site. A chosen fleet decides between fleets.
    ///
    /// # Errors
    /// It means two sites, or the copy of a fleet's log is damaged.
    pub fn check_all_fleets(&self, name: &Name) -> Result<(), Error> {
        let all = fleets::names(&self.paths);
        if all.len() < 2 {
            return Ok(());
        }
        let mut found: Vec<(&str, SiteId)> = Vec::new();
        for fleet in &all {
            let log = FleetConfig::load(&self.paths, fleet)?.load_log(&self.paths)?;
            if let Ok(id) = listed(&log, name) {
                found.push((fleet.as_str(), id));
            }
        }
        let local = self.config.site.get(name).map(|site| site.id);
        let Some(chosen) = &self.fleet else {
            if BTreeSet::from_iter(found.iter().map(|(_, id)| *id).chain(local)).len() < 2 {
                return Ok(());
            }
            let list = names(&Vec::from_iter(found.iter().map(|(fleet, _)| *fleet)));
            let text = format!("Several sites are named {name}. These fleets have one: {list}.");
            return Err(Error::usage(text).remedy("add --fleet NAME"));
        };
        found.retain(|(_, id)| Some(*id) == local);
        match found.first() {
            Some((other, _)) if found.iter().all(|(fleet, _)| *fleet != chosen.as_str()) => {
                let text =
                    format!("On this computer, {name} is a site of fleet {other}, not of fleet {chosen}.");
                Err(Error::usage(text).remedy(format!("qb site rename {name} NAME")))
            }
            _ => Ok(()),
        }
    }

    fn check_current_fleet(&self, name: &Name) -> Result<(), Error> {
        let Some(local) = self.config.site.get(name).filter(|_| self.has_fleet()) else { return Ok(()) };
        let log = self.current_fleet()?.load_log(&self.paths)?;
        if listed(&log, name).is_ok_and(|id| id != local.id) {
            let text =
                format!("{name} is one site on this computer, and another one in fleet {}.", log.name());
            return Err(
                Error::usage(text).remedy(format!("qb site rename {name} NAME, or: qb site forget {name}"))
            );
        }
        Ok(())
    }
}
