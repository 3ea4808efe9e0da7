//! The door at which somebody logs in, and the provider that it names. Nothing that it says is verified yet.

use std::str::FromStr;

use qb_model::action::SsoFlow;
use qb_model::{Millis, NodeId, SiteId};
use qb_portal::paths;
use qb_portal::view::{LoginView, SsoLogins};

use super::LoginArgs;
use crate::client::Client;
use crate::client::connect::{self, Target};
use crate::context::{Ctx, CurrentSite, Key};
use crate::door::{Door, DoorError, RelayUrl};
use crate::error::CliError;
use crate::local::memory::Memory;
use crate::local::sso::{self as store, Identity, ProviderClient};
use crate::proof::verified::cached_trust;
use crate::text::{clean, now};

/// A door as people type it: a relay needs no prefix, since a machine is named by IP address and port.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address(pub Door);

impl FromStr for Address {
    type Err = DoorError;
    fn from_str(text: &str) -> Result<Self, DoorError> {
        if text.starts_with("unix:") || text.starts_with("relay:") {
            return text.parse().map(Self);
        }
        let url = if text.contains("://") { text.to_owned() } else { format!("https://{text}") };
        url.parse().or_else(|_| url.parse::<RelayUrl>().map(Door::Relay)).map(Self)
    }
}

/// A connection to a door.
pub(super) struct Entrance {
    pub(super) client: Client,
    /// The site, unless the user named only a relay or an org.
    pub(super) site: Option<SiteId>,
    /// The same, if this computer has it.
    pub(super) known: Option<CurrentSite>,
    /// The node that proved its key, at a machine's door.
    node: Option<NodeId>,
}

/// The site of the configuration with this id.
pub(super) fn configured(ctx: &Ctx, id: SiteId) -> Option<CurrentSite> {
    let (name, config) = ctx.config.site.iter().find(|(_, site)| site.id == id)?;
    Some(CurrentSite { name: name.clone(), config: config.clone() })
}

/// The site that `--site` names by its name on this computer or by its id.
fn named_site(ctx: &Ctx) -> Option<SiteId> {
    let name = ctx.globals.site.as_ref()?;
    ctx.config.site.get(name).map(|site| site.id).or_else(|| name.as_str().parse().ok())
}

impl Entrance {
    /// Connects to the address on the command line, or to a door of the current site.
    pub(super) async fn open(ctx: &Ctx, args: &LoginArgs) -> Result<Self, CliError> {
        let typed = args.address.as_ref().map(|address| &address.0).or(ctx.globals.door.as_ref());
        let (site, doors) = match (typed, named_site(ctx)) {
            (Some(door @ Door::Https(address)), None) => {
                let site = connect::site_at(*address)
                    .await
                    .map_err(|cause| unreachable(&[format!("{door}: {cause}")]))?;
                (Some(site), vec![door.clone()])
            }
            (Some(door), site)
                if site.is_some() || args.address.is_some() || ctx.config.current.is_none() =>
            {
                (site, vec![door.clone()])
            }
            (_, site) => {
                let current = site.and_then(|id| configured(ctx, id)).map_or_else(|| ctx.current_site(), Ok);
                let current = current.map_err(|error| {
                    error.remedy(
                        "give the address of your relay: qb login https://relay.example --site SITE-ID",
                    )
                })?;
                (Some(current.config.id), ctx.doors(&current))
            }
        };
        let known = site.and_then(|id| configured(ctx, id));
        let mut memory = Memory::default();
        if let Some(known) = &known {
            memory = Memory::load(&ctx.paths.memory(&known.name))?;
            memory.nodes.extend(&known.config.known_nodes);
        }
        // Only a machine's certificate is compared with the site.
        let target = |door| Target { door, site: site.unwrap_or(connect::NO_SITE), memory: memory.clone() };
        let mut targets = Vec::from_iter(doors.into_iter().map(target));
        let (at, connection) = connect::race(&targets).await.map_err(|failed| unreachable(&failed.causes))?;
        let node = connection.node.map(|(node, _)| node);
        Ok(Self {
            client: Client::new(targets.swap_remove(at), connection, ctx.out.clone()),
            site,
            known,
            node,
        })
    }

    /// The provider to log in at.
    pub(super) async fn provider(&self, ctx: &Ctx, args: &LoginArgs) -> Result<ProviderClient, CliError> {
        let door = self.client.door();
        let subject = self.site.map(|id| id.to_string()).or(args.org.as_ref().map(ToString::to_string));
        let listed = match self.client.get::<SsoLogins>(&paths::sso_logins(subject.as_deref())).await {
            Err(error) if error.problem.as_ref().is_some_and(|it| matches!(it.status, 401 | 404)) => {
                let text = format!("{door} does not support single sign-on.");
                return Err(CliError::refused(text).remedy("its operator upgrades it to release 0.3"));
            }
            listed => listed?.providers,
        };
        let has_provider = !listed.is_empty();
        let offered = Vec::from_iter(listed.into_iter().filter_map(|it| {
            let (issuer, secret, ca_certificates) = (it.issuer, it.cli_client_secret, it.ca_certificates);
            let (id, scopes, prefers_implicit) =
                (it.cli_client?, it.scopes, it.portal_flow == SsoFlow::Implicit);
            Some(ProviderClient { issuer, id, secret, scopes, ca_certificates, prefers_implicit })
        }));
        if offered.is_empty() {
            return Err(match (has_provider, subject) {
                (true, _) => CliError::refused("Single sign-on is set up for the portal only.")
                    .remedy("an owner types: qb sso set --cli-client ID"),
                (false, Some(subject)) => {
                    let subject = self.known.as_ref().map_or(subject, |site| site.name.to_string());
                    CliError::refused(format!("{door} knows no single sign-on for {subject}."))
                        .remedy("check the site's id or the org's name; an owner sets it up with: qb sso set")
                }
                (false, None) => CliError::usage(format!("{door} needs to know where you want to log in."))
                    .remedy("add --site SITE-ID or --org ORG; an owner finds the command in: qb sso show"),
            });
        }
        let known = if args.new_provider { Vec::new() } else { self.known_providers(ctx) };
        choose_provider(offered, &known)
    }

    /// The providers of the site, or else of all sites with this door, as this computer knows them.
    fn known_providers(&self, ctx: &Ctx) -> Vec<ProviderClient> {
        let sites = ctx.config.site.keys().filter_map(|name| ctx.site(name).ok());
        let is_meant = |site: &CurrentSite| match self.site {
            Some(id) => site.config.id == id,
            None => site.config.doors.contains(self.client.door()),
        };
        sites.filter(is_meant).filter_map(|site| known_provider(ctx, &site)).collect()
    }

    /// Logs in, and returns who the door takes the user for. A socket has no logins.
    pub(super) async fn log_in(&mut self, ctx: &Ctx, key: &Key) -> Result<Option<Identity>, CliError> {
        let server = match (self.node, self.client.door().relay()) {
            (Some(node), _) => node.public_key(),
            (None, None) => return Ok(None),
            (None, Some(url)) => {
                let pinned = match &self.known {
                    Some(site) => ctx.pinned(site, url, &Memory::load(&ctx.paths.memory(&site.name))?),
                    None => None,
                };
                match pinned {
                    Some(key) => key,
                    None => self.client.challenge().await?.server_key,
                }
            }
        };
        Ok(self.client.open_session(key, server, now()).await?.and_then(identity))
    }
}

fn identity(view: LoginView) -> Option<Identity> {
    let sso = view.sso?;
    let (role, expires_ms) = (sso.has_role.then_some(view.role), Millis(sso.expires_ms));
    Some(Identity { admin: view.admin, username: sso.username, groups: sso.groups, role, expires_ms })
}

/// A site's provider by its trust log as it was last verified, or else by the last login.
pub(super) fn known_provider(ctx: &Ctx, site: &CurrentSite) -> Option<ProviderClient> {
    let verified =
        cached_trust(&ctx.library(), site).and_then(|trust| ProviderClient::of(&trust.sso()?.provider));
    verified.or_else(|| Some(store::of_site(&ctx.paths, site.config.id).ok()??.provider))
}

/// Chooses among the providers that a door offers. A door must not swap a known one: it could lead the user to a false login
/// page, or obtain a token for another application.
///
/// # Errors
/// The door offers none of the known ones, or several.
pub fn choose_provider(
    mut offered: Vec<ProviderClient>,
    known: &[ProviderClient],
) -> Result<ProviderClient, CliError> {
    let describe = |it: &ProviderClient| format!("{} (client {})", clean(&it.issuer), clean(&it.id));
    let is_known = |it: &ProviderClient| known.iter().any(|known| known.is_same(it));
    if let (Some(old), Some(new), false) = (known.first(), offered.first(), offered.iter().any(is_known)) {
        let (old, new) = (describe(old), describe(new));
        let text = match old == new {
            true => {
                format!("The door names other certificate authorities for {new} than this computer knows.")
            }
            false => format!("The door names the provider {new}, but this computer knows {old}."),
        };
        return Err(
            CliError::refused(text).remedy("ask an owner; if they changed it: qb login --new-provider")
        );
    }
    offered.retain(|it| known.is_empty() || is_known(it));
    match offered.split_first() {
        Some((first, rest)) if rest.iter().all(|it| it.is_same(first)) => Ok(first.clone()),
        _ => {
            Err(CliError::usage("The sites at this door use different providers.")
                .remedy("add --site SITE-ID"))
        }
    }
}

fn unreachable(causes: &[String]) -> CliError {
    CliError::unreachable(format!("Cannot connect: {}.", clean(&causes.join("; "))))
        .remedy("check the address")
}
