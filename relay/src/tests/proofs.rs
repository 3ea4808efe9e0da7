//! The proofs of a fleet's sites come in answers of bounded size.

use qb_model::{Digest, SiteId};
use qb_portal::limits::FLEET_PROOFS_BYTES;

use crate::config::Flags;
use crate::store::FILE;
use crate::{Relay, Settings};

#[tokio::test]
async fn an_answer_ends_with_the_proof_that_fills_it_and_the_rest_can_be_asked_for() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let flags = Flags { state: Some(dir.path().to_owned()), ..Flags::default() };
    let relay = Relay::open(Settings::read(&flags).unwrap()).await?;
    let (fleet, sites) = (Digest([9; 32]), [1, 2, 3, 4].map(|byte| SiteId(Digest([byte; 32]))));
    let database = rusqlite::Connection::open(dir.path().join(FILE))?;
    database.execute_batch("PRAGMA foreign_keys = OFF")?;
    let insert = "INSERT INTO fleet_reports (site, fleet, at_ms, report, proof, proof_digest)
                  VALUES (?1, ?2, 0, '', ?3, ?2)";
    for site in sites {
        database.execute(insert, (site.0.0, fleet.0, " ".repeat(FLEET_PROOFS_BYTES * 2 / 5)))?;
    }
    for (asked, answered) in [(&sites[..], &sites[..3]), (&sites[3..], &sites[3..])] {
        let proofs = relay.store.proofs(fleet, asked.to_vec()).await?;
        assert_eq!(Vec::from_iter(proofs.iter().map(|(site, _)| *site)), answered);
    }
    Ok(())
}
