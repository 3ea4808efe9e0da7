//! Updates the bindings of granted roles and of groups through this control plane node's API server.

use qb_drivers::grants::{self, Binding, LABEL};
use qb_model::ids::Name;
use serde_json::{Value, json};

use crate::kubernetes::client::Resource::{ClusterRoleBindings, ClusterRoles, Namespaces, RoleBindings};
use crate::kubernetes::client::{ApiError, Collection};
use crate::kubernetes::watch::connect_own;
use crate::service::exec::Inner;

/// Makes the cluster have exactly these bindings among those with [`LABEL`]. A namespace that is not there is made.
pub(super) async fn update(inner: &Inner, cluster: &Name, wanted: &[Binding]) -> Result<(), ApiError> {
    let mut api = connect_own(inner, cluster).await?;
    let mut found = Vec::new();
    for kind in [RoleBindings, ClusterRoleBindings] {
        found.extend(api.list::<Value>(&kind.all().labels(LABEL)).await?);
    }
    let (delete, create) = grants::changes(wanted, &found);
    for (namespace, name) in delete {
        api.delete(&Collection::bindings(namespace).named(name)).await?;
    }
    for binding in create {
        if let Some(namespace) = &binding.namespace {
            api.create(&Namespaces.all(), &json!({"metadata": {"name": namespace}})).await?;
        }
        api.create(&Collection::bindings(binding.namespace.as_deref()), &binding.object()).await?;
    }
    // Kubernetes silently accepts a binding to a role that does not exist.
    for binding in wanted {
        if api.get(&ClusterRoles.named(&binding.role)).await?.is_null() {
            return Err(ApiError::Other(format!(
                "{} was granted {}, but the cluster has no ClusterRole of that name",
                binding.subject, binding.role
            )));
        }
    }
    Ok(())
}
