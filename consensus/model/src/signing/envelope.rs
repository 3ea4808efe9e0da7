//! The DSSE envelope: exact payload bytes, their type, 1 to 16 signatures.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

use crate::basics::ids::Digest;
use crate::basics::json;
use crate::basics::limits::{
    DERIVED_BYTES, ENVELOPE_BYTES, KEYID_BYTES, PASSKEY_SIGNATURE_BYTES, PAYLOAD_BYTES, SIGNATURE_BYTES,
    SIGNATURES, SSO_SIGNATURE_BYTES,
};
use crate::signing::dsse::{Purpose, Signer, digest_of};
use crate::signing::key::{KeyId, KeyKind};
use crate::signing::strict::{self, Rules, StrictError};

/// Why bytes are not an envelope.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EnvelopeError {
    /// Not strict JSON of the exact form.
    #[error("envelope: {0}")]
    Strict(#[from] StrictError),
    /// No signature has this payload type.
    #[error("envelope: payloadType {0:?} is unknown: this agent may be too old for it")]
    UnknownType(String),
    /// Base64 that is not canonical, padded, of the standard alphabet.
    #[error("envelope: {0} is not canonical base64 of the standard alphabet with padding")]
    Base64(&'static str),
    /// A bound on counts or lengths is broken.
    #[error("envelope: {field} has {have}, allowed are {min} to {max}")]
    Bound {
        /// What is out of bounds.
        field: &'static str,
        /// What was found.
        have: usize,
        /// Least allowed.
        min: usize,
        /// Most allowed.
        max: usize,
    },
    /// Signatures of another payload cannot be added.
    #[error("envelope: payloads differ: only signatures over the same bytes can be joined")]
    OtherPayload,
}

/// One signature of an envelope.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct EnvelopeSignature {
    /// A hint at the key. Not trusted for anything.
    pub keyid: String,
    /// The signature's bytes: see [`crate::signing::key::verify_kind`].
    pub sig: Vec<u8>,
}

/// A payload with its type and signatures. Parsing says nothing about the signatures' truth.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Envelope {
    purpose: Purpose,
    payload: Vec<u8>,
    signatures: Vec<EnvelopeSignature>,
    derivation: Option<Box<Derivation>>,
}

/// What the envelope of a [derived intent](crate::fleet::derive) carries besides. Its signatures are over `order`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Derivation {
    /// The payload of the fleet order.
    pub(crate) order: Vec<u8>,
    /// The proof of the site's part, as JSON; empty if the order has no parts.
    pub(crate) part: Vec<u8>,
    /// A join token's signatures for the nodes that the intent authorizes.
    pub(crate) token_uses: Vec<Vec<u8>>,
}

/// What the bytes of such an envelope begin with.
const DERIVED_START: &[u8] = br#"{"derived":"#;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct WireDerivation {
    order: String,
    part: String,
    token_uses: Vec<String>,
}

impl WireDerivation {
    fn of(from: &Derivation) -> Self {
        let token_uses = from.token_uses.iter().map(|bytes| STANDARD.encode(bytes)).collect();
        Self { order: STANDARD.encode(&from.order), part: STANDARD.encode(&from.part), token_uses }
    }

    fn decode(self) -> Result<Box<Derivation>, EnvelopeError> {
        let decode = |text: String| STANDARD.decode(text).map_err(|_| EnvelopeError::Base64("derived"));
        let token_uses = self.token_uses.into_iter().map(decode).collect::<Result<_, _>>()?;
        Ok(Box::new(Derivation { order: decode(self.order)?, part: decode(self.part)?, token_uses }))
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct WireSignature {
    keyid: String,
    sig: String,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Wire {
    #[serde(skip_serializing_if = "Option::is_none")]
    derived: Option<WireDerivation>,
    payload: String,
    #[serde(rename = "payloadType")]
    payload_type: String,
    signatures: Vec<WireSignature>,
}

fn bound(field: &'static str, have: usize, min: usize, max: usize) -> Result<(), EnvelopeError> {
    if (min..=max).contains(&have) { Ok(()) } else { Err(EnvelopeError::Bound { field, have, min, max }) }
}

fn kind_of(keyid: &str) -> Option<KeyKind> {
    keyid.parse::<KeyId>().ok().map(|id| id.kind)
}

fn is_sso(keyid: &str) -> bool {
    kind_of(keyid) == Some(KeyKind::Sso)
}

/// Whether these bytes are an envelope that only a replica of feature level 4 can read. Below that level, nothing in it may
/// change the state.
pub(crate) fn needs_level_4(bytes: &[u8]) -> bool {
    Envelope::parse(bytes).is_ok_and(|read| read.signatures.iter().any(EnvelopeSignature::is_long_passkey))
}

impl EnvelopeSignature {
    /// Whether it is a passkey's, and longer than releases before 0.4.0 allow.
    pub(crate) fn is_long_passkey(&self) -> bool {
        self.sig.len() > SIGNATURE_BYTES && kind_of(&self.keyid) == Some(KeyKind::Passkey)
    }
}

impl Envelope {
    /// Reads an envelope.
    ///
    /// # Errors
    /// Anything that is not the exact form.
    pub fn parse(bytes: &[u8]) -> Result<Self, EnvelopeError> {
        let is_derived = bytes.starts_with(DERIVED_START);
        let rules = Rules { max_bytes: if is_derived { DERIVED_BYTES } else { ENVELOPE_BYTES }, null: false };
        Self::decode(strict::parse(bytes, rules, "an envelope")?, is_derived)
    }

    /// Reads an envelope without the strict checks of its JSON, which take most of the time of [`Self::parse`].
    pub(crate) fn skim(bytes: &[u8]) -> Option<Self> {
        Self::decode(json::from_slice(bytes).ok()?, bytes.starts_with(DERIVED_START)).ok()
    }

    fn decode(wire: Wire, is_derived: bool) -> Result<Self, EnvelopeError> {
        bound("signatures", wire.signatures.len(), 1, SIGNATURES)?;
        let purpose = Purpose::from_media_type(&wire.payload_type)
            .ok_or_else(|| EnvelopeError::UnknownType(wire.payload_type.chars().take(80).collect()))?;
        let payload = STANDARD.decode(&wire.payload).map_err(|_| EnvelopeError::Base64("payload"))?;
        bound("payload", payload.len(), 1, PAYLOAD_BYTES)?;
        let mut signatures = Vec::with_capacity(wire.signatures.len());
        let takes_sso = !is_derived && matches!(purpose, Purpose::Intent | Purpose::Login | Purpose::Grant);
        let takes_rsa = !is_derived && matches!(purpose, Purpose::Intent | Purpose::Login | Purpose::Charter);
        for line in wire.signatures {
            bound("keyid", line.keyid.len(), 0, KEYID_BYTES)?;
            let sig = STANDARD.decode(&line.sig).map_err(|_| EnvelopeError::Base64("sig"))?;
            let most = match kind_of(&line.keyid) {
                Some(KeyKind::Sso) if takes_sso => SSO_SIGNATURE_BYTES,
                Some(KeyKind::Passkey) if takes_rsa => PASSKEY_SIGNATURE_BYTES,
                _ => SIGNATURE_BYTES,
            };
            bound("sig", sig.len(), 0, most)?;
            signatures.push(EnvelopeSignature { keyid: line.keyid, sig });
        }
        if wire.derived.is_some() && !(is_derived && purpose == Purpose::Intent) {
            return Err(StrictError::Form("an envelope").into());
        }
        let derivation = wire.derived.map(WireDerivation::decode).transpose()?;
        Ok(Self { purpose, payload, signatures, derivation })
    }

    /// The envelope of a derived intent.
    pub(crate) fn derived(payload: Vec<u8>, from: Derivation, signatures: Vec<EnvelopeSignature>) -> Self {
        Self { purpose: Purpose::Intent, payload, signatures, derivation: Some(Box::new(from)) }
    }

    /// Whether it holds an intent that was derived from a fleet order. Doors must not accept one.
    pub fn is_derived(&self) -> bool {
        self.derivation.is_some()
    }

    pub(crate) fn derivation(&self) -> Option<&Derivation> {
        self.derivation.as_deref()
    }

    /// Signs a payload with each of the signers.
    pub fn sign(purpose: Purpose, payload: Vec<u8>, signers: &[&dyn Signer]) -> Self {
        let mut envelope = Self { purpose, payload, signatures: Vec::new(), derivation: None };
        for signer in signers {
            envelope.approve(*signer);
        }
        envelope
    }

    /// Adds a signature by one more signer.
    pub fn approve(&mut self, signer: &dyn Signer) {
        let keyid = KeyId { kind: KeyKind::Ed25519, key: signer.public_key() };
        let sig = signer.sign(self.purpose, &self.payload).to_vec();
        self.signatures.push(EnvelopeSignature { keyid: keyid.to_string(), sig });
    }

    /// Adds a signature made elsewhere, by an ssh-agent or a FIDO2 key for instance.
    pub fn add_signature(&mut self, keyid: KeyId, sig: Vec<u8>) {
        self.signatures.push(EnvelopeSignature { keyid: keyid.to_string(), sig });
    }

    /// Adds the signatures of another envelope of the same payload that this one lacks, as far as
    /// there is room. Strip both of signatures that do not verify first.
    ///
    /// # Errors
    /// The payloads or types differ.
    pub fn merge(&mut self, other: &Self) -> Result<(), EnvelopeError> {
        if self.purpose != other.purpose
            || self.payload != other.payload
            || self.derivation != other.derivation
        {
            return Err(EnvelopeError::OtherPayload);
        }
        for line in &other.signatures {
            if self.signatures.len() < SIGNATURES && !self.signatures.contains(line) {
                self.signatures.push(line.clone());
            }
        }
        Ok(())
    }

    /// Refuses signatures that only single sign-on makes so long, as releases without it do when they parse.
    pub(crate) fn check_short_signatures(&self) -> Result<(), EnvelopeError> {
        let mut others = self.signatures.iter().filter(|line| !line.is_long_passkey());
        others.try_for_each(|line| bound("sig", line.sig.len(), 0, SIGNATURE_BYTES))
    }

    /// Its size in bytes without the ID tokens in its signatures, whose size a signer cannot choose.
    pub(crate) fn size_without_tokens(&self) -> usize {
        let mut short = self.clone();
        short.signatures.iter_mut().filter(|line| is_sso(&line.keyid)).for_each(|line| line.sig.truncate(64));
        short.to_bytes().len()
    }

    /// The same payload with other signatures.
    pub(crate) fn with_signatures(&self, signatures: Vec<EnvelopeSignature>) -> Self {
        Self {
            purpose: self.purpose,
            payload: self.payload.clone(),
            signatures,
            derivation: self.derivation.clone(),
        }
    }

    /// The envelope as bytes: compact JSON.
    pub fn to_bytes(&self) -> Vec<u8> {
        let wire = Wire {
            derived: self.derivation().map(WireDerivation::of),
            payload: STANDARD.encode(&self.payload),
            payload_type: self.purpose.media_type().to_owned(),
            signatures: self
                .signatures
                .iter()
                .map(|line| WireSignature { keyid: line.keyid.clone(), sig: STANDARD.encode(&line.sig) })
                .collect(),
        };
        serde_json::to_vec(&wire).unwrap_or_default()
    }

    /// What it is for.
    pub fn purpose(&self) -> Purpose {
        self.purpose
    }

    /// The signed bytes.
    pub fn payload(&self) -> &[u8] {
        &self.payload
    }

    /// The signatures, unverified.
    pub fn signatures(&self) -> &[EnvelopeSignature] {
        &self.signatures
    }

    /// The keys that its signatures name. None of them is verified; ids that cannot be read are left out.
    pub fn key_ids(&self) -> impl Iterator<Item = KeyId> {
        self.signatures().iter().filter_map(|line| line.keyid.parse().ok())
    }

    /// SHA-256 over the PAE: signatures may be added without changing it.
    pub fn digest(&self) -> Digest {
        digest_of(self.purpose.media_type(), &self.payload)
    }
}
