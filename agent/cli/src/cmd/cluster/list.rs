//! `qb cluster list`: its columns, and the texts that `qb cluster show` shares.

use qb_model::action::NodeRole;
use qb_model::basics::driver::capabilities;
use qb_portal::view::ClusterView;

use crate::args::Format;
use crate::args::filter::FilterArgs;
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::watch::{Listing, print_or_watch};
use crate::out::paint::Paint;
use crate::out::table::{Cell, Column, Table};
use crate::out::{filter, marks, waiting};
use crate::text::Clock;

pub(super) fn driver(cluster: &ClusterView) -> String {
    let is_simulated = capabilities(cluster.driver.as_str()).simulated;
    let name = if cluster.rehearsal && !is_simulated { " (rehearsal)" } else { "" };
    format!("{} {}{name}", cluster.driver, cluster.version)
}

fn members(cluster: &ClusterView, role: NodeRole) -> usize {
    cluster.members.iter().filter(|m| m.role == role).count()
}

/// The table of `qb cluster list`.
pub fn table(clusters: &[ClusterView], wide: bool, clock: &Clock, paint: &Paint) -> Table {
    let mut columns = vec![
        Column::new("NAME"),
        Column::new("STATE"),
        Column::cut("DRIVER", 5),
        Column::number("CONTROL", 4),
        Column::number("WORKERS", 4),
        Column::cut("SINCE", 3),
        Column::cut("WHY", 1),
    ];
    if wide {
        columns.extend(["ENDPOINT", "BUNDLE", "GENERATION"].map(|h| Column::cut(h, 2)));
    }
    let mut table = Table::new(columns);
    for cluster in clusters {
        let (tone, word) = marks::cluster(cluster);
        let mut row: Vec<Cell> = vec![
            cluster.name.as_str().into(),
            Cell::state(tone, word, paint),
            driver(cluster).into(),
            members(cluster, NodeRole::ControlPlane).to_string().into(),
            members(cluster, NodeRole::Worker).to_string().into(),
            clock.ago(cluster.since).into(),
            cluster.waiting_on.as_ref().map(waiting::short).unwrap_or_default().into(),
        ];
        if wide {
            row.push(cluster.endpoint.clone().unwrap_or_default().into());
            row.push(cluster.bundle.short().into());
            row.push(cluster.generation.to_string().into());
        }
        table.row(row);
    }
    table
}

pub(super) async fn list(session: &mut Session<'_>, rows: &FilterArgs) -> Result<(), CliError> {
    let ctx = session.ctx;
    let wanted = filter::RowFilter::read(rows, filter::CLUSTERS)?;
    print_or_watch(session, true, async |session| {
        let mut clusters = session.api.clusters().await?;
        for cluster in &mut clusters {
            cluster.waiting_on = ctx.out.stale().or(cluster.waiting_on.take());
        }
        let all = clusters.len();
        wanted.apply(&mut clusters);
        let table = table(&clusters, ctx.out.format == Format::Wide, &ctx.out.clock(), &ctx.out.paint);
        let empty =
            (all == 0).then(|| "There is no cluster yet.  Next: qb cluster create clus100".to_owned());
        let empty = empty.or(filter::hidden_rows(clusters.len(), all, "cluster"));
        let text = if table.is_empty() { String::new() } else { ctx.out.render(&table) };
        let lines = clusters.iter().map(line).collect();
        let items = clusters.into_iter().map(|c| (c.name.to_string(), c)).collect();
        Ok(Listing { items, text, footer: empty, lines })
    })
    .await
}

pub(super) fn line(cluster: &ClusterView) -> String {
    let why = cluster.waiting_on.as_ref().map(waiting::short).unwrap_or_default();
    format!("{} {} {why}", cluster.name, marks::cluster(cluster).1)
}
