//! Sealed backups of clusters in this node's store. Each is a bundle that the machine signed which took it.
//! `cluster/backup_copies.rs` makes them, and has other machines fetch them as they fetch any other bundle.
//!
//! | file | what it does |
//! |---|---|
//! | `backups/signer.rs` | decides whether a control plane node of the cluster signed a copy |
//! | `backups/retention.rs` | decides which copies stay |

mod retention;
mod signer;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Read as _, Seek as _};
use std::sync::Arc;

use qb_backup::{DRIVER, Description};
use qb_drivers::bundle::{ANY_ARCH, ArtifactKind, Label, Place, Tally, VerifiedHead};
use qb_model::dsse::Signer as _;
use qb_model::state::SiteState;
use qb_model::{Digest, Millis, Name, NodeId};
use qb_portal::view::StoredBackupView;

use super::push::Receiver;
use super::remote::{self, CHUNK_DEADLINE};
use super::{publish_arrival, start_fetch};
use crate::context::files::{self, FileError};
use crate::software::bundles::Bundles;
use retention::{Record, Stored};
use signer::Trust;

/// Bytes that are copied into the store at a time.
const PIECE: usize = 1 << 20;
/// Most bytes of `backups.json`: enough for 20,000 copies.
const RECORDS_BYTES: u64 = 4 << 20;

/// The beginning of a copy, unless it is damaged or its signer cannot have been a control plane node of its cluster.
pub(super) fn verify_head(bytes: &[u8], state: &SiteState) -> Option<VerifiedHead> {
    signer::verify(bytes, state).filter(|(_, trust)| *trust != Trust::Rejected).map(|(head, _)| head)
}

/// A copy in this node's store, with what the site's state says about its signer now. None for any other bundle.
fn read(bundles: &Bundles, digest: &Digest) -> Result<Option<(VerifiedHead, Trust)>, FileError> {
    Ok(bundles.store.head(digest)?.and_then(|(bytes, _)| signer::verify(&bytes, &bundles.node.site())))
}

/// What was recorded about the copies in this node's store. Without the file, as after an upgrade from 0.2.0, each copy
/// is judged by the site's state, and its 30 days begin anew.
fn records(bundles: &Bundles) -> BTreeMap<Digest, Record> {
    let bytes = files::read_bounded(&bundles.store.backups_file(), RECORDS_BYTES).ok().flatten();
    bytes.and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

/// This machine's own sealed backup of a cluster that was taken at that time: its digest and size. None if it has none.
pub(crate) fn own(bundles: &Bundles, cluster: &Name, taken: Millis) -> Option<(Digest, u64)> {
    let key = bundles.node.identity.key.public_key();
    bundles.store.list().into_iter().find_map(|digest| {
        let (head, _) = read(bundles, &digest).ok()??;
        let manifest = head.manifest();
        let is_own = manifest.name == *cluster && manifest.created_ms == taken && head.publisher() == key;
        is_own.then(|| (digest, head.file_size()))
    })
}

/// Records what the site's state says about each copy in this node's store. Returns the copies that stay, and those that
/// can be deleted. A bundle that cannot be read stays, since it may be a copy.
///
/// # Errors
/// The records cannot be written.
pub(super) fn review(bundles: &Bundles) -> Result<(BTreeSet<Digest>, BTreeSet<Digest>), FileError> {
    let (state, now, before) = (bundles.node.site(), bundles.node.site_now(), records(bundles));
    let (mut all, mut kept, mut after) = (Vec::new(), BTreeSet::new(), BTreeMap::new());
    for digest in bundles.store.list() {
        let recorded = before.get(&digest).copied();
        match read(bundles, &digest) {
            Ok(Some((head, trust))) => {
                let (cluster, taken) = (head.manifest().name.clone(), head.manifest().created_ms);
                let record = Record::update(recorded, trust, created_by(&state, &cluster, taken), now);
                after.insert(digest, record);
                all.push(Stored { digest, cluster, taken, signer: head.publisher(), record });
            }
            Ok(None) => {}
            Err(_) => {
                kept.insert(digest);
                after.extend(recorded.map(|record| (digest, record)));
            }
        }
    }
    if after != before {
        // Maps of digests and plain records always serialize.
        let bytes = serde_json::to_vec(&after).unwrap_or_default();
        files::write_atomic(&bundles.store.backups_file(), &bytes, 0o600)?;
    }
    kept.extend(retention::kept(&all, &state.deleted_backups(), now));
    let surplus = all.iter().map(|stored| stored.digest).filter(|digest| !kept.contains(digest)).collect();
    Ok((kept, surplus))
}

/// The intent that created the cluster of this name. None if there is none, or if it was created after `taken`.
fn created_by(state: &SiteState, cluster: &Name, taken: Millis) -> Option<Digest> {
    let intent = state.cluster(cluster)?.created.digest;
    state.intents().get(&intent).is_none_or(|live| live.at <= taken).then_some(intent)
}

/// Fetches a copy because the node `from` asks for it, if a control plane node of the copy's cluster signed it. Returns
/// whether this node has all of it.
///
/// # Errors
/// `from` is not a control plane node, or the disk cannot be read.
pub(crate) fn keep(bundles: &Arc<Bundles>, from: NodeId, digest: &Digest) -> Result<bool, String> {
    let state = bundles.node.site();
    let is_control_plane = state.node(&from).is_some_and(|record| {
        record.phase.cluster().is_some_and(|own| signer::is_control_plane(record, own))
    });
    if !is_control_plane {
        return Err("only control plane nodes may store copies of backups".to_owned());
    }
    let has = bundles.store.open_file(digest).map_err(|e| e.to_string())?.is_some();
    if !has && bundles.fetches.get(digest).is_none() {
        // On a slow line, the head takes longer than the sender waits for this answer. It asks again.
        let fetch = fetch_if_verified(Arc::clone(bundles), from, *digest);
        bundles.node.tasks.spawn(bundles.node.cancel.clone().run_until_cancelled_owned(fetch));
    }
    Ok(has)
}

async fn fetch_if_verified(bundles: Arc<Bundles>, from: NodeId, digest: Digest) {
    let head = remote::head_from(&bundles.node, &digest, from, CHUNK_DEADLINE).await;
    match head.map(|head| signer::verify(&head.bytes, &bundles.node.site())) {
        Ok(Some((_, Trust::Verified))) => drop(start_fetch(&bundles, &digest)),
        Ok(_) => {
            tracing::warn!(%from, %digest, "refused a copy that no control plane node of its cluster signed");
        }
        Err(why) => tracing::warn!(%from, %digest, "cannot fetch a copy of a backup: {why}"),
    }
}

/// Stores a sealed backup as a bundle that this machine signs. Returns its digest and size.
///
/// # Errors
/// The file cannot be read, or it is too large for the store.
pub(crate) fn store(bundles: &Bundles, backup: &Description, mut file: File) -> io::Result<(Digest, u64)> {
    let name = |text: &str| text.parse::<Name>().map_err(io::Error::other);
    let place = Place { path: "backup".parse().map_err(io::Error::other)?, executable: false };
    let mut tally = Tally::default();
    tally.add(name("backup")?, ArtifactKind::File(place), None, &mut file)?;
    let label = Label {
        name: backup.cluster.clone(),
        driver: name(DRIVER)?,
        version: backup.version.clone(),
        channel: name("stable")?,
        arch: ANY_ARCH.to_owned(),
        created_ms: backup.taken,
        min_agent: "0.2.0".parse().map_err(io::Error::other)?,
    };
    let head = tally.finish(label).map_err(io::Error::other)?.sign(&[&bundles.node.identity.key]);
    let mut receiver = Receiver::signed_by(bundles, vec![bundles.node.identity.key.public_key()]);
    receiver.write(&head).map_err(io::Error::other)?;
    file.rewind()?;
    let mut piece = vec![0; PIECE];
    loop {
        match file.read(&mut piece)? {
            0 => break,
            read => receiver.write(&piece[..read]).map_err(io::Error::other)?,
        }
    }
    let digest = receiver.finish().map_err(io::Error::other)?;
    publish_arrival(bundles, &digest);
    let size = bundles.store.head(&digest).ok().flatten().map_or(0, |(_, size)| size);
    Ok((digest, size))
}

/// All copies of backups in the site that count, newest first, with the machines that keep them.
pub(crate) async fn list(bundles: &Arc<Bundles>) -> Vec<StoredBackupView> {
    list_with_trust(bundles).await.into_iter().map(|(view, _)| view).collect()
}

/// Those of [`list`] whose signer is a control plane node of their cluster now. Only these go to targets.
pub(crate) async fn list_verified(bundles: &Arc<Bundles>) -> Vec<StoredBackupView> {
    let all = list_with_trust(bundles).await.into_iter();
    all.filter(|(_, trust)| *trust == Trust::Verified).map(|(view, _)| view).collect()
}

async fn list_with_trust(bundles: &Arc<Bundles>) -> Vec<(StoredBackupView, Trust)> {
    let (node, own, recorded) = (&bundles.node, bundles.store.list(), records(bundles));
    let holders = remote::holders(node).await;
    let remote = remote::heads_at(bundles, &holders, &own).await;
    let (board, state) = (crate::monitor::board::latest(node).await, node.site());
    let others = |digest: Digest| holders.get(&digest).into_iter().flatten().copied();
    let here =
        own.iter().filter_map(|digest| read(bundles, digest).ok().flatten()).filter(|(head, trust)| {
            recorded.get(&head.digest()).map_or(*trust, |record| record.trust.max(*trust)) != Trust::Rejected
        });
    let elsewhere =
        remote.iter().filter_map(|head| signer::verify(&head.bytes, &state)).filter(|(head, trust)| {
            signer::counts_remotely(*trust, NodeId(head.publisher().0), others(head.digest()))
        });
    let mut all = Vec::new();
    for (head, trust) in here.chain(elsewhere) {
        let (digest, manifest) = (head.digest(), head.manifest());
        let machines = others(digest).chain(own.contains(&digest).then(|| node.id()));
        let mut machines: Vec<_> =
            machines.filter_map(|node| Some(state.node(&node)?.host.clone())).collect();
        machines.sort();
        let upkeeps = board
            .iter()
            .filter_map(|heard| heard.report.upkeep.as_ref())
            .filter(|upkeep| upkeep.cluster == manifest.name);
        let read_back =
            upkeeps.flat_map(|upkeep| &upkeep.backups).find(|backup| backup.taken == manifest.created_ms);
        let view = StoredBackupView {
            digest,
            cluster: manifest.name.clone(),
            taken: manifest.created_ms,
            version: manifest.version.clone(),
            size: head.file_size(),
            machines,
            keys: read_back.and_then(|backup| backup.keys),
            revision: read_back.map(|backup| backup.revision),
            targets: Vec::new(),
        };
        all.push((view, trust));
    }
    all.sort_by(|(a, _), (b, _)| (&a.cluster, b.taken, a.digest).cmp(&(&b.cluster, a.taken, b.digest)));
    all
}

/// Writes the sealed backup that a stored bundle holds. Blocks.
///
/// # Errors
/// The bundle is missing or damaged, or no control plane node of its cluster signed it.
pub(crate) fn unwrap(bundles: &Bundles, digest: &Digest, to: &mut dyn io::Write) -> io::Result<()> {
    let file = bundles.store.open_file(digest).map_err(io::Error::other)?.ok_or(io::ErrorKind::NotFound)?;
    let Some((head, Trust::Verified)) = read(bundles, digest).map_err(io::Error::other)? else {
        return Err(io::Error::other(
            "its newest backup is not from a node of its control plane; take one with qb cluster backup",
        ));
    };
    let bundle = qb_exec::Bundle::open(file, &[head.publisher()], digest).map_err(io::Error::other)?;
    let mut contents = bundle.contents();
    let mut backup = contents.artifact(0).ok_or(io::ErrorKind::UnexpectedEof)?;
    io::copy(&mut backup, to)?;
    backup.finish()
}
