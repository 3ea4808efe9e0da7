//! Channels and messages for the tests of this crate.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use qb_model::Millis;
use qb_model::standing::Channel;

use crate::message::{Message, Occasion};

/// A channel without recipients that sends at any hour.
pub(crate) fn channel(kind: &str, url: &str) -> Channel {
    Channel {
        name: "ops".parse().unwrap(),
        kind: kind.parse().unwrap(),
        url: url.to_owned(),
        trust: Vec::new(),
        from: String::new(),
        to: Vec::new(),
        severity: "warning".parse().unwrap(),
        clusters: Vec::new(),
        hours: String::new(),
        after_minutes: 0,
        repeat_minutes: 0,
        alive_minutes: 0,
        senders: Vec::new(),
    }
}

/// The message with which a user tests a channel.
pub(crate) fn message() -> Message {
    Message {
        v: 1,
        site: "lyon".to_owned(),
        at: Millis(1_000),
        occasion: Occasion::Test,
        firing: 0,
        alerts: Vec::new(),
        list_command: "qb alert list".to_owned(),
        superseded: Vec::new(),
        escalated: BTreeSet::new(),
    }
}
