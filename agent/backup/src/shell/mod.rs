//! Encrypts a shell session between `qb` and an executor, past the agent.
//!
//! The executor makes a key pair for each session. `qb` encapsulates a secret to it, and both export one key for each
//! direction (HPKE, RFC 9180, section 9.8). The admin signs the executor's key and the encapsulated one, so only the
//! signer can write to the session. Nonces count the messages, so none can be repeated, reordered or left out.

pub mod recording;

use aes_gcm::aead::{Aead as _, KeyInit as _};
use aes_gcm::{Aes256Gcm, Key, Nonce};
use hpke::aead::AesGcm256;
use hpke::kdf::HkdfSha256;
use hpke::kem::X25519HkdfSha256 as X25519;
use hpke::{Deserializable as _, HpkeError, Kem, OpModeR, OpModeS, Serializable as _};
use qb_model::orders::shell::Message;
use qb_model::wire::{self, Form};
use zeroize::Zeroizing;

const INFO: &[u8] = b"qb/shell/1";
const UP: &[u8] = b"to the machine";
const DOWN: &[u8] = b"from the machine";

/// The executor's key pair for one session.
pub struct MachineKey {
    secret: <X25519 as Kem>::PrivateKey,
    /// The public key.
    pub public: [u8; 32],
}

impl MachineKey {
    /// A new pair; none if the system has no randomness.
    pub fn generate() -> Option<Self> {
        let mut seed = Zeroizing::new([0; 32]);
        getrandom::fill(seed.as_mut()).ok()?;
        let (secret, public) = X25519::derive_keypair(seed.as_ref());
        Some(Self { secret, public: public.to_bytes()[..].try_into().ok()? })
    }

    /// The executor's end of the channel; none if the signed key of the client is weak.
    pub fn accept(&self, client_key: &[u8; 32]) -> Option<Channel> {
        let client = <X25519 as Kem>::EncappedKey::from_bytes(client_key).ok()?;
        let context = hpke::setup_receiver::<AesGcm256, HkdfSha256, X25519>(
            &OpModeR::Base,
            &self.secret,
            &client,
            INFO,
        )
        .ok()?;
        let direction = |label| Direction::new(|key| context.export(label, key));
        Some(Channel { sent: direction(DOWN)?, received: direction(UP)? })
    }
}

struct Direction {
    cipher: Aes256Gcm,
    messages: u64,
}

impl Direction {
    fn new(export: impl FnOnce(&mut [u8]) -> Result<(), HpkeError>) -> Option<Self> {
        let mut key = Zeroizing::new([0; 32]);
        export(key.as_mut()).ok()?;
        Some(Self { cipher: Aes256Gcm::new(&Key::<Aes256Gcm>::from(*key)), messages: 0 })
    }

    fn nonce(&self) -> [u8; 12] {
        let mut nonce = [0; 12];
        nonce[4..].copy_from_slice(&self.messages.to_be_bytes());
        nonce
    }
}

/// One end of an encrypted session.
pub struct Channel {
    sent: Direction,
    received: Direction,
}

impl Channel {
    /// The end of `qb`, and the client key to sign; none if the machine's key is weak.
    pub fn connect(machine_key: &[u8; 32]) -> Option<(Self, [u8; 32])> {
        let machine = <X25519 as Kem>::PublicKey::from_bytes(machine_key).ok()?;
        let (client, context) =
            hpke::setup_sender::<AesGcm256, HkdfSha256, X25519>(&OpModeS::Base, &machine, INFO).ok()?;
        let direction = |label| Direction::new(|key| context.export(label, key));
        Some((
            Self { sent: direction(UP)?, received: direction(DOWN)? },
            client.to_bytes()[..].try_into().ok()?,
        ))
    }

    /// Encrypts the next message; none if it cannot be encoded.
    pub fn seal(&mut self, message: &Message) -> Option<Vec<u8>> {
        let plain = wire::append_body(Form::First, message, Vec::new()).ok()?;
        let sealed = self.sent.cipher.encrypt(&Nonce::from(self.sent.nonce()), plain.as_slice()).ok()?;
        self.sent.messages += 1;
        Some(sealed)
    }

    /// Decrypts a message; none unless it is the next one of the other end.
    pub fn open(&mut self, sealed: &[u8]) -> Option<Message> {
        let plain = self.received.cipher.decrypt(&Nonce::from(self.received.nonce()), sealed).ok()?;
        self.received.messages += 1;
        wire::body_exact(Form::First, &plain).ok()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_the_next_message_of_the_signed_client_opens() {
        let key = MachineKey::generate().unwrap();
        let (mut client, signed) = Channel::connect(&key.public).unwrap();
        let (mut agent, _) = Channel::connect(&key.public).unwrap();
        let mut machine = key.accept(&signed).unwrap();
        let typed = Message::Input(b"reboot\n".to_vec());
        let (first, second) = (client.seal(&typed).unwrap(), client.seal(&typed).unwrap());
        let (mut altered, answer) = (first.clone(), machine.seal(&typed).unwrap());
        altered[2] ^= 1;
        for forged in [&agent.seal(&typed).unwrap(), &second, &altered, &answer] {
            assert!(machine.open(forged).is_none());
        }
        assert!(machine.open(&first) == Some(typed));
        assert!(machine.open(&first).is_none());
        assert!(agent.open(&answer).is_none() && client.open(&answer).is_some());
        assert!(key.accept(&[0; 32]).is_none() && Channel::connect(&[0; 32]).is_none());
    }
}
