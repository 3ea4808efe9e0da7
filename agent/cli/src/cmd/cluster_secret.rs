//! Seals secrets to the control plane of a cluster. Its other members get the key from there.

use qb_backup::DataKey;
use qb_client::proof::verified::Need;
use qb_drivers::addons::secrets;
use qb_model::action::{AddonSecrets, ClusterSecret, SecretScope};
use qb_model::{Digest, Name, NodeId, SiteId};
use qb_orders::Site;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use zeroize::Zeroizing;

use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::local::files;

/// Bytes of data that an order carries itself. As base64 they leave a choice of a bundle room in a manifest.
pub(in crate::cmd) const INLINE_BYTES: usize = 16 * 1024;
/// The file of the key for checks, beside the configuration.
const CHECK_FILE: &str = "secret-checks.key";
/// The variable with a text that replaces that file, for pipelines and teams.
const CHECK_VARIABLE: &str = "QB_SECRET_CHECK_KEY";
/// Fewest characters of that text.
const CHECK_CHARACTERS: usize = 32;

/// The key by which this computer recognizes the secrets that it has sealed. It opens nothing.
fn check_key(ctx: &Ctx) -> Result<Zeroizing<[u8; 32]>, CliError> {
    if let Some(text) = std::env::var(CHECK_VARIABLE).ok().filter(|text| !text.is_empty()) {
        let text = Zeroizing::new(text);
        if text.trim().len() < CHECK_CHARACTERS {
            return Err(CliError::usage(format!(
                "{CHECK_VARIABLE} has fewer than {CHECK_CHARACTERS} characters, so it could be guessed."
            ))
            .remedy("set it to the output of: openssl rand -hex 32"));
        }
        return Ok(Zeroizing::new(Sha256::digest(text.trim().as_bytes()).into()));
    }
    let path = ctx.paths.config.with_file_name(CHECK_FILE);
    if !path.exists() {
        let written = files::write(&path, new_key()?.expose(), 0o600, true);
        // Another qb may have written it in the same moment.
        if !path.exists() {
            written.map_err(|error| {
                error.remedy(format!("make that folder writable, or set {CHECK_VARIABLE}"))
            })?;
        }
    }
    let bytes = Zeroizing::new(files::read_private(&path, 4_096)?);
    <[u8; 32]>::try_from(bytes.as_slice()).map(Zeroizing::new).map_err(|_| {
        CliError::failed(format!("{} is damaged.", path.display()))
            .remedy("delete it; each secret is then sealed once more")
    })
}

fn new_key() -> Result<DataKey, CliError> {
    DataKey::generate().map_err(|e| CliError::failed(e.to_string()))
}

/// The control plane nodes that the signed log shows.
async fn recipients(session: &Session<'_>, cluster: &Name) -> Result<Vec<NodeId>, CliError> {
    Ok(Site::verified(&*session.verified_exact().await?)?.control_plane(cluster))
}

/// The value of [`ClusterSecret::check`] for this data on this computer.
pub(in crate::cmd) fn check(ctx: &Ctx, scope: &SecretScope, data: &[u8]) -> Result<Digest, CliError> {
    Ok(qb_backup::secret_check(&*check_key(ctx)?, scope, data))
}

/// Whether a signed secret may stay: it was sealed with this computer's key for checks, has this data, and is sealed to
/// exactly the present control plane.
pub(in crate::cmd) async fn is_current(
    session: &Session<'_>,
    scope: &SecretScope,
    signed: &ClusterSecret,
    data: &[u8],
) -> Result<bool, CliError> {
    Ok(signed.check == check(session.ctx, scope, data)?
        && signed.holders.iter().map(|holder| holder.node).eq(recipients(session, &scope.cluster).await?))
}

/// Whether a node that a secret was sealed to is still in the control plane.
pub(in crate::cmd) async fn has_holder(
    session: &Session<'_>,
    cluster: &Name,
    signed: &ClusterSecret,
) -> Result<bool, CliError> {
    let present = recipients(session, cluster).await?;
    Ok(signed.holders.iter().any(|holder| present.contains(&holder.node)))
}

/// Data that is encrypted with a new key, which can be sealed to the nodes of any number of sites.
pub(in crate::cmd) struct Encrypted {
    key: DataKey,
    scope: SecretScope,
    check: Digest,
    pub(in crate::cmd) data: Vec<u8>,
}

fn cannot_seal(scope: &SecretScope, why: impl std::fmt::Display) -> CliError {
    CliError::failed(format!("Cannot seal the secret of {}: {why}.", scope.purpose))
}

impl Encrypted {
    pub(in crate::cmd) fn new(ctx: &Ctx, scope: SecretScope, plain: &[u8]) -> Result<Self, CliError> {
        let (key, check) = (new_key()?, check(ctx, &scope, plain)?);
        let data = key.encrypt(&scope, plain).map_err(|why| cannot_seal(&scope, why))?;
        Ok(Self { key, scope, check, data })
    }

    /// The secret without holders. Unless it `is_inline`, its data travels in a bundle.
    pub(in crate::cmd) fn secret(&self, is_inline: bool) -> ClusterSecret {
        let data = if is_inline { qb_backup::data_lines(&self.data) } else { Vec::new() };
        ClusterSecret { key: self.key.id(&self.scope), check: self.check, data, holders: Vec::new() }
    }

    /// The same for these nodes of a site.
    pub(in crate::cmd) fn sealed_to(
        &self,
        site: SiteId,
        nodes: &[NodeId],
        is_inline: bool,
    ) -> Result<ClusterSecret, CliError> {
        let holders = nodes.iter().map(|node| self.key.seal_to(site, &self.scope, *node));
        let holders = holders.collect::<Result<_, _>>().map_err(|why| cannot_seal(&self.scope, why))?;
        Ok(ClusterSecret { holders, ..self.secret(is_inline) })
    }
}

/// The verified site, after checking that a secret can be sealed to the control plane of its cluster.
///
/// # Errors
/// The cluster has no control plane node, or the signed log does not prove its members.
pub(in crate::cmd) async fn site_for(session: &Session<'_>, scope: &SecretScope) -> Result<Site, CliError> {
    let (cluster, verified) = (&scope.cluster, session.verified_exact().await?);
    let site = Site::verified(&verified)?;
    if !site.clusters.contains_key(cluster) {
        return Err(CliError::usage(format!("The site has no cluster {cluster}.")).remedy("qb cluster list"));
    }
    let nodes = site.control_plane(cluster);
    if nodes.is_empty() {
        return Err(CliError::refused(format!(
            "The secret of {} cannot be sealed, because {cluster} has no control plane node yet.",
            scope.purpose
        ))
        .remedy("attach one first: qb cluster attach --help"));
    }
    // Here already, since a plan shows the order to the door, too.
    session.source().confirm_nodes(&verified, &nodes.iter().copied().collect()).await?;
    if nodes.iter().any(|node| verified.newly_placed.contains(node)) {
        let confirmed = Box::pin(session.source().load_confirmed(Need::Latest)).await?;
        if Site::verified(&confirmed)?.control_plane(cluster) != nodes {
            let text = format!("The control plane of {cluster} has changed meanwhile. Nothing was signed.");
            return Err(CliError::refused(text).remedy("repeat the command"));
        }
    }
    Ok(site)
}

/// The sealed Secrets of an add-on.
pub(in crate::cmd) struct SealedObjects {
    /// For the order: append its lines to the manifest.
    pub(in crate::cmd) secrets: AddonSecrets,
    /// For the bundle: the encrypted data, if it has more than [`INLINE_BYTES`]. Such data is sealed anew each time.
    pub(in crate::cmd) file: Option<Vec<u8>>,
}

/// The Secrets as they are encrypted.
pub(in crate::cmd) fn secret_data(objects: &[Value]) -> Result<Zeroizing<Vec<u8>>, CliError> {
    secrets::to_data(objects).map(Zeroizing::new).map_err(|error| {
        CliError::usage(format!("{}.", crate::text::clean(&error.to_string()))).remedy("correct the manifest")
    })
}

/// The sealed Secrets that an add-on has now.
pub(in crate::cmd) async fn signed_secrets(
    session: &Session<'_>,
    (cluster, addon): (&Name, &Name),
) -> Result<Option<AddonSecrets>, CliError> {
    let site = session.verified_exact().await?;
    Ok(site.addons(cluster).get(addon).and_then(|(lines, _)| AddonSecrets::split(lines).1))
}

/// Seals the Secrets of an add-on; none if there are none. If they are small and unchanged, the result is the one
/// that is signed now.
///
/// # Errors
/// A Secret is not valid; or as [`site_for`].
pub(in crate::cmd) async fn seal_objects(
    session: &Session<'_>,
    (cluster, addon): (&Name, &Name),
    objects: &[Value],
) -> Result<Option<SealedObjects>, CliError> {
    if objects.is_empty() {
        return Ok(None);
    }
    let (scope, data) = (SecretScope::addon(cluster, addon), secret_data(objects)?);
    let (is_inline, names) = (data.len() <= INLINE_BYTES, objects.iter().map(secrets::name).collect());
    if let Some(AddonSecrets { sealed, .. }) = signed_secrets(session, (cluster, addon)).await?
        && is_inline
        && !sealed.data.is_empty()
        && is_current(session, &scope, &sealed, &data).await?
    {
        return Ok(Some(SealedObjects { secrets: AddonSecrets { names, sealed }, file: None }));
    }
    let nodes = site_for(session, &scope).await?.control_plane(cluster);
    let encrypted = Encrypted::new(session.ctx, scope, &data)?;
    let sealed = encrypted.sealed_to(session.site.config.id, &nodes, is_inline)?;
    Ok(Some(SealedObjects {
        secrets: AddonSecrets { names, sealed },
        file: (!is_inline).then_some(encrypted.data),
    }))
}
