//! Copies from a fleet's sites the bundles that its relay has lost. A site is not trusted: it may offer any file.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use qb_drivers::bundle::HEAD_BYTES;
use qb_model::fleet::summary::SiteInput;
use qb_model::{Digest, PublicKey, SiteId};
use qb_portal::paths;

use super::transfer::{self, Source};
use crate::cmd::bundle::fleet::stored;
use crate::cmd::bundle::fleet_bundle::FleetBundle;
use crate::cmd::bundle::usage;
use crate::cmd::fleet::sign::{is_open, member_report};
use crate::error::CliError;
use crate::fleet::FleetSession;
use crate::prompt::ask_yes_no;
use crate::text::{bytes, plural};

/// How many sites are asked for one bundle at most.
const MAX_ASKED: usize = 16;
/// How often a site that is busy is asked. Its gateway may have to fetch the file from another node first.
const ATTEMPTS: usize = 3;
/// The pause between those attempts.
const PAUSE: Duration = Duration::from_secs(1);
/// From how many sites a bundle is downloaded at most, if their copies are damaged or their lines fail.
const MAX_DOWNLOADS: usize = 3;
/// A bundle with more bytes needs a confirmation, since it may fill a shop's line for hours.
const LARGE_BYTES: u64 = 64 << 20;

/// Whether the fleet accepts a publisher.
type IsKnown = fn(&FleetSession<'_>, &PublicKey) -> bool;

/// Copies what clusters use by orders of the fleet, and what unfinished orders name. Warns of each bundle that an order may
/// need and the relay still lacks.
///
/// # Errors
/// The relay cannot be reached, or a bundle that a site offers was not copied. The others are copied all the same.
pub(in crate::cmd) async fn from_sites(
    fleet: &FleetSession<'_>,
    sites: &[SiteInput],
    is_known: IsKnown,
) -> Result<(), CliError> {
    let (awaited, out) = (Box::pin(usage::awaited(fleet, sites)).await?, &fleet.ctx.out);
    let mut users = BTreeMap::from_iter(awaited.keys().map(|digest| (*digest, BTreeSet::new())));
    for site in sites {
        for cluster in member_report(&fleet.log, site).iter().flat_map(|report| &report.clusters) {
            for digest in cluster.addons.values().filter_map(|addon| addon.bundle).chain(cluster.bundle) {
                users.entry(digest).or_default().insert(site.id);
            }
        }
    }
    for bundle in stored(fleet).await? {
        users.remove(&bundle.digest);
    }
    transfer::keep_only(fleet, &users.keys().copied().collect())?;
    let (mut copied, mut failure) = (0, None::<CliError>);
    for (digest, users) in users {
        let order = awaited.get(&digest).copied();
        // Reports name neither the agents' bundle nor one that a site has only downloaded.
        let may_have = |site: &&SiteInput| site.connected && (order.is_some() || users.contains(&site.id));
        let mut asked = Vec::from_iter(sites.iter().filter(may_have));
        asked.sort_by_cached_key(|site| {
            (
                !users.contains(&site.id),
                order.is_some_and(|seq| is_open(member_report(&fleet.log, site), seq)),
            )
        });
        asked.truncate(MAX_ASKED);
        // The digest does not cover the signature, so only the word of the fleet or of another site counts for the publisher.
        let is_accepted = |from: SiteId, key: &PublicKey| {
            let mut others = sites
                .iter()
                .filter(|site| site.id != from)
                .filter_map(|site| member_report(&fleet.log, site));
            is_known(fleet, key) || others.any(|report| report.publishers.contains(key))
        };
        match (Box::pin(copy(fleet, digest, &asked, is_accepted)).await, order) {
            (Ok(true), _) => copied += 1,
            (Ok(false), None) => {}
            (Ok(false), Some(order)) => out.print_err(&format!(
                "The relay lacks bundle {}, which a site may need for order {order}. Have an owner repeat the command when more sites are connected, or upload it: qb fleet bundle push FILE",
                digest.short()
            )),
            (Err(error), _) => {
                if let Some(earlier) = failure.replace(error) {
                    out.print_err(&earlier.lines().join("\n"));
                }
            }
        }
    }
    if copied > 0 {
        out.hint(&format!("Copied {} from sites to the relay.", plural(copied, "bundle")));
    }
    failure.map_or(Ok(()), Err)
}

/// Copies a bundle from one of these sites. Returns false if none offers it with an accepted publisher, or the user declines.
async fn copy(
    fleet: &FleetSession<'_>,
    digest: Digest,
    sites: &[&SiteInput],
    is_accepted: impl Fn(SiteId, &PublicKey) -> bool,
) -> Result<bool, CliError> {
    let (id, mut failures, mut warning) = (digest.short(), Vec::new(), None);
    for site in sites {
        let name = &site.name;
        let bundle = match offer(fleet, site.id, digest).await {
            Ok(Some(bundle)) if is_accepted(site.id, &bundle.publisher) => bundle,
            Ok(Some(FleetBundle { publisher, .. })) => {
                warning = Some(format!(
                    "Site {name} has bundle {id} by {publisher}, a publisher that the fleet does not accept. To accept it: qb bundle trust PUBLISHER KEY --all-sites"
                ));
                continue;
            }
            Ok(None) => continue,
            Err(error) => {
                warning = Some(format!("Site {name} could not be asked for bundle {id}. {}", error.text));
                continue;
            }
        };
        if failures.is_empty() && !is_confirmed(fleet, site, &bundle)? {
            return Ok(false);
        }
        match transfer::download(fleet, Source::Site(site.id), &bundle).await {
            Ok(file) => return transfer::upload(fleet, &file).await.map(|()| true),
            Err(error) => {
                failures.push(format!("Bundle {id} was not copied from site {name}. {}", error.text));
            }
        }
        if failures.len() == MAX_DOWNLOADS {
            break;
        }
    }
    if let Some(text) = failures.pop() {
        return Err(CliError::failed(text)
            .remedy("repeat the command, or upload its file: qb fleet bundle push FILE"));
    }
    if let Some(text) = warning {
        fleet.ctx.out.print_err(&text);
    }
    Ok(false)
}

/// The bundle as a site has it. None if it is not the fleet's there, the agents are of release 0.3, or the user lacks the role.
async fn offer(
    fleet: &FleetSession<'_>,
    site: SiteId,
    digest: Digest,
) -> Result<Option<FleetBundle>, CliError> {
    let (path, mut attempts) = (paths::fleet_bundle_at_site(&site.to_string(), &digest.to_string(), 0), 0);
    loop {
        let mut head = Vec::new();
        let collect = |piece: &[u8]| {
            head.extend_from_slice(piece);
            Ok(head.len() < HEAD_BYTES)
        };
        let Err(error) = fleet.client.download_while(&path, collect).await else {
            let bundle = FleetBundle::of_head(&head)?;
            return if bundle.digest == digest {
                Ok(Some(bundle))
            } else {
                Err(CliError::failed("It sent another bundle."))
            };
        };
        attempts += 1;
        match error.problem.as_ref().map(|problem| problem.status) {
            Some(403 | 404) => return Ok(None),
            Some(429 | 503) if attempts < ATTEMPTS => tokio::time::sleep(PAUSE).await,
            _ => return Err(error),
        }
    }
}

fn is_confirmed(fleet: &FleetSession<'_>, site: &SiteInput, bundle: &FleetBundle) -> Result<bool, CliError> {
    let (ctx, FleetBundle { name, version, size, .. }) = (fleet.ctx, bundle);
    if *size <= LARGE_BYTES || ctx.globals.yes {
        return Ok(true);
    }
    let what = format!("{name} {version} ({}) from site {}", bytes(*size), site.name);
    if ctx.can_prompt() {
        return ask_yes_no(&format!("Copy bundle {what} to the relay"));
    }
    ctx.out.print_err(&format!(
        "Bundle {what} is large, so it was not copied. Add --yes, or upload its file: qb fleet bundle push FILE"
    ));
    Ok(false)
}
