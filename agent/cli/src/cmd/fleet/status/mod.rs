//! `qb fleet status`.

mod behind;
mod tables;

use qb_model::fleet::selector::Selector;
use qb_model::fleet::summary::{Health, LogFacts, Now, SiteInput, SiteSummary, Summary};
use qb_model::{Digest, Name};
use qb_portal::paths;
use qb_portal::view::FleetView;

use super::sign::{labels, member_report};
use crate::args::Format;
use crate::args::filter::FilterArgs;
use crate::context::Ctx;
use crate::error::{CliError, Exit};
use crate::fleet::FleetSession;
use crate::out::filter::{RowFilter, hidden_rows};

/// From how many percent of the relay's quota `fleet_mib` it warns.
const QUOTA_WARNING: usize = 80;

/// The arguments of `qb fleet status`.
#[derive(Debug, Default, clap::Args)]
#[command(after_help = "Examples:
  qb fleet status
  qb fleet status --behind --sites region=south
  qb fleet status --where 'health:offline,critical backup>2d' -o csv

Each row comes from a report that a voter of the site has signed, and is verified on this computer.")]
pub struct StatusArgs {
    /// Show only the sites that contain each of these words in their name, labels, versions or problems
    #[arg(value_name = "WORD")]
    search: Vec<String>,
    #[command(flatten)]
    rows: FilterArgs,
    /// List the versions of Kubernetes, agents, systems and add-ons, with their end of support
    #[arg(long, conflicts_with = "problems")]
    versions: bool,
    /// List the clusters whose Kubernetes patch, containerd, runc, CNI plugins or add-ons are older than in the catalogue
    #[arg(long, conflicts_with_all = ["problems", "versions"])]
    behind: bool,
    /// List every problem, with the command that shows more
    #[arg(long)]
    problems: bool,
    /// End with exit code 1 if a listed site is unverified, offline or critical
    #[arg(long)]
    check: bool,
}

/// The output of `-o json`.
#[derive(serde::Serialize)]
struct Document<'a> {
    v: u8,
    fleet: Digest,
    name: &'a Name,
    /// The fleet's own choice. Each site has its own.
    trusts_portal: bool,
    #[serde(flatten)]
    summary: &'a Summary,
    /// The comparison with the catalogue; null if that cannot be read.
    catalogue: Option<&'a behind::Comparison>,
}

/// Separates the words that select by label, as `--sites` does, from the terms of the filter.
fn split_search(words: Vec<String>) -> Result<(Vec<Selector>, Vec<String>), CliError> {
    let is_selector =
        |word: &String| (word.contains('=') || word.starts_with('!')) && !word.contains([':', '<', '>']);
    let (selectors, terms): (Vec<String>, Vec<String>) = words.into_iter().partition(is_selector);
    let selectors = selectors.iter().map(|word| word.parse()).collect::<Result<_, qb_model::IdError>>()?;
    Ok((selectors, terms))
}

/// Reads the archive back to the connected site that is furthest behind, so that a fork still shows after its entries were
/// archived. Names the sites that can get no further entry.
async fn read_positions(fleet: &mut FleetSession<'_>, sites: &[SiteInput]) -> Result<(), CliError> {
    let position = |site: &SiteInput| Some(member_report(&fleet.log, site)?.fleet.as_ref()?.seq);
    let connected = sites.iter().filter(|site| site.connected);
    let positions = Vec::from_iter(connected.filter_map(|site| Some((position(site)?, &site.name))));
    fleet.read_history(positions.iter().map(|(seq, _)| *seq).min().unwrap_or(u64::MAX)).await?;
    let from = fleet.log.complete_from();
    for (_, name) in positions.iter().filter(|(seq, _)| seq.saturating_add(1) < from) {
        fleet.ctx.out.print_err(&format!(
            "The relay lacks archived entries that {name} needs, so it gets no orders or changes of people. On a computer that has them: qb fleet repair\nTo skip them: qb fleet join {name} --again"
        ));
    }
    Ok(())
}

/// Runs `qb fleet status`.
///
/// # Errors
/// The filter is invalid, or the relay cannot be reached.
pub async fn run(ctx: &Ctx, args: StatusArgs) -> Result<Exit, CliError> {
    let (selectors, words) = split_search(args.search)?;
    let terms = Vec::from_iter(words.into_iter().chain(args.rows.filter)).join(" ");
    let filter = RowFilter::read(&FilterArgs { filter: Some(terms), sort: args.rows.sort }, tables::FIELDS)?;
    let mut fleet = ctx.fleet().await?;
    let inputs = fleet.selected_reports().await?;
    let seq = |site: &SiteInput| Some(site.report.as_ref().ok()?.as_ref()?.fleet.as_ref()?.seq);
    // The log may have grown since it was fetched.
    if inputs.iter().filter_map(seq).max() > Some(fleet.log.head().seq) {
        fleet.refresh().await?;
    }
    Box::pin(read_positions(&mut fleet, &inputs)).await?;
    let (out, clock, total) = (&ctx.out, ctx.out.clock(), inputs.len());
    let (log, date) = (LogFacts::new(&fleet.log, clock.now), clock.day());
    let now = Now { time: clock.now, date: &date };
    let is_selected = |site: &SiteInput| selectors.iter().all(|one| one.matches(&labels(&fleet.log, site)));
    let mut sites =
        inputs.into_iter().filter(is_selected).map(|site| SiteSummary::new(&log, site, now)).collect();
    filter.retain(&mut sites);
    let mut summary = Summary::new(&log, sites);
    filter.sort(&mut summary.sites);
    let shows_orders = out.documents()
        || (matches!(out.format, Format::Table | Format::Wide)
            && !(args.behind || args.versions || args.problems));
    for order in summary.orders.iter_mut().filter(|_| shows_orders) {
        if let Some(name) = fleet.order_name(order.seq).await? {
            order.text = name;
        }
    }

    // The health of sites is shown even without a catalogue.
    let compared = match behind::Comparison::read(&summary.sites, &date) {
        Err(error) if args.behind => return Err(error),
        compared => compared.inspect_err(|error| out.print_err(&error.text)).ok(),
    };
    let lacks = |site: &Name| compared.iter().flat_map(|it| &it.behind).any(|row| row.site == *site);

    let (name, trusts_portal) = (&fleet.config.name, fleet.log.people().trusts_portal());
    match out.format {
        Format::Json | Format::Yaml => {
            let catalogue = compared.as_ref();
            out.document(&Document {
                v: 1,
                fleet: fleet.config.id,
                name,
                trusts_portal,
                summary: &summary,
                catalogue,
            })?;
        }
        Format::Name => {
            let listed = summary.sites.iter().filter(|site| !(args.problems && site.problems.is_empty()));
            let listed = listed.filter(|site| !args.behind || lacks(&site.name));
            out.print(&String::from_iter(listed.map(|site| format!("{}\n", site.name))))?;
        }
        _ if args.behind => {
            compared.iter().try_for_each(|compared| out.print(&out.render(&compared.table(out))))?;
        }
        _ if args.versions => out.print(&out.render(&tables::versions(&summary, out)))?,
        _ if args.problems => out.print(&out.render(&tables::problems(&summary, out)))?,
        Format::Csv => out.print(&out.render(&tables::sites(&summary, out)))?,
        Format::Table | Format::Wide => out.print(&tables::page(name, trusts_portal, &summary, out))?,
    }
    for (name, _, clause) in qb_model::alerts::expiring_keys(fleet.log.people().admins(), clock.now) {
        out.print_err(&format!("The key of {name} {clause}. To add a new one: qb fleet admin add-key {name} KEY --class automation --expires 90d"));
    }
    for warning in super::compact::warnings(fleet.log.people()) {
        out.print_err(&warning);
    }
    // The status has been shown, so a relay that fails now only costs this warning.
    let views: Vec<FleetView> = fleet.client.get(paths::FLEETS).await.unwrap_or_default();
    let quota_used = views.iter().find(|view| view.id == fleet.config.id).and_then(|view| view.quota_used);
    if let Some(used) = quota_used.filter(|used| *used >= QUOTA_WARNING) {
        out.print_err(&format!(
            "The fleet has used {used} % of its storage at the relay. At 100 %, the relay refuses new orders. Ask its operator to raise fleet_mib."
        ));
    }
    if let Some(hint) = compared.filter(|_| !out.documents()).and_then(|it| it.hint(args.behind)) {
        out.hint(&hint);
    }
    if fleet.log.sites().is_empty() {
        out.hint("The fleet has no site yet.  Next: qb fleet join SITE");
    } else if let Some(hidden) = hidden_rows(summary.sites.len(), total, "site") {
        out.hint(&hidden);
    }
    let fails = args.check && summary.sites.iter().any(|site| site.health <= Health::Critical);
    Ok(if fails { Exit::Failed } else { Exit::Done })
}

#[cfg(test)]
mod tests {
    use qb_model::action::Label;

    use super::*;

    #[test]
    fn a_label_in_the_search_selects_as_in_sites() {
        let labels = [Label { key: "region".to_owned(), value: "north".to_owned() }];
        for (word, is_selected) in [
            ("region=north", true),
            ("region!=south", true),
            ("region=north,size=small", false),
            ("!region", false),
        ] {
            let (selectors, terms) = split_search(vec![word.to_owned(), "nodes>=2".to_owned()]).unwrap();
            assert_eq!(selectors[0].matches(&labels), is_selected, "{word}");
            assert_eq!(terms, ["nodes>=2"]);
        }
    }
}
