//! Decides which objects are deleted when an add-on is removed or a new version lacks them. Only what the add-on created
//! is deleted, and of that nothing whose deletion would take along data or objects of others.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{ADDON_LABEL, Entry, Object, Origin, PREFIX, Update, list, uid};
use crate::kept::{self, RecordError};

/// kubectl's output format for the content of a [`Container`]: a line for each object, and none of its data.
pub const CONTENT_FORMAT: &str = concat!(
    r#"jsonpath={range .items[*]}{.apiVersion}{"\t"}{.kind}{"\t"}{.metadata.name}{"\t"}{.metadata.uid}{"\t"}"#,
    r#"{.metadata.ownerReferences[*].uid}{"\t"}{.metadata.deletionTimestamp}{"\t"}"#,
    r#"{.metadata.annotations.kubernetes\.io/service-account\.name}{"\n"}{end}"#
);

/// An object whose deletion deletes other objects, whoever made them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Container {
    /// A Namespace, by its name.
    Namespace(String),
    /// A CustomResourceDefinition, by its name, which is also that of its resource.
    Definition(String),
}

impl Object {
    fn container(&self) -> Option<Container> {
        match self.group_kind() {
            ("", "Namespace") => Some(Container::Namespace(self.name.clone())),
            ("apiextensions.k8s.io", "CustomResourceDefinition") => {
                Some(Container::Definition(self.name.clone()))
            }
            _ => None,
        }
    }

    /// Of a claim or a volume, the field of its `spec` that is set once it is bound.
    fn binding_field(&self) -> Option<&'static str> {
        match self.group_kind() {
            ("", "PersistentVolumeClaim") => Some("volumeName"),
            ("", "PersistentVolume") => Some("claimRef"),
            _ => None,
        }
    }
}

/// The lines of a plan for the objects of an `earlier` manifest that the one of `now` lacks.
pub fn planned_deletions(earlier: &[Object], now: &[Object]) -> Vec<String> {
    let line = |object: &Object| {
        let condition = match (object.container(), object.binding_field()) {
            (Some(_), _) => " or holds objects of others",
            (_, Some(_)) => " or is bound",
            _ => "",
        };
        format!("  - {object}  unless it existed before the add-on{condition}")
    };
    earlier.iter().filter(|object| !now.iter().any(|other| other.is_same(object))).map(line).collect()
}

/// A line of [`CONTENT_FORMAT`].
struct Content<'a> {
    api_version: &'a str,
    kind: &'a str,
    name: &'a str,
    uid: &'a str,
    owners: Vec<&'a str>,
    is_terminating: bool,
    is_token: bool,
}

impl<'a> Content<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let fields: Vec<&str> = line.split('\t').collect();
        let [api_version, kind, name, uid, owners, deleted, account] = fields[..] else { return None };
        let owners = owners.split_whitespace().collect();
        let (is_terminating, is_token) = (!deleted.is_empty(), !account.is_empty());
        Some(Self { api_version, kind, name, uid, owners, is_terminating, is_token })
    }

    /// Whether Kubernetes made it by itself, for the namespace or for one of these Services.
    fn is_automatic(&self, services: &BTreeSet<String>) -> bool {
        self.api_version == "v1"
            && match self.kind {
                "ServiceAccount" => self.name == "default",
                "ConfigMap" => self.name == "kube-root-ca.crt",
                "Secret" => self.is_token,
                "Endpoints" => services.contains(self.name),
                _ => false,
            }
    }
}

/// The fate of an add-on's left over objects.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Removal {
    /// In the order of their deletion.
    deleted: Vec<Object>,
    /// Those that wait for [`Self::judge`].
    containers: Vec<(Container, Object)>,
    /// UIDs of the objects that are deleted now, or that an interrupted pass has deleted.
    uids: BTreeSet<String>,
    /// Names of the left over Services. Their Endpoints have no owner reference.
    services: BTreeSet<String>,
    kept: Vec<String>,
}

impl Update {
    /// Judges the left over objects, after [`Self::observe`] has seen `live`. `records` is kubectl's list of qb's
    /// ConfigMaps, which shows what other add-ons name.
    ///
    /// # Errors
    /// `records` does not have the format of kubectl's output.
    pub fn removal(&self, live: &[Value], records: &[u8]) -> Result<Removal, RecordError> {
        let (records, own) = (kept::objects(records)?, self.addon.record());
        let mut of_others: Vec<Entry> = Vec::new();
        for name in records.iter().filter_map(|record| record["metadata"]["name"].as_str()) {
            if name.starts_with(PREFIX) && name != own {
                of_others.extend(kept::read::<Vec<Entry>>(&records, name)?.unwrap_or_default());
            }
        }
        let desired: BTreeSet<&str> =
            self.desired.iter().filter_map(|(object, _)| object.find(live)).map(uid).collect();
        let mut removal = Removal::default();
        // The last comes first, so that an object is deleted before what it needs.
        for entry in self.left().rev() {
            let object = &entry.object;
            if object.group_kind() == ("", "Service") {
                removal.services.insert(object.name.clone());
            }
            let Some(found) = object.find(live) else {
                if let Some(Origin::Created(id)) = &entry.origin {
                    removal.uids.insert(id.clone());
                }
                continue;
            };
            if desired.contains(uid(found)) {
                // The manifest has it under another name.
                continue;
            }
            if !entry.is_created() {
                removal.keep(object, "it existed before, or nothing shows that the add-on created it");
            } else if found["metadata"]["labels"][ADDON_LABEL] != self.addon.name.as_str() {
                removal.keep(object, "it no longer has the add-on's label");
            } else if of_others.iter().any(|other| other.object.names(found)) {
                removal.keep(object, "another add-on has it too");
            } else if object.binding_field().is_some_and(|field| !found["spec"][field].is_null()) {
                removal.keep(object, "it is bound and may hold data");
            } else if let Some(container) = object.container() {
                removal.containers.push((container, object.clone()));
            } else {
                removal.uids.insert(uid(found).to_owned());
                removal.deleted.push(object.clone());
            }
        }
        Ok(removal)
    }
}

impl Removal {
    fn keep(&mut self, object: &Object, why: &str) {
        self.kept.push(format!("{object} stays: {why}"));
    }

    /// The containers that are deleted only if [`Self::judge`] finds nothing of others in them.
    pub fn containers(&self) -> Vec<Container> {
        self.containers.iter().map(|(container, _)| container.clone()).collect()
    }

    /// Judges a container by its content in [`CONTENT_FORMAT`]. With none, which means that it could not be listed in
    /// full, the container stays.
    pub fn judge(&mut self, container: &Container, content: Option<&str>) {
        let Some(at) = self.containers.iter().position(|(own, _)| own == container) else { return };
        let (_, object) = self.containers.remove(at);
        let content: Option<Vec<Content<'_>>> =
            content.and_then(|text| text.lines().map(Content::parse).collect());
        match content.map(|content| self.foreign(content)) {
            None => self.keep(&object, "its content cannot be listed"),
            Some(Some(other)) => self.keep(&object, &format!("it holds {other}")),
            Some(None) => self.deleted.push(object),
        }
    }

    /// An object that would outlive the deleted ones, if there is one.
    fn foreign(&self, mut rest: Vec<Content<'_>>) -> Option<String> {
        let mut going: BTreeSet<&str> = self.uids.iter().map(String::as_str).collect();
        loop {
            let before = rest.len();
            rest.retain(|one| {
                // The garbage collector deletes an object once all its owners are gone. A claim holds data, whoever owns it.
                let is_collected = one.kind != "PersistentVolumeClaim"
                    && !one.owners.is_empty()
                    && one.owners.iter().all(|owner| going.contains(owner));
                let goes = is_collected
                    || going.contains(one.uid)
                    || one.is_terminating
                    || one.is_automatic(&self.services);
                if goes {
                    going.insert(one.uid);
                }
                !goes
            });
            if rest.len() == before {
                return rest.first().map(|one| format!("{} {}", one.kind, one.name));
            }
        }
    }

    /// The list of objects to delete; none if there are none.
    pub fn to_delete(&self) -> Option<String> {
        list(self.deleted.iter().map(Object::reference).collect())
    }

    /// The lines of a plan: each object that is deleted, then each that stays.
    pub fn plan(&self) -> Vec<String> {
        if self.deleted.is_empty() && self.kept.is_empty() {
            return vec!["  The cluster has no object of this add-on.".to_owned()];
        }
        let deleted = self.deleted.iter().map(|object| format!("  - {object}"));
        deleted.chain(self.kept.iter().map(|line| format!("  = {line}"))).collect()
    }

    /// A sentence for each object that stays, with the reason.
    pub fn kept(&self) -> &[String] {
        &self.kept
    }
}
