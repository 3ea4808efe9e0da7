//! Checks that `commands.txt` or `fleet.txt` has a row, or a reason, for every command, order, route of `qb serve` and field of `qb apply`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use anyhow::{Context as _, Result, ensure};
use qb_model::action::ACTIONS;
use qb_tests::binaries::Binaries;
use qb_tests::command::Qb;
use serde_json::Value;

use super::fleet::WITHOUT_A_ROLE;
use super::rest;
use super::table::{self, Step};

/// Another test compares this page with the help of the program.
fn manual() -> Result<String> {
    Ok(fs::read_to_string(qb_tests::surface::root().join("docs/cli.md"))?)
}

fn is_below(line: &str, command: &str) -> bool {
    line.strip_prefix(command).is_some_and(|rest| rest.starts_with(' '))
}

/// The commands without further verbs.
fn commands(page: &str) -> Vec<&str> {
    let all = Vec::from_iter(page.lines().filter_map(|line| line.strip_prefix("| [`qb ")?.split('`').next()));
    all.iter().copied().filter(|command| !all.iter().any(|other| is_below(other, command))).collect()
}

fn has_row(steps: &[Step], command: &str) -> bool {
    steps.iter().any(|step| step.word == "qb" && is_below(&step.text, command))
}

/// The commands that have a row in `commands.txt` and neither a row nor a reason in `fleet.txt`, each with the arguments of its examples.
pub(super) fn for_one_site(fleet: &[Step]) -> Result<BTreeMap<String, Vec<String>>> {
    let (page, site, excused) = (manual()?, table::read("commands.txt")?, listed(fleet, "unchecked"));
    let is_meant = |name: &&str| has_row(&site, name) && !has_row(fleet, name) && !excused.contains(name);
    let examples = |name: &str| {
        let lines = page.lines().filter_map(|line| line.strip_prefix("qb "));
        let lines = lines.map(|line| {
            line.strip_prefix("--door ").and_then(|rest| rest.split_once(' ')).map_or(line, |it| it.1)
        });
        let own =
            lines.filter(|line| (*line == name || is_below(line, name)) && !line.contains(['|', '>', '$']));
        own.map(str::to_owned).collect()
    };
    Ok(commands(&page).into_iter().filter(is_meant).map(|name| (name.to_owned(), examples(name))).collect())
}

#[test]
fn the_table_of_fleets_has_every_command_entry_and_route() -> Result<()> {
    let (page, steps) = (manual()?, table::read("fleet.txt")?);
    let (all, excused) = (commands(&page), listed(&steps, "unchecked"));
    let is_missing =
        |name: &&&str| is_below(name, "fleet") && !has_row(&steps, name) && !excused.contains(*name);
    let forgotten = Vec::from_iter(all.iter().filter(is_missing));
    let outdated = Vec::from_iter(excused.iter().filter(|name| has_row(&steps, name) || !all.contains(name)));
    ensure!(
        forgotten.len() + outdated.len() == 0,
        "fleet.txt needs rows for {forgotten:?}, and no excuse for {outdated:?}"
    );

    let api: Value =
        serde_json::from_slice(&fs::read(qb_tests::surface::root().join("relay/portal/openapi.json"))?)?;
    let choices = ["FleetEntryBody", "FleetPeopleChange"]
        .map(|name| api["components"]["schemas"][name]["oneOf"].as_array());
    let kinds = choices.into_iter().flatten().flatten().filter_map(|choice| choice["required"][0].as_str());
    let rows: Vec<_> = steps.iter().filter(|step| step.word == "qb").map(Step::row).collect::<Result<_>>()?;
    let (documented, unsigned) = (crate::access::fleet::documented_entries()?, listed(&steps, "unsigned"));
    for kind in kinds.filter(|kind| *kind != "people") {
        ensure!(
            rows.iter().any(|row| row.1 == kind) != unsigned.contains(kind),
            "fleet.txt needs a row or a reason for {kind}"
        );
        ensure!(
            documented.contains(kind) != WITHOUT_A_ROLE.contains(&kind),
            "docs/security.md needs the entry {kind}"
        );
    }
    with_qb(|qb, _| {
        let routes = rest::routes(qb, "/v1/fleets")?;
        let requests = rest::requests(&routes, &steps)?;
        let ids = routes.iter().map(|route| &route.id);
        let missing = Vec::from_iter(ids.filter(|id| requests.values().all(|request| request.id != **id)));
        ensure!(missing.is_empty(), "fleet.txt needs rows with only such arguments as {missing:?} take");
        Ok(())
    })
}

#[test]
fn the_table_has_every_command_and_every_order() -> Result<()> {
    let steps = table::read("commands.txt")?;
    let lines = |word: &'static str| steps.iter().filter(move |step| step.word == word);
    let rows: Vec<_> = lines("qb").map(Step::row).collect::<Result<_>>()?;
    let page = manual()?;
    let without_row =
        commands(&page).into_iter().filter(|name| !is_below(name, "fleet") && !has_row(&steps, name));
    let signed = BTreeSet::from_iter(rows.iter().flat_map(|(_, orders)| orders.split(' ')));
    let never_signed = ACTIONS.iter().copied().filter(|name| !signed.contains(name));
    let missing = BTreeSet::from_iter(without_row.chain(never_signed));
    let excused = lines("unchecked").chain(lines("unsigned")).flat_map(|step| step.text.split(", "));
    let excused = BTreeSet::from_iter(excused);
    let (forgotten, outdated) = (&missing - &excused, &excused - &missing);
    ensure!(missing == excused, "commands.txt needs rows for {forgotten:?}, and no excuse for {outdated:?}");
    Ok(())
}

/// The names in all lines with this word.
fn listed<'a>(steps: &'a [Step], word: &str) -> BTreeSet<&'a str> {
    steps.iter().filter(|step| step.word == word).flat_map(|step| step.text.split(", ")).collect()
}

/// Runs `check` with a `qb` that knows no site.
fn with_qb(check: impl FnOnce(&Qb, &[Step]) -> Result<()>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let qb = Qb {
        program: Binaries::find()?.qb,
        config: dir.path().join("config.toml"),
        roots: None,
        kubectl: None,
    };
    check(&qb, &table::read("commands.txt")?)
}

#[test]
fn every_route_that_changes_a_site_repeats_a_row() -> Result<()> {
    with_qb(|qb, steps| {
        let (routes, unchecked) = (rest::routes(qb, "/v1/sites")?, listed(steps, "unchecked"));
        let requests = rest::requests(&routes, steps)?;
        let checked = routes.iter().filter(|route| !unchecked.contains(route.command.as_str()));
        let ids = checked.map(|route| route.id.as_str());
        let missing =
            BTreeSet::from_iter(ids.filter(|id| requests.values().all(|request| request.id != *id)));
        let excused = listed(steps, "unrouted");
        let (forgotten, outdated) = (&missing - &excused, &excused - &missing);
        ensure!(
            missing == excused,
            "commands.txt needs rows with only such arguments as {forgotten:?} take, and no excuse for {outdated:?}"
        );
        Ok(())
    })
}

#[test]
fn every_section_of_a_sites_file_is_applied_in_a_row() -> Result<()> {
    with_qb(|qb, steps| {
        let schema = qb.ok(&["site", "export", "--schema"])?.json()?;
        let parts =
            ["ClusterSpec", "BackupsSpec", "AlertsSpec"].map(|name| &schema["components"]["schemas"][name]);
        let both = [steps, &table::read("fleet.txt")?].concat();
        let is_applied = |file: &str| {
            let start = format!("apply -f {} ", file.trim_end_matches("/template.yaml"));
            both.iter().any(|row| row.text.starts_with(&start))
        };
        let written =
            both.iter().filter(|step| step.word == "do").filter_map(|step| step.text.rsplit_once('>'));
        let files = String::from_iter(written.filter(|(_, file)| is_applied(file)).map(|(text, _)| text));
        let mut missing = BTreeSet::new();
        for part in parts.into_iter().chain([&schema]) {
            let fields = part["properties"].as_object().context("a part of the schema has no fields")?.keys();
            missing.extend(fields.map(String::as_str).filter(|field| !files.contains(&format!("{field}: "))));
        }
        let excused = listed(steps, "unapplied");
        let (forgotten, outdated) = (&missing - &excused, &excused - &missing);
        ensure!(
            missing == excused,
            "commands.txt needs files with {forgotten:?}, and no excuse for {outdated:?}"
        );
        Ok(())
    })
}
