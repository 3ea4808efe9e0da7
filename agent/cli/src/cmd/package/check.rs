//! Compares a site's package with the vendor's package and the relays that the site trusts.

use qb_model::charter::CharterRelay;
use qb_package::{Arch, Format};
use qb_portal::paths;

use crate::context::{Ctx, CurrentSite};
use crate::door::RelayUrl;
use crate::error::{CliError, Exit};
use crate::proof::audit;

use super::site_package::SitePackage;
use super::vendor::{FromArgs, VendorPackage, download, relay, route, vendor_package};

/// Checks a package: its site, the relays that it names, and that the rest equals the vendor's package.
pub(super) async fn check(
    ctx: &Ctx,
    current: &CurrentSite,
    package: &SitePackage,
    from: &VendorPackage,
) -> Result<(), CliError> {
    package.check_site(&current.name, current.config.id)?;
    let charter = ctx.charter(current)?;
    if let Some(first) = package.untrusted_relays(&charter.body().relays).first() {
        // Owners may have added relays since the founding. These are in the site's log only.
        let trusted = trusted_relays(ctx).await.map_err(|error| match error.exit {
            Exit::Unreachable => {
                let text = format!(
                    "The package names the relay {}, which is not in the site's charter. Cannot check whether {} \
                     trusts it now: the site cannot be reached.",
                    first.url, current.name
                );
                CliError::unreachable(text).remedy("qb doctor")
            }
            _ => error,
        })?;
        if let Some(untrusted) = package.untrusted_relays(&trusted).first() {
            return Err(package.untrusted_relay(&current.name, untrusted));
        }
    }
    package.check_vendor(&from.vendor)
}

/// The relays that the site trusts now, according to its log.
async fn trusted_relays(ctx: &Ctx) -> Result<Vec<CharterRelay>, CliError> {
    let trust = audit::trust_state(&*ctx.session().await?).await?;
    let relay = |(key, relay): (&qb_model::PublicKey, &qb_model::trust::Relay)| CharterRelay {
        url: relay.url.clone(),
        key: *key,
    };
    Ok(trust.relays().iter().map(relay).collect())
}

/// Downloads the site's package from a relay and checks it.
pub(super) async fn download_verified(
    ctx: &Ctx,
    current: &CurrentSite,
    args: &FromArgs,
    format: Format,
    arch: Arch,
) -> Result<(RelayUrl, SitePackage, VendorPackage), CliError> {
    let (url, client) = relay(ctx, args).await?;
    let path = paths::package(&current.config.id.to_string(), route(format, arch));
    let package = SitePackage::read(download(&client, &path).await?.to_vec())?;
    let from = vendor_package(ctx, args, format, arch).await?;
    check(ctx, current, &package, &from).await?;
    Ok((url, package, from))
}
