//! Repositories of restic at a target. restic itself never sees a target or its secret:
//!
//! ```text
//!   restic ──HTTP on loopback──> Server ──> Repository ──requests, in pieces──> Repositories ──> Store
//!          on the node that has the volumes             (over the mesh)         on the machine that holds the secret
//! ```
//!
//! The files have restic's own layout, so restic also reads them directly.
//!
//! | file | what |
//! |---|---|
//! | `mod.rs` | names, and the requests |
//! | `server.rs` | restic's REST protocol |
//! | `client.rs` | whole files, from requests that fit the mesh |
//! | `holder.rs` | answers the requests |
//! | `files.rs` | the files at each kind of target |

mod client;
mod files;
mod holder;
mod server;

use qb_model::{Digest, Name, NodeId, SiteId};
use serde::{Deserialize, Serialize};

pub use client::Repository;
pub use holder::Repositories;
pub use server::Server;

use crate::StoredCopy;

/// The file, beside restic's own, with the repository's sealed password.
pub const PASSWORD: &str = "password.backup";
/// restic's configuration. A repository exists once it has one.
const CONFIG: &str = "config";
/// The folders of restic's other files, which are named by their SHA-256. Locks are not stored: see [`Server`].
const KINDS: [&str; 4] = ["data", "index", "keys", "snapshots"];
/// Most bytes of a file. restic's packs have about 16 MiB.
const FILE_BYTES: u64 = 128 << 20;
/// Most bytes in one request or reply.
const PIECE: usize = 1 << 20;

fn is_hex(text: &str, length: usize) -> bool {
    text.len() == length && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The folder of a repository: `SITE.volumes-CLUSTER.NODE-PASSWORD`, with 16 digits each of the node's id and of the
/// password's digest. A node that has lost its password thus begins a new repository.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct RepositoryName(String);

impl RepositoryName {
    /// The name of a node's repository.
    pub fn new((site, id): (&Name, SiteId), cluster: &Name, node: NodeId, password: Digest) -> Self {
        let site = StoredCopy::site_of(site, id);
        Self(format!("{site}.volumes-{cluster}.{}-{}", hex(&node.0[..8]), hex(&password.0[..8])))
    }

    /// None unless [`Self::new`] can have made it.
    pub fn parse(text: &str) -> Option<Self> {
        let [site, cluster, ids] = text.split('.').collect::<Vec<_>>()[..] else { return None };
        let ((site, id), (node, password)) = (site.rsplit_once('-')?, ids.split_once('-')?);
        let are_names = [site, cluster.strip_prefix("volumes-")?].iter().all(|it| it.parse::<Name>().is_ok());
        (are_names && is_hex(id, 8) && is_hex(node, 16) && is_hex(password, 16))
            .then(|| Self(text.to_owned()))
    }

    /// Whether this node writes it.
    pub fn is_of(&self, site: (&Name, SiteId), cluster: &Name, node: NodeId) -> bool {
        let own = Self::new(site, cluster, node, Digest([0; 32]));
        own.0.rsplit_once('-').map(|(start, _)| start) == self.0.rsplit_once('-').map(|(start, _)| start)
    }

    /// Whether it names the password with this digest.
    pub fn has_password(&self, digest: Digest) -> bool {
        self.0.ends_with(&hex(&digest.0[..8]))
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The path below the target of a file, which is named as in restic's REST protocol. None for any other name.
    fn path(&self, file: &str) -> Option<String> {
        match file.split_once('/') {
            Some(("data", id)) if is_hex(id, 64) => Some(format!("{}/data/{}/{id}", self.0, &id[..2])),
            Some((kind, id)) if KINDS.contains(&kind) && is_hex(id, 64) => Some(format!("{}/{file}", self.0)),
            None if [CONFIG, PASSWORD].contains(&file) => Some(format!("{}/{file}", self.0)),
            _ => None,
        }
    }
}

/// What is asked about one repository. The order of the variants is a format.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Request {
    /// List the repositories. The one that the request is about does not matter.
    Repositories,
    /// List the files of a kind, after the one with this name.
    List(String, String),
    /// Read at most so many bytes of a file, from an offset.
    Read(String, u64, u64),
    /// Take the bytes that come with the request as the piece of a file at this offset.
    Upload(String, u64),
    /// Store an uploaded file of this size.
    Commit(String, u64),
    /// Delete a file.
    Delete(String),
}

impl Request {
    /// Whether it changes the repository.
    pub fn writes(&self) -> bool {
        matches!(self, Self::Upload(..) | Self::Commit(..) | Self::Delete(_))
    }

    /// Whether it reads only what any member of the site may know.
    pub fn is_public(&self) -> bool {
        matches!(self, Self::Repositories) || matches!(self, Self::Read(file, ..) if file == PASSWORD)
    }
}

/// The answer to a [`Request`]. The order of the variants is a format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The work goes on: send the same request again.
    Pending,
    /// It is done.
    Done,
    /// There is no such file.
    Missing,
    /// The size of the whole file. The bytes that were read come with the reply.
    Size(u64),
    /// Names and sizes in order, and whether more follow.
    Files(Vec<(String, u64)>, bool),
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn a_file_is_stored_whole_or_not_at_all_however_its_parts_arrive() {
        let (share, scratch) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let holder = Repositories::new(crate::Store::folder(share.path().into()), scratch.path().into());
        let repository =
            Repository::at(&holder, "lyon-01010101.volumes-prod.0202020202020202-0303030303030303");
        let bytes = Vec::from_iter((0..=250_u8).cycle().take(2 * PIECE + 1));
        let broken = futures::stream::iter([Ok(bytes.as_slice()), Err(std::io::Error::other("cut"))]);
        assert!(repository.write_from(CONFIG, broken).await.is_err());
        assert!(!repository.exists().await.unwrap());
        for (size, part) in [(1, 1), (PIECE, PIECE), (2 * PIECE, 70_001), (2 * PIECE + 1, 3 * PIECE)] {
            let parts = futures::stream::iter(bytes[..size].chunks(part).map(Ok));
            repository.write_from(CONFIG, parts).await.unwrap();
            assert!(repository.read(CONFIG).await.unwrap().unwrap() == bytes[..size], "{size} by {part}");
        }
    }

    #[test]
    fn no_name_leads_out_of_a_repository_or_into_another_nodes() {
        let (site, cluster): (Name, Name) = ("lyon".parse().unwrap(), "prod".parse().unwrap());
        let site = (&site, SiteId(Digest([1; 32])));
        let name = RepositoryName::new(site, &cluster, NodeId([2; 32]), Digest([3; 32]));
        assert_eq!(name.as_str(), "lyon-01010101.volumes-prod.0202020202020202-0303030303030303");
        assert_eq!(RepositoryName::parse(name.as_str()).as_ref(), Some(&name));
        assert!(name.is_of(site, &cluster, NodeId([2; 32])) && name.has_password(Digest([3; 32])));
        assert!(!name.is_of(site, &cluster, NodeId([4; 32])) && !name.has_password(Digest([4; 32])));
        assert!(!name.is_of(site, &"test".parse().unwrap(), NodeId([2; 32])));
        for other in [format!("a/{}", name.as_str()), format!("{}/", name.as_str()), "..".to_owned()] {
            assert_eq!(RepositoryName::parse(&other), None, "{other}");
        }
        let id = "ab".repeat(32);
        assert!(name.path(&format!("data/{id}")).unwrap().ends_with(&format!("/data/ab/{id}")));
        for file in ["", "../config", "data/..", "keys/", &format!("other/{id}"), &format!("data/{id}/")] {
            assert_eq!(name.path(file), None, "{file}");
        }
    }
}
