//! Logins at a machine: with an admin's key, a recovery key, or by single sign-on.

use qb_model::action::Role;
use qb_model::document::{self, Login};
use qb_model::envelope::Envelope;
use qb_model::key::{KeyId, KeyKind};
use qb_model::sso::{Credential, LoginError, Person};
use qb_model::{Name, PublicKey};
use qb_portal::view::Problem;
use qb_portal::{Answer, KeyRights, LoginExpected, LoginOk, sso};

use super::AgentSite;

impl AgentSite {
    /// Verifies a signed `login.v1`.
    pub(super) async fn log_in(&self, envelope: &[u8], expected: &LoginExpected) -> Answer<LoginOk> {
        let no = |why: String| {
            Problem::refused("login", why, "qb key list shows your keys, qb admin list the site's")
        };
        let parsed = Envelope::parse(envelope).map_err(|e| no(e.to_string()))?;
        if let Some(credential) = Credential::of(&parsed) {
            sso::check_challenge(envelope, &credential, expected)?;
            let before = self.with.node.site();
            let mut person = self.person(&credential);
            if person == Err(LoginError::UnknownKey)
                && self.with.sso_keys.await_key(&credential, &before).await
            {
                person = self.person(&credential);
            }
            let person = person.map_err(|error| sso::refusal(&error))?;
            return Ok(LoginOk::of_person(credential, &person, None));
        }
        let (kind, key, admin, role) = self.key_of(&parsed).ok_or_else(|| match self.with.node.site().founded() {
            true => no("the login is not signed by an admin of this site".into()),
            false => Problem::refused(
                "login",
                "this machine has no copy of the site's state yet, so only founders can log in",
                format!(
                    "connect to a member of the site. To restore the site here, use this machine's socket, as root: --door unix:{}",
                    self.with.node.config.socket.display()
                ),
            ),
        })?;
        let (login, _) = document::open::<Login>(envelope, kind, &key).map_err(|e| no(e.to_string()))?;
        let now = self.with.node.site_now();
        let fits = login.origin == expected.origin
            && login.server_key == expected.server_key
            && login.nonce == expected.nonce;
        if !fits {
            return Err(no("the login was signed for another address or another challenge".into()));
        }
        // The clocks of client and site may differ. The nonce limits the age of a login: it is valid for two
        // minutes.
        tracing::debug!(%admin, skew = now.since(login.issued_ms), "login");
        Ok(LoginOk { admin, role, key, sso: None })
    }

    /// Whom a credential stands for now. The clock counts, too, because the log's time stands still without a leader.
    pub(super) fn person(&self, credential: &Credential) -> Result<Person, LoginError> {
        let state = self.with.node.site();
        state.trust().sso_person(credential, self.with.node.site_now().max(state.log_time()))
    }

    fn key_of(&self, envelope: &Envelope) -> Option<(KeyKind, PublicKey, Name, Role)> {
        envelope.signatures().iter().find_map(|line| {
            let keyid: KeyId = line.keyid.parse().ok()?;
            let (admin, rights) = self.reader(&keyid.key)?;
            Some((rights.class.map_or(KeyKind::Ed25519, KeyKind::of), keyid.key, admin, rights.role?))
        })
    }

    /// The admin and the rights of a key that may log in. A recovery key may read, because whoever needs it has no other.
    pub(super) fn reader(&self, key: &PublicKey) -> Option<(Name, KeyRights)> {
        let state = self.with.node.site();
        if let Some(who) = state.trust().signatory(key, state.log_time()) {
            return Some((who.admin, KeyRights { role: Some(who.role), class: Some(who.class) }));
        }
        state.trust().recovery(state.log_time()).filter(|recovery| recovery.keys.contains(key))?;
        Some(("recovery".parse().ok()?, KeyRights { role: Some(Role::Viewer), class: None }))
    }
}
