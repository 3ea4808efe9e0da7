//! Logs in at an agent or a relay, with a signed challenge that is valid for this endpoint only.

use qb_model::document::{Document as _, Login};
use qb_model::dsse::{SecretKey, Signer as _};
use qb_model::words::fingerprint;
use qb_model::{Millis, PublicKey};
use qb_portal::paths;
use qb_portal::view::{LoginChallenge, LoginView};
use serde::de::IgnoredAny;
use zeroize::Zeroizing;

use crate::error::Error;
use crate::random;
use crate::signer::Key;

use super::Client;

/// How long the signed answer is valid, in milliseconds: one round trip, and a clock that differs by a minute.
const LIFE_MS: u64 = 110_000;

impl Client {
    /// Fetches the challenge for a login.
    ///
    /// # Errors
    /// The site cannot be reached, or the door has no login.
    pub async fn challenge(&self) -> Result<LoginChallenge, Error> {
        self.get(paths::LOGIN).await
    }

    /// Logs in. The challenge must name the expected key: that of the node in the TLS handshake, or of the trusted
    /// relay. A security key's last session is used again while the door accepts it.
    ///
    /// # Errors
    /// The challenge names another key, signing fails, or the login is refused.
    pub async fn login(&mut self, signer: &Key, server: PublicKey, now: Millis) -> Result<(), Error> {
        self.open_session(signer, server, now).await.map(drop)
    }

    /// Like [`Self::login`]. Returns the door's answer without its token; none if a stored session is used again.
    ///
    /// # Errors
    /// See [`Self::login`].
    pub async fn open_session(
        &mut self,
        signer: &Key,
        server: PublicKey,
        now: Millis,
    ) -> Result<Option<LoginView>, Error> {
        let challenge = self.challenge().await?;
        if challenge.server_key != server {
            let door = self.door();
            let text = format!("{door} has another key than before. You were not logged in.");
            return Err(Error::refused(text).remedy(match door.relay() {
                Some(url) => format!(
                    "it shows {} instead of {}; if the relay really has a new key, an owner adds it: qb relay add {url}",
                    fingerprint(&challenge.server_key.0),
                    fingerprint(&server.0)
                ),
                None => "qb doctor".to_owned(),
            }));
        }
        let origin = self.door().origin();
        let stored = signer.logins().map(|logins| logins.at(&origin, &server, &signer.public));
        if let Some(token) = stored.as_ref().and_then(|stored| stored.load()) {
            self.set_token(token);
            if self.get::<IgnoredAny>("/v1/sessions").await.is_ok() {
                return Ok(None);
            }
            self.token = None;
        }
        let mut seed = Zeroizing::new([0; 32]);
        random::fill(seed.as_mut())?;
        let login = Login {
            origin: origin.clone(),
            server_key: challenge.server_key,
            nonce: challenge.nonce,
            issued_ms: now,
            expires_ms: now.plus(LIFE_MS),
            session_key: SecretKey::from_bytes(&seed).public_key(),
        };
        let envelope = signer.sign_async(format!("log in at {origin}"), login.sign(&[])).await?.to_bytes();
        let mut view: LoginView = self.send(paths::LOGIN, "application/json", envelope.into()).await?;
        if let Some(Err(error)) = stored.map(|stored| stored.save(&view.token)) {
            self.observer.hint(&format!("{} The next command has to log in again.", error.text));
        }
        self.observer.trace(&format!("logged in as {}", view.admin));
        self.set_token(Zeroizing::new(std::mem::take(&mut view.token)));
        Ok(Some(view))
    }
}
