//! The order that allows shells on machines.

use crate::orders::action::Role;
use crate::orders::registry::prelude::*;

/// The key under which the policy is stored.
const SHELL_POLICY_KEY: &str = "policy for shells";
/// The longest time for which one signature keeps a shell open, in seconds.
pub const SHELL_RENEW_S: u16 = 900;

orders! {
    /// Decides who may open a root shell on the site's machines, run commands there and copy files.
    "shell.set" => ShellSet(new: ShellPolicy)
    rights: OWNERS.urgent().since(4),
    example: {"allow": "owners", "renew_s": 900},
    sentence: "allow {allow} to open root shells on machines, with a new signature every {renew_s} s",
    stores: Change::set(SHELL_POLICY_KEY, Standing::Shell(*new)),
    undo: Action::ShellSet(ShellPolicy { allow: ShellUsers::Nobody, ..*new }),
}

payload! {
    /// Who may use shells.
    #[serde(rename_all = "kebab-case")]
    pub enum ShellUsers {
        /// Shells are off.
        Nobody,
        /// Owners.
        Owners,
        /// Operators and owners.
        Operators,
    }

    /// The site's policy for shells.
    #[derive(Copy)]
    pub struct ShellPolicy {
        /// Who may use them; operators includes owners.
        allow: ShellUsers,
        /// Seconds after which a session ends unless it is signed again.
        renew_s: u16 = range(10, 900),
    }
}

impl ShellPolicy {
    /// The policy of a site whose owners have set none.
    pub const OFF: Self = Self { allow: ShellUsers::Nobody, renew_s: SHELL_RENEW_S };

    /// The least role that may use a shell; none if they are off.
    pub fn least_role(&self) -> Option<Role> {
        match self.allow {
            ShellUsers::Nobody => None,
            ShellUsers::Owners => Some(Role::Owner),
            ShellUsers::Operators => Some(Role::Operator),
        }
    }
}
