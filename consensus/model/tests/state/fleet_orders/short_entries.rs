//! How tests compact a fleet's people, and what a door can make up.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::action::COMPACT_LEVEL;
use qb_model::charter::Charter;
use qb_model::command::Command;
use qb_model::envelope::Envelope;
use qb_model::fleet::entry::{Body, Change, Entry};
use qb_model::ids::Digest;
use qb_model::proofs::attest::{Attestation, Proof};
use qb_model::trust::{TrustEntry, TrustState, replay_log};
use serde_json::Value;

use super::{ANN, Fleet};
use crate::support::{key, name};

/// The second owner.
pub(super) const OTTO: (&str, u8) = ("otto", 62);

impl Fleet {
    /// A fleet whose site can take a compaction.
    pub(super) fn compactable() -> Self {
        let mut fleet = Self::new();
        fleet.site.propose(Command::Level(COMPACT_LEVEL));
        fleet
    }

    pub(super) fn change(&mut self, by: (&str, u8), change: Change) {
        self.append(by, Body::People(change));
    }

    pub(super) fn refusal(&self, (by, seed): (&str, u8), change: Change) -> Option<String> {
        let entry = self.log.next(name(by), self.site.now, Body::People(change)).sign(&[&key(seed)]).unwrap();
        self.log.check_new(&entry.to_bytes(), self.site.now).err().map(|error| error.code().to_owned())
    }

    pub(super) fn compact(&mut self) {
        self.change(ANN, Change::Compact {});
        self.sync();
    }

    pub(super) fn trust(&self) -> &TrustState {
        self.site.state.trust()
    }

    pub(super) fn charter(&self) -> Charter {
        Charter::verify(self.trust().charter()).unwrap()
    }

    pub(super) fn short_entries(&self) -> usize {
        self.trust().log().iter().filter(|entry| entry.is_short()).count()
    }

    /// Asserts that replicas, executors, relays and readers of the fleet's log all come to the site's people.
    pub(super) fn check_people(&self) {
        let (trust, charter) = (self.trust(), self.charter());
        self.check_snapshot();
        let proof = Proof {
            charter: trust.charter().to_vec(),
            trust: trust.log().to_vec(),
            founding: None,
            roster: Vec::new(),
            voters: Vec::new(),
            checkpoint: None,
            why: None,
        };
        assert_eq!(&replay_log(&charter, &Attestation::from(&proof).decode().unwrap().trust).unwrap(), trust);
        assert_eq!(trust.fleet().unwrap().people.as_ref(), Some(self.log.people()));
    }

    /// The log with a short entry that a door has made up at its end, and the digest that it claims if not its own.
    pub(super) fn made_up(&self, change: Change, claimed: Option<Digest>) -> Vec<TrustEntry> {
        let next = self.log.next(name(ANN.0), self.site.now, Body::People(change.clone()));
        let entry = Entry { parent: next.people, ..next };
        let digest = claimed.unwrap_or(entry.sign(&[]).unwrap().digest());
        let header = (entry.seq, None::<Digest>, None::<Digest>, entry.by, entry.issued_ms);
        let short = postcard::to_vec(&(digest, header, None::<()>, change)).unwrap();
        self.extended(
            self.trust().log().to_vec(),
            digest,
            format!("shortened {}", STANDARD.encode(short)).into(),
        )
    }

    pub(super) fn extended(
        &self,
        mut log: Vec<TrustEntry>,
        digest: Digest,
        envelope: Vec<u8>,
    ) -> Vec<TrustEntry> {
        let (parent, index) = log.last().map(|last| (last.head(), last.index + 1)).unwrap();
        log.push(TrustEntry { parent, digest, index, log_time: self.site.now, envelope });
        log
    }

    /// A log that ends with a people entry, and then a compaction that a person has signed.
    pub(super) fn vouched(&self, log: Vec<TrustEntry>, (by, seed): (&str, u8)) -> Vec<TrustEntry> {
        self.vouched_by(log, by, &[seed])
    }

    pub(super) fn vouched_by(&self, log: Vec<TrustEntry>, by: &str, seeds: &[u8]) -> Vec<TrustEntry> {
        let next = self.log.next(name(by), self.site.now, Body::People(Change::Compact {}));
        let mut envelope =
            Entry { people: log.last().unwrap().digest, seq: 1_000, ..next }.sign(&[]).unwrap();
        seeds.iter().for_each(|seed| envelope.approve(&key(*seed)));
        self.extended(log, envelope.digest(), envelope.to_bytes())
    }

    /// An entry that Ann has signed.
    pub(super) fn proposal(&self, change: Change) -> Envelope {
        self.log.next(name(ANN.0), self.site.now, Body::People(change)).sign(&[&key(ANN.1)]).unwrap()
    }

    /// Otto's approval, at the head of the log or after a made-up entry.
    pub(super) fn approval(&self, waiting: &Envelope, made_up: Option<Digest>) -> Envelope {
        let body = Body::Approved { payload: STANDARD.encode(waiting.payload()) };
        let next = self.log.next(name(OTTO.0), self.site.now, body);
        let entry = made_up.map_or(next.clone(), |people| Entry { people, seq: next.seq + 1, ..next });
        let json = |envelope: &Envelope| serde_json::from_slice::<Value>(&envelope.to_bytes()).unwrap();
        let mut outer = json(&entry.sign(&[]).unwrap());
        outer["signatures"] = json(waiting)["signatures"].take();
        let mut approval = Envelope::parse(outer.to_string().as_bytes()).unwrap();
        approval.approve(&key(OTTO.1));
        approval
    }

    pub(super) fn fault(&self, log: &[TrustEntry]) -> String {
        replay_log(&self.charter(), log).unwrap_err().why.to_string()
    }

    /// The position in the trust log of the fleet's entry with this number.
    pub(super) fn position(&self, seq: u64) -> usize {
        let digest = self.log.get(seq).unwrap().digest();
        self.trust().log().iter().position(|entry| entry.digest == digest).unwrap()
    }
}
