//! `cluster.ca.rotate`: whose turn it is, what is refused meanwhile, and that it ends whatever interrupts it.

use std::collections::BTreeMap;

use qb_model::action::{Action, ClusterOptions};
use qb_model::assignment::NodeResult;
use qb_model::board::ApplyResult;
use qb_model::command::Command;
use qb_model::ids::{Digest, Millis};
use qb_model::plan::rotation::{Turn, check, turn};
use qb_model::plan::why;
use qb_model::state::RotationStep::{Distrust, Done, Finish, Keys, Kubelets, Secrets, Switch, Trust};
use qb_model::state::{Applied, Rotation, RotationProgress, RotationStep, SiteState};

use crate::support::site::{Site, attach_explicit, create, delete, detach, upgrade_cluster};
use crate::support::{OLGA, OPAL, name, node};

const CONTROL: [u8; 3] = [102, 103, 104];
const MEMBERS: [u8; 5] = [102, 103, 104, 105, 106];

fn rotate(cluster: &str, pause_minutes: u16) -> Action {
    Action::ClusterRotateCa { cluster: name(cluster), pause_minutes }
}

fn pause(pause_minutes: u16) -> Action {
    Action::ClusterRotationPause { cluster: name("blue"), pause_minutes }
}

fn blue() -> Site {
    let mut site = Site::with_blue(8, &CONTROL, &MEMBERS[3..]);
    site.propose(Command::Level(2));
    site.propose(Command::Level(3));
    site
}

fn rotating(pause_minutes: u16) -> Site {
    let mut site = blue();
    site.must("olga", rotate("blue", pause_minutes), &[OLGA]);
    site
}

fn rotation(site: &Site) -> Rotation {
    site.blue().rotation.clone().unwrap()
}

fn acting(site: &Site, now: Millis) -> Vec<u8> {
    let takes = |seed: &u8| matches!(turn(&site.state, site.blue(), &node(*seed), now), Turn::Take(_));
    MEMBERS.into_iter().filter(takes).collect()
}

fn says(site: &mut Site, seed: u8, step: RotationStep, authority: &[u8]) -> bool {
    let (intent, at) = (rotation(site).cites.digest, site.now);
    let said = RotationProgress { intent, step, at, authority: authority.to_vec() };
    site.say(seed, None, &NodeResult::Rotated(said)) == Applied::Done
}

fn takes(site: &mut Site, seed: u8) {
    let Rotation { step, authority, .. } = rotation(site);
    let own = if authority.is_empty() { vec![seed] } else { authority };
    assert!(says(site, seed, step, &own), "{seed} in {step:?}");
}

fn go_to(site: &mut Site, step: RotationStep) {
    while rotation(site).step != step {
        let seed = acting(site, site.now)[0];
        takes(site, seed);
    }
}

fn removed(site: &mut Site, seed: u8) {
    site.must("opal", detach("blue", &[seed]), &[OPAL]);
    assert!(!CONTROL.contains(&seed) || acting(site, Millis(u64::MAX)).is_empty(), "etcd loses a member");
    let by = CONTROL.into_iter().find(|by| site.state.may_remove(&name("blue"), &node(*by))).unwrap();
    assert_eq!(site.released(by, seed), Applied::Done);
}

#[test]
fn rotation_takes_its_steps_in_turns() {
    let table: [(RotationStep, &[&[u8]]); 7] = [
        (Keys, &[&[102], &[103, 104, 105, 106]]),
        (Trust, &[&[102, 105, 106], &[103], &[104]]),
        (Switch, &[&[102], &[103], &[104]]),
        (Kubelets, &[&[102], &[103], &[104], &[105], &[106]]),
        (Secrets, &[&[102]]),
        (Distrust, &[&[102], &[103, 105, 106], &[104]]),
        (Finish, &[&[102], &[103], &[104]]),
    ];
    let mut site = rotating(0);
    let (old, intent) = (site.blue().public.clone(), rotation(&site).cites.digest);
    for (step, rounds) in table {
        let public = match step {
            Keys => old.clone(),
            Finish => vec![102],
            _ => [&old[..], &[102]].concat(),
        };
        for round in rounds {
            assert_eq!((rotation(&site).step, &acting(&site, site.now)[..]), (step, *round));
            assert_eq!(site.blue().public, public, "{step:?}");
            let waits = why::of_intent(&site.state, &site.board, &intent, site.now).unwrap();
            assert!(waits.text.contains(step.word()), "{waits:?}");
            round.iter().for_each(|seed| takes(&mut site, *seed));
        }
    }
    assert_eq!(rotation(&site).step, Done);
    assert!(site.state.intents()[&intent].finished.is_some());
    site.must("opal", attach_explicit("blue", &[], &[107]), &[OPAL]);
}

#[test]
fn rotation_counts_only_the_right_word() {
    let mut site = rotating(0);
    assert!(!says(&mut site, 105, Keys, b"a"), "a worker makes no keys");
    assert!(!says(&mut site, 107, Keys, b"a"), "no member");
    assert!(!says(&mut site, 102, Keys, b"") && !says(&mut site, 102, Trust, b"a"));
    assert!(says(&mut site, 102, Keys, b"a"));
    assert!(!says(&mut site, 102, Keys, b"a") && !says(&mut site, 103, Keys, b"b"));
    let other =
        RotationProgress { intent: Digest([1; 32]), step: Keys, at: site.now, authority: b"a".into() };
    assert_ne!(site.say(103, None, &NodeResult::Rotated(other)), Applied::Done);
    go_to(&mut site, Switch);
    assert!(!says(&mut site, 105, Switch, b""));
}

#[test]
fn rotation_pauses_until_its_time_or_an_order_ends_that() {
    let mut site = rotating(60);
    go_to(&mut site, Distrust);
    assert!(acting(&site, site.now).is_empty() && !site.blue().rotation_restarts(site.now));
    assert_eq!(acting(&site, site.now.plus(3_600_000)), [102]);
    assert!(!says(&mut site, 105, Distrust, b""), "a worker cannot end it");
    site.must_not("olga", rotate("blue", 0), &[OLGA], "cluster_busy");
    site.must("olga", pause(0), &[OLGA]);
    assert_eq!(acting(&site, Millis(0)), [102]);
    go_to(&mut site, Done);
    site.must_not("olga", pause(0), &[OLGA], "no_change");
}

#[test]
fn rotation_excludes_other_changes() {
    let options = Action::ClusterConfigure(ClusterOptions { cluster: name("blue"), options: Vec::new() });
    let changes = [upgrade_cluster("blue", "1.36.3", 1), attach_explicit("blue", &[], &[107])];
    for change in changes.iter().cloned().chain([options, Action::ClusterRelease { cluster: name("blue") }]) {
        rotating(0).must_not("olga", change, &[OLGA], "cluster_busy");
    }
    for change in changes.into_iter().chain([detach("blue", &[104])]) {
        let mut site = blue();
        site.must("opal", change, &[OPAL]);
        site.must_not("olga", rotate("blue", 0), &[OLGA], "cluster_busy");
    }
    let mut site = blue();
    site.must_not("opal", rotate("blue", 0), &[OPAL], "role");
    let refusal = check(&site.state, &site.board, &name("blue"), site.now.plus(60_000)).unwrap_err();
    assert_eq!(refusal.code(), "node_silent");
    site.must("opal", create("empty"), &[OPAL]);
    site.must_not("olga", rotate("empty", 0), &[OLGA], "nothing_to_rotate");
    let intent = site.must("olga", rotate("blue", 0), &[OLGA]).digest();
    site.must("olga", delete("blue"), &[OLGA]);
    assert!(site.blue().rotation.is_none() && !site.state.intents().contains_key(&intent));
}

#[test]
fn rotation_survives_restores() {
    let (backup, mut site) = (blue().state, rotating(0));
    go_to(&mut site, Kubelets);
    let restored = SiteState::over_backup(&backup, Some(&site.state)).unwrap();
    let cluster = restored.cluster(&name("blue")).unwrap();
    assert_eq!((&cluster.rotation, &cluster.public), (&site.blue().rotation, &site.blue().public));

    let mut others = vec![node(103), node(104)];
    others.sort_unstable();
    let restore =
        Action::ClusterRestore { cluster: name("blue"), node: node(102), backup: Digest([7; 32]), others };
    site.must("olga", restore, &[OLGA]);
    assert!(acting(&site, site.now).is_empty());
    site.lead(&[]);
    for seed in [103, 104, 102] {
        site.done(seed);
        site.lead(&[]);
    }
    go_to(&mut site, Done);
}

/// Members take steps, lose their word for it, are detached, and see the pause change, all at random.
#[test]
fn rotation_ends_whatever_interrupts_it() {
    for seed in 1..=12_u64 {
        let (mut site, mut random) = (rotating(1), seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        let mut below = |most: usize| {
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;
            usize::try_from(random % most as u64).unwrap()
        };
        // What each machine has on its disk: its last step, and its new authority.
        let mut disks: BTreeMap<u8, (Option<RotationStep>, Vec<u8>)> =
            MEMBERS.map(|m| (m, (None, Vec::new()))).into();
        for round in 0.. {
            let Rotation { step, authority, .. } = rotation(&site);
            if step == Done {
                break;
            }
            assert!(round < 1_000, "seed {seed} is stuck in {step:?}");
            let all = acting(&site, Millis(u64::MAX));
            let restarts = |one: &&u8| step != Keys && (CONTROL.contains(*one) || step == Kubelets);
            assert!(all.iter().filter(restarts).count() <= 1, "seed {seed}: {all:?} in {step:?}");
            let (one, control) =
                (all[below(all.len())], disks.keys().filter(|m| CONTROL.contains(*m)).count());
            match below(20) {
                0 => {
                    let leaves = *disks.keys().nth(below(disks.len())).unwrap();
                    if control > 1 || !CONTROL.contains(&leaves) {
                        removed(&mut site, leaves);
                        disks.remove(&leaves);
                    }
                }
                1 => drop(site.must("olga", pause(round), &[OLGA])),
                chance => {
                    for (other, (taken, has)) in disks.iter().filter(|_| step > Keys) {
                        let is_owed = |earlier: &RotationStep| {
                            *earlier < step
                                && *earlier != Secrets
                                && (earlier.is_for_workers() || CONTROL.contains(other))
                        };
                        assert!(
                            *taken >= RotationStep::ALL.into_iter().rfind(is_owed),
                            "seed {seed}: {other}"
                        );
                        assert_eq!(*has, authority, "seed {seed}: {other}");
                    }
                    let own = if authority.is_empty() { vec![one] } else { authority };
                    disks.insert(one, (Some(step), own));
                    if chance > 6 {
                        takes(&mut site, one);
                    }
                }
            }
        }
        assert!(disks.values().all(|(taken, has)| *taken >= Some(Distrust) && *has == site.blue().public));
    }
}

#[test]
fn rotation_needs_a_person_for_an_obstacle_that_lasts() {
    let mut site = rotating(0);
    site.wait(3_600_000);
    let (cites, since) = (rotation(&site).cites.digest, site.now);
    for (ms, command) in [(899_999, None), (900_000, Some("qb node logs host-102.plant qb-exec"))] {
        site.now = since.plus(ms);
        let said = ApplyResult { addon: None, cites, since, text: "no answer".into(), remedy: String::new() };
        site.report(102, |r| r.rotation = Some(said));
        let waits = why::of_cluster(&site.state, &site.board, site.blue(), site.now).unwrap();
        assert_eq!(waits.command.as_deref(), command, "{waits:?}");
    }
}
