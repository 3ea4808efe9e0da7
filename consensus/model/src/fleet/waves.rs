//! Divides the sites of a new rollout into waves, by their verified reports. `qb` and the portal's pages plan alike.

use std::collections::BTreeMap;

use super::report::{REPORT_STALE_MS, SiteReport};
use super::rollout::{self, Wave, WaveMember};
use super::step::Step;
use super::summary::SiteInput;
use crate::basics::ids::{Digest, Millis, Name, NodeId, SiteId, Version};
use crate::orders::action::Action;
use crate::orders::validate::ValueError;

/// Reads the version from the lines of an add-on of the catalogue, which only drivers can do.
pub type AddonVersion = fn(&[String]) -> Option<Version>;

/// The sizes of the first waves. The remaining sites are the last wave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Waves(Vec<Size>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Size {
    Sites(usize),
    Percent(usize),
}

impl std::str::FromStr for Waves {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut words = Vec::from_iter(text.split(',').map(str::trim));
        words.pop_if(|last| *last == "rest");
        let size = |word: &str| match word.strip_suffix('%') {
            Some(number) => number.trim().parse().ok().filter(|n| (1..=100).contains(n)).map(Size::Percent),
            None => word.parse().ok().filter(|n| *n > 0).map(Size::Sites),
        };
        let sizes: Option<Vec<Size>> = words.into_iter().map(size).collect();
        sizes.map(Self).ok_or("give numbers of sites or percentages, such as 1,10%,rest")
    }
}

impl Waves {
    /// Divides sites into waves, none of them empty. Percentages are of all sites, and are rounded up.
    pub fn split<'a, T>(&self, sites: &'a [T]) -> Vec<&'a [T]> {
        let (mut waves, mut rest) = (Vec::new(), sites);
        for size in &self.0 {
            let count = match *size {
                Size::Sites(count) => count,
                Size::Percent(percent) => (sites.len() * percent).div_ceil(100),
            };
            let (wave, later) = rest.split_at(count.min(rest.len()));
            waves.push(wave);
            rest = later;
        }
        waves.push(rest);
        waves.retain(|wave| !wave.is_empty());
        waves
    }
}

/// What a step does at a site. A site where nothing changes would be healthy without having tested anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Effect {
    /// It changes something, or the report does not tell.
    Changes,
    /// The site has that version or value already.
    Unchanged,
    /// The site lacks the cluster or the add-on.
    Absent,
}

fn effect(step: &Step, report: &SiteReport, addon_version: AddonVersion) -> Effect {
    let find = |name: &Name| report.clusters.iter().find(|cluster| cluster.name == *name);
    let is_so = match (step, step.sample().inner()) {
        (Step::UpgradeAgents { version, .. }, _) => Some(report.agents.keys().eq([version.as_str()])),
        (Step::RotateKey { cluster }, _) => find(cluster).map(|_| false),
        (Step::Maintain(step), _) => step.cluster.iter().all(|name| find(name).is_some()).then_some(false),
        (Step::UpdateAddon { cluster, addon, if_installed: true, manifest, .. }, _) => {
            let wanted = addon_version(manifest);
            find(cluster).and_then(|it| it.addons.get(addon)).map(|it| it.version == wanted)
        }
        (_, action @ Action::ClusterUpgrade { cluster, version, bundle, .. }) => find(cluster).map(|it| {
            let switches = action.allows_same_version() && it.bundle.is_some_and(|own| own != *bundle);
            it.version == *version && !switches
        }),
        (_, Action::ClusterConfigure(new)) => find(&new.cluster).map(|it| {
            !new.options.is_empty()
                && new.options.iter().all(|one| it.options.get(&one.key) == Some(&one.value))
        }),
        (_, Action::ClusterRegistry(new)) => find(&new.cluster).map(|_| false),
        (_, Action::ClusterRegistryLogin(new)) => find(&new.cluster).map(|_| false),
        (_, Action::ClusterGroupSet(group)) => find(&group.cluster).map(|_| false),
        (_, Action::ClusterRotateCa { cluster, .. }) => find(cluster).map(|_| false),
        (_, Action::ClusterAddonSet { cluster, .. }) => find(cluster).map(|_| false),
        // It only prepares the next step, which therefore decides.
        (_, Action::PublisherAdd { .. }) => None,
        _ => Some(false),
    };
    is_so.map_or(Effect::Absent, |is_so| if is_so { Effect::Unchanged } else { Effect::Changes })
}

/// The nodes that may sign a site's result, voters first. Whoever has a join token can add a machine on probation, so
/// those are left out.
pub fn signers(report: &SiteReport) -> Vec<NodeId> {
    report.nodes.iter().filter(|node| node.voter || !node.probation).map(|node| node.id).collect()
}

fn is_stale(report: &SiteReport, now: Millis) -> bool {
    now.since(report.at) > REPORT_STALE_MS
}

/// A site whose report does not verify. Planning without it would let a relay keep any site out of a rollout.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Cannot plan the waves, because the report of {site} does not verify: {why}.")]
pub struct UnverifiedSite {
    site: Name,
    why: String,
}

/// The sites of a rollout in the sequence in which they start, and those that it cannot include.
#[derive(Debug, Clone, Default)]
pub struct Ranking<'a> {
    /// Canaries come first, and last the sites that would prove nothing or whose report is stale.
    pub sites: Vec<(&'a Name, &'a SiteReport)>,
    /// The sites without a report as a member of the fleet.
    pub silent: Vec<&'a str>,
    /// The sites that lack the cluster or the add-on.
    pub unaffected: Vec<&'a str>,
}

impl<'a> Ranking<'a> {
    /// Ranks `sites` of the fleet with this id for a rollout of `steps`. Sites of equal rank keep their sequence.
    ///
    /// # Errors
    /// A report does not verify.
    pub fn new(
        fleet: Digest,
        sites: &'a [SiteInput],
        steps: &[Step],
        canaries: &[Name],
        now: Millis,
        addon_version: AddonVersion,
    ) -> Result<Self, UnverifiedSite> {
        let (mut ranking, mut ranked) = (Self::default(), Vec::new());
        for site in sites {
            let unverified = |why: &String| UnverifiedSite { site: site.name.clone(), why: why.clone() };
            let is_member = |report: &&SiteReport| report.fleet.as_ref().is_some_and(|at| at.id == fleet);
            let Some(report) = site.report.as_ref().map_err(unverified)?.as_ref().filter(is_member) else {
                ranking.silent.push(site.name.as_str());
                continue;
            };
            let canary = canaries.iter().position(|canary| *canary == site.name);
            match steps.iter().map(|step| effect(step, report, addon_version)).min() {
                Some(Effect::Absent) if canary.is_none() => ranking.unaffected.push(site.name.as_str()),
                effect => ranked.push((
                    (canary.unwrap_or(usize::MAX), effect, is_stale(report, now)),
                    &site.name,
                    report,
                )),
            }
        }
        ranked.sort_by_key(|(rank, ..)| *rank);
        ranking.sites = ranked.into_iter().map(|(_, name, report)| (name, report)).collect();
        Ok(ranking)
    }

    /// The sites that are left out, in groups with the reason for each.
    pub fn left_out(&self) -> impl Iterator<Item = (&[&'a str], &'static str)> {
        let groups = [
            (self.silent.as_slice(), "there is no verified report"),
            (self.unaffected.as_slice(), "the cluster or add-on is missing"),
        ];
        groups.into_iter().filter(|(names, _)| !names.is_empty())
    }

    /// The first of these canaries that is not among the sites.
    pub fn missing_canary<'c>(&self, canaries: &'c [Name]) -> Option<&'c Name> {
        canaries.iter().find(|name| self.sites.iter().all(|(site, _)| site != name))
    }

    /// The sites with a stale report for which a later wave waits.
    pub fn stale_before_last_wave(&self, sizes: &Waves, now: Millis) -> Vec<&'a str> {
        let awaited = sizes.split(&self.sites).into_iter().rev().skip(1).flatten();
        awaited.filter(|(_, report)| is_stale(report, now)).map(|&(name, _)| name.as_str()).collect()
    }

    /// The waves as an order names them, and each site's place for its part.
    ///
    /// # Errors
    /// There are no waves or too many, or a site has no node that could sign its result.
    pub fn waves(&self, sizes: &Waves) -> Result<(Vec<Wave>, BTreeMap<SiteId, WaveMember>), ValueError> {
        let keys = Vec::from_iter(self.sites.iter().map(|(_, report)| (report.site, signers(report))));
        rollout::waves(&Vec::from_iter(sizes.split(&keys).into_iter().map(<[_]>::to_vec)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fleet::report::ReportedNode;

    const NOW: Millis = Millis(10 * REPORT_STALE_MS);

    fn report(at: Millis) -> SiteReport {
        let site = SiteId(Digest([1; 32]));
        let json = serde_json::json!({
            "v": 1, "site": site, "at": at, "epoch": 0, "index": 7, "level": 3, "node_count": 1, "nodes_down": 0,
        });
        serde_json::from_value(json).unwrap()
    }

    #[test]
    fn every_site_is_in_exactly_one_wave() {
        let sizes = |text: &str, sites: usize| {
            let all = vec![0_u8; sites];
            Vec::from_iter(text.parse::<Waves>().unwrap().split(&all).iter().map(|wave| wave.len()))
        };
        assert_eq!(sizes("1,10%,rest", 300), [1, 30, 269]);
        assert_eq!(sizes("1, 10 %", 3), [1, 1, 1]);
        assert_eq!(sizes("5,100%,rest", 2), [2]);
        assert_eq!(sizes("rest", 4), [4]);
        for text in ["", "0", "0%", "101%", "rest,1", "1,,2", "-1"] {
            assert!(text.parse::<Waves>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_machine_on_probation_signs_no_result() {
        let node = |(seed, voter, probation): (u8, bool, bool)| ReportedNode {
            id: NodeId([seed; 32]),
            name: "till".parse().unwrap(),
            voter,
            probation,
            cluster: None,
            role: None,
            labels: BTreeMap::new(),
        };
        let nodes = Vec::from([(1, true, true), (2, false, true), (3, false, false)].map(node));
        assert_eq!(signers(&SiteReport { nodes, ..report(NOW) }), [NodeId([1; 32]), NodeId([3; 32])]);
    }

    #[test]
    fn a_stale_site_is_named_unless_it_is_in_the_last_wave() {
        let [lyon, metz, nice] = ["lyon", "metz", "nice"].map(|name| name.parse::<Name>().unwrap());
        let (stale, fresh) = (report(Millis(1)), report(NOW));
        let sites = vec![(&lyon, &stale), (&metz, &fresh), (&nice, &stale)];
        let ranking = Ranking { sites, ..Ranking::default() };
        assert_eq!(ranking.stale_before_last_wave(&"1,1,rest".parse().unwrap(), NOW), ["lyon"]);
    }
}
