//! A copy of one list of the API, kept current by a watch.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::Notify;

use super::LIMIT;
use super::objects::Object;
use crate::kube_api::{ApiError, Event, Resource};
use crate::watch::kubelet::connect_as_kubelet;

/// After so long the server ends a watch, and the next one begins. A server that does not is gone.
const WATCH: Duration = Duration::from_secs(120);
/// Objects of a page.
const PAGE: usize = 50;

/// By namespace and name.
type Objects<S> = BTreeMap<(String, String), Arc<Object<S>>>;

/// The objects of one resource.
pub(super) struct Mirror<S> {
    resource: Resource,
    /// The version of the list, from which the watch begins.
    listed: String,
    objects: Mutex<Objects<S>>,
}

impl<S: DeserializeOwned + Default + PartialEq> Mirror<S> {
    /// Reads all objects.
    pub(super) async fn list(resource: Resource) -> Result<Self, ApiError> {
        let (mut api, mut objects) = (connect_as_kubelet().await?.with_timeout(LIMIT), Objects::new());
        let insert = |object: Object<S>| _ = objects.insert(object.key(), Arc::new(object));
        let listed = api.for_each(resource.all(), PAGE, insert).await?;
        Ok(Self { resource, listed, objects: Mutex::new(objects) })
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
            api.watch(self.resource.all().with_bookmarks(), version.clone(), WATCH, |event: Event<Value>| {
                // An error, such as a version that is too old, has none.
                event.object["metadata"]["resourceVersion"]
                    .as_str()
                    .ok_or(ApiError::InvalidResponse)?
                    .clone_into(&mut version);
                if event.kind != "BOOKMARK" && self.apply(event)? {
                    changed.notify_one();
                }
                Ok(())
            })
            .await?;
            // A server that shuts down ends every watch at once.
            tokio::time::sleep(super::follow::GATHER).await;
        }
    }

    /// Returns whether anything changed that policies depend on.
    fn apply(&self, event: Event<Value>) -> Result<bool, ApiError> {
        let object: Arc<Object<S>> =
            serde_json::from_value(event.object).map_err(|_| ApiError::InvalidResponse)?;
        Ok(match event.kind.as_str() {
            "DELETED" => self.objects.lock().remove(&object.key()).is_some(),
            _ => self.objects.lock().insert(object.key(), object.clone()) != Some(object),
        })
    }
}
