//! Reads a cluster's API through a tunnel, with the user's own rights: its kinds, and single objects.

use std::path::Path;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use qb_drivers::addons::Addon;
use qb_drivers::addons::application::stored_progress;
use qb_fetch::reqwest::{Client, StatusCode, Url};
use qb_model::Name;
use serde_json::Value;

use super::kinds::{Resource, Served, text, title};
use crate::access::kubeconfig::session_kubeconfig;
use crate::access::kubectl::TemporaryKubeconfig;
use crate::access::proxy::Proxy;
use crate::access::{credential, https};
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::clean;

/// Most bytes of an answer: twice the largest object.
const ANSWER_BYTES: usize = 6 << 20;
/// Requests side by side.
const SIDE_BY_SIDE: usize = 8;

/// The API of a cluster. It answers only while its [`Proxy`] serves.
pub(super) struct Api {
    cluster: Name,
    client: Client,
    server: Url,
    kubeconfig: TemporaryKubeconfig,
}

fn unreadable(cluster: &Name, error: CliError) -> CliError {
    let text = format!("The chart is rendered for what {cluster} has, which cannot be read. {}", error.text);
    CliError { text, ..error }.remedy("repeat the command, or render it without the cluster: --offline")
}

impl Api {
    /// Opens a tunnel.
    ///
    /// # Errors
    /// The site refuses it, or cannot be reached.
    pub(super) async fn open(session: &mut Session<'_>, cluster: &Name) -> Result<(Self, Proxy), CliError> {
        let open = async {
            let credential = credential::get(session, cluster).await?;
            let proxy = Proxy::open(session, cluster, 0).await?;
            let server = format!("https://{}", proxy.address()?);
            let file = session_kubeconfig(session, cluster, &server, &credential, true)?;
            let invalid =
                |e: anyhow::Error| CliError::failed(format!("The certificate cannot be used: {e}."));
            let api = Self {
                cluster: cluster.clone(),
                client: https::client(&credential).map_err(invalid)?,
                server: server.parse::<Url>().map_err(|e| invalid(e.into()))?,
                kubeconfig: TemporaryKubeconfig::write(session.ctx, &file)?,
            };
            Ok((api, proxy))
        };
        open.await.map_err(|error| unreadable(cluster, error))
    }

    /// A kubeconfig for the tunnel.
    pub(super) fn kubeconfig(&self) -> &Path {
        &self.kubeconfig.0
    }

    /// The document at a path, or the status with which the server refuses it.
    async fn get(&self, path: &[&str]) -> Result<Result<Value, StatusCode>, CliError> {
        let failed = |why: String| {
            unreadable(
                &self.cluster,
                CliError::unreachable(format!("A request to its API failed: {}.", clean(&why))),
            )
        };
        let (mut url, mut body) = (self.server.clone(), Vec::new());
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        let broken = |e| failed(qb_fetch::failure(e).to_string());
        let mut answer = self.client.get(url).send().await.map_err(broken)?;
        if !answer.status().is_success() {
            return Ok(Err(answer.status()));
        }
        while let Some(piece) = answer.chunk().await.map_err(broken)? {
            body.extend_from_slice(&piece);
            if body.len() > ANSWER_BYTES {
                return Err(failed(format!("the answer has more than {ANSWER_BYTES} bytes")));
            }
        }
        serde_json::from_slice(&body).map(Ok).map_err(|_| failed("the answer is not JSON".to_owned()))
    }

    /// The kinds that the cluster serves. As for Helm, an extension whose own server is down is left out.
    ///
    /// # Errors
    /// The API does not answer.
    pub(super) async fn served(&self) -> Result<Served, CliError> {
        let refused =
            |status| unreadable(&self.cluster, CliError::failed(format!("Its API answers {status}.")));
        let groups = self.get(&["apis"]).await?.map_err(refused)?;
        let versions = elements(&groups["groups"]).flat_map(|group| elements(&group["versions"]));
        let versions =
            Vec::from_iter(versions.map(|it| text(it, "/groupVersion").to_owned()).chain(["v1".to_owned()]));
        let list = async |version: String| match self.get(&api_path(&version)).await? {
            Ok(list) => Ok((version, list)),
            Err(StatusCode::SERVICE_UNAVAILABLE | StatusCode::NOT_FOUND) if version != "v1" => {
                Ok((version, Value::Null))
            }
            Err(status) => Err(refused(status)),
        };
        let lists: Vec<(String, Value)> =
            stream::iter(versions).map(list).buffered(SIDE_BY_SIDE).try_collect().await?;
        let mut served = Served::new();
        for (version, list) in &lists {
            for resource in elements(&list["resources"]).filter(|it| !text(it, "/name").contains('/')) {
                let (plural, is_namespaced) =
                    (text(resource, "/name").to_owned(), resource["namespaced"] == true);
                served.insert(
                    (version.clone(), text(resource, "/kind").to_owned()),
                    Resource { plural, is_namespaced },
                );
            }
        }
        Ok(served)
    }

    /// Whether a version of an application has been ready in the cluster; none if the user may not read its record.
    ///
    /// # Errors
    /// The API does not answer.
    pub(super) async fn was_ready(&self, addon: &Name) -> Result<Option<bool>, CliError> {
        let record = Addon::removed(addon.clone(), Vec::new()).record();
        Ok(match self.get(&["api", "v1", "namespaces", "kube-system", "configmaps", &record]).await? {
            Ok(record) => stored_progress(&record).ok().map(|progress| progress.was_ready()),
            Err(status) => (status == StatusCode::NOT_FOUND).then_some(false),
        })
    }

    /// The cluster's object of the same kind and name; none if it has none.
    ///
    /// # Errors
    /// The API does not answer, or the user may not read the object.
    pub(super) async fn stored(&self, served: &Served, object: &Value) -> Result<Option<Value>, CliError> {
        let version = text(object, "/apiVersion");
        let Some(resource) = served.get(&(version.to_owned(), text(object, "/kind").to_owned())) else {
            return Ok(None);
        };
        let mut path = api_path(version);
        if resource.is_namespaced {
            path.extend(["namespaces", text(object, "/metadata/namespace")]);
        }
        path.extend([resource.plural.as_str(), text(object, "/metadata/name")]);
        match self.get(&path).await? {
            Ok(stored) => Ok(Some(stored)),
            Err(StatusCode::NOT_FOUND) => Ok(None),
            Err(status) => Err(CliError::refused(format!(
                "The chart generates values for {}, and the present ones cannot be read: the API answers {status}.",
                clean(&title(object))
            ))
            .remedy("give them with --values, or accept new ones with --regenerate")),
        }
    }
}

fn elements(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The segments of the path of an `apiVersion`.
fn api_path(version: &str) -> Vec<&str> {
    std::iter::once(if version.contains('/') { "apis" } else { "api" }).chain(version.split('/')).collect()
}
