//! Login nonces and sessions. Of a session token, only the SHA-256 is stored. An agent keeps both in memory, limited in
//! number, and loses them when the door closes.

use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use parking_lot::Mutex;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use qb_model::{Nonce, PublicKey};
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;
use tokio::time::Instant;

use crate::error::{Answer, code};
use crate::limits::{NONCE_LIFE, NONCES, SESSION_IDLE, SESSION_MAX, SESSIONS, SESSIONS_KEY};
use crate::login::LoginOk;
use crate::view::{Problem, SessionView};

/// SHA-256 of a session token, by which the door finds the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct TokenHash(pub [u8; 32]);

impl TokenHash {
    /// The hash of a token as a request has it; none if it cannot be one.
    pub fn of(token: &str) -> Option<Self> {
        let bytes = <[u8; 32]>::try_from(URL_SAFE_NO_PAD.decode(token).ok()?).ok()?;
        Some(Self(Sha256::digest(bytes).into()))
    }

    /// A new token, and its hash.
    pub(crate) fn generate() -> Answer<(String, Self)> {
        let token = random()?;
        Ok((URL_SAFE_NO_PAD.encode(token), Self(Sha256::digest(token).into())))
    }

    /// The id under which the session is listed.
    pub fn id(&self) -> String {
        format!("{:016x}", self.0.iter().take(8).fold(0, |id, byte| (id << 8) | u64::from(*byte)))
    }
}

/// Where a door keeps nonces and sessions. Errors are for the client.
#[async_trait]
pub trait SessionStore: Send + Sync {
    /// Issues a nonce.
    ///
    /// # Errors
    /// The system has no random bytes.
    fn challenge(&self) -> Answer<Nonce>;

    /// Invalidates a nonce. True if this door issued it and it has not expired.
    async fn use_nonce(&self, nonce: Nonce) -> Answer<bool>;

    /// Opens a session for a client at an address.
    async fn open(&self, hash: TokenHash, login: LoginOk, address: Option<IpAddr>) -> Answer<()>;

    /// Finds a session and renews its idle time; none if it is unknown. One that has expired is an error.
    async fn authenticate(&self, hash: TokenHash) -> Answer<Option<LoginOk>>;

    /// The login of a valid session that was authenticated here before. Does not renew its idle time.
    fn login(&self, hash: &TokenHash) -> Option<LoginOk>;

    /// Ends a session that logs out.
    async fn close(&self, hash: TokenHash) -> Answer<()>;

    /// The valid sessions of a key, oldest first.
    async fn list(&self, key: PublicKey) -> Answer<Vec<SessionView>>;

    /// Ends a session of a key, with its event streams. False if the key has none of this id.
    async fn end(&self, key: PublicKey, id: &str) -> Answer<bool>;
}

/// Why a session of this age, which was idle for this long, has expired; none if it is valid.
pub fn expired(age: Duration, idle: Duration) -> Option<&'static str> {
    if age >= SESSION_MAX {
        Some("The session ended after 8 hours.")
    } else {
        (idle >= SESSION_IDLE).then_some("The session ended after an hour without a request.")
    }
}

/// A session.
struct Session {
    login: LoginOk,
    address: Option<IpAddr>,
    made: Instant,
    used: Instant,
}

impl Session {
    fn expired(&self, now: Instant) -> Option<&'static str> {
        expired(now.duration_since(self.made), now.duration_since(self.used))
    }

    fn view(&self, hash: &TokenHash) -> SessionView {
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        let [opened_ms, used_ms] =
            [self.made, self.used].map(|at| now.saturating_sub(at.elapsed()).as_millis() as u64);
        SessionView {
            v: 1,
            id: hash.id(),
            key: self.login.key,
            address: self.address,
            opened_ms,
            used_ms,
            current: false,
        }
    }
}

#[derive(Default)]
struct Tables {
    /// Oldest first.
    nonces: VecDeque<(Nonce, Instant)>,
    /// By hash, so that the time of a lookup reveals nothing about a token.
    sessions: HashMap<TokenHash, Session>,
}

/// Nonces and sessions of a door.
#[derive(Default)]
pub(crate) struct MemorySessions {
    tables: Mutex<Tables>,
}

#[async_trait]
impl SessionStore for MemorySessions {
    /// When there are too many, the oldest becomes invalid. A flood of requests can therefore interrupt slow logins, but
    /// neither exhaust memory nor block all logins.
    fn challenge(&self) -> Answer<Nonce> {
        let nonce = Nonce(random()?);
        let now = Instant::now();
        let mut tables = self.tables.lock();
        tables.nonces.retain(|(_, given)| now.duration_since(*given) < NONCE_LIFE);
        while tables.nonces.len() >= NONCES {
            tables.nonces.pop_front();
        }
        tables.nonces.push_back((nonce, now));
        Ok(nonce)
    }

    async fn use_nonce(&self, nonce: Nonce) -> Answer<bool> {
        let now = Instant::now();
        let mut tables = self.tables.lock();
        let mut found = None;
        // Each is compared, in constant time.
        for (at, (known, given)) in tables.nonces.iter().enumerate() {
            if bool::from(known.0.ct_eq(&nonce.0)) {
                found = Some((at, *given));
            }
        }
        let Some((at, given)) = found else {
            return Ok(false);
        };
        tables.nonces.remove(at);
        Ok(now.duration_since(given) < NONCE_LIFE)
    }

    async fn open(&self, hash: TokenHash, login: LoginOk, address: Option<IpAddr>) -> Answer<()> {
        let now = Instant::now();
        let mut tables = self.tables.lock();
        tables.sessions.retain(|_, session| session.expired(now).is_none());
        tables.make_room(|session| session.login.holder() == login.holder(), SESSIONS_KEY);
        tables.make_room(|_| true, SESSIONS);
        tables.sessions.insert(hash, Session { login, address, made: now, used: now });
        Ok(())
    }

    async fn authenticate(&self, hash: TokenHash) -> Answer<Option<LoginOk>> {
        let now = Instant::now();
        let mut tables = self.tables.lock();
        let Some(session) = tables.sessions.get_mut(&hash) else { return Ok(None) };
        if let Some(why) = session.expired(now) {
            tables.sessions.remove(&hash);
            return Err(Problem::session_ended(why));
        }
        session.used = now;
        Ok(Some(session.login.clone()))
    }

    fn login(&self, hash: &TokenHash) -> Option<LoginOk> {
        self.tables
            .lock()
            .sessions
            .get(hash)
            .filter(|s| s.expired(Instant::now()).is_none())
            .map(|s| s.login.clone())
    }

    async fn close(&self, hash: TokenHash) -> Answer<()> {
        self.tables.lock().sessions.remove(&hash);
        Ok(())
    }

    async fn list(&self, key: PublicKey) -> Answer<Vec<SessionView>> {
        let (now, tables) = (Instant::now(), self.tables.lock());
        let own = tables.sessions.iter().filter(|(_, s)| s.login.key == key && s.expired(now).is_none());
        let mut own: Vec<_> = own.collect();
        own.sort_by_key(|(_, session)| session.made);
        Ok(own.into_iter().map(|(hash, session)| session.view(hash)).collect())
    }

    async fn end(&self, key: PublicKey, id: &str) -> Answer<bool> {
        let is_meant = |hash: &TokenHash, session: &mut Session| {
            session.login.key == key && hash.id().eq_ignore_ascii_case(id)
        };
        Ok(self.tables.lock().sessions.extract_if(is_meant).count() > 0)
    }
}

impl Tables {
    /// Ends sessions that `which` selects, the longest idle first, until fewer than `limit` are left.
    fn make_room(&mut self, which: impl Fn(&Session) -> bool, limit: usize) {
        loop {
            let chosen = self.sessions.iter().filter(|(_, session)| which(session));
            let longest_idle = chosen.clone().min_by_key(|(_, session)| session.used).map(|(k, _)| *k);
            match longest_idle {
                Some(key) if chosen.count() >= limit => self.sessions.remove(&key),
                _ => return,
            };
        }
    }
}

/// 32 bytes from the system's random source.
fn random() -> Answer<[u8; 32]> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|_| Problem::internal("Reading the system's random source"))?;
    Ok(bytes)
}

/// The error for a nonce that this door did not issue, that was used, or that has expired.
pub(crate) fn nonce_problem() -> Problem {
    let minutes = Duration::as_secs(&NONCE_LIFE) / 60;
    let detail = format!(
        "The login's nonce was not issued by this door, was used before, or is older than {minutes} minutes."
    );
    Problem::refused(code::LOGIN_NONCE, detail, "start again with a new nonce: GET /v1/login")
}
