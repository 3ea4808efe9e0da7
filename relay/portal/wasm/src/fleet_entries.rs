//! New entries of a fleet's log, which a passkey signs at a trusted portal.

use qb_model::action::FleetLimits;
use qb_model::fleet::entry::{Entry, FleetError};
use qb_model::fleet::log::FleetLog;
use serde_json::json;

use crate::call::{Answer, Call};
use crate::fleet::Fleet;

/// The log behind the first argument.
pub(crate) fn log<'a>(call: &'a Call<'_>) -> Answer<&'a FleetLog> {
    Ok(&call.held::<Fleet>(0)?.log)
}

/// The payload of an entry, as text, if it is within all limits.
fn payload(entry: &Entry) -> Answer {
    let payload = entry.to_payload();
    Entry::parse(&payload)?;
    Ok(String::from_utf8(payload)?.into())
}

/// `by`, `time`, `founding`: the payload of a fleet's first entry.
pub(crate) fn first(call: &Call<'_>) -> Answer {
    payload(&Entry::first(call.argument(0)?, call.argument(1)?, call.argument(2)?))
}

/// `log`, `by`, `time`, `body`: the payload of the entry that follows the head.
pub(crate) fn next(call: &Call<'_>) -> Answer {
    payload(&log(call)?.next(call.argument(1)?, call.argument(2)?, call.argument(3)?))
}

/// `log`, `time` and the bytes of a signed entry: how many more people must sign it. Fails if that would not help.
pub(crate) fn check(call: &Call<'_>) -> Answer {
    match log(call)?.check_new(call.bytes, call.argument(1)?) {
        Err(FleetError::Pending { have, need }) => Ok(json!(need.saturating_sub(have))),
        checked => Ok(checked.map(|_| json!(0))?),
    }
}

/// `log`, `labels`: the order by which a site joins the fleet, without limits.
pub(crate) fn join(call: &Call<'_>) -> Answer {
    Ok(json!(log(call)?.join(call.argument(1)?, FleetLimits::default())))
}
