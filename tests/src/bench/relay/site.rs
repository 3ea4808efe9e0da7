//! A site that exists only towards a relay: two keys of nodes, and a founding that an owner signed.

use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_link::{
    Admission, DialConfig, Hints, NextRecord, OuterTls, RosterEntry, Source, Uplink, UplinkConfig,
    UplinkHandle,
};
use qb_model::action::{Action, AuthorizedNode, KeyClass, Label, NewKey};
use qb_model::charter::{CharterBody, CharterRelay, Founder};
use qb_model::command::{Command, Found};
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::envelope::Envelope;
use qb_model::intent::{Anchor, Intent};
use qb_model::outcome::Outcome;
use qb_model::state::SiteState;
use qb_model::statement::{Receipt, SignedBytes, Statement as _};
use qb_model::trust::TrustEntry;
use qb_model::{Digest, Generation, Millis, Name, NodeId, Nonce, Nonce16, PublicKey};
use serde_json::json;

use crate::relay::Relay;
use crate::signing::now;

/// A founded site of two nodes that says nothing.
pub(in crate::bench) struct Idle {
    nodes: [Arc<SecretKey>; 2],
    owner: SecretKey,
    number: u16,
    state: SiteState,
    founding: Vec<u8>,
    relay: PublicKey,
    /// An org belongs to whoever founds it: each site has its own.
    org: Name,
    /// Head and JSON of each audit record.
    audit: Mutex<Vec<(Digest, String)>>,
}

fn key(site: u16, part: u8) -> SecretKey {
    let mut seed = [part; 32];
    seed[..2].copy_from_slice(&site.to_be_bytes());
    SecretKey::from_bytes(&seed)
}

impl Idle {
    pub(in crate::bench) fn found(number: u16, url: &str, relay: PublicKey) -> Result<Self> {
        let key = |part| key(number, part);
        let (nodes, owner) = ([Arc::new(key(1)), Arc::new(key(2))], key(3));
        let own = NewKey { key: owner.public_key(), class: KeyClass::Cli, expires_ms: None };
        let admin = "bench".parse()?;
        let founder = Founder { admin, name: "Bench".into(), keys: vec![own] };
        let charter = CharterBody {
            v: 1,
            name: format!("site-{number}").parse()?,
            nonce: Nonce16([7; 16]),
            founders: vec![founder],
            recovery: None,
            relays: vec![CharterRelay { url: url.into(), key: relay }],
            issued_ms: now(),
        };
        let charter = charter.sign(&[&owner]).to_bytes();
        let mut state = SiteState::new(&charter)?;
        let authorized = |part: usize| -> Result<AuthorizedNode> {
            let node = NodeId(nodes[part].public_key().0);
            let knock = Digest([9; 32]);
            Ok(AuthorizedNode { node, host: format!("n{part}").parse()?, knock })
        };
        let mut both = vec![authorized(0)?, authorized(1)?];
        both.sort_by_key(|n| n.node);
        let founding = order(&state, 0, Action::SiteFound { nodes: both })?.sign(&[&owner])?.to_bytes();
        let found = Found { charter, envelope: founding.clone(), at: now() };
        let entry = Command::Found(found).encode()?;
        state.apply(1, &entry)?;
        ensure!(state.founded(), "a site of the bench is not founded");
        let org = format!("org-{number}").parse()?;
        Ok(Self { nodes, owner, number, state, founding, relay, org, audit: Mutex::default() })
    }

    /// Its id.
    pub(in crate::bench) fn id(&self) -> qb_model::SiteId {
        self.state.site()
    }

    /// What `qb relay register` presents.
    pub(in crate::bench) fn registration(&self) -> Result<Vec<u8>> {
        let action = Action::RelayRegister { org: self.org.clone(), key: self.relay };
        let intent = order(&self.state, 1, action)?.sign(&[&self.owner])?.to_bytes();
        let form = json!({ "v": 1, "charter": String::from_utf8(self.state.charter().to_vec())?,
            "trust": self.state.trust().log(), "intent": String::from_utf8(intent)? });
        Ok(serde_json::to_vec(&form)?)
    }

    /// Its owner's key.
    pub(super) fn owner_key(&self) -> SecretKey {
        key(self.number, 3)
    }

    /// A signed intent. Each number gives another.
    pub(super) fn label(&self, number: u32) -> Result<Vec<u8>> {
        let labels = vec![Label { key: "rack".to_owned(), value: format!("r{number}") }];
        let action = Action::NodeLabel { node: NodeId(self.nodes[0].public_key().0), labels };
        Ok(order(&self.state, number, action)?.sign(&[&self.owner])?.to_bytes())
    }

    /// Adds an intent to the audit. Returns the first node's word that it was accepted, and a record of the real size.
    pub(super) fn accept(&self, envelope: &[u8]) -> Result<(SignedBytes, NextRecord)> {
        self.accept_into(&mut self.audit.lock().unwrap_or_else(PoisonError::into_inner), envelope)
    }

    /// The same with another audit.
    pub(super) fn accept_into(
        &self,
        audit: &mut Vec<(Digest, String)>,
        envelope: &[u8],
    ) -> Result<(SignedBytes, NextRecord)> {
        let intent = Envelope::parse(envelope)?.digest();
        let (previous, index) = (audit.last().map_or(self.id().0, |(head, _)| *head), audit.len() as u64 + 1);
        let record = STANDARD.encode([envelope, &intent.0, &intent.0, &[0; 16]].concat());
        let json =
            json!({ "number": index, "index": index, "at": now(), "by": "bench", "outcome": "accepted",
            "sentence": "set the label rack of n0", "digest": intent, "head": intent, "record": record })
            .to_string();
        audit.push((intent, json.clone()));
        let (node, outcome) =
            (NodeId(self.nodes[0].public_key().0), Outcome::Accepted { generation: Generation(1) });
        let receipt = Receipt { v: 1, site: self.id(), node, intent, outcome, index, head: intent };
        Ok((receipt.sign(&*self.nodes[0]), NextRecord { previous, json: json.into_bytes() }))
    }

    /// The JSON of its audit from a record on.
    pub(super) fn audit_from(&self, number: usize) -> String {
        let audit = self.audit.lock().unwrap_or_else(PoisonError::into_inner);
        let records =
            Vec::from_iter(audit.iter().skip(number.saturating_sub(1)).map(|(_, json)| json.as_str()));
        let (site, head) = (json!(self.id()), json!(audit.last().map_or(self.id().0, |(head, _)| *head)));
        format!(r#"{{"v":1,"site":{site},"charter":"","records":[{}],"head":{head}}}"#, records.join(","))
    }

    /// The link of a node, which is not started yet.
    pub(super) fn uplink(self: &Arc<Self>, node: usize, relay: &Relay) -> Result<(Uplink, UplinkHandle)> {
        let dial = DialConfig { url: relay.url(), proxy: None, outer: OuterTls::Any };
        let config = UplinkConfig {
            dial,
            relay: relay.key,
            site: self.state.site(),
            signer: self.nodes[node].clone(),
            incarnation: 1,
            source: self.clone(),
        };
        Ok(Uplink::new(config)?)
    }
}

/// An intent as it would be signed now.
fn order(state: &SiteState, number: u32, action: Action) -> Result<Intent> {
    let (index, hash) = state.chain_head();
    let names_trust = qb_model::trust::required(&action).names_trust;
    let expect = names_trust.then(|| qb_model::intent::Expect::Trust { hash: state.trust().head() });
    let anchor = if state.founded() { Anchor { index, hash } } else { Anchor::founding(state.site()) };
    Ok(Intent {
        v: 1,
        site: state.site(),
        id: ulid::Ulid::from_parts(now().0, u128::from(number)).to_string().parse()?,
        by: "bench".parse()?,
        issued_ms: now(),
        expires_ms: now().plus(3_600_000),
        anchor,
        after: None,
        expect: expect.into_iter().collect(),
        action,
        note: None,
    })
}

impl Source for Idle {
    fn log_time(&self) -> Millis {
        self.state.log_time()
    }
    fn epoch(&self) -> u64 {
        self.state.epoch()
    }
    fn trust_after(&self, _: &Digest) -> Vec<TrustEntry> {
        // The relay has it from the registration.
        Vec::new()
    }
    fn roster_after(&self, index: u64) -> Vec<RosterEntry> {
        let founding =
            RosterEntry { index: 1, log_time: self.state.log_time(), envelope: self.founding.clone() };
        if index == 0 { vec![founding] } else { Vec::new() }
    }
    fn knock(&self, _: PublicKey, _: Nonce) -> Option<SignedBytes> {
        None
    }
    fn hints(&self) -> Option<Hints> {
        None
    }
    fn admitted(&self, _: Admission, _: Vec<TrustEntry>) {}
    fn revoked(&self, _: Vec<u8>, _: Vec<TrustEntry>) {}
}
