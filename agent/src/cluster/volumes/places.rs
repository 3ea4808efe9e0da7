//! Finds and reaches the repositories of the site.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use futures::{StreamExt as _, stream};
use qb_mesh::Lane;
use qb_model::state::SiteState;
use qb_model::{Name, NodeId};
use qb_portal::view::{NodeVolumesView, RepositoryView, VolumeBackupsView};
use qb_targets::restic::{PASSWORD, Repository, RepositoryName};

use super::{Volumes, holder};
use crate::context::files;
use crate::context::text::clean_line;
use crate::messages::{RepositoryAnswer, RepositoryRequest, kind};
use crate::monitor::board;

/// The feature level from which on agents hold repositories.
pub(super) const LEVEL: u32 = 4;
/// Deadline of a request for a repository. Its holder answers after 45 s at the latest.
const DEADLINE: Duration = Duration::from_secs(100);
/// How long a node or a target may take to say what it has.
const LIST_DEADLINE: Duration = Duration::from_secs(6);
/// Nodes that are asked at once.
const AT_ONCE: usize = 32;

/// A node's [`NodeVolumesView`] as JSON, so that the view can grow, and whether it holds repositories on its disk.
pub type Status = (Option<String>, bool);

/// Where repositories are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Place {
    Target(Name),
    Node(NodeId),
}

impl Place {
    /// What people read.
    pub(super) fn name(&self, state: &SiteState) -> String {
        match self {
            Self::Target(name) => format!("target {name}"),
            Self::Node(id) => {
                format!("node {}", state.node(id).map_or("that has left", |node| node.host.as_str()))
            }
        }
    }

    /// The tighter one of its own bandwidth limit and this one, in KiB/s; 0 for none.
    pub(super) fn limit(&self, state: &SiteState, kib_per_s: u32) -> u32 {
        let own =
            state.backup_targets().find(|it| *self == Self::Target(it.name.clone())).map(|it| it.kib_per_s);
        own.into_iter().chain([kib_per_s]).filter(|limit| *limit > 0).min().unwrap_or(0)
    }
}

impl Volumes {
    /// Answers another node's question for [`Status`].
    pub fn status(&self) -> Status {
        let held = files::names(&self.node.config.state.join(holder::FOLDER)).ok().flatten();
        (
            self.view().and_then(|view| serde_json::to_string(&view).ok()),
            held.is_some_and(|names| !names.is_empty()),
        )
    }

    /// A repository that the machine `via` holds.
    fn repository(self: &Arc<Self>, via: NodeId, target: Option<Name>, name: &str) -> Repository {
        let (volumes, name) = (self.clone(), name.to_owned());
        Repository::new(move |request, bytes| {
            let asked =
                RepositoryRequest { target: target.clone(), repository: name.clone(), request, bytes };
            let volumes = volumes.clone();
            async move {
                let node = &volumes.node;
                let answer: Result<RepositoryAnswer, String> = match via == node.id() {
                    true => volumes.serve(via, asked).await,
                    false => node
                        .request_on(Lane::Bulk, via, kind::REPOSITORY, &asked, DEADLINE)
                        .await
                        .map_err(|e| e.to_string()),
                };
                answer.map(|answer| (answer.reply, answer.bytes)).map_err(io::Error::other)
            }
        })
    }

    /// The machines through which a place can be reached, those that answer first.
    async fn ways(&self, place: &Place) -> Vec<(NodeId, Option<Name>)> {
        let name = match place {
            Place::Node(id) => return vec![(*id, None)],
            Place::Target(name) => name,
        };
        let (board, state, now) = (board::latest(&self.node).await, self.node.site(), self.node.site_now());
        let target = state.backup_targets().find(|target| target.name == *name);
        let mut writers = target.map(|target| state.holders(&target.writers)).unwrap_or_default();
        writers.sort_by_key(|writer| *writer != self.node.id() && !board.answers(writer, now));
        writers.into_iter().map(|writer| (writer, Some(name.clone()))).collect()
    }

    /// Opens a repository through the first machine at which `probe` succeeds. Returns it with the probe's result.
    pub(super) async fn reach<T, F: Future<Output = io::Result<T>>>(
        self: &Arc<Self>,
        place: &Place,
        name: &str,
        probe: impl Fn(Repository) -> F,
    ) -> Result<(Repository, T), String> {
        let mut failure = None;
        for (via, target) in self.ways(place).await {
            let repository = self.repository(via, target, name);
            match probe(repository.clone()).await {
                Ok(found) => return Ok((repository, found)),
                Err(error) => failure = failure.or(Some(error.to_string())),
            }
        }
        let why = failure.unwrap_or_else(|| "none of its machines is left: add the target again".to_owned());
        Err(clean_line(&format!("{}: {why}", place.name(&self.node.site()))))
    }

    /// Asks all nodes. Returns their views, all places that may have repositories, and who did not answer.
    pub(super) async fn survey(self: &Arc<Self>) -> (Vec<NodeVolumesView>, Vec<Place>, Vec<String>) {
        let (board, state, now) = (board::latest(&self.node).await, self.node.site(), self.node.site_now());
        let mut places =
            Vec::from_iter(state.backup_targets().map(|target| Place::Target(target.name.clone())));
        let ask = |id: NodeId| {
            let (volumes, answers) = (self.clone(), board.answers(&id, now));
            async move {
                let status: Result<Status, String> = match id == volumes.node.id() {
                    true => Ok(volumes.status()),
                    false if !answers => Err("it does not answer".to_owned()),
                    false => volumes
                        .node
                        .request(id, kind::VOLUMES, &(), LIST_DEADLINE)
                        .await
                        .map_err(|e| e.to_string()),
                };
                (id, status)
            }
        };
        let asked =
            Vec::from_iter(state.nodes().values().filter(|node| node.present()).map(|node| ask(node.node)));
        let (mut views, mut unknown) = (Vec::<NodeVolumesView>::new(), Vec::new());
        for (id, status) in stream::iter(asked).buffered(AT_ONCE).collect::<Vec<_>>().await {
            let (Some(node), place) = (state.node(&id), Place::Node(id)) else { continue };
            let view = match status {
                Ok((view, holds)) => {
                    places.extend(holds.then_some(place));
                    // A node whose copy of the state lags has not begun yet, and must not pass for done.
                    let told = view.and_then(|view| serde_json::from_str(&view).ok());
                    told.or_else(|| super::wanted(&state, &id).map(|_| NodeVolumesView::default()))
                }
                Err(why) => {
                    unknown.push(clean_line(&format!("{}: {why}", place.name(&state))));
                    let problems = vec!["the node cannot be asked".to_owned()];
                    super::wanted(&state, &id)
                        .map(|_| NodeVolumesView { problems, ..NodeVolumesView::default() })
                }
            };
            let (host, cluster) =
                (node.host.to_string(), node.phase.cluster().map(Name::to_string).unwrap_or_default());
            views.extend(view.map(|view| NodeVolumesView { host, cluster, ..view }));
        }
        views.sort_by(|a, b| (&a.cluster, &a.host).cmp(&(&b.cluster, &b.host)));
        (views, places, unknown)
    }

    /// The repositories at a place, each with its sealed password if that can be read in time.
    async fn contents(self: Arc<Self>, place: Place) -> Result<Vec<(String, Option<Vec<u8>>)>, String> {
        let end = tokio::time::Instant::now() + LIST_DEADLINE;
        let listed =
            tokio::time::timeout_at(end, self.reach(&place, "", |it| async move { it.siblings().await }))
                .await;
        let (_, names) =
            listed.map_err(|_| format!("{}: it did not answer in time", place.name(&self.node.site())))??;
        let mut all = Vec::new();
        for name in names.into_iter().filter(|name| RepositoryName::parse(name).is_some()) {
            let read = self.reach(&place, &name, |it| async move { it.read(PASSWORD).await });
            let sealed = tokio::time::timeout_at(end, read).await.ok().and_then(|read| read.ok()?.1);
            all.push((name, sealed));
        }
        Ok(all)
    }

    /// The backups of all volumes of the site.
    pub async fn site_view(self: &Arc<Self>) -> VolumeBackupsView {
        let ((nodes, places, mut unknown), state) = (self.survey().await, self.node.site());
        let asked = Vec::from_iter(places.iter().map(|place| self.clone().contents(place.clone())));
        let mut repositories = BTreeMap::<String, RepositoryView>::new();
        for (place, contents) in
            places.iter().zip(stream::iter(asked).buffered(AT_ONCE).collect::<Vec<_>>().await)
        {
            for (name, sealed) in contents.map_err(|why| unknown.push(why)).unwrap_or_default() {
                let view = repositories
                    .entry(name.clone())
                    .or_insert_with(|| RepositoryView { name, ..RepositoryView::default() });
                view.places.push(place.name(&state));
                let Some(sealed) = sealed else { continue };
                let Some((about, _)) = qb_backup::describe_password(&sealed) else { continue };
                (view.host, view.cluster) = (about.host.to_string(), about.cluster.to_string());
                view.sealed_passwords.push(base64::engine::general_purpose::STANDARD.encode(sealed));
            }
        }
        let enabled =
            state.clusters().keys().filter(|name| state.volume_backups(name).is_some()).map(Name::to_string);
        VolumeBackupsView {
            v: 1,
            enabled: enabled.collect(),
            nodes,
            repositories: repositories.into_values().collect(),
            unknown,
        }
    }
}
