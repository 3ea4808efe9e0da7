//! `qb backup delete`: has all machines delete their copies of one backup.

use std::time::Duration;

use qb_model::action::Action;
use qb_model::{HostName, Name};

use super::{id, save};
use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::cmd::bundle::signed;
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::poll::until_done;

/// How long the command waits for the next machine to delete its copy.
const WAIT: Duration = Duration::from_secs(120);

/// Orders the deletion, and waits until no machine that answers has a copy.
pub(super) async fn run(
    session: &mut Session<'_>,
    which: &str,
    cluster: Option<&Name>,
) -> Result<(), CliError> {
    let copies = signed::backups(session).await?;
    let mut all = id::all(&session.api.clusters().await?, &copies);
    all.retain(|backup| cluster.is_none_or(|cluster| backup.cluster == *cluster));
    let chosen = save::choose(&copies, &all, which, &session.ctx.out.clock())?;
    let (cluster, taken) = (&chosen.cluster, chosen.taken);
    if copies.iter().all(|copy| copy.cluster != *cluster || copy.taken == taken) {
        session.ctx.out.hint(&format!("No reachable machine has a copy of any other backup of {cluster}."));
    }
    let id = id::of(cluster, taken);
    let action = Action::BackupDelete { cluster: cluster.clone(), taken_ms: taken };
    let mut change = Change::new(action, format!("qb backup delete {id}"));
    // The id is computed from cluster and time, so typing it confirms what is signed.
    change.confirm = Confirm::Type(id.clone());
    if !session.set(&change, &format!("the copies of backup {id} of {cluster} are being deleted")).await? {
        return Ok(());
    }
    until_done(session, WAIT, "qb backup list", async |session: &Session<'_>| {
        let mut left = session.api.backups().await?;
        left.retain(|copy| copy.cluster == *cluster && copy.taken == taken);
        let machines = Vec::from_iter(left.iter().flat_map(|copy| &copy.machines).map(HostName::as_str));
        let line = if left.is_empty() {
            "No reachable machine has a copy of it any more.".to_owned()
        } else {
            format!("Waiting for {}.", machines.join(", "))
        };
        Ok((vec![line], left.is_empty()))
    })
    .await
}
