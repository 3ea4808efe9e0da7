//! The history of `lyon`, a site that stands alone: ten deployments a day, and twenty people who each run `qb kubectl` once.

use std::ops::Range;
use std::path::Path;

use anyhow::Result;
use qb_client::local::keyfile::Kind;
use qb_client::proof::compaction;
use qb_model::action::Action;
use qb_model::assignment::NodeResult;
use qb_model::grant::{Access, AccessRecord};
use qb_model::{Digest, Millis, PublicKey};
use qb_tests::age::{CLUSTER, SITE_NAME};
use serde_json::Value;

use crate::calendar::{Calendar, Day, MINUTE_MS};
use crate::chance::Key;
use crate::provider::{FETCHERS, Provider};
use crate::replica::Replica;
use crate::staff::Staff;

/// The hours of a day that have a deployment.
pub(crate) const WORKING_HOURS: Range<u64> = 8..18;
/// The hour at which people and machines change.
pub(crate) const MAINTENANCE_HOUR: u64 = 2;
/// People who have keys, besides the pipeline.
const WITH_KEYS: usize = 8;
/// People who log in by single sign-on.
const WITH_LOGINS: usize = 12;

/// Creates the cluster that gets the deployments. It has no nodes, and its bundle does not exist.
pub(crate) fn cluster() -> Result<Action> {
    Ok(Action::ClusterCreate {
        cluster: CLUSTER.parse()?,
        driver: "kubeadm".parse()?,
        version: "1.36.2".parse()?,
        bundle: Digest([7; 32]),
        settings: None,
    })
}

/// A new version of one of five applications, with a manifest of 4 KiB.
pub(crate) fn deployment(day: Day, hour: u64) -> Result<Action> {
    let name = format!("app-{}", hour % 5);
    let head = ["apiVersion: v1", "kind: ConfigMap", "metadata:", &format!("  name: {name}"), "data:"];
    let data =
        (0..60).map(|line| format!("  key-{line:02}: version-{:05}-{hour:02}-{:040}", day.number, line));
    let manifest = head.into_iter().map(str::to_owned).chain(data).collect();
    Ok(Action::ClusterAddonSet { cluster: CLUSTER.parse()?, addon: name.parse()?, manifest })
}

struct Lyon {
    site: Replica,
    staff: Staff,
    provider: Provider,
    publisher: Key,
}

impl Lyon {
    fn found(calendar: Calendar, dir: &Path) -> Result<Self> {
        let staff = Staff::new(calendar, SITE_NAME, WITH_KEYS + 1)?;
        let mut site = Replica::found(calendar, SITE_NAME, &staff, dir)?;
        let provider = Provider::new(&mut site, staff.owner(), WITH_LOGINS)?;
        let publisher = site.chance.key();
        site.order(
            staff.owner(),
            Action::PublisherAdd { publisher: "builds".parse()?, key: publisher.public() },
        )?;
        site.order(staff.owner(), cluster()?)?;
        Ok(Self { site, staff, provider, publisher })
    }

    fn live(&mut self, day: Day) -> Result<()> {
        for hour in 0..24 {
            self.site.advance(day.at(hour, 0))?;
            if hour % 6 == 1 {
                self.provider.rotate(&mut self.site)?;
            }
            if hour == MAINTENANCE_HOUR {
                self.maintain(day)?;
            }
            if !WORKING_HOURS.contains(&hour) {
                continue;
            }
            if hour == WORKING_HOURS.start {
                self.provider.order(&mut self.site, deployment(day, hour)?)?;
            } else {
                self.site.order(self.staff.pipeline(), deployment(day, hour)?)?;
            }
            let first = 2 * usize::try_from(hour - WORKING_HOURS.start)?;
            self.kubectl(first, day.at(hour, 10))?;
            self.kubectl(first + 1, day.at(hour, 30))?;
        }
        Ok(())
    }

    fn maintain(&mut self, day: Day) -> Result<()> {
        let Self { site, staff, provider, publisher } = self;
        let before = site.state.trust().length();
        site.change_people(staff.changes(day)?)?;
        let owner = staff.owner();
        provider.replace_people(site, owner, day)?;
        site.maintain(day, owner, |site, place| {
            if place < FETCHERS { provider.set(site, owner, FETCHERS) } else { Ok(()) }
        })?;
        // The owner follows the advice of `qb`. A short history has one compaction in the middle instead.
        let is_due = match site.calendar.is_short() {
            true => day.number == site.calendar.days / 2,
            false => site.state.trust().length() > before && compaction::is_due(site.state.trust()),
        };
        if is_due {
            site.order(owner, Action::TrustCompact { summary: site.state.trust().summary_digest() })?;
        }
        if day.is_due(site.calendar.every(365, 200)) {
            let old = std::mem::replace(publisher, site.chance.key());
            let name = format!("builds-{}", day.number).parse()?;
            site.order(owner, Action::PublisherAdd { publisher: name, key: publisher.public() })?;
            site.order(owner, Action::PublisherRemove { key: old.public() })?;
        }
        Ok(())
    }

    /// The two records that a tunnel of the person with this number leaves. Its grant reaches no log.
    fn kubectl(&mut self, person: usize, opened: Millis) -> Result<()> {
        let site = &mut self.site;
        let (admin, key) = match self.provider.people.get(person) {
            Some((_, admin)) => (admin.clone(), PublicKey(site.chance.bytes())),
            None => {
                // The pipeline is the second of the staff.
                let place = person - WITH_LOGINS;
                let person = &self.staff.people[place + usize::from(place > 0)];
                (person.admin.clone(), person.key.public())
            }
        };
        let (grant, machine) = (Digest(site.chance.bytes()), site.chance.below(site.machines.len()));
        let closed = opened.plus(MINUTE_MS);
        let end = Access::Closed { opened, closed, up: 4_000, down: 90_000, cut: false };
        for (at, what) in [(opened, Access::Opened { at: opened }), (closed, end)] {
            let record = AccessRecord { admin: admin.clone(), key, cluster: CLUSTER.parse()?, grant, what };
            site.advance(at)?;
            site.report(machine, &NodeResult::Access(vec![record]))?;
        }
        Ok(())
    }
}

/// Plays the history, and writes the site's charter, its last machine and its owner's keys below `dir`.
pub(crate) fn make(calendar: Calendar, dir: &Path) -> Result<Value> {
    let mut lyon = Lyon::found(calendar, dir)?;
    calendar.each_day("the site", |day| lyon.live(day))?;
    let Lyon { mut site, staff, provider, .. } = lyon;
    site.advance(calendar.end)?;
    provider.set(&mut site, staff.owner(), 0)?;
    site.shrink(staff.owner())?;
    staff.owner().key.save(dir, SITE_NAME, Kind::Admin)?;
    // As after `qb site create`, the site does not trust the owner's own publisher key yet.
    site.chance.key().save(dir, &format!("{SITE_NAME}-publisher"), Kind::Publisher)?;
    let mut described = site.save()?;
    described["head"] = site.state.chain_head().1.to_string().into();
    Ok(described)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_depends_only_on_its_seed() {
        let head = |seed| {
            let dir = tempfile::tempdir().unwrap();
            make(Calendar { days: 2, end: Millis(1_800_000_000_000), seed }, dir.path()).unwrap()["head"]
                .take()
        };
        assert_eq!(head(1), head(1));
        assert_ne!(head(1), head(2));
    }

    #[test]
    fn a_refusal_ends_the_history_with_its_day_and_reason() {
        let (dir, calendar) =
            (tempfile::tempdir().unwrap(), Calendar { days: 2, end: Millis(1_800_000_000_000), seed: 1 });
        let mut lyon = Lyon::found(calendar, dir.path()).unwrap();
        let second_cluster = |day: Day| match day.number {
            1 => lyon.live(day),
            _ => lyon.site.order(lyon.staff.owner(), cluster()?),
        };
        let error = format!("{:#}", calendar.each_day("the site", second_cluster).unwrap_err());
        assert!(
            error.starts_with("on day 2 of 2: cluster.create by ") && error.contains("refused"),
            "{error}"
        );
    }
}
