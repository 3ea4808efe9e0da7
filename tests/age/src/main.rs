//! `qb-age`: plays years of a site's or a fleet's life through the real state machine, and keeps the result in `target/age`.
//! Real agents, a relay and `qb` start from it; `qb_tests::age` does that.
//!
//! | file | content |
//! |---|---|
//! | `calendar.rs` | the simulated days, and what is due on each |
//! | `chance.rs` | keys and choices from a seed |
//! | `staff.rs` | people with keys, and how they come and go |
//! | `replica.rs` | a site's state machine, its time and its files |
//! | `machines.rs` | its machines and voters |
//! | `provider.rs` | single sign-on |
//! | `site.rs` | the history of a site that stands alone |
//! | `fleet.rs` | the history of a fleet, its relay, and one of its sites |
//!
//! Invariants: every change is a signed command that `SiteState::apply` or a real relay accepts, and any refusal ends the
//! run with its day; files are written by the product's own functions; a history depends only on age, seed and end.

mod calendar;
mod chance;
mod fleet;
mod machines;
mod provider;
mod replica;
mod site;
mod staff;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context as _, Result};
use clap::Parser;
use qb_model::limits::DAY_MS;
use qb_tests::age::{DESCRIPTION, FLEET, SITE};
use qb_tests::binaries::Binaries;
use serde_json::{Value, json};

use calendar::Calendar;

/// Played sites share one heap, in which the C library's allocator gets slow.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Makes a site and a fleet of some age, unless these programs have made them already, and prints their folder
#[derive(Parser)]
#[command(name = "qb-age", version)]
struct Options {
    /// The age in days or years, such as 30d or 10y
    #[arg(value_parser = parse_days)]
    age: u64,
    /// Make only one of the two
    #[arg(long, value_parser = [SITE, FLEET])]
    only: Option<String>,
    /// Chooses all keys, and which machines vote
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Sites of the fleet [default: 500, or 3 below four weeks]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=1_000))]
    sites: Option<u16>,
}

fn parse_days(text: &str) -> Result<u64, String> {
    let of = |unit, days: u64| text.strip_suffix(unit)?.parse::<u64>().ok()?.checked_mul(days);
    let days = of('d', 1).or_else(|| of('y', 365)).filter(|days| (2..=18_250).contains(days));
    days.ok_or_else(|| "write an age from 2d to 50y".to_owned())
}

/// Size and time of each program that takes part. A fixture is stale when these have changed.
fn programs(binaries: &Binaries) -> Result<Value> {
    let describe = |path: &PathBuf| {
        let file = fs::metadata(path)?;
        Ok(format!("{} {:?}", file.len(), file.modified()?))
    };
    let all = [&std::env::current_exe()?, &binaries.agent, &binaries.qb, &binaries.relay].map(describe);
    Ok(json!(all.into_iter().collect::<Result<Vec<_>>>()?))
}

/// Makes one part below `dir`, unless it is current. Its description is written last.
fn make(options: &Options, binaries: &Binaries, dir: &Path, part: &str) -> Result<()> {
    // Tests ask at the same time, and the relays of all ages use one port.
    let lock = File::create(dir.with_file_name(format!("{part}.lock")))?;
    lock.lock()?;
    let calendar = Calendar { days: options.age, end: qb_tests::signing::now(), seed: options.seed };
    let sites = options.sites.map_or(if calendar.is_short() { 3 } else { 500 }, usize::from);
    let (dir, inputs) = (dir.join(part), json!({ "programs": programs(binaries)?, "sites": sites }));
    let stored =
        fs::read(dir.join(DESCRIPTION)).ok().and_then(|it| serde_json::from_slice::<Value>(&it).ok());
    // Keys of pipelines expire, and a history that ended long ago is a different case.
    let is_recent = |stored: &Value| stored["end_ms"].as_u64() > Some(calendar.end.0 - 7 * DAY_MS);
    if stored.is_some_and(|stored| stored["inputs"] == inputs && is_recent(&stored)) {
        return Ok(());
    }
    if dir.exists() {
        fs::remove_dir_all(&dir)?;
    }
    fs::create_dir_all(&dir)?;
    let begun = Instant::now();
    let made =
        if part == SITE { site::make(calendar, &dir) } else { fleet::make(calendar, sites, binaries, &dir) };
    let mut description = made.with_context(|| format!("the {part}"))?;
    description["seconds"] = json!(begun.elapsed().as_secs());
    eprintln!("made the {part} of {} days: {description}", calendar.days);
    description["end_ms"] = json!(calendar.end.0);
    description["inputs"] = inputs;
    Ok(fs::write(dir.join(DESCRIPTION), description.to_string())?)
}

fn run(options: &Options) -> Result<()> {
    let binaries = Binaries::beside()?.with_relay()?;
    let dir = binaries.dir.with_file_name("age").join(format!("{}d-{}", options.age, options.seed));
    fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let parts = [SITE, FLEET].into_iter().filter(|part| options.only.as_ref().is_none_or(|it| it == part));
    let failures: Vec<String> = std::thread::scope(|scope| {
        let (binaries, dir) = (&binaries, &dir);
        let threads =
            Vec::from_iter(parts.map(|part| scope.spawn(move || make(options, binaries, dir, part))));
        let results = threads.into_iter().map(|it| it.join().unwrap_or_else(|_| anyhow::bail!("a panic")));
        results.filter_map(|result| Some(format!("{:#}", result.err()?))).collect()
    });
    anyhow::ensure!(failures.is_empty(), "{}", failures.join("\n"));
    println!("{}", dir.display());
    Ok(())
}

fn main() -> ExitCode {
    qb_tests::process::enter();
    match qb_tests::signals::listen().and_then(|()| run(&Options::parse())) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("qb-age: {error:#}");
            ExitCode::FAILURE
        }
    }
}
