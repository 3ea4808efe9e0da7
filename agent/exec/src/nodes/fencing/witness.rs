//! The datagrams between nodes and their witnesses: a tag under the key of the node's record, then JSON.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha512_256};
use subtle::ConstantTimeEq as _;
use tokio::net::UdpSocket;
use tokio::time::timeout;

use super::record::Record;
use super::rules::{Silences, Witnesses};
use super::{random, uptime};
use crate::network::firewall::WITNESS_PORT;

/// How long answers are awaited.
const WAIT: Duration = Duration::from_secs(1);
const DATAGRAM_BYTES: usize = 512;
const TAG_BYTES: usize = 32;

/// What a witness is asked. It answers only to agree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Question {
    Renew,
    IsSilent,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Message {
    question: Question,
    node: String,
    witness: Ipv4Addr,
    nonce: String,
    is_answer: bool,
}

/// A keyed hash. SHA-512/256 is truncated, so it cannot be extended.
fn tag(key: &str, body: &[u8]) -> [u8; TAG_BYTES] {
    Sha512_256::new().chain_update(key).chain_update(b"\0qb/fence/1\0").chain_update(body).finalize().into()
}

impl Message {
    fn seal(&self, key: &str) -> Vec<u8> {
        let body = serde_json::json!(self).to_string().into_bytes();
        [&tag(key, &body)[..], &body[..]].concat()
    }

    /// The message and its key; none unless it is authentic.
    fn open<'a>(datagram: &[u8], key_of: impl FnOnce(&str) -> Option<&'a str>) -> Option<(Self, &'a str)> {
        let (sent, body) = datagram.split_at_checked(TAG_BYTES)?;
        let message: Self = serde_json::from_slice(body).ok()?;
        let key = key_of(&message.node)?;
        bool::from(sent.ct_eq(&tag(key, body))).then_some((message, key))
    }
}

/// Asks `all` about a node, and returns those that agree.
pub(super) async fn ask(question: Question, node: &str, key: &str, all: &Witnesses) -> Result<Witnesses> {
    let (socket, nonce) = (UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?, random()?);
    let message = |witness, is_answer| Message {
        question,
        node: node.to_owned(),
        witness,
        nonce: nonce.clone(),
        is_answer,
    };
    for witness in all {
        // A witness without a route is one that does not answer.
        _ = socket.send_to(&message(*witness, false).seal(key), (*witness, WITNESS_PORT)).await;
    }
    let (mut agreed, mut buffer) = (Witnesses::new(), [0; DATAGRAM_BYTES]);
    let collect = async {
        while agreed != *all
            && let Ok((length, _)) = socket.recv_from(&mut buffer).await
        {
            if let Some((answer, _)) = Message::open(&buffer[..length], |_| Some(key))
                && answer == message(answer.witness, true)
            {
                agreed.insert(answer.witness);
            }
        }
    };
    _ = timeout(WAIT, collect).await;
    Ok(agreed)
}

/// What a control plane node knows as a witness.
#[derive(Default)]
pub(super) struct Witness {
    address: Option<Ipv4Addr>,
    records: BTreeMap<String, Record>,
    pub(super) silences: Silences,
}

impl Witness {
    /// Takes its own address, and the records by node.
    pub(super) fn observe(&mut self, address: Ipv4Addr, records: BTreeMap<String, Record>, now: u64) {
        // Another machine may have renewed leases under this address.
        if self.address.replace(address) != Some(address) {
            self.silences = Silences::default();
        }
        self.silences
            .observe(records.iter().map(|(node, record)| (node.as_str(), record.serial.as_str())), now);
        self.records = records;
    }

    fn answer(&mut self, datagram: &[u8], now: u64) -> Option<Vec<u8>> {
        let records = &self.records;
        let (asked, key) = Message::open(datagram, |node| Some(records.get(node)?.key.as_str()))?;
        let agrees = match asked.question {
            _ if asked.is_answer || Some(asked.witness) != self.address => false,
            Question::Renew => self.silences.renew(&asked.node, now),
            Question::IsSilent => self.silences.is_silent(&asked.node, now),
        };
        agrees.then(|| Message { is_answer: true, ..asked }.seal(key))
    }
}

/// Answers until the socket fails.
pub(super) async fn serve(witness: &Mutex<Witness>) -> Result<std::convert::Infallible> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, WITNESS_PORT)).await;
    let socket = socket.with_context(|| format!("cannot listen on {WITNESS_PORT}/udp"))?;
    let mut buffer = [0; DATAGRAM_BYTES];
    loop {
        let (length, from) = socket.recv_from(&mut buffer).await?;
        let answer = witness.lock().answer(&buffer[..length], uptime());
        if let Some(answer) = answer {
            _ = socket.send_to(&answer, from).await;
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::super::rules::SILENCE_S;
    use super::*;

    #[test]
    fn a_witness_answers_authentic_questions_for_its_own_address() {
        let (own, other) = (Ipv4Addr::new(192, 0, 2, 1), Ipv4Addr::new(192, 0, 2, 2));
        let (record, _) = Record::new(&qb_drivers::kube::Node::default(), "k", &Witnesses::new(), &[]);
        let node = "n".repeat(253);
        let records = BTreeMap::from([(node.clone(), record)]);
        let ask = |question, witness, key: &str| {
            Message { question, node: node.clone(), witness, nonce: random().unwrap(), is_answer: false }
                .seal(key)
        };
        let mut witness = Witness::default();
        witness.observe(own, records.clone(), 0);
        let answer = witness.answer(&ask(Question::Renew, own, "k"), 1).unwrap();
        assert!(answer.len() < DATAGRAM_BYTES);
        for ignored in [answer, Vec::new(), ask(Question::Renew, own, "x"), ask(Question::Renew, other, "k")]
        {
            assert_eq!(witness.answer(&ignored, 2), None);
        }
        assert_eq!(witness.answer(&ask(Question::IsSilent, own, "k"), SILENCE_S), None);
        assert!(witness.answer(&ask(Question::IsSilent, own, "k"), SILENCE_S + 1).is_some());
        witness.observe(other, records, SILENCE_S + 1);
        assert_eq!(witness.answer(&ask(Question::IsSilent, other, "k"), SILENCE_S + 2), None);
    }
}
