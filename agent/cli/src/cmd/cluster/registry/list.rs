//! `qb cluster registry list`.

use qb_model::Name;
use qb_portal::view::{RegistryNodeView, RegistryView};
use serde::Serialize;

use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::watch::{Listing, print_or_watch};
use crate::out::table::{Column, Table};
use crate::text::{clean, plural};

/// A row of the list. A node applies all registries at once, so every row has the same nodes.
#[derive(Serialize)]
struct Shown {
    #[serde(flatten)]
    registry: RegistryView,
    nodes: Vec<RegistryNodeView>,
}

fn mirrors(registry: &RegistryView) -> String {
    match (registry.mirrors.join(", "), registry.mirrors_only) {
        (all, _) if all.is_empty() => "-".to_owned(),
        (all, true) => format!("only {all}"),
        (all, false) => all,
    }
}

fn certificate(registry: &RegistryView) -> &'static str {
    match (registry.insecure, registry.authorities) {
        (true, _) => "not verified",
        (false, 0) => "-",
        (false, _) => "own authority",
    }
}

fn trouble(node: &RegistryNodeView) -> String {
    let remedy = if node.remedy.is_empty() { String::new() } else { format!("; {}", node.remedy) };
    clean(&format!("{}: {}{remedy}", node.host, node.text))
}

pub(in crate::cmd) async fn run(session: &mut Session<'_>, cluster: &Name) -> Result<(), CliError> {
    print_or_watch(session, true, async |session| {
        let view = session.api.cluster(cluster).await?.registries.unwrap_or_default();
        let mut notes = Vec::from_iter(view.nodes.iter().filter(|node| !node.applied).map(trouble));
        let applied = format!("{} of {}", view.nodes.len() - notes.len(), plural(view.nodes.len(), "node"));
        let mut table = Table::new([
            Column::new("HOST"),
            Column::cut("MIRRORS", 1),
            Column::new("CERTIFICATE"),
            Column::new("LOGIN"),
            Column::new("APPLIED"),
        ]);
        let (clock, mut lines) = (session.ctx.out.clock(), Vec::new());
        for registry in &view.hosts {
            let cells = [
                clean(&registry.host) + if registry.held { " (held)" } else { "" },
                clean(&mirrors(registry)),
                certificate(registry).to_owned(),
                registry.login_since.map_or("-".to_owned(), |at| format!("set {}", clock.moment(at))),
                applied.clone(),
            ];
            lines.push(cells.join(" "));
            table.row(cells.map(Into::into));
        }
        if view.hosts.iter().any(|registry| registry.held) {
            notes.push("What a compromised key signed is suspended. Run `qb admin review`.".to_owned());
        }
        if view.hosts.is_empty() {
            notes.push(format!("{cluster} has no registries. To add one: qb cluster registry set --help"));
        }
        lines.extend(notes.iter().cloned());
        let row =
            |registry: RegistryView| (clean(&registry.host), Shown { registry, nodes: view.nodes.clone() });
        let (items, footer) =
            (view.hosts.iter().cloned().map(row), (!notes.is_empty()).then(|| notes.join("\n")));
        Ok(Listing { items: items.collect(), text: session.ctx.out.render(&table), footer, lines })
    })
    .await
}
