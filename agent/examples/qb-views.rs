//! `qb-views STATE BOARD`: what the views of a site's nodes and clusters cost an agent, for `qb-bench waits large`. The
//! files hold a snapshot and the reports. It prints one JSON list of names and values.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context as _, Result, bail};
use qb_agent::api::views::SiteData;
use qb_consensus::RaftView;
use qb_model::board::Board;
use qb_model::state::SiteState;
use qb_model::wire;
use serde::Serialize;

/// How often a view is made.
const TIMES: usize = 15;

/// The median time to make a view and write it as JSON, and its size.
fn measure<T: Serialize>(name: &str, make: impl Fn() -> T) -> Result<[(String, f64); 2]> {
    let (mut times, mut bytes) = (Vec::new(), 0);
    for _ in 0..TIMES {
        let begun = Instant::now();
        bytes = serde_json::to_vec(&make())?.len();
        times.push(begun.elapsed().as_secs_f64() * 1e3);
    }
    times.sort_by(f64::total_cmp);
    let is_debug = std::env::current_exe()?.iter().any(|folder| folder == "debug");
    let build = if is_debug { ", unoptimised" } else { "" };
    Ok([(format!("{name}{build}, ms"), times[TIMES / 2]), (format!("{name}, bytes"), bytes as f64)])
}

fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args_os().skip(1));
    let [state, board] = arguments.as_slice() else {
        bail!("two files are needed: a snapshot and the reports")
    };
    let state = SiteState::from_own_snapshot(&std::fs::read(state)?)?;
    let board: Board = wire::decode(&std::fs::read(board)?)?;
    let now = board.iter().map(|report| report.at).max().context("there is no report")?;
    let (raft, connected) = (RaftView::default(), BTreeSet::new());
    let data =
        SiteData { state: &state, board: &board, raft: &raft, waiting: &[], connected: &connected, now };
    let costs = [
        measure("the list of nodes", || data.nodes())?,
        measure("the list of clusters", || data.clusters())?,
    ];
    println!("{}", serde_json::to_string(costs.as_flattened())?);
    Ok(())
}
