//! Whom an entry is about.

use std::collections::BTreeSet;

use super::{Binding, Body, Change, Entry, Founding};
use crate::basics::ids::Name;
use crate::orders::action::Role;

impl Entry {
    /// Whether its author changes their own keys, which people may do alone.
    pub(crate) fn is_own(&self) -> bool {
        matches!(
            &self.body,
            Body::People(Change::KeyAdd { admin, .. } | Change::KeyRevoke { admin, .. }) if *admin == self.by
        )
    }
}

impl Body {
    /// Turns the names of the owners of all sites before it into those after it.
    pub(crate) fn change_owners<'a>(&'a self, owners: &mut BTreeSet<&'a Name>) {
        match self {
            Self::Found(Founding { founders: new, .. }) | Self::Recover { owners: new, .. } => {
                *owners = new.iter().map(|owner| &owner.admin).collect();
            }
            Self::People(change) if change.makes_owner() => owners.extend(change.person()),
            Self::People(Change::Remove { admin, .. } | Change::Roles { admin, .. }) => {
                owners.remove(admin);
            }
            _ => {}
        }
    }
}

impl Change {
    /// The person whom it changes; none if it changes the whole fleet.
    pub(crate) fn person(&self) -> Option<&Name> {
        match self {
            Self::Add { admin, .. }
            | Self::Remove { admin, .. }
            | Self::Roles { admin, .. }
            | Self::KeyAdd { admin, .. }
            | Self::KeyRevoke { admin, .. } => Some(admin),
            Self::Policy { .. } | Self::Recovery { .. } | Self::Portal { .. } | Self::Compact {} => None,
        }
    }

    /// Whether it makes its person an owner of all sites.
    pub(crate) fn makes_owner(&self) -> bool {
        let is_owner = |binding: &Binding| binding.role == Role::Owner && binding.sites.is_all();
        matches!(self, Self::Add { roles, .. } | Self::Roles { roles, .. } if roles.iter().any(is_owner))
    }
}
