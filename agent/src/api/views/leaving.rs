//! The whole reason for which a node cannot leave its cluster. The planner shortens every cause to one line of a list,
//! and this one, which names the pods that block a drain, is shown nowhere else.

use qb_model::NodeId;
use qb_model::board::Releasing;
use qb_model::state::Cluster;
use qb_model::waiting::WaitingOn;

use super::SiteData;
use crate::context::text::clean_line;

/// The report that a wait was made from. The remedy of a blocked drain is copied into the wait unchanged.
fn source<'a>(wait: &WaitingOn, mut reports: impl Iterator<Item = &'a Releasing>) -> Option<&'a Releasing> {
    let remedy = wait.command.as_ref().filter(|_| wait.code == "node.release")?;
    reports.find(|report| report.remedy == *remedy)
}

impl SiteData<'_> {
    fn releases(&self) -> impl Iterator<Item = &Releasing> {
        self.board.iter().flat_map(|entry| &entry.report.releasing)
    }

    /// What a node waits for, with the whole cause if it cannot leave.
    pub(super) fn with_cause_of_node(&self, wait: WaitingOn, node: &NodeId) -> WaitingOn {
        match source(&wait, self.releases().filter(|report| report.node == *node)) {
            Some(report) => WaitingOn { text: format!("cannot leave: {}", clean_line(&report.text)), ..wait },
            None => wait,
        }
    }

    /// The same for a cluster that waits for one of the nodes that leave it.
    pub(super) fn with_cause_of_cluster(&self, wait: WaitingOn, cluster: &Cluster) -> WaitingOn {
        let found =
            source(&wait, self.releases().filter(|report| cluster.releases.contains_key(&report.node)));
        match found.and_then(|report| Some((&cluster.releases.get(&report.node)?.member.host, &report.text)))
        {
            Some((host, cause)) => WaitingOn {
                text: format!("waits for {host}, which cannot leave: {}", clean_line(cause)),
                ..wait
            },
            None => wait,
        }
    }
}

#[cfg(test)]
mod tests {
    use qb_model::Millis;

    use super::*;

    #[test]
    fn a_wait_is_traced_to_the_report_with_its_remedy() {
        let reports = ["", "relax the budget"].map(|remedy| Releasing {
            node: NodeId([1; 32]),
            since: Millis(0),
            title: String::new(),
            text: String::new(),
            remedy: remedy.to_owned(),
        });
        let wait =
            |code| WaitingOn::person(code, "h2", "", Millis(0), ("operator", "relax the budget".to_owned()));
        assert_eq!(source(&wait("node.release"), reports.iter()), Some(&reports[1]));
        assert_eq!(source(&wait("step.failed"), reports.iter()), None);
        assert_eq!(source(&WaitingOn::itself("node.release", "h2", "", Millis(0)), reports.iter()), None);
    }
}
