//! A site that returns after many orders.

use std::collections::BTreeMap;

use qb_model::action::{Action, RevokeReason};
use qb_model::command::Command;
use qb_model::dsse::Signer as _;
use qb_model::fleet::entry::{Body, Change};
use qb_model::fleet::queue::Progress::{Done, Failed, Skipped};
use qb_model::fleet::queue::{MAX_CLOSED, MAX_OPEN};
use qb_model::fleet::report::SiteReport;
use qb_model::fleet::step::{Order, Part, Step};
use qb_model::fleet::summary::{LogFacts, Now, SiteInput, SiteSummary};
use qb_model::fleet::sync::Offer;
use qb_model::ids::Digest;
use qb_model::state::BACKLOG_LEVEL;

use super::{ANN, BOB, DAY, Fleet, addon};
use crate::support::site::{attach_explicit, set_addon, upgrade_cluster};
use crate::support::{HOUR, key, name};

/// How the lines of an add-on with a bundle begin.
const FIRST_LINE: &str = "apiVersion: addons.qb.io/v1";

impl Fleet {
    /// Like `sync`, with a leader that raises the level when an offer needs it.
    fn come_back(&mut self) {
        while let Some(offer) = self.offer() {
            for piece in offer.split() {
                if self.site.state.needs_backlog_level(&piece) {
                    self.site.propose(Command::Level(BACKLOG_LEVEL));
                }
                self.deliver(piece);
            }
        }
    }

    /// The health and the fleet's own problems of the site, as `qb fleet status` has them.
    fn summary(&self) -> Vec<String> {
        let report = Ok(Some(SiteReport::of_state(&self.site.state, self.site.now)));
        let input = SiteInput { id: self.site.id(), name: name("shop"), connected: true, report };
        let now = Now { time: self.site.now, date: "2027-01-01" };
        let problems = SiteSummary::new(&LogFacts::new(&self.log, now.time), input, now).problems;
        let own = problems.iter().filter(|it| matches!(it.code.as_str(), "fleet-late" | "fleet-order"));
        own.map(|it| format!("{} {}", it.health.word(), it.code)).collect()
    }
}

/// A version of an add-on with 26 KiB.
fn large(name: &str, version: usize) -> Step {
    let line = format!("# {version:0100}");
    Step::Do(set_addon("blue", name, &vec![line.as_str(); 256]))
}

#[test]
fn after_250_deployments_a_site_runs_the_newest() {
    let mut f = Fleet::new();
    let publisher = Action::PublisherAdd { publisher: name("ci"), key: key(77).public_key() };
    let first = f.sign(f.draft(vec![Step::Do(publisher), large("till", 0)]));
    let [earlier, withdrawn] = [1, 2].map(|version| f.order(large("stock", version)));
    let last = (1..=250).map(|version| f.order(large("till", version))).last().unwrap();
    f.append(ANN, Body::Withdraw { order: withdrawn });
    f.wait(DAY);
    assert_eq!(f.summary(), ["warning fleet-late"]);
    f.come_back();
    assert_eq!(f.applied(), [first, earlier, last], "the first accepts the publisher");
    f.expect(last, Done, "");
    assert!(f.site.state.fleet_open_orders().is_empty() && f.summary().is_empty());
    f.check_snapshot();
}

#[test]
fn orders_with_parts_do_not_fill_the_queue_ahead_of_them() {
    let mut f = Fleet::new();
    let mut last = 0;
    for version in 0..MAX_OPEN + 20 {
        let part = Part { steps: vec![addon("till", &format!("# {version}"))], wave: None };
        last = f.sign_with_parts(f.draft(Vec::new()), BTreeMap::from([(f.site.id(), part)]));
    }
    f.come_back();
    assert_eq!(f.applied(), [last]);
}

#[test]
fn a_relay_cannot_raise_the_level_with_entries_that_nobody_signed() {
    let mut f = Fleet::new();
    let forged = Offer { entries: vec![b"{}".to_vec(); MAX_OPEN], ..Offer::default() };
    f.order(addon("a", "one"));
    assert!(!f.site.state.needs_backlog_level(&forged));
    assert!(!f.site.state.needs_backlog_level(&f.offer().unwrap()));
}

#[test]
fn an_order_that_expired_unreplaced_is_reported_until_it_is_made_up_for() {
    let mut f = Fleet::new();
    f.site.propose(Command::Level(BACKLOG_LEVEL));
    let brief = |f: &Fleet, step| Order { expires_ms: f.site.now.plus(HOUR), ..f.draft(vec![step]) };
    let missed = f.sign(brief(&f, addon("stock", "one")));
    let replaced = (0..MAX_CLOSED + 1).map(|n| f.sign(brief(&f, addon("till", &format!("# {n}"))))).last();
    f.append(BOB, Body::Order(Box::new(f.draft(vec![addon("till", "new")]))));
    f.wait(DAY);
    f.come_back();
    f.expect(missed, Failed, "expired");
    f.expect(replaced.unwrap(), Skipped, "expired");
    assert_eq!(f.summary(), ["warning fleet-order"]);
    f.order(addon("stock", "two"));
    f.come_back();
    assert!(f.summary().is_empty());
}

#[test]
fn a_site_is_not_ok_while_an_order_is_overdue() {
    let mut f = Fleet::new();
    let waiting = f.order(Step::SetNtp { host: "not-there".parse().unwrap(), servers: Vec::new() });
    f.sync();
    assert!(f.summary().is_empty());
    f.wait(2 * HOUR);
    assert_eq!(f.summary(), ["warning fleet-late"]);
    f.append(ANN, Body::Pause { order: waiting });
    assert!(f.summary().is_empty());
}

#[test]
fn only_the_bundles_of_the_newest_versions_are_downloaded() {
    let mut f = Fleet::new();
    let orders = [1, 2, 3, 4, 5].map(|n| {
        let bundle = format!("bundle: {}", Digest([n; 32]));
        f.order(Step::Do(set_addon("blue", "till", &[FIRST_LINE, &bundle])))
    });
    f.append(ANN, Body::Pause { order: orders[4] });
    f.deliver(Offer { more: true, ..f.offer().unwrap() });
    assert_eq!(
        Vec::from_iter(f.site.state.fleet_bundles().into_keys()),
        [2, 3, 4, 5].map(|n| Digest([n; 32]))
    );
}

#[test]
fn an_order_keeps_its_bundle_while_those_that_replace_it_wait_for_it() {
    let mut f = Fleet::new();
    let upgrade = |f: &mut Fleet, patch: u8| {
        let mut action = upgrade_cluster("blue", &format!("1.37.{patch}"), 1);
        let Action::ClusterUpgrade { bundle, .. } = &mut action else { panic!("{action:?}") };
        *bundle = Digest([patch; 32]);
        f.order(Step::UpgradeCluster(action))
    };
    upgrade(&mut f, 1);
    f.order(Step::Do(attach_explicit("blue", &[], &[104])));
    for patch in 2..=4 {
        upgrade(&mut f, patch);
    }
    f.deliver(Offer { more: true, ..f.offer().unwrap() });
    assert!(f.site.state.fleet_bundles().contains_key(&Digest([1; 32])));
}

#[test]
fn a_site_that_skips_the_last_version_is_not_ok_at_level_3() {
    let mut f = Fleet::new();
    f.order(addon("till", "one"));
    f.append(BOB, Body::Order(Box::new(f.draft(vec![addon("till", "two")]))));
    f.append(ANN, Body::People(Change::Remove { admin: name(BOB.0), reason: RevokeReason::Retired }));
    f.sync();
    assert_eq!(f.summary(), ["warning fleet-order"]);
    f.order(addon("till", "three"));
    f.sync();
    assert!(f.summary().is_empty());
}
