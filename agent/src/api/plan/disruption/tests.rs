//! What plans say that an order would wait for. 101 to 103 are the control plane, and 104 and 105 the workers.

#[allow(dead_code, unused_imports, clippy::unwrap_used, reason = "shared with the tests of the model")]
#[path = "../../../../../consensus/model/tests/support/mod.rs"]
mod support;

use qb_consensus::RaftView;
use qb_model::action::{Action, Maintenance, Task};
use qb_model::command::Command;
use qb_model::site::permit::{Change, Operation, PermitCommand, Phase, Request};
use qb_model::state::Applied;
use qb_portal::view::Head;

use super::Planner;
use support::site::{Site, detach, sorted};
use support::{HOUR, name, node};

/// A healthy site with permits, where 103 has begun this operation.
fn site(running: Option<Operation>) -> Site {
    let mut site = Site::with_blue(4, &[101, 102, 103], &[104, 105]);
    assert_eq!(site.propose(Command::Level(3)), Applied::Done);
    assert_eq!(site.propose(Command::Permit(PermitCommand::Enable)), Applied::Done);
    if let Some(operation) = running {
        let new = Some(Request { has_begun: true, ..Request::new(operation, Phase::Restart, None) });
        let change = PermitCommand::Change(Change { node: node(103), old: None, new });
        assert_eq!(site.propose(Command::Permit(change)), Applied::Done);
    }
    site.now = site.now.plus(1);
    for seed in 101..=105 {
        site.report(seed, |_| {});
    }
    site
}

fn reboot(site: &Site, seeds: &[u8]) -> Action {
    Action::NodeMaintain(Maintenance {
        name: name("m1"),
        task: Task::Reboot,
        nodes: sorted(seeds),
        batch: 1,
        window: String::new(),
        until_ms: site.now.plus(3 * HOUR),
        every_days: 0,
    })
}

fn waits(action: Action, site: &mut Site) -> Vec<String> {
    let (intent, raft) = (site.intent("olga", action), RaftView::default());
    let after = site.state.preview(&intent).expect("the order is accepted");
    let (index, hash) = site.state.chain_head();
    let head = Head { index, hash, trust: site.state.trust().head(), log_time: site.now };
    let planner = Planner { state: &site.state, board: &site.board, raft: &raft, head, now: site.now };
    planner.disruption(&intent.action, &after, &[])
}

#[test]
fn a_plan_has_no_warning_in_an_idle_site() {
    let mut site = site(None);
    assert_eq!(waits(reboot(&site, &[102, 104]), &mut site), Vec::<String>::new());
}

#[test]
fn machines_that_wait_for_the_same_operation_share_a_line() {
    let mut site = site(Some(Operation::Upgrade));
    assert_eq!(
        waits(reboot(&site, &[102, 104, 105]), &mut site),
        ["! host-102.plant and 2 more  the reboot would now wait for the upgrade of host-103.plant"]
    );
}

#[test]
fn a_detach_waits_for_a_reboot() {
    assert_eq!(
        waits(detach("blue", &[104]), &mut site(Some(Operation::Reboot))),
        ["! host-104.plant  the detach would now wait for the reboot of host-103.plant"]
    );
}
