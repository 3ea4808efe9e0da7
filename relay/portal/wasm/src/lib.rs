//! `qb-model` and `qb-orders` for the portal's pages, as a WebAssembly module. The pages verify with the code of `qb` and the agents.
//!
//! ```text
//!  web/src/signed/module.ts ── ["name", argument, ...] \n bytes ──> exports ──> dispatch ──> qb-model
//!                           <── {"ok": value} or {"error": sentence, "code": word or null} ──┘
//! ```
//!
//! | file | functions |
//! |---|---|
//! | `documents.rs` | envelopes, intents, keys, receipts, sentences and fields: all that needs no state |
//! | `trust.rs` | the trust log, rights, single sign-on |
//! | `attest.rs` | the voters' checkpoint, and what a browser remembers of it |
//! | `site.rs`, `site/view.rs` | the verified site, from the audit chain or a signed state |
//! | `orders.rs` | requests and intents, by `qb-orders` |
//! | `addons.rs` | versions and needs of add-ons, for their forms |
//! | `chain.rs` | the audit chain, record by record |
//! | `fleet.rs` | a fleet's log, parts and reports |
//! | `fleet_entries.rs` | new entries, for a passkey to sign |
//! | `rollouts.rs` | the steps and waves of a new rollout |
//! | `call.rs`, `exports.rs` | arguments, handles, errors; the three exported functions |
//!
//! Large state stays in the module, and the page holds a numbered handle for it. The module imports nothing: it has no
//! clock, no randomness and no secret key. It adds no rule of its own to theirs.

mod addons;
mod attest;
mod call;
mod chain;
mod documents;
mod exports;
mod fleet;
mod fleet_entries;
mod orders;
mod rollouts;
mod site;
mod trust;

use call::{Answer, Call};
pub use exports::{qb_call, qb_input, qb_output};

/// Runs the function with this name. Each one lists its arguments in its comment.
fn dispatch(name: &str, call: &mut Call<'_>) -> Answer {
    match name {
        "free" => call.free(),
        "envelope.parse" => documents::envelope(call),
        "intent.check" => documents::check_intent(call),
        "intent.payload" => documents::intent_payload(call),
        "action.sentence" => documents::sentence(call),
        "action.object" => documents::object(call),
        "action.about" => documents::about(call),
        "key.check" => documents::check_key(call),
        "key.verify" => documents::verify(call),
        "passkey.key" => documents::passkey_key(call),
        "receipt.read" => documents::receipt(call),
        "backups.signer" => documents::backups_signer(call),
        "trust.replay" => trust::replay(call),
        "trust.why_unsigned" => trust::why_unsigned(call),
        "trust.obstacle" => trust::obstacle(call),
        "sso.credential" => trust::credential(call),
        "sso.person" => trust::person(call),
        "sso.keys" => trust::provider_keys(call),
        "attest.voters" => attest::voters(call),
        "attest.checkpoint" => attest::checkpoint(call),
        "attest.judge" => attest::judge(call),
        "site.begin" => site::begin(call),
        "site.resume" => site::resume(call),
        "site.from_state" => site::from_state(call),
        "site.apply" => site::apply(call),
        "site.save" => site::save(call),
        "site.view" => site::view::whole(call),
        "site.covered" => site::view::covered(call),
        "site.proposals" => site::view::proposals(call),
        "site.name_to_type" => site::name_to_type(call),
        "orders.plan" => orders::plan(call),
        "orders.intent" => orders::intent(call),
        "addon.read" => addons::read(call),
        "addon.release" => addons::release(call),
        "addon.lacks" => addons::lacks(call),
        "addon.next" => addons::next(call),
        "chain.record" => chain::record(call),
        "chain.begin" => chain::begin(call),
        "chain.append" => chain::append(call),
        "fleet.begin" => fleet::begin(call),
        "fleet.append" => fleet::append(call),
        "fleet.check_checkpoint" => fleet::check_checkpoint(call),
        "fleet.first" => fleet_entries::first(call),
        "fleet.next" => fleet_entries::next(call),
        "fleet.check" => fleet_entries::check(call),
        "fleet.join" => fleet_entries::join(call),
        "fleet.plan" => rollouts::plan(call),
        "fleet.view" => fleet::view(call),
        "fleet.role_at" => fleet::role_at(call),
        "fleet.recovery" => fleet::recovery(call),
        "fleet.selects" => fleet::selects(call),
        "fleet.step" => fleet::step_sentence(call),
        "fleet.parts" => fleet::parts_root(call),
        "fleet.reporters" => fleet::reporters(call),
        "fleet.report" => fleet::check_report(call),
        _ => Err(format!("the module has no function {name}").into()),
    }
}
