//! What must be done before a server-side apply, so that it has the effect of Helm's installation or upgrade.

use qb_drivers::addon_sets::application;
use qb_drivers::addons::secrets;
use qb_drivers::records;
use qb_model::ids::Name;
use serde_json::Value;

use crate::addons::objects::run;
use crate::host::Host;
use crate::host::programs::Output;
use crate::kubernetes::client::kinds_path;
use crate::kubernetes::records::{REMEDY, cannot_read};
use crate::service::progress::StepError;

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The cluster's CRD that was needed last. Objects come sorted by kind, and a CRD may have a MiB.
#[derive(Default)]
pub(super) struct Schema {
    /// API version and kind.
    of: (String, String),
    /// Null for a kind without one.
    definition: Value,
}

impl Schema {
    /// Removes the nulls from a custom resource that the cluster's CRD does not allow.
    ///
    /// # Errors
    /// The API does not answer.
    pub(super) async fn drop_nulls(&mut self, host: &Host, manifest: &mut Value) -> Result<(), StepError> {
        if !application::may_refuse_null(manifest) {
            return Ok(());
        }
        let kind = (text(&manifest["apiVersion"]).to_owned(), text(&manifest["kind"]).to_owned());
        if self.of != kind {
            *self = Self { definition: definition(host, &kind.0, &kind.1).await?, of: kind };
        }
        application::drop_nulls(manifest, &self.definition);
        Ok(())
    }
}

/// The CRD of a kind; null if it has none. That the cluster lacks the kind is left for the apply to say.
async fn definition(host: &Host, api_version: &str, kind: &str) -> Result<Value, StepError> {
    let (group, version) = api_version.split_once('/').unwrap_or_default();
    let output = run(host, &["get", &format!("--raw={}", kinds_path(group, version))], String::new()).await?;
    if !output.is_ok() && output.tail.contains("(NotFound)") {
        return Ok(Value::Null);
    }
    let list: Value = serde_json::from_slice(&output.success("kubectl get", REMEDY)?).map_err(|_| {
        StepError::waiting(format!("the API's list of the kinds of {api_version} is not JSON"))
    })?;
    let mut resources = list["resources"].as_array().into_iter().flatten();
    let resource = resources.find(|one| one["kind"] == kind && !text(&one["name"]).contains('/'));
    let Some(resource) = resource else { return Ok(Value::Null) };
    let name = format!("{}.{group}", text(&resource["name"]));
    let args = ["get", "customresourcedefinition", "--ignore-not-found", "-o", "json", "--", &name];
    let answer = run(host, &args, String::new()).await?.success("kubectl get", REMEDY)?;
    Ok(records::objects(&answer).map_err(cannot_read)?.pop().unwrap_or_default())
}

/// Gives Helm's fields of these objects to the manager that applies them: `manager`, unless they are Secrets. Returns
/// whether Helm had any.
///
/// # Errors
/// The API does not answer, or an object has changed since it was read.
pub(super) async fn take_over(
    host: &Host,
    objects: Vec<&Value>,
    addon: &Name,
    manager: &str,
) -> Result<bool, StepError> {
    let mut has_changed = false;
    for live in objects {
        let is_secret = live["apiVersion"] == "v1" && live["kind"] == "Secret";
        let manager = if is_secret { secrets::FIELD_MANAGER } else { manager };
        let Some(change) = application::takeover_patch(live, addon.as_str(), manager) else { continue };
        let output = patch(host, live, change).await?;
        // The answer to a refused patch can quote the object.
        if is_secret && !output.is_ok() {
            let name = text(&live["metadata"]["name"]);
            return Err(StepError::waiting(format!("Secret {name} is not taken over from Helm yet")));
        }
        output.success("taking over from Helm", REMEDY)?;
        has_changed = true;
    }
    Ok(has_changed)
}

/// Prepares an object and its manifest where leftovers would make the apply fail.
///
/// # Errors
/// The API does not answer or refuses the result, or the object has changed since it was read.
pub(super) async fn clear_leftovers(
    host: &Host,
    live: &Value,
    manifest: &mut Value,
    manager: &str,
) -> Result<(), StepError> {
    application::omit_cleared(manifest, live);
    let Some(change) = application::clearing_patch(live, manifest, manager) else { return Ok(()) };
    patch(host, live, change).await?.success("kubectl patch", REMEDY).map(drop)
}

async fn patch(host: &Host, live: &Value, change: Value) -> Result<Output, StepError> {
    let (api, kind, meta) = (text(&live["apiVersion"]), text(&live["kind"]), &live["metadata"]);
    let (group, version) = api.split_once('/').unwrap_or(("", api));
    let (resource, name) = (format!("{kind}.{version}.{group}"), text(&meta["name"]));
    let namespace = format!("--namespace={}", text(&meta["namespace"]));
    // The patch can be longer than an argument.
    let args =
        ["patch", &namespace, "--type=merge", "--patch-file=/dev/stdin", "-o", "name", "--", &resource, name];
    run(host, &args, change.to_string()).await
}
