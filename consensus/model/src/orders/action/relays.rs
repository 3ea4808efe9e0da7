//! Orders about the relays that a site connects to.

use crate::orders::registry::prelude::*;

orders! {
    /// Trusts a relay's key.
    "relay.add" => RelayAdd {
        /// `https://` (or `http://localhost`) address of the relay, at most 256 bytes.
        url: String,
        /// The relay's ed25519 key.
        key: PublicKey,
    }
    rights: TRUST,
    example: {"key": example_key(31), "url": "https://relay.example"},
    sentence: "trust relay {url} (key {key})",
    validate: validate::url("url", url).and_then(|()| validate::key("key:", key)),
    trust: |trust, with| trust.relay_add(url, key, with.elsewhere).map(|()| None),

    /// Stops trusting a relay's key.
    "relay.remove" => RelayRemove {
        /// The relay's key.
        key: PublicKey,
    }
    rights: TRUST.removal().urgent(),
    example: {"key": example_key(31)},
    sentence: "stop trusting relay key {key}",
    trust: |trust, _| trust.relay_remove(key).map(|()| None),

    /// Ties the site to an org of a relay.
    "relay.register" => RelayRegister {
        /// The org.
        org: Name,
        /// The relay's key.
        key: PublicKey,
    }
    rights: TRUST,
    example: {"key": example_key(31), "org": "acme"},
    sentence: "register the site with org {org} of relay key {key}",
    trust: |trust, _| trust.relay_register(org, key).map(|()| None),
}
