//! The bundles of fleets, in pieces of [`PIECE_BYTES`]. They are in the database so that every instance serves them.

use qb_model::{Digest, Name};
use qb_portal::fleet_bundles::{HEAD_BYTES, PIECE_BYTES, Piece};

use super::sql::{Db, values};
use super::{Store, StoreError};

/// Most bundles of an org, which bounds the size of a list.
pub(crate) const BUNDLES_ORG: u64 = 500;

/// A bundle, complete or not. Sizes are in bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BundleRow {
    pub(crate) digest: Digest,
    pub(crate) size: u64,
    pub(crate) received: u64,
    /// The first bytes of its file.
    pub(crate) head: Vec<u8>,
}

/// What became of an uploaded piece.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PieceResult {
    /// The store has so many bytes of the file now. A piece that does not continue it was ignored.
    Received(u64),
    /// Another complete file is stored under this digest.
    Conflict,
    /// The org has no room for the file.
    OverQuota,
}

const DELETE: &str = "DELETE FROM bundles WHERE fleet = ?1 AND digest = ?2";

/// Up to `length` bytes from `from` on; fewer at the end of what was received.
fn read_range(
    db: &mut Db<'_>,
    (fleet, digest): (Digest, Digest),
    from: u64,
    length: u64,
) -> Result<Vec<u8>, StoreError> {
    // Parameters have 64 bits, and PostgreSQL's substr takes 32.
    let sql = "SELECT substr(bytes, CAST(CAST(?4 AS BIGINT) AS INTEGER), CAST(CAST(?5 AS BIGINT) AS INTEGER))
               FROM bundle_pieces WHERE fleet = ?1 AND digest = ?2 AND number = ?3";
    let (mut bytes, mut at, end) = (Vec::new(), from, from + length);
    while at < end {
        let (number, skip) = (at / PIECE_BYTES, at % PIECE_BYTES);
        let take = (end - at).min(PIECE_BYTES - skip);
        let Some(row) = db.first(sql, values![fleet, digest, number, skip + 1, take])? else { break };
        bytes.extend(row.bytes(0)?);
        at += take;
    }
    Ok(bytes)
}

impl Store {
    /// The bundles of a fleet.
    pub(crate) async fn bundles(&self, fleet: Digest) -> Result<Vec<BundleRow>, StoreError> {
        self.read(move |db| {
            let sql = "SELECT digest, size, received FROM bundles WHERE fleet = ?1 ORDER BY digest";
            let mut all = Vec::new();
            for row in db.query(sql, values![fleet])? {
                let digest = Digest(row.id(0)?);
                let head = read_range(db, (fleet, digest), 0, HEAD_BYTES)?;
                all.push(BundleRow { digest, size: row.number(1)?, received: row.number(2)?, head });
            }
            Ok(all)
        })
        .await
    }

    /// Appends a piece to a file. The whole size counts against `quota`, in bytes, from the first piece on. An unfinished
    /// upload of another file with the same digest is replaced.
    pub(crate) async fn put_bundle_piece(
        &self,
        (org, quota): (Name, u64),
        fleet: Digest,
        piece: Piece,
    ) -> Result<PieceResult, StoreError> {
        self.write(move |db| {
            let Piece { digest, size, sha256, offset, .. } = piece;
            db.exclusive()?;
            let sql = "SELECT size, sha256, received FROM bundles WHERE fleet = ?1 AND digest = ?2";
            let received = match db.first(sql, values![fleet, digest])? {
                Some(row) if (row.number(0)?, row.id(1)?) == (size, sha256.0) => row.number(2)?,
                Some(row) if row.number(0)? == row.number(2)? => return Ok(PieceResult::Conflict),
                _ => {
                    let sql = "SELECT size FROM bundles WHERE org = ?1 AND NOT (fleet = ?2 AND digest = ?3)";
                    let sizes = db.all(sql, values![&org, fleet, digest], |row| row.number(0))?;
                    if sizes.len() as u64 >= BUNDLES_ORG || sizes.iter().sum::<u64>() + size > quota {
                        return Ok(PieceResult::OverQuota);
                    }
                    db.execute(DELETE, values![fleet, digest])?;
                    let sql = "INSERT INTO bundles (fleet, digest, org, size, received, sha256) VALUES (?1, ?2, ?3, ?4, 0, ?5)";
                    db.execute(sql, values![fleet, digest, &org, size, sha256])?;
                    0
                }
            };
            if offset != received || piece.bytes.is_empty() {
                return Ok(PieceResult::Received(received));
            }
            let sql = "INSERT INTO bundle_pieces (fleet, digest, number, bytes) VALUES (?1, ?2, ?3, ?4)";
            db.execute(sql, values![fleet, digest, offset / PIECE_BYTES, &piece.bytes])?;
            let received = offset + piece.bytes.len() as u64;
            let sql = "UPDATE bundles SET received = ?3 WHERE fleet = ?1 AND digest = ?2";
            db.execute(sql, values![fleet, digest, received])?;
            Ok(PieceResult::Received(received))
        })
        .await
    }

    /// Up to `length` bytes of a complete bundle, and its size; none if there is no such bundle.
    pub(crate) async fn bundle_range(
        &self,
        (fleet, digest): (Digest, Digest),
        from: u64,
        length: u64,
    ) -> Result<Option<(Vec<u8>, u64)>, StoreError> {
        self.read(move |db| {
            let sql = "SELECT size FROM bundles WHERE fleet = ?1 AND digest = ?2 AND received = size";
            let Some(row) = db.first(sql, values![fleet, digest])? else { return Ok(None) };
            let size = row.number(0)?;
            Ok(Some((read_range(db, (fleet, digest), from, length.min(size.saturating_sub(from)))?, size)))
        })
        .await
    }

    /// Deletes a bundle, if it is there.
    pub(crate) async fn remove_bundle(&self, fleet: Digest, digest: Digest) -> Result<(), StoreError> {
        self.write(move |db| db.execute(DELETE, values![fleet, digest]).map(drop)).await
    }
}

#[cfg(test)]
mod tests {
    use super::PieceResult::{Conflict, OverQuota, Received};
    use super::*;

    const FLEET: Digest = Digest([1; 32]);
    const SIZE: u64 = PIECE_BYTES + 5;

    #[tokio::test]
    async fn an_upload_is_resumed_within_the_quota_and_served_only_when_complete() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(dir.path()).unwrap();
        store
            .write(|db| db.execute("INSERT INTO orgs (name, made_ms) VALUES ('acme', 0)", &[]))
            .await
            .unwrap();
        let put = async |bundle: u8, file: u8, offset: u64| {
            let bytes = if offset == 0 { vec![file; 1 << 20] } else { vec![1, 2, 3, 4, 5] };
            let piece =
                Piece { digest: Digest([bundle; 32]), size: SIZE, sha256: Digest([file; 32]), offset, bytes };
            store.put_bundle_piece(("acme".parse().unwrap(), SIZE), FLEET, piece).await.unwrap()
        };
        let read = async |fleet, from| store.bundle_range((fleet, Digest([7; 32])), from, 99).await.unwrap();
        assert_eq!(put(7, 8, PIECE_BYTES).await, Received(0), "a gap");
        assert_eq!([put(7, 8, 0).await, put(7, 8, 0).await], [Received(PIECE_BYTES); 2], "twice");
        assert_eq!(put(6, 6, 0).await, OverQuota);
        assert_eq!(read(FLEET, 0).await, None, "incomplete");
        assert_eq!(put(7, 9, PIECE_BYTES).await, Received(0), "two files are not mixed");
        put(7, 9, 0).await;
        assert_eq!([put(7, 9, PIECE_BYTES).await, put(7, 8, 0).await], [Received(SIZE), Conflict]);
        assert_eq!(read(FLEET, PIECE_BYTES - 2).await, Some((vec![9, 9, 1, 2, 3, 4, 5], SIZE)));
        assert_eq!(read(FLEET, u64::MAX).await, Some((Vec::new(), SIZE)));
        assert_eq!(read(Digest([2; 32]), 0).await, None, "another fleet");
        store.remove_bundle(FLEET, Digest([7; 32])).await.unwrap();
        assert_eq!(store.read(|db| db.count("SELECT count(*) FROM bundle_pieces", &[])).await.unwrap(), 0);
        assert_eq!(put(6, 6, 0).await, Received(PIECE_BYTES));
    }
}
