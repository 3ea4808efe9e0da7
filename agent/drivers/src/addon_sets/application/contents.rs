//! The objects of an application, from the text of its manifests to the files of its bundle.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::error::ContentsError;
use super::hooks::{self, Event};
use super::repeats::{Repeats, used_port_names};
use super::{OBJECT_BYTES, OBJECTS_BYTES, SECRETS_BYTES, nulls};
use crate::addons::Object;
use crate::addons::manifest::{self, ManifestError};

/// Most bytes of an application's entries in the cluster's record. That is a ConfigMap of at most 1 MiB, which holds two
/// versions during an upgrade.
const RECORD_BYTES: usize = 480 * 1024;
/// Bytes of an entry in the record besides the object's identity: field names, its UID and the run of a Job.
const ENTRY_BYTES: usize = 130;
/// Namespaces that every cluster has.
const BUILT_IN_NAMESPACES: [&str; 4] = ["default", "kube-system", "kube-public", "kube-node-lease"];
/// Kinds of Kubernetes that have no namespace. For other such kinds the API ignores one.
const CLUSTER_WIDE: [&str; 17] = [
    "APIService",
    "CSIDriver",
    "ClusterRole",
    "ClusterRoleBinding",
    "CustomResourceDefinition",
    "FlowSchema",
    "IngressClass",
    "MutatingWebhookConfiguration",
    "Namespace",
    "PersistentVolume",
    "PriorityClass",
    "PriorityLevelConfiguration",
    "RuntimeClass",
    "StorageClass",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionPolicyBinding",
    "ValidatingWebhookConfiguration",
];

/// The objects in a text of YAML or JSON, of any size. Lists are replaced by their items. With `is_rendered`, the text
/// is the output of Helm, whose `{{ }}` are meant for other programs.
///
/// # Errors
/// The first problem, with its line.
pub fn parse(text: &str, is_rendered: bool) -> Result<Vec<Value>, ManifestError> {
    manifest::read_large(text, is_rendered)
}

/// The objects of an application, checked and sorted by whether they are secret. It has no `Debug` for that reason.
#[derive(Clone, Default)]
pub struct Contents {
    /// The objects for [`super::OBJECTS`], hooks included.
    pub objects: Vec<Value>,
    /// The Secrets, which are to be sealed.
    pub secrets: Vec<Value>,
    /// Hooks that are left out because qb does not run them, such as `Job shop/save (pre-delete)`. Tests are not listed.
    pub hooks_not_run: Vec<String>,
    /// What was repeated and is left out, such as `Deployment shop/web repeats the variable A: the last value counts`.
    pub notes: Vec<String>,
}

impl Contents {
    /// Checks and sorts objects. Those without a namespace get `namespace`, whose Namespace object is added if it is
    /// missing. Repeated entries of lists are resolved, and nulls are dropped by the CRDs among the objects.
    ///
    /// # Errors
    /// See [`ContentsError`].
    pub fn new(mut all: Vec<Value>, namespace: &str) -> Result<Self, ContentsError> {
        nulls::drop_nulls_among(&mut all);
        let port_names = used_port_names(&all);
        let custom_wide: Vec<(Value, Value)> = (all.iter())
            .filter(|one| one["kind"] == "CustomResourceDefinition" && one["spec"]["scope"] == "Cluster")
            .map(|crd| (crd["spec"]["group"].clone(), crd["spec"]["names"]["kind"].clone()))
            .collect();
        let (mut contents, mut kept) = (Self::default(), Vec::<(Object, Value)>::new());
        let mut places = BTreeMap::new();
        for mut value in all {
            let object = Object::of(&value).map_err(ContentsError::Nameless)?;
            let (group, kind) = object.group_kind();
            let is_wide = (object.is_built_in() && CLUSTER_WIDE.contains(&kind))
                || custom_wide.iter().any(|(its_group, its_kind)| its_group == group && its_kind == kind);
            if !is_wide && value["metadata"]["namespace"].as_str().is_none_or(str::is_empty) {
                value["metadata"]["namespace"] = namespace.into();
            }
            let object = Object::of(&value).map_err(ContentsError::Nameless)?;
            if let Some(events) =
                hooks::events(&value).filter(|all| !all.iter().any(|e| Event::of(e).is_some()))
            {
                if events.iter().any(|event| !event.starts_with("test")) {
                    contents.hooks_not_run.push(format!("{object} ({})", events.join(", ")));
                }
                continue;
            }
            let skipped = hooks::events(&value).unwrap_or_default().into_iter();
            let skipped =
                Vec::from_iter(skipped.filter(|e| e.ends_with("-delete") || e.ends_with("-rollback")));
            if !skipped.is_empty() {
                contents.hooks_not_run.push(format!("{object} ({})", skipped.join(", ")));
            }
            // A chart may render such a hook only at its installation, and rely on Helm never pruning it.
            if hooks::events(&value).is_some() && matches!(object.group_kind(), ("", "Secret" | "ConfigMap"))
            {
                value["metadata"]["annotations"]["helm.sh/resource-policy"] = "keep".into();
            }
            Repeats { object: &object, port_names: &port_names, notes: &mut contents.notes }
                .resolve(&mut value)?;
            // Charts may have a hook and an ordinary object of one name, or one hook for each event.
            let identity = (object.group_kind().0.to_owned(), object.to_string(), hooks::events(&value));
            match kept.get(*places.entry(identity).or_insert(kept.len())) {
                Some((_, earlier)) if *earlier == value => {}
                Some(_) => return Err(ContentsError::Twice(object)),
                None => kept.push((object, value)),
            }
        }
        if kept.is_empty() {
            return Err(ContentsError::Empty);
        }
        let is_used = kept.iter().any(|(_, one)| one["metadata"]["namespace"] == namespace);
        let is_there =
            kept.iter().any(|(_, one)| one["kind"] == "Namespace" && one["metadata"]["name"] == namespace);
        if is_used && !is_there && !BUILT_IN_NAMESPACES.contains(&namespace) {
            contents
                .objects
                .push(json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}));
        }
        contents.add_within_limits(kept)?;
        Ok(contents)
    }

    fn add_within_limits(&mut self, all: Vec<(Object, Value)>) -> Result<(), ContentsError> {
        let (mut open, mut secret, mut record) = (0, 0, 0);
        for (object, value) in all {
            let bytes = value.to_string().len() + 1;
            if bytes > OBJECT_BYTES {
                return Err(ContentsError::ObjectTooLarge(object));
            }
            record += ENTRY_BYTES + object.to_string().len() + value["apiVersion"].to_string().len();
            let (list, sum) = match object.group_kind() {
                ("", "Secret") => (&mut self.secrets, &mut secret),
                // The descriptions in a CRD may show examples of Secrets.
                _ if !object.is_definition() && manifest::holds_secret(&value) => {
                    return Err(ContentsError::EmbeddedSecret(object));
                }
                _ => (&mut self.objects, &mut open),
            };
            *sum += bytes;
            list.push(value);
        }
        let limits = [
            (open > OBJECTS_BYTES, "64 MiB of objects"),
            (secret > SECRETS_BYTES, "2 MiB of Secrets"),
            (record > RECORD_BYTES, "the about 2,500 objects that fit into its record"),
        ];
        limits
            .into_iter()
            .find(|(is_over, _)| *is_over)
            .map_or(Ok(()), |(_, limit)| Err(ContentsError::TooLarge(limit)))
    }

    /// The content of [`super::OBJECTS`].
    pub fn objects_file(&self) -> Vec<u8> {
        self.objects.iter().flat_map(|object| format!("{object}\n").into_bytes()).collect()
    }
}

/// The objects in the content of [`super::OBJECTS`].
///
/// # Errors
/// A line is not JSON.
pub fn read_objects(file: &[u8]) -> Result<Vec<Value>, serde_json::Error> {
    serde_json::Deserializer::from_slice(file).into_iter().collect()
}
