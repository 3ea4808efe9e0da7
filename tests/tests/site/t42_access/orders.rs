//! Every order at a machine's door, over a link, and at a relay.
//!
//! Each intent names an unknown trust head. A site checks that right after the signer's rights, so an allowed order is
//! rejected as `stale_trust` and changes nothing. All are sent in an owner's session, which must not add any right.

use anyhow::{Context as _, Result};
use qb_model::Digest;
use qb_model::action::{Action, descriptions};
use qb_model::dsse::Purpose;
use qb_model::intent::{Anchor, Expect};
use qb_tests::http::Answer;
use qb_tests::relay::{Door, Relay};
use serde_json::{Value, json};

use super::{Caller, Taken, documented, expected_for};

/// The example of each order under its name in the table, and those on keys again for the caller's own keys.
fn examples(taken: &Taken, caller: &Caller) -> Result<Vec<(String, Action)>> {
    let mut all = Vec::new();
    for order in descriptions() {
        let (name, mut example): (&str, Value) = (order.class.name, order.example);
        // Only the node that a recovery names checks it.
        if name == "site.recover" {
            example[name]["node"] = json!(taken.node);
            example[name]["survivors"][0]["node"] = json!(taken.node);
        }
        all.push((name.to_owned(), serde_json::from_str(&example.to_string()).context(name)?));
        if matches!(name, "key.add" | "key.revoke") {
            example[name]["admin"] = json!(caller.admin.admin);
            all.push((format!("{name} (own)"), serde_json::from_str(&example.to_string())?));
        }
    }
    Ok(all)
}

fn verdict(answer: &Answer) -> String {
    let code = answer.text("type") + &answer.text("reason");
    match code.as_str() {
        // The last two are what a recovery and a restore check after the rights.
        "stale_trust" | "majority" | "no_backup" => "allowed".to_owned(),
        "" if answer.text("state") == "pending" => "allowed".to_owned(),
        "" => answer.json().to_string(),
        _ => code,
    }
}

pub(super) fn mismatches(taken: &mut Taken, relay: &Relay, callers: &[Caller]) -> Result<Vec<String>> {
    let (table, head) = (documented("orders")?, taken.site.head()?);
    let names: Vec<String> = examples(taken, &callers[0])?.into_iter().map(|(name, _)| name).collect();
    let mut wrong: Vec<String> = names
        .iter()
        .filter(|name| !table.contains_key(*name))
        .map(|name| format!("{name} has no row"))
        .collect();
    wrong.extend(
        table.keys().filter(|name| !names.contains(name)).map(|name| format!("{name} is not an order")),
    );

    let (machine, outbox) =
        (Door::of(&taken.site.agents[0]).log_in(&taken.mira)?, relay.log_in(&taken.mira)?);
    let (waiting, queueing) = (taken.site.path("/intents?wait=20s"), taken.site.path("/intents"));
    for caller in callers {
        for (turn, (name, action)) in examples(taken, caller)?.into_iter().enumerate() {
            let Some(row) = table.get(&name) else { continue };
            let expected = match caller.kind.admin() {
                Some((role, class)) => expected_for(row, role, Some(class))?,
                None => "unsigned",
            };
            let mut intent = caller.admin.intent(taken.id, &head, action)?;
            intent.expect = vec![Expect::Trust { hash: Digest([9; 32]) }];
            if name == "site.found" {
                intent.anchor = Anchor::founding(taken.id);
            }
            let envelope = caller.sign(Purpose::Intent, intent.to_payload(), turn);
            let at_machine = verdict(&machine.post(&waiting, &envelope)?);
            let over_link = verdict(&taken.relay.request("POST", &waiting, &envelope)?);
            // The relay decides only whether it enters the outbox. From there it takes the link.
            let queued = outbox.post(&queueing, &envelope)?;
            let at_relay = if queued.status < 300 { "allowed".to_owned() } else { verdict(&queued) };
            let got = [at_machine, over_link, at_relay];
            if got != [expected; 3] {
                wrong.push(format!(
                    "{name}, {:?} at machine, link and relay: {got:?}, expected {expected}",
                    caller.kind
                ));
            }
        }
    }
    Ok(wrong)
}
