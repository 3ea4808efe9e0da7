//! `qb relay org`: a company at a relay. None of this changes a site, so nothing is signed but the login.

use std::io::IsTerminal as _;

use hyper::Method;
use qb_portal::view::{InvitationView, JoinRequest, JoinedView, OrgView, RoleRequest};

use super::connect::connect_unverified;
use crate::args::relay::OrgCommand;
use crate::client::Client;
use crate::context::Ctx;
use crate::door::RelayUrl;
use crate::error::CliError;
use crate::follow::watch::{Listing, print_once};
use crate::local::keyfile::Kind;
use crate::prompt;
use crate::text::clean;

pub(super) async fn run(ctx: &Ctx, verb: OrgCommand) -> Result<(), CliError> {
    let done = match verb {
        OrgCommand::Join => return join(ctx).await,
        OrgCommand::List => return list(ctx, connect(ctx).await?.get("/v1/orgs").await?),
        OrgCommand::Invite { org, role } => {
            let path = format!("/v1/orgs/{org}/invitations");
            let made: InvitationView = connect(ctx).await?.post(&path, &RoleRequest { role }).await?;
            if ctx.out.documents() { ctx.out.document(&made) } else { ctx.out.print(&clean(&made.link)) }?;
            format!(
                "This link makes one key {} of {org}, within seven days. Whoever gets it runs: qb relay org join",
                role.word()
            )
        }
        OrgCommand::Uninvite { org } => {
            connect(ctx).await?.change(Method::DELETE, &format!("/v1/orgs/{org}/invitations"), &()).await?;
            format!("No invitation to {org} is open.")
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
            connect(ctx).await?.change(Method::DELETE, &format!("/v1/register/{name}"), &()).await?;
            format!("The relay has deleted all that it had of {name}. To bring it back: qb relay register")
        }
    };
    ctx.out.hint(&done);
    Ok(())
}

/// Logs in at the relay that `--door` names, or at one of the current site's.
async fn connect(ctx: &Ctx) -> Result<Client, CliError> {
    let current = ctx.current_site()?;
    let mut doors = ctx.doors(&current);
    doors.retain(|door| door.relay().is_some());
    if doors.is_empty() {
        return Err(CliError::usage("Orgs are at relays, and no door is one.")
            .remedy("name one: --door relay:https://HOST"));
    }
    Ok(ctx.session_at(current, doors).await?.api.client)
}

fn confirm(ctx: &Ctx, site: &str) -> Result<(), CliError> {
    if site.is_empty() || !site.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
        return Err(CliError::usage(format!("{} is no name or id of a site.", clean(site)))
            .remedy("qb relay org list"));
    }
    let typed = match &ctx.globals.confirm {
        None if ctx.can_prompt() => {
            prompt::read_line(&format!("This deletes waiting intents, too. Type {site} to go on: "))?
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
                site.id,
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
        CliError::usage("That is no link of an invitation.")
            .remedy("paste all of it: https://HOST/join#qbi_...")
    })?;
    let current = ctx.current_site()?;
    let key = ctx.open_key(&ctx.key_name(&current)?, Kind::Admin, &current.name)?.public.to_string();
    let joined: JoinedView =
        connect_unverified(ctx, &url).await?.post("/v1/invitations", &JoinRequest { token, key }).await?;
    if ctx.out.documents() {
        return ctx.out.document(&joined);
    }
    ctx.out.print_err(&format!("Your key belongs to {0}.  Next: qb relay add {url} --org {0}", joined.org));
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
