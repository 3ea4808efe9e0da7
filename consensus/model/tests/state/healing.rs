//! Healing: what the leader decides, and what replicas let it do.

use qb_model::action::Action;
use qb_model::assignment::NodeResult;
use qb_model::board::{KubernetesHealth, LossEffect, Losses, NodeLoss, Upkeep};
use qb_model::care::HealingPolicy;
use qb_model::command::Command;
use qb_model::ids::Millis;
use qb_model::plan::healing::{Assessment, Healing};
use qb_model::state::{Applied, HealingStep, Remedy, SiteState};

use crate::support::site::{Site, authorize, revoke};
use crate::support::{OLGA, OPAL, OPAL_BROWSER, node};

/// 101 votes, 102 is the control plane, `workers` more follow, and one is left in the pool.
fn healed(workers: u8, budget: u16, replace_after_s: Option<u32>) -> Site {
    let mut site = Site::with_blue(workers + 2, &[102], &Vec::from_iter(103..103 + workers));
    site.propose(Command::Level(2));
    site.must(
        "olga",
        Action::HealSet(HealingPolicy { budget, cordon_after_s: 60, replace_after_s }),
        &[OLGA],
    );
    after(&mut site, 1, &[]);
    site
}

/// What the control plane node has just read of its cluster.
fn reading(now: Millis, losses: Option<Losses>) -> Upkeep {
    Upkeep {
        cluster: crate::support::name("blue"),
        certificate: "pki/apiserver.crt".into(),
        ends: Millis(u64::MAX),
        backups: Vec::new(),
        backups_signature: None,
        authorities: Vec::new(),
        replacement: None,
        trouble: (String::new(), String::new()),
        kubernetes: Some(KubernetesHealth { read: now, after: now, losses, ..Default::default() }),
    }
}

/// What the leader thinks after so many seconds in which only these nodes were silent.
fn after(site: &mut Site, seconds: u64, silent: &[u8]) -> Assessment {
    site.wait(seconds * 1_000);
    for seed in (101..101 + site.state.nodes().len() as u8).filter(|seed| !silent.contains(seed)) {
        let upkeep = (seed == 102).then(|| reading(site.now, Some(Losses::default())));
        site.report(seed, |report| report.upkeep = upkeep);
    }
    Healing { state: &site.state, board: &site.board, watching: Millis(0), now: site.now }.assess()
}

/// Takes the first step that is due, and returns its sentence.
fn step(site: &mut Site, seconds: u64, silent: &[u8]) -> Option<String> {
    let step = after(site, seconds, silent).cases.into_iter().find_map(|case| case.next.ok())?;
    assert_eq!(site.say(101, None, &NodeResult::Healed(step.clone())), Applied::Done);
    Some(step.sentence(&site.state).replace(site.record(103).host.as_str(), "A"))
}

fn is_refused(site: &mut Site, by: u8, seed: u8, remedy: Remedy) -> bool {
    let step = HealingStep { node: node(seed), remedy, cause: "is silent".into() };
    matches!(site.say(by, None, &NodeResult::Healed(step)), Applied::Ignored(_))
}

#[test]
fn a_node_is_cordoned_after_a_while_and_released_when_it_is_well() {
    let mut site = healed(4, 1, None);
    assert_eq!(step(&mut site, 59, &[103]), None);
    assert_eq!(step(&mut site, 2, &[103]).unwrap(), "healing cordons A: it is silent");
    assert_eq!(step(&mut site, 600, &[103]), None, "no policy replaces it");
    assert_eq!(step(&mut site, 1, &[]).unwrap(), "healing releases A: it is healthy again");
    assert!(site.state.nodes_being_healed().is_empty());
}

#[test]
fn with_three_of_five_sick_nothing_is_done_and_that_is_said() {
    let mut site = healed(4, 5, Some(0));
    let seen = after(&mut site, 600, &[103, 104, 105]);
    assert!(
        seen.idle.as_ref().is_some_and(|why| why.starts_with("3 of 5 nodes of blue are unhealthy at once")),
        "{seen:?}"
    );
    assert!(seen.cases.len() == 3 && seen.cases.iter().all(|case| case.next.is_err()), "{seen:?}");
}

#[test]
fn a_new_leader_counts_from_its_own_beginning() {
    let mut site = healed(4, 1, None);
    after(&mut site, 600, &[103]);
    let seen = Healing { state: &site.state, board: &site.board, watching: site.now, now: site.now }.assess();
    assert!(seen.cases[0].next.as_ref().is_err_and(|why| why.starts_with("will be cordoned in")), "{seen:?}");
}

#[test]
fn budget_pause_and_policy_bind_the_leader() {
    let mut site = healed(6, 1, None);
    assert!(is_refused(&mut site, 104, 103, Remedy::Cordon), "no voter");
    site.must("opal", Action::HealPause { paused: true }, &[OPAL]);
    assert!(step(&mut site, 61, &[103, 104]).is_none() && is_refused(&mut site, 101, 103, Remedy::Cordon));
    site.must("opal", Action::HealPause { paused: false }, &[OPAL]);
    assert!(!is_refused(&mut site, 101, 103, Remedy::Cordon));
    assert!(step(&mut site, 61, &[103, 104]).is_none() && is_refused(&mut site, 101, 104, Remedy::Cordon));
    assert!(is_refused(&mut site, 101, 103, Remedy::Replace(node(109))));
}

#[test]
fn a_worker_is_replaced_by_the_policy_alone_and_a_control_plane_node_never() {
    let mut site = healed(4, 1, Some(120));
    step(&mut site, 61, &[103]).unwrap();
    assert_eq!(step(&mut site, 100, &[103]), None);
    assert!(is_refused(&mut site, 101, 103, Remedy::Replace(node(104))) && site.record(103).phase.serves());
    assert!(step(&mut site, 21, &[103]).unwrap().starts_with("healing replaces A with"));
    assert_eq!(step(&mut site, 61, &[103]), None, "the other machine does not serve yet");
    // A snapshot is taken only if every order in it follows from a signed intent.
    while site.lead(&[]) + site.busy().len() > 0 {
        SiteState::from_snapshot(&site.state.to_snapshot(), &site.state).unwrap();
        site.busy().into_iter().for_each(|seed| site.done(seed));
    }
    assert!(site.record(107).phase.serves() && site.in_pool(103));
    assert_eq!(step(&mut site, 1, &[]).unwrap(), "healing releases A: it was replaced");
    assert!(
        !is_refused(&mut site, 101, 102, Remedy::Cordon)
            && is_refused(&mut site, 101, 102, Remedy::Replace(node(103)))
    );
}

#[test]
fn a_worker_is_replaced_only_if_it_is_known_to_have_no_local_volume() {
    let losses = |kind: &str, node: &str, more_have_claims| {
        let effect = LossEffect { kind: kind.into(), about: "pvc shop/data".into(), text: String::new() };
        let nodes = vec![NodeLoss { node: node.into(), effects: vec![effect], more: 0 }];
        Some(Losses { nodes, more: 1, more_have_claims, ..Losses::default() })
    };
    let (own, other) = ("host-103.plant", "host-104.plant");
    for (losses, seconds, expected) in [
        (
            losses("local-volume", own, false),
            600,
            Err("qb cluster detach blue host-103.plant --move-volumes-to"),
        ),
        (losses("local-volume", other, false), 1, Ok("is silent")),
        (losses("no-room", own, false), 1, Ok("is silent")),
        (None, 600, Err("reports whether it has local volumes")),
        (Some(Losses { is_partial: true, ..Losses::default() }), 1, Ok("is silent")),
        (
            losses("local-volume", other, true).map(|all| Losses { without_claims: vec![own.into()], ..all }),
            1,
            Ok("is silent"),
        ),
        (losses("local-volume", other, true), 600, Err("stays cordoned, since it may have local volumes")),
    ] {
        let mut site = healed(4, 1, Some(0));
        step(&mut site, 61, &[103]).unwrap();
        after(&mut site, seconds, &[103]);
        site.wait(1);
        let upkeep = reading(site.now, losses);
        site.report(102, |report| report.upkeep = Some(upkeep));
        let seen =
            Healing { state: &site.state, board: &site.board, watching: Millis(0), now: site.now }.assess();
        match (&seen.cases[0].next, expected) {
            (Ok(step), Ok(cause)) => assert_eq!(step.cause, cause),
            (Err(why), Err(words)) => assert!(why.contains(words), "{why}"),
            _ => panic!("{seen:?} is not {expected:?}"),
        }
    }
}

#[test]
fn no_worker_is_replaced_while_nobody_reads_its_cluster() {
    let mut site = healed(4, 1, Some(0));
    step(&mut site, 61, &[103]).unwrap();
    assert!(after(&mut site, 600, &[103]).cases[0].next.is_ok());
    site.wait(1);
    site.report(102, |_| {});
    let seen =
        Healing { state: &site.state, board: &site.board, watching: Millis(0), now: site.now }.assess();
    assert!(seen.cases[0].next.as_ref().is_err_and(|why| why.contains("local volumes")), "{seen:?}");
}

#[test]
fn a_machine_on_probation_replaces_no_worker() {
    let mut site = healed(4, 1, Some(0));
    site.propose(Command::Level(3));
    site.must("olga", revoke(107), &[OLGA]);
    site.must("opal", authorize(&[108]), &[OPAL_BROWSER]);
    site.hello(108);
    // The voter is in the pool, too. It stays silent, so that 108 is the only candidate.
    step(&mut site, 61, &[101, 103, 107]).unwrap();
    site.report(108, |_| {});
    let seen = after(&mut site, 1, &[101, 103, 107]);
    assert!(seen.cases[0].next.as_ref().is_err_and(|why| why.contains("probation")), "{seen:?}");
    assert!(is_refused(&mut site, 101, 103, Remedy::Replace(node(108))));
    site.must("olga", authorize(&[108]), &[OLGA]);
    assert!(step(&mut site, 1, &[101, 103, 107]).unwrap().starts_with("healing replaces A with"));
}

#[test]
fn groups_limit_what_a_browser_may_relabel_and_which_machine_replaces_a_worker() {
    let mut site = healed(4, 1, Some(0));
    site.propose(Command::Level(3));
    site.must("opal", crate::support::example("cluster.group.set"), &[OPAL]);
    let label = |seed: u8, key: &str| Action::NodeLabel {
        node: node(seed),
        labels: vec![qb_model::action::Label { key: key.into(), value: "gpu".into() }],
    };
    site.must("opal", label(103, "other"), &[OPAL_BROWSER]);
    site.must_not("opal", label(103, "kind"), &[OPAL_BROWSER], "changes_groups");
    site.must("opal", label(103, "kind"), &[OPAL]);
    site.must_not("opal", label(103, "other"), &[OPAL_BROWSER], "changes_groups");
    assert!(SiteState::from_snapshot(&site.state.to_snapshot(), &site.state).unwrap() == site.state);

    step(&mut site, 61, &[103]).unwrap();
    let seen = after(&mut site, 1, &[103]);
    assert!(seen.cases[0].next.as_ref().is_err_and(|why| why.contains("the same groups")), "{seen:?}");
    // Without groups, the voter would be chosen last.
    site.must("opal", label(101, "kind"), &[OPAL_BROWSER]);
    let seen = after(&mut site, 1, &[103]);
    assert_eq!(seen.cases[0].next.as_ref().map(|step| step.remedy), Ok(Remedy::Replace(node(101))));
}

#[test]
fn a_worker_is_not_blamed_for_a_firewall_on_the_way_to_pods() {
    use qb_model::board::{POD_NETWORK, POD_NETWORK_DEAD, PathFault, Unit};
    for (state, cases) in [(POD_NETWORK_DEAD, 1), (PathFault::Firewall.state(), 0)] {
        let mut site = healed(4, 1, Some(0));
        let (cluster, name) = (crate::support::name("blue"), POD_NETWORK.into());
        let unit = Unit { address: None, cluster, name, state: state.into(), well: false, since: None };
        site.wait(1_000);
        site.report(103, |report| report.units = vec![unit.clone()]);
        assert_eq!(after(&mut site, 1, &[103]).cases.len(), cases, "{state}");
    }
}
