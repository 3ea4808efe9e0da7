//! What an entry can say, its limits and its sentence.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::check_name;
use crate::basics::ids::{Millis, Name, Nonce16, PublicKey, SiteId};
use crate::basics::limits::{
    ADMIN_KEYS, FLEET_ORDER_MS, FOUNDER_KEYS, FOUNDERS, LIFETIME_MIN_MS, OWNERS_NEEDED, PERSON_NAME_BYTES,
};
use crate::basics::words::{count, fingerprint};
use crate::fleet::parts::Parts;
use crate::fleet::selector::Selector;
use crate::fleet::step::Order;
use crate::orders::action::{
    Action, Channel, KeyClass, Label, NewKey, Recovery, RevokeReason, Role, check_site_labels,
};
use crate::orders::charter::Founder;
use crate::orders::sentence::{role_word, shortened};
use crate::orders::validate::{self, ValueError, ensure};
use crate::signing::strict::required_nullable;

/// Roles of one person.
const BINDINGS: usize = 16;
/// Bytes of the sites in one entry. No list of this size exceeds the limit on JSON members.
const SITE_LIST_BYTES: usize = 28 * 1024;

/// What an entry says.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Body {
    /// Creates the fleet.
    Found(Founding),
    /// Changes its people.
    People(Change),
    /// Replaces everybody who is an owner of any site. Recovery keys sign it.
    Recover {
        /// The new owners, sorted by admin.
        owners: Vec<Founder>,
        /// The recovery keys from now on.
        #[serde(deserialize_with = "required_nullable")]
        recovery: Option<Recovery>,
    },
    /// An order to sites.
    Order(Box<Order>),
    /// Keeps sites from starting an order.
    Pause {
        /// The order's sequence number.
        order: u64,
    },
    /// Ends a pause.
    Resume {
        /// The order's sequence number.
        order: u64,
        /// A new limit on failed sites, with which a halted rollout goes on.
        #[serde(skip_serializing_if = "Option::is_none")]
        max_failures: Option<u32>,
    },
    /// Ends an order. What sites have applied stays.
    Withdraw {
        /// The order's sequence number.
        order: u64,
    },
    /// Changes the list of sites. The list is for views: each site decides on its own membership and labels.
    Sites {
        /// Sites to add or update.
        set: Vec<ListedSite>,
        /// Sites to remove.
        remove: Vec<SiteId>,
    },
    /// Adds or replaces a channel on which the relay sends the alerts of all sites.
    ChannelSet(Box<Channel>),
    /// Removes a channel.
    ChannelRemove {
        /// Its name.
        name: Name,
    },
    /// Asks for a test message.
    ChannelTest {
        /// The channel.
        name: Name,
    },
    /// Appends an entry that was signed for an earlier head and has waited for more owners.
    Approved {
        /// That entry's payload, in base64. Its signatures are in this entry's envelope.
        payload: String,
    },
}

/// The beginning of a fleet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Founding {
    /// The fleet's name.
    pub name: Name,
    /// Makes two fleets of the same founders different.
    pub nonce: Nonce16,
    /// The first owners, sorted by admin.
    pub founders: Vec<Founder>,
    /// Recovery keys, or null.
    #[serde(deserialize_with = "required_nullable")]
    pub recovery: Option<Recovery>,
}

impl Founding {
    /// Whether the fleet begins with a trusted portal. Founders say so by having only passkeys, which could otherwise not
    /// found it. Releases before 0.4.0 refuse such an entry, so none of them ever follows this fleet's log.
    pub fn trusts_portal(&self) -> bool {
        self.founders.iter().flat_map(|owner| &owner.keys).all(|key| key.class == KeyClass::Passkey)
    }
}

/// A role at some sites.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Binding {
    /// The role.
    pub role: Role,
    /// The sites. Where several bindings match, the highest role counts.
    pub sites: Selector,
}

/// A site in the fleet's list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListedSite {
    /// Its id.
    pub site: SiteId,
    /// Its name.
    pub name: Name,
    /// Its labels when it was listed, sorted by key.
    pub labels: Vec<Label>,
}

/// A change of a fleet's people. Sites store the position of a variant, so new ones go to the end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Change {
    /// Adds a person.
    Add {
        /// Their id.
        admin: Name,
        /// Their full name.
        name: String,
        /// Their roles.
        roles: Vec<Binding>,
        /// Their keys, sorted.
        keys: Vec<NewKey>,
    },
    /// Removes a person and all their keys.
    Remove {
        /// The person.
        admin: Name,
        /// Why.
        reason: RevokeReason,
    },
    /// Replaces a person's roles.
    Roles {
        /// The person.
        admin: Name,
        /// The new roles.
        roles: Vec<Binding>,
    },
    /// Adds a key.
    KeyAdd {
        /// The person.
        admin: Name,
        /// The key.
        key: NewKey,
    },
    /// Revokes a key.
    KeyRevoke {
        /// The person.
        admin: Name,
        /// The key.
        key: PublicKey,
        /// Why.
        reason: RevokeReason,
    },
    /// Sets how many owners must sign what needs a quorum.
    Policy {
        /// Their number.
        owners_needed: u8,
    },
    /// Replaces the recovery keys: at once if there are none, otherwise after 72 hours.
    Recovery {
        /// The new ones; null for none.
        #[serde(deserialize_with = "required_nullable")]
        recovery: Option<Recovery>,
    },
    /// Unlocks or locks a fleet that [began with a trusted portal](Founding::trusts_portal). Any other fleet refuses it.
    Portal {
        /// Whether the passkeys of the owners of all sites may sign entries.
        trusted: bool,
    },
    /// Has sites drop the signatures of the earlier changes of everybody but the owners of all sites. Its signers vouch for those
    /// changes instead. Sites need feature level 4 for it.
    Compact {},
}

/// The bodies that list these sites, each small enough for one entry.
pub fn site_lists(sites: impl IntoIterator<Item = ListedSite>) -> Vec<Body> {
    let mut lists: Vec<(usize, Vec<ListedSite>)> = Vec::new();
    for site in sites {
        let size = serde_json::to_vec(&site).map_or(0, |json| json.len());
        match lists.last_mut() {
            Some((bytes, list)) if *bytes + size <= SITE_LIST_BYTES => {
                *bytes += size;
                list.push(site);
            }
            _ => lists.push((size, vec![site])),
        }
    }
    lists.into_iter().map(|(_, set)| Body::Sites { set, remove: Vec::new() }).collect()
}

impl Body {
    /// Whether it belongs to the chain of people entries, which sites keep in their trust logs.
    pub fn is_people(&self) -> bool {
        matches!(self, Self::Found(_) | Self::People(_) | Self::Recover { .. })
    }

    pub(super) fn check(&self, issued: Millis) -> Result<(), ValueError> {
        match self {
            Self::Found(Founding { founders: owners, recovery, .. }) | Self::Recover { owners, recovery } => {
                validate::count("owners", owners.len(), 1, FOUNDERS)?;
                validate::sorted_unique("owners", &Vec::from_iter(owners.iter().map(|owner| &owner.admin)))?;
                for owner in owners {
                    check_person(&owner.admin, &owner.name)?;
                    validate::keys(&owner.keys, FOUNDER_KEYS)?;
                }
                recovery.iter().try_for_each(validate::recovery)
            }
            Self::People(change) => change.check(),
            Self::Order(order) => {
                let lives = (LIFETIME_MIN_MS..=FLEET_ORDER_MS).contains(&order.expires_ms.since(issued));
                ensure(lives, "expires_ms", "must be between a second and a year after issued_ms")?;
                order.check()
            }
            Self::Sites { set, .. } => set.iter().try_for_each(|site| check_site_labels(&site.labels)),
            Self::ChannelSet(channel) => validate::action(&Action::AlertChannelSet((**channel).clone())),
            Self::Pause { .. } | Self::Resume { .. } | Self::Withdraw { .. } => Ok(()),
            Self::ChannelRemove { .. } | Self::ChannelTest { .. } | Self::Approved { .. } => Ok(()),
        }
    }

    /// Like [`Self::sentence`], but an order without common steps is named by its verified `parts`.
    pub fn sentence_with(&self, parts: Option<&Parts>) -> String {
        match (self, parts) {
            (Self::Order(order), Some(parts)) if order.steps.is_empty() => {
                order.sentence_with(&Vec::from_iter(parts.sites().filter_map(|site| parts.get(&site))))
            }
            _ => self.sentence(),
        }
    }

    /// What it does, for prompts and the audit.
    pub fn sentence(&self) -> String {
        let names = |owners: &[Founder]| shortened(owners.iter().map(|one| one.admin.to_string()).collect());
        match self {
            Self::Found(new) => {
                let portal = if new.trusts_portal() { ", and trust the portal" } else { "" };
                format!("create fleet {}, owned by {}{portal}", new.name, names(&new.founders))
            }
            Self::People(change) => change.sentence(),
            Self::Recover { owners, .. } => format!("replace the fleet's owners with {}", names(owners)),
            Self::Order(order) => order.sentence(),
            Self::Pause { order } => format!("pause order {order}"),
            Self::Resume { order, max_failures: None } => format!("resume order {order}"),
            Self::Resume { order, max_failures: Some(max) } => {
                format!("resume order {order}, and allow {}", count(*max as usize, "failed site"))
            }
            Self::Withdraw { order } => format!("withdraw order {order}"),
            Self::Sites { set, remove }
                if set.len() == 1 && remove.iter().eq(set.iter().map(|one| &one.site)) =>
            {
                String::from_iter(
                    set.iter().map(|one| format!("rename site {} to {}", one.site.short(), one.name)),
                )
            }
            Self::Sites { set, remove } => {
                let listed = shortened(set.iter().map(|site| site.name.to_string()).collect());
                let removed = shortened(remove.iter().map(SiteId::short).collect());
                match (set.is_empty(), remove.is_empty()) {
                    (_, true) => format!("list {listed} among the fleet's sites"),
                    (true, false) => format!("remove {removed} from the fleet's sites"),
                    (false, false) => format!("list {listed} among the fleet's sites, and remove {removed}"),
                }
            }
            Self::ChannelSet(new) => {
                let to = if new.to.is_empty() { new.kind.to_string() } else { new.to.join(", ") };
                format!("send the alerts of all sites to {} ({to}) at {}", new.name, new.url)
            }
            Self::ChannelRemove { name } => format!("stop sending the fleet's alerts to {name}"),
            Self::ChannelTest { name } => format!("send a test message to {name}"),
            Self::Approved { .. } => "append an approved entry".to_owned(),
        }
    }
}

impl Change {
    fn check(&self) -> Result<(), ValueError> {
        match self {
            Self::Add { admin, name, roles, keys } => {
                check_person(admin, name)?;
                validate::count("roles", roles.len(), 1, BINDINGS)?;
                validate::keys(keys, ADMIN_KEYS)
            }
            Self::Roles { roles, .. } => validate::count("roles", roles.len(), 1, BINDINGS),
            Self::KeyAdd { key, .. } => validate::key("key:", &key.key),
            Self::Policy { owners_needed } => {
                validate::number("owners_needed", (*owners_needed).into(), 1..=OWNERS_NEEDED.into())
            }
            Self::Recovery { recovery } => recovery.iter().try_for_each(validate::recovery),
            Self::Remove { .. } | Self::KeyRevoke { .. } | Self::Portal { .. } | Self::Compact {} => Ok(()),
        }
    }

    fn sentence(&self) -> String {
        let listed = |roles: &[Binding]| Vec::from_iter(roles.iter().map(Binding::to_string)).join(" and ");
        let why =
            |reason: &RevokeReason| if *reason == RevokeReason::Compromised { " as compromised" } else { "" };
        match self {
            Self::Add { admin, name, roles, keys } => {
                let keys = Vec::from_iter(keys.iter().map(|new| fingerprint(&new.key.0))).join(", ");
                format!("add {admin} ({name}) to the fleet as {}, with key {keys}", listed(roles))
            }
            Self::Remove { admin, reason } => format!("remove {admin} from the fleet{}", why(reason)),
            Self::Roles { admin, roles } => format!("make {admin} {}", listed(roles)),
            Self::KeyAdd { admin, key } => {
                format!("add key {} to {admin} in the fleet", fingerprint(&key.key.0))
            }
            Self::KeyRevoke { admin, key, reason } => {
                format!("revoke key {} of {admin} in the fleet{}", fingerprint(&key.0), why(reason))
            }
            Self::Policy { owners_needed } => {
                format!(
                    "require {} for owner actions in the fleet",
                    count(usize::from(*owners_needed), "signature")
                )
            }
            Self::Portal { trusted: true } => {
                "trust the portal: the passkeys of the fleet's owners may sign its entries, and whoever \
                 controls the relay's pages could become root at its sites"
                    .to_owned()
            }
            Self::Portal { trusted: false } => {
                "lock the fleet: passkeys sign no entries, and recovery keys that the portal may know end"
                    .to_owned()
            }
            Self::Compact {} => "compact the fleet's changes of people; nobody's rights change".to_owned(),
            Self::Recovery { recovery: None } => "remove the fleet's recovery keys".to_owned(),
            Self::Recovery { recovery: Some(new) } => {
                let keys = Vec::from_iter(new.keys.iter().map(|key| fingerprint(&key.0))).join(", ");
                format!("set the fleet's recovery keys to {keys}, of which {} must sign", new.threshold)
            }
        }
    }
}

impl fmt::Display for Binding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = role_word(self.role);
        if self.sites.is_all() {
            write!(f, "{role} of all sites")
        } else {
            write!(f, "{role} of sites with {}", self.sites)
        }
    }
}

fn check_person(admin: &Name, name: &str) -> Result<(), ValueError> {
    check_name(admin)?;
    validate::text("name", name, 1, PERSON_NAME_BYTES)
}
