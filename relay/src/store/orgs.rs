//! Orgs, their keys, and invitations.

use qb_model::{Name, PublicKey};
use qb_portal::view::{OrgMemberView, OrgRole};

use super::sql::{Db, values};
use super::{Store, StoreError};
use crate::config::OrgConfig;

/// An org as it is stored.
pub(crate) struct OrgRow {
    pub(crate) name: Name,
    pub(crate) members: Vec<OrgMemberView>,
}

impl OrgRow {
    /// The role of a key; none if it is not a member.
    pub(crate) fn role_of(&self, key: &PublicKey) -> Option<OrgRole> {
        self.members.iter().find(|member| member.key == *key).map(|member| member.role)
    }
}

/// What came of an owner's change to a key.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum KeyChange {
    Done,
    Unknown,
    /// The org would have no owner.
    LastOwner,
}

/// Creates an org unless it exists, and adds those keys to it that it lacks. `now` is in milliseconds since 1970.
pub(super) fn put_org(
    db: &mut Db<'_>,
    org: &Name,
    keys: &[PublicKey],
    role: OrgRole,
    now: u64,
) -> Result<(), StoreError> {
    db.execute("INSERT INTO orgs (name, made_ms) VALUES (?1, ?2) ON CONFLICT DO NOTHING", values![org, now])?;
    let sql = "INSERT INTO org_keys (org, key, role) VALUES (?1, ?2, ?3) ON CONFLICT DO NOTHING";
    keys.iter().try_for_each(|key| db.execute(sql, values![org, *key, role.word()]).map(drop))
}

fn set_role(db: &mut Db<'_>, org: &Name, key: PublicKey, role: OrgRole) -> Result<u64, StoreError> {
    db.execute("UPDATE org_keys SET role = ?3 WHERE org = ?1 AND key = ?2", values![org, key, role.word()])
}

fn remove_key(db: &mut Db<'_>, org: &Name, key: PublicKey) -> Result<u64, StoreError> {
    db.execute("DELETE FROM org_keys WHERE org = ?1 AND key = ?2", values![org, key])
}

fn with_members(db: &mut Db<'_>, name: Name) -> Result<OrgRow, StoreError> {
    let sql = "SELECT key, role FROM org_keys WHERE org = ?1 ORDER BY key";
    let members = db.all(sql, values![&name], |row| {
        Ok(OrgMemberView { key: PublicKey(row.id(0)?), role: row.text(1)? })
    })?;
    Ok(OrgRow { name, members })
}

pub(super) fn find(db: &mut Db<'_>, org: &Name) -> Result<Option<OrgRow>, StoreError> {
    let found = db.first("SELECT 1 FROM orgs WHERE name = ?1", values![org])?;
    found.map(|_| with_members(db, org.clone())).transpose()
}

impl Store {
    /// Stores the orgs of the configuration file. Keys that it named before and no longer names are removed; all else stays.
    pub(crate) async fn put_orgs(&self, orgs: Vec<OrgConfig>) -> Result<(), StoreError> {
        self.write(move |db| {
            db.exclusive()?;
            db.execute("DELETE FROM org_keys WHERE from_file = 1", &[])?;
            for org in &orgs {
                put_org(db, &org.name, &org.keys, OrgRole::Owner, crate::clock::now())?;
                for key in &org.keys {
                    let mark =
                        "UPDATE org_keys SET from_file = 1, role = 'owner' WHERE org = ?1 AND key = ?2";
                    db.execute(mark, values![&org.name, *key])?;
                }
            }
            Ok(())
        })
        .await
    }

    /// All orgs, or those of a key, in the order of their names.
    pub(crate) async fn orgs(&self, of: Option<PublicKey>) -> Result<Vec<OrgRow>, StoreError> {
        self.read(move |db| {
            let names = match of {
                Some(key) => db.query("SELECT org FROM org_keys WHERE key = ?1 ORDER BY org", values![key]),
                None => db.query("SELECT name FROM orgs ORDER BY name", &[]),
            };
            names?.iter().map(|row| with_members(db, row.text(0)?)).collect()
        })
        .await
    }

    /// The number of orgs.
    pub(crate) async fn count_orgs(&self) -> Result<u64, StoreError> {
        self.read(|db| db.count("SELECT count(*) FROM orgs", &[])).await
    }

    /// An org by its name.
    pub(crate) async fn org(&self, org: &Name) -> Result<Option<OrgRow>, StoreError> {
        let org = org.clone();
        self.read(move |db| find(db, &org)).await
    }

    /// Gives a key a role in an org, which is created if it does not exist.
    pub(crate) async fn add_org_key(
        &self,
        org: &Name,
        key: PublicKey,
        role: OrgRole,
        now: u64,
    ) -> Result<(), StoreError> {
        let org = org.clone();
        self.write(move |db| {
            put_org(db, &org, &[key], role, now)?;
            set_role(db, &org, key, role).map(drop)
        })
        .await
    }

    /// Removes a key from an org. False if it was none of its keys.
    pub(crate) async fn remove_org_key(&self, org: &Name, key: PublicKey) -> Result<bool, StoreError> {
        let org = org.clone();
        self.write(move |db| Ok(remove_key(db, &org, key)? > 0)).await
    }

    /// Gives a member another role, or with none removes it, as long as an owner remains. When an owner goes, open
    /// invitations go, too: it could come back by one.
    pub(crate) async fn change_org_key(
        &self,
        org: &Name,
        key: PublicKey,
        role: Option<OrgRole>,
    ) -> Result<KeyChange, StoreError> {
        let org = org.clone();
        self.write(move |db| {
            db.exclusive()?;
            let held = with_members(db, org.clone())?;
            let Some(old) = held.role_of(&key) else { return Ok(KeyChange::Unknown) };
            if old == OrgRole::Owner && role != Some(old) {
                if held.members.iter().all(|other| other.key == key || other.role != OrgRole::Owner) {
                    return Ok(KeyChange::LastOwner);
                }
                db.execute("DELETE FROM invitations WHERE org = ?1", values![&org])?;
            }
            match role {
                Some(role) => set_role(db, &org, key, role)?,
                None => remove_key(db, &org, key)?,
            };
            Ok(KeyChange::Done)
        })
        .await
    }

    /// Removes an org that has no sites, with its keys and invitations. False if there was neither org nor invitation.
    pub(crate) async fn remove_org(&self, org: &Name) -> Result<bool, StoreError> {
        let org = org.clone();
        self.write(move |db| {
            let invitations = db.execute("DELETE FROM invitations WHERE org = ?1", values![&org])?;
            Ok(invitations + db.execute("DELETE FROM orgs WHERE name = ?1", values![&org])? > 0)
        })
        .await
    }

    /// Replaces or, with none, deletes the hash of an org's metrics token and the key that created it.
    pub(crate) async fn put_metrics_token(
        &self,
        org: &Name,
        token: Option<([u8; 32], PublicKey)>,
    ) -> Result<(), StoreError> {
        let org = org.clone();
        let sql = "INSERT INTO metrics_tokens (org, hash, key) VALUES (?1, ?2, ?3)
                   ON CONFLICT (org) DO UPDATE SET hash = ?2, key = ?3";
        self.write(move |db| match token {
            Some((hash, key)) => db.execute(sql, values![&org, hash, key]).map(drop),
            None => db.execute("DELETE FROM metrics_tokens WHERE org = ?1", values![&org]).map(drop),
        })
        .await
    }

    /// The org of the metrics token with this hash, and the key that created it.
    pub(crate) async fn metrics_token(
        &self,
        hash: [u8; 32],
    ) -> Result<Option<(OrgRow, PublicKey)>, StoreError> {
        self.read(move |db| {
            let row = db.first("SELECT org, key FROM metrics_tokens WHERE hash = ?1", values![hash])?;
            row.map(|row| Ok((with_members(db, row.text(0)?)?, PublicKey(row.id(1)?)))).transpose()
        })
        .await
    }

    /// Stores an invitation by the hash of its token, and deletes those that have expired. Times are in milliseconds since
    /// 1970.
    pub(crate) async fn invite(
        &self,
        org: &Name,
        role: OrgRole,
        hash: [u8; 32],
        (now, expires): (u64, u64),
    ) -> Result<(), StoreError> {
        let org = org.clone();
        self.write(move |db| {
            db.execute("DELETE FROM invitations WHERE expires_ms <= ?1", values![now])?;
            let sql = "INSERT INTO invitations (hash, org, expires_ms, role) VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO NOTHING";
            db.execute(sql, values![hash, &org, expires, role.word()]).map(drop)
        })
        .await
    }

    /// Deletes the invitations to an org that have not expired, and returns their number.
    pub(crate) async fn uninvite(&self, org: &Name, now: u64) -> Result<u64, StoreError> {
        let (org, sql) = (org.clone(), "DELETE FROM invitations WHERE org = ?1 AND expires_ms > ?2");
        self.write(move |db| db.execute(sql, values![&org, now])).await
    }

    /// The org and the end of each invitation that has not expired, the earliest end first.
    pub(crate) async fn invitations(&self, now: u64) -> Result<Vec<(Name, u64)>, StoreError> {
        let sql = "SELECT org, expires_ms FROM invitations WHERE expires_ms > ?1 ORDER BY expires_ms";
        self.read(move |db| db.all(sql, values![now], |row| Ok((row.text(0)?, row.number(1)?)))).await
    }

    /// Uses up an invitation and adds the key to its org; an owner stays one. None if there is no such invitation, or it has
    /// expired.
    pub(crate) async fn accept_invitation(
        &self,
        hash: [u8; 32],
        key: PublicKey,
        now: u64,
    ) -> Result<Option<Name>, StoreError> {
        self.write(move |db| {
            db.exclusive()?;
            let take = "DELETE FROM invitations WHERE hash = ?1 AND expires_ms > ?2 RETURNING org, role";
            let Some(row) = db.first(take, values![hash, now])? else { return Ok(None) };
            let (org, role) = (row.text(0)?, row.text(1)?);
            put_org(db, &org, &[key], role, now)?;
            if role == OrgRole::Owner {
                set_role(db, &org, key, role)?;
            }
            Ok(Some(org))
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_invitation_is_void_from_the_moment_it_expires() {
        let dir = tempfile::tempdir().unwrap();
        let (store, acme) = (Store::open(dir.path()).unwrap(), "acme".parse::<Name>().unwrap());
        let (hash, key) = ([7; 32], PublicKey([1; 32]));
        store.invite(&acme, OrgRole::Owner, hash, (1_000, 2_000)).await.unwrap();
        assert_eq!(store.invitations(2_000).await.unwrap(), []);
        assert_eq!(store.accept_invitation(hash, key, 2_000).await.unwrap(), None);
        assert!(store.org(&acme).await.unwrap().is_none());
        assert_eq!(store.accept_invitation(hash, key, 1_999).await.unwrap(), Some(acme));
    }

    #[tokio::test]
    async fn a_write_that_fails_leaves_nothing_and_spoils_no_other() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        let write = |number: u64| {
            store.write(move |db| {
                db.execute("INSERT INTO orgs VALUES (?1, 0)", values![format!("org-{number}")])?;
                if number.is_multiple_of(2) { Err(StoreError::Lost) } else { Ok(()) }
            })
        };
        let results = futures::future::join_all((0..100).map(write)).await;
        assert!(results.iter().enumerate().all(|(number, result)| result.is_ok() == (number % 2 == 1)));
        assert_eq!(store.count_orgs().await.unwrap(), 50);
    }
}
