//! Orders about the channels that deliver alerts.

use super::backups::{Holder, MAX_HOLDERS, check_holders};
use crate::orders::registry::prelude::*;

orders! {
    /// Adds or replaces a channel for alerts. Only owners may, since it decides who hears of a stolen key.
    "alert.channel.set" => AlertChannelSet(new: Channel)
    rights: OWNERS.since(2),
    example: {
        "after_minutes": 5, "alive_minutes": 0, "clusters": [], "from": "qb@example.com", "hours": "8-18 UTC",
        "kind": "mail", "name": "team", "repeat_minutes": 240, "senders": [{"node": example_key(101),
        "sealed": ["c2VhbGVk"]}], "severity": "warning", "to": ["ops@example.com"], "trust": [],
        "url": "smtp://mail.example.com"
    },
    sentence: |names| sentence(new, names),
    requires: |site| check_holders(&new.senders, |node| site.member(node).is_some() || site.is_relay(node)),
    stores: Change::set(format!("channel {}", new.name), Standing::Channel(new.clone())),
    undo: Action::AlertChannelRemove { name: new.name.clone() },

    /// Stops sending alerts to a channel.
    "alert.channel.remove" => AlertChannelRemove {
        /// Its name.
        name: Name,
    }
    rights: OWNERS.since(2),
    example: {"name": "team"},
    sentence: "stop sending alerts to {name}",
    stores: Change::remove(format!("channel {name}"), "qb alert channel list"),

    /// Has the site send a test message.
    "alert.channel.test" => AlertChannelTest {
        /// The channel.
        name: Name,
    }
    rights: OPERATOR.since(2),
    example: {"name": "team"},
    sentence: "send a test message to {name}",
    requires: |site| site.require_set(&format!("channel {name}"), "qb alert channel list"),
    stores: Change::set(format!("test of channel {name}"), Standing::ChannelTest(name.clone())),
}

payload! {
    /// A destination for alerts.
    pub struct Channel {
        /// Its name.
        name: Name,
        /// What receives the alerts, such as `mail` or `slack`. A name, so that new kinds need no new feature level.
        kind: Name,
        /// The server. Where the address itself is the secret, only its scheme and host.
        url: String = range(1, 512),
        /// The certificates of the server's private certificate authority, as lines of PEM.
        trust: Vec<String> = range(0, 200).each(1, 1_000),
        /// The sender of mails; empty for other kinds.
        from: String = range(0, 320),
        /// The recipients of mails.
        to: Vec<String> = range(0, 200).each(1, 1_000),
        /// The least severity that is sent: `warning` or `critical`.
        severity: Name,
        /// Only alerts of these clusters and their nodes are sent; empty for all alerts. Sorted.
        clusters: Vec<Name> = set(0, 200),
        /// When alerts are sent, such as `8-18 Europe/Paris`; empty for always.
        hours: String = range(0, 80),
        /// For how many minutes an alert must have fired without an acknowledgement.
        after_minutes: u16,
        /// After how many minutes it is sent again, until somebody acknowledges it; 0 for never.
        repeat_minutes: u16,
        /// After how many minutes without a message a heartbeat is sent; 0 for never.
        alive_minutes: u16,
        /// The machines that send, sorted. One of them does at a time. A relay among them sends only the alerts that it raises.
        senders: Vec<Holder> = set(1, MAX_HOLDERS),
    }
}

fn sentence(channel: &Channel, names: Names<'_>) -> String {
    let senders = names.hosts(channel.senders.iter().map(|sender| &sender.node));
    let to = if channel.to.is_empty() { channel.kind.to_string() } else { channel.to.join(", ") };
    format!("send alerts to {} ({to}) at {}, from {senders}", channel.name, channel.url)
}
