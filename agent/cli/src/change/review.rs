//! What a signer is shown and asked about an order that they did not type, such as one from the web portal. All of it
//! comes from the order and the verified site.

use qb_model::Name;
use qb_model::action::{Action, SITE_WINDOW};
use qb_model::proofs::verified::VerifiedSite;
use qb_model::words::{fingerprint, words};
use serde_json::Value;

use super::confirm::Confirm;
use crate::sentence::class_label;
use crate::text::clean_whole;

/// How an order is confirmed: a destructive one by typing the name of what it affects.
pub fn confirmation(action: &Action, site: &VerifiedSite, site_name: &Name) -> Confirm {
    site.name_to_type(action, site_name).map_or(Confirm::YesNo, |name| Confirm::Type(name.to_owned()))
}

/// Checks an order's maintenance window. A site accepts any text as one, and machines would then wait for ever.
///
/// # Errors
/// A sentence that says why it cannot be read, safe to print.
pub fn check_window(action: &Action) -> Result<(), String> {
    let window = match action.inner() {
        Action::MaintenanceSet(policy) => policy.window.as_str(),
        Action::NodeMaintain(order) if order.window != SITE_WINDOW => order.window.as_str(),
        _ => "",
    };
    if !window.is_empty() {
        qb_notify::Window::parse(window)
            .map_err(|e| clean_whole(&format!("Invalid maintenance window: {e}.")))?;
    }
    Ok(())
}

/// Lines about what the order's sentence leaves out: the keys that it adds, and a cluster that it may end.
pub fn notes(action: &Action, site: &VerifiedSite) -> Vec<String> {
    let added = match action {
        Action::AdminAdd { keys, .. } => keys.as_slice(),
        Action::KeyAdd { key, .. } => std::slice::from_ref(key),
        _ => &[],
    };
    let keys = added.iter().map(|new| {
        format!(
            "Compare with what the key's holder sees:\n  fingerprint  {}\n  words        {}\n  class        {}",
            fingerprint(&new.key.0),
            words(&new.key.0).join(" "),
            class_label(new.class)
        )
    });
    let loss = site.cluster_at_risk(action).map(|cluster| {
        format!(
            "This may leave {cluster} without a control plane, which deletes the cluster and all its data."
        )
    });
    keys.chain(loss).collect()
}

/// Every field of an order, unabridged and safe to print. Each element of a list has its own line.
pub fn fields(action: &Action) -> Vec<String> {
    let document = serde_json::to_value(action).unwrap_or_default();
    let bodies = document.as_object().into_iter().flat_map(|order| order.values());
    let fields = bodies.filter_map(|body| body.as_object()).flatten();
    let mut lines = Vec::new();
    for (name, value) in fields {
        match value {
            Value::Array(items) if !items.is_empty() => {
                lines.push(format!("    {name}:"));
                lines.extend(items.iter().map(|item| clean_whole(&format!("      - {item}"))));
            }
            _ => lines.push(clean_whole(&format!("    {name}: {value}"))),
        }
    }
    lines
}
