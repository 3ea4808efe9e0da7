//! What people wait for on real Kubernetes, each beside the commands that they would type without qb.
//!
//! All figures share one site of five hosts (`site.rs`). Each asks for the cluster that it needs, so they run in any order.

mod attach;
mod disk;
mod join;
mod large;
mod options;
mod power;
mod reboot;
mod rest;
mod site;
mod transfer;
mod upgrade;

use anyhow::{Context as _, Result};

use site::Site;

/// Measures one figure so many times, and prints it.
type Figure = fn(&Site, u32) -> Result<()>;

/// The figures, in an order in which few clusters have to be made.
const FIGURES: &[(&str, Figure)] = &[
    ("shop", power::shop::measure),
    ("attach", attach::measure),
    ("join", join::measure),
    ("disk", disk::measure),
    ("rest", rest::measure),
    ("large", large::measure),
    ("power", power::measure),
    // The next figure must not find their options: `reboot` makes another cluster.
    ("options", options::measure),
    ("secrets-key", options::measure_key),
    ("reboot", reboot::measure),
    ("upgrade", upgrade::measure),
    ("upgrade-script", upgrade::measure_script),
    ("transfer", transfer::measure),
];

/// Measures the figures with these names, or all of them. One that fails does not stop the others.
///
/// # Errors
/// A name is unknown, there are no packages, this machine cannot have a laboratory, or a figure could not be measured.
pub fn run(names: &[String], rounds: u32) -> Result<()> {
    let known = || FIGURES.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
    let find = |name: &String| {
        let found = FIGURES.iter().find(|(known, _)| *known == name.as_str());
        found.with_context(|| format!("no figure is called {name:?}: choose from {}", known()))
    };
    let chosen: Vec<_> = if names.is_empty() {
        FIGURES.iter().collect()
    } else {
        names.iter().map(find).collect::<Result<_>>()?
    };
    let site = Site::open()?;
    let mut failed = Vec::new();
    for (name, measure) in chosen {
        if let Err(e) = measure(&site, rounds) {
            eprintln!("{}\n{name}: {e:#}", site.lab.journals(20));
            failed.push(*name);
        }
    }
    anyhow::ensure!(failed.is_empty(), "these figures could not be measured: {}", failed.join(", "));
    Ok(())
}
