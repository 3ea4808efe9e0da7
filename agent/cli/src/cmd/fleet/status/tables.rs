//! The tables of `qb fleet status`, and the fields that filter them.

use std::collections::{BTreeMap, BTreeSet};

use qb_model::basics::driver::capabilities;
use qb_model::fleet::report::{OrderProgress, ReportedCluster};
use qb_model::fleet::summary::{Health, OrderSummary, SiteSummary, Summary};
use qb_model::{Millis, Name};

use crate::args::Format;
use crate::out::Out;
use crate::out::filter::{Field, Kind, Value};
use crate::out::paint::Tone;
use crate::out::table::{Cell, Column, Table};
use crate::text::{age, clean, names, now, plural};

/// The most healthy sites that a terminal shows, so that the others stay on the screen.
const HEALTHY_ROWS: usize = 20;
/// The most reasons below an unfinished order.
const REASONS: usize = 3;

/// The fields of a site for `--where` and `--sort`.
pub(super) const FIELDS: &[Field<SiteSummary>] = &[
    Field { name: "site", kind: Kind::Words, get: |s| Value::Names(vec![s.name.to_string()]) },
    Field { name: "health", kind: Kind::Words, get: |s| Value::Names(vec![s.health.word().to_owned()]) },
    Field { name: "label", kind: Kind::Words, get: |s| Value::Names(labels(s)) },
    Field { name: "kubernetes", kind: Kind::Words, get: |s| Value::Text(kubernetes(s)) },
    Field { name: "agent", kind: Kind::Words, get: |s| Value::Text(agents(s)) },
    Field { name: "os", kind: Kind::Words, get: |s| Value::Text(systems(s)) },
    Field { name: "addon", kind: Kind::Words, get: |s| Value::Text(addons(s)) },
    Field {
        name: "code",
        kind: Kind::Words,
        get: |s| Value::Names(s.problems.iter().map(|p| p.code.clone()).collect()),
    },
    Field { name: "portal", kind: Kind::Words, get: |s| Value::Names(vec![portal(s).to_owned()]) },
    Field { name: "why", kind: Kind::Words, get: |s| Value::Text(all_problems(s)) },
    Field {
        name: "nodes",
        kind: Kind::Number,
        get: |s| number(s.report.as_ref().map(|r| r.node_count.into())),
    },
    Field { name: "backup", kind: Kind::Time, get: |s| number(backup(s).map(|at| now().since(at))) },
    Field {
        name: "certificate",
        kind: Kind::Time,
        get: |s| number(certificate(s).map(|at| at.since(now()))),
    },
    Field { name: "report", kind: Kind::Time, get: |s| number(s.report.as_ref().map(|r| now().since(r.at))) },
];

fn number(value: Option<u64>) -> Value {
    Value::Number(value.map(|value| value as f64))
}

fn distinct(all: impl Iterator<Item = String>) -> String {
    Vec::from_iter(BTreeSet::from_iter(all)).join(", ")
}

fn clusters(site: &SiteSummary) -> impl Iterator<Item = &ReportedCluster> {
    site.report.iter().flat_map(|report| &report.clusters)
}

fn labels(site: &SiteSummary) -> Vec<String> {
    let all = site.report.iter().flat_map(|report| &report.fleet).flat_map(|at| &at.labels);
    all.map(|(key, value)| format!("{key}={value}")).collect()
}

fn kubernetes(site: &SiteSummary) -> String {
    distinct(clusters(site).map(|cluster| {
        let is_kubernetes = capabilities(cluster.driver.as_str()).kubernetes;
        let driver = if is_kubernetes { String::new() } else { format!("{} ", cluster.driver) };
        let next = cluster.upgrading_to.as_ref().map(|to| format!(" > {to}")).unwrap_or_default();
        format!("{driver}{}{next}", cluster.version)
    }))
}

fn agents(site: &SiteSummary) -> String {
    distinct(site.report.iter().flat_map(|report| report.agents.keys().cloned()))
}

fn systems(site: &SiteSummary) -> String {
    distinct(site.report.iter().flat_map(|report| report.systems.keys().cloned()))
}

fn addons(site: &SiteSummary) -> String {
    distinct(clusters(site).flat_map(|cluster| &cluster.addons).map(|(name, addon)| match &addon.version {
        Some(version) => format!("{name}@{version}"),
        None => name.to_string(),
    }))
}

fn portal(site: &SiteSummary) -> &'static str {
    site.trusts_portal.map_or("unknown", |is_trusted| if is_trusted { "trusted" } else { "locked" })
}

fn all_problems(site: &SiteSummary) -> String {
    Vec::from_iter(site.problems.iter().map(|problem| problem.text.as_str())).join("; ")
}

/// The latest backup of the cluster that has gone longest without one; time 0 if a cluster has none.
fn backup(site: &SiteSummary) -> Option<Millis> {
    let with_data =
        clusters(site).filter(|one| capabilities(one.driver.as_str()).etcd && one.state != "empty");
    with_data.map(|cluster| cluster.backup.unwrap_or_default()).min()
}

fn certificate(site: &SiteSummary) -> Option<Millis> {
    clusters(site).filter_map(|cluster| cluster.certificate_expires).min()
}

fn tone(health: Health) -> Tone {
    match health {
        Health::Unverified | Health::Offline | Health::Critical => Tone::Broken,
        Health::Warning => Tone::You,
        Health::Pending => Tone::Unknown,
        Health::Ok => Tone::Good,
    }
}

/// A time in UTC, in a form that spreadsheets recognize.
fn timestamp(at: Millis) -> String {
    let time = i64::try_from(at.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    time.map(|time| time.strftime("%Y-%m-%d %H:%M:%S").to_string()).unwrap_or_default()
}

/// The names of sites: three of them in the plain table, else all.
fn site_names(sites: &[Name], out: &Out) -> String {
    let all = Vec::from_iter(sites.iter().map(Name::as_str));
    if out.format == Format::Table { names(&all) } else { all.join(", ") }
}

/// One row for each site.
pub(super) fn sites(summary: &Summary, out: &Out) -> Table {
    let (now, is_short, is_csv) = (out.clock().now, out.format == Format::Table, out.format == Format::Csv);
    let mut columns = vec![Column::new("SITE"), Column::new("HEALTH"), Column::number("NODES", 5)];
    columns.extend(
        [("KUBERNETES", 6), ("AGENT", 4), ("BACKUP", 3), ("CERTIFICATE", 2), ("REPORT", 7)]
            .map(|(head, keep)| Column::cut(head, keep)),
    );
    if !is_short {
        columns.extend(["OS", "ADD-ONS", "LABELS"].map(|head| Column::cut(head, 2)));
    }
    // Fleets of release 0.3 have no such site, so scripts that read their columns by position keep working.
    let shows_portal = summary.sites.iter().any(|site| site.trusts_portal == Some(true));
    columns.extend(shows_portal.then(|| Column::new("PORTAL")));
    columns.push(Column::cut("WHY", 1));
    let time = |at: Option<Millis>| match at {
        None => String::new(),
        Some(Millis(0)) => "none".to_owned(),
        Some(at) if is_csv => timestamp(at),
        Some(at) if at > now.plus(60_000) => format!("in {}", age(at.since(now))),
        Some(at) => format!("{} ago", age(now.since(at))),
    };
    let mut table = Table::new(columns);
    let mut healthy = 0..if is_short && out.width.is_some() { HEALTHY_ROWS } else { usize::MAX };
    for site in summary.sites.iter().filter(|site| site.health != Health::Ok || healthy.next().is_some()) {
        let nodes = site.report.as_ref().map(|report| match report.node_count {
            all if site.stale => format!("? of {all}"),
            all => format!("{} of {all}", all.saturating_sub(report.nodes_down)),
        });
        let mut texts = vec![nodes.unwrap_or_default(), kubernetes(site), agents(site)];
        texts.extend(
            [backup(site), certificate(site), site.report.as_ref().map(|report| report.at)].map(time),
        );
        if !is_short {
            texts.extend([systems(site), addons(site), labels(site).join(", ")]);
        }
        texts.extend(shows_portal.then(|| portal(site).to_owned()));
        texts.push(match site.problems.as_slice() {
            [worst, more @ ..] if is_short && !more.is_empty() => {
                format!("{} (and {} more)", worst.text, more.len())
            }
            _ => all_problems(site),
        });
        let mut row =
            vec![site.name.as_str().into(), Cell::state(tone(site.health), site.health.word(), &out.paint)];
        row.extend(texts.into_iter().map(Cell::from));
        table.row(row);
    }
    table
}

/// One row for each problem.
pub(super) fn problems(summary: &Summary, out: &Out) -> Table {
    let mut table = Table::new([
        Column::new("SITE"),
        Column::new("HEALTH"),
        Column::cut("CODE", 3),
        Column::whole("WHAT", 2),
        Column::whole("COMMAND", 1),
    ]);
    for site in &summary.sites {
        for problem in &site.problems {
            table.row([
                site.name.as_str().into(),
                Cell::state(tone(problem.health), problem.health.word(), &out.paint),
                problem.code.as_str().into(),
                problem.text.as_str().into(),
                problem.command.as_str().into(),
            ]);
        }
    }
    table
}

/// One row for each version. CSV has one for each version and site, since a cell cannot hold thousands of names.
pub(super) fn versions(summary: &Summary, out: &Out) -> Table {
    let mut table = Table::new([
        Column::new("COMPONENT"),
        Column::new("VERSION"),
        Column::new("SUPPORT"),
        Column::number("SITES", 9),
        Column::whole("WHERE", 1),
    ]);
    let today = out.clock().day();
    for used in &summary.versions {
        let support = match &used.end_of_support {
            Some(end) if *end < today => Cell::state(Tone::Broken, &format!("ended {end}"), &out.paint),
            Some(end) => Cell::state(Tone::Good, &format!("until {end}"), &out.paint),
            None if used.component == "agent" => Cell::from("none published"),
            None => Cell::from("unknown"),
        };
        for sites in used.sites.chunks(if out.format == Format::Csv { 1 } else { usize::MAX }) {
            table.row([
                used.component.as_str().into(),
                used.version.as_str().into(),
                support.clone(),
                sites.len().to_string().into(),
                site_names(sites, out).into(),
            ]);
        }
    }
    table
}

/// What sites say about an order that they have not finished, such as that its rollout is halted. The most common
/// reason comes first. Failures are left out, since they are problems of their sites.
fn reasons(seq: u64, sites: &[SiteSummary]) -> Vec<(String, Vec<Name>)> {
    let mut all: BTreeMap<String, Vec<Name>> = BTreeMap::new();
    for site in sites {
        let Some(order) = site.report.as_ref().and_then(|report| report.order(seq)) else { continue };
        if matches!(order.state, OrderProgress::Waiting | OrderProgress::Running) && !order.detail.is_empty()
        {
            let prefix = if site.stale { "last known: " } else { "" };
            all.entry(format!("{prefix}{}", clean(&order.detail))).or_default().push(site.name.clone());
        }
    }
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|(_, names)| std::cmp::Reverse(names.len()));
    all
}

fn order_lines(order: &OrderSummary, sites: &[SiteSummary], out: &Out) -> String {
    let mut counts =
        Vec::from_iter(order.sites.iter().map(|(state, count)| format!("{count} {}", state.word())));
    if order.not_received > 0 {
        counts.push(format!("not yet received by {}", plural(order.not_received, "site")));
    }
    let tone = if order.sites.contains_key(&OrderProgress::Failed) { Tone::Broken } else { Tone::Busy };
    let (mark, paused) = (out.paint.marked(tone), if order.paused { " (paused)" } else { "" });
    let reasons = reasons(order.seq, sites).into_iter().take(REASONS);
    let reasons =
        String::from_iter(reasons.map(|(why, at)| format!("  at {}: {why}\n", site_names(&at, out))));
    let (seq, text, counts) = (order.seq, clean(&order.text), counts.join(", "));
    format!("{mark} order {seq}{paused}: {text}\n  {counts}\n{reasons}  qb fleet order show {seq}\n")
}

/// Who trusts the portal.
fn portal_line(fleet_trusts: bool, sites: &[SiteSummary], out: &Out) -> String {
    let trusting = sites.iter().filter(|site| site.trusts_portal == Some(true));
    let trusting = Vec::from_iter(trusting.map(|site| site.name.clone()));
    let names = site_names(&trusting, out);
    match (fleet_trusts, trusting.is_empty()) {
        (true, true) => "  portal: trusted by the fleet\n".to_owned(),
        (true, false) => format!("  portal: trusted by the fleet, and by {names}\n"),
        (false, true) => {
            "  portal: the fleet is locked, and no listed site reports that it trusts the portal\n".to_owned()
        }
        (false, false) => format!("  portal: the fleet is locked, but the portal is trusted by {names}\n"),
    }
}

/// The sites, then the totals, who trusts the portal, unfinished orders and unconfirmed removals.
pub(super) fn page(fleet: &Name, trusts_portal: bool, summary: &Summary, out: &Out) -> String {
    let table = sites(summary, out);
    let Some(worst) = summary.counts.keys().next() else {
        return if trusts_portal && out.heads { portal_line(true, &[], out) } else { String::new() };
    };
    let mut text = out.render(&table);
    if !out.heads {
        return text;
    }
    if table.len() < summary.sites.len() {
        text +=
            &format!("and {} more without problems; -o wide lists all\n", summary.sites.len() - table.len());
    }
    let counts =
        Vec::from_iter(summary.counts.iter().map(|(health, count)| format!("{count} {}", health.word())));
    let (mark, total) = (out.paint.marked(tone(*worst)), plural(summary.sites.len(), "site"));
    text += &format!("\n{mark} {fleet}  {total}: {}\n", counts.join(", "));
    text += &portal_line(trusts_portal, &summary.sites, out);
    text.extend(summary.orders.iter().map(|order| order_lines(order, &summary.sites, out)));
    for removal in &summary.removals {
        let (mark, sites) = (out.paint.marked(Tone::You), site_names(&removal.sites, out));
        text += &format!("{mark} {}\n  not confirmed by {sites}\n", clean(&removal.text));
    }
    text
}
