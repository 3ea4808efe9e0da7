//! Fetches the reports of all sites of a fleet, and verifies them.
//!
//! The voters of each site are verified once and cached, so a report costs one signature check. The cache also keeps a
//! relay from going back to former voters or older reports, and from passing a site off as one that has never reported.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use qb_model::action::Label;
use qb_model::fleet::report::{ReportError, ReportProof, Reporters, SignedReport, SiteReport};
use qb_model::fleet::selector::Selector;
use qb_model::fleet::summary::SiteInput;
use qb_model::{Digest, Millis, SiteId};
use qb_portal::limits::FLEET_PROOFS_BYTES;
use qb_portal::view::{FleetProofView, FleetProofsRequest, FleetReportsView, FleetSiteView};

use super::FleetSession;
use crate::error::Error;
use crate::local::config::Paths;
use crate::local::files;
use crate::text::now;

/// The most sites in one request for proofs.
const PROOFS_PER_REQUEST: usize = 200;
/// The largest cache in bytes, enough for 100,000 sites.
const CACHE_BYTES: u64 = 64 << 20;
/// How often a [`ReportFeed`] fetches all reports. The changes leave out a site that has only connected again.
const FULL_INTERVAL: Duration = Duration::from_secs(15);

/// What this computer has verified of a site.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
struct Known {
    /// The relay's digest of the proof.
    proof: Option<Digest>,
    voters: Reporters,
    /// Index and time of the latest report. New voters begin anew, in case a former one has lied about them.
    latest: (u64, Millis),
}

type Cache = BTreeMap<SiteId, Known>;

/// The sites for which a full answer had no room. They are fewer than were asked for, so asking again comes to an end.
fn left_out(asked: &[SiteId], proofs: &[FleetProofView]) -> Vec<SiteId> {
    let is_full = proofs.iter().map(|one| one.proof.len()).sum::<usize>() >= FLEET_PROOFS_BYTES;
    let rest =
        Vec::from_iter(asked.iter().copied().filter(|site| proofs.iter().all(|one| one.site != *site)));
    if is_full && rest.len() < asked.len() { rest } else { Vec::new() }
}

/// The answers so far of a command that asks repeatedly, so that it fetches and verifies only what has changed.
#[derive(Debug, Default)]
pub(crate) struct ReportFeed {
    views: BTreeMap<SiteId, FleetSiteView>,
    /// The reports in `views` that have been verified.
    verified: BTreeMap<SiteId, SiteReport>,
    /// The relay's time at its last answer, in milliseconds.
    since: u64,
    last_full: Option<Instant>,
}

impl ReportFeed {
    /// Takes over all sites if `is_full`, else the changed ones.
    fn update(&mut self, answer: FleetReportsView, is_full: bool) {
        let mut before = std::mem::take(&mut self.views);
        for mut view in answer.sites {
            match before.remove(&view.site) {
                // Among the changes, a site that has only lost its link comes without its report.
                Some(old) if !is_full && view.report.is_none() => {
                    (view.report, view.proof) = (old.report, old.proof);
                }
                Some(old) if old.report == view.report && old.proof == view.proof => {}
                _ => drop(self.verified.remove(&view.site)),
            }
            self.views.insert(view.site, view);
        }
        if is_full {
            self.verified.retain(|site, _| !before.contains_key(site));
            self.last_full = Some(Instant::now());
        } else {
            self.views.append(&mut before);
        }
        self.since = answer.now_ms;
    }
}

/// The file that caches the voters of a fleet's sites.
pub fn cache_file(paths: &Paths, fleet: &Digest) -> PathBuf {
    paths.cache().join(format!("fleet-{}.reports", fleet.short()))
}

/// Maps items on all processors, and keeps their order.
fn in_parallel<T: Sync, R: Send>(items: &[T], map: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let (chunks, map) = (items.chunks(items.len().div_ceil(threads).max(64)), &map);
    std::thread::scope(|scope| {
        let running =
            Vec::from_iter(chunks.map(|chunk| scope.spawn(move || Vec::from_iter(chunk.iter().map(map)))));
        let done = running.into_iter().map(|thread| thread.join());
        done.flat_map(|result| result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))).collect()
    })
}

fn parse<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, ReportError> {
    serde_json::from_str(text).map_err(|error| ReportError::Malformed(error.to_string()))
}

/// Verifies the report that the relay has of a site, against the voters that are known.
fn verify(text: Option<&str>, known: Option<&Known>) -> Result<Option<SiteReport>, String> {
    match (text, known) {
        (None, None) => Ok(None),
        (None, Some(_)) => {
            Err("the relay returns no report, although the site has reported before".to_owned())
        }
        (Some(_), None) => Err("the relay returns no proof of the site's voters".to_owned()),
        (Some(text), Some(known)) => {
            match parse::<SignedReport>(text).and_then(|signed| signed.verify(&known.voters)) {
                Ok(report) if (report.index, report.at) < known.latest => {
                    Err("the relay returns an older report than this computer has seen".to_owned())
                }
                result => result.map(Some).map_err(|error| error.to_string()),
            }
        }
    }
}

impl FleetSession {
    /// Every site of the fleet log by name, with its verified report or the reason why there is none.
    ///
    /// # Errors
    /// The relay cannot be reached, or the cache cannot be written.
    pub async fn reports(&self) -> Result<Vec<SiteInput>, Error> {
        self.next_reports(&mut ReportFeed::default()).await
    }

    /// Like [`Self::reports`], with the answers of earlier calls.
    pub(crate) async fn next_reports(&self, feed: &mut ReportFeed) -> Result<Vec<SiteInput>, Error> {
        // Read before the request, so that another run cannot store something newer than the answer. A missing or
        // damaged cache is rebuilt.
        let path = cache_file(&self.ctx.paths, &self.config.id);
        let before: Cache =
            serde_json::from_slice(&files::read(&path, CACHE_BYTES).unwrap_or_default()).unwrap_or_default();
        let mut cache = before.clone();
        let is_full = feed.last_full.is_none_or(|at| at.elapsed() >= FULL_INTERVAL);
        let route = if is_full { "/reports".to_owned() } else { format!("/reports?since={}", feed.since) };
        let mut answer: FleetReportsView = self.client.get(&self.path(&route)).await?;
        answer.sites.retain(|view| self.log.sites().contains_key(&view.site));
        feed.update(answer, is_full);
        let refused = self.update_voters(&feed.views, &mut cache).await?;
        // Another run may have seen a newer report or other voters.
        feed.verified.retain(|site, report| {
            cache.get(site).is_some_and(|known| known.latest == (report.index, report.at))
        });
        let (views, verified) = (&feed.views, &feed.verified);
        let mut sites = in_parallel(&Vec::from_iter(self.log.sites().values()), |listed| {
            let (id, view) = (listed.site, views.get(&listed.site));
            let report = match refused.get(&id) {
                Some(why) => Err(why.clone()),
                None if verified.contains_key(&id) => Ok(verified.get(&id).cloned()),
                None => verify(view.and_then(|view| view.report.as_deref()), cache.get(&id)),
            };
            let connected = view.is_some_and(|view| view.disconnected_ms.is_none());
            SiteInput { id, name: listed.name.clone(), connected, report }
        });
        for report in sites.iter().flat_map(|site| site.report.iter().flatten()) {
            cache.entry(report.site).and_modify(|known| known.latest = (report.index, report.at));
            feed.verified.entry(report.site).or_insert_with(|| report.clone());
        }
        if cache != before {
            files::write(&path, &serde_json::to_vec(&cache).map_err(Error::json)?, 0o600, false)?;
        }
        sites.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(sites)
    }

    /// The same for the sites that `selector` selects and at which this person has a role. Labels are those that a site
    /// has signed, else those in the fleet log.
    ///
    /// # Errors
    /// See [`Self::reports`].
    pub async fn selected_reports(&self, selector: Option<&Selector>) -> Result<Vec<SiteInput>, Error> {
        let (mut sites, people) = (self.reports().await?, self.log.people());
        let reader = people.signatory(&self.key.public, now());
        sites.retain(|site| {
            let position = site.report.iter().flatten().find_map(|report| report.fleet.as_ref());
            let labels: Vec<Label> = match position {
                Some(at) => at.labels.clone().into_iter().map(|(key, value)| Label { key, value }).collect(),
                None => {
                    self.log.sites().get(&site.id).map(|listed| listed.labels.clone()).unwrap_or_default()
                }
            };
            reader.as_ref().is_none_or(|reader| people.role_at(&reader.admin, &labels).is_some())
                && selector.is_none_or(|selector| selector.matches(&labels))
        });
        Ok(sites)
    }

    /// Verifies the proofs that have changed. Returns why proofs were refused.
    async fn update_voters(
        &self,
        views: &BTreeMap<SiteId, FleetSiteView>,
        cache: &mut Cache,
    ) -> Result<BTreeMap<SiteId, String>, Error> {
        let is_new = |view: &&FleetSiteView| {
            view.report.is_some() && cache.get(&view.site).is_none_or(|known| known.proof != view.proof)
        };
        let mut wanted: Vec<SiteId> = views.values().filter(is_new).map(|view| view.site).collect();
        let mut refused = BTreeMap::new();
        while !wanted.is_empty() {
            let request = FleetProofsRequest {
                sites: wanted.split_off(wanted.len().saturating_sub(PROOFS_PER_REQUEST)),
            };
            let proofs: Vec<FleetProofView> = self.client.post(&self.path("/proofs"), &request).await?;
            wanted.extend(left_out(&request.sites, &proofs));
            let verified = in_parallel(&proofs, |one| parse::<ReportProof>(&one.proof)?.verify(one.site));
            for (site, voters) in proofs.iter().map(|one| one.site).zip(verified) {
                let Some(view) = views.get(&site) else { continue };
                let why = match voters {
                    Ok(new) if cache.get(&site).is_none_or(|known| new.may_replace(&known.voters)) => {
                        let same = cache.get(&site).filter(|known| known.voters == new);
                        let latest = same.map(|known| known.latest).unwrap_or_default();
                        cache.insert(site, Known { proof: view.proof, voters: new, latest });
                        continue;
                    }
                    Ok(_) => "the relay shows older voters than this computer has verified".to_owned(),
                    Err(error) => error.to_string(),
                };
                refused.insert(site, why);
            }
        }
        Ok(refused)
    }
}

#[cfg(test)]
mod tests {
    use qb_model::dsse::SecretKey;

    use super::*;

    #[test]
    fn a_report_stays_verified_only_while_the_relay_returns_the_same() -> anyhow::Result<()> {
        let (site, name) = (SiteId(Digest([1; 32])), "lyon".parse::<qb_model::Name>()?);
        let report: SiteReport = serde_json::from_value(serde_json::json!({
            "v": 1, "site": site, "at": 500, "epoch": 0, "index": 7, "level": 3, "node_count": 1, "nodes_down": 0,
        }))?;
        let answer = |texts: &[Option<&str>]| {
            let view = |text: &Option<&str>| FleetSiteView {
                site,
                name: name.clone(),
                disconnected_ms: None,
                report: text.map(str::to_owned),
                proof: None,
            };
            FleetReportsView { v: 1, now_ms: 9, sites: texts.iter().map(view).collect() }
        };
        for (texts, is_full, kept) in [
            (vec![], false, Some("old")),
            (vec![None], false, Some("old")),
            (vec![Some("old")], true, Some("old")),
            (vec![Some("new")], false, Some("new")),
            (vec![None], true, None),
            (vec![], true, None),
        ] {
            let mut feed = ReportFeed::default();
            feed.update(answer(&[Some("old")]), true);
            feed.verified.insert(site, report.clone());
            feed.update(answer(&texts), is_full);
            assert_eq!(feed.views.get(&site).and_then(|view| view.report.as_deref()), kept);
            assert_eq!(feed.verified.contains_key(&site), kept == Some("old"));
        }
        Ok(())
    }

    #[test]
    fn a_relay_can_neither_replay_nor_drop_a_report_unnoticed() -> anyhow::Result<()> {
        let site = SiteId(Digest([1; 32]));
        let report: SiteReport = serde_json::from_value(serde_json::json!({
            "v": 1, "site": site, "at": 500, "epoch": 0, "index": 7, "level": 3, "node_count": 1, "nodes_down": 0,
        }))?;
        let signed = report.sign(&SecretKey::from_bytes(&[2; 32]));
        let text = serde_json::to_string(&signed)?;
        let voters = Reporters { site, name: "lyon".parse()?, epoch: 0, seq: 0, voters: vec![signed.node] };
        let seen = [(6, 900), (7, 500), (7, 501), (8, 0)].map(|(index, at)| Known {
            proof: None,
            voters: voters.clone(),
            latest: (index, Millis(at)),
        });
        assert!(verify(None, seen.first()).is_err() && verify(Some(&text), None).is_err());
        assert_eq!(seen.map(|known| verify(Some(&text), Some(&known)).is_ok()), [true, true, false, false]);
        Ok(())
    }

    #[test]
    fn only_the_sites_that_a_full_answer_left_out_are_asked_for_again() {
        let [first, second, stranger] = [1, 2, 3].map(|byte| SiteId(Digest([byte; 32])));
        let answer = |site, bytes| [FleetProofView { site, proof: " ".repeat(bytes) }];
        assert_eq!(left_out(&[first, second], &answer(first, FLEET_PROOFS_BYTES)), [second]);
        assert_eq!(left_out(&[first, second], &answer(first, 3_000)), []);
        assert_eq!(left_out(&[first, second], &answer(stranger, FLEET_PROOFS_BYTES)), []);
    }
}
