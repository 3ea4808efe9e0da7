//! The registries of a cluster.

use std::collections::BTreeMap;

use qb_model::Name;
use qb_model::action::Standing;
use qb_model::site::permit::Operation;
use qb_model::state::NodeRecord;
use qb_portal::view::{RegistriesView, RegistryNodeView, RegistryView};

use super::SiteData;
use super::queue::Blockers;
use crate::context::text::clean_line;

impl SiteData<'_> {
    /// None if the cluster never had a registry.
    pub(super) fn registries(&self, cluster: &Name, blockers: &Blockers<'_>) -> Option<RegistriesView> {
        let (wanted, all) = (self.state.registries_digest(cluster)?, self.state.registries(cluster));
        let mut hosts = BTreeMap::<&String, RegistryView>::new();
        for stored in &all {
            let view = match stored.value {
                Standing::Registry(set) if !set.is_empty() => {
                    let view = hosts.entry(&set.host).or_default();
                    view.mirrors.clone_from(&set.mirrors);
                    (view.mirrors_only, view.insecure) = (set.mirrors_only, set.insecure);
                    let count = set.trust.iter().filter(|line| line.starts_with("-----BEGIN")).count();
                    view.authorities = u32::try_from(count).unwrap_or(u32::MAX);
                    view
                }
                Standing::RegistryLogin(login) if login.secret.is_some() => {
                    let view = hosts.entry(&login.host).or_default();
                    view.login_since = Some(stored.since);
                    view
                }
                _ => continue,
            };
            view.held |= stored.is_held;
        }
        let node = |member: &NodeRecord| {
            let report = self.board.present(&member.node, self.now).map(|heard| &heard.report);
            let result = report.and_then(|it| it.registries.as_ref()).filter(|it| it.cites == wanted);
            let (text, remedy) = match (report, result) {
                (_, Some(result)) => (clean_line(&result.text), clean_line(&result.remedy)),
                (Some(_), None) => match blockers.words(&member.node, Operation::Registries) {
                    Some(cause) => (format!("waits {cause}"), String::new()),
                    None => ("has not applied the newest change yet".to_owned(), String::new()),
                },
                (None, None) => ("does not report".to_owned(), String::new()),
            };
            RegistryNodeView { host: member.host.clone(), applied: text.is_empty(), text, remedy }
        };
        let mut nodes = Vec::from_iter(self.state.members(cluster).map(node));
        nodes.sort_by(|a, b| a.host.cmp(&b.host));
        Some(RegistriesView {
            hosts: hosts
                .into_iter()
                .map(|(host, view)| RegistryView { host: host.clone(), ..view })
                .collect(),
            intents: all.iter().map(|stored| stored.cites.digest).collect(),
            nodes,
        })
    }
}
