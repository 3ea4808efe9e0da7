//! The client of the Kubernetes API. No other module knows its URLs or status codes.
//!
//! `paths.rs` names resources and objects, and [`Api`] has the verbs. `watch/identity.rs` and `watch/kubelet.rs` connect.
//! Helpers, which apply manifests, run the bundle's kubectl instead (`kubernetes/api.rs`).

mod paths;

use std::time::Duration;

use hyper::body::Bytes;
use hyper::{Request, StatusCode};
use qb_drivers::kube::{ApiGroup, Status};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::security::tls::client::{ClientError, Connection};
use crate::service::progress::StepError;
pub(crate) use paths::{Collection, ObjectRef, RBAC_GROUP, Resource, kinds_path};
pub(crate) use qb_drivers::kube::{List, ListMeta, null_as_default};

/// The default time limit of a request.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// The readiness of an API server. It needs no credential.
pub(crate) const READYZ: &str = "/readyz";
/// The version of an API server. It needs no credential.
pub(crate) const VERSION: &str = "/version";
/// The group of all kubelets.
pub(crate) const KUBELETS: &str = "system:nodes";
const JSON: &str = "application/json";

/// Declares reduced forms of objects, where those of [`qb_drivers::kube`] would take too much memory. Every field has a default.
macro_rules! parts {
    ($($name:ident { $($(#[$attribute:meta])* $field:ident: $kind:ty,)* })*) => {$(
        #[derive(Debug, Default, PartialEq, serde::Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        pub(crate) struct $name { $($(#[$attribute])* pub(super) $field: $kind,)* }
    )*};
}
pub(crate) use parts;

/// Why work with the API failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApiError {
    #[error("{0}")]
    Client(#[from] ClientError),
    /// A cause other than a request, such as a missing credential file.
    #[error("{0}")]
    Other(String),
    #[error("the API server's response has an unexpected format")]
    InvalidResponse,
}

impl ApiError {
    fn has_status(&self, wanted: StatusCode) -> bool {
        matches!(self, Self::Client(ClientError::Refused(_, status)) if *status == wanted)
    }

    pub(crate) fn is_unauthorized(&self) -> bool {
        self.has_status(StatusCode::UNAUTHORIZED)
    }

    pub(crate) fn is_forbidden(&self) -> bool {
        self.has_status(StatusCode::FORBIDDEN)
    }

    pub(crate) fn is_not_found(&self) -> bool {
        self.has_status(StatusCode::NOT_FOUND)
    }

    /// Whether the object has changed since the resource version in the request.
    pub(crate) fn is_conflict(&self) -> bool {
        self.has_status(StatusCode::CONFLICT)
    }

    /// Whether the server answered with a status other than success. The connection is still usable then.
    pub(crate) fn is_refusal(&self) -> bool {
        matches!(self, Self::Client(ClientError::Refused(..)))
    }

    /// Whether no response came in time. The connection is useless then.
    pub(crate) fn is_timeout(&self) -> bool {
        matches!(self, Self::Client(ClientError::Timeout(..)))
    }
}

impl From<StepError> for ApiError {
    fn from(error: StepError) -> Self {
        Self::Other(error.text)
    }
}

impl From<ApiError> for StepError {
    fn from(error: ApiError) -> Self {
        Self::new(error.to_string(), "it is tried again")
    }
}

/// A change that the API server refused.
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
    /// Its `Status` object; null if it sent none.
    pub(crate) body: Value,
}

impl Refusal {
    /// Its `Status` object; an empty one if it sent none.
    pub(crate) fn explanation(&self) -> Status {
        Status::deserialize(&self.body).unwrap_or_default()
    }
}

/// An event of a watch.
#[derive(Deserialize)]
pub(crate) struct Event<T> {
    /// `ADDED`, `MODIFIED`, `DELETED`, `BOOKMARK` or `ERROR`.
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) object: T,
}

/// Reads a collection page by page. The connection is free for other requests between pages.
pub(crate) struct Pages {
    of: Collection,
    accept: &'static str,
    /// The token of the next page; none after the last.
    next: Option<String>,
}

impl Pages {
    /// [`List`]s of at most `size` whole objects.
    pub(crate) fn objects(of: Collection, size: usize) -> Self {
        Self { of: of.with("limit", size), accept: JSON, next: Some(String::new()) }
    }

    /// [`List`]s of objects that have only their metadata.
    pub(crate) fn metadata(of: Collection, size: usize) -> Self {
        let accept = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io";
        Self { accept, ..Self::objects(of, size) }
    }

    /// Tables as `kubectl get` prints them. Rows without their objects are small, but lack the namespace.
    pub(crate) fn tables(of: Collection, size: usize, with_objects: bool) -> Self {
        let of = of.with("includeObject", if with_objects { "Object" } else { "None" });
        Self { accept: "application/json;as=Table;v=v1;g=meta.k8s.io", ..Self::objects(of, size) }
    }

    /// The next page; none after the last.
    pub(crate) async fn next<P>(&mut self, api: &mut Api) -> Result<Option<P>, ApiError>
    where
        P: DeserializeOwned + AsRef<ListMeta>,
    {
        let Some(token) = &self.next else { return Ok(None) };
        let url = self.of.clone().with("continue", token).to_string();
        let page: P = parse(&api.read(&url, self.accept).await?)?;
        self.next = Some(page.as_ref().r#continue.clone()).filter(|token| !token.is_empty());
        Ok(Some(page))
    }
}

/// A connection to an API server. Every status but success is an error, unless a verb says otherwise.
pub(crate) struct Api {
    connection: Connection,
    timeout: Duration,
}

impl Api {
    pub(crate) fn new(connection: Connection) -> Self {
        Self { connection, timeout: TIMEOUT }
    }

    /// Sets the time limit of each request.
    pub(crate) fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// An object; null if it does not exist.
    pub(crate) async fn get(&mut self, object: &ObjectRef) -> Result<Value, ApiError> {
        match self.read(&object.0, JSON).await {
            Err(error) if error.is_not_found() => Ok(Value::Null),
            body => parse(&body?),
        }
    }

    /// An object; none if it does not exist.
    pub(crate) async fn find<T: DeserializeOwned>(
        &mut self,
        object: &ObjectRef,
    ) -> Result<Option<T>, ApiError> {
        serde_json::from_value(self.get(object).await?).map_err(|_| ApiError::InvalidResponse)
    }

    /// All objects, in one request.
    pub(crate) async fn list<T: DeserializeOwned>(&mut self, of: &Collection) -> Result<Vec<T>, ApiError> {
        Ok(parse::<List<T>>(&self.read(&of.to_string(), JSON).await?)?.items)
    }

    /// Passes on all objects, read in pages of `size`. Returns the resource version at which a watch can begin.
    pub(crate) async fn for_each<T: DeserializeOwned>(
        &mut self,
        of: Collection,
        size: usize,
        mut take: impl FnMut(T),
    ) -> Result<String, ApiError> {
        let (mut pages, mut version) = (Pages::objects(of, size), String::new());
        while let Some(page) = pages.next::<List<T>>(self).await? {
            page.items.into_iter().for_each(&mut take);
            version = page.metadata.resource_version;
        }
        Ok(version)
    }

    /// Passes on the events after a resource version, until the server ends the watch after `duration`.
    pub(crate) async fn watch<T: DeserializeOwned>(
        &mut self,
        of: Collection,
        version: String,
        duration: Duration,
        mut take: impl FnMut(Event<T>) -> Result<(), ApiError>,
    ) -> Result<(), ApiError> {
        let of =
            of.with("watch", 1).with("timeoutSeconds", duration.as_secs()).with("resourceVersion", version);
        self.connection.get_lines(&of.to_string(), duration + self.timeout, |line| take(parse(line)?)).await
    }

    /// Creates an object, unless it exists.
    pub(crate) async fn create(&mut self, of: &Collection, object: &Value) -> Result<(), ApiError> {
        let refusal = self.try_create(of, object).await?;
        refusal.map_or(Ok(()), |refusal| self.check(refusal.status))
    }

    /// The same as [`Self::create`], but a refusal is returned with its reason.
    pub(crate) async fn try_create(
        &mut self,
        of: &Collection,
        object: &Value,
    ) -> Result<Option<Refusal>, ApiError> {
        self.change(Request::post(of.to_string()), object, StatusCode::CONFLICT).await
    }

    /// Applies a JSON merge patch.
    pub(crate) async fn patch(&mut self, object: &ObjectRef, patch: &Value) -> Result<(), ApiError> {
        let request = Request::patch(&object.0).header("content-type", "application/merge-patch+json");
        let (status, _) = self.connection.send(request, patch.to_string().into(), self.timeout).await?;
        self.check(status)
    }

    /// Deletes an object, unless it is gone.
    pub(crate) async fn delete(&mut self, object: &ObjectRef) -> Result<(), ApiError> {
        let (status, _) =
            self.connection.send(Request::delete(&object.0), Bytes::new(), self.timeout).await?;
        if status == StatusCode::NOT_FOUND { Ok(()) } else { self.check(status) }
    }

    /// The same as [`Self::delete`] with `DeleteOptions`, but a refusal is returned with its reason.
    pub(crate) async fn try_delete(
        &mut self,
        object: &ObjectRef,
        options: &Value,
    ) -> Result<Option<Refusal>, ApiError> {
        self.change(Request::delete(&object.0), options, StatusCode::NOT_FOUND).await
    }

    /// Evicts a pod, unless it is gone. A refusal is returned with its reason.
    pub(crate) async fn try_evict(
        &mut self,
        pod: &ObjectRef,
        eviction: &Value,
    ) -> Result<Option<Refusal>, ApiError> {
        self.change(Request::post(format!("{}/eviction", pod.0)), eviction, StatusCode::NOT_FOUND).await
    }

    /// The last 200 lines of a container's log, cut at 500 kB.
    pub(crate) async fn log(&mut self, pod: &ObjectRef, container: &str) -> Result<Bytes, ApiError> {
        let container = paths::escape(container, "");
        self.read(&format!("{}/log?container={container}&tailLines=200&limitBytes=500000", pod.0), "*/*")
            .await
    }

    /// All objects of a resource outside the core group, in the API version that the server prefers.
    pub(crate) async fn discover(&mut self, resource: Resource) -> Result<Collection, ApiError> {
        let group: ApiGroup = parse(&self.read(&resource.group_path(), JSON).await?)?;
        let version = group.preferred_version.version.as_deref().ok_or(ApiError::InvalidResponse)?;
        Ok(resource.all_in_version(version))
    }

    /// The readiness page, whatever its status.
    pub(crate) async fn readiness(&mut self) -> Result<(StatusCode, Bytes), ApiError> {
        Ok(self.connection.get(READYZ, "*/*", self.timeout).await?)
    }

    /// The error for rights that this server does not grant.
    pub(crate) fn forbidden(&self) -> ApiError {
        self.connection.refused(StatusCode::FORBIDDEN).into()
    }

    async fn read(&mut self, url: &str, accept: &str) -> Result<Bytes, ApiError> {
        let (status, body) = self.connection.get(url, accept, self.timeout).await?;
        self.check(status).map(|()| body)
    }

    /// Sends JSON. The status `done` means that the change is not needed.
    async fn change(
        &mut self,
        request: hyper::http::request::Builder,
        body: &Value,
        done: StatusCode,
    ) -> Result<Option<Refusal>, ApiError> {
        let request = request.header("content-type", JSON);
        let (status, body) = self.connection.send(request, body.to_string().into(), self.timeout).await?;
        let is_refused = !status.is_success() && status != done;
        Ok(is_refused.then(|| Refusal { status, body: parse(&body).unwrap_or_default() }))
    }

    fn check(&self, status: StatusCode) -> Result<(), ApiError> {
        if status.is_success() { Ok(()) } else { Err(self.connection.refused(status).into()) }
    }
}

/// A role with these rules and its binding to a group, both called `name`, each with the collection that holds it.
/// Without a namespace they are cluster-wide.
pub(crate) fn role_and_binding(
    namespace: Option<&str>,
    name: &str,
    rules: &Value,
    group: &str,
) -> [(Collection, Value); 2] {
    let (roles, kind) = match namespace {
        Some(namespace) => (Resource::Roles.within(namespace), "Role"),
        None => (Resource::ClusterRoles.all(), "ClusterRole"),
    };
    let binding = json!({
        "metadata": {"name": name},
        "roleRef": {"apiGroup": RBAC_GROUP, "kind": kind, "name": name},
        "subjects": [{"apiGroup": RBAC_GROUP, "kind": "Group", "name": group}],
    });
    [(roles, json!({"metadata": {"name": name}, "rules": rules})), (Collection::bindings(namespace), binding)]
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body).map_err(|_| ApiError::InvalidResponse)
}

#[cfg(test)]
mod tests;
