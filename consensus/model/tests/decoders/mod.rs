//! Every decoder of the model under seeded mutations of valid inputs. `fuzz/` has the same for libFuzzer.

#[path = "../../../../fuzz/drive.rs"]
mod drive;
mod fleet;
#[path = "../../../../fuzz/model.rs"]
mod model;

use std::sync::OnceLock;

use drive::{Target, drive};
use qb_model::command::Command;
use qb_model::state::SiteState;
use qb_model::statement::Statement as _;

use crate::support::site::{Site, create, hello, node_command, report};
use crate::support::{OPAL, charter, every_action, key, sign};

/// A site with nodes, a cluster and a history.
fn state() -> &'static SiteState {
    static STATE: OnceLock<SiteState> = OnceLock::new();
    STATE.get_or_init(|| Site::with_blue(3, &[102], &[103]).state)
}

/// What a node has that was never in: it takes any valid snapshot.
fn beginning() -> &'static SiteState {
    static STATE: OnceLock<SiteState> = OnceLock::new();
    STATE.get_or_init(|| Site::unfounded().state)
}

fn envelopes() -> Vec<Vec<u8>> {
    let mut site = Site::staffed();
    let intents = every_action().into_iter().map(|action| site.intent("opal", action)).collect::<Vec<_>>();
    intents.iter().map(|intent| sign(intent, &[OPAL]).to_bytes()).collect()
}

fn payloads() -> Vec<Vec<u8>> {
    let mut site = Site::staffed();
    every_action().into_iter().map(|action| site.intent("opal", action).to_payload()).collect()
}

fn said() -> Vec<u8> {
    let site = state().site();
    node_command(site, 104, (9, 1), None, &hello(site, 104, 9)).sign(&key(104)).to_bytes()
}

fn commands() -> Vec<Vec<u8>> {
    let mut site = Site::staffed();
    site.state = state().clone();
    let intent = site.intent("opal", create("green"));
    let commands = [
        Command::Intent(sign(&intent, &[OPAL]).to_bytes()),
        Command::Node(said()),
        Command::Seat(crate::support::node(102)),
        Command::Tick(vec![0; 8]),
    ];
    commands.map(|command| command.encode().unwrap()).into()
}

#[test]
fn envelope() {
    let seeds =
        || -> Vec<Vec<u8>> { envelopes().into_iter().chain([charter().envelope().to_vec()]).collect() };
    drive(&Target { name: "envelope", seeds, take: model::envelope });
}

#[test]
fn intent() {
    drive(&Target { name: "intent", seeds: payloads, take: model::intent });
}

#[test]
fn command() {
    drive(&Target { name: "command", seeds: commands, take: model::command });
}

#[test]
fn apply() {
    drive(&Target { name: "apply", seeds: commands, take: |bytes| model::apply(state(), bytes) });
}

#[test]
fn snapshot() {
    let seeds = || vec![state().to_snapshot(), Site::staffed().state.to_snapshot()];
    drive(&Target { name: "snapshot", seeds, take: |bytes| model::snapshot(beginning(), bytes) });
}

#[test]
fn board() {
    let seeds = || {
        let mut site = Site::with_pool(2);
        (101..=103).for_each(|n| site.report(n, |_| {}));
        vec![postcard::to_vec(&site.board).unwrap(), postcard::to_vec(&report(102, 7)).unwrap()]
    };
    drive(&Target { name: "board", seeds, take: model::board });
}

#[test]
fn statement() {
    drive(&Target { name: "statement", seeds: || vec![said()], take: model::statement });
}
