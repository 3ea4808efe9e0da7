//! Seeded histories in which a site drops rotations, changes of trust and audit records, in any sequence.

use qb_model::action::KeyClass;
use qb_model::ids::Digest;
use qb_model::limits::AUDIT_LEAST;
use qb_model::trust::{replay_log, replay_log_after, retrace_log};

use super::dropping::{assert_accepted, compact, guests_come_and_go, hidden, login, rotate};
use super::*;
use crate::support::site::{FIRST, create};
use crate::support::{HOUR, add, authorized, new_key, node, remove};

const ROUNDS: u8 = 5;

/// The name of the operator whom a round hires, and the seed of their key.
fn person(round: u8) -> (String, u8) {
    (format!("person-{round}"), 80 + round)
}

/// A copy of the site, after a backup was restored over it.
pub(super) fn restored(site: &Site, backup: &SiteState) -> Site {
    let mut next = site.clone();
    next.state = SiteState::over_backup(backup, Some(&site.state)).unwrap();
    let (node, host) = (node(FIRST), authorized(FIRST).host);
    let restore = Action::SiteRestore { epoch: 1, node, host, backup: Digest([7; 32]), force: true };
    let envelope = sign(&next.intent("olga", restore), &[OLGA]).to_bytes();
    next.state = next.state.begin_epoch(&envelope, next.now).unwrap();
    next
}

/// An operator is hired and orders a cluster, and the one before is removed.
fn replace_operator(site: &mut Site, round: u8) {
    let (admin, seed) = person(round);
    site.must("olga", add(&admin, Role::Operator, vec![new_key(seed, KeyClass::Cli)]), &[OLGA]);
    site.must(&admin, create(&format!("own-{round}")), &[seed]);
    if let Some((former, _)) = round.checked_sub(1).map(person) {
        site.must("olga", remove(&former), &[OLGA]);
    }
}

#[test]
fn dark_nodes_restores_and_a_lying_door_change_no_rights_across_every_compaction() {
    for seed in 0..4_u64 {
        let mut random = seed;
        let mut below = |limit: usize| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            usize::try_from(random >> 33).unwrap() % limit
        };
        let mut site = site();
        let (mut dark, trimmed_in) = (vec![site.state.clone()], below(ROUNDS.into()));
        for round in 0..ROUNDS {
            let signing = rotate(&mut site, 3 + below(12));
            assert_eq!(login(&site, signing).order(&mut site, create(&format!("sso-{round}"))), "ok");
            replace_operator(&mut site, round);
            guests_come_and_go(&mut site, 5 + below(3));
            if round == ROUNDS - 1 || below(2) == 0 {
                compact(&mut site);
            }
            if usize::from(round) == trimmed_in {
                (0..AUDIT_LEAST + 100).for_each(|_| site.wait(HOUR));
            }

            let trust = site.state.trust();
            dark.iter().for_each(|dark| assert_accepted(&site, dark));
            assert_eq!(&retrace_log(&charter(), trust.log()).unwrap(), trust, "seed {seed}, round {round}");
            for known in &dark {
                let continued = replay_log_after(&charter(), trust.log(), known.trust());
                assert_eq!(&continued.unwrap(), trust, "seed {seed}, round {round}");
            }
            if let Ok(shown) = replay_log(&charter(), &hidden(trust.log(), below(trust.log().len()))) {
                assert_eq!(shown.admins(), trust.admins(), "seed {seed}, round {round}");
            }
            let backup = &dark[below(dark.len())];
            let mut after = restored(&site, backup);
            assert_eq!(after.state.trust().admins(), trust.admins(), "seed {seed}, round {round}");
            assert_accepted(&after, &site.state);
            assert_accepted(&after, backup);
            for (former, key) in (0..round).map(person) {
                let order = sign(&after.intent(&former, create("late")), &[key]);
                assert_ne!(send(&mut after, &order), "ok", "seed {seed}, round {round}");
            }
            dark.push(site.state.clone());
        }
        assert!(site.state.audit()[0].index > 1 && site.state.trust().dropped_changes() > 0, "seed {seed}");
    }
}
