//! `qb backup list`.

use qb_model::Name;
use qb_model::board::SILENT_MS;
use qb_portal::view::{NodeState, NodeView};

use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::watch::{Listing, print_once};
use crate::out::table::{Column, Table};
use crate::text::{bytes, count, names};

use super::id;

pub(super) async fn run(session: &Session<'_>, cluster: Option<&Name>) -> Result<(), CliError> {
    let (mut backups, targets) = (session.api.backups().await?, session.api.backup_targets().await?.targets);
    backups.retain(|backup| cluster.is_none_or(|cluster| backup.cluster == *cluster));
    let clock = session.ctx.out.clock();
    let mut table = Table::new([
        Column::new("OF"),
        Column::new("AGE"),
        Column::number("SIZE", 3),
        Column::cut("LOCATIONS", 4),
        Column::cut("VERIFIED", 2),
        Column::new("ID"),
    ]);
    for backup in &backups {
        let places: Vec<&str> = backup
            .machines
            .iter()
            .map(|host| host.as_str())
            .chain(backup.targets.iter().map(String::as_str))
            .collect();
        let proof = backup
            .keys
            .zip(backup.revision)
            .map(|(keys, revision)| format!("{} keys, revision {revision}", count(keys)));
        let of = format!("{} {}", backup.cluster, backup.version);
        table.row(
            [
                of,
                clock.ago(backup.taken),
                bytes(backup.size),
                places.join(", "),
                proof.unwrap_or_default(),
                id::of(&backup.cluster, backup.taken),
            ]
            .map(Into::into),
        );
    }
    for target in targets.iter().filter(|_| cluster.is_none()) {
        if let Some(copy) = target.copies.iter().find(|copy| copy.cluster.is_none()) {
            table.row(
                ["the site", &clock.ago(copy.taken), &bytes(copy.size), &target.name, "signatures", ""]
                    .map(Into::into),
            );
        }
    }
    let silent = if backups.is_empty() { silent(&session.api.nodes().await?) } else { None };
    let footer = match (table.is_empty(), targets.is_empty()) {
        (true, _) => {
            "No machine keeps a copy of a backup: control plane nodes take one a day.  Next: qb cluster backup NAME"
        }
        (_, true) => {
            "These backups hold objects and secrets; `qb backup volumes list` shows those of volumes. No off-site target is configured: qb backup target add --help"
        }
        _ => {
            "These backups hold objects and secrets; `qb backup volumes list` shows those of volumes. Older ones: qb backup target list"
        }
    };
    let text = if table.is_empty() { String::new() } else { session.ctx.out.render(&table) };
    let items = backups.into_iter().map(|b| (b.digest.to_string(), b)).collect();
    print_once(
        session.ctx,
        &Listing {
            items,
            text,
            footer: Some(silent.unwrap_or_else(|| footer.to_owned())),
            lines: Vec::new(),
        },
        true,
    )
}

/// What to say in place of "no machine keeps a copy" while some do not answer; none if all do.
fn silent(nodes: &[NodeView]) -> Option<String> {
    let silent: Vec<&str> = nodes
        .iter()
        .filter(|node| !matches!(node.state, NodeState::Waiting | NodeState::Revoked))
        .filter(|node| node.report_age_ms.is_none_or(|age| age >= SILENT_MS))
        .map(|node| node.name.as_str())
        .collect();
    (!silent.is_empty()).then(|| {
        format!("No copy of a cluster's backup was found, but some machines do not answer: {}.  Next: qb node list", names(&silent))
    })
}
