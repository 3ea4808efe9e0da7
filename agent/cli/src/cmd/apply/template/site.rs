//! What is known of one site of a template, and what is planned for it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use qb_model::fields::Values;
use qb_model::fleet::bootstrap::Keys;
use qb_model::fleet::report::SiteReport;
use qb_model::fleet::step::Step;
use qb_model::{Name, NodeId, PublicKey, SiteId};
use qb_orders::{Bundle, Catalogue};

use crate::cmd::apply::file::{AddonSpec, SiteFile};
use crate::cmd::cluster::addon::application::Prepared;
use crate::cmd::secret::WithSecret;

/// What the plans of all sites choose from.
pub(super) struct Software {
    /// The bundles at the relay, each with the key that signed it.
    pub bundles: Vec<(Bundle, PublicKey)>,
    /// This computer's publisher keys. The relay's list never makes a publisher trusted.
    pub own_publishers: BTreeMap<PublicKey, Name>,
    pub catalogue: Catalogue,
    /// Checking a channel loads the system's certificates, which would take most of the time for each site.
    pub channels: RefCell<CheckedChannels>,
}

/// Channels with their secrets, by name and fields.
type CheckedChannels = BTreeMap<(String, Values), WithSecret>;

/// Secrets by the key of their setting.
pub(super) type Secrets = BTreeMap<String, WithSecret>;

/// What is known of one site.
pub(super) struct Site<'a> {
    pub id: SiteId,
    pub wanted: &'a SiteFile,
    /// `None` until the site has started.
    pub report: Option<&'a SiteReport>,
    /// Its labels in the fleet.
    pub labels: Values,
    /// The keys of its bootstrap, while it lacks machines.
    pub keys: Option<Keys>,
    /// What its own log says of its machines.
    pub members: Members,
}

/// The machines of a site as its signed log shows them. Its report never decides who gets a secret.
pub(super) enum Members {
    /// The log was not read. If the site has started and its plan [needs them](Plan::needs_members), that is only a draft.
    Unread,
    Verified(Box<qb_orders::Site>),
    /// They cannot be verified, for the reason in this sentence.
    Unverified(String),
}

/// How a site departs from its description.
#[derive(Default)]
pub(super) struct Plan {
    /// What is signed.
    pub steps: Vec<Step>,
    /// The same for people, with old and new values.
    pub changes: Vec<String>,
    /// Differences that `qb apply` cannot remove.
    pub conflicts: Vec<String>,
    /// What the site has beyond its description. It stays.
    pub extra: Vec<String>,
    /// Whether targets would keep fewer backups.
    pub deletes_backups: bool,
    /// Whether it depends on the site's [`Members`].
    pub needs_members: bool,
    /// The applications, until they are planned.
    pub applications: Vec<Wanted>,
    /// Their steps.
    pub unsealed: Vec<Unsealed>,
    /// The site after the other steps.
    pub after: qb_orders::Site,
    /// The publishers that it accepts then.
    pub publishers: Vec<PublicKey>,
}

/// An application in a site's description, after its cluster and its name.
pub(super) type Wanted = (Name, Name, AddonSpec);

/// A step that still lacks its bundle and the sealed key of its Secrets.
pub(super) struct Unsealed {
    /// Its position in the plan.
    pub step: usize,
    pub application: Arc<Prepared>,
    /// Who gets the Secrets.
    pub keys: Vec<NodeId>,
    /// The publishers that the site accepts.
    pub publishers: Vec<PublicKey>,
}
