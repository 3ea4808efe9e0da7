//! The channels on which sites have the relay send its own alerts.

use qb_model::{Name, SiteId};

use super::sql::{Row, values};
use super::{Store, StoreError};

/// A channel as it is stored. Both documents are JSON.
pub(crate) struct ChannelRow {
    pub(crate) name: Name,
    pub(crate) channel: Vec<u8>,
    /// None until something was tried.
    pub(crate) ledger: Option<Vec<u8>>,
}

impl Store {
    /// Replaces the channels of a site. Ledgers of those that remain are kept, and a changed channel is looked at again.
    pub(crate) async fn put_channels(
        &self,
        site: SiteId,
        channels: Vec<(Name, Vec<u8>)>,
    ) -> Result<(), StoreError> {
        self.write(move |db| {
            for name in db.all("SELECT name FROM channels WHERE site = ?1", values![site], |row| row.text::<Name>(0))? {
                if channels.iter().all(|(kept, _)| *kept != name) {
                    db.execute("DELETE FROM channels WHERE site = ?1 AND name = ?2", values![site, &name])?;
                }
            }
            let sql = "INSERT INTO channels (site, name, channel, is_open) VALUES (?1, ?2, ?3, 1)
                       ON CONFLICT (site, name) DO UPDATE SET channel = ?3, is_open = 1 WHERE channels.channel <> ?3";
            channels.iter().try_for_each(|(name, channel)| db.execute(sql, values![site, name, channel]).map(drop))
        })
        .await
    }

    /// The sites that have channels, and whether something may be due on one even if no alert fires.
    pub(crate) async fn sites_with_channels(&self) -> Result<Vec<(SiteId, bool)>, StoreError> {
        let sql = "SELECT site, max(is_open) FROM channels GROUP BY site";
        self.read(move |db| db.all(sql, &[], |row| Ok((row.site(0)?, row.number(1)? == 1)))).await
    }

    /// The channels of a site.
    pub(crate) async fn channels(&self, site: SiteId) -> Result<Vec<ChannelRow>, StoreError> {
        let channel = |row: &Row| {
            Ok(ChannelRow {
                name: row.text(0)?,
                channel: row.bytes(1)?,
                ledger: row.optional(2, Row::bytes)?,
            })
        };
        self.read(move |db| {
            db.all("SELECT name, channel, ledger FROM channels WHERE site = ?1", values![site], channel)
        })
        .await
    }

    /// Stores the ledger of a channel. If the channel was changed since it was read, it stays open.
    pub(crate) async fn put_ledger(
        &self,
        site: SiteId,
        row: ChannelRow,
        is_open: bool,
    ) -> Result<(), StoreError> {
        let sql = "UPDATE channels SET ledger = ?4, is_open = CASE WHEN channel = ?3 THEN ?5 ELSE is_open END
                   WHERE site = ?1 AND name = ?2";
        self.write(move |db| {
            db.execute(sql, values![site, &row.name, &row.channel, row.ledger.as_ref(), is_open]).map(drop)
        })
        .await
    }
}
