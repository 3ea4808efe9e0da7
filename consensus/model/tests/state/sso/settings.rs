//! After a year, a compaction also drops former publishers, settings of single sign-on and the revocations of owners' keys.

use qb_model::action::{FleetHead, FleetLimits, KeyClass, RevokeReason};
use qb_model::ids::Digest;
use qb_model::limits::DAY_MS;
use qb_model::trust::{TrustEntry, TrustState, replay_log, retrace};

use super::aging::restored;
use super::dropping::{assert_accepted, compact, guests_come_and_go, login, rotate};
use super::*;
use crate::support::site::create;
use crate::support::{OTTO, add, new_key, remove};

/// The orders of the entries that are whole.
fn whole(trust: &TrustState) -> Vec<Action> {
    let envelopes = trust.log().iter().filter_map(|entry| Envelope::parse(&entry.envelope).ok());
    envelopes.map(|envelope| Intent::parse(envelope.payload()).unwrap().action).collect()
}

fn count(site: &Site, order: &str) -> usize {
    whole(site.state.trust()).iter().filter(|action| action.name() == order).count()
}

fn wait_a_year(site: &mut Site) {
    (0..367).for_each(|_| site.wait(DAY_MS));
}

/// Compacts the log, which has something to drop in any case.
fn tidy(site: &mut Site) {
    guests_come_and_go(site, 3);
    compact(site);
}

fn replace_publisher(site: &mut Site, seed: u8) {
    site.must("olga", Action::PublisherAdd { publisher: name("builds"), key: public(seed) }, &[OLGA]);
    if site.state.trust().publishers().contains_key(&public(seed - 1)) {
        site.must("olga", Action::PublisherRemove { key: public(seed - 1) }, &[OLGA]);
    }
}

/// Otto adds a key, and revokes the one before with it.
fn replace_owner_key(site: &mut Site, old: u8, new: u8, reason: RevokeReason) {
    site.must("otto", Action::KeyAdd { admin: name("otto"), key: new_key(new, KeyClass::Cli) }, &[old]);
    site.must("otto", Action::KeyRevoke { admin: name("otto"), key: public(old), reason }, &[new]);
}

fn change_lifetime(site: &mut Site, hours: u32) {
    site.must("olga", set(|provider| provider.valid_for_s = Some(hours * 3_600)), &[OLGA]);
}

#[test]
fn of_each_year_only_the_new_key_of_an_owner_stays_whole() {
    let mut site = site();
    let (mut earlier, mut sizes) = (vec![site.state.clone()], Vec::new());
    for year in 0..6 {
        replace_publisher(&mut site, 170 + year);
        replace_owner_key(
            &mut site,
            if year == 0 { OTTO } else { 179 + year },
            180 + year,
            RevokeReason::Retired,
        );
        change_lifetime(&mut site, 9 + u32::from(year));
        rotate(&mut site, 2);
        earlier.push(site.state.clone());
        wait_a_year(&mut site);
        let signing = rotate(&mut site, 14);
        tidy(&mut site);
        assert!(site.state.trust().sso_person(&login(&site, signing).credential, site.now).is_ok());
        for state in &earlier {
            assert_accepted(&site, state);
            assert_accepted(&restored(&site, state), state);
        }
        sizes.push(
            ["publisher.add", "publisher.remove", "sso.set", "key.add", "key.revoke"]
                .map(|it| count(&site, it)),
        );
    }
    let publishers = site.state.trust().publishers().len();
    assert_eq!(sizes[3..], [4, 5, 6].map(|keys| [publishers, 0, 2, keys, 1]));
    assert_eq!(site.state.trust().former_publishers().len(), 5);
    assert!(count(&site, "sso.rotate") <= 13);
    let as_admin = Action::KeyAdd { admin: name("olga"), key: new_key(170, KeyClass::Cli) };
    site.must_not("olga", as_admin, &[OLGA], "key_in_use");
}

#[test]
fn what_a_review_needs_stays_for_a_year_and_a_theft_for_good() {
    let mut site = site();
    rotate(&mut site, 1);
    (170..172).for_each(|seed| replace_publisher(&mut site, seed));
    replace_owner_key(&mut site, OTTO, 180, RevokeReason::Compromised);
    (180..182).for_each(|old| replace_owner_key(&mut site, old, old + 1, RevokeReason::Retired));
    change_lifetime(&mut site, 9);
    let counts = |site: &Site| ["publisher.remove", "sso.set", "key.revoke"].map(|it| count(site, it));
    let changed = site.state.trust().log().last().unwrap().index;
    rotate(&mut site, 14);
    tidy(&mut site);
    assert_eq!(counts(&site), [1, 2, 3]);
    assert!(!site.state.trust().before(changed).unwrap().sso().unwrap().keys.is_empty());
    wait_a_year(&mut site);
    rotate(&mut site, 1);
    tidy(&mut site);
    assert_eq!(counts(&site), [0, 1, 2]);
}

#[test]
fn settings_stay_while_an_order_or_the_present_keys_rest_on_them() {
    for (logs_in_before, logs_in_after, rotates, staying) in
        [(false, false, true, 1), (true, false, true, 2), (false, true, true, 2), (false, false, false, 2)]
    {
        let mut site = site();
        for logs_in in [logs_in_before, logs_in_after] {
            if logs_in {
                assert_eq!(login(&site, SIGNING).order(&mut site, create("blue")), "ok");
            }
            if count(&site, "sso.set") == 1 {
                change_lifetime(&mut site, 9);
            }
        }
        let dark = site.state.clone();
        wait_a_year(&mut site);
        rotate(&mut site, usize::from(rotates));
        tidy(&mut site);
        assert_eq!(count(&site, "sso.set"), staying, "{logs_in_before} {logs_in_after} {rotates}");
        assert_accepted(&site, &dark);
    }
}

#[test]
fn a_removed_provider_leaves_nothing_whole() {
    let mut site = site();
    site.must("olga", new_keys(vec![example::key(2)]), &[OLGA]);
    let dark = site.state.clone();
    site.must("olga", Action::SsoRemove { issuer: ISSUER.into() }, &[OLGA]);
    wait_a_year(&mut site);
    tidy(&mut site);
    assert_eq!(["sso.set", "sso.keys", "sso.remove"].map(|it| count(&site, it)), [0; 3]);
    assert_accepted(&site, &dark);
    assert_accepted(&restored(&site, &dark), &dark);
}

#[test]
fn a_door_cannot_drop_the_present_publisher_or_provider() {
    let mut site = site();
    replace_publisher(&mut site, 170);
    tidy(&mut site);
    let trust = site.state.trust();
    for (order, subject) in
        [("sso.set", "sign-on".to_owned()), ("publisher.add", format!("publisher:{}", public(170)))]
    {
        let mut log = trust.log().to_vec();
        let is_it = |envelope: Envelope| Intent::parse(envelope.payload()).unwrap().action.name() == order;
        let entry = log.iter_mut().rfind(|entry| Envelope::parse(&entry.envelope).is_ok_and(is_it)).unwrap();
        entry.envelope = format!("dropped change {} {subject} ", entry.digest).into_bytes();
        let error = replay_log(&charter(), &log).unwrap_err();
        assert_eq!(error.at, log.len() - 1, "{order}: {error}");
    }
}

#[test]
fn setting_the_time_does_not_skip_the_year() {
    let mut site = site();
    (170..172).for_each(|seed| replace_publisher(&mut site, seed));
    let seen_ms = site.state.log_time();
    site.now = site.now.plus(367 * DAY_MS);
    let jump = sign(&site.intent("olga", Action::TimeAssert { seen_ms }), &[OLGA]).to_bytes();
    site.apply(&Command::Intent(jump));
    assert_eq!(site.state.log_time(), site.now);
    tidy(&mut site);
    assert_eq!(count(&site, "publisher.remove"), 1);
    wait_a_year(&mut site);
    tidy(&mut site);
    assert_eq!(count(&site, "publisher.remove"), 0);
}

#[test]
fn a_removed_owners_key_keeps_one_signature_in_the_log() {
    let mut site = site();
    site.must("olga", add("nina", Role::Owner, vec![new_key(180, KeyClass::Cli)]), &[OLGA]);
    for key in (170..173).map(public) {
        site.must("nina", Action::PublisherAdd { publisher: name("builds"), key }, &[180]);
        site.must("nina", Action::PublisherRemove { key }, &[180]);
    }
    site.must("olga", remove("nina"), &[OLGA]);
    wait_a_year(&mut site);
    for _ in 0..2 {
        tidy(&mut site);
        assert_eq!(count(&site, "publisher.remove"), 1);
    }
}

#[test]
fn a_thief_cannot_compact_the_removal_of_a_publisher_away() {
    let mut site = site();
    (170..172).for_each(|seed| replace_publisher(&mut site, seed));
    let known = site.state.trust().clone();
    let mut log = known.log().to_vec();
    let removal = log.last_mut().unwrap();
    removal.envelope = format!("dropped change {} compaction ", removal.digest).into_bytes();
    let mut forged = TrustState::from_charter(&charter());
    log.iter().for_each(|entry| retrace(&mut forged, entry).unwrap());
    let intent = site.intent("olga", Action::TrustCompact { summary: forged.summary_digest() });
    let (digest, envelope) = (intent.digest(), sign(&intent, &[OLGA]).to_bytes());
    log.push(TrustEntry { parent: known.head(), digest, index: 1_000, log_time: site.now, envelope });
    let forged = replay_log(&charter(), &log).unwrap();
    assert!(forged.publishers().contains_key(&public(170)) && !forged.extends(&known));
}

#[test]
fn a_revocation_stays_if_a_former_fleet_may_have_had_its_key() {
    let (mut site, fleet) = (site(), Digest([9; 32]));
    let (head, limits) = (FleetHead { seq: 0, digest: fleet }, FleetLimits::default());
    let join = Action::FleetJoin { fleet, name: name("acme"), head, people: fleet, labels: vec![], limits };
    site.must("olga", join, &[OLGA]);
    replace_owner_key(&mut site, OTTO, 180, RevokeReason::Retired);
    site.must("olga", Action::FleetLeave { fleet }, &[OLGA]);
    site.must("otto", create("blue"), &[180]);
    (180..182).for_each(|old| replace_owner_key(&mut site, old, old + 1, RevokeReason::Retired));
    let dark = site.state.clone();
    wait_a_year(&mut site);
    tidy(&mut site);
    let revoked = whole(site.state.trust()).into_iter().filter_map(|action| match action {
        Action::KeyRevoke { key, .. } => Some(key),
        _ => None,
    });
    // The second is all that the present key has signed.
    assert_eq!(Vec::from_iter(revoked), [OTTO, 181].map(public));
    assert_accepted(&site, &dark);
}
