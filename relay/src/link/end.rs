//! Why a link ends.

use crate::relay::Relay;
use crate::site::{ExtendError, LiveSite};

/// Why a link ends. The agent gets code and text.
#[derive(Debug, Clone)]
pub(super) struct LinkEnd {
    pub(super) code: &'static str,
    pub(super) text: String,
}

/// A reason with its code, which is a label of the metrics as well.
pub(super) fn link_end(code: &'static str, text: impl Into<String>) -> LinkEnd {
    LinkEnd { code, text: text.into() }
}

impl From<std::io::Error> for LinkEnd {
    fn from(error: std::io::Error) -> Self {
        link_end("broken", format!("the push stream failed: {error}"))
    }
}

impl From<ExtendError> for LinkEnd {
    fn from(error: ExtendError) -> Self {
        match error {
            ExtendError::VerifiedSite(why) => link_end("not_believed", why.to_string()),
            other => link_end("relay_failed", other.to_string()),
        }
    }
}

/// Why the relay itself closed a link of this site.
pub(super) fn why_closed(relay: &Relay, site: &LiveSite) -> LinkEnd {
    if site.is_removed() {
        link_end(
            "unknown_site",
            "the site was removed from this relay; an owner registers it: qb relay register",
        )
    } else if relay.cancel.is_cancelled() {
        link_end("shutdown", "the relay is shutting down")
    } else if relay.draining.is_cancelled() && relay.instance.is_some() {
        link_end("shutdown", "this instance of the relay is shutting down")
    } else {
        link_end("ended", "the relay ended the link: revoked or replaced")
    }
}
