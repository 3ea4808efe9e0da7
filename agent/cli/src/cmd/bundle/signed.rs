//! The site's bundles and copies of backups, as their signed manifests describe them. A door can hide one, but cannot
//! pass one off as another.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_drivers::addon_sets;
use qb_drivers::bundle::{HEAD_BYTES, Manifest, claimed_keys, peek, signed_by};
use qb_model::proofs::verified::VerifiedSite;
use qb_model::{Digest, Millis, Name, NodeId, Version};
use qb_portal::paths;
use qb_portal::view::{BundleView, ManifestView, StoredBackupView};

use crate::cmd::checked;
use crate::context::session::Session;
use crate::error::CliError;
use crate::sentence::Hosts;
use crate::text::begins;

/// What the user typed about a bundle. At doors before 0.3.0 each manifest takes a download, so only these are read.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::cmd) struct Wanted<'a> {
    /// The driver, or the bundle name of an add-on.
    pub name: Option<&'a str>,
    /// Its id or digest.
    pub id: Option<&'a str>,
    /// Its version.
    pub version: Option<&'a Version>,
}

impl Wanted<'_> {
    fn matches(self, bundle: &BundleView) -> bool {
        match self.id {
            Some(id) => begins(&bundle.digest, id),
            None => {
                self.name.is_none_or(|name| name == bundle.name.as_str())
                    && self.version.is_none_or(|version| *version == bundle.version)
            }
        }
    }

    /// Whether the user typed everything that an intent says about this bundle.
    fn describes(self, bundle: &BundleView) -> bool {
        self.name == Some(bundle.name.as_str())
            && self.version == Some(&bundle.version)
            && self.id.is_some_and(|id| id == bundle.digest.to_string())
    }
}

/// The beginnings of the site's files, by the digests of their manifests. Doors before 0.3.0 do not list them.
pub(super) async fn heads(session: &Session<'_>) -> Result<BTreeMap<Digest, Vec<u8>>, CliError> {
    let path = paths::manifests(&session.site.config.id.to_string());
    let listed: Vec<ManifestView> = session.api.client.get(&path).await?;
    let heads = listed.iter().filter_map(|view| STANDARD.decode(&view.head).ok());
    Ok(heads.filter_map(|head| Some((peek(&head).ok()?.0, head))).collect())
}

/// The bundle that begins with `head`; none if it is damaged or a backup. Its size is that of its artifacts.
fn describe(site: &VerifiedSite, head: &[u8]) -> Option<BundleView> {
    let (digest, manifest) = peek(head).ok().filter(|(_, read)| read.driver.as_str() != qb_backup::DRIVER)?;
    let publishers = site.trust.publishers();
    let signer = signed_by(head, &Vec::from_iter(publishers.keys().copied())).ok();
    let publisher = signer.and_then(|key| publishers.get(&key)).map(|publisher| publisher.name.clone());
    Some(BundleView {
        digest,
        size: manifest.size(),
        name: manifest.name,
        version: manifest.version,
        publisher,
    })
}

/// Whether a cluster or an add-on was ordered with this bundle, under this name and version.
fn is_in_use(site: &VerifiedSite, bundle: &BundleView) -> bool {
    site.clusters.iter().any(|(name, cluster)| {
        (&cluster.driver, &cluster.version, cluster.bundle) == (&bundle.name, &bundle.version, bundle.digest)
            || checked::addons(site, name, &[]).iter().any(|addon| {
                addon_sets::bundle_name(&addon.name) == bundle.name.as_str()
                    && addon.version.as_ref() == Some(&bundle.version)
                    && addon.bundle == Some(bundle.digest)
            })
    })
}

fn unproved(digest: &Digest) -> CliError {
    CliError::refused(format!(
        "This door lists {}, but has no validly signed manifest for it.",
        digest.short()
    ))
    .remedy("repeat the command, or connect to another machine with --door")
}

/// Of the bundles of one version, the one with most architectures is chosen, and then the latest build, which may have fixes.
pub(in crate::cmd) fn preference(manifest: &Manifest) -> (usize, Millis) {
    (manifest.architectures().count(), manifest.created_ms)
}

/// The site's verified bundles, at least the wanted ones, sorted by name, version and [`preference`].
///
/// # Errors
/// The door lists a wanted bundle that it cannot prove.
pub(in crate::cmd) async fn bundles(
    session: &Session<'_>,
    wanted: Wanted<'_>,
) -> Result<Vec<BundleView>, CliError> {
    let (site, listed) = (session.verified().await?, session.api.bundles().await?);
    #[cfg(mutant)]
    if qb_model::mutant::planted("bundles-from-door") {
        return Ok(listed);
    }
    let heads = heads(session).await.ok();
    let mut all = Vec::from_iter(heads.iter().flatten().filter_map(|(_, head)| describe(&site, head)));
    for bundle in listed.into_iter().filter(|bundle| wanted.matches(bundle)) {
        if heads.is_none() && (wanted.describes(&bundle) || is_in_use(&site, &bundle)) {
            all.push(bundle);
            continue;
        }
        if heads.is_none() && session.at_relay() {
            session.ctx.out.print_err(&format!(
                "Bundle {} {} is ignored: verifying it through a relay needs agents and relay of 0.3.0. To use it, connect to a machine with --door.",
                bundle.name, bundle.version
            ));
            continue;
        }
        if all.iter().all(|known| known.digest != bundle.digest) {
            all.extend(describe(&site, &session.api.bundle_beginning(&bundle.digest, HEAD_BYTES).await?));
        }
        let known = all.iter().find(|known| known.digest == bundle.digest);
        if known.is_none_or(|known| known.publisher.is_none() && bundle.publisher.is_some()) {
            return Err(unproved(&bundle.digest));
        }
    }
    let built = |digest: &Digest| Some(preference(&peek(heads.as_ref()?.get(digest)?).ok()?.1));
    all.sort_by_cached_key(|one| (one.name.clone(), one.version.clone(), built(&one.digest), one.digest));
    Ok(all)
}

/// The cluster and time of the copy with this digest that begins with `head`. None if it is not a backup that a present or
/// former node of the site has signed.
///
/// # Errors
/// The head is damaged, or belongs to another file.
pub(in crate::cmd) fn backup_of(
    nodes: &Hosts,
    digest: &Digest,
    head: &[u8],
) -> Result<Option<(Name, Millis)>, CliError> {
    let signer = claimed_keys(head).and_then(|keys| signed_by(head, &keys)).map_err(|_| unproved(digest))?;
    let (_, manifest) = peek(head).ok().filter(|(own, _)| own == digest).ok_or_else(|| unproved(digest))?;
    let is_backup = manifest.driver.as_str() == qb_backup::DRIVER && nodes.contains_key(&NodeId(signer.0));
    Ok(is_backup.then_some((manifest.name, manifest.created_ms)))
}

/// The copies of backups that a present or former node of the site has signed, with the cluster and time that it signed.
///
/// # Errors
/// The door cannot list them, or lists one that it cannot prove.
pub(in crate::cmd) async fn backups(session: &Session<'_>) -> Result<Vec<StoredBackupView>, CliError> {
    let (nodes, listed) = (session.verified().await?.hosts(), session.api.backups().await?);
    let (mut heads, mut all) = (heads(session).await.unwrap_or_default(), Vec::new());
    for copy in listed {
        let head = match heads.remove(&copy.digest) {
            Some(head) => head,
            // Doors before 0.3.0 list no manifests.
            None => session.api.bundle_beginning(&copy.digest, HEAD_BYTES).await?,
        };
        if let Some((cluster, taken)) = backup_of(&nodes, &copy.digest, &head)? {
            all.push(StoredBackupView { cluster, taken, ..copy });
        }
    }
    Ok(all)
}
