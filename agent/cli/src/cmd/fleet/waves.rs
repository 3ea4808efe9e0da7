//! Divides the sites of a rollout into waves, by their verified reports.

use std::collections::BTreeMap;
use std::time::Duration;

use qb_model::action::Action;
use qb_model::care::SITE_WINDOW;
use qb_model::fleet::report::SiteReport;
use qb_model::fleet::rollout::{self, Rollout};
use qb_model::fleet::step::{Part, Step};
use qb_model::fleet::summary::SiteInput;
use qb_model::{Name, NodeId, SiteId};

use super::sign::{is_fresh, member_report, millis, site_list};
use crate::args::rollout::Waves;
use crate::error::{CliError, sentence};
use crate::fleet::FleetSession;

/// The default of `--soak`.
const SOAK: Duration = Duration::from_secs(10 * 60);
/// The default of `--health-timeout`.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(30 * 60);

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

fn effect(step: &Step, report: &SiteReport) -> Effect {
    let find = |name: &Name| report.clusters.iter().find(|cluster| cluster.name == *name);
    let is_so = match (step, step.sample().inner()) {
        (Step::UpgradeAgents { version, .. }, _) => Some(report.agents.keys().eq([version.as_str()])),
        (Step::RotateKey { cluster }, _) => find(cluster).map(|_| false),
        (Step::Maintain(step), _) => step.cluster.iter().all(|name| find(name).is_some()).then_some(false),
        (Step::UpdateAddon { cluster, addon, if_installed: true, manifest, .. }, _) => {
            let wanted =
                qb_drivers::addon_sets::Choice::read(manifest).ok().flatten().map(|choice| choice.version);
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
pub(super) fn signers(report: &SiteReport) -> Vec<NodeId> {
    report.nodes.iter().filter(|node| node.voter || !node.probation).map(|node| node.id).collect()
}

/// The sites with a stale report for which a later wave waits. `sites` are in the sequence of the rollout.
fn stale_before_last_wave<'a>(sites: &[(&'a Name, &SiteReport)], sizes: &Waves) -> Vec<&'a str> {
    let awaited = sizes.split(sites).into_iter().rev().skip(1).flatten();
    awaited.filter(|(_, report)| !is_fresh(report)).map(|&(name, _)| name.as_str()).collect()
}

/// Plans a rollout of `steps`, and adds each site's place to its part. `sites` are sorted by name and keep that order,
/// except that canaries come first, and last the sites that would prove nothing or whose report is stale.
pub(in crate::cmd) fn plan(
    fleet: &FleetSession<'_>,
    steps: &[Step],
    sites: &[SiteInput],
    sizes: &Waves,
    parts: &mut BTreeMap<SiteId, Part>,
) -> Result<Rollout, CliError> {
    let args = &fleet.ctx.globals.rollout;
    let (mut ranked, mut silent, mut unaffected) = (Vec::new(), Vec::new(), Vec::new());
    for site in sites {
        // Otherwise a relay could keep any site out of the rollout.
        if let Err(why) = &site.report {
            let text =
                format!("Cannot plan the waves, because the report of {} does not verify: {why}.", site.name);
            return Err(CliError::refused(text).remedy("qb fleet status"));
        }
        let Some(report) = member_report(&fleet.log, site) else {
            silent.push(site.name.as_str());
            continue;
        };
        let canary = args.canary.iter().position(|canary| *canary == site.name);
        let own = parts.get(&site.id).into_iter().flat_map(|part| &part.steps);
        match own.chain(steps).map(|step| effect(step, report)).min().unwrap_or(Effect::Unchanged) {
            Effect::Absent if canary.is_none() && parts.is_empty() => unaffected.push(site.name.as_str()),
            effect => {
                ranked.push(((canary.unwrap_or(usize::MAX), effect, !is_fresh(report)), &site.name, report));
            }
        }
    }
    for (left_out, why) in
        [(silent, "there is no verified report"), (unaffected, "the cluster or add-on is missing")]
    {
        if !left_out.is_empty() {
            fleet
                .ctx
                .out
                .print_err(&format!("The rollout cannot include {}: {why}.", site_list(&left_out, false)));
        }
    }
    if ranked.is_empty() || ranked.len() < parts.len() {
        return Err(CliError::refused("The waves cannot be planned without these sites.")
            .remedy("qb fleet status; for new sites, leave out --waves"));
    }
    if let Some(name) = args.canary.iter().find(|name| ranked.iter().all(|(_, site, _)| site != name)) {
        return Err(CliError::usage(format!("The canary {name} is not among the rollout's sites."))
            .remedy("qb fleet status"));
    }
    ranked.sort_by_key(|(rank, ..)| *rank);
    let ordered = Vec::from_iter(ranked.into_iter().map(|(_, name, report)| (name, report)));
    let stale = stale_before_last_wave(&ordered, sizes);
    if !stale.is_empty() {
        fleet.ctx.out.print_err(&format!(
            "Warning: later waves wait for {}, for which the relay has only an old report. A machine that was revoked since then can sign the result. Check them: qb fleet status",
            site_list(&stale, false)
        ));
    }
    let keys = Vec::from_iter(ordered.iter().map(|(_, report)| (report.site, signers(report))));
    let (waves, members) = rollout::waves(&Vec::from_iter(sizes.split(&keys).into_iter().map(<[_]>::to_vec)))
        .map_err(|error| CliError::usage(sentence(&format!("Cannot plan the rollout: {error}"))))?;
    for (site, member) in members {
        parts.entry(site).or_default().wave = Some(member);
    }
    Ok(Rollout {
        waves,
        soak_ms: millis(args.soak.unwrap_or(SOAK)),
        deadline_ms: millis(args.health_timeout.unwrap_or(HEALTH_TIMEOUT)),
        max_failures: args.max_failures.unwrap_or(0),
        window: if args.ignore_windows { String::new() } else { SITE_WINDOW.to_owned() },
    })
}

#[cfg(test)]
mod tests {
    use qb_model::fleet::report::ReportedNode;
    use qb_model::{Digest, Millis};

    use super::*;
    use crate::text::now;

    fn report(at: Millis) -> SiteReport {
        let site = SiteId(Digest([1; 32]));
        let json = serde_json::json!({
            "v": 1, "site": site, "at": at, "epoch": 0, "index": 7, "level": 3, "node_count": 1, "nodes_down": 0,
        });
        serde_json::from_value(json).unwrap()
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
        assert_eq!(signers(&SiteReport { nodes, ..report(now()) }), [NodeId([1; 32]), NodeId([3; 32])]);
    }

    #[test]
    fn a_stale_site_is_named_unless_it_is_in_the_last_wave() {
        let [lyon, metz, nice] = ["lyon", "metz", "nice"].map(|name| name.parse::<Name>().unwrap());
        let (stale, fresh) = (report(Millis(1)), report(now()));
        let sites = [(&lyon, &stale), (&metz, &fresh), (&nice, &stale)];
        assert_eq!(stale_before_last_wave(&sites, &"1,1,rest".parse().unwrap()), ["lyon"]);
    }
}
