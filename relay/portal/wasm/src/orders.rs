//! From a request to its order, and from an order to the intent that is signed, by the rules that `qb` has.

use std::collections::BTreeSet;

use qb_model::action::{Action, Role};
use qb_model::fields;
use qb_model::intent::{Intent, ObjectRef};
use qb_model::{Name, NodeId};
use qb_orders::{Author, Bundle, Catalogue, Signing, Site, Software};
use serde_json::{Value, json};

use crate::call::{Answer, Call};
use crate::site::verified;

/// `site`, `request`, `bundles`, `catalogue`: its orders in their sequence. One that changes single fields comes with the
/// `whole` set that has the same effect.
pub(crate) fn plan(call: &Call<'_>) -> Answer {
    let (site, bundles): (_, Vec<Bundle>) = (verified(call, 0)?, call.argument(2)?);
    let (request, catalogue): (_, Catalogue) = (call.argument(1)?, call.argument(3)?);
    let software = Software { catalogue: &catalogue, bundles: &bundles };
    let plan = Site::verified(site).and_then(|known| qb_orders::plan(&request, &known, software));
    let orders = plan.map_err(|error| error.text)?.orders.into_iter().map(|order| {
        let is_partial = !order.action.named_fields().is_empty();
        let whole = is_partial.then(|| fields::whole(site.current(&order.action), &order.action).ok());
        json!({"action": order.action, "expect": order.expect, "whole": whole})
    });
    Ok(Value::from_iter(orders))
}

/// `site`, `anchor`, `action`, the objects to `expect` unchanged, `author`, `time`, the nodes that are `newly named`, a
/// `note` or null, and 16 random bytes: the text to sign.
pub(crate) fn intent(call: &Call<'_>) -> Answer {
    let (site, action, expect): (_, Action, Vec<ObjectRef>) =
        (verified(call, 0)?, call.argument(2)?, call.argument(3)?);
    let (admin, newly_named): (Name, BTreeSet<NodeId>) = (call.argument(4)?, call.argument(6)?);
    let owners = Vec::from_iter(site.trust.admins().iter().filter(|(_, one)| one.role == Role::Owner));
    let author = Author {
        is_one_of_several_owners: owners.len() > 1 && owners.iter().any(|(id, _)| **id == admin),
        admin,
        now: call.argument(5)?,
        random: call.bytes.try_into()?,
    };
    // The pages sign nothing unless they have read the chain up to the voters' checkpoint.
    let signing = Signing {
        site,
        anchor: call.argument(1)?,
        trust: site.trust.head(),
        incomplete: None,
        is_from_relay: false,
        newly_named: &newly_named,
    };
    let mut intent = signing.intent(&action, &expect, &author).map_err(|error| error.text)?;
    intent.note = call.argument::<Option<String>>(7)?.or(intent.note);
    let payload = intent.to_payload();
    Intent::parse(&payload)?;
    Ok(String::from_utf8(payload)?.into())
}
