//! Orders about admins and their keys.

use crate::orders::registry::prelude::*;
use crate::orders::sentence::role_word;
use crate::signing::key::KeyKind;
use std::slice::from_ref;

orders! {
    /// Adds an admin.
    "admin.add" => AdminAdd {
        /// The admin's id.
        admin: Name,
        /// The person's name.
        name: String = range(1, PERSON_NAME_BYTES),
        /// The role.
        role: Role,
        /// Their keys.
        keys: Vec<NewKey> = set(1, ADMIN_KEYS),
    }
    rights: TRUST,
    example: {
        "admin": "nina", "keys": [{"class": "cli", "expires_ms": null, "key": example_key(20)}], "name": "NINA",
        "role": "operator"
    },
    sentence: |_| addition(admin, name, *role, keys),
    validate: validate::keys(keys, ADMIN_KEYS),
    level: class_level(keys),
    trust: |trust, with| trust.admin_add(admin, name, *role, keys, with.elsewhere).map(|()| Some(admin)),

    /// Removes an admin and all their keys.
    "admin.remove" => AdminRemove {
        /// The admin.
        admin: Name,
        /// Why.
        reason: RevokeReason,
    }
    rights: TRUST.removal().urgent(),
    example: {"admin": "vera", "reason": "retired"},
    sentence: |_| format!("remove admin {admin} and all their keys{}", holding(*reason, "them")),
    trust: |trust, _| trust.admin_remove(admin, *reason).map(|()| Some(admin)),

    /// Changes an admin's role.
    "admin.role" => AdminRole {
        /// The admin.
        admin: Name,
        /// The new role.
        role: Role,
    }
    rights: TRUST,
    example: {"admin": "vera", "role": "operator"},
    sentence: "give admin {admin} the role {role}",
    trust: |trust, _| trust.set_role(admin, *role).map(|()| Some(admin)),

    /// Adds a key to an admin.
    "key.add" => KeyAdd {
        /// The admin.
        admin: Name,
        /// The key.
        key: NewKey,
    }
    rights: TRUST.own_keys(),
    example: {"admin": "otto", "key": {"class": "cli", "expires_ms": null, "key": example_key(21)}},
    sentence: |_| format!("add key {} to admin {admin}", fingerprint(&key.key.0)),
    validate: validate::key("keys:", &key.key),
    level: class_level(from_ref(key)),
    trust: |trust, with| trust.key_add(admin, key, with.elsewhere).map(|()| Some(admin)),

    /// Removes a key of an admin.
    "key.revoke" => KeyRevoke {
        /// The admin.
        admin: Name,
        /// The key.
        key: PublicKey,
        /// Why.
        reason: RevokeReason,
    }
    rights: TRUST.own_keys().removal().urgent(),
    example: {"admin": "opal", "key": example_key(4), "reason": "compromised"},
    sentence: |_| format!("revoke key {} of admin {admin}{}", fingerprint(&key.0), holding(*reason, "it")),
    trust: |trust, _| trust.key_revoke(admin, key, *reason).map(|()| Some(admin)),
}

payload! {
    /// The role of an admin. Each includes the ones before it.
    #[serde(rename_all = "kebab-case")]
    pub enum Role {
        /// Reads.
        Viewer,
        /// Changes pool and clusters; root-equivalent on the site's nodes.
        Operator,
        /// Changes trust: admins, policy, publishers, relays.
        Owner,
    }

    /// Why a key or an admin is revoked.
    #[serde(rename_all = "kebab-case")]
    pub enum RevokeReason {
        /// No longer used. What it ordered goes on.
        Retired,
        /// In wrong hands. What it ordered and is not finished is held.
        Compromised,
    }

    /// A key as it is added to an admin.
    pub struct NewKey {
        /// The ed25519 key, or the key that the portal shows for a passkey.
        key: PublicKey,
        /// Where it lives.
        class: KeyClass,
        /// When it ends by itself; null for never.
        #[serde(deserialize_with = "required_nullable")]
        expires_ms: Option<Millis>,
    }
}

/// Where a key lives, as declared by who added it. The class caps what the key may sign.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeyClass {
    /// In a browser's storage: the portal set only.
    Browser,
    /// Made on the portal of an agent.
    AgentOrigin,
    /// A key file or an ssh-agent key used by `qb`.
    Cli,
    /// A FIDO2 key.
    Hardware,
    /// A key file of a pipeline. It signs what files about a site order, and nothing that takes away or lets anybody in.
    Automation,
    /// A passkey or security key that a browser uses through WebAuthn. It has the rights of class `browser`.
    Passkey,
    /// An owner's passkey while the site trusts its portal. Only a signer has this class: it is never stored, and no
    /// document can name it.
    #[serde(skip_deserializing)]
    TrustedPasskey,
}

impl Field for KeyClass {
    fn shape(_: Bounds) -> Shape {
        let all =
            [Self::Browser, Self::AgentOrigin, Self::Cli, Self::Hardware, Self::Automation, Self::Passkey];
        Shape::Enum("KeyClass", all.map(|class| (json_text(&class), None)).into())
    }
}

impl KeyClass {
    /// The class under which the key was added.
    #[must_use]
    pub fn listed(self) -> Self {
        if self == Self::TrustedPasskey { Self::Passkey } else { self }
    }

    /// Whether it signs all that its admin's role allows.
    pub fn is_full(self) -> bool {
        !self.is_browser() && self != Self::Automation
    }

    /// Whether a web page that nobody trusts chooses what it signs. The policy's `browser_actions` limit such keys.
    pub fn is_browser(self) -> bool {
        matches!(self, Self::Browser | Self::Passkey)
    }
}

impl KeyKind {
    /// How a key of this class signs.
    pub fn of(class: KeyClass) -> Self {
        match class {
            KeyClass::Hardware => Self::SkEd25519,
            KeyClass::Passkey | KeyClass::TrustedPasskey => Self::Passkey,
            KeyClass::Browser | KeyClass::AgentOrigin | KeyClass::Cli | KeyClass::Automation => Self::Ed25519,
        }
    }
}

/// What a public key is used for. A key that is or was used for one thing is refused for another.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, derive_more::Display,
)]
#[display("{}", json_text(self))]
#[serde(rename_all = "snake_case")]
pub enum KeyUse {
    /// An admin's.
    Admin,
    /// A node's.
    Node,
    /// A relay's.
    Relay,
    /// A publisher's.
    Publisher,
    /// A join token.
    Token,
    /// A recovery key.
    Recovery,
}

/// The feature level that the newest class among the keys needs.
fn class_level(keys: &[NewKey]) -> Option<(u32, &'static str)> {
    let level = |key: &NewKey| match key.class {
        KeyClass::Passkey | KeyClass::TrustedPasskey => Some((3, "a key of class passkey")),
        KeyClass::Automation => Some((2, "a key of class automation")),
        KeyClass::Browser | KeyClass::AgentOrigin | KeyClass::Cli | KeyClass::Hardware => None,
    };
    keys.iter().filter_map(level).max()
}

fn addition(admin: &Name, name: &str, role: Role, keys: &[NewKey]) -> String {
    let (s, keys) = (plural(keys.len()), shortened(keys.iter().map(|new| fingerprint(&new.key.0)).collect()));
    format!("add admin {admin} ({name}) as {} with key{s} {keys}", role_word(role))
}

/// What a revocation does to intents that the key or admin signed.
fn holding(reason: RevokeReason, keys: &str) -> String {
    match reason {
        RevokeReason::Retired => String::new(),
        RevokeReason::Compromised => {
            format!(" as compromised; unfinished orders signed with {keys} are held")
        }
    }
}
