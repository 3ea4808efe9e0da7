//! Every order at a machine's door, over a link, and at a relay.
//!
//! Each intent names an unknown trust head. A site checks that right after the signer's rights, so an allowed order is
//! rejected as `stale_trust` and changes nothing. All are sent in an owner's session, which must not add any right.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use qb_model::Digest;
use qb_model::action::{Action, descriptions};
use qb_model::dsse::Purpose;
use qb_model::intent::{Anchor, Expect};
use qb_tests::http::Answer;
use qb_tests::relay::{Door, Relay};
use serde_json::{Value, json};

use super::{Caller, Kind, Portal, Taken, documented, expected_for};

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

/// A signed order, and the answer that the manual gives its signer.
pub(super) struct Case {
    name: String,
    envelope: Vec<u8>,
    expected: &'static str,
}

/// Has every caller sign every order.
pub(super) fn cases(taken: &mut Taken, callers: &[Caller], portal: Portal) -> Result<Vec<Case>> {
    let (table, head) = (documented("orders")?, taken.site.head()?);
    let names: BTreeSet<String> = examples(taken, &callers[0])?.into_iter().map(|(name, _)| name).collect();
    let listed: BTreeSet<String> = table.keys().cloned().collect();
    let unmatched = Vec::from_iter(names.symmetric_difference(&listed));
    ensure!(unmatched.is_empty(), "only in the registry or only in docs/security.md: {unmatched:?}");
    let mut all = Vec::new();
    // To the site, the owner of the org is one more owner.
    for caller in callers.iter().filter(|caller| !matches!(caller.kind, Kind::OrgOwner(_))) {
        for (turn, (name, action)) in examples(taken, caller)?.into_iter().enumerate() {
            let expected = match caller.kind.rights(portal) {
                Some((role, class)) => expected_for(&table[&name], role, Some(class))?,
                None => "unsigned",
            };
            let mut intent = caller.admin.intent(taken.id, &head, action)?;
            intent.expect = vec![Expect::Trust { hash: Digest([9; 32]) }];
            if name == "site.found" {
                intent.anchor = Anchor::founding(taken.id);
            }
            let envelope = caller.sign(Purpose::Intent, intent.to_payload(), turn);
            all.push(Case { name: format!("{name}, {:?}", caller.kind), envelope, expected });
        }
    }
    Ok(all)
}

/// Sends the cases from four threads, so that waits for the disk overlap.
fn mismatches(cases: &[Case], place: &str, send: impl Fn(&[u8]) -> Result<String> + Sync) -> Vec<String> {
    let check = &|case: &Case| {
        let got = send(&case.envelope).unwrap_or_else(|error| format!("{error:#}"));
        (got != case.expected).then(|| format!("{} {place}: {got}, expected {}", case.name, case.expected))
    };
    std::thread::scope(|scope| {
        let parts = cases.chunks(cases.len().div_ceil(4));
        let threads: Vec<_> =
            parts.map(|part| scope.spawn(move || Vec::from_iter(part.iter().filter_map(check)))).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("a sender panicked")).collect()
    })
}

/// The wrong answers at a machine's door and over a link. Each of the two gets half of the cases first, since a site
/// answers a logged intent from its record the second time.
pub(super) fn at_site(taken: &Taken, cases: &[Case]) -> Result<Vec<String>> {
    let (door, link) = (Door::of(&taken.site.agents[0]).log_in(&taken.mira)?, &taken.relay);
    let path = taken.site.path("/intents?wait=20s");
    let at_door =
        |part: &[Case]| mismatches(part, "at the machine", |body| Ok(verdict(&door.post(&path, body)?)));
    let (first, second) = cases.split_at(cases.len() / 2);
    let mut wrong = at_door(first);
    wrong.extend(mismatches(cases, "over a link", |body| Ok(verdict(&link.request("POST", &path, body)?))));
    wrong.extend(at_door(second));
    Ok(wrong)
}

/// The wrong answers at a relay, which decides only whether an intent enters its outbox. From there it takes the link.
pub(super) fn at_relay(taken: &Taken, relay: &Relay, cases: &[Case]) -> Result<Vec<String>> {
    let (door, path) = (relay.log_in(&taken.mira)?, taken.site.path("/intents"));
    Ok(mismatches(cases, "at the relay", |body| {
        let answer = door.post(&path, body)?;
        Ok(if answer.status < 300 { "allowed".to_owned() } else { verdict(&answer) })
    }))
}
