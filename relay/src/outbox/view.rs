//! Views of intents at the relay. An intent is done if a receipt of the site proves it. Every other state is marked as
//! unverified, by the field `says`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::outcome::Outcome;
use qb_model::sentence;
use qb_model::statement::Receipt;
use qb_model::waiting::WaitingOn;
use qb_model::{Digest, HostName, Millis, NodeId};
use qb_portal::view::{IntentState, IntentView, Says};

use crate::clock::format_duration;
use crate::outbox::receipt::read_receipt;
use crate::site::LiveSite;
use crate::store::Item;

/// The view of an intent in the outbox.
pub(crate) fn from_outbox(site: &LiveSite, item: &Item, intent: &Intent, now: u64) -> IntentView {
    let mut view = blank(intent, item.digest);
    match read_receipt(item.receipt.as_deref()) {
        Some(receipt) => {
            apply_receipt(site, &mut view, &receipt, !intent.action.goes_on());
            attach_receipt(&mut view, item.receipt.as_deref());
        }
        None => describe_delivery(site, &mut view, item, now),
    }
    view
}

/// A view that a gateway sent. Without a receipt, it is marked as not proven.
pub(crate) fn from_gateway(site: &LiveSite, mut view: IntentView, receipt: Option<&[u8]>) -> IntentView {
    if let Some(held) = read_receipt(receipt) {
        let finished = view.state == IntentState::Done;
        apply_receipt(site, &mut view, &held, finished);
        attach_receipt(&mut view, receipt);
        return view;
    }
    // These two fields are the relay's to set, not the gateway's.
    (view.says, view.receipt) = (Some(Says::Relay), None);
    let said = if view.queued { "queued (not verified here)" } else { unverified(view.state) };
    view.detail = Some(said.to_owned());
    view.remedy = Some(format!("check at a node of the site: qb intent show {}", view.digest));
    (view.state, view.index, view.generation, view.reason) = (IntentState::Unknown, None, None, None);
    view
}

/// Describes a state that a gateway reported without a receipt.
pub(super) fn unverified(state: IntentState) -> &'static str {
    match state {
        IntentState::Held => "not submitted yet (not verified here)",
        IntentState::Pending => "waiting for signatures (not verified here)",
        IntentState::Doing => "in progress (not verified here)",
        IntentState::Done => "applied (not verified here)",
        IntentState::Rejected => "rejected (not verified here)",
        IntentState::Unknown => "the outcome is not known yet",
    }
}

/// What an intent orders. The relay does not know the state, so the sentence names nodes by their keys.
pub(super) fn describe(intent: &Intent) -> String {
    sentence::of(&intent.action, &BTreeMap::<NodeId, HostName>::new())
}

pub(crate) fn parse(envelope: &[u8]) -> Option<Intent> {
    Intent::parse(Envelope::parse(envelope).ok()?.payload()).ok()
}

fn blank(intent: &Intent, digest: Digest) -> IntentView {
    let action = intent.action.name().to_owned();
    let sentence = describe(intent);
    let (id, by, says) = (intent.id.clone(), intent.by.clone(), Some(Says::Relay));
    IntentView { id, by, action, sentence, says, ..IntentView::new(digest, IntentState::Unknown) }
}

/// Sets the outcome that the site signed. `finished` is progress, which is not signed.
fn apply_receipt(site: &LiveSite, view: &mut IntentView, receipt: &Receipt, finished: bool) {
    view.index = Some(receipt.index);
    view.settle(&receipt.outcome, finished);
    let by = site.node_name(&receipt.node);
    match &receipt.outcome {
        Outcome::Accepted { .. } => {
            view.detail = Some(format!("receipt signed by {by}: audit record {}", receipt.index));
        }
        Outcome::Pending { .. } => {
            view.detail = view.detail.take().map(|detail| format!("receipt signed by {by}: {detail}"));
        }
        Outcome::Rejected(_) | Outcome::Duplicate { .. } => {}
    }
}

/// Adds the receipt, so that readers can verify the outcome.
fn attach_receipt(view: &mut IntentView, receipt: Option<&[u8]>) {
    (view.says, view.receipt) = (Some(Says::Site), receipt.map(|bytes| STANDARD.encode(bytes)));
}

/// Describes how far the delivery is, as the relay knows it.
fn describe_delivery(site: &LiveSite, view: &mut IntentView, item: &Item, now: u64) {
    let result = item.last_result.as_deref().map(|result| format!("; {result}")).unwrap_or_default();
    let age = |since: u64| format_duration(now.saturating_sub(since));
    let text = match &item.handed {
        _ if now > item.expires => {
            view.reason = Some("relay_expired".to_owned());
            let was = if item.handed.is_some() { "without a receipt" } else { "before it was delivered" };
            format!("expired {} ago {was}", age(item.expires))
        }
        Some((node, at)) => format!("handed to gateway {} {} ago", site.node_name(node), age(*at)),
        None => {
            view.state = IntentState::Held;
            let left = format_duration(item.expires.saturating_sub(now));
            format!("queued {} ago, expires in {left}", age(item.queued))
        }
    };
    view.detail = Some(format!("{text}{result}"));
    view.remedy = Some(match view.reason {
        Some(_) => "sign it again".to_owned(),
        None => format!("to withdraw it: qb intent withdraw {}", view.digest),
    });
    if view.reason.is_none() {
        let (code, text) = match (item.handed, site.links.gateway()) {
            (Some(_), _) => ("relay.receipt", "waits for a receipt from the site"),
            (None, Some(_)) => ("relay.delivery", "waits for delivery to the site"),
            (None, None) => ("relay.link", "waits for a link to the site"),
        };
        view.waiting_on = Some(WaitingOn::itself(code, view.id.as_str(), text, Millis(item.queued)));
    }
}
