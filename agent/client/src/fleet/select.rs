//! Which sites of a fleet an order is meant for, and what their reports say about them.

use qb_model::Name;
use qb_model::action::{Label, Role};
use qb_model::fleet::entry::Body;
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::report::{OrderProgress, REPORT_STALE_MS, SiteReport};
use qb_model::fleet::selector::Selector;
use qb_model::fleet::summary::SiteInput;

use super::FleetSession;
use crate::error::Error;
use crate::text::{names, now, plural};

/// A site's verified report, if it says that the site is in this fleet.
pub fn member_report<'a>(log: &FleetLog, site: &'a SiteInput) -> Option<&'a SiteReport> {
    site.report.iter().flatten().find(|report| report.fleet.as_ref().is_some_and(|at| at.id == log.id()))
}

/// Whether a report is recent enough to say how its site is now.
pub fn is_fresh(report: &SiteReport) -> bool {
    now().since(report.at) <= REPORT_STALE_MS
}

/// Whether a site has yet to receive or finish the order with this number, as far as its report shows.
pub fn is_open(report: Option<&SiteReport>, seq: u64) -> bool {
    let state = report.and_then(|report| report.order(seq)).map(|order| order.state);
    matches!(state, Some(OrderProgress::Waiting | OrderProgress::Running))
        || report.and_then(|report| report.fleet.as_ref()).is_none_or(|position| position.seq < seq)
}

/// The labels that a site has signed, else those in the fleet's list.
pub fn labels(log: &FleetLog, site: &SiteInput) -> Vec<Label> {
    match member_report(log, site).and_then(|report| report.fleet.as_ref()) {
        Some(at) => at.labels.clone().into_iter().map(|(key, value)| Label { key, value }).collect(),
        None => log.sites().get(&site.id).map(|listed| listed.labels.clone()).unwrap_or_default(),
    }
}

/// Whether an order of this person is meant for a site. If the fleet's list has newer labels than the site's report, either
/// counts: otherwise a relay could keep a site out of the plan with an old report, and still deliver the order.
pub fn is_selected(log: &FleetLog, site: &SiteInput, selector: &Selector, by: &Name) -> bool {
    let matches = |labels: &[Label]| {
        selector.matches(labels) && log.people().role_at(by, labels) >= Some(Role::Operator)
    };
    matches(&labels(log, site))
        || (log.sites().get(&site.id).is_some_and(|listed| matches(&listed.labels))
            && is_listed_since_report(log, site))
}

/// Whether an entry that the site's report does not cover has listed the site.
fn is_listed_since_report(log: &FleetLog, site: &SiteInput) -> bool {
    let Some(at) = member_report(log, site).and_then(|report| report.fleet.as_ref()) else { return false };
    let entries = log.entries().iter().rev().map(|signed| signed.entry());
    entries.take_while(|entry| entry.seq > at.seq).any(|entry| {
        matches!(&entry.body, Body::Sites { set, .. } if set.iter().any(|listed| listed.site == site.id))
    })
}

/// Such as `2 sites (lyon, nice)`. Without `is_full`, at most three are named.
pub fn site_list<T: AsRef<str>>(sites: &[T], is_full: bool) -> String {
    let mut all: Vec<&str> = sites.iter().map(AsRef::as_ref).collect();
    all.sort_unstable();
    format!("{} ({})", plural(all.len(), "site"), if is_full { all.join(", ") } else { names(&all) })
}

impl FleetSession {
    /// The sites that a selector means and that the signer may change, by name.
    ///
    /// # Errors
    /// There are none, or the relay cannot be reached.
    pub async fn targets(&self, selector: &Selector) -> Result<Vec<SiteInput>, Error> {
        self.select(self.reports().await?, selector)
    }

    pub(super) fn select(
        &self,
        mut sites: Vec<SiteInput>,
        selector: &Selector,
    ) -> Result<Vec<SiteInput>, Error> {
        let by = self.author()?;
        sites.retain(|site| is_selected(&self.log, site, selector, &by));
        if sites.is_empty() {
            let with = if selector.is_all() { String::new() } else { format!(" with the labels {selector}") };
            return Err(Error::usage(format!(
                "Fleet {} has no site{with} that {by} may change.",
                self.config.name
            ))
            .remedy("qb fleet status -o wide; to name one site, give --site NAME"));
        }
        Ok(sites)
    }
}

#[cfg(test)]
mod tests {
    use qb_model::action::{KeyClass, NewKey};
    use qb_model::charter::Founder;
    use qb_model::dsse::{SecretKey, Signer as _};
    use qb_model::fleet::entry::{Entry, Founding, ListedSite};
    use qb_model::{Digest, Nonce16, SiteId};
    use serde_json::json;

    use super::*;

    #[test]
    fn an_old_report_keeps_no_site_with_new_labels_out_of_a_plan() -> anyhow::Result<()> {
        let (key, id) = (SecretKey::from_bytes(&[2; 32]), SiteId(Digest([1; 32])));
        let (mira, name) = ("mira".parse::<Name>()?, "lyon".parse::<Name>()?);
        let keys = vec![NewKey { key: key.public_key(), class: KeyClass::Cli, expires_ms: None }];
        let founders = vec![Founder { admin: mira.clone(), name: "Mira".into(), keys }];
        let founding = Founding { name: "acme".parse()?, nonce: Nonce16([1; 16]), founders, recovery: None };
        let mut log = FleetLog::new(&Entry::first(mira.clone(), now(), founding).sign(&[&key])?.to_bytes())?;
        let labels = vec![Label { key: "region".into(), value: "south".into() }];
        let set = vec![ListedSite { site: id, name: name.clone(), labels }];
        let entry = log.next(mira.clone(), now(), Body::Sites { set, remove: Vec::new() }).sign(&[&key])?;
        log.append(&entry.to_bytes())?;
        for (seq, selector, expected) in [
            (0, "region=south", true),
            (0, "region=north", true),
            (0, "region=east", false),
            (1, "region=south", false),
        ] {
            let report: SiteReport = serde_json::from_value(json!({
                "v": 1, "site": id, "at": 500, "epoch": 0, "index": 7, "level": 3, "node_count": 1, "nodes_down": 0,
                "fleet": {"id": log.id(), "seq": seq, "head": log.id(), "people": log.id(), "labels": {"region": "north"}},
            }))?;
            let site = SiteInput { id, name: name.clone(), connected: true, report: Ok(Some(report)) };
            assert_eq!(
                is_selected(&log, &site, &selector.parse().unwrap(), &mira),
                expected,
                "{selector} at {seq}"
            );
        }
        Ok(())
    }
}
