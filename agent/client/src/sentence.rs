//! The sentence that a signer agrees to: made from the action that is signed, never from what a door says.

use std::collections::BTreeMap;

use qb_model::action::{Action, KeyClass, Role};
use qb_model::words::fingerprint;
use qb_model::{HostName, NodeId, PublicKey};

use crate::text::clean;

/// Host names of nodes.
pub type Hosts = BTreeMap<NodeId, HostName>;

/// The sentence of an action, safe to print: "attach lyon-r1-02, lyon-r2-02, lyon-r3-02 to clus101".
pub fn of(action: &Action, hosts: &Hosts) -> String {
    clean(&qb_model::sentence::of(action, hosts))
}

/// A role's word.
pub fn role(role: Role) -> &'static str {
    qb_model::sentence::role_word(role)
}

/// The first nine characters of a key's fingerprint, to show beside a name.
pub fn short_key(key: &PublicKey) -> String {
    fingerprint(&key.0).chars().take(9).collect()
}

/// A key's class as `--class` takes it.
pub fn class_word(class: KeyClass) -> &'static str {
    match class {
        KeyClass::Browser => "browser",
        KeyClass::AgentOrigin => "agent-origin",
        KeyClass::Cli => "cli",
        KeyClass::Hardware => "hardware",
        KeyClass::Automation => "automation",
        KeyClass::Passkey | KeyClass::TrustedPasskey => "passkey",
    }
}

/// A key's class in lists and prompts. No attestation is checked, so nothing proves that a key is in hardware.
pub fn class_label(class: KeyClass) -> &'static str {
    if class == KeyClass::Hardware { "hardware (claimed)" } else { class_word(class) }
}
