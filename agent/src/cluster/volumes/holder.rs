//! Answers requests for the repositories that this machine holds: at targets whose secret it has, and on its own disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use qb_model::standing::Target;
use qb_model::state::SiteState;
use qb_model::{Name, NodeId};
use qb_targets::Store;
use qb_targets::restic::{Repositories, RepositoryName, Request};

use super::Volumes;
use crate::cluster::backup_targets::OUTGOING;
use crate::cluster::successors;
use crate::context::files;
use crate::messages::{RepositoryAnswer, RepositoryRequest};

/// The folder, below the agent's state, of other nodes' repositories.
pub(super) const FOLDER: &str = "volumes";
/// The percent of the disk that must stay free. Below 15, the kubelet evicts pods.
const SPARE_PERCENT: u64 = 17;
/// The same for files other than data. They are small, and deleting old snapshots needs some.
const LAST_PERCENT: u64 = 5;

/// By the name of their target; none for this machine's disk.
pub(super) type Holders = Mutex<BTreeMap<Option<Name>, (Option<Target>, Arc<Repositories>)>>;

/// A node writes only its own repository, and only while owners want that. It reads another one only for a restore.
fn may_ask(state: &SiteState, from: NodeId, asked: &RepositoryRequest) -> bool {
    let (cluster, name) =
        (state.node(&from).and_then(|node| node.phase.cluster()), RepositoryName::parse(&asked.repository));
    let own = cluster
        .filter(|cluster| name.is_some_and(|name| name.is_of((state.name(), state.site()), cluster, from)));
    if asked.request.writes() {
        let policy = own.and_then(|cluster| state.volume_backups(cluster));
        return policy.is_some_and(|(policy, _)| asked.target.is_some() || policy.neighbours > 0);
    }
    let is_restored =
        state.volume_restore(&from).is_some_and(|(order, _)| order.repository == asked.repository);
    asked.request.is_public() || own.is_some() || is_restored
}

/// The percent of this machine's disk that must be free for a request; none if it needs no room. Every piece counts, since
/// a node chooses the names and sizes of its files.
fn spare_percent(request: &Request) -> Option<u64> {
    let Request::Upload(file, _) = request else { return None };
    Some(if file.starts_with("data/") { SPARE_PERCENT } else { LAST_PERCENT })
}

impl Volumes {
    fn holder(&self, state: &SiteState, name: Option<&Name>) -> Result<Arc<Repositories>, String> {
        let find = |name: &Name| {
            state.backup_targets().find(|target| target.name == *name).ok_or("the target was removed")
        };
        let (target, key) = (name.map(find).transpose()?, name.cloned());
        let mut holders = self.holders.lock();
        if let Some((_, holder)) = holders.get(&key).filter(|(opened, _)| opened.as_ref() == target) {
            return Ok(holder.clone());
        }
        let [own, scratch] = [FOLDER, OUTGOING].map(|name| self.node.config.state.join(name));
        let store = match target {
            Some(target) => {
                let secret = successors::open(&self.node, &target.url, &target.writers);
                let secret = secret.ok_or(
                    "the target's secret was not sealed or handed to this machine: add the target again",
                )?;
                Store::open(target, &secret).map_err(|e| e.to_string())?
            }
            None => files::make_dir(&own).map(|()| Store::folder(own)).map_err(|e| e.to_string())?,
        };
        files::make_dir(&scratch).map_err(|e| e.to_string())?;
        let holder = Repositories::new(store, scratch);
        holders.insert(key, (target.cloned(), holder.clone()));
        Ok(holder)
    }

    /// Answers a node's request.
    ///
    /// # Errors
    /// The node may not ask that, or the place fails.
    pub async fn serve(&self, from: NodeId, asked: RepositoryRequest) -> Result<RepositoryAnswer, String> {
        let holder = {
            let state = self.node.site();
            if !may_ask(&state, from, &asked) {
                return Err("no signed order lets this node use that repository".to_owned());
            }
            self.holder(&state, asked.target.as_ref())?
        };
        if let Some(spare) = spare_percent(&asked.request).filter(|_| asked.target.is_none()) {
            let free =
                files::free_percent(&self.node.config.state.join(FOLDER)).map_err(|e| e.to_string())?;
            if free < spare {
                return Err(format!(
                    "only {free} % of its disk are free, and {spare} % must stay: make room there"
                ));
            }
        }
        let answer = holder.handle(&asked.repository, asked.request, asked.bytes).await;
        answer.map(|(reply, bytes)| RepositoryAnswer { reply, bytes }).map_err(|e| e.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_upload_fills_the_disk_of_a_neighbour() {
        for (request, spare) in [
            (Request::Upload("data/a".to_owned(), 0), Some(17)),
            (Request::Upload("data/a".to_owned(), 1 << 20), Some(17)),
            (Request::Upload("index/a".to_owned(), 0), Some(5)),
            (Request::Delete("data/a".to_owned()), None),
        ] {
            assert_eq!(spare_percent(&request), spare, "{request:?}");
        }
    }
}
