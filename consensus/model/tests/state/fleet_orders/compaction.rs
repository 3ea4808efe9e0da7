//! A log that is compacted with tiny limits, beside the whole one.

use std::collections::BTreeMap;
use std::sync::Arc;

use qb_model::action::{Action, KeyClass, RevokeReason, Role};
use qb_model::command::{Command, FleetCommand};
use qb_model::dsse::Signer as _;
use qb_model::fleet::checkpoint::{Checkpoint, SignedCheckpoint};
use qb_model::fleet::entry::{Binding, Body, Change, ListedSite, SignedEntry};
use qb_model::fleet::log::{FleetLog, OrderState, Retention};
use qb_model::fleet::step::{Order, Step};
use qb_model::fleet::sync::Offer;
use qb_model::ids::{Digest, SiteId};
use qb_model::trust::TrustEntry;

use super::{ANN, BOB, DAY, Fleet, addon, label};
use crate::support::{key, name, new_key};

const TINY: Retention = Retention { tail: 4, interval: 3, versions: 2 };
const APPLICATIONS: [&str; 3] = ["till", "stock", "menu"];

/// A fleet with the compacted logs of its relay and of a computer.
struct Aging {
    f: Fleet,
    relay: FleetLog,
    archive: BTreeMap<u64, SignedEntry>,
    reader: FleetLog,
    random: u64,
}

fn bytes(entries: &[Arc<SignedEntry>]) -> Vec<Vec<u8>> {
    entries.iter().map(|signed| signed.to_bytes()).collect()
}

fn person(admin: &str, seed: u8, role: Role, sites: &str, class: KeyClass) -> Body {
    let roles = vec![Binding { role, sites: sites.parse().unwrap() }];
    Body::People(Change::Add {
        admin: name(admin),
        name: admin.into(),
        roles,
        keys: vec![new_key(seed, class)],
    })
}

impl Aging {
    fn new(seed: u64) -> Self {
        let f = Fleet::compactable();
        Self { relay: f.log.clone(), reader: f.log.clone(), archive: BTreeMap::new(), f, random: seed }
    }

    fn below(&mut self, limit: u8) -> u8 {
        self.random =
            self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        u8::try_from((self.random >> 33) % u64::from(limit)).unwrap()
    }

    fn append(&mut self, by: (&str, u8), body: Body) -> u64 {
        let seq = self.f.append(by, body);
        self.follow();
        seq
    }

    /// Brings the compacted logs to the head of the whole one.
    fn follow(&mut self) {
        let entry = self.f.log.entries().last().unwrap().to_bytes();
        let archived = self.relay.append_and_compact(&entry, TINY).unwrap();
        self.archive.extend(archived.iter().map(|signed| (signed.entry().seq, SignedEntry::clone(signed))));
        self.reader.append_and_compact(&entry, TINY).unwrap();
    }

    fn order(&mut self, by: (&str, u8), step: Step) -> u64 {
        self.append(by, Body::Order(Box::new(self.f.draft(vec![step]))))
    }

    fn checkpoint(&self, log: &FleetLog, seed: u8) -> Option<SignedCheckpoint> {
        let mut envelope = Checkpoint::draft(log, &key(seed).public_key(), self.f.site.now)?;
        envelope.approve(&key(seed));
        Some(SignedCheckpoint::parse(&envelope.to_bytes()).unwrap())
    }

    /// The relay leaves out the first archived entry that the site lacks. The site does not get past it.
    fn skip_an_entry(&self) {
        let mut want = self.f.site.state.fleet_want().unwrap();
        let Some((_, skipped)) = self.archive.range(want.head.seq + 1..).next() else { return };
        want.head = skipped.head();
        let lie = Offer::with_archive(&want, &self.relay, &self.archive, &self.f.results, &mut |_| None);
        let mut site = self.f.site.clone();
        for piece in lie.unwrap().split() {
            site.propose(Command::Fleet(FleetCommand::Offer(piece)));
        }
        assert!(site.state.fleet_want().unwrap().head.seq < want.head.seq);
    }

    /// The site gets what it lacks, a few archived entries at a time.
    fn come_back(&mut self) {
        self.f.check_snapshot();
        self.skip_an_entry();
        loop {
            let want = self.f.site.state.fleet_want().unwrap();
            let batch = self.archive.range(want.head.seq + 1..).take(5).map(|(seq, it)| (*seq, it.clone()));
            let Some(offer) =
                Offer::with_archive(&want, &self.relay, &batch.collect(), &self.f.results, &mut |_| None)
            else {
                assert_eq!(want.head, self.f.log.head());
                return self.f.check_people();
            };
            self.f.deliver(offer);
        }
    }

    /// A new computer begins at a checkpoint. No relay can leave one of its entries out, or add one.
    fn new_computer(&mut self) {
        let (checkpoint, entries) =
            (self.checkpoint(&self.reader, ANN.1).unwrap(), bytes(self.relay.entries()));
        let read = |entries: &[Vec<u8>]| {
            FleetLog::resume(self.relay.id(), entries)
                .ok()
                .filter(|log| checkpoint.check_entries(log).is_ok())
        };
        let mut hidden = entries.clone();
        hidden.remove(usize::try_from(self.random >> 40).unwrap() % entries.len());
        assert!(read(&hidden).is_none());
        if let Some((seq, archived)) = self.archive.last_key_value() {
            let mut padded = entries.clone();
            padded.insert(
                self.relay.entries().partition_point(|it| it.entry().seq < *seq),
                archived.to_bytes(),
            );
            assert!(read(&padded).is_none());
        }
        self.reader = read(&entries).unwrap();
    }

    fn check(&self) {
        let whole = &self.f.log;
        assert_eq!(self.reader.entries(), self.relay.entries());
        for log in [&self.relay, &self.reader] {
            assert_eq!(
                (log.people(), log.sites(), log.channels()),
                (whole.people(), whole.sites(), whole.channels())
            );
            assert!(log.orders().iter().all(|(seq, state)| whole.orders()[seq] == *state));
        }
        let distrusts = |order: &Order| matches!(order.steps[0], Step::Do(Action::PublisherRemove { .. }));
        assert!(self.archive.values().filter_map(SignedEntry::order).all(|order| !distrusts(order)));
    }

    fn step(&mut self, newest: &mut BTreeMap<&'static str, u64>) {
        let (number, other) = (self.below(4), self.below(4));
        let site = SiteId(Digest([number; 32]));
        let head = self.f.log.head().seq;
        match self.below(23) {
            0..=8 => {
                let application = APPLICATIONS[usize::from(number) % APPLICATIONS.len()];
                let by = if other == 0 { ANN } else { BOB };
                newest.insert(application, self.order(by, addon(application, &format!("# {head}"))));
            }
            // Some of these conflict with the list, and so have no effect.
            9..=11 => {
                let labels = vec![label("since", &head.to_string())];
                let listed = |site, name: u8| ListedSite {
                    site,
                    name: self::name(&format!("shop-{name}")),
                    labels: labels.clone(),
                };
                let mut set = vec![listed(site, other)];
                set.extend((head.is_multiple_of(3)).then(|| listed(SiteId(Digest([9; 32])), 9)));
                let remove = Vec::from_iter(head.is_multiple_of(2).then_some(site));
                self.append(ANN, Body::Sites { set, remove });
            }
            12 => {
                self.append(ANN, Body::Sites { set: Vec::new(), remove: vec![site] });
            }
            13 => {
                let order = head.saturating_sub(u64::from(number * other));
                let controls = [Body::Withdraw { order }, Body::Resume { order, max_failures: None }];
                if !newest.values().any(|seq| *seq == order) {
                    self.append(ANN, controls[usize::from(other % 2)].clone());
                }
            }
            14 => {
                let (admin, seed) = (format!("temp-{head}"), u8::try_from(120 + head % 120).unwrap());
                let add = self.f.log.next(
                    name(ANN.0),
                    self.f.site.now,
                    person(&admin, seed, Role::Owner, "", KeyClass::Cli),
                );
                if self
                    .f
                    .log
                    .check_new(&add.sign(&[&key(ANN.1)]).unwrap().to_bytes(), self.f.site.now)
                    .is_ok()
                {
                    self.append(ANN, add.body);
                    let (checkpoint, now) = (self.checkpoint(&self.relay, seed).unwrap(), self.f.site.now);
                    assert!(checkpoint.check_signer(self.relay.people(), None, now).is_ok());
                    self.append(
                        ANN,
                        Body::People(Change::Remove { admin: name(&admin), reason: RevokeReason::Retired }),
                    );
                    assert!(checkpoint.check_signer(self.relay.people(), None, now).is_err());
                }
            }
            15 if number == 0 => {
                self.order(ANN, Step::Do(Action::PublisherRemove { key: key(77).public_key() }));
            }
            15 | 16 => self.new_computer(),
            // The relay is restored from the computer.
            17 => {
                self.relay = FleetLog::resume(self.relay.id(), bytes(self.reader.entries())).unwrap();
                assert_eq!(
                    FleetLog::retrace(self.relay.id(), bytes(self.reader.entries())).unwrap(),
                    self.relay
                );
            }
            18 if number == 0 => self.come_back(),
            // Guests come and go under a few names, and owners compact that.
            19 | 20 => {
                let (admin, reason) = (format!("guest-{number}"), RevokeReason::Retired);
                let change = match self.f.log.people().admins().contains_key(&name(&admin)) {
                    true => Body::People(Change::Remove { admin: name(&admin), reason }),
                    false => person(&admin, 80 + number, Role::Operator, "region=south", KeyClass::Cli),
                };
                self.append(ANN, change);
            }
            21 => {
                if self.f.refusal(ANN, Change::Compact {}).is_none() {
                    self.append(ANN, Body::People(Change::Compact {}));
                }
            }
            _ => self.f.wait(DAY / 24),
        }
    }
}

#[test]
fn readers_and_a_dark_site_agree_with_the_whole_log_across_every_compaction() {
    for seed in 0..12 {
        let (mut aging, mut newest) = (Aging::new(seed), BTreeMap::new());
        for _ in 0..150 {
            aging.step(&mut newest);
            aging.check();
        }
        aging.come_back();
        let applied = aging.f.applied();
        assert!(
            newest.values().all(|seq| applied.contains(seq) && aging.relay.get(*seq).is_some()),
            "seed {seed}"
        );
        assert!(aging.archive.len() > aging.relay.entries().len() / 2, "seed {seed}");
        assert!(aging.f.site.state.trust().log().iter().any(TrustEntry::is_short), "seed {seed}");
        let archived = Vec::from_iter(aging.archive.values().cloned());
        let whole = aging.reader.with_history(&archived).unwrap();
        assert_eq!((whole.entries(), whole.orders()), (aging.f.log.entries(), aging.f.log.orders()));
        assert!(aging.checkpoint(&whole, ANN.1).is_none());
        // Nothing before an entry that the relay withholds can be proved.
        let (withheld, others) = archived.split_last().unwrap();
        assert_eq!(aging.reader.with_history(others).unwrap().complete_from(), withheld.entry().seq + 1);
    }
}

#[test]
fn an_order_stays_until_it_expires_or_those_who_may_withdraw_it_replace_it() {
    let mut aging = Aging::new(0);
    aging.append(ANN, person("sam", 60, Role::Operator, "region=south", KeyClass::Automation));
    let own = aging.order(ANN, addon("till", "# ann"));
    aging.append(ANN, Body::Pause { order: own });
    let stolen = Vec::from_iter((0..40).map(|_| aging.order(("sam", 60), addon("till", "# sam"))));
    aging.new_computer();
    assert_eq!(aging.reader.orders()[&own], OrderState::Paused);
    assert!(aging.reader.is_archived(stolen[0]) && aging.reader.entries().len() <= 12);
    let withdrawal = aging.relay.next(name(ANN.0), aging.f.site.now, Body::Withdraw { order: stolen[0] });
    assert!(
        aging.relay.check_new(&withdrawal.sign(&[&key(ANN.1)]).unwrap().to_bytes(), aging.f.site.now).is_ok()
    );
    aging.f.wait(61 * DAY);
    for _ in 0..8 {
        aging.order(BOB, addon("stock", "# bob"));
    }
    assert!(aging.reader.is_archived(own));
}

#[test]
fn a_checkpoint_counts_only_for_those_who_have_no_more_rights_than_its_signer() {
    let mut aging = Aging::new(0);
    let people = [
        ("south", 60, Role::Operator, "region=south", KeyClass::Cli),
        ("north", 61, Role::Operator, "region=north", KeyClass::Cli),
        ("ci", 62, Role::Operator, "", KeyClass::Automation),
        ("viewer", 63, Role::Viewer, "", KeyClass::Cli),
        ("page", 64, Role::Owner, "", KeyClass::Browser),
    ];
    for (admin, seed, role, sites, class) in people {
        aging.append(ANN, person(admin, seed, role, sites, class));
    }
    let accepting = |aging: &Aging, checkpoint: &SignedCheckpoint| {
        let suits = |reader: &u8| {
            checkpoint
                .check_signer(aging.relay.people(), Some(&key(*reader).public_key()), aging.f.site.now)
                .is_ok()
        };
        Vec::from_iter([ANN.1, BOB.1, 60, 61, 62, 63, 64, 99].into_iter().filter(suits))
    };
    for (signer, readers) in [
        (ANN.1, &[ANN.1, BOB.1, 60, 61, 62, 63, 64, 99][..]),
        (BOB.1, &[BOB.1, 60, 61, 62, 63, 64]),
        (60, &[60, 63, 64]),
        (62, &[62, 63, 64]),
    ] {
        assert_eq!(
            accepting(&aging, &aging.checkpoint(&aging.relay, signer).unwrap()),
            readers,
            "by {signer}"
        );
    }
    assert!([63, 64, 99].into_iter().all(|signer| aging.checkpoint(&aging.relay, signer).is_none()));
    let earlier = aging.checkpoint(&aging.relay, 60).unwrap();
    let roles = vec![Binding { role: Role::Owner, sites: "".parse().unwrap() }];
    aging.append(ANN, Body::People(Change::Roles { admin: name("south"), roles }));
    assert_eq!(accepting(&aging, &earlier), [63, 64], "a promotion does not reach back");
}

#[test]
fn an_approved_entry_cannot_take_effect_twice_after_a_checkpoint() {
    let mut aging = Aging::new(0);
    aging.append(ANN, person("eve", 60, Role::Owner, "", KeyClass::Cli));
    let now = aging.f.site.now;
    let sign = |aging: &Aging, body| aging.f.log.next(name(ANN.0), now, body).sign(&[&key(ANN.1)]).unwrap();
    let approve = |log: &FleetLog, waiting| {
        let mut approval = log.approval(waiting, name("eve"), now)?;
        approval.approve(&key(60));
        log.check_new(&approval.to_bytes(), now)
    };
    let mut policy = sign(&aging, Body::People(Change::Policy { owners_needed: 2 }));
    policy.approve(&key(60));
    aging.f.log.append(&policy.to_bytes()).unwrap();
    aging.follow();
    aging.order(BOB, addon("till", "# first"));
    let opaque =
        Order { parts: Some(Digest([1; 32])), series: Some(name("shop")), ..aging.f.draft(Vec::new()) };
    let waiting = sign(&aging, Body::Order(Box::new(opaque.clone())));
    for version in 0..20 {
        aging.order(BOB, addon("till", &format!("# {version}")));
    }
    assert!(aging.relay.is_archived(4), "the entry that it was signed after");
    aging.f.log.append(&approve(&aging.relay, &waiting).unwrap().to_bytes()).unwrap();
    aging.follow();
    for _ in 0..20 {
        aging.append(BOB, Body::Order(Box::new(opaque.clone())));
    }
    aging.new_computer();
    assert_eq!(approve(&aging.reader, &waiting).unwrap_err().code(), "duplicate");
}

#[test]
fn twenty_people_who_are_replaced_four_times_use_a_small_part_of_their_room() {
    let mut f = Fleet::new();
    for seed in 120..220 {
        let admin = format!("person-{seed}");
        f.append(ANN, person(&admin, seed, Role::Operator, "region=south", KeyClass::Cli));
        let roles = vec![Binding { role: Role::Operator, sites: "".parse().unwrap() }];
        f.append(ANN, Body::People(Change::Roles { admin: name(&admin), roles }));
        f.append(ANN, Body::People(Change::Remove { admin: name(&admin), reason: RevokeReason::Retired }));
    }
    assert!((1..20).contains(&f.log.people().room_used()), "{}", f.log.people().room_used());
}
