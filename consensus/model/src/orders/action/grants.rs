//! Orders that give admins roles inside a cluster.

use crate::orders::registry::prelude::*;

orders! {
    /// Gives an admin a role inside a cluster, in place of the one that they were granted there.
    "cluster.grant" => ClusterGrant(new: RoleGrant)
    rights: OWNERS.since(2),
    example: {
        "admin": "eve", "cluster": "clus100", "namespace": "shop", "role": "edit", "until_ms": 1_800_000_000_000_u64
    },
    sentence: |_| sentence(new),
    validate: new.validate(),
    requires: |site| ends_in_future(new, site.now()),
    stores: Change::set(key(&new.cluster, &new.admin, new.namespace.as_deref()), Standing::Grant(new.clone())),
    undo: Action::ClusterUngrant {
        cluster: new.cluster.clone(),
        admin: new.admin.clone(),
        namespace: new.namespace.clone(),
    },

    /// Ends a grant.
    "cluster.ungrant" => ClusterUngrant {
        /// The cluster.
        cluster: Name,
        /// Who has it.
        admin: Name,
        /// The namespace that it names.
        #[serde(deserialize_with = "required_nullable")]
        namespace: Option<String> = range(1, 63),
    }
    rights: OPERATOR.removal().since(2),
    example: {"admin": "eve", "cluster": "clus100", "namespace": null},
    sentence: |_| format!("revoke the role granted to {admin} in {}", scope(cluster, namespace.as_deref())),
    stores: Change::remove(key(cluster, admin, namespace.as_deref()), "qb cluster show NAME"),
}

payload! {
    /// A role of Kubernetes that an admin has in a cluster, besides what their role at the site gives.
    pub struct RoleGrant {
        /// The cluster.
        cluster: Name,
        /// Who has it.
        admin: Name,
        /// The namespace; null for the whole cluster.
        #[serde(deserialize_with = "required_nullable")]
        namespace: Option<String> = range(1, 63),
        /// The name of a ClusterRole, such as `edit`.
        role: String = range(1, 63),
        /// When it ends; null for never.
        #[serde(deserialize_with = "required_nullable")]
        until_ms: Option<Millis>,
    }
}

impl RoleGrant {
    /// Whether it has not ended.
    pub fn lasts(&self, now: Millis) -> bool {
        self.until_ms.is_none_or(|until| now < until)
    }

    pub(super) fn scope(&self) -> Scope<'_> {
        Scope { until: self.until_ms, admin: Some(&self.admin), ..Scope::cluster(&self.cluster) }
    }

    fn validate(&self) -> Result<(), ValueError> {
        self.namespace.iter().try_for_each(|namespace| word("namespace", namespace, "-"))?;
        word("role", &self.role, "-.:")
    }
}

/// A name in Kubernetes: lower case letters and digits, and `inside` between them.
fn word(field: &'static str, value: &str, inside: &str) -> Result<(), ValueError> {
    validate::text(field, value, 1, 63)?;
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    if value.chars().all(|c| is_plain(c) || inside.contains(c))
        && value.starts_with(is_plain)
        && value.ends_with(is_plain)
    {
        return Ok(());
    }
    Err(ValueError::new(
        field,
        format_args!("is {value:?}: write lower case letters and digits, with {inside} between"),
    ))
}

/// Where a grant applies. The text is part of the grant's key in the state.
pub fn scope(cluster: &Name, namespace: Option<&str>) -> String {
    namespace.map_or_else(
        || format!("all of {cluster}"),
        |namespace| format!("namespace {namespace} of {cluster}"),
    )
}

fn key(cluster: &Name, admin: &Name, namespace: Option<&str>) -> String {
    format!("grant for {admin} in {}", scope(cluster, namespace))
}

fn ends_in_future(grant: &RoleGrant, now: Millis) -> Result<(), Reason> {
    if grant.lasts(now) {
        return Ok(());
    }
    refuse("grant_end", "a grant must end in the future", "compare clocks: qb site time")
}

fn sentence(grant: &RoleGrant) -> String {
    let until = grant.until_ms.map(|until| format!(" until {}", utc(until))).unwrap_or_default();
    let place = scope(&grant.cluster, grant.namespace.as_deref());
    format!("grant {} the role {} in {place}{until}", grant.admin, grant.role)
}
