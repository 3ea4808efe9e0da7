//! `qb relay org`: a company at a relay. None of this changes a site, so nothing is signed but the login.

use std::io::IsTerminal as _;

use hyper::Method;
use qb_model::{Name, PublicKey};
use qb_portal::view::{
    InvitationView, JoinRequest, JoinedView, MetricsTokenView, OrgRole, OrgView, RoleRequest,
};

use crate::client::Client;
use crate::cmd::admin::public_key;
use crate::context::Ctx;
use crate::door::RelayUrl;
use crate::error::CliError;
use crate::fleet::relay_client;
use crate::follow::watch::{Listing, print_once};
use crate::local::keyfile::Kind;
use crate::prompt;
use crate::text::clean;

/// The verbs of `qb relay org`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:\n  qb relay org list\n  qb relay org invite acme\n  qb relay org join")]
pub enum OrgCommand {
    /// List your orgs with their keys and sites
    #[command(after_help = "Examples:
  qb relay org list
  qb relay org list -o json
  qb relay org list --door relay:https://relay.example")]
    List,
    /// Print a link that lets one key join an org within seven days
    #[command(after_help = "Examples:
  qb relay org invite acme
  qb relay org invite acme --role owner
  qb relay org invite acme -o json")]
    Invite {
        /// The org
        org: Name,
        /// A member registers sites; an owner also manages the org
        #[arg(long, value_name = "member|owner", default_value = "member")]
        role: OrgRole,
    },
    /// Revoke the pending invitations of an org
    #[command(after_help = "Examples:
  qb relay org uninvite acme
  qb relay org uninvite acme -q
  qb relay org uninvite acme --door relay:https://relay.example")]
    Uninvite {
        /// The org
        org: Name,
    },
    /// Join an org with your key; the invitation's link is asked for, or read from stdin
    #[command(after_help = "Examples:
  qb relay org join
  qb relay org join --key ana
  qb relay org join -o json")]
    Join,
    /// Print a new token with which Prometheus reads the metrics of an org; the previous token stops working
    #[command(after_help = "Examples:
  qb relay org metrics-token acme
  qb relay org metrics-token acme -o json
  qb relay org metrics-token acme --revoke")]
    MetricsToken {
        /// The org
        org: Name,
        /// Revoke the token without creating a new one
        #[arg(long)]
        revoke: bool,
    },
    /// Give a key of an org another role
    #[command(after_help = "Examples:
  qb relay org set-role acme KEY owner
  qb relay org set-role acme KEY member
  qb relay org set-role acme KEY member -q")]
    SetRole {
        /// The org
        org: Name,
        /// The public key, as qb relay org list shows it
        #[arg(id = "member", value_name = "KEY", allow_hyphen_values = true, value_parser = public_key::of_person)]
        key: PublicKey,
        /// The new role
        #[arg(value_name = "member|owner")]
        role: OrgRole,
    },
    /// Remove a key from an org; its sites stay
    #[command(after_help = "Examples:
  qb relay org remove-key acme KEY
  qb relay org remove-key acme KEY -q
  qb relay org remove-key acme KEY --door relay:https://relay.example")]
    RemoveKey {
        /// The org
        org: Name,
        /// The public key, as qb relay org list shows it
        #[arg(id = "member", value_name = "KEY", allow_hyphen_values = true, value_parser = public_key::of_person)]
        key: PublicKey,
    },
    /// Register your sites again at a relay that has lost its database, without reaching their networks
    ClaimSites(super::claim::ClaimArgs),
    /// Delete the relay's data about a site that no longer exists
    #[command(after_help = "Examples:
  qb relay org remove-site lyon
  qb relay org remove-site lyon --confirm lyon
  qb relay org remove-site lyon --door relay:https://relay.example")]
    RemoveSite {
        /// The site's name or id at the relay
        #[arg(value_name = "SITE", allow_hyphen_values = true)]
        name: String,
    },
}

pub(super) async fn run(ctx: &Ctx, verb: OrgCommand) -> Result<(), CliError> {
    let done = match verb {
        OrgCommand::Join => return join(ctx).await,
        OrgCommand::ClaimSites(args) => return Box::pin(super::claim::run(ctx, args)).await,
        OrgCommand::List => return list(ctx, connect(ctx).await?.get("/v1/orgs").await?),
        OrgCommand::Invite { org, role } => {
            let path = format!("/v1/orgs/{org}/invitations");
            let made: InvitationView = connect(ctx).await?.post(&path, &RoleRequest { role }).await?;
            if ctx.out.documents() { ctx.out.document(&made) } else { ctx.out.print(&clean(&made.link)) }?;
            format!(
                "This link lets one key join {org} as {}, and expires in seven days. The recipient opens it in a browser, or runs: qb relay org join",
                role.word()
            )
        }
        OrgCommand::Uninvite { org } => {
            connect(ctx).await?.change(Method::DELETE, &format!("/v1/orgs/{org}/invitations"), &()).await?;
            format!("No invitation to {org} is open.")
        }
        OrgCommand::MetricsToken { org, revoke } => {
            let (client, path) = (connect(ctx).await?, format!("/v1/orgs/{org}/metrics-token"));
            if revoke {
                client.change(Method::DELETE, &path, &()).await?;
                format!("The org {org} has no metrics token.")
            } else {
                let made: MetricsTokenView = client.post(&path, &()).await?;
                if ctx.out.documents() {
                    ctx.out.document(&made)
                } else {
                    ctx.out.print(&clean(&made.token))
                }?;
                format!(
                    "Have Prometheus scrape {} with this bearer token. It is shown only once.",
                    clean(&made.url)
                )
            }
        }
        OrgCommand::SetRole { org, key, role } => {
            connect(ctx)
                .await?
                .change(Method::POST, &format!("/v1/orgs/{org}/keys/{key}"), &RoleRequest { role })
                .await?;
            format!("The key is {} of {org}.", role.word())
        }
        OrgCommand::RemoveKey { org, key } => {
            connect(ctx).await?.change(Method::DELETE, &format!("/v1/orgs/{org}/keys/{key}"), &()).await?;
            format!("The key no longer belongs to {org}.")
        }
        OrgCommand::RemoveSite { name } => {
            confirm(ctx, &name)?;
            let client = connect(ctx).await?;
            let site = expand_short_id(&client.get::<Vec<OrgView>>("/v1/orgs").await?, &name)?;
            client.change(Method::DELETE, &format!("/v1/register/{site}"), &()).await?;
            format!(
                "The relay has deleted its data about {name}. To register the site again: qb relay register"
            )
        }
    };
    ctx.out.hint(&done);
    Ok(())
}

/// Logs in at the relay that `--door` or `--site` names, else at that of the current fleet or site.
async fn connect(ctx: &Ctx) -> Result<Client, CliError> {
    if ctx.has_fleet() && ctx.globals.site.is_none() && ctx.globals.door.is_none() {
        return Ok(ctx.fleet_as_known().await?.client.with_same_login());
    }
    let current = ctx.current_site()?;
    let mut doors = ctx.doors(&current);
    doors.retain(|door| door.relay().is_some());
    if doors.is_empty() {
        return Err(CliError::usage(
            "Organisations are managed at a relay, but this site has no relay door.",
        )
        .remedy("name one: --door relay:https://HOST"));
    }
    Ok(ctx.session_at(current, doors).await?.into_parts().1)
}

/// Replaces a site's short id by its full id, which relays of every release accept. Other text is returned unchanged.
fn expand_short_id(orgs: &[OrgView], text: &str) -> Result<String, CliError> {
    let sites = orgs.iter().flat_map(|org| &org.sites);
    let found: Vec<_> = sites.filter(|site| site.id.short() == text || site.name.as_str() == text).collect();
    match found[..] {
        _ if found.iter().all(|site| site.id.short() != text) => Ok(text.to_owned()),
        [site] => Ok(site.id.to_string()),
        _ => Err(CliError::usage(format!("{text} matches several sites."))
            .remedy("type the full id: qb relay org list -o json")),
    }
}

fn confirm(ctx: &Ctx, site: &str) -> Result<(), CliError> {
    if site.is_empty() || !site.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
        return Err(CliError::usage(format!("{} is not a valid site name or id.", clean(site)))
            .remedy("qb relay org list"));
    }
    let typed = match &ctx.globals.confirm {
        None if ctx.can_prompt() => {
            prompt::read_line(&format!("This deletes waiting intents, too. Type {site} to continue: "))?
        }
        given => given.clone().unwrap_or_default(),
    };
    if typed.trim() != site {
        return Err(CliError::usage("Nothing was removed.").remedy(format!("confirm it: --confirm {site}")));
    }
    Ok(())
}

fn list(ctx: &Ctx, orgs: Vec<OrgView>) -> Result<(), CliError> {
    let mut text = String::new();
    for org in &orgs {
        text +=
            &format!("{}: you are {}; it may have {} sites\n", org.name, org.role.word(), org.sites_quota);
        text.extend(
            org.members.iter().map(|member| format!("  key   {}  {}\n", member.key, member.role.word())),
        );
        for site in &org.sites {
            text += &format!(
                "  site  {}  {}, {}\n",
                site.id.short(),
                site.name,
                if site.connected { "connected" } else { "not connected" }
            );
        }
    }
    let footer =
        orgs.is_empty().then(|| "Your key belongs to no org there.  Next: qb relay org join".to_owned());
    let items = orgs.into_iter().map(|org| (org.name.to_string(), org)).collect();
    print_once(ctx, &Listing { items, text, footer, lines: Vec::new() }, true)
}

/// Relay and token of an invitation's link, among the words of what was pasted.
fn parse_link(words: &[String]) -> Option<(RelayUrl, String)> {
    let (url, token) = words
        .iter()
        .find_map(|word| word.trim_matches(['<', '>', '"', '\'', '.', ',']).split_once("/join#"))?;
    Some((url.parse().ok()?, token.to_owned()))
}

/// The link is no argument, because other users of this computer could read that.
async fn join(ctx: &Ctx) -> Result<(), CliError> {
    let words = match (std::io::stdin().is_terminal(), ctx.can_prompt()) {
        (true, true) => {
            prompt::read_line("The invitation's link: ")?.split_whitespace().map(str::to_owned).collect()
        }
        (true, false) => Vec::new(),
        (false, _) => prompt::names_or_stdin(vec!["-".to_owned()])?,
    };
    let (url, token) = parse_link(&words).ok_or_else(|| {
        CliError::usage("That is not a valid invitation link.")
            .remedy("paste all of it: https://HOST/join#qbi_...")
    })?;
    // Whoever begins with a fleet has no site yet.
    let (key, next) = match (ctx.current_site(), &ctx.globals.key) {
        (Ok(current), _) => {
            (ctx.open_key(&ctx.key_name(&current)?, Kind::Admin, &current.name)?, "qb relay add".to_owned())
        }
        (Err(_), Some(name)) => {
            (ctx.open_key_file(name, Kind::Admin)?, format!("qb fleet create NAME --key {name} --relay"))
        }
        (Err(error), None) => {
            return Err(
                error.remedy("name a site with --site, or a key with --key (qb key new NAME makes one)")
            );
        }
    };
    let key = key.public.to_string();
    let joined: JoinedView =
        relay_client(ctx, &url).post("/v1/invitations", &JoinRequest { token, key }).await?;
    if ctx.out.documents() {
        return ctx.out.document(&joined);
    }
    ctx.out.print_err(&format!("Your key belongs to {0}.  Next: {next} {url} --org {0}", joined.org));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_found_in_what_people_paste() {
        let parse = |text: &str| parse_link(&text.split_whitespace().map(str::to_owned).collect::<Vec<_>>());
        let clean = Some(("https://relay.example".parse().unwrap(), "qbi_a-_".to_owned()));
        for text in [
            "https://relay.example/join#qbi_a-_\r\n",
            "Join: <https://relay.example/join#qbi_a-_>.",
            "\"https://relay.example/join#qbi_a-_\"",
        ] {
            assert_eq!(parse(text), clean, "{text}");
        }
        assert_eq!(parse("https://relay.example/join"), None);
    }
}
