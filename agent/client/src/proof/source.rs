//! The door from which proofs are read.

use crate::client::Client;
use crate::context::session::Session;
use crate::context::{Context, CurrentSite};

/// A door of a site.
pub struct Source<'a> {
    /// The files of this computer.
    pub ctx: &'a Context,
    /// The site.
    pub site: &'a CurrentSite,
    /// The connection, logged in.
    pub client: &'a Client,
}

impl Session {
    /// The door of this session, to verify the site without changing what [`Self::verified`] returns.
    pub fn source(&self) -> Source<'_> {
        Source { ctx: &self.ctx, site: &self.site, client: &self.api.client }
    }
}
