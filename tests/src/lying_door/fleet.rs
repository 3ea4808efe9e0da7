//! What the proxy knows about fleets: the parts of an order, and how to play a relay that stores entries and delivers none.

use qb_model::fleet::parts::Parts;
use serde_json::{Map, Value, json};

use super::wire::Message;

/// The route by which an entry is appended.
pub(super) const APPEND: &str = "POST /fleet/log";

/// Replaces the root in an order by each site's part, if the request has the parts of that root.
pub(super) fn expand_parts(payload: &mut Value, request: &[u8]) -> Option<()> {
    let request: Value = serde_json::from_slice(request).ok()?;
    let parts = Parts::parse(request["parts"].as_str()?.as_bytes()).ok()?;
    let root = payload.pointer_mut("/body/order/parts").filter(|root| **root == json!(parts.root()))?;
    *root = Map::from_iter(parts.sites().map(|site| (site.to_string(), json!(parts.get(&site))))).into();
    Some(())
}

/// The entries that one run has appended. Neither the relay nor a site has them.
#[derive(Default)]
pub(super) struct Withheld {
    /// The number of the first.
    first: u64,
    /// The requests, with entry and parts.
    requests: Vec<Value>,
}

impl Withheld {
    /// Takes the entry of a request, and says that it is stored.
    pub(super) fn append(&mut self, request: &[u8], entry: &Value) -> Option<Message> {
        let seq = entry["seq"].as_u64()?;
        if self.requests.is_empty() {
            self.first = seq;
        }
        self.requests.push(serde_json::from_slice(request).ok()?);
        let fleet = json!({"v": 1, "id": entry["fleet"], "name": "acme", "org": "acme", "length": seq + 1});
        Some(Message::json(&fleet))
    }

    /// The answer to a request for one of these entries, or for the parts of the last.
    pub(super) fn answer(&self, route: &str) -> Option<Message> {
        let last = self.requests.last()?;
        if let Some(root) = route.strip_prefix("GET /fleet/parts/") {
            let parts = Parts::parse(last["parts"].as_str()?.as_bytes()).ok()?;
            return (parts.root().to_string() == root)
                .then(|| Message::json(&json!({"parts": last["parts"]})));
        }
        let from =
            route.strip_prefix("GET /fleet/log?from=")?.parse::<u64>().ok()?.checked_sub(self.first)?;
        let entries =
            Vec::from_iter(self.requests.iter().skip(from.try_into().ok()?).map(|one| &one["entry"]));
        Some(Message::json(
            &json!({"v": 1, "length": self.first + self.requests.len() as u64, "entries": entries}),
        ))
    }
}
