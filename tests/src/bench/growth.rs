//! What a large state costs: a site of five agents and a relay, whose other nodes are authorized and do not exist.
//! What nodes cost by reporting is in `rest.rs`.

use std::hint::black_box;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use qb_model::action::{Action, AuthorizedNode};
use qb_model::command::Command;
use qb_model::dsse::{Purpose, Signer as _, verify};
use qb_model::outcome::Outcome;
use qb_model::state::{Applied, SiteState};
use qb_model::{Digest, NodeId, backup};
use serde_json::json;

use super::site::Spread;
use super::{Bench, LIMIT, idle, ms, print, writes};
use crate::binaries::Binaries;
use crate::http;
use crate::signing::Signatory;
use crate::wait::eventually;

/// Nodes that one intent names.
const AT_ONCE: usize = 250;
/// Intents that are counted, and how many are under way. An admin may sign 4,032 in a quarter of an hour.
const SIGNED: (usize, usize) = (1_000, 64);
/// How long agents are left alone, and then watched.
const SPAN: Duration = Duration::from_secs(10);

/// Measures a site of each size.
///
/// # Errors
/// A site does not come up.
pub fn run(sizes: &[usize]) -> Result<()> {
    for nodes in sizes {
        let dir = tempfile::Builder::new().prefix("qb-bench-").tempdir()?;
        let mut bench = Bench::found(dir.path(), &Binaries::find()?.with_relay()?)?;
        bench.site.qb.ok(&["node", "authorize", "--waiting", "-y"])?;
        bench.wait_voters()?;
        measure(&mut bench, *nodes).inspect_err(|_| eprintln!("{}", bench.site.tails(5)))?;
        bench.site.stop()?;
    }
    Ok(())
}

fn measure(bench: &mut Bench, nodes: usize) -> Result<()> {
    crowd(bench, nodes)?;
    idle::leave_alone(SPAN)?;
    idle::by_role(&mut bench.site, SPAN, &json!({ "nodes": nodes }))?;
    print("relay", &json!({ "nodes": nodes, "pss_kib": idle::pss_kib(bench.relay.pid()?)? }))?;
    let list = |_| {
        let began = Instant::now();
        bench.site.qb.ok(&["node", "list"]).map(|_| ms(began.elapsed()))
    };
    let mut line = Spread::new((0..5).map(list).collect::<Result<_>>()?).json("qb_node_list_ms");
    line["nodes"] = json!(nodes);
    print("node_list", &line)?;
    one_replica(bench, nodes)?;
    let agents = bench.site.agents.iter().map(|agent| agent.pid()).collect::<Result<Vec<_>>>()?;
    let parts =
        [("agents", agents), ("relay", vec![bench.relay.pid()?]), ("clients", vec![std::process::id()])];
    let before = parts.iter().map(|(_, pids)| idle::ticks(pids)).collect::<Result<Vec<_>>>()?;
    let rates =
        (0..3).map(|_| writes::signed_per_second(bench, SIGNED.0, SIGNED.1)).collect::<Result<_>>()?;
    let mut line = Spread::new(rates).json("signed_intents_per_s");
    line["nodes"] = json!(nodes);
    for ((part, pids), before) in parts.iter().zip(before) {
        let micros = (idle::ticks(pids)? - before) as f64 * idle::tick_ms() * 1e3 / (3 * SIGNED.0) as f64;
        line[format!("cpu_us_an_intent_{part}")] = json!(micros.round());
    }
    print("signed_intents", &line)?;
    idle::by_role(&mut bench.site, SPAN, &json!({ "nodes": nodes, "after_intents": 3 * SIGNED.0 }))
}

/// How many intents one core applies and publishes in a second, beside how many signatures it verifies: the site's limit
/// where each voter has a machine of its own.
fn one_replica(bench: &mut Bench, nodes: usize) -> Result<()> {
    let door = bench.site.door()?;
    let bytes = http::within(LIMIT, &door, "GET", &bench.site.path("/backup"), &[])?.body;
    let mut state =
        SiteState::from_own_snapshot(backup::state_of(&bytes).context("the door sends no backup")?)?;
    let commands = bench.labels(&door, SIGNED.0)?.into_iter().map(|signed| Command::Intent(signed).encode());
    let commands = commands.collect::<Result<Vec<_>, _>>()?;
    let (mut published, began) = (state.clone(), Instant::now());
    // Half of those under way are in one batch.
    for batch in commands.chunks(SIGNED.1 / 2) {
        for command in batch {
            let (applied, _) = state.apply(state.applied() + 1, command)?;
            ensure!(
                matches!(applied, Applied::Intent { outcome: Outcome::Accepted { .. }, .. }),
                "{applied:?}"
            );
        }
        published = state.clone();
    }
    let applying = began.elapsed().as_secs_f64();
    black_box(published);
    let (key, body) = (bench.owner.key(), [b' '; 500]);
    let (public, signature, began) = (key.public_key(), key.sign(Purpose::Intent, &body), Instant::now());
    ensure!(commands.iter().all(|_| verify(Purpose::Intent, black_box(&body), &public, &signature)));
    let per_second = |seconds: f64| (commands.len() as f64 / seconds).round();
    let verified = per_second(began.elapsed().as_secs_f64());
    print(
        "one_replica",
        &json!({ "nodes": nodes, "applied_per_s": per_second(applying), "verified_per_s": verified }),
    )
}

/// Authorizes nodes that do not exist until the site has so many: it lists them and hears nothing of them.
pub(super) fn crowd(bench: &mut Bench, all: usize) -> Result<()> {
    let path = bench.site.path("/intents?wait=30s");
    let nobody = |n: usize| {
        let node = NodeId(Signatory::fresh("nobody")?.public_key().0);
        Ok(AuthorizedNode { node, host: format!("crowd-{n:04}").parse()?, knock: Digest([1; 32]) })
    };
    for part in (bench.site.agents.len()..all).map(nobody).collect::<Result<Vec<_>>>()?.chunks(AT_ONCE) {
        let mut nodes = part.to_vec();
        nodes.sort_by_key(|n| n.node);
        let head = bench.site.head()?;
        let intent = bench.owner.intent(bench.id, &head, Action::NodeAuthorize { nodes })?;
        super::through::done(&http::post(&bench.site.door()?, &path, &bench.owner.sign(&intent)?)?)?;
    }
    eventually(LIMIT, "all nodes are shown", || {
        let shown = bench.site.nodes()?.len();
        ensure!(shown == all, "{shown} of {all}");
        Ok(())
    })
}
