//! What the forms for add-ons show besides the order. The page gives the catalogue with each call, since it has it anyway.

use qb_drivers::addon_sets::{Choice, Set, Values};
use qb_model::Version;
use qb_orders::{Bundle, Catalogue, Site, Software, addon};
use serde_json::json;

use crate::call::{Answer, Call};
use crate::site::verified;

/// The signed `lines` of an add-on: its choice, or null for a manifest.
pub(crate) fn read(call: &Call<'_>) -> Answer {
    let choice = Choice::read(&call.argument::<Vec<String>>(0)?).ok().flatten();
    Ok(json!(choice.map(|Choice { version, bundle, kubernetes, values, .. }| {
        json!([version, bundle, kubernetes.map(String::from), values])
    })))
}

/// `site`, the fields of a `request` to set an add-on, `bundles`, `catalogue`: the version that it means, and its bundle or null.
pub(crate) fn release(call: &Call<'_>) -> Answer {
    let (bundles, catalogue): (Vec<Bundle>, Catalogue) = (call.argument(2)?, call.argument(3)?);
    let software = Software { catalogue: &catalogue, bundles: &bundles };
    let (version, bundle) =
        addon::release(&call.argument(1)?, &Site::verified(verified(call, 0)?)?, software)?;
    Ok(json!([version, bundle]))
}

/// `set`, its `values`, the cluster's `options`: an option of the cluster that has to be turned on first, or null.
pub(crate) fn lacks(call: &Call<'_>) -> Answer {
    let (set, values, options): (Set, Values, Values) =
        (call.argument(0)?, call.argument(1)?, call.argument(2)?);
    let complete = set.complete(&values).ok();
    Ok(json!(complete.as_ref().and_then(|all| set.lacks(all, &options)).map(|(needed, _)| needed)))
}

/// `set`, the version that runs, the cluster's version and the `next` one: the add-on's next version on the way to the newest
/// that runs on both, or null.
pub(crate) fn next(call: &Call<'_>) -> Answer {
    let (now, next): (Version, Version) = (call.argument(2)?, call.argument(3)?);
    let way = addon::way(&call.argument(0)?, &call.argument(1)?, &[&now, &next]);
    Ok(json!(way.as_ref().and_then(|way| way.first())))
}
