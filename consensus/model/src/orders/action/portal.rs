//! The order by which owners trust the pages of a relay, or lock the site against them.

use crate::orders::registry::prelude::*;

/// The feature level of a site that trusts its portal, or in which a passkey signs with RS256.
pub const PORTAL_LEVEL: u32 = 4;

orders! {
    /// Decides whether the owners' passkeys may sign every order. A key of class `agent-origin` cannot sign it.
    "portal.set" => PortalSet {
        /// True to trust the pages that use those passkeys; false to lock the site.
        trusted: bool,
    }
    rights: TRUST.no_page().urgent().since(PORTAL_LEVEL),
    example: {"trusted": true},
    sentence: "trust the portal: owners' passkeys may sign every order, and whoever controls the relay's pages could become root on the machines",
    if_empty(trusted): "lock the site: passkeys may sign only what the policy allows browsers",
    trust: |trust, _| trust.portal_set(*trusted).map(|()| None),
}
