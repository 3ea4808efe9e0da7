//! The trust log drops old rotations by itself, and old changes when owners compact it.

use qb_model::action::{KeyClass, RevokeReason};
use qb_model::assignment::trusted;
use qb_model::attest::{Attestation, Proof};
use qb_model::audit::Walk;
use qb_model::charter::Founder;
use qb_model::document::{Document as _, TrustRecover};
use qb_model::ids::Digest;
use qb_model::limits::SSO_KEY_UPDATES;
use qb_model::trust::{TrustEntry, TrustFault, TrustState, replay_log, retrace};

use super::*;
use crate::support::site::{FIRST, create};
use crate::support::{HOUR, OPAL, OTTO, VERA, add, authorized, label, new_key, policy, recovery, remove};

/// Seeds of the keys of people who come and go.
const CAROL: u8 = 70;
const GUEST: u8 = 71;
const MALLORY: u8 = 72;
const NINA: u8 = 73;

fn rotation(seed: u8) -> Action {
    Action::SsoRotate { issuer: ISSUER.into(), keys: vec![example::key(seed)] }
}

/// Lets the provider rotate every six hours, and returns the seed of its last key.
pub(super) fn rotate(site: &mut Site, times: usize) -> u8 {
    let mut seed = 0;
    for _ in 0..times {
        site.wait(6 * HOUR);
        seed = 2 + u8::try_from(site.state.trust().length() % 50).unwrap();
        assert_eq!(by_machines(site, rotation(seed), &FETCHERS[..2]), "ok");
    }
    seed
}

pub(super) fn login(site: &Site, signing: u8) -> Login {
    Login::of(site, ANA, &example::token(signing, &claims("ana", "k8s-ops", ANA, None, site.now)))
}

fn hire(site: &mut Site, admin: &str, role: Role, seed: u8) {
    site.must("olga", add(admin, role, vec![new_key(seed, KeyClass::Cli)]), &[OLGA]);
}

pub(super) fn guests_come_and_go(site: &mut Site, times: usize) {
    for _ in 0..times {
        hire(site, "guest", Role::Operator, GUEST);
        site.must("olga", remove("guest"), &[OLGA]);
    }
}

fn compaction(site: &Site) -> Action {
    Action::TrustCompact { summary: site.state.trust().summary_digest() }
}

pub(super) fn compact(site: &mut Site) {
    site.must("olga", compaction(site), &[OLGA]);
}

fn bytes(site: &Site) -> usize {
    site.state.trust().usage().1
}

/// A new computer, an auditor, and a node and an executor that were dark since `dark`, all accept the site.
pub(super) fn assert_accepted(site: &Site, dark: &SiteState) {
    let trust = site.state.trust();
    let (charter_bytes, log) = (trust.charter().to_vec(), trust.log().to_vec());
    let proof = Proof {
        charter: charter_bytes,
        trust: log,
        founding: None,
        roster: vec![],
        voters: vec![],
        checkpoint: None,
        why: None,
    };
    assert_eq!(Attestation::from(&proof).decode().unwrap().trust, trust.log());
    assert!(VerifiedSite::from_state(&site.state).unwrap().trust == *trust);
    // Otherwise the auditor needs the archive.
    if site.state.audit()[0].index == 1 {
        assert_eq!(verify_chain(site.id(), &charter(), &records(site)).unwrap().trust_head, trust.head());
    }
    assert!(SiteState::from_snapshot(&site.state.to_snapshot(), dark).unwrap() == site.state);
    let seen = dark.trust();
    assert!(trusted(trust.charter(), trust.log(), site.id(), &seen.head()).unwrap().extends(seen));
}

/// What a door would make of the entry at this position, to hide it.
pub(super) fn hidden(log: &[TrustEntry], at: usize) -> Vec<TrustEntry> {
    let mut log = log.to_vec();
    let piece = format!("dropped change {} ", log[at].digest);
    log[at].envelope = piece.into_bytes();
    log
}

#[test]
fn rotations_leave_the_log_at_the_size_of_its_first_month() {
    let mut site = site();
    let seed = rotate(&mut site, 5);
    assert_eq!(login(&site, seed).order(&mut site, create("blue")), "ok");
    rotate(&mut site, 115);
    let (month, size, entries) = (site.state.clone(), bytes(&site), site.state.trust().log().len());
    let seed = rotate(&mut site, 360);
    assert_eq!(site.state.trust().log().len(), entries);
    assert!(bytes(&site) < size + 200, "{} after {size}", bytes(&site));
    assert_eq!(login(&site, seed).order(&mut site, label()), "ok");
    assert_accepted(&site, &month);
}

#[test]
fn keys_that_the_provider_dropped_do_not_come_back() {
    let mut site = site();
    let first = sign(&site.intent(MACHINES, rotation(60)), &FETCHERS);
    let held_back = sign(&site.intent(MACHINES, rotation(61)), &FETCHERS);
    assert_eq!(send(&mut site, &first), "ok");
    assert_eq!(send(&mut site, &held_back), "conflict");
    assert_eq!(by_machines(&mut site, rotation(60), &FETCHERS), "no_change");
    assert_eq!(by_machines(&mut site, rotation(62), &[101]), "refused unsigned");
    for seed in (2..).take(SSO_KEY_UPDATES - 1) {
        assert_eq!(by_machines(&mut site, rotation(seed), &FETCHERS), "ok");
    }
    assert_eq!(by_machines(&mut site, rotation(62), &FETCHERS), "sso_key_updates");

    let (trust, charter) = (site.state.trust().clone(), charter());
    let older = &trust.log()[..trust.log().len() - 1];
    assert!(trusted(trust.charter(), older, site.id(), &trust.head()).is_err());
    // A door hides the newest keys behind a placeholder, at the end of the log and before a change.
    hire(&mut site, "carol", Role::Viewer, CAROL);
    let mut log = site.state.trust().log().to_vec();
    (log[older.len()].digest, log[older.len()].envelope) = (Digest([0; 32]), b"dropped rotations 1".to_vec());
    assert_eq!(replay_log(&charter, &log[..=older.len()]).unwrap_err().why, TrustFault::Dropped);
    assert!(replay_log(&charter, &log).unwrap().sso().unwrap().keys.is_empty());
}

#[test]
fn a_compaction_keeps_orders_in_force_revocations_and_guards_against_replay() {
    let mut site = site();
    let mut dark = vec![site.state.clone()];
    hire(&mut site, "carol", Role::Operator, CAROL);
    site.must("carol", create("blue"), &[CAROL]);
    let removal = sign(&site.intent("olga", remove("carol")), &[OLGA]);
    assert_eq!(send(&mut site, &removal), "ok");
    hire(&mut site, "mallory", Role::Operator, MALLORY);
    site.must(
        "olga",
        Action::AdminRemove { admin: name("mallory"), reason: RevokeReason::Compromised },
        &[OLGA],
    );
    for round in 0..3 {
        let seed = rotate(&mut site, 3);
        assert_eq!(login(&site, seed).order(&mut site, create(&format!("c{round}"))), "ok");
        guests_come_and_go(&mut site, 10);
        dark.push(site.state.clone());
        let key = new_key(80 + round, KeyClass::Cli);
        site.must("opal", Action::KeyAdd { admin: name("opal"), key }, &[OPAL]);
        let revocation =
            Action::KeyRevoke { admin: name("opal"), key: public(80 + round), reason: RevokeReason::Retired };
        site.must("opal", revocation, &[OPAL]);
        let (before, size) = (site.state.trust().clone(), bytes(&site));
        compact(&mut site);
        assert!(bytes(&site) < size - 8_000, "{} after {size}", bytes(&site));
        assert_eq!(site.state.trust().admins(), before.admins());
        assert!(
            before
                .log()
                .iter()
                .all(|entry| entry.is_placeholder() || site.state.trust().contains(&entry.head()))
        );
        dark.push(site.state.clone());
        rotate(&mut site, 15);
        dark.iter().for_each(|dark| assert_accepted(&site, dark));
    }
    assert_eq!(site.state.trust().dropped_changes(), 2 + 3 * 22 + 2);
    assert!(site.state.trust().applied_at(&removal.digest()).is_some());
    site.must_not(
        "olga",
        add("eve", Role::Viewer, vec![new_key(MALLORY, KeyClass::Cli)]),
        &[OLGA],
        "key_revoked",
    );
}

#[test]
fn a_compaction_needs_the_owners_quorum_and_outlasts_rotations_only() {
    let mut site = site();
    guests_come_and_go(&mut site, 5);
    let outdated = compaction(&site);
    site.must("olga", policy(|policy| policy.owners_needed = 2), &[OLGA, OTTO]);
    site.must_not("olga", outdated, &[OLGA, OTTO], "conflict");
    rotate(&mut site, 1);
    let (action, dark) = (compaction(&site), site.state.clone());
    site.must_not("opal", action.clone(), &[OPAL], "role");
    assert_eq!(by_machines(&mut site, action.clone(), &FETCHERS), "refused unsigned");
    let intent = site.intent("olga", action);
    assert_eq!(send(&mut site, &sign(&intent, &[OLGA])), "pending");
    assert_eq!(by_machines(&mut site, rotation(60), &FETCHERS), "ok");
    assert_eq!(send(&mut site, &sign(&intent, &[OLGA, OTTO])), "ok");
    site.must_not("olga", compaction(&site), &[OLGA, OTTO], "nothing_to_compact");
    assert_accepted(&site, &dark);
}

#[test]
fn a_door_can_hide_no_change_that_counts() {
    let mut site = site();
    guests_come_and_go(&mut site, 5);
    site.must(
        "olga",
        Action::BundleFloor { driver: name("kubeadm"), version: "1.30.0".parse().ok() },
        &[OLGA],
    );
    site.must("olga", new_keys(vec![example::key(2)]), &[OLGA]);
    compact(&mut site);
    site.must("olga", remove("vera"), &[OLGA]);
    let trust = site.state.trust();
    for at in 0..trust.log().len() {
        let Ok(shown) = replay_log(&charter(), &hidden(trust.log(), at)) else { continue };
        assert_eq!(
            (shown.admins(), shown.sso(), shown.floors()),
            (trust.admins(), trust.sso(), trust.floors()),
            "{at}"
        );
        assert_eq!(shown.summary_digest(), trust.summary_digest(), "{at}");
    }
    assert!(replay_log(&charter(), &hidden(trust.log(), trust.log().len() - 1)).is_err());
}

#[test]
fn a_placeholder_prolongs_no_right() {
    let mut site = site();
    let (laptop, phone) = (new_key(CAROL, KeyClass::Cli), new_key(MALLORY, KeyClass::Cli));
    site.must("olga", add("carol", Role::Operator, vec![laptop]), &[OLGA]);
    site.must("olga", Action::KeyAdd { admin: name("carol"), key: phone }, &[OLGA]);
    site.must("olga", new_keys(vec![example::key(2)]), &[OLGA]);
    site.must("carol", create("blue"), &[MALLORY]);
    let ana = login(&site, 2);
    assert_eq!(ana.order(&mut site, create("green")), "ok");
    let revocation =
        Action::KeyRevoke { admin: name("carol"), key: public(MALLORY), reason: RevokeReason::Retired };
    let endings = [
        (revocation, format!("key:carol:{}", public(MALLORY))),
        (Action::AdminRole { admin: name("carol"), role: Role::Viewer }, "admin:carol".into()),
        (new_keys(vec![example::key(3)]), "provider".into()),
        (remove("carol"), "admin:carol".into()),
    ];
    let first = site.state.trust().log().len();
    for (action, _) in &endings {
        site.must("olga", action.clone(), &[OLGA]);
    }
    assert_eq!(login(&site, 3).order(&mut site, create("red")), "ok");
    site.must("olga", new_keys(vec![example::key(4)]), &[OLGA]);
    guests_come_and_go(&mut site, 5);
    compact(&mut site);

    let trust = site.state.trust();
    let rights = |trust: &TrustState, index: u64| {
        let then = trust.before(index + 1).unwrap();
        let orders =
            |seed| then.signatory(&public(seed), site.now).is_some_and(|who| who.role > Role::Viewer);
        [orders(CAROL), orders(MALLORY), then.sso_person(&ana.credential, site.now).is_ok()]
    };
    for (at, (_, subject)) in (first..).zip(endings) {
        let (mut log, index) = (trust.log().to_vec(), trust.log()[at].index);
        assert!(!log[at].is_placeholder() && replay_log(&charter(), &hidden(&log, at)).is_err(), "{subject}");
        log[at].envelope = format!("dropped change {} {subject} ", log[at].digest).into_bytes();
        // Later changes about the same person may no longer follow, which is a refusal too.
        let Ok(shown) = replay_log(&charter(), &log) else { continue };
        assert!(
            rights(&shown, index).iter().zip(rights(trust, index)).all(|(shown, had)| had || !shown),
            "{subject}"
        );
    }
}

#[test]
fn machines_that_were_replaced_leave_no_keys_behind() {
    let mut site = site();
    rotate(&mut site, 1);
    let mut log = site.state.trust().log().to_vec();
    let mut stolen = Intent::parse(Envelope::parse(&log.pop().unwrap().envelope).unwrap().payload()).unwrap();
    stolen.action = rotation(66);
    site.must("olga", set(|provider| provider.machines = sorted(&[103])), &[OLGA]);
    let (mut shown, trust) = (site.state.trust().log().to_vec(), site.state.trust());
    (shown[log.len()].digest, shown[log.len()].envelope) =
        (stolen.digest(), sign(&stolen, &FETCHERS[..2]).to_bytes());
    let shown = replay_log(&charter(), &shown).unwrap();
    assert_eq!((shown.head(), shown.sso()), (trust.head(), trust.sso()));
    assert_eq!(by_machines(&mut site, rotation(60), &[103]), "ok");
    assert_eq!(login(&site, 60).order(&mut site, label()), "ok");
}

#[test]
fn a_removed_owner_cannot_compact_their_removal_away() {
    let mut site = site();
    hire(&mut site, "mallory", Role::Owner, MALLORY);
    site.must("olga", remove("mallory"), &[OLGA]);
    let known = site.state.trust().clone();
    let mut log = hidden(known.log(), known.log().len() - 1);
    let mut forged = TrustState::from_charter(&charter());
    log.iter().for_each(|entry| retrace(&mut forged, entry).unwrap());
    let intent = site.intent("mallory", Action::TrustCompact { summary: forged.summary_digest() });
    let (digest, envelope) = (intent.digest(), sign(&intent, &[MALLORY]).to_bytes());
    log.push(TrustEntry { parent: known.head(), digest, index: 1_000, log_time: site.now, envelope });
    // A new verifier cannot tell it from a fork before the removal. Whoever has seen the removal can.
    let forged = replay_log(&charter(), &log).unwrap();
    assert!(forged.contains(&known.head()) && !forged.extends(&known));
    let mut shown = VerifiedSite::new(&charter());
    shown.trust = forged;
    assert!(shown.revives_key_of(&known));
}

#[test]
fn a_backup_is_restored_over_a_site_that_has_dropped_its_signers() {
    let mut site = site();
    hire(&mut site, "carol", Role::Operator, CAROL);
    site.must("carol", create("blue"), &[CAROL]);
    let seed = rotate(&mut site, 20);
    assert_eq!(login(&site, seed).order(&mut site, create("green")), "ok");
    guests_come_and_go(&mut site, 5);
    rotate(&mut site, 2);
    let backup = site.state.clone();
    for cluster in ["blue", "green"] {
        site.must("olga", crate::support::site::delete(cluster), &[OLGA]);
    }
    site.settle();
    site.must("olga", remove("carol"), &[OLGA]);
    rotate(&mut site, 30);
    compact(&mut site);
    assert_eq!(site.state.trust().dropped_changes(), 12);
    hire(&mut site, "carol", Role::Viewer, NINA);

    let newest = site.state.clone();
    site.state = SiteState::over_backup(&backup, Some(&newest)).unwrap();
    let (node, host) = (crate::support::node(FIRST), authorized(FIRST).host);
    let restore = Action::SiteRestore { epoch: 1, node, host, backup: Digest([7; 32]), force: true };
    let envelope = sign(&site.intent("olga", restore), &[OLGA]).to_bytes();
    site.state = site.state.begin_epoch(&envelope, site.now).unwrap();
    assert_eq!((site.state.clusters().len(), site.state.trust().admins()), (2, newest.trust().admins()));
    assert_accepted(&site, &newest);
    assert_accepted(&site, &backup);
}

#[test]
fn recovery_keys_work_after_a_compaction_and_only_once() {
    let mut site = site();
    site.must("olga", Action::RecoverySet { recovery: Some(recovery(&[200], 1)) }, &[OLGA]);
    guests_come_and_go(&mut site, 5);
    rotate(&mut site, 15);
    let (dark, head) = (site.state.clone(), site.state.trust().head());
    compact(&mut site);
    let owners =
        vec![Founder { admin: name("nina"), name: "Nina".into(), keys: vec![new_key(NINA, KeyClass::Cli)] }];
    let document = TrustRecover {
        v: 1,
        site: site.id(),
        trust: head,
        owners,
        recovery: Some(recovery(&[200], 1)),
        issued_ms: site.now,
    };
    let recover = Command::Recover(document.sign(&[&key(200)]).to_bytes());
    assert!(matches!(
        site.propose(recover.clone()),
        Applied::Intent { outcome: Outcome::Accepted { .. }, .. }
    ));
    for _ in 0..5 {
        site.must("nina", add("guest", Role::Viewer, vec![new_key(GUEST, KeyClass::Cli)]), &[NINA]);
        site.must("nina", remove("guest"), &[NINA]);
    }
    site.must("nina", compaction(&site), &[NINA]);
    assert!(matches!(site.propose(recover), Applied::Intent { outcome: Outcome::Duplicate { .. }, .. }));
    assert!(site.state.trust().is_compromised(&public(OLGA)));
    assert_accepted(&site, &dark);
}

#[test]
fn an_audit_that_lacks_its_beginning_resumes_where_the_trust_is_known() {
    let mut site = site();
    guests_come_and_go(&mut site, 5);
    compact(&mut site);
    let compacted = site.state.chain_head().0;
    for _ in 0..8 {
        let seed = rotate(&mut site, 3);
        assert_eq!(login(&site, seed).order(&mut site, crate::support::site::revoke(99)), "unknown_node");
    }
    let (records, trust) = (records(&site), site.state.trust());
    let mut starts = Vec::new();
    for at in 1..records.len() {
        let Some(then) = trust.for_audit_from(&records[at]) else { continue };
        starts.push(records[at].index);
        // Before the first placeholder the trust is whole, and the audit brings the dropped changes.
        let mut walk = Walk::new(&charter());
        walk.skip_to(records[at - 1].head(), then);
        records[at..].iter().for_each(|record| walk.step(record).unwrap());
        assert_eq!(walk.trust().head(), trust.head());
    }
    assert!(starts.contains(&compacted) && !starts.contains(&(compacted - 1)));
    assert!(starts.iter().filter(|index| **index > compacted).count() >= 24);
}

#[test]
fn a_log_that_release_0_3_filled_takes_rotations_and_is_compacted() {
    let mut site = Site::with_pool(3);
    site.propose(Command::Level(3));
    site.must("olga", Action::SsoSet { provider: provider(), keys: vec![example::key(SIGNING)] }, &[OLGA]);
    let sets = [2, 30].map(|first| new_keys((first..first + 24).map(example::key).collect()));
    let report = |site: &mut Site, level| {
        (FIRST..=FIRST + 3).for_each(|seed| site.report(seed, |report| report.level = level));
    };
    let rises = |site: &Site, uptime| site.state.should_drop_history(&site.board, Millis(uptime), site.now);
    report(&mut site, 4);
    assert!(!rises(&site, 24 * HOUR));
    let refusal = sets.iter().cycle().find_map(|keys| {
        site.wait(6 * HOUR);
        Some(by_machines(&mut site, keys.clone(), &FETCHERS)).filter(|outcome| outcome != "ok")
    });
    assert_eq!(refusal.as_deref(), Some("cap"));
    assert_eq!(by_machines(&mut site, rotation(60), &FETCHERS), "refused feature_level");
    let dark = site.state.clone();
    assert!(
        rises(&site, 24 * HOUR) && !rises(&site, HOUR),
        "it rises once its agents have had time to return"
    );
    report(&mut site, 3);
    assert!(!rises(&site, 24 * HOUR));

    site.propose(Command::Level(4));
    assert_eq!(by_machines(&mut site, rotation(60), &FETCHERS), "ok");
    assert_eq!(login(&site, 60).order(&mut site, create("blue")), "ok");
    site.must("vera", Action::KeyAdd { admin: name("vera"), key: new_key(CAROL, KeyClass::Cli) }, &[VERA]);
    let guest = add("guest", Role::Viewer, (150..166).map(|seed| new_key(seed, KeyClass::Cli)).collect());
    loop {
        site.wait(HOUR);
        let envelope = sign(&site.intent("olga", guest.clone()), &[OLGA]);
        match send(&mut site, &envelope).as_str() {
            "ok" => drop(site.must("olga", remove("guest"), &[OLGA])),
            refusal => break assert_eq!(refusal, "cap"),
        }
    }
    rotate(&mut site, 1);
    let warns = |site: &Site| {
        crate::alerts::Watch::of(site.clone())
            .kept
            .list()
            .iter()
            .any(|it| it.rule.word() == "trust-log-nearly-full")
    };
    assert!(warns(&site));
    compact(&mut site);
    assert!(!warns(&site));
    assert!(bytes(&site) < qb_model::limits::TRUST_BYTES / 8, "{}", bytes(&site));
    site.must("olga", guest, &[OLGA]);
    assert!(SiteState::from_snapshot(&site.state.to_snapshot(), &dark).unwrap() == site.state);
}
