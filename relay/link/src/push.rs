//! The push stream: messages that agent and relay send without a request. Each message is its length (4 bytes, big endian)
//! and a body in the encoding of the link's version.
//!
//! Rule for changing this file: both ends may have different versions. Fields are added as [`qb_model::wire`] says.
//! Variants are only added, at the end, and are sent only to an end whose version knows them.

use std::io;

use qb_model::statement::SignedBytes;
use qb_model::trust::TrustEntry;
use qb_model::wire::{Form, append_body, body_exact};
use qb_model::{Digest, Millis, NodeId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use crate::limits::{
    ENTRY_BYTES, HINT_ADDRESSES, HINT_BYTES, HINTS, PUSH_BATCH_BYTES, PUSH_BYTES, RECORD_BYTES, RECORDS_SINCE,
};

/// An accepted intent that changed memberships: `site.found`, `node.authorize` or `node.revoke`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RosterEntry {
    /// Its record in the audit chain.
    pub index: u64,
    /// Log time when it was applied.
    pub log_time: Millis,
    /// The intent's envelope.
    pub envelope: Vec<u8>,
}

/// Addresses of members, and the voters. They are hints: a handshake proves who answers at an address.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hints {
    /// Members with addresses, at most [`HINTS`] with at most [`HINT_ADDRESSES`] each.
    pub members: Vec<(NodeId, Vec<String>)>,
    /// Who votes.
    pub voters: Vec<NodeId>,
}

impl Hints {
    /// Removes entries beyond the limits.
    pub fn bounded(mut self) -> Self {
        self.members.truncate(HINTS);
        for (_, addresses) in &mut self.members {
            addresses.retain(|address| address.len() <= HINT_BYTES);
            addresses.truncate(HINT_ADDRESSES);
        }
        self.voters.truncate(HINTS);
        self
    }
}

/// What a waiting node needs to join after its authorization, in addition to the trust log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admission {
    /// The audit record of its authorization.
    pub index: u64,
    /// The envelope of the intent that names it.
    pub envelope: Vec<u8>,
    /// Members to connect to.
    pub hints: Hints,
}

/// The audit record that a receipt names. With it, the relay extends its copy of the audit without a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextRecord {
    /// The head of the audit chain before it.
    pub previous: Digest,
    /// The record as the API shows it.
    #[serde(with = "serde_bytes")]
    pub json: Vec<u8>,
}

/// Messages of the agent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Push {
    /// Keep-alive.
    Beat {
        /// The site's time.
        log_time: Millis,
        /// The version of the agent.
        #[serde(default)]
        agent: String,
    },
    /// Entries of the trust log that the relay lacks; verified as a whole when `more` is false.
    Trust {
        /// Entries, oldest first.
        entries: Vec<TrustEntry>,
        /// Whether further ones follow.
        more: bool,
    },
    /// Entries of the roster that the relay lacks.
    Roster {
        /// Entries by index.
        entries: Vec<RosterEntry>,
        /// Whether further ones follow.
        more: bool,
    },
    /// A signed receipt for an intent (`receipt.v1`).
    Receipt(SignedBytes),
    /// An event.
    Event {
        /// When.
        at: Millis,
        /// `intent`, `node`, `cluster`, `raft`, `mesh`, `alert`, `step`.
        kind: String,
        /// What it is about.
        subject: String,
        /// The sentence.
        text: String,
    },
    /// The views of the site changed.
    Changed,
    /// A node that waits to be let in knocks through the relay: a `knock.v1` whose listener is the
    /// relay's key and whose nonce is the handshake's hash. Its first message, so that it takes no
    /// gateway's place.
    Knock(SignedBytes),
    /// Addresses of members, for nodes that are authorized through the relay.
    Members(Hints),
    /// A receipt with its audit record.
    ReceiptWithRecord(SignedBytes, NextRecord),
}

impl Push {
    /// The message for a relay that speaks `version`: a record that is too new or too large is left out.
    pub(crate) fn for_version(self, version: u16) -> Self {
        match self {
            Self::ReceiptWithRecord(receipt, record)
                if version < RECORDS_SINCE || record.json.len() > RECORD_BYTES =>
            {
                Self::Receipt(receipt)
            }
            other => other,
        }
    }
}

/// Messages of the relay.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RelayMessage {
    /// Keep-alive.
    Beat,
    /// How far it has the site's trust log and roster: the agent sends what comes after.
    Held {
        /// The head of its trust log.
        trust: Digest,
        /// The index of its last roster entry, 0 for none.
        roster: u64,
    },
    /// The link ends, for this reason.
    Bye {
        /// Stable code.
        code: String,
        /// The sentence.
        text: String,
    },
    /// To a node that waits and was let in, or that was revoked: entries of the trust log, oldest first,
    /// before the [`RelayMessage::Admit`] or [`RelayMessage::Revoked`] that ends them.
    Trust(Vec<TrustEntry>),
    /// To a waiting node: an administrator authorized it. The node verifies that itself.
    Admit(Box<Admission>),
    /// To a node that was revoked, after the [`RelayMessage::Trust`] that it rests on: the envelope of the intent.
    /// It verifies that by itself, and obeys.
    Revoked(Vec<u8>),
}

/// The form of messages on a link of that version.
pub fn form(version: u16) -> Form {
    if version < 2 { Form::First } else { Form::Sized }
}

/// The end of a push stream that writes.
#[derive(Debug)]
pub struct Writer<S> {
    io: S,
    form: Form,
}

impl<S: AsyncWrite + Unpin> Writer<S> {
    /// Writes on a link of that version.
    pub fn new(io: S, version: u16) -> Self {
        Self { io, form: form(version) }
    }

    /// Writes one message, without flushing it.
    ///
    /// # Errors
    /// The stream failed, or the message is over [`PUSH_BYTES`].
    pub async fn write<T: Serialize + Sync>(&mut self, message: &T) -> io::Result<()> {
        write(&mut self.io, self.form, message).await
    }

    /// Sends what was written.
    ///
    /// # Errors
    /// The stream failed.
    pub async fn flush(&mut self) -> io::Result<()> {
        self.io.flush().await
    }
}

/// Writes one message, without flushing it.
///
/// # Errors
/// The stream failed, or the message is over [`PUSH_BYTES`].
pub async fn write<S, T>(io: &mut S, form: Form, message: &T) -> io::Result<()>
where
    S: AsyncWrite + Unpin,
    T: Serialize + Sync,
{
    let bytes = append_body(form, message, Vec::new()).map_err(io::Error::other)?;
    let too_long = || io::Error::new(io::ErrorKind::InvalidInput, "a message is over 160 KiB");
    let length =
        u32::try_from(bytes.len()).ok().filter(|_| bytes.len() <= PUSH_BYTES).ok_or_else(too_long)?;
    io.write_all(&[&length.to_be_bytes()[..], &bytes].concat()).await
}

/// Reads one message; none at the end of the stream. Not cancel-safe: a reader that stops in the
/// middle has lost the stream.
///
/// # Errors
/// The stream failed, or holds no message of at most [`PUSH_BYTES`].
pub async fn read<S, T>(io: &mut S, form: Form) -> io::Result<Option<T>>
where
    S: AsyncRead + Unpin,
    T: DeserializeOwned,
{
    let broken = |what: &'static str| io::Error::new(io::ErrorKind::InvalidData, what);
    let length = match io.read_u32().await {
        Ok(length) => length,
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    };
    let length = usize::try_from(length).ok().filter(|l| *l <= PUSH_BYTES);
    let length = length.ok_or_else(|| broken("a pushed message is over 160 KiB"))?;
    let mut bytes = vec![0; length];
    io.read_exact(&mut bytes).await?;
    body_exact(form, &bytes).map(Some).map_err(|_| broken("a pushed message cannot be read"))
}

/// What is sent in parts: an envelope, and a few numbers.
pub trait Enveloped {
    /// The envelope.
    fn envelope(&self) -> &[u8];
}

impl Enveloped for TrustEntry {
    fn envelope(&self) -> &[u8] {
        &self.envelope
    }
}

impl Enveloped for RosterEntry {
    fn envelope(&self) -> &[u8] {
        &self.envelope
    }
}

/// The size of an entry, as both sender and receiver count it against their limits.
fn bytes_of(entry: &impl Enveloped) -> usize {
    entry.envelope().len() + ENTRY_BYTES
}

/// Entries that are buffered until their last batch arrives, and their size.
#[derive(Debug)]
pub struct Parts<T> {
    entries: Vec<T>,
    bytes: usize,
}

impl<T> Default for Parts<T> {
    fn default() -> Self {
        Self { entries: Vec::new(), bytes: 0 }
    }
}

impl<T: Enveloped> Parts<T> {
    /// Keeps further entries. False if all of them count more than `limit`.
    #[must_use = "ignoring the result lets memory grow without limit"]
    pub fn add(&mut self, entries: Vec<T>, limit: usize) -> bool {
        self.bytes += entries.iter().map(bytes_of).sum::<usize>();
        self.entries.extend(entries);
        self.bytes <= limit
    }

    /// Takes them all out.
    pub fn take(&mut self) -> Vec<T> {
        std::mem::take(self).entries
    }
}

/// Splits a trust log into messages. No entries give no messages.
pub fn trust_batches(entries: Vec<TrustEntry>) -> Vec<Push> {
    let parts = batches(entries);
    parts.into_iter().map(|(entries, more)| Push::Trust { entries, more }).collect()
}

/// Splits a trust log into messages to a node that is let in. No entries give no messages.
pub fn relay_trust_batches(entries: Vec<TrustEntry>) -> Vec<RelayMessage> {
    let parts = batches(entries);
    parts.into_iter().map(|(entries, _)| RelayMessage::Trust(entries)).collect()
}

/// Splits a roster into messages. No entries give no messages.
pub fn roster_batches(entries: Vec<RosterEntry>) -> Vec<Push> {
    let parts = batches(entries);
    parts.into_iter().map(|(entries, more)| Push::Roster { entries, more }).collect()
}

fn batches<T: Enveloped>(entries: Vec<T>) -> Vec<(Vec<T>, bool)> {
    let mut parts: Vec<(Vec<T>, bool)> = Vec::new();
    let mut room = 0;
    for entry in entries {
        let bytes = bytes_of(&entry);
        match parts.last_mut() {
            Some((part, _)) if bytes <= room => {
                room -= bytes;
                part.push(entry);
            }
            last => {
                if let Some((_, more)) = last {
                    *more = true;
                }
                room = PUSH_BATCH_BYTES.saturating_sub(bytes);
                parts.push((vec![entry], false));
            }
        }
    }
    parts
}
