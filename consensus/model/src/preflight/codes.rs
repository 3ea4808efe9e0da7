//! Every finding that there is: what it means, why it matters, what helps, and whom it concerns. `qb preflight
//! explain` prints this table, `docs/preflight.md` is made of it.

mod host;
mod network;
mod site;

use std::fmt::Write as _;

use serde::Serialize;

use super::Severity::{Error, Warning};
use super::{Severity, role_text};
use crate::orders::action::NodeRole;

/// All findings, sorted by code.
pub static CODES: &[Code] = &{
    use {host::HOST, network::NETWORK, site::BUNDLE, site::SITE};

    let mut all = [BASE; BUNDLE.len() + HOST.len() + NETWORK.len() + SITE.len()];
    append(append(append(append(&mut all, BUNDLE), HOST), NETWORK), SITE);
    all
};

/// Copies `codes` to the start of `room`, and returns the rest of it.
const fn append<'a>(room: &'a mut [Code], codes: &[Code]) -> &'a mut [Code] {
    let (start, rest) = room.split_at_mut(codes.len());
    start.copy_from_slice(codes);
    rest
}

/// Whom a check concerns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Applies {
    /// The one role that it is for; none for all.
    pub role: Option<NodeRole>,
    /// The one driver; none for all.
    pub driver: Option<&'static str>,
    /// The first minor version of Kubernetes 1; 0 for all.
    pub minor: u32,
}

/// What is known of a finding's code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Code {
    /// The code: stable, never used again for something else.
    pub code: &'static str,
    /// How bad it is at worst.
    pub severity: Severity,
    /// Whether an admin may go on in spite of an error, with `--ignore`: not where the attach would surely fail.
    pub may_ignore: bool,
    /// A few words.
    pub title: &'static str,
    /// What was seen.
    pub means: &'static str,
    /// What happens if it stays.
    pub matters: &'static str,
    /// What to do.
    pub remedy: &'static str,
    /// Whom it concerns.
    pub applies: Applies,
}

const EVERY: Applies = Applies { role: None, driver: None, minor: 0 };
const REAL: Applies = Applies { driver: Some(crate::basics::driver::KUBEADM), ..EVERY };
const CONTROL: Applies = Applies { role: Some(NodeRole::ControlPlane), ..REAL };

/// An error that may be ignored, of a real cluster.
const BASE: Code = Code {
    code: "",
    severity: Error,
    may_ignore: true,
    title: "",
    means: "",
    matters: "",
    remedy: "",
    applies: REAL,
};
/// An error that cannot be ignored.
const FATAL: Code = Code { may_ignore: false, ..BASE };
const WARN: Code = Code { severity: Warning, ..BASE };

/// What is known of a code.
pub fn explain(code: &str) -> Option<&'static Code> {
    CODES.iter().find(|known| known.code == code)
}

/// Every finding's code, sorted.
pub fn codes() -> impl Iterator<Item = &'static str> {
    CODES.iter().map(|known| known.code)
}

impl Code {
    /// Whom it concerns, as a sentence.
    pub fn concerns(&self) -> String {
        let who = self.applies.role.map_or("every node", role_text);
        let cluster = match (self.applies.driver, self.applies.minor) {
            (None, _) => "any cluster".to_owned(),
            (Some(_), 0) => "any Kubernetes version".to_owned(),
            (Some(_), minor) => format!("Kubernetes 1.{minor} and later"),
        };
        format!("Applies to {who} in {cluster}.")
    }

    /// What it does to an attach or an upgrade, as a sentence.
    pub fn effect(&self) -> String {
        match (self.severity, self.may_ignore) {
            (Warning, _) => "A warning: it is shown and stops nothing.".to_owned(),
            (Error, true) => {
                format!("An error: it stops the attach, unless you add `--ignore {}`.", self.code)
            }
            (Error, false) => "An error: it stops the attach, and cannot be ignored.".to_owned(),
        }
    }
}

/// The page `docs/preflight.md`.
pub fn page() -> String {
    let mut out = String::from(
        "# Findings of preflight\n\n\
         Generated from the tables in `consensus/model/src/preflight/codes/`: `QB_BLESS=1 cargo test -p qb-model page`. \
         `qb preflight explain CODE` prints the same.\n\n\
         | code | | what |\n|---|---|---|\n",
    );
    // Writing to a String cannot fail.
    for code in CODES {
        let word = if code.severity == Error { "error" } else { "warning" };
        let anchor = code.code.to_ascii_lowercase();
        let _ = writeln!(out, "| [{}](#{anchor}) | {word} | {} |", code.code, code.title);
    }
    for code in CODES {
        let _ = write!(
            out,
            "\n## {}\n{}. {}\n\n{}\n\n{}\n\n{} {}\n",
            code.code,
            code.title,
            code.means,
            code.matters,
            code.remedy,
            code.effect(),
            code.concerns()
        );
    }
    out
}
