//! What instances share beside the relay's data: the key, who is running, and who holds which links. PostgreSQL only.

use std::net::{IpAddr, SocketAddr};

use qb_model::SiteId;

use super::postgres::CHANNEL;
use super::site_rows::revise;
use super::sql::{Db, Row, damaged, values};
use super::{Store, StoreError};
use crate::limits::INSTANCE_SILENCE;

pub(super) fn seed(db: &mut Db<'_>) -> Result<Option<[u8; 32]>, StoreError> {
    db.first("SELECT seed FROM relay_key", &[])?.map(|row| row.id(0)).transpose()
}

/// Stores the relay's key unless there is one, and returns the one that counts.
pub(super) fn put_seed(db: &mut Db<'_>, offered: [u8; 32]) -> Result<[u8; 32], StoreError> {
    db.execute("INSERT INTO relay_key VALUES (1, ?1) ON CONFLICT DO NOTHING", values![offered])?;
    seed(db)?.ok_or_else(|| damaged(0, "key"))
}

/// Removes an instance with its links, and returns their sites.
fn remove(db: &mut Db<'_>, instance: u64) -> Result<Vec<SiteId>, StoreError> {
    let sql = "SELECT site FROM presence WHERE instance = ?1 ORDER BY site";
    let sites = db.all(sql, values![instance], |row| row.site(0))?;
    sites.iter().try_for_each(|site| revise(db, *site).map(drop))?;
    db.execute("DELETE FROM instances WHERE id = ?1", values![instance])?;
    Ok(sites)
}

/// The answer to a heartbeat.
pub(crate) struct Roll {
    /// Whether this instance was not listed, so that others know none of its links.
    pub(crate) is_new: bool,
    /// All instances, the oldest first.
    pub(crate) running: Vec<u64>,
    /// Those of them that have been silent for too long.
    pub(crate) silent: Vec<u64>,
    /// Whether another running instance announces the same address.
    pub(crate) shares_address: bool,
}

impl Store {
    /// Stores the relay's key unless there is one, and returns the one that counts.
    pub(crate) async fn agree_on_key(&self, offered: [u8; 32]) -> Result<[u8; 32], StoreError> {
        self.write(move |db| put_seed(db, offered)).await
    }

    /// The address from which the database sees this instance, which may be a proxy's; none over a unix socket.
    pub(crate) async fn client_address(&self) -> Result<Option<IpAddr>, StoreError> {
        let address = |row: &Row| row.optional(0, |row, at| row.text(at));
        self.read(move |db| Ok(db.all("SELECT host(inet_client_addr())", &[], address)?.pop().flatten()))
            .await
    }

    /// The instances that are listed at an address.
    pub(crate) async fn instances_at(&self, address: SocketAddr) -> Result<Vec<u64>, StoreError> {
        let sql = "SELECT id FROM instances WHERE address = ?1";
        self.read(move |db| db.all(sql, values![address.to_string()], |row| row.number(0))).await
    }

    /// Notes that an instance is running.
    pub(crate) async fn heartbeat(&self, instance: u64, address: SocketAddr) -> Result<Roll, StoreError> {
        self.write(move |db| {
            let is_new =
                db.execute("UPDATE instances SET seen = now() WHERE id = ?1", values![instance])? == 0;
            if is_new {
                db.execute(
                    "INSERT INTO instances (id, address, reads_shared) VALUES (?1, ?2, 1)",
                    values![instance, address.to_string()],
                )?;
            }
            // One that listened here before has not been seen since this one started.
            let sql = "SELECT id, seen < now() - ?1::bigint * interval '1 s',
                       id <> ?2 AND address = ?3 AND seen > (SELECT started FROM instances WHERE id = ?2)
                       FROM instances ORDER BY started, id";
            let all =
                db.all(sql, values![INSTANCE_SILENCE.as_secs(), instance, address.to_string()], |row| {
                    Ok((row.number(0)?, row.number(1)? == 1, row.optional(2, Row::number)? == Some(1)))
                })?;
            let silent = all.iter().filter(|(_, is_silent, _)| *is_silent).map(|(id, ..)| *id).collect();
            let shares_address = all.iter().any(|(_, is_silent, is_here)| *is_here && !is_silent);
            Ok(Roll { is_new, running: all.into_iter().map(|(id, ..)| id).collect(), silent, shares_address })
        })
        .await
    }

    /// Removes an instance with its links, and returns their sites.
    pub(crate) async fn remove_instance(&self, instance: u64) -> Result<Vec<SiteId>, StoreError> {
        self.write(move |db| remove(db, instance)).await
    }

    /// Stores what an instance holds of some sites; none for nothing. The sites must be sorted, or two instances could wait
    /// for each other.
    pub(crate) async fn put_presence(
        &self,
        instance: u64,
        sites: Vec<(SiteId, Option<Vec<u8>>)>,
    ) -> Result<(), StoreError> {
        self.write(move |db| {
            for (site, state) in &sites {
                match (revise(db, *site)?, state) {
                    (true, Some(state)) => db.execute(
                        "INSERT INTO presence VALUES (?1, ?2, ?3) ON CONFLICT (site, instance) DO UPDATE SET state = ?3",
                        values![*site, instance, state],
                    ),
                    _ => db.execute("DELETE FROM presence WHERE site = ?1 AND instance = ?2", values![*site, instance]),
                }?;
            }
            Ok(())
        })
        .await
    }

    /// The sites of which an instance holds something, as far as the database knows.
    pub(crate) async fn sites_held_by(&self, instance: u64) -> Result<Vec<SiteId>, StoreError> {
        let sql = "SELECT site FROM presence WHERE instance = ?1";
        self.read(move |db| db.all(sql, values![instance], |row| row.site(0))).await
    }

    /// What other instances hold of a site, with their addresses.
    pub(crate) async fn presence(
        &self,
        site: SiteId,
        own: u64,
    ) -> Result<Vec<(SocketAddr, Vec<u8>)>, StoreError> {
        let sql = "SELECT address, state FROM presence JOIN instances ON id = instance WHERE site = ?1 AND id <> ?2";
        self.read(move |db| db.all(sql, values![site, own], |row| Ok((row.text(0)?, row.bytes(1)?)))).await
    }

    /// Sends a text of less than 8,000 bytes to all instances that listen.
    pub(crate) async fn notify(&self, text: String) -> Result<(), StoreError> {
        self.read(move |db| db.execute("SELECT pg_notify(?1, ?2)", values![CHANNEL, text.as_str()]).map(drop))
            .await
    }
}
