//! A copy of one list of the API, kept current by a watch.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::sync::Notify;

use super::objects::Object;
use super::{GATHER, LIMIT};
use crate::kubernetes::client::{ApiError, Collection, Event};
use crate::kubernetes::watch::kubelet::connect_as_kubelet;

/// After so long the server ends a watch, and the next one begins. A server that does not is gone.
const WATCH: Duration = Duration::from_secs(120);
/// Objects of a page.
const PAGE: usize = 50;

/// By namespace and name. They have no resource version, so that a change of what is not read is no change.
type Objects<S> = BTreeMap<(String, String), Arc<Object<S>>>;

/// The objects of one collection.
pub(super) struct Mirror<S> {
    of: Collection,
    /// The version of the list, from which the watch begins.
    listed: String,
    objects: Mutex<Objects<S>>,
}

impl<S: DeserializeOwned + Default + PartialEq> Mirror<S> {
    /// Reads all objects.
    pub(super) async fn list(of: Collection) -> Result<Self, ApiError> {
        let (mut api, mut objects) = (connect_as_kubelet().await?.with_timeout(LIMIT), Objects::new());
        let insert = |mut object: Object<S>| {
            object.metadata.resource_version = String::new();
            objects.insert(object.key(), Arc::new(object));
        };
        let listed = api.for_each(of.clone(), PAGE, insert).await?;
        Ok(Self { of, listed, objects: Mutex::new(objects) })
    }

    /// The objects as they are now.
    pub(super) fn objects(&self) -> Vec<Arc<Object<S>>> {
        self.objects.lock().values().cloned().collect()
    }

    /// Follows changes until the connection is lost. The list must then be read anew: a restored etcd counts its versions
    /// again.
    pub(super) async fn watch(&self, changed: &Notify) -> Result<Infallible, ApiError> {
        let (mut api, mut version) = (connect_as_kubelet().await?.with_timeout(LIMIT), self.listed.clone());
        loop {
            api.watch(self.of.clone().with_bookmarks(), version.clone(), WATCH, |event: Event<Object<S>>| {
                if self.apply(event, &mut version)? {
                    changed.notify_one();
                }
                Ok(())
            })
            .await?;
            // A server that shuts down ends every watch at once.
            tokio::time::sleep(GATHER).await;
        }
    }

    /// Advances `version` to that of the event. Returns whether anything changed that policies depend on.
    fn apply(&self, mut event: Event<Object<S>>, version: &mut String) -> Result<bool, ApiError> {
        *version = std::mem::take(&mut event.object.metadata.resource_version);
        // An error, such as a version that is too old, has none.
        if version.is_empty() {
            return Err(ApiError::InvalidResponse);
        }
        let object = Arc::new(event.object);
        Ok(match event.kind.as_str() {
            "BOOKMARK" => false,
            "DELETED" => self.objects.lock().remove(&object.key()).is_some(),
            _ => self.objects.lock().insert(object.key(), object.clone()) != Some(object),
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use crate::kubernetes::client::Resource::Pods;
    use crate::network::policies::objects::PodSpec;

    #[test]
    fn only_a_change_of_what_policies_read_counts() {
        let pods = Mirror::<PodSpec> { of: Pods.all(), listed: String::new(), objects: Mutex::default() };
        let pod = |app: &str, ready: &str| {
            let status = json!({"podIP": "10.244.1.2", "conditions": [{"type": "Ready", "status": ready}]});
            json!({"metadata": {"name": "a", "labels": {"app": app}}, "status": status})
        };
        let events = [
            ("ADDED", pod("web", "False"), true),
            ("MODIFIED", pod("web", "True"), false),
            ("BOOKMARK", json!({"spec": {"containers": null}, "status": {}}), false),
            ("MODIFIED", pod("db", "True"), true),
            ("DELETED", pod("db", "True"), true),
        ];
        let mut version = String::new();
        for (number, (kind, mut object, counts)) in events.into_iter().enumerate() {
            object["metadata"]["resourceVersion"] = number.to_string().into();
            let event = from_value(json!({"type": kind, "object": object})).unwrap();
            assert_eq!(pods.apply(event, &mut version).unwrap(), counts, "event {number}");
            assert_eq!(version, number.to_string());
        }
        assert!(pods.objects().is_empty());
        let error = from_value(json!({"type": "ERROR", "object": {"metadata": {}, "code": 410}})).unwrap();
        assert!(pods.apply(error, &mut version).is_err());
    }
}
