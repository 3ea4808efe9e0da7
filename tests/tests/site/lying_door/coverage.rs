//! Checks that `commands.txt` has a row, or a reason, for every command, order, route of `qb serve` and field of `qb apply`.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use qb_model::action::ACTIONS;
use qb_tests::binaries::Binaries;
use qb_tests::command::Qb;

use super::rest;
use super::table::{self, Step};

#[test]
fn the_table_has_every_command_and_every_order() -> Result<()> {
    let steps = table::read()?;
    let lines = |word: &'static str| steps.iter().filter(move |step| step.word == word);
    let rows: Vec<_> = lines("qb").map(Step::row).collect::<Result<_>>()?;
    let is_below =
        |line: &str, command: &str| line.strip_prefix(command).is_some_and(|rest| rest.starts_with(' '));
    // Another test compares this page with the help of the program.
    let page = fs::read_to_string(qb_tests::surface::root().join("docs/cli.md"))?;
    let all = Vec::from_iter(page.lines().filter_map(|line| line.strip_prefix("| [`qb ")?.split('`').next()));
    let commands = all.iter().copied().filter(|command| !all.iter().any(|other| is_below(other, command)));
    let without_row =
        commands.filter(|name| !rows.iter().any(|(line, _)| line == name || is_below(line, name)));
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
    check(&qb, &table::read()?)
}

#[test]
fn every_route_that_changes_a_site_repeats_a_row() -> Result<()> {
    with_qb(|qb, steps| {
        let (routes, unchecked) = (rest::routes(qb)?, listed(steps, "unchecked"));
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
        let is_applied = |file| steps.iter().any(|row| row.text.starts_with(&format!("apply -f {file} ")));
        let written =
            steps.iter().filter(|step| step.word == "do").filter_map(|step| step.text.rsplit_once('>'));
        let files = String::from_iter(written.filter(|(_, file)| is_applied(*file)).map(|(text, _)| text));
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
