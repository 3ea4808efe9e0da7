//! A fleet's log, the parts of its orders, and the reports of its sites.

use std::collections::BTreeMap;

use qb_model::action::Label;
use qb_model::basics::json::from_slice;
use qb_model::fleet::checkpoint::SignedCheckpoint;
use qb_model::fleet::entry::Body;
use qb_model::fleet::log::{FleetLog, OrderState};
use qb_model::fleet::parts::Parts;
use qb_model::fleet::report::{ReportProof, Reporters, SignedReport};
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::Step;
use qb_model::fleet::summary::{LogFacts, OrderFacts};
use qb_model::{Digest, Millis};
use serde_json::{Value, json};

use crate::call::{Answer, Call, ensure};
use crate::trust::admins_view;

pub(crate) struct Fleet {
    pub(crate) log: FleetLog,
    /// The limits on failed sites that later entries have set, by order.
    max_failures: BTreeMap<u64, u32>,
}

impl Fleet {
    fn append(&mut self, bytes: &[u8], is_kept: bool) -> Answer<()> {
        let entry = if is_kept { self.log.append_kept(bytes) } else { self.log.append(bytes) }?.entry();
        let (by, Body::Resume { order, max_failures: Some(limit) }) = (entry.by.clone(), &entry.body) else {
            return Ok(());
        };
        let (order, limit) = (*order, *limit);
        // The log also holds entries that have no effect.
        let is_active = self.log.orders().get(&order) == Some(&OrderState::Active);
        if is_active && self.log.get(order).is_some_and(|of| self.log.people().may_control(&by, of.entry())) {
            self.max_failures.insert(order, limit);
        }
        Ok(())
    }

    fn order(&self, seq: u64, state: &OrderState) -> Option<Value> {
        let signed = self.log.get(seq)?;
        let (entry, order) = (signed.entry(), signed.order()?);
        let first_limit = order.rollout.as_ref().map_or(0, |rollout| rollout.max_failures);
        Some(json!({
            "seq": seq, "by": entry.by, "issued": entry.issued_ms, "order": order,
            "isPaused": *state == OrderState::Paused, "isWithdrawn": *state == OrderState::Withdrawn,
            "maxFailures": self.max_failures.get(&seq).unwrap_or(&first_limit),
        }))
    }
}

/// The fleet's `id` and the bytes of its first entry: a handle for its log.
pub(crate) fn begin(call: &mut Call<'_>) -> Answer {
    let log = FleetLog::new(call.bytes)?;
    ensure(log.id() == call.argument::<Digest>(0)?, "it does not create this fleet")?;
    Ok(call.keep(Fleet { log, max_failures: BTreeMap::new() }))
}

/// `log`, `kept` and the bytes of the next entry: verifies and appends it, and returns its number and digest. If it is one
/// that a checkpoint has `kept`, archived entries may lie before it.
pub(crate) fn append(call: &mut Call<'_>) -> Answer {
    let (bytes, is_kept) = (call.bytes, call.argument(1)?);
    let fleet: &mut Fleet = call.held_mut(0)?;
    fleet.append(bytes, is_kept)?;
    Ok(json!(fleet.log.head()))
}

/// `log`, `time`, `seq` and the bytes of a checkpoint: fails unless one of the log's people has signed it for its entries up
/// to `seq`.
pub(crate) fn check_checkpoint(call: &Call<'_>) -> Answer {
    let (log, checkpoint) = (&call.held::<Fleet>(0)?.log, SignedCheckpoint::parse(call.bytes)?);
    ensure(checkpoint.head().seq == call.argument::<u64>(2)?, "the checkpoint ends at another entry")?;
    checkpoint.check_entries(log)?;
    checkpoint.check_signer(log.people(), None, call.argument(1)?)?;
    Ok(Value::Null)
}

/// `log`: its people, sites and orders.
pub(crate) fn view(call: &Call<'_>) -> Answer {
    let fleet: &Fleet = call.held(0)?;
    let (log, people) = (&fleet.log, fleet.log.people());
    let mut view = json!({
        "name": log.name(),
        "admins": admins_view(people.admins()),
        "roles": Value::from_iter(people.admins().keys().map(|id| json!([id, people.roles(id)]))),
        "ownersNeeded": people.owners_needed(),
        "trustsPortal": people.trusts_portal(),
        "peopleHead": people.head().digest,
        "sites": Vec::from_iter(log.sites().values()),
    });
    view["orders"] = log.orders().iter().filter_map(|(seq, state)| fleet.order(*seq, state)).collect();
    // The pages compare the expiry of orders with their own clock.
    let facts = LogFacts::new(log, Millis(0));
    view["removals"] = facts.removals.iter().map(|(seq, text)| json!({"seq": seq, "text": text})).collect();
    let of_order = |it: &OrderFacts| json!({"seq": it.seq, "changes": it.changes, "isWanted": it.is_wanted, "signed": it.signed, "due": it.due});
    view["facts"] = facts.orders.iter().map(of_order).collect();
    Ok(view)
}

/// `log`, `person`, `labels`: their role at a site with these labels, or null.
pub(crate) fn role_at(call: &Call<'_>) -> Answer {
    let people = call.held::<Fleet>(0)?.log.people();
    Ok(json!(people.role_at(&call.argument(1)?, &call.argument::<Vec<Label>>(2)?)))
}

/// `log`, `time`: the recovery keys in force then, or null.
pub(crate) fn recovery(call: &Call<'_>) -> Answer {
    Ok(json!(call.held::<Fleet>(0)?.log.people().recovery(call.argument(1)?)))
}

/// `selector`, `labels`: whether it matches them; null if it is not a selector.
pub(crate) fn selects(call: &Call<'_>) -> Answer {
    let labels: Vec<Label> = call.argument(1)?;
    Ok(json!(call.argument::<Selector>(0).ok().map(|selector| selector.matches(&labels))))
}

/// Bytes of a step: what it does; null if this release cannot read it.
pub(crate) fn step_sentence(call: &Call<'_>) -> Answer {
    let step = from_slice::<Step>(call.bytes).ok().filter(|step| step.check().is_ok());
    Ok(json!(step.map(|step| step.sentence())))
}

/// Bytes of an order's parts: their Merkle root.
pub(crate) fn parts_root(call: &Call<'_>) -> Answer {
    Ok(json!(Parts::parse(call.bytes)?.root()))
}

/// `site` and the bytes of its proof: the nodes that may sign its reports.
pub(crate) fn reporters(call: &Call<'_>) -> Answer {
    let found = ReportProof(from_slice(call.bytes)?).verify(call.argument(0)?)?;
    Ok(json!({"epoch": found.epoch, "seq": found.seq, "voters": found.voters}))
}

/// `site`, `epoch`, `voters` and the bytes of a signed report: fails unless it is theirs.
pub(crate) fn check_report(call: &Call<'_>) -> Answer {
    let (site, epoch, voters) = (call.argument(0)?, call.argument(1)?, call.argument(2)?);
    // Neither the name nor the number of the set decides about a report.
    let reporters = Reporters { site, name: "site".parse()?, epoch, seq: 0, voters };
    from_slice::<SignedReport>(call.bytes)?.verify(&reporters)?;
    Ok(Value::Null)
}
