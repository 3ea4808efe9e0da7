//! Who may sign which entry of a fleet's log, by the tables in `docs/security.md`. The entries are those that the rows of
//! `lying_door/fleet.txt` sign.
//!
//! Each entry is dated an hour ahead. A relay checks that right after the signer's rights, so an allowed entry is refused for its
//! time and changes nothing. All are sent in an owner's session, which must not add any right.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use qb_model::Digest;
use qb_model::action::{KeyClass, NewKey, Role};
use qb_model::dsse::Purpose;
use qb_model::fleet::entry::{Binding, Body, Change};
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::step::Step;
use qb_tests::relay::Door;
use qb_tests::signing::{Signatory, now};
use serde_json::{Value, json};

use super::{Caller, Kind, Portal, ROLES, documented, expected_for};

/// The heading of the table of entries.
const ENTRIES: &str = "fleet entries";
const HOUR_MS: u64 = 3_600_000;

/// The entries that the manual lists.
pub(crate) fn documented_entries() -> Result<BTreeSet<String>> {
    Ok(documented(ENTRIES)?.into_keys().collect())
}

/// The names of what a captured entry has, as in the manual: its kind, or the orders of its steps in their sequence.
pub(crate) fn names(body: &Value) -> Result<Vec<String>> {
    let (kind, inner) = body.as_object().and_then(|all| all.iter().next()).context("it has no body")?;
    Ok(match kind.as_str() {
        "people" => names(inner)?,
        "sites" if inner["remove"] != json!([]) => vec!["sites (remove)".to_owned()],
        "order" => {
            let parts = inner["parts"].as_object().into_iter().flat_map(|all| all.values());
            let mut all = Vec::new();
            for step in parts.chain([inner]).flat_map(|part| part["steps"].as_array().into_iter().flatten()) {
                let name =
                    serde_json::from_str::<Step>(&step.to_string())?.sample().inner().name().to_owned();
                all.extend((!all.contains(&name)).then_some(name));
            }
            all
        }
        _ => vec![kind.clone()],
    })
}

/// What the manual says about a person who signs an entry with these [`names`]: `allowed`, `role` or `key_class`.
pub(crate) fn expected(names: &[String], role: Role, class: KeyClass) -> Result<&'static str> {
    let (entries, orders) = (documented(ENTRIES)?, documented("orders")?);
    let is_order = names.iter().all(|name| orders.contains_key(name));
    let (mut answers, order) = (Vec::new(), "order".to_owned());
    for name in names.iter().chain(is_order.then_some(&order)) {
        let row =
            entries.get(name).or(orders.get(name)).with_context(|| format!("the manual lacks {name}"))?;
        answers.push(expected_for(row, role, Some(class))?);
    }
    Ok(["role", "key_class"].into_iter().find(|refusal| answers.contains(refusal)).unwrap_or("allowed"))
}

/// People of a fleet with each role and class of key, and an owner's session at its relay.
pub(crate) struct People {
    callers: Vec<Caller>,
    door: Door,
    id: Digest,
}

impl People {
    /// Has an owner add them.
    pub(crate) fn add(door: Door, id: Digest, owner: &Signatory) -> Result<Self> {
        let mut people = Self { callers: Vec::new(), door: door.log_in(owner)?, id };
        let classes = [KeyClass::Cli, KeyClass::Browser, KeyClass::Passkey, KeyClass::Automation];
        let kinds = ROLES.into_iter().flat_map(|(role, _)| classes.map(|class| (role, class)));
        let mut log = people.log()?;
        for ((role, class), number) in kinds.zip(30..) {
            let caller = Caller::new(Kind::Admin(role, class), number)?;
            let keys = vec![NewKey { key: caller.key(&caller.seeds[0]), class, expires_ms: None }];
            let (admin, roles) =
                (caller.admin.admin.clone(), vec![Binding { role, sites: Default::default() }]);
            let body = Body::People(Change::Add { admin, name: "Test".to_owned(), roles, keys });
            let entry = log.next(owner.admin.clone(), now(), body).sign(&[owner.key()])?.to_bytes();
            let answer = people.append(&entry)?;
            ensure!(answer == "stored", "{:?}: {answer}", caller.kind);
            log.append(&entry)?;
            people.callers.push(caller);
        }
        Ok(people)
    }

    fn log(&self) -> Result<FleetLog> {
        let page: Value = self.door.get(&format!("/v1/fleets/{}/log?from=0", self.id))?;
        Ok(FleetLog::replay(
            self.id,
            page["entries"].as_array().into_iter().flatten().filter_map(Value::as_str),
        )?)
    }

    fn append(&self, entry: &[u8]) -> Result<String> {
        let request = json!({"entry": std::str::from_utf8(entry)?}).to_string();
        let answer = self.door.post(&format!("/v1/fleets/{}/log", self.id), request.as_bytes())?;
        let (detail, remedy) = (answer.text("detail"), answer.text("remedy"));
        Ok(match () {
            () if answer.status < 300 => "stored".to_owned(),
            () if detail.contains("the time in the entry is off") || detail.contains(" of 2 ") => {
                "allowed".to_owned()
            }
            () if remedy.contains("with the role") => "role".to_owned(),
            () if remedy.contains("with a key of class") => "key_class".to_owned(),
            () => detail,
        })
    }

    /// Has everybody sign each of these captured bodies, and returns the relay's wrong answers.
    pub(crate) fn mismatches(&self, bodies: &[Value], is_trusted: bool) -> Result<Vec<String>> {
        let portal = if is_trusted { Portal::Trusted } else { Portal::NeverTrusted };
        let (log, mut seen, mut wrong) = (self.log()?, BTreeSet::new(), Vec::new());
        for mut body in bodies.iter().cloned() {
            // The log does not show what parts hold: `qb` and the sites check those.
            if let Some(parts) = body.pointer_mut("/order/parts") {
                *parts = json!(Digest([9; 32]));
            }
            let names = names(&body)?;
            if !seen.insert(names.clone()) {
                continue;
            }
            let body: Body = serde_json::from_str(&body.to_string())?;
            for caller in &self.callers {
                let (role, class) = caller.kind.rights(portal).context("all callers have a role")?;
                let entry = log.next(caller.admin.admin.clone(), now().plus(HOUR_MS), body.clone());
                let got = self.append(&caller.sign(Purpose::FleetEntry, entry.to_payload(), 0))?;
                let expected = expected(&names, role, class)?;
                if got != expected {
                    wrong.push(format!(
                        "{names:?}, {:?} at the relay: {got}, expected {expected}",
                        caller.kind
                    ));
                }
            }
        }
        Ok(wrong)
    }
}
