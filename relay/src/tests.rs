//! What nobody sees from outside: how much the relay verifies, and whom it still counts.

use std::sync::Arc;
use std::time::Duration;

use qb_link::dial::{DialConfig, OuterTls, dial};
use qb_link::noise::StaticKey;
use qb_link::{AgentEnd, MuxEnd, Push, RelayMessage, Stream, handshake, mux, push};
use qb_model::action::{Action, KeyClass, NewKey};
use qb_model::charter::{Charter, CharterBody, CharterRelay, Founder};
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::intent::{Anchor, Expect, Intent};
use qb_model::trust::{TrustEntry, TrustState};
use qb_model::wire::Form;
use qb_model::{Digest, Millis, Nonce16, PublicKey};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpListener;
use tokio::time::timeout;

use crate::scope::Scope;
use crate::site::packed::PackedSite;
use crate::site::trust::{VerifiedSite, VerifyError};
use crate::site::views::StoredViews;
use crate::store::{NewSite, Store};
use crate::{Config, Relay, Timing, serve};

mod proofs;
mod snapshots;
mod views;

const NOW: Millis = Millis(1_750_000_000_000);

fn key(number: u8) -> SecretKey {
    SecretKey::from_bytes(&[number; 32])
}

/// The charter of a site that trusts a relay; its owner's key is number 1.
fn charter(name: &str, relay: PublicKey) -> Vec<u8> {
    let keys = vec![NewKey { key: key(1).public_key(), class: KeyClass::Cli, expires_ms: None }];
    let charter = CharterBody {
        v: 1,
        name: name.parse().expect("a name"),
        nonce: Nonce16([1; 16]),
        founders: vec![Founder { admin: "olga".parse().expect("a name"), name: "Olga".into(), keys }],
        recovery: None,
        relays: vec![CharterRelay { url: "https://relay.example".into(), key: relay }],
        issued_ms: NOW,
    };
    charter.sign(&[&key(1)]).to_bytes()
}

/// An entry that goes on from there: one more relay.
fn next(trust: &TrustState, number: u8) -> TrustEntry {
    entry(
        trust,
        Action::RelayAdd { url: format!("https://relay-{number}.example"), key: key(number).public_key() },
    )
}

/// The owner's order as the next entry.
fn entry(trust: &TrustState, action: Action) -> TrustEntry {
    let intent = Intent {
        v: 1,
        site: trust.site(),
        id: "01JD0000000000000000000000".parse().expect("a label"),
        by: "olga".parse().expect("a name"),
        issued_ms: NOW,
        expires_ms: Millis(NOW.0 + 3_600_000),
        anchor: Anchor { index: 1, hash: Digest([1; 32]) },
        after: None,
        expect: vec![Expect::Trust { hash: trust.head() }],
        action,
        note: None,
    };
    let envelope = intent.sign(&[&key(1)]).expect("an intent");
    let index = trust.log().last().map_or(2, |last| last.index + 1);
    TrustEntry {
        parent: trust.head(),
        digest: envelope.digest(),
        index,
        log_time: NOW,
        envelope: envelope.to_bytes(),
    }
}

#[test]
fn what_was_verified_is_not_verified_again() {
    let relay = key(2).public_key();
    let mut verified = VerifiedSite::verify(&charter("plant", relay), &[]).expect("a charter");
    let first = next(&verified.trust, 3);
    assert_eq!(verified.extend_trust(&[first]).expect("the first entry"), 1);
    // From another charter what is held does not follow: whoever verifies it again finds that out.
    verified.charter = Charter::verify(&charter("forge", relay)).expect("a charter");
    let second = next(&verified.trust, 4);
    assert_eq!(verified.extend_trust(&[second]).expect("what goes on"), 1);
    let (mut twice, again) = (verified.clone(), [verified.trust.log()[1].clone(), next(&verified.trust, 5)]);
    assert_eq!(twice.extend_trust(&again[..1]).expect("what the standby brings once more"), 0);
    assert_eq!(twice.extend_trust(&again).expect("the same, and one more"), 1);
    let whole = [verified.trust.log(), [next(&verified.trust, 5)].as_slice()].concat();
    assert_eq!(verified.extend_trust(&whole).expect("what is held, and one more"), 1);

    let head = verified.trust.head();
    let forged = TrustEntry { digest: Digest([0; 32]), ..next(&verified.trust, 6) };
    assert!(matches!(verified.extend_trust(&[forged]), Err(VerifyError::Trust(_))));
    assert_eq!(verified.trust.head(), head);
}

/// A site's trust after each of this many rotations of the provider's keys. Each log has dropped all but the last one.
fn rotations(charter: &[u8], count: u8) -> Vec<TrustState> {
    let order = qb_model::action::descriptions().into_iter().find(|order| order.class.name == "sso.set");
    let set = serde_json::from_value(order.expect("the order").example).expect("its example");
    let verified = |log: &[TrustEntry]| VerifiedSite::verify(charter, log).expect("a valid log").trust;
    let first = verified(&[entry(&verified(&[]), set)]);
    let (mut all, mut trust) = (Vec::new(), first.clone());
    for earlier in 0..count {
        let keys = vec![qb_model::sso::example::key(10 + earlier)];
        let rotation = entry(&trust, Action::SsoRotate { issuer: "https://login.example".into(), keys });
        let envelope = format!("dropped rotations {earlier}").into_bytes();
        let dropped =
            TrustEntry { parent: first.head(), digest: Digest([0; 32]), index: 3, log_time: NOW, envelope };
        let log = first.log().iter().cloned().chain((earlier > 0).then_some(dropped)).chain([rotation]);
        trust = verified(&Vec::from_iter(log));
        all.push(trust.clone());
    }
    all
}

#[tokio::test]
async fn instances_follow_a_log_that_drops_rotations_in_any_order() {
    let (dir, charter) = (tempfile::tempdir().expect("a directory"), charter("plant", key(2).public_key()));
    let (store, history) = (Store::open(dir.path()).expect("a database"), rotations(&charter, 9));
    let (id, org) = (history[0].site(), "acme".parse().expect("a name"));
    let (trust, signers) = (history[0].log().to_vec(), vec![key(1).public_key()]);
    let site = NewSite {
        id,
        org,
        charter: charter.clone(),
        registration: Vec::new(),
        trust,
        snapshot: None,
        signers,
        now: 1,
    };
    assert!(store.register(site).await.expect("a registration"));
    let mut linked = VerifiedSite::verify(&charter, history[0].log()).expect("a valid log");
    let mut other = linked.clone();
    // The relay misses some rotations, and the standby brings old ones late.
    for (sent, newest) in [(1, 1), (4, 4), (2, 4), (4, 4), (8, 8), (0, 8)] {
        let from = linked.trust.length() as usize;
        linked.extend_trust(history[sent].log()).expect("no fork");
        let (packed, snapshot) = PackedSite::with_snapshot(linked.clone());
        assert_eq!((packed.unpack(), packed.trust_length() as u64), (linked.clone(), linked.trust.length()));
        store.add_trust(id, from, history[sent].log().to_vec(), snapshot).await.expect("no other log");
        let row =
            store.site(id, (other.trust.length() as usize, 0)).await.expect("a read").expect("the site");
        if !row.trust.is_empty() {
            other.extend_trust(&row.trust).expect("what the first instance has stored");
        }
        let stored = store.site(id, (0, 0)).await.expect("a read").expect("the site").trust;
        assert!(
            [linked.trust.log(), other.trust.log(), &stored].iter().all(|log| *log == history[newest].log())
        );
    }
}

#[test]
fn a_roster_entry_may_be_newer_than_the_placeholder_that_a_restore_put_behind_it() {
    let charter = charter("plant", key(2).public_key());
    let mut log = rotations(&charter, 3)[2].log().to_vec();
    (log[1].index, log[2].index, log[2].log_time) = (10, 20, NOW.plus(2_000));
    let mut verified = VerifiedSite::verify(&charter, &log).expect("a valid log");
    let node = qb_model::NodeId(key(5).public_key().0);
    let revocation = Action::NodeRevoke { node, then: qb_model::action::RevokeMode::Wipe };
    let then = verified.trust.before(9).expect("the trust of its time");
    let envelope = entry(&then, revocation).envelope;
    let roster = vec![qb_link::RosterEntry { index: 9, log_time: NOW.plus(1_000), envelope }];
    verified.extend_roster(roster).expect("a valid entry");
    assert!(verified.roster.is_revoked(&node));
}

async fn hear(stream: &mut Stream) -> RelayMessage {
    let told = timeout(Duration::from_secs(10), push::read(stream, Form::First)).await;
    told.expect("the relay speaks").expect("a message").expect("the stream goes on")
}

#[tokio::test]
async fn a_link_that_says_nothing_is_counted_among_those_being_greeted() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let listen = listener.local_addr().expect("an address");
    let (dir, url) = (tempfile::tempdir().expect("a directory"), format!("http://{listen}"));
    let config = Config {
        listen,
        state: dir.path().to_owned(),
        url: url.clone(),
        tls: None,
        open: true,
        orgs: vec![],
        packages: dir.path().join("packages"),
        download_hosts: Vec::new(),
        timing: Timing::default(),
    };
    let relay = Relay::open(config).await.expect("a relay");
    let verified = VerifiedSite::verify(&charter("plant", relay.public_key()), &[]).expect("a charter");
    let site = verified.trust.site();
    relay.start_site(
        Scope::new("acme".parse().expect("a name"), site),
        verified.into(),
        StoredViews::default(),
    );
    tokio::spawn(serve(Arc::clone(&relay), listener, std::future::pending()));

    let way = DialConfig { url, proxy: None, outer: OuterTls::Any };
    let (io, target) = dial(&way).await.expect("a connection");
    let (signer, noise) = (key(5), StaticKey::generate().expect("random bytes"));
    let end = AgentEnd {
        signer: &signer,
        noise: &noise,
        site,
        incarnation: 1,
        epoch: 1,
        host: &target.authority,
        relay: relay.public_key(),
        versions: &[1],
    };
    let (stream, _) = handshake::connect(io, &end).await.expect("a welcome");
    let (mux, _incoming, driver) = mux::streams(stream, MuxEnd::Agent);
    tokio::spawn(driver);
    let mut stream = mux.open().await.expect("a stream");

    let mut message = Vec::new();
    push::write(&mut message, Form::First, &Push::Beat { log_time: NOW, agent: String::new() })
        .await
        .expect("a message");
    // The stream is there with its first byte, and the message is not.
    stream.write_all(&message[..1]).await.expect("a byte");
    stream.flush().await.expect("a byte");
    assert_eq!(hear(&mut stream).await, RelayMessage::Beat);
    assert_eq!(relay.limiters.handshakes.total(), 1);
    stream.write_all(&message[1..]).await.expect("the rest");
    stream.flush().await.expect("the rest");
    while !matches!(hear(&mut stream).await, RelayMessage::Held { .. }) {}
    assert_eq!(relay.limiters.handshakes.total(), 0);
}
