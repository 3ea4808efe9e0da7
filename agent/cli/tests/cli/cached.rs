//! How `qb` keeps its verified site up to date, at a door with the real state machine behind it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use axum::extract::{Query, State};
use axum::routing::{get, post};
use axum::{Json, Router};
use bytes::Bytes;
use qb_cli::local::keyfile::KeyFile;
use qb_cli::text::now;
use qb_model::action::{Action, AuthorizedNode, Label};
use qb_model::attest::{Attestation, KeySignature, Proof, SignedBody};
use qb_model::command::{Command, Found};
use qb_model::dsse::{Purpose, SecretKey, Signer as _};
use qb_model::envelope::Envelope;
use qb_model::intent::{Anchor, Expect, Intent};
use qb_model::key::Signature;
use qb_model::state::{Applied, SiteState};
use qb_model::statement::{Checkpoint, Statement as _};
use qb_model::{Digest, backup};
use qb_portal::view::{AuditExport, IntentView};
use zeroize::Zeroizing;

use crate::door::{Ran, charter, command, qb};
use crate::log::audit_view;
use crate::made;

/// A site of one node.
struct Site {
    founder: SecretKey,
    state: SiteState,
    /// The state of the last checkpoint.
    signed: SiteState,
    /// The first record that is still kept.
    oldest: u64,
    /// The first record of each request.
    requested: Vec<u64>,
    /// Labels that somebody else sets just before the next intent arrives.
    rival: Option<&'static str>,
    /// Answers that had the trust log.
    logs_sent: usize,
}

type Shared = State<Arc<Mutex<Site>>>;

impl Site {
    fn sign(&self, action: Action) -> Vec<u8> {
        let (index, hash) = self.state.chain_head();
        let intent = Intent {
            v: 1,
            site: self.state.site(),
            id: format!("{index:026}").parse().unwrap(),
            by: "mira".parse().unwrap(),
            issued_ms: now(),
            expires_ms: now().plus(600_000),
            anchor: Anchor { index, hash },
            after: None,
            expect: Vec::from_iter(
                qb_model::trust::required(&action)
                    .names_trust
                    .then(|| Expect::Trust { hash: self.state.trust().head() }),
            ),
            action,
            note: None,
        };
        intent.sign(&[&self.founder]).unwrap().to_bytes()
    }

    fn apply(&mut self, command: &Command) -> Applied {
        self.state.apply(self.state.applied() + 1, &command.encode().unwrap()).unwrap().0
    }

    fn set_labels(&mut self, text: &str) {
        let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
        let labels = pairs.map(|(key, value)| Label { key: key.into(), value: value.into() }).collect();
        let envelope = self.sign(Action::NodeLabel { node: made::waiting_node(1).id, labels });
        self.apply(&Command::Intent(envelope));
    }

    fn labels(&self) -> String {
        let labels = self.state.nodes().values().flat_map(|node| &node.labels);
        Vec::from_iter(labels.map(|label| format!("{}={}", label.key, label.value))).join(" ")
    }

    fn checkpoint(&mut self) {
        self.signed = self.state.clone();
    }

    fn attestation(&self) -> Attestation {
        let (state, voter) = (&self.signed, SecretKey::from_bytes(&[1; 32]));
        let checkpoint = Checkpoint {
            v: 1,
            site: state.site(),
            epoch: 0,
            index: state.applied(),
            term: 1,
            log_time: now(),
            chain_head: state.chain_head().1,
            trust_head: state.trust().head(),
            state_hash: state.digest(),
            voters_seq: 0,
        };
        let body = checkpoint.to_body();
        let sig = Signature(voter.sign(Purpose::Checkpoint, &body));
        Attestation::from(&Proof {
            charter: state.charter().to_vec(),
            trust: state.trust().log().to_vec(),
            founding: state.audit().first().map(|record| record.body.clone()),
            roster: vec![],
            voters: vec![],
            checkpoint: Some(SignedBody {
                body,
                signatures: vec![KeySignature { key: voter.public_key(), sig }],
            }),
            why: None,
        })
    }
}

fn known_log(query: &BTreeMap<String, String>) -> Option<Digest> {
    query.get("trust_log").map(|digest| digest.parse().unwrap())
}

async fn attestation(
    State(site): Shared,
    Query(query): Query<BTreeMap<String, String>>,
) -> Json<Attestation> {
    let mut site = site.lock().unwrap();
    let mut attestation = site.attestation();
    site.logs_sent += usize::from(!attestation.leave_out(known_log(&query)));
    Json(attestation)
}

async fn signed_state(State(site): Shared, Query(query): Query<BTreeMap<String, String>>) -> Vec<u8> {
    let mut site = site.lock().unwrap();
    let whole = backup::write(&site.attestation(), &site.signed);
    let sent = backup::for_reader(&whole, known_log(&query)).unwrap();
    site.logs_sent += usize::from(sent == backup::without_history(&whole).unwrap());
    sent
}

/// Pages of two records.
async fn audit(State(site): Shared, Query(query): Query<BTreeMap<String, u64>>) -> Json<AuditExport> {
    let mut site = site.lock().unwrap();
    site.requested.push(query["from"]);
    let (state, from) = (&site.state, query["from"].max(site.oldest));
    let records = state.audit().iter().filter(|r| r.index >= from).take(2).map(|r| audit_view(r)).collect();
    Json(AuditExport {
        v: 1,
        site: state.site(),
        charter: String::new(),
        records,
        head: state.chain_head().1,
    })
}

async fn submit(State(site): Shared, bytes: Bytes) -> Json<IntentView> {
    let mut site = site.lock().unwrap();
    if let Some(labels) = site.rival.take() {
        site.set_labels(labels);
    }
    let Applied::Intent { digest, outcome, index } = site.apply(&Command::Intent(bytes.to_vec())) else {
        panic!("a site of feature level 1 cannot read this intent");
    };
    site.checkpoint();
    let intent = Intent::parse(Envelope::parse(&bytes).unwrap().payload()).unwrap();
    let mut view = IntentView { index: Some(index), ..made::intent(digest, &intent, None) };
    view.settle(&outcome, true);
    Json(view)
}

struct Door {
    folder: tempfile::TempDir,
    site: Arc<Mutex<Site>>,
    _runtime: tokio::runtime::Runtime,
}

impl Door {
    /// Three records, all covered by a checkpoint. The node has the label `a=1`.
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let charter = charter(folder.path()).envelope().to_vec();
        let key = KeyFile::load(&folder.path().join("config/keys/lyon.key")).unwrap();
        let founder = key.open(|| Ok(Zeroizing::new(String::new()))).unwrap();
        let (state, node) = (SiteState::new(&charter).unwrap(), made::waiting_node(1));
        let mut site = Site {
            founder,
            signed: state.clone(),
            state,
            oldest: 1,
            requested: vec![],
            rival: None,
            logs_sent: 0,
        };
        let nodes = vec![AuthorizedNode { node: node.id, host: node.name, knock: Digest([0; 32]) }];
        let envelope = site.sign(Action::SiteFound { nodes });
        site.apply(&Command::Found(Found { charter, envelope, at: now() }));
        site.set_labels("a=0");
        site.set_labels("a=1");
        site.checkpoint();
        let site = Arc::new(Mutex::new(site));
        let router = Router::new()
            .route("/v1/sites/{site}/attestation", get(attestation))
            .route("/v1/sites/{site}/audit", get(audit))
            .route("/v1/sites/{site}/state", get(signed_state))
            .route("/v1/sites/{site}/nodes", get(|| async { Json(serde_json::json!([])) }))
            .route("/v1/sites/{site}/intents", post(submit))
            .with_state(Arc::clone(&site));
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let _guard = runtime.enter();
        let listener = tokio::net::UnixListener::bind(folder.path().join("door.sock")).unwrap();
        runtime.spawn(qb_portal::serve(listener, router, std::future::pending()));
        Self { folder, site, _runtime: runtime }
    }

    fn site(&self) -> MutexGuard<'_, Site> {
        self.site.lock().unwrap()
    }

    fn label(&self, label: &str) -> Ran {
        qb(self.folder.path(), &["node", "label", "lyon-r1-01", label, "-y"])
    }

    /// Has `qb` verify the site, and returns the pages that it asked for.
    fn verify(&self) -> Vec<u64> {
        self.site().requested.clear();
        let ran = qb(self.folder.path(), &["policy", "show"]);
        assert_eq!(ran.code, 0, "{ran:?}");
        self.site().requested.clone()
    }
}

#[test]
fn only_new_records_are_read_and_a_damaged_cache_is_rebuilt() {
    let door = Door::new();
    assert_eq!((door.verify(), door.verify()), (vec![1, 3], vec![3]));
    let file = door.folder.path().join("config/known/lyon.verified");
    let mut bytes = std::fs::read(&file).unwrap();
    bytes[40] ^= 1;
    std::fs::write(&file, bytes).unwrap();
    assert_eq!(door.verify(), [1, 3]);
}

#[test]
fn records_after_the_checkpoint_are_used_but_not_cached() {
    let door = Door::new();
    let honest = door.site().state.clone();
    door.site().set_labels("a=invented");
    door.verify();
    door.site().state = honest;
    door.site().set_labels("a=2");
    let ran = door.label("a=3");
    assert!(ran.code == 0 && ran.err.contains("~ a: 2 -> 3"), "{ran:?}");
}

#[test]
fn nothing_is_signed_over_another_history() {
    let door = Door::new();
    let earlier = door.site().state.clone();
    door.site().set_labels("a=2");
    door.site().checkpoint();
    door.site().state = earlier.clone();
    let withheld = door.label("b=1");
    assert!(withheld.code == 3 && withheld.err.contains("the head that the voters signed"), "{withheld:?}");

    let honest = door.site().signed.clone();
    door.site().state = honest;
    door.verify();
    door.site().state = earlier;
    door.site().set_labels("a=forked");
    let forked = door.label("b=1");
    assert!(forked.code == 3 && forked.err.contains("record 4 differs"), "{forked:?}");
    assert_eq!(door.site().labels(), "a=forked");
}

#[test]
fn a_site_that_dropped_old_records_is_verified_by_its_signed_state() {
    let door = Door::new();
    door.site().oldest = 3;
    let ran = door.label("b=2");
    assert_eq!((ran.code, door.site().labels().as_str()), (0, "a=1 b=2"), "{ran:?}");
}

#[test]
fn of_two_changes_at_once_both_hold_unless_they_name_the_same_label() {
    let door = Door::new();
    door.site().rival = Some("a=2");
    let other = door.label("b=1");
    assert_eq!((other.code, door.site().labels().as_str()), (0, "a=2 b=1"), "{other:?}");
    door.site().rival = Some("a=2 b=5");
    let same = door.label("b=2");
    assert_eq!((same.code, door.site().labels().as_str()), (3, "a=2 b=5"), "{same:?}");
}

#[test]
fn several_runs_at_once_share_the_cache() {
    let door = Door::new();
    let start =
        |label| command(door.folder.path(), &["node", "label", "lyon-r1-01", label, "-y"]).spawn().unwrap();
    let codes = ["b=1", "c=1", "d=1"].map(start).map(|mut run| run.wait().unwrap().code());
    assert_eq!((codes, door.site().labels().as_str()), ([Some(0); 3], "a=1 b=1 c=1 d=1"));
    assert_ne!(door.verify()[0], 1);
}

#[test]
fn a_later_step_of_apply_overwrites_nothing_that_changed_after_the_plan() {
    for (rival, code, labels) in [("a=2", 3, "a=2"), ("a=1 b=2", 0, "a=3 b=2")] {
        let door = Door::new();
        let first = made::waiting_node(0);
        let nodes = vec![AuthorizedNode { node: first.id, host: first.name, knock: Digest([1; 32]) }];
        let envelope = door.site().sign(Action::NodeAuthorize { nodes });
        door.site().apply(&Command::Intent(envelope));
        let file = door.folder.path().join("site.yaml");
        std::fs::write(&file, "nodes: {lyon-r1-00: {labels: {z: '1'}}, lyon-r1-01: {labels: {a: '3'}}}")
            .unwrap();
        door.site().rival = Some(rival);
        let ran = qb(door.folder.path(), &["apply", "-f", file.to_str().unwrap(), "-y"]);
        let all = door.site().labels();
        assert!(ran.code == code && all.contains("z=1") && all.contains(labels), "{all}: {ran:?}");
    }
}

#[test]
fn a_long_trust_log_is_sent_only_when_it_has_changed() {
    let door = Door::new();
    let add_publishers = |seeds: std::ops::Range<u8>| {
        let mut site = door.site();
        for seed in seeds {
            let key = SecretKey::from_bytes(&[seed; 32]).public_key();
            let envelope =
                site.sign(Action::PublisherAdd { publisher: format!("p{seed}").parse().unwrap(), key });
            site.apply(&Command::Intent(envelope));
            let envelope = site.sign(Action::PublisherRemove { key });
            site.apply(&Command::Intent(envelope));
        }
        site.checkpoint();
    };
    add_publishers(50..60);
    door.site().oldest = 3;
    for (label, sent) in [("a=2", 1), ("a=3", 1)] {
        let ran = door.label(label);
        assert!(ran.code == 0 && door.site().logs_sent == sent, "{ran:?}");
    }
    add_publishers(60..61);
    let ran = door.label("a=4");
    assert!(ran.code == 0 && door.site().logs_sent == 2, "{ran:?}");
    assert_eq!(door.site().labels(), "a=4");
}
