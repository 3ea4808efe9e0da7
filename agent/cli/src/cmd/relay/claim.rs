//! `qb relay org claim-sites`: brings sites back to a relay that has lost them, without reaching their networks.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use qb_model::{Digest, Name, PublicKey};
use qb_portal::fleet_move::claim_nonce;
use qb_portal::view::{OrgSiteView, SiteClaim};
use serde_json::json;

use crate::args::values;
use crate::client::Client;
use crate::cmd::fleet::{setup, upload};
use crate::context::{Ctx, Key};
use crate::door::RelayUrl;
use crate::error::CliError;
use crate::text::plural;

/// How long sites are waited for, unless `--wait` says otherwise. Agents connect again within a minute.
pub(in crate::cmd) const RETURN: Duration = Duration::from_secs(90);
/// The pause between two claims.
pub(in crate::cmd) const POLL: Duration = Duration::from_secs(1);
/// For how long one signature is used. A relay accepts it three times as long.
const PROOF_LIFE: Duration = Duration::from_secs(300);

/// `qb relay org claim-sites`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb relay org claim-sites acme --relay https://relay.example
  qb relay org claim-sites acme --relay https://relay.example --relay-key KEY --key ana
  qb relay org claim-sites acme --relay https://relay.example --wait=1h

It waits 90 seconds, and registers the sites that connect, that your key owns, and that have signed for this org.
Your key must have founded the site, or signed a change of its admins or relays. Sites that were removed from the
relay return, too. For the sites of a fleet, use `qb fleet repair`.")]
pub struct ClaimArgs {
    /// The org
    org: Name,
    /// The relay's address
    #[arg(long, value_name = "URL")]
    relay: RelayUrl,
    /// The relay's public key; without this, the key that answers is shown for you to compare
    #[arg(long, value_name = "KEY", allow_hyphen_values = true, value_parser = values::public_key)]
    relay_key: Option<PublicKey>,
}

/// A claim that is repeated while sites are waited for.
pub(in crate::cmd) struct Claim<'a> {
    key: &'a Key,
    relay: PublicKey,
    request: SiteClaim,
    /// When the request's proof was signed.
    signed: Option<Instant>,
}

impl<'a> Claim<'a> {
    /// For the sites of a fleet, or for those outside fleets. `relay` is the relay's key.
    pub(in crate::cmd) fn new(key: &'a Key, relay: PublicKey, org: &Name, fleet: Option<Digest>) -> Self {
        Self {
            key,
            relay,
            request: SiteClaim { org: org.clone(), fleet, proof: String::new() },
            signed: None,
        }
    }

    /// Has the relay register the key's sites when they connect, and returns those that the key has in the org so far.
    ///
    /// # Errors
    /// The relay cannot be reached, or the key does not belong to the org.
    pub(in crate::cmd) async fn send(&mut self, client: &Client) -> Result<Vec<OrgSiteView>, CliError> {
        if self.signed.is_none_or(|at| at.elapsed() >= PROOF_LIFE) {
            let nonce = claim_nonce(&self.request.org, self.request.fleet);
            self.request.proof =
                upload::proof((client, self.relay), self.key, nonce, "have the relay register your sites")?;
            self.signed = Some(Instant::now());
        }
        client.post("/v1/claims", &self.request).await
    }
}

pub(super) async fn run(ctx: &Ctx, args: ClaimArgs) -> Result<(), CliError> {
    let (key, org) = (setup::open_key(ctx)?, &args.org);
    let (client, relay_key) = setup::contact(ctx, &args.relay, args.relay_key).await?;
    let mut claim = Claim::new(&key, relay_key, org, None);
    let (started, mut seen) = (Instant::now(), BTreeSet::new());
    let sites = loop {
        let sites = claim.send(&client).await?;
        for site in sites.iter().filter(|site| seen.insert(site.id)) {
            ctx.out.hint(&format!("  {} is registered", site.name));
        }
        if ctx.globals.no_wait || started.elapsed() >= ctx.globals.wait.unwrap_or(RETURN) {
            break sites;
        }
        tokio::time::sleep(POLL).await;
    };
    if ctx.out.documents() {
        return ctx.out.document(&json!({"v": 1, "org": org, "sites": sites}));
    }
    ctx.out.hint(&format!(
        "Your key has {} in org {org}. The relay registers further ones for two more minutes; repeat the command for a site that is offline until then.",
        plural(sites.len(), "site")
    ));
    Ok(())
}
