//! Upgrades the agents, and stops upgrades.

use qb_drivers::agent::AGENT;
use qb_model::action::Action;
use qb_model::fleet::step::{Choice, Step};
use qb_model::{Digest, Name};

use crate::error::{Error, ErrorKind};
use crate::nodes::keys;
use crate::order::Order;
use crate::site::{Site, Source};
use crate::software::{Bundle, Software};

/// An intent names the first nodes. A site of a fleet chooses its own.
pub(crate) fn agents(
    (bundle, first, batch): (Option<&Digest>, &[String], u16),
    site: &Site,
    software: Software<'_>,
) -> Result<Order, Error> {
    let found =
        bundle.map_or_else(|| software.newest(AGENT, None), |it| software.named(it, Some(AGENT), None));
    let (Bundle { digest: bundle, version, .. }, first) = (found?.clone(), keys(site, first)?);
    let action = Action::AgentUpgrade { bundle, version: version.clone(), first, batch };
    Ok(Order { action, step: Step::UpgradeAgents { bundle, version, batch }, expect: Vec::new() })
}

/// A site of a fleet also cancels upgrades that wait, so there none has to be running.
pub(crate) fn stop(cluster: Option<&Name>, site: &Site) -> Result<Order, Error> {
    let (upgrade, subject, remedy) = match cluster {
        Some(name) => {
            let running = site.clusters.get(name).filter(|it| it.upgrading_to.is_some());
            (running.and_then(|it| it.upgrade), name.as_str(), format!("qb cluster show {name}"))
        }
        None => (site.agent_upgrade, "agents", "qb agent list".to_owned()),
    };
    if site.source == Source::Log && upgrade.is_none() {
        return Err(
            Error::new(ErrorKind::Failed, format!("No upgrade of {subject} is running.")).remedy(remedy)
        );
    }
    Ok(Order::new(Step::StopUpgrade { cluster: cluster.cloned() }, Choice { upgrade, ..Choice::default() }))
}
