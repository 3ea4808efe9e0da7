//! Verifies the nodes at which a tunnel may end, for people who may not read the site's log.
//!
//! From the site's id, the charter and the trust log lead to the admins who authorized these nodes. That does not prove
//! that a node was not revoked since, or that the site accepted the intent.

use std::collections::BTreeSet;

use qb_model::action::Action;
use qb_model::attest::{Attestation, EntryLine};
use qb_model::charter::Charter;
use qb_model::judge::verify_logged;
use qb_model::trust::{TrustState, replay_log};
use qb_model::{Millis, NodeId, SiteId};
use qb_portal::view::AccessView;

/// The nodes that `admissions` authorize. Join tokens and keys of browsers do not count, since they cannot make a control
/// plane node.
///
/// # Errors
/// The first document that is not valid for `site`.
pub(super) fn nodes(
    site: SiteId,
    view: &AccessView,
    admissions: &[EntryLine],
) -> Result<BTreeSet<NodeId>, String> {
    let charter = Charter::verify(view.charter.as_bytes()).map_err(|e| e.to_string())?;
    if charter.site_id() != site {
        return Err("the charter belongs to another site".to_owned());
    }
    // An attestation lists its trust log in the same form.
    let document = Attestation {
        v: 1,
        charter: view.charter.clone(),
        trust: view.trust.clone(),
        founding: None,
        roster: Vec::new(),
        voters: Vec::new(),
        checkpoint: None,
        why: None,
    };
    let log = document.decode().map_err(|e| e.to_string())?.trust;
    let newest = replay_log(&charter, &log).map_err(|e| e.to_string())?;
    let (mut nodes, mut past) = (BTreeSet::new(), newest.past());
    for admission in admissions {
        let trust = past.before(admission.index).map_err(|e| e.to_string())?;
        nodes.extend(authorized(trust, admission).map_err(|e| format!("intent {}: {e}", admission.index))?);
    }
    Ok(nodes)
}

/// The nodes of one intent, under the trust log of its time.
fn authorized(trust: &TrustState, admission: &EntryLine) -> Result<Vec<NodeId>, String> {
    // The founding intent is judged before the site has a time.
    let at = if admission.index == 1 { Millis(0) } else { admission.log_time };
    let verified = verify_logged(trust, admission.envelope.as_bytes(), at).map_err(|e| e.to_string())?;
    let is_browsers = verified.signers().iter().all(|signer| signer.class.is_browser());
    match &verified.intent().action {
        Action::NodeAuthorize { .. } if is_browsers => Err("a browser's key signed it".to_owned()),
        Action::SiteFound { nodes } | Action::NodeAuthorize { nodes } => {
            Ok(nodes.iter().map(|named| named.node).collect())
        }
        Action::SiteRestore { node, .. } => Ok(vec![*node]),
        other => Err(format!("{} authorizes no node", other.name())),
    }
}

#[cfg(test)]
#[path = "admissions_tests.rs"]
mod tests;
