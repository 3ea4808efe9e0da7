//! A copy of one list of the API, kept current by a watch.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::Notify;

use super::LIMIT;
use super::objects::Object;
use crate::watch::WatchError;
use crate::watch::kubelet::connect_as_kubelet;

/// After so long the server ends a watch, and the next one begins. A server that does not is gone.
const WATCH: Duration = Duration::from_secs(120);
/// Objects of a page.
const PAGE: usize = 50;

#[derive(Deserialize)]
struct Page<T> {
    items: Vec<T>,
    metadata: PageMetadata,
}

#[derive(Deserialize)]
struct PageMetadata {
    #[serde(rename = "continue", default)]
    next: String,
    #[serde(rename = "resourceVersion")]
    version: String,
}

#[derive(Deserialize)]
struct Event {
    #[serde(rename = "type")]
    kind: String,
    object: Value,
}

/// By namespace and name.
type Objects<S> = BTreeMap<(String, String), Arc<Object<S>>>;

/// The objects at one path.
pub(super) struct Mirror<S> {
    path: &'static str,
    /// The version of the list, from which the watch begins.
    listed: String,
    objects: Mutex<Objects<S>>,
}

impl<S: DeserializeOwned + Default + PartialEq> Mirror<S> {
    /// Reads all objects.
    pub(super) async fn list(path: &'static str) -> Result<Self, WatchError> {
        let (mut api, mut objects, mut next) = (connect_as_kubelet().await?, Objects::new(), String::new());
        loop {
            let mut body = Vec::new();
            api.get_lines(&format!("{path}?limit={PAGE}&continue={next}"), LIMIT, |line| {
                body.extend_from_slice(line);
                Ok::<_, WatchError>(())
            })
            .await?;
            let page: Page<Object<S>> = serde_json::from_slice(&body).map_err(|_| WatchError::Form)?;
            objects.extend(page.items.into_iter().map(|object| (object.key(), Arc::new(object))));
            next = page.metadata.next;
            if next.is_empty() {
                return Ok(Self { path, listed: page.metadata.version, objects: Mutex::new(objects) });
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Objects<S>> {
        // Entries are replaced as a whole, so the map is valid after a panic, too.
        self.objects.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The objects as they are now.
    pub(super) fn objects(&self) -> Vec<Arc<Object<S>>> {
        self.lock().values().cloned().collect()
    }

    /// Follows changes until the connection is lost. The list must then be read anew: a restored store counts its versions
    /// again.
    pub(super) async fn watch(&self, changed: &Notify) -> Result<Infallible, WatchError> {
        let (mut api, mut version) = (connect_as_kubelet().await?, self.listed.clone());
        loop {
            let path = format!(
                "{}?watch=1&allowWatchBookmarks=true&timeoutSeconds={}&resourceVersion={version}",
                self.path,
                WATCH.as_secs()
            );
            api.get_lines(&path, WATCH + LIMIT, |line| {
                let event: Event = serde_json::from_slice(line).map_err(|_| WatchError::Form)?;
                // An error, such as a version that is too old, has none.
                event.object["metadata"]["resourceVersion"]
                    .as_str()
                    .ok_or(WatchError::Form)?
                    .clone_into(&mut version);
                if event.kind != "BOOKMARK" && self.apply(event)? {
                    changed.notify_one();
                }
                Ok::<_, WatchError>(())
            })
            .await?;
            // A server that shuts down ends every watch at once.
            tokio::time::sleep(super::follow::GATHER).await;
        }
    }

    /// Returns whether anything changed that policies depend on.
    fn apply(&self, event: Event) -> Result<bool, WatchError> {
        let object: Arc<Object<S>> = serde_json::from_value(event.object).map_err(|_| WatchError::Form)?;
        Ok(match event.kind.as_str() {
            "DELETED" => self.lock().remove(&object.key()).is_some(),
            _ => self.lock().insert(object.key(), object.clone()) != Some(object),
        })
    }
}
