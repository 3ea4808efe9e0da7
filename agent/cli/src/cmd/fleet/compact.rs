//! `qb fleet admin compact`: has all sites shorten the fleet's old changes of people, to make room for new ones.

use qb_client::fleet::select::{member_report, site_list};
use qb_model::action::COMPACT_LEVEL;
use qb_model::fleet::entry::{Body, Change};
use qb_model::fleet::people::People;
use qb_model::fleet::report::SiteReport;
use qb_model::limits::TRUST_BYTES;
use qb_model::trust::TrustState;
use qb_model::{Name, Version};

use crate::change::confirm::Confirm;
use crate::context::Ctx;
use crate::error::CliError;
use crate::fleet::FleetSession;

/// The first release that can read a compaction.
pub(super) const FIRST_RELEASE: &str = "0.4.0";
/// Percent of the room since the last compaction from which `qb fleet status` advises the next.
const ADVICE_PERCENT: u64 = 40;
/// Percent of all room that is compacted when it warns that compactions will no longer help.
const WARNING_PERCENT: u64 = 80;
const NEW_FLEET: &str = "qb fleet create --help";

/// Whether a site would stop at a compaction, and so get no later order or removal.
fn is_too_old(report: &SiteReport) -> bool {
    let is_old = |version: &String| match (version.parse::<Version>(), FIRST_RELEASE.parse()) {
        (Ok(version), Ok(first)) => version.precedence(&first).is_lt(),
        _ => true,
    };
    report.level < COMPACT_LEVEL && report.agents.keys().any(is_old)
}

/// What `qb fleet status` says about the room for changes of people.
pub(super) fn warnings(people: &People) -> Vec<String> {
    let (used, compacted) = (people.room_used(), people.room_compacted());
    let advice = format!(
        "The fleet has used {used} % of its room for changes of people. From 50 % on, only another owner can add a person's key, \
         and at 100 % nobody can be added. To make room, an owner runs: qb fleet admin compact"
    );
    let warning = format!(
        "Compacted changes of people take {} % of the room that a fleet can ever have. At 100 %, nobody can be added, and the sites \
         must join a new fleet: {NEW_FLEET}",
        compacted.min(100)
    );
    let advice = (used >= ADVICE_PERCENT && compacted < 100).then_some(advice);
    advice.into_iter().chain((compacted >= WARNING_PERCENT).then_some(warning)).collect()
}

/// Says so if a site that joins a fleet with these people needs feature level 4.
pub(in crate::cmd) fn warn_of_level(ctx: &Ctx, people: &People) {
    let why = match (people.began_trusting(), people.is_compacted()) {
        (true, _) => "was made in a browser",
        (_, true) => "has compacted its people",
        _ => return,
    };
    ctx.out.print_err(&format!(
        "This fleet {why}, so its sites rise to feature level 4: their agents and administrators need release 0.4."
    ));
}

/// Checks that a site's trust log has room for all changes of a fleet's people. The site itself would take them in any case.
///
/// # Errors
/// It has not.
pub(super) fn check_room(trust: &TrustState, people: &People, site: &Name) -> Result<(), CliError> {
    let (used, needed) = (trust.usage().1 as u64, people.bytes_at_sites());
    if used.saturating_add(needed) <= TRUST_BYTES as u64 {
        return Ok(());
    }
    let text = format!(
        "The site's trust log has no room for the fleet's changes of people: they take {} KiB, and {} KiB are free.",
        needed / 1024,
        (TRUST_BYTES as u64).saturating_sub(used) / 1024
    );
    Err(CliError::refused(text).remedy(format!(
        "make room in the fleet: qb fleet admin compact\nor at the site: qb --site {site} admin compact\n\
         if both have been done, move the site's clusters to a new site: qb cluster release --help"
    )))
}

/// Signs the compaction of the verified log. With `force`, also if sites have agents that cannot read it.
pub(super) async fn run(fleet: &mut FleetSession<'_>, force: bool) -> Result<(), CliError> {
    if fleet.log.people().room_compacted() >= 100 {
        let text =
            "Compacting frees no more room: the fleet has had all the changes of people that it can hold.";
        return Err(CliError::refused(text).remedy(format!("let the sites join a new fleet: {NEW_FLEET}")));
    }
    let (sites, mut old, mut unknown) = (fleet.reports().await?, Vec::new(), Vec::new());
    for site in &sites {
        match member_report(&fleet.log, site) {
            Some(report) if is_too_old(report) => old.push(site.name.as_str()),
            Some(_) => {}
            None => unknown.push(site.name.as_str()),
        }
    }
    if !old.is_empty() && !force {
        let text = format!(
            "Agents older than {FIRST_RELEASE} run at {}. They would get no order or removal after a compaction.",
            site_list(&old, false)
        );
        return Err(CliError::refused(text).remedy(
            "upgrade them first: qb agent upgrade --help\nto leave them behind until they are upgraded one by one, add --force",
        ));
    }
    let mut notes =
        Vec::from_iter((!old.is_empty()).then(|| format!("such agents run at {}", site_list(&old, false))));
    notes.extend(
        (!unknown.is_empty())
            .then(|| format!("no report says which agents run at {}", site_list(&unknown, false))),
    );
    match fleet.submit(&Body::People(Change::Compact {}), None, &[], &notes, &Confirm::YesNo).await? {
        Some(appended) => fleet.follow(&appended).await,
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use qb_model::{Digest, SiteId};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_site_is_too_old_while_one_of_its_agents_is() {
        for (level, agents, expected) in [
            (3, json!({"0.3.0": 1, "0.4.0": 2}), true),
            (3, json!({"0.4.0": 1, "0.10.1": 2}), false),
            (3, json!({"not a version": 1}), true),
            (4, json!({"0.4.0": 3}), false),
        ] {
            let report = json!({
                "v": 1, "site": SiteId(Digest([1; 32])), "at": 1, "epoch": 0, "index": 1, "level": level, "fleet": null,
                "node_count": 3, "nodes_down": 0, "agents": agents,
            });
            assert_eq!(is_too_old(&serde_json::from_value(report).unwrap()), expected, "{agents}");
        }
    }
}
