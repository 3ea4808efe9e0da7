//! Fields of custom resources that are `null`. Charts render one wherever a value is not set. The API server drops it from
//! an object that is created, as by Helm 3, but refuses it in a server-side apply.

use serde_json::Value;

use crate::addon_sets::rollout::items;

/// Whether an object may be a custom resource and has a null outside its metadata.
pub fn may_refuse_null(object: &Value) -> bool {
    fn has_null(value: &Value) -> bool {
        match value {
            Value::Object(fields) => fields.values().any(has_null),
            Value::Array(all) => all.iter().any(has_null),
            other => other.is_null(),
        }
    }
    let mut fields = object.as_object().into_iter().flatten();
    // The group of a CRD must have a dot.
    object["apiVersion"].as_str().is_some_and(|api| api.contains('.'))
        && object["kind"] != "CustomResourceDefinition"
        && fields.any(|(name, value)| name != "metadata" && has_null(value))
}

/// Removes the nulls that the API server would drop on creation. Others stay, since they can have a meaning. Does nothing
/// unless `definition` is the CRD of the object.
pub fn drop_nulls(object: &mut Value, definition: &Value) {
    let (spec, api) = (&definition["spec"], object["apiVersion"].as_str().unwrap_or_default());
    let Some((group, version)) = api.split_once('/') else { return };
    if spec["group"] == group
        && spec["names"]["kind"] == object["kind"]
        && let Some(version) = items(&spec["versions"]).find(|one| one["name"] == version)
    {
        drop_below(object, &version["schema"]["openAPIV3Schema"], true);
    }
}

/// Applies [`drop_nulls`] to the objects whose CRDs are among them. For others, only the cluster has the schema.
pub(super) fn drop_nulls_among(all: &mut [Value]) {
    let is_definition = |one: &&mut Value| one["kind"] == "CustomResourceDefinition";
    let (definitions, others): (Vec<_>, Vec<_>) = all.iter_mut().partition(is_definition);
    for object in others.into_iter().filter(|object| may_refuse_null(object)) {
        definitions.iter().for_each(|definition| drop_nulls(object, definition));
    }
}

/// `is_resource` says that the value has metadata, which no CRD describes.
fn drop_below(value: &mut Value, schema: &Value, is_resource: bool) {
    if !schema.is_object() {
        return;
    }
    let descend = |value: &mut Value, schema: &Value| {
        drop_below(value, schema, schema["x-kubernetes-embedded-resource"] == true);
    };
    match value {
        Value::Array(all) => all.iter_mut().for_each(|one| descend(one, &schema["items"])),
        Value::Object(fields) => fields.retain(|name, value| {
            let (declared, other) = (&schema["properties"][name], &schema["additionalProperties"]);
            let own = if declared.is_null() { other } else { declared };
            if !(is_resource && name == "metadata") {
                descend(value, own);
            }
            let keeps_null = match own {
                Value::Null => schema["x-kubernetes-preserve-unknown-fields"] == true,
                Value::Bool(allows_all) => *allows_all,
                // An entry of a map gets its default only if it is there.
                _ => own["nullable"] == true || (declared.is_null() && !own["default"].is_null()),
            };
            keeps_null || !value.is_null()
        }),
        _ => {}
    }
}
