//! Owners compact a fleet's changes of people, and sites keep them in a short form.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::action::{Action, COMPACT_LEVEL, FleetLimits, KeyClass, NewKey, RevokeReason, Role};
use qb_model::chain::verify_chain;
use qb_model::command::{Command, FleetCommand};
use qb_model::dsse::{Purpose, SecretKey, Signer as _};
use qb_model::envelope::Envelope;
use qb_model::fleet::entry::{Binding, Body, Change};
use qb_model::fleet::queue::Progress;
use qb_model::fleet::sync::Offer;
use qb_model::ids::Digest;
use qb_model::limits::{FLEET_PEOPLE_BYTES, OWN_KEYS};
use qb_model::proofs::verified::VerifiedSite;
use qb_model::state::SiteState;
use qb_model::trust::{TrustEntry, TrustFault, replay_log, retrace};
use sha2::{Digest as _, Sha256};

use super::short_entries::OTTO;
use super::{ANN, BOB, Fleet, addon, label};
use crate::support::site::{FIRST, Site};
use crate::support::{OLGA, authorized, key, name, new_key, node, public};

const EVE: (&str, u8) = ("eve", 60);

fn roles(role: Role, sites: &str) -> Vec<Binding> {
    vec![Binding { role, sites: sites.parse().unwrap() }]
}

fn add((admin, seed): (&str, u8), role: Role) -> Change {
    let keys = vec![new_key(seed, KeyClass::Cli)];
    Change::Add { admin: name(admin), name: admin.into(), roles: roles(role, ""), keys }
}

fn remove(admin: &str, reason: RevokeReason) -> Change {
    Change::Remove { admin: name(admin), reason }
}

/// One of more keys than there are seeds.
fn numbered_key(number: u64) -> NewKey {
    let secret = SecretKey::from_bytes(&Sha256::digest(number.to_be_bytes()).into());
    NewKey { key: secret.public_key(), class: KeyClass::Cli, expires_ms: None }
}

/// Eve has come, signed an order that stays in force, and gone. Bob has changed his key and his roles.
fn with_history() -> Fleet {
    let mut f = Fleet::compactable();
    f.change(ANN, add(EVE, Role::Operator));
    let order = f.append(EVE, Body::Order(Box::new(f.draft(vec![addon("till", "# eve")]))));
    f.sync();
    f.expect(order, Progress::Done, "");
    f.change(ANN, remove(EVE.0, RevokeReason::Retired));
    f.change(BOB, Change::KeyAdd { admin: name(BOB.0), key: new_key(61, KeyClass::Cli) });
    f.change(
        ANN,
        Change::KeyRevoke { admin: name(BOB.0), key: public(61), reason: RevokeReason::Compromised },
    );
    f.change(ANN, Change::Roles { admin: name(BOB.0), roles: roles(Role::Owner, "region=south") });
    f.change(ANN, add(OTTO, Role::Owner));
    f.sync();
    f
}

/// The same, and Ann and Otto must both sign.
fn with_quorum() -> Fleet {
    let mut f = with_history();
    let mut policy = f.proposal(Change::Policy { owners_needed: 2 });
    policy.approve(&key(OTTO.1));
    f.log.append(&policy.to_bytes()).unwrap();
    f.sync();
    f
}

#[test]
fn a_compaction_shortens_the_log_and_changes_no_trust_of_any_time() {
    let mut f = with_history();
    let before = f.trust().clone();
    f.compact();
    f.check_people();
    let after = f.trust();
    assert_eq!(f.short_entries(), 6, "all but the owners' entries");
    assert!(after.extends(&before) && after.is_compromised(&public(61)));
    for (whole, held) in before.log().iter().zip(after.log()) {
        let (then, now) = (before.before(whole.index + 1).unwrap(), after.before(held.index + 1).unwrap());
        assert_eq!((then.admins(), then.fleet()), (now.admins(), now.fleet()));
        assert!(!held.is_short() || held.envelope.len() * 3 < whole.envelope.len());
    }
    // A reader that has the whole entries needs only the compaction. One that lacks some needs the whole log.
    assert_eq!(after.entries_after(&before.head()).len(), 1);
    assert_eq!(after.entries_after(&before.log()[f.position(1)].parent), after.log());

    let (records, mut verified) = (
        Vec::from_iter(f.site.state.audit().iter().map(|record| (**record).clone())),
        VerifiedSite::new(&f.charter()),
    );
    records.iter().for_each(|record| verified.apply(record).unwrap());
    assert_eq!(&verified.trust, after);
    assert_eq!(verify_chain(f.site.id(), &f.charter(), &records).unwrap().trust_head, after.head());

    assert_eq!(f.refusal(ANN, Change::Compact {}).unwrap(), "nothing_to_compact");
    let stolen = Change::KeyAdd { admin: name(BOB.0), key: new_key(61, KeyClass::Cli) };
    assert_eq!(f.refusal(BOB, stolen).unwrap(), "key_revoked");
}

#[test]
fn short_entries_keep_their_bytes() {
    let mut f = with_history();
    f.compact();
    let short = f.trust().log().iter().filter(|entry| entry.is_short());
    let tails = Vec::from_iter(short.map(|entry| {
        let bytes = STANDARD.decode(entry.envelope.strip_prefix(b"shortened ").unwrap()).unwrap();
        assert_eq!(bytes[..32], entry.digest.0);
        STANDARD.encode(&bytes[32..])
    }));
    let expected = [
        "AQAAA2FubojE8sKxNAAAA2JvYgNCb2IBAQAB6yzxO/euOl9hQWih+wknLTl3HsS4UjcngV5GbK+O4WMCAA==",
        "AgAAA2FubtjT8sKxNAAAA2V2ZQNldmUBAQABVSb3QpQXEbO8UwukT/b22rDwq3Gvgy9Bp/47n9rtnGACAA==",
        "BAHukesFknyXQZmUAr7/3yHIz01hZ/+Tp2S/3Sa7o5sgsgADYW5uwNvywrE0AAEDZXZlAA==",
        "BQAAA2JvYsDb8sKxNAADA2JvYnDfniJ5rb7G0SvykhGEySIusk7YUgBb9kATn1LlnNmuAgA=",
        "BgAAA2FubsDb8sKxNAAEA2JvYnDfniJ5rb7G0SvykhGEySIusk7YUgBb9kATn1LlnNmuAQ==",
        "BwAAA2FubsDb8sKxNAACA2JvYgECDHJlZ2lvbj1zb3V0aA==",
    ];
    assert_eq!(tails, expected);
}

#[test]
fn owners_compact_with_their_quorum_and_only_what_all_of_them_have_seen() {
    let mut f = with_quorum();
    assert_eq!(f.refusal(BOB, Change::Compact {}).unwrap(), "role");
    assert_eq!(f.refusal(ANN, Change::Compact {}).unwrap(), "pending");
    let (addition, outdated) = (f.proposal(add(("ida", 63), Role::Viewer)), f.proposal(Change::Compact {}));
    f.log.append(&f.approval(&addition, None).to_bytes()).unwrap();
    assert_eq!(f.log.check_proposal(&outdated.to_bytes(), f.site.now).unwrap_err().code(), "stale_trust");
    f.log.append(&f.approval(&f.proposal(Change::Compact {}), None).to_bytes()).unwrap();
    f.sync();
    f.check_people();
    assert_eq!(f.short_entries(), 7, "also the approved one");
}

#[test]
fn one_of_two_owners_cannot_use_the_others_proposals_to_vouch_for_made_up_entries() {
    let f = with_quorum();
    let after = |log: Vec<TrustEntry>, waiting: &Envelope| {
        let approval = f.approval(waiting, log.last().map(|last| last.digest));
        f.extended(log, approval.digest(), approval.to_bytes())
    };
    let log = after(f.made_up(add(("mallory", 66), Role::Operator), None), &f.proposal(Change::Compact {}));
    assert!(f.fault(&log).contains("have changed since this compaction was signed"), "{}", f.fault(&log));

    // Otto gives Bob a key of his own, approves Bob's promotion, and signs the compaction twice.
    let own_key = Change::KeyAdd { admin: name(BOB.0), key: new_key(66, KeyClass::Cli) };
    let promotion = f.proposal(Change::Roles { admin: name(BOB.0), roles: roles(Role::Owner, "") });
    let log = after(f.made_up(own_key, None), &promotion);
    let log = f.vouched_by(log, OTTO.0, &[OTTO.1, 66]);
    assert!(f.fault(&log).contains("a later owner needs its signatures"), "{}", f.fault(&log));

    // Ann once wanted to add Bob as an owner. His name is taken, so Otto removes him first.
    let log =
        after(f.made_up(remove(BOB.0, RevokeReason::Retired), None), &f.proposal(add(BOB, Role::Owner)));
    let log = f.vouched_by(log, OTTO.0, &[OTTO.1, BOB.1]);
    assert!(f.fault(&log).contains("a later owner needs its signatures"), "{}", f.fault(&log));
}

#[test]
fn entries_stay_whole_while_their_person_owns_all_sites_or_if_qb_did_not_write_them() {
    let mut f = Fleet::compactable();
    let (bob, all) = (name(BOB.0), |role| roles(role, ""));
    f.change(ANN, add(("ida", 63), Role::Viewer));
    f.change(ANN, Change::Roles { admin: bob.clone(), roles: all(Role::Owner) });
    f.change(BOB, Change::KeyAdd { admin: bob.clone(), key: new_key(61, KeyClass::Cli) });
    f.change(ANN, Change::Roles { admin: bob, roles: all(Role::Viewer) });
    f.change(ANN, remove(BOB.0, RevokeReason::Retired));
    let spaced = f.log.next(name(ANN.0), f.site.now, Body::People(add(EVE, Role::Viewer)));
    let spaced =
        Envelope::sign(Purpose::FleetEntry, serde_json::to_vec_pretty(&spaced).unwrap(), &[&key(ANN.1)]);
    f.log.append(&spaced.to_bytes()).unwrap();
    f.compact();
    f.check_people();
    assert_eq!(Vec::from_iter((0..=8).filter(|seq| f.trust().log()[f.position(*seq)].is_short())), [2]);
}

#[test]
fn a_door_cannot_make_up_a_short_entry() {
    let f = with_history();
    let friend = add(("mallory", 66), Role::Operator);
    assert_eq!(f.fault(&f.made_up(friend.clone(), None)), TrustFault::Dropped.to_string());
    assert!(f.fault(&f.vouched(f.made_up(friend.clone(), None), BOB)).contains("role"));
    // Only owners could vouch for it, who could have signed it as well.
    replay_log(&f.charter(), &f.vouched(f.made_up(friend, None), ANN)).unwrap();
    for (change, signer) in [
        (add(("mallory", 66), Role::Owner), ("mallory", 66)),
        (Change::KeyAdd { admin: name(ANN.0), key: new_key(66, KeyClass::Cli) }, (ANN.0, 66)),
        (remove("otto", RevokeReason::Retired), ANN),
        (Change::Policy { owners_needed: 2 }, ANN),
    ] {
        assert!(f.fault(&f.vouched(f.made_up(change, None), signer)).contains("needs its signatures"));
    }
}

#[test]
fn a_door_and_a_former_owner_cannot_put_a_short_entry_in_place_of_the_removal() {
    let mut f = with_history();
    let before = f.clone();
    f.change(ANN, remove("otto", RevokeReason::Retired));
    let hidden = before.made_up(add(("ida", 63), Role::Viewer), Some(f.log.head().digest));
    let mut shown = before.trust().clone();
    assert!(retrace(&mut shown, hidden.last().unwrap()).is_err());
    assert!(f.fault(&f.vouched(hidden, OTTO)).contains("does not follow"));
}

#[test]
fn short_entries_need_their_compaction_before_the_site_joins_again() {
    let mut f = Fleet::compactable();
    let first = f.position(1);
    f.site.must("olga", Action::FleetLeave { fleet: f.log.id() }, &[OLGA]);
    f.site.must("olga", f.log.join(vec![label("region", "south")], FleetLimits::default()), &[OLGA]);
    f.compact();
    f.check_people();
    let mut log = f.trust().log().to_vec();
    assert_eq!((f.short_entries(), log[first].is_short()), (1, false));
    log[first].envelope = log.iter().find(|entry| entry.is_short()).unwrap().envelope.clone();
    assert!(f.fault(&log).contains("no compaction vouches"), "{}", f.fault(&log));
}

#[test]
fn a_site_rises_to_level_4_only_for_a_compaction_that_owners_have_signed() {
    let mut f = Fleet::new();
    let compaction = Body::People(Change::Compact {});
    let forged = f.log.next(name(ANN.0), f.site.now, compaction.clone()).sign(&[&key(66)]).unwrap();
    assert!(
        !f.site.state.needs_compact_level(&Offer { entries: vec![forged.to_bytes()], ..Offer::default() })
    );
    f.append(ANN, compaction);
    let offer = f.offer().unwrap();
    assert!(f.site.state.needs_compact_level(&offer));
    f.site.ignored(Command::Fleet(FleetCommand::Offer(offer)));
    f.site.propose(Command::Level(COMPACT_LEVEL));
    f.sync();
    f.check_people();
}

#[test]
fn a_backup_from_before_a_compaction_is_restored_and_the_site_compacts_its_own_log() {
    let mut f = with_history();
    let backup = f.site.state.clone();
    f.change(ANN, remove(BOB.0, RevokeReason::Retired));
    f.compact();
    for seed in 80..84 {
        let (admin, keys) = (name(&format!("guest-{seed}")), vec![new_key(seed, KeyClass::Cli)]);
        let added =
            Action::AdminAdd { admin: admin.clone(), name: "A guest".into(), role: Role::Viewer, keys };
        f.site.must("olga", added, &[OLGA]);
        f.site.must("olga", Action::AdminRemove { admin, reason: RevokeReason::Retired }, &[OLGA]);
    }
    f.site.must("olga", Action::TrustCompact { summary: f.trust().summary_digest() }, &[OLGA]);
    f.check_people();

    let newest = f.site.state.clone();
    f.site.state = SiteState::over_backup(&backup, Some(&newest)).unwrap();
    let (node, host) = (node(FIRST), authorized(FIRST).host);
    let restore = Action::SiteRestore { epoch: 1, node, host, backup: Digest([7; 32]), force: true };
    let envelope = f.site.intent("olga", restore).sign(&[&key(OLGA)]).unwrap().to_bytes();
    f.site.state = f.site.state.begin_epoch(&envelope, f.site.now).unwrap();
    assert_eq!(f.trust().admins(), newest.trust().admins());
    assert_eq!(&replay_log(&f.charter(), f.trust().log()).unwrap(), f.trust());
}

#[test]
fn a_fleet_that_compacts_outlives_its_first_room_and_a_new_site_joins_it() {
    let (mut f, mut changes) = (Fleet::compactable(), 0);
    // Bob replaces a key of his own, as often as he may between two compactions.
    while changes < 2_400 {
        let key = numbered_key(changes);
        let added = Change::KeyAdd { admin: name(BOB.0), key: key.clone() };
        if changes % u64::from(2 * OWN_KEYS) == 0 && changes > 0 {
            assert_eq!(f.refusal(BOB, added.clone()).unwrap(), "own_keys");
            f.change(ANN, Change::Compact {});
        }
        f.change(BOB, added);
        f.change(BOB, Change::KeyRevoke { admin: name(BOB.0), key: key.key, reason: RevokeReason::Retired });
        changes += 2;
    }
    let whole: usize = f.log.entries().iter().map(|entry| entry.to_bytes().len()).sum();
    assert!(whole as u64 > FLEET_PEOPLE_BYTES && f.log.people().room_compacted() < 35, "{whole}");

    f.site = Site::with_blue(3, &[102], &[103]);
    f.site.propose(Command::Level(COMPACT_LEVEL));
    f.site.must("olga", f.log.join(Vec::new(), FleetLimits::default()), &[OLGA]);
    f.sync();
    f.check_people();
    assert!(f.trust().usage().1 * 2 < whole, "{:?} of {whole}", f.trust().usage());
    let order = f.append(BOB, Body::Order(Box::new(f.draft(vec![addon("till", "# bob")]))));
    f.sync();
    f.expect(order, Progress::Done, "");
}
