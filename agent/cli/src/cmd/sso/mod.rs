//! `qb sso`: the OpenID provider that a site trusts, and the roles of its groups.

pub mod revoke;
pub mod set;
pub mod settings;
pub mod show;

use std::path::PathBuf;

use qb_model::Name;
use qb_model::action::{Action, SsoProvider};
use qb_model::trust::{Sso, TrustState};

use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::cmd::work::{Work, one_site_only};
use crate::context::Ctx;
use crate::error::CliError;
use crate::proof::verified::Snapshot;
use crate::sso::provider::Provider;
use crate::text::{clean, typed_command};

use set::replace;
use settings::{GroupArg, GroupRole, SetArgs};

/// The verbs of `qb sso`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb sso set --issuer https://login.example --cli-client qb-cli --group ops:operator
  qb sso group add support --role viewer
  qb sso show

People then log in with qb login. Owners always sign with their own keys.")]
pub enum SsoCommand {
    /// Show the provider, its groups and keys, and the redirect URIs to register there
    #[command(after_help = "Examples:
  qb sso show
  qb sso show -o json
  qb sso show --site lyon")]
    Show,
    /// Trust an OpenID Connect provider, or change the settings that you name
    Set(Box<SetArgs>),
    /// Choose the provider's groups that may log in, and their roles
    #[command(subcommand)]
    Group(GroupCommand),
    /// Replace the provider's signing keys with those that it publishes now
    #[command(after_help = "Examples:
  qb sso keys --plan
  qb sso keys
  qb sso keys --keys jwks.json")]
    Keys {
        /// Read the keys from this JWKS file instead of fetching them
        #[arg(long, value_name = "FILE")]
        keys: Option<PathBuf>,
        /// With --sites or --all-sites: the provider's issuer URL
        #[arg(long, value_name = "URL")]
        issuer: Option<String>,
    },
    /// End all logins of a person; only the provider can keep them from logging in again
    Revoke(revoke::RevokeArgs),
    /// Stop trusting the provider; all its logins and the grants to its groups end
    #[command(after_help = "Examples:
  qb sso remove --plan
  qb sso remove
  qb sso remove --issuer https://login.example --all-sites")]
    Remove {
        /// With --sites or --all-sites: the provider's issuer URL
        #[arg(long, value_name = "URL")]
        issuer: Option<String>,
    },
}

/// The verbs of `qb sso group`.
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  qb sso group add ops --role operator
  qb sso group add shop --value shop-devs --role none
  qb sso group remove ops")]
pub enum GroupCommand {
    /// Let a group log in, or change it
    #[command(after_help = "Examples:
  qb sso group add ops --role operator
  qb sso group add shop --value shop-devs --role none
  qb sso group add staff --claim hd --value acme.example --role viewer")]
    Add {
        /// The group's name at the site
        #[arg(value_name = "NAME")]
        group: Name,
        /// The role of its members; with none, they get only the group's grants in clusters
        #[arg(long, value_enum)]
        role: GroupRole,
        /// The group as the token has it, such as an object id; default: the present value, or the name
        #[arg(long, value_name = "VALUE")]
        value: Option<String>,
        /// The claim that lists it; default: that of the other groups
        #[arg(long, value_name = "CLAIM")]
        claim: Option<String>,
    },
    /// Remove a group; its members lose its role and its grants at once
    #[command(after_help = "Examples:
  qb sso group remove ops --plan
  qb sso group remove ops
  qb sso show")]
    Remove {
        /// The group's name at the site
        #[arg(value_name = "NAME")]
        group: Name,
    },
}

impl SsoCommand {
    /// Whether it changes the site by an intent.
    pub fn changes(&self) -> bool {
        !matches!(self, Self::Show)
    }

    /// What a verb asks of many sites.
    pub(super) async fn request(&self, ctx: &Ctx) -> Result<Work, CliError> {
        match self {
            Self::Set(args) => Ok(Work::SingleSignOn(Box::new(set::request(&ctx.out, args, None).await?))),
            _ => self.action(None).await.map(Work::from),
        }
    }

    /// The settings of many sites are not read, so without a `site` the verb has to name everything.
    async fn action(&self, site: Option<&Snapshot>) -> Result<Action, CliError> {
        let provider = |issuer: &Option<String>| match (site, issuer) {
            (Some(site), _) => present(&site.trust, issuer.as_deref()).map(|sso| sso.provider.clone()),
            (None, Some(issuer)) => Ok(settings::defaults(issuer, false)),
            (None, None) => {
                Err(CliError::usage("For many sites, name the provider.").remedy("add --issuer URL"))
            }
        };
        Ok(match self {
            Self::Keys { keys, issuer } => {
                let it = provider(issuer)?;
                let keys = match keys {
                    Some(file) => set::read_keys(file)?,
                    None => {
                        Provider::discover(&it.issuer, it.clients().next(), &it.ca_certificates)
                            .await?
                            .keys()
                            .await?
                    }
                };
                Action::SsoKeys { issuer: it.issuer, keys }
            }
            Self::Remove { issuer } => Action::SsoRemove { issuer: provider(issuer)?.issuer },
            // One site also finds people and their keys in its audit log.
            Self::Revoke(args) => {
                let person = args.name().filter(|_| !args.compromised).ok_or_else(|| {
                    CliError::usage(
                        "For many sites, give a name that begins with sso-, and leave out --compromised.",
                    )
                    .remedy("qb audit list shows the names; for --compromised, give --site NAME")
                })?;
                Action::SsoRevoke { person, compromised: Vec::new() }
            }
            _ => {
                return Err(
                    one_site_only().remedy("for many sites, give all settings and groups to: qb sso set")
                );
            }
        })
    }
}

/// Runs the command.
///
/// # Errors
/// The site or the provider cannot be reached or refuses, or an argument is wrong.
pub async fn run(ctx: &Ctx, verb: SsoCommand) -> Result<(), CliError> {
    let mut session = ctx.session().await?;
    let site = session.verified().await?;
    match verb {
        SsoCommand::Show => {
            session.warn_if_stale().await?;
            show::print(&session, &site)
        }
        SsoCommand::Set(args) => {
            set::run(&mut session, set::request(&ctx.out, &args, Some(&site)).await?).await
        }
        SsoCommand::Revoke(args) => revoke::run(&mut session, &args).await,
        SsoCommand::Group(verb) => {
            let provider = with_group(present(&site.trust, None)?.provider.clone(), verb)?;
            replace(&mut session, Action::SsoSet { provider, keys: Vec::new() }).await
        }
        SsoCommand::Keys { .. } => {
            let action = verb.action(Some(&site)).await?;
            let Sso { provider, keys: old, .. } = present(&site.trust, None)?;
            if matches!(&action, Action::SsoKeys { keys, .. } if keys == old) {
                ctx.out.hint("The site has these keys already. Nothing was signed.");
                return Ok(());
            }
            if !provider.machines.is_empty() {
                ctx.out.hint("The site's machines replace these keys if they fetch other ones. To end that: qb sso set --pin");
            }
            session
                .set(&Change::new(action, typed_command()), "the provider's keys are replaced")
                .await
                .map(drop)
        }
        SsoCommand::Remove { .. } => {
            let confirm = Confirm::Type(session.site.name.to_string());
            let change = Change { confirm, ..Change::new(verb.action(Some(&site)).await?, "qb sso remove") };
            session.set(&change, "single sign-on is off").await.map(drop)
        }
    }
}

/// The site's provider, which must have the issuer that the user named, if any.
fn present<'a>(trust: &'a TrustState, issuer: Option<&str>) -> Result<&'a Sso, CliError> {
    let sso = trust
        .sso()
        .ok_or_else(|| CliError::usage("The site has no single sign-on.").remedy("qb sso set --help"))?;
    match issuer.filter(|issuer| *issuer != sso.provider.issuer) {
        Some(other) => {
            Err(CliError::usage(format!("The site does not trust {}.", clean(other))).remedy("qb sso show"))
        }
        None => Ok(sso),
    }
}

/// The provider with a group added, changed or removed.
///
/// # Errors
/// There is no group to remove.
pub fn with_group(mut provider: SsoProvider, verb: GroupCommand) -> Result<SsoProvider, CliError> {
    match verb {
        GroupCommand::Add { group, role, value, claim } => {
            settings::put_group(&mut provider, &GroupArg { name: group, value, role }, claim.as_deref());
        }
        GroupCommand::Remove { group } => {
            let at = provider.groups.iter().position(|it| it.name == group);
            let unknown = || CliError::usage(format!("The site has no group {group}.")).remedy("qb sso show");
            provider.groups.remove(at.ok_or_else(unknown)?);
        }
    }
    Ok(provider)
}
