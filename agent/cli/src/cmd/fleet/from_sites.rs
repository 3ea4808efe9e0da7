//! Takes a fleet's log from the copies that its sites keep, when neither the relay nor this computer has all of it.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Instant;

use futures::future::join_all;
use qb_client::fleet::SiteCopy;
use qb_model::action::FleetHead;
use qb_model::fleet::log::FleetLog;
use qb_model::{Digest, Name, PublicKey, SiteId};
use qb_portal::view::FleetCopyView;

use super::sign::site_list;
use crate::change::confirm::{self, Confirm};
use crate::client::Client;
use crate::cmd::relay::claim::{Claim, POLL, RETURN};
use crate::context::{Ctx, Key};
use crate::error::CliError;
use crate::text::{clean, names, now, plural};

/// How many sites are asked at the same time.
const AT_ONCE: usize = 16;
/// How many copies are downloaded at most. One fault may be in those of all sites.
const DOWNLOADS: usize = 5;

/// Finds the newest copy.
pub(super) struct Search<'a> {
    ctx: &'a Ctx,
    client: Client,
    key: &'a Key,
    /// The only site to ask, by its name or whole id, if the user has named one.
    only: Option<&'a str>,
    fleet: Digest,
    known: Option<&'a FleetLog>,
    /// Where the sites say that their copies end.
    ends: Vec<(SiteId, Name, FleetCopyView)>,
    /// The sites that need not be asked again.
    answered: BTreeSet<SiteId>,
    /// The last site that could not be asked, and why.
    failure: Option<(SiteId, String)>,
}

/// A site's verified copy, which has more than this computer.
pub(super) struct Found {
    /// Its site's name and id.
    pub(super) site: String,
    /// With how many of the sites that it lists it was compared.
    compared: usize,
    pub(super) copy: SiteCopy,
}

impl<'a> Search<'a> {
    /// `client` must be logged in with `key`, unless [`Self::claim_and_ask`] follows. `known` is this computer's log of the `fleet`.
    pub(super) fn new(
        ctx: &'a Ctx,
        (client, key): (Client, &'a Key),
        (fleet, known): (Digest, Option<&'a FleetLog>),
        only: Option<&'a str>,
    ) -> Self {
        Self {
            ctx,
            client,
            key,
            only,
            fleet,
            known,
            ends: Vec::new(),
            answered: BTreeSet::new(),
            failure: None,
        }
    }

    /// Asks sites where their copies end. One that cannot be reached may be asked again.
    pub(super) async fn ask(&mut self, mut sites: Vec<(SiteId, Name)>) {
        let is_chosen = |id: &SiteId, name: &Name| {
            self.only.is_none_or(|only| only == name.as_str() || only == id.to_string())
        };
        sites.retain(|(id, name)| !self.answered.contains(id) && is_chosen(id, name));
        let clients = Vec::from_iter(sites.iter().take(AT_ONCE).map(|_| self.client.with_same_login()));
        for batch in sites.chunks(AT_ONCE) {
            let answers = join_all(Vec::from_iter(
                clients.iter().zip(batch).map(|(client, (id, _))| SiteCopy::end(client, *id)),
            ))
            .await;
            for ((id, name), answer) in batch.iter().zip(answers) {
                match answer {
                    Ok(end) => self.ends.extend((end.fleet == self.fleet).then(|| (*id, name.clone(), end))),
                    // An agent of release 0.3 keeps no copy, nor does a site outside a fleet.
                    Err(error) if error.problem.as_ref().is_some_and(|problem| problem.status == 404) => {}
                    Err(error) => {
                        self.failure = Some((
                            *id,
                            format!("Site {name} could not be asked for the log. {}", error.text),
                        ));
                        continue;
                    }
                }
                self.answered.insert(*id);
            }
        }
    }

    /// Has a relay that lacks the fleet register its sites, and asks them as they connect. The first to connect may be stolen,
    /// or belong to somebody who was removed, so all get the time to.
    ///
    /// # Errors
    /// The relay cannot be reached, the key does not belong to the org, or the named site does not answer.
    pub(super) async fn claim_and_ask(&mut self, relay: PublicKey, org: &Name) -> Result<(), CliError> {
        let (started, wait) = (Instant::now(), self.ctx.globals.wait.unwrap_or(RETURN));
        // With a log at hand, the relay must not stay empty for long.
        let limit = if self.known.is_some() { wait.min(RETURN) } else { wait };
        let (mut claim, mut is_logged_in) = (Claim::new(self.key, relay, org, Some(self.fleet)), false);
        for round in 0.. {
            let sites = claim.send(&self.client).await?;
            // The relay knows the key from the first of its sites on.
            if !sites.is_empty() && !std::mem::replace(&mut is_logged_in, true) {
                self.client.login(self.key, relay, now()).await?;
            }
            if round == 0 {
                self.ctx.out.hint(&format!(
                    "Waiting up to {} s for sites to connect, to read the fleet's log from them.",
                    limit.as_secs()
                ));
            }
            self.ask(
                sites.into_iter().filter(|site| site.connected).map(|site| (site.id, site.name)).collect(),
            )
            .await;
            if self.has_all() || started.elapsed() >= limit {
                break;
            }
            tokio::time::sleep(POLL).await;
        }
        match self.only.filter(|_| self.answered.is_empty()) {
            Some(only) => {
                Err(CliError::failed(format!("No site with the name or id {} has answered.", clean(only)))
                    .remedy("check --from and the fleet's id, or wait longer with --wait=10m"))
            }
            None => Ok(()),
        }
    }

    /// Whether the site with the given id has answered, or else all that this computer's log lists. Anybody can give a site any name.
    fn has_all(&self) -> bool {
        let listed = self.known.map(FleetLog::sites).filter(|sites| !sites.is_empty());
        self.answered.iter().any(|site| self.only == Some(site.to_string().as_str()))
            || listed.is_some_and(|sites| sites.keys().all(|site| self.answered.contains(site)))
    }

    /// The longest copy that verifies. None if no site has more than this computer.
    ///
    /// # Errors
    /// A site has verified entries that this copy lacks. That may be its own site, which stores it unverified.
    pub(super) async fn newest(mut self) -> Result<Option<Found>, CliError> {
        if let Some((_, text)) = self.failure.as_ref().filter(|(site, _)| !self.answered.contains(site)) {
            self.ctx.out.print_err(text);
        }
        self.ends.sort_by_key(|(_, _, end)| Reverse(end.seq));
        let (mut best, mut last) = (None, self.known.map(|log| log.head().seq));
        for (id, site, end) in self.ends.iter().take(DOWNLOADS) {
            if Some(end.seq) <= last {
                break;
            }
            match SiteCopy::read(&self.client, (*id, self.fleet), self.known, &self.key.public).await {
                Ok(copy) if Some(copy.log.head().seq) > last => {
                    last = Some(copy.log.head().seq);
                    let compared =
                        self.ends.iter().filter(|(id, _, _)| copy.log.sites().contains_key(id)).count();
                    best = Some(Found { site: format!("{site} (id {id})"), compared, copy });
                }
                Ok(_) => {}
                Err(error) => self.ctx.out.print_err(&format!("Site {site} is left out. {}", error.text)),
            }
        }
        best.map(|found| self.check_sites(&found).map(|()| found)).transpose()
    }

    /// Changes of people are never archived, so a fork from before a removal shows however long it is.
    fn check_sites(&self, Found { site, copy, .. }: &Found) -> Result<(), CliError> {
        let log = &copy.log;
        let digests = BTreeSet::from_iter(log.entries().iter().map(|signed| signed.digest()));
        let differs = |end: &FleetCopyView| {
            end.people.is_some_and(|people| !digests.contains(&people))
                || (end.seq <= log.head().seq
                    && !log.may_contain(&FleetHead { seq: end.seq, digest: end.head }))
        };
        let others = self.ends.iter().filter(|(_, _, end)| differs(end));
        let others = Vec::from_iter(others.map(|(id, name, _)| format!("{name}, id {id}")));
        if others.is_empty() {
            return Ok(());
        }
        let text = format!(
            "The copy of the log at site {site} lacks entries that {} received, so it was not taken.",
            site_list(&others, false)
        );
        Err(CliError::refused(text)
            .remedy("choose a site whose machines you trust, and add its id: --from ID"))
    }
}

impl Found {
    /// Asks the user whether to take it.
    ///
    /// # Errors
    /// The user declines, or there is no terminal.
    pub(super) fn confirm(&self, ctx: &Ctx) -> Result<(), CliError> {
        let Self { site, compared, copy } = self;
        ctx.out.print_err(&format!(
            "A site's copy of the log agrees with {compared} of the {} that it lists.",
            plural(copy.log.sites().len(), "site")
        ));
        let people = |all: &BTreeSet<Name>| names(&Vec::from_iter(all.iter().map(Name::as_str)));
        if !copy.expired.is_empty() {
            ctx.out.print_err(&format!(
                "Keys of {} have expired since they signed. If one was stolen, root at {site} could have added orders with it: read `qb fleet audit` afterwards.",
                people(&copy.expired)
            ));
        }
        let authors = if copy.authors.is_empty() {
            String::new()
        } else {
            format!(", with entries by {}", people(&copy.authors))
        };
        let (name, last) = (copy.log.name(), copy.log.head().seq);
        confirm::ask(
            ctx,
            &format!("Take the log of fleet {name} up to entry {last} from site {site}{authors}"),
            &Confirm::YesNo,
        )
    }
}
