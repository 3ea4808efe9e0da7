//! Checks that the servers of a download answer, before anything is downloaded or written.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use reqwest::Url;

use crate::auth::Auth;
use crate::checksum::Checksum;
use crate::credentials::read_files;
use crate::error::FetchError;
use crate::fetcher::{Artifact, Options};
use crate::http::{Http, Request};
use crate::mirror::{Mirrors, host};
use crate::progress::Meter;
use crate::proxy::Proxies;
use crate::registry::Place;
use crate::retry::Tries;
use crate::{manifest, store};

/// The first request of an artifact's download.
struct FirstRequest {
    /// The publisher's host. One mirror can stand for several publishers, and lack one of them.
    publisher: String,
    url: Url,
    /// An image's path in its registry; empty for a file.
    repository: String,
    accept: &'static str,
    digest: Option<Checksum>,
}

impl FirstRequest {
    fn of(artifact: &Artifact, mirrors: &Mirrors) -> Result<Self, FetchError> {
        Ok(match artifact {
            Artifact::File { url, digest } => Self {
                publisher: host(url),
                url: mirrors.file(url),
                repository: String::new(),
                accept: "",
                digest: Some(*digest),
            },
            Artifact::Image { name, digest, .. } => {
                let place = Place::of(name, mirrors)?;
                Self {
                    publisher: name.registry.clone(),
                    url: place.first_document(name, *digest)?,
                    repository: place.repository,
                    accept: manifest::ACCEPT,
                    digest: *digest,
                }
            }
        })
    }

    /// Sends it with as many tries as a download has. The body of the answer is not read.
    async fn send(&self, http: &Http) -> Result<(), FetchError> {
        let Self { url, repository, accept, .. } = self;
        let request = Request { url, repository, accept, from: 0, tag: None };
        let (mut tries, meter) = (Tries::default(), Meter::new(0, &|_| ()));
        while let Err(failure) = http.get(&request).await {
            http.wait(&mut tries, failure, false, &meter).await?;
        }
        Ok(())
    }
}

/// Asks each publisher, or its mirror, for one of the artifacts that the store lacks. Nothing is written, and the
/// store's folder need not exist.
///
/// # Errors
/// The one that the download would end with: a server cannot be reached, is not trusted, wants a login or lacks the
/// artifact; or proxies, logins or certificates cannot be read.
pub async fn check_servers(options: Options, artifacts: &[Artifact]) -> Result<(), FetchError> {
    let Options { store, mirrors, hosts, roots, proxy, env, pause } = options;
    let auth = Auth::new(read_files(&env)?, env("PATH"));
    let http = Http::new(auth, &Proxies::choose(proxy, &env)?, hosts, &roots, pause)?;
    let mut requests = BTreeMap::new();
    for artifact in artifacts {
        let request = FirstRequest::of(artifact, &mirrors)?;
        if !request.digest.is_some_and(|digest| store::path_in(&store, &digest).is_file()) {
            requests.entry(request.publisher.clone()).or_insert(request);
        }
    }
    try_join_all(requests.values().map(|request| request.send(&http))).await.map(drop)
}
