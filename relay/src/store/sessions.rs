//! Sessions, and the nonces that logins have used up. Times are in milliseconds since 1970.

use std::net::IpAddr;

use qb_model::action::Role;
use qb_model::{Nonce, PublicKey};
use qb_portal::LoginOk;
use qb_portal::limits::SESSIONS_KEY;
use qb_portal::session::TokenHash;

use super::sql::{Row, damaged, values};
use super::{Store, StoreError};

/// A session as it is stored.
#[derive(Debug, Clone)]
pub(crate) struct SessionRow {
    pub(crate) hash: TokenHash,
    pub(crate) login: LoginOk,
    pub(crate) address: Option<IpAddr>,
    pub(crate) opened: u64,
    pub(crate) used: u64,
    /// Whether somebody ended it.
    pub(crate) is_ended: bool,
}

const SESSION: &str = "SELECT hash, key, admin, role, address, opened_ms, used_ms, is_ended FROM sessions";
const ROLES: [(Role, &str); 3] =
    [(Role::Viewer, "viewer"), (Role::Operator, "operator"), (Role::Owner, "owner")];

fn session(row: &Row) -> Result<SessionRow, StoreError> {
    let word: String = row.text(3)?;
    let (role, _) = ROLES.into_iter().find(|(_, known)| *known == word).ok_or_else(|| damaged(3, "role"))?;
    Ok(SessionRow {
        hash: TokenHash(row.id(0)?),
        login: LoginOk { key: PublicKey(row.id(1)?), admin: row.text(2)?, role },
        address: row.optional(4, Row::text)?,
        opened: row.number(5)?,
        used: row.number(6)?,
        is_ended: row.number(7)? == 1,
    })
}

impl Store {
    /// Notes that a nonce was used. False if it was before.
    pub(crate) async fn use_nonce(&self, nonce: Nonce, expires: u64) -> Result<bool, StoreError> {
        let sql = "INSERT INTO used_nonces (nonce, expires_ms) VALUES (?1, ?2) ON CONFLICT DO NOTHING";
        self.write(move |db| Ok(db.execute(sql, values![nonce.0, expires])? > 0)).await
    }

    /// Stores a session. If its key has too many then, those that were idle longest are deleted and returned.
    pub(crate) async fn open_session(&self, new: SessionRow) -> Result<Vec<TokenHash>, StoreError> {
        self.write(move |db| {
            let SessionRow { hash, login, address, opened, .. } = &new;
            let role = ROLES.into_iter().find(|(role, _)| *role == login.role).map(|(_, word)| word);
            let sql = "DELETE FROM sessions WHERE hash IN (SELECT hash FROM sessions WHERE key = ?1
                       ORDER BY is_ended, used_ms DESC LIMIT 1000 OFFSET ?2) RETURNING hash";
            let surplus =
                db.all(sql, values![login.key, SESSIONS_KEY - 1], |row| Ok(TokenHash(row.id(0)?)))?;
            db.execute(
                "INSERT INTO sessions (hash, key, admin, role, address, opened_ms, used_ms, is_ended)
                 VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?6, 0) ON CONFLICT DO NOTHING",
                values![hash.0, login.key, &login.admin, role, address.map(|ip| ip.to_string()), *opened],
            )?;
            Ok(surplus)
        })
        .await
    }

    /// A session by the hash of its token.
    pub(crate) async fn session(&self, hash: TokenHash) -> Result<Option<SessionRow>, StoreError> {
        self.read(move |db| {
            Ok(db.all(&format!("{SESSION} WHERE hash = ?1"), values![hash.0], session)?.pop())
        })
        .await
    }

    /// All sessions or those of a key, oldest first. Some may have ended or expired.
    pub(crate) async fn sessions(&self, of: Option<PublicKey>) -> Result<Vec<SessionRow>, StoreError> {
        self.read(move |db| match of {
            Some(key) => {
                db.all(&format!("{SESSION} WHERE key = ?1 ORDER BY opened_ms"), values![key], session)
            }
            None => db.all(&format!("{SESSION} ORDER BY opened_ms"), &[], session),
        })
        .await
    }

    /// Stores when a session was last used.
    pub(crate) async fn touch_session(&self, hash: TokenHash, used: u64) -> Result<(), StoreError> {
        let sql = "UPDATE sessions SET used_ms = ?2 WHERE hash = ?1 AND used_ms < ?2";
        self.write(move |db| db.execute(sql, values![hash.0, used]).map(drop)).await
    }

    /// Marks a session as ended.
    pub(crate) async fn end_session(&self, hash: TokenHash) -> Result<(), StoreError> {
        self.write(move |db| {
            db.execute("UPDATE sessions SET is_ended = 1 WHERE hash = ?1", values![hash.0]).map(drop)
        })
        .await
    }

    /// Deletes a session that logged out.
    pub(crate) async fn close_session(&self, hash: TokenHash) -> Result<(), StoreError> {
        self.write(move |db| db.execute("DELETE FROM sessions WHERE hash = ?1", values![hash.0]).map(drop))
            .await
    }

    /// Deletes sessions that were last used, and nonces that expired, before a time.
    pub(crate) async fn forget_logins(&self, before: u64) -> Result<(), StoreError> {
        self.write(move |db| {
            db.execute("DELETE FROM sessions WHERE used_ms < ?1", values![before])?;
            db.execute("DELETE FROM used_nonces WHERE expires_ms < ?1", values![before]).map(drop)
        })
        .await
    }
}
