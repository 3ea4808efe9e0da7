//! What an instance holds of a site in its memory, as the other instances learn it.

use std::net::SocketAddr;

use qb_link::Hints;
use qb_portal::view::{AlertView, NodeView};
use serde::{Deserialize, Serialize};

use super::LiveSite;
use super::links::LinkRecord;

/// Stored as JSON. Instances of two releases read it: fields are only added.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Presence {
    links: Vec<LinkRecord>,
    knocks: Vec<NodeView>,
    hints: Hints,
    incidents: Vec<AlertView>,
}

impl LiveSite {
    /// What this instance holds; none if that is nothing.
    pub(crate) fn presence(&self) -> Option<Vec<u8>> {
        let hints = if self.links.own_gateway().is_some() { self.hints() } else { Hints::default() };
        let own = Presence {
            links: self.links.records(),
            knocks: self.knocks.own(),
            hints,
            incidents: self.incidents.own(),
        };
        (!own.links.is_empty() || !own.incidents.is_empty())
            .then(|| serde_json::to_vec(&own).unwrap_or_default())
    }

    /// Takes over what the instances at these addresses hold.
    pub(crate) fn set_elsewhere(&self, all: Vec<(SocketAddr, Vec<u8>)>) {
        let Some(instance) = &self.instance else { return };
        let (mut links, mut knocks, mut incidents) = (Vec::new(), Vec::new(), Vec::new());
        for (address, json) in all {
            let Ok(other) = serde_json::from_slice::<Presence>(&json) else {
                tracing::warn!(%address, site = %self.name, "cannot read the state of the instance at {address}");
                continue;
            };
            links.extend(other.links.into_iter().map(|link| (address, link)));
            knocks.extend(other.knocks);
            incidents.extend(other.incidents);
            if !other.hints.members.is_empty() {
                *self.hints.write() = other.hints;
            }
        }
        let was_gateway = self.links.own_gateway().is_some();
        self.links.set_elsewhere(instance, self.id(), links);
        self.knocks.set_elsewhere(knocks);
        self.incidents.set_elsewhere(incidents);
        if !was_gateway && self.links.own_gateway().is_some() {
            self.views.refresh_soon();
        }
        self.notify_changed();
    }

    /// Reads the views that another instance has stored since this one last read any.
    pub(crate) async fn load_views(&self) {
        let Some(instance) = self.instance.as_ref().filter(|_| self.links.own_gateway().is_none()) else {
            return;
        };
        match instance.store.views(self.id(), self.views.oldest()).await {
            Ok(rows) => self.views.store_rows(rows),
            // They are shown with their age.
            Err(error) => tracing::warn!(site = %self.name, %error, "cannot read newer views"),
        }
    }
}
