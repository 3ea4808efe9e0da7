//! Cordons, drains, reboots and updates: which machines, and for how long.

use std::collections::BTreeSet;

use qb_model::basics::driver::capabilities;
use qb_model::fleet::step::{Choice, MaintenanceStep, Step};
use qb_model::limits::DAY_MS;

use crate::error::Error;
use crate::nodes::keys;
use crate::order::Order;
use crate::request::Maintain;
use crate::site::{Node, Site, Source};

impl Maintain {
    /// For how long machines may begin, in milliseconds. Rounds are counted back from the end, so it is rounded up to
    /// whole ones.
    pub fn duration_ms(&self) -> u64 {
        let usual_days = match (self.every_days, self.window.as_str()) {
            (1.., _) => 3_650,
            (0, "") => 1,
            (0, _) => 30,
        };
        let (lasts, round) =
            (self.lasts_ms.unwrap_or(usual_days * DAY_MS), u64::from(self.every_days) * DAY_MS);
        if round == 0 { lasts } else { lasts.div_ceil(round).max(1).saturating_mul(round) }
    }

    /// Whether it is for this node without naming it. Only nodes of Kubernetes have pods to keep away or to evict.
    fn selects(&self, node: &Node, site: &Site) -> bool {
        if self.cluster.is_some() {
            return node.cluster == self.cluster;
        }
        let cluster = node.cluster.as_ref().and_then(|name| site.clusters.get(name));
        let has_pods = cluster.is_some_and(|it| capabilities(it.driver.as_str()).kubernetes);
        self.nodes.is_empty() && (has_pods || self.task.may_restart())
    }

    /// Its name in a fleet, where a later order replaces an earlier one of the same name.
    fn name_in_fleet(&self) -> String {
        let repeats = if self.every_days > 0 { "-repeated" } else { "" };
        let of =
            self.cluster.as_ref().map(|cluster| format!("-{:.32}", cluster.as_str())).unwrap_or_default();
        format!("fleet{of}-{}{repeats}", self.task.word().replace(' ', "-"))
    }
}

pub(crate) fn order(wanted: &Maintain, site: &Site) -> Result<Order, Error> {
    if site.source == Source::Report && !wanted.nodes.is_empty() {
        return Err(Error::usage("For many sites, choose the machines with --all or --cluster NAME."));
    }
    let selected = site.nodes.iter().filter(|node| wanted.selects(node, site)).map(|node| node.id);
    let nodes = BTreeSet::from_iter(selected.chain(keys(site, &wanted.nodes)?));
    if site.source == Source::Log && nodes.is_empty() {
        return Err(Error::usage("No machine matches the selection.").remedy("qb node list"));
    }
    let step = MaintenanceStep {
        name: wanted
            .name
            .clone()
            .map_or_else(|| wanted.name_in_fleet().parse(), Ok)
            .map_err(Error::invalid)?,
        task: wanted.task,
        cluster: wanted.cluster.clone(),
        labels: Vec::new(),
        batch: wanted.batch,
        window: wanted.window.clone(),
        days: u16::try_from(wanted.duration_ms().div_ceil(DAY_MS)).unwrap_or(u16::MAX),
        every_days: wanted.every_days,
        drain: wanted.drain,
    };
    let (nodes, until) = (Vec::from_iter(nodes), wanted.start.plus(wanted.duration_ms()));
    Ok(Order::new(Step::Maintain(step), Choice { nodes, until, ..Choice::default() }))
}
