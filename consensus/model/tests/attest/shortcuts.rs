//! Chains of voters over many years: how long they get, and who can still follow them.

use std::collections::BTreeSet;

use qb_model::attest::{Link, Unverified, VoterSet, continues, countersigners, shorten};
use qb_model::dsse::Purpose;
use qb_model::ids::NodeId;
use qb_model::limits::VOTER_LINKS;
use qb_model::statement::{Statement as _, Voters};

use super::site::{A, B, C, D, Votes, X, set, signed_by};
use crate::support::node;

/// A site whose voters change at random. Machines are known by the seeds of their keys.
struct History {
    random: u64,
    first: VoterSet,
    machines: Vec<u8>,
    revoked: BTreeSet<NodeId>,
    voters: Vec<u8>,
    /// Every link that was ever signed.
    all: Vec<Link>,
    /// The chain as the leader keeps it, and its sets.
    links: Vec<Link>,
    sets: Vec<VoterSet>,
}

impl History {
    fn new(seed: u64, machines: u8, voters: usize) -> Self {
        let first = VoterSet::founding(Votes::founded().site(), [node(1)]);
        let mut history = Self {
            random: seed,
            sets: vec![first.clone()],
            first,
            machines: (1..=machines).collect(),
            revoked: BTreeSet::new(),
            voters: vec![1],
            all: Vec::new(),
            links: Vec::new(),
        };
        history.hand_over(history.machines[..voters].to_vec(), 0, false);
        history
    }

    fn pick(&mut self, from: &[u8]) -> u8 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        from[usize::try_from(self.random >> 33).unwrap() % from.len()]
    }

    /// Gives the vote of a machine that is off to another one.
    fn replace_voter(&mut self, off: u8, with_countersignatures: bool) {
        let others = Vec::from_iter(self.machines.iter().copied().filter(|it| !self.voters.contains(it)));
        let next = self.pick(&others);
        let voters = self.voters.iter().map(|it| if *it == off { next } else { *it }).collect();
        self.hand_over(voters, off, with_countersignatures);
    }

    fn hand_over(&mut self, voters: Vec<u8>, off: u8, with_countersignatures: bool) {
        let body = self.end().link_to(&set(&voters)).to_body();
        self.voters.retain(|it| *it != off);
        let mut link = signed_by(Purpose::Voters, &body, &self.voters);
        if with_countersignatures {
            let mut online = Vec::from_iter(self.machines.iter().map(|it| (*it, node(*it))));
            online.retain(|(seed, _)| *seed != off);
            let asked = countersigners(&self.sets, &link, |id| online.iter().any(|(_, it)| it == id));
            let seeds = Vec::from_iter(online.iter().filter(|it| asked.contains(&it.1)).map(|it| it.0));
            link.signatures.extend(signed_by(Purpose::Voters, &body, &seeds).signatures);
        }
        self.all.push(link.clone());
        self.links.push(link);
        self.links = shorten(&self.first, &self.links).unwrap();
        self.sets = self.first.clone().path(&self.links).unwrap();
        self.voters = voters;
        assert_eq!(self.end().seq, self.all.len() as u64);
    }

    /// Replaces the oldest machine for good.
    fn retire(&mut self) {
        self.machines.push(self.machines.last().unwrap() + 1);
        let old = self.machines.remove(0);
        self.revoked.insert(node(old));
        if self.voters.contains(&old) {
            self.replace_voter(old, true);
        }
    }

    fn reboot(&mut self, with_countersignatures: bool) {
        let off = self.pick(&self.voters.clone());
        self.replace_voter(off, with_countersignatures);
    }

    fn end(&self) -> &VoterSet {
        self.sets.last().unwrap()
    }
}

#[test]
fn a_chain_grows_with_retired_machines_and_every_spare_can_follow_it() {
    for (seed, machines, voters) in [(1, 4, 3), (2, 12, 3), (3, 9, 5)] {
        let mut history = History::new(seed, machines, voters);
        let mut spares = Vec::new();
        for week in 0..560 {
            history.reboot(true);
            if week % 35 == 34 {
                history.retire();
            }
            if week % 19 == 0 {
                spares.push((history.sets.clone(), history.revoked.clone()));
            }
            // The last links stay while the only machine that could skip them is off.
            assert!(history.links.len() <= history.revoked.len() + 4, "seed {seed}, week {week}");
        }
        assert!(history.all.len() > VOTER_LINKS);
        assert_eq!(shorten(&history.first, &history.all).unwrap(), history.links, "seed {seed}");
        for (known, revoked) in &spares {
            let is_revoked = |id: &NodeId| revoked.contains(id);
            assert!(continues(known, &history.links, history.end(), is_revoked), "seed {seed}: {known:?}");
        }
    }
}

#[test]
fn a_full_chain_of_an_earlier_release_gets_short_without_new_signatures() {
    let mut history = History::new(4, 6, 3);
    while history.all.len() < VOTER_LINKS {
        history.reboot(false);
    }
    let sets = history.first.clone().path(&history.all).unwrap();
    let short = shorten(&history.first, &history.all).unwrap();
    assert!(short.len() < 10, "{}", short.len());
    assert_eq!(history.first.clone().walk(&short).ok().as_ref(), sets.last());
    for known in (1..=sets.len()).step_by(37) {
        assert!(continues(&sets[..known], &short, history.end(), |_| false), "{known}");
    }
}

#[test]
fn a_link_skips_only_forward_and_with_a_majority() {
    let mut votes = Votes::three();
    let three = votes.at.clone();
    votes.grow(&[B, C, D], &[B, C]);
    let good = votes.at.link_to(&set(&[A, C, D]));
    let skip = |body: &Voters, by: &[u8]| three.skip_to(&signed_by(Purpose::Voters, &body.to_body(), by));
    assert_eq!(skip(&good, &[A, B]).unwrap().seq, 3);
    assert!(matches!(skip(&good, &[C, D, X]), Err(Unverified::LinkFew { seq: 3, .. })));
    for body in [
        Voters { seq: 1, ..good.clone() },
        Voters { seq: 2, ..good.clone() },
        Voters { epoch: 1, ..good.clone() },
        Voters { previous: three.digest, ..good.clone() },
    ] {
        assert!(matches!(skip(&body, &[A, B, C]), Err(Unverified::Link { .. })), "{body:?}");
    }
}

#[test]
fn a_signature_that_is_not_valid_shortens_nothing() {
    let mut votes = Votes::three();
    votes.grow(&[B, C, D], &[A, B, C]);
    let first = VoterSet::founding(votes.site(), [node(A)]);
    assert_eq!(shorten(&first, &votes.links).unwrap(), votes.links[1..]);
    votes.links[1].signatures[0].sig.0[0] ^= 1;
    assert_eq!(shorten(&first, &votes.links).unwrap(), votes.links);
}

#[test]
fn a_member_follows_no_chain_of_a_revoked_founder_and_none_that_goes_back() {
    let mut votes = Votes::three();
    votes.grow(&[B, C, D], &[B, C]);
    let first = VoterSet::founding(votes.site(), [node(A)]);
    let known = first.clone().path(&votes.links).unwrap();
    let follows = |links: &[Link], revoked: u8| {
        continues(&known, links, &first.clone().walk(links).unwrap(), |id| *id == node(revoked))
    };
    let direct = [signed_by(Purpose::Voters, &votes.at.link_to(&set(&[X])).to_body(), &[A])];
    assert!(follows(&direct, D) && !follows(&direct, A));

    // An invented past does not help, whoever signs it.
    let past = signed_by(Purpose::Voters, &first.link_to(&set(&[X])).to_body(), &[A]);
    assert!(!follows(&[past, signed_by(Purpose::Voters, &direct[0].body, &[X])], D));
    assert!(follows(&votes.links, A) && !follows(&votes.links[..1], D));
}
