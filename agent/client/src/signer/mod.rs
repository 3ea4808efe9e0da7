//! The keys that `qb` signs with: decrypted key files, keys in ssh-agent, and logins by single sign-on.

pub mod agent;
pub mod backups;

use std::sync::{Arc, Mutex, PoisonError};

use qb_model::action::KeyClass;
use qb_model::dsse::{Purpose, SecretKey, Signer as _, pae};
use qb_model::envelope::Envelope;
use qb_model::key::{KeyId, KeyKind, verify_kind};
use qb_model::sso::{Credential, LoginError};
use qb_model::{Millis, Name, PublicKey};

use crate::error::Error;
use crate::local::keyfile::only_signs;
use crate::local::logins::Logins;
use crate::observer::{Observer, Progress};
use crate::openssh::{self, SshKey};
use crate::text::now;

use agent::Agent;

/// Held during a request to the agent, so that a touch answers the prompt that was printed last.
static AGENT_IN_USE: Mutex<()> = Mutex::new(());
/// The flag by which a security key says that it was touched.
const USER_PRESENT: u8 = 1;

/// A key that is ready to sign. Copies share the secret.
#[derive(Clone)]
pub struct Key {
    /// The key's name on this computer.
    pub name: Name,
    /// The public key.
    pub public: PublicKey,
    source: Source,
}

#[derive(Clone)]
enum Source {
    File(Arc<SecretKey>),
    Agent(Arc<AgentKey>),
    Login(Arc<LoginKey>),
}

/// The key of a login by single sign-on.
struct LoginKey {
    secret: SecretKey,
    credential: Credential,
    /// None until a site has said how long the login lasts.
    expires: Option<Millis>,
}

impl LoginKey {
    fn check_expiry(&self) -> Result<(), Error> {
        match self.expires.filter(|at| *at <= now()) {
            Some(at) => Err(Error::login(&LoginError::Expired(now().since(at)))),
            None => Ok(()),
        }
    }
}

/// A key in ssh-agent.
pub(crate) struct AgentKey {
    pub(crate) key: SshKey,
    pub(crate) agent: Agent,
    pub(crate) logins: Logins,
    /// Where to ask for a touch; `None` if nobody would see it.
    pub(crate) prompt: Option<Arc<dyn Observer>>,
}

impl Key {
    /// A key from a file.
    pub fn from_secret(name: Name, secret: SecretKey) -> Self {
        Self { name, public: secret.public_key(), source: Source::File(Arc::new(secret)) }
    }

    /// A key in ssh-agent, which is not contacted before the first signature.
    pub(crate) fn from_agent(name: Name, held: AgentKey) -> Self {
        Self { name, public: held.key.public, source: Source::Agent(Arc::new(held)) }
    }

    /// The key of a login, whose signatures carry `credential`.
    ///
    /// # Errors
    /// It has expired.
    pub fn from_login(
        secret: SecretKey,
        credential: Credential,
        expires: Option<Millis>,
    ) -> Result<Self, Error> {
        let (public, login) = (secret.public_key(), LoginKey { secret, credential, expires });
        login.check_expiry()?;
        Ok(Self {
            name: crate::local::sso::KEY_NAME.parse()?,
            public,
            source: Source::Login(Arc::new(login)),
        })
    }

    /// The credential, if it is the key of a login.
    pub fn credential(&self) -> Option<&Credential> {
        if let Source::Login(login) = &self.source { Some(&login.credential) } else { None }
    }

    /// The key as OpenSSH knows it, if it is in ssh-agent.
    pub fn in_agent(&self) -> Option<SshKey> {
        if let Source::Agent(held) = &self.source { Some(held.key) } else { None }
    }

    /// The class that it gets as a founder's key.
    pub fn class(&self) -> KeyClass {
        self.in_agent().map_or(KeyClass::Cli, |key| key.class())
    }

    /// Whether each signature costs the user a touch.
    pub fn needs_touch(&self) -> bool {
        self.class() == KeyClass::Hardware
    }

    /// Its id in envelopes.
    pub fn id(&self) -> KeyId {
        let kind = if self.credential().is_some() { KeyKind::Sso } else { KeyKind::of(self.class()) };
        KeyId { kind, key: self.public }
    }

    /// The public key as an argument of `qb admin add`.
    pub fn argument(&self) -> String {
        self.in_agent().map_or_else(|| self.public.to_string(), |key| format!("\"{}\"", key.line()))
    }

    /// Where its sessions are stored between commands; `None` if it logs in without a touch.
    pub(crate) fn logins(&self) -> Option<&Logins> {
        match &self.source {
            Source::Agent(held) if self.needs_touch() => Some(&held.logins),
            _ => None,
        }
    }

    /// The secret of a key file.
    ///
    /// # Errors
    /// The key is in ssh-agent, which publisher and recovery keys never are.
    pub fn secret(&self) -> Result<&SecretKey, Error> {
        if let Source::File(secret) = &self.source { Ok(secret) } else { Err(only_signs()) }
    }

    /// Adds this key's signature. It blocks while a security key waits for a touch.
    ///
    /// # Errors
    /// ssh-agent cannot be reached, lacks the key, refuses, or returns a signature that sites would refuse; or the login
    /// has expired.
    pub fn sign(&self, envelope: Envelope) -> Result<Envelope, Error> {
        let reason = match envelope.purpose() {
            Purpose::Charter => "create the site",
            Purpose::Grant => "open a tunnel",
            _ => "sign the change",
        };
        self.sign_to(reason, envelope)
    }

    /// Like [`Self::sign`]. `reason` completes "Touch your security key to".
    pub fn sign_to(&self, reason: &str, mut envelope: Envelope) -> Result<Envelope, Error> {
        match &self.source {
            Source::File(secret) => envelope.approve(secret.as_ref()),
            Source::Agent(held) => {
                envelope.add_signature(self.id(), held.sign(&self.name, reason, &envelope)?);
            }
            Source::Login(login) => {
                login.check_expiry()?;
                login.credential.sign(&mut envelope, &login.secret);
            }
        }
        Ok(envelope)
    }

    /// Like [`Self::sign_to`], but other tasks go on while ssh-agent is asked.
    pub async fn sign_async(&self, reason: String, envelope: Envelope) -> Result<Envelope, Error> {
        if self.in_agent().is_none() {
            return self.sign(envelope);
        }
        let key = self.clone();
        let signed = tokio::task::spawn_blocking(move || key.sign_to(&reason, envelope)).await;
        signed.map_err(|e| Error::failed(format!("Cannot sign: {e}.")))?
    }
}

impl AgentKey {
    /// A verified signature of the envelope's payload.
    fn sign(&self, name: &Name, reason: &str, envelope: &Envelope) -> Result<Vec<u8>, Error> {
        let _turn = AGENT_IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
        let (key, blob) = (self.key, self.key.blob());
        if !self.agent.identities()?.iter().any(|identity| identity.blob == blob) {
            let fingerprint = openssh::fingerprint(&blob);
            let text = format!("Key {name} ({fingerprint}) is not in ssh-agent, or the agent is locked.");
            return Err(Error::refused(text).remedy("load it: ssh-add FILE; or unlock the agent: ssh-add -X"));
        }
        if key.is_security_key {
            let observer = self.prompt.as_ref().ok_or_else(|| Error::refused("Cannot ask for a touch."))?;
            observer.progress(Progress::Touch { reason });
        }
        let (purpose, payload) = (envelope.purpose(), envelope.payload());
        let reply = self.agent.sign(&blob, &pae(purpose.media_type(), payload))?.ok_or_else(|| {
            Error::refused(format!("The ssh-agent refused to sign with key {name}.")).remedy(if key.is_security_key {
                "plug the security key in and touch it in time; for a PIN, ssh-agent needs SSH_ASKPASS"
            } else {
                "allow the request if the agent asks, or load the key without the options -c and -h: ssh-add FILE"
            })
        })?;
        let signature = key.signature(&reply).unwrap_or_default();
        if key.is_security_key && signature.first().is_some_and(|flags| flags & USER_PRESENT == 0) {
            let text = format!("Key {name} signed without a touch, which sites do not accept.");
            return Err(Error::refused(text).remedy("create a key without the option no-touch-required"));
        }
        if !verify_kind(KeyKind::of(key.class()), purpose, payload, &key.public, &signature) {
            let text =
                format!("The ssh-agent returned an invalid signature for key {name}, so it was not sent.");
            return Err(Error::refused(text).remedy("test the agent: ssh-add -T FILE.pub"));
        }
        Ok(signature)
    }
}
