//! `qb sso set`: reads files and the provider, and chooses the machines that fetch its keys.

use std::collections::BTreeSet;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use qb_model::action::{Action, SsoKey, SsoProvider};
use qb_model::proofs::verified::VerifiedSite;
use qb_model::{HostName, NodeId};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::settings::{self, NONE, SetArgs};
use crate::change::Change;
use crate::context::session::Session;
use crate::error::{CliError, sentence};
use crate::local::files;
use crate::out::Out;
use crate::proof::verified::Snapshot;
use crate::sso::provider::Provider;
use crate::text::{clean, typed_command};

/// Longest file with keys or certificates in bytes.
const FILE_BYTES: u64 = 1 << 20;
/// Most machines that are chosen by default.
const MACHINES: usize = 5;

/// The settings and the keys to pin.
pub(in crate::cmd) struct Settings {
    provider: SsoProvider,
    keys: Vec<SsoKey>,
    /// Whether the machines that fetch the keys are still to be chosen.
    lacks_machines: bool,
}

impl Settings {
    /// Their action for a site with these voters; none if it needs machines and there are none.
    pub(in crate::cmd) fn action(&self, voters: impl Iterator<Item = NodeId>) -> Option<Action> {
        let mut provider = self.provider.clone();
        if self.lacks_machines {
            provider.machines = BTreeSet::from_iter(voters).into_iter().take(MACHINES).collect();
            provider.machines.first()?;
        }
        Some(Action::SsoSet { provider, keys: self.keys.clone() })
    }
}

/// The settings that the flags make of those of one `site`. For many sites, the flags replace them all.
pub(super) async fn request(
    out: &Out,
    args: &SetArgs,
    site: Option<&Snapshot>,
) -> Result<Settings, CliError> {
    let old = site.and_then(|site| site.trust.sso()).map(|sso| &sso.provider);
    let old = old.filter(|old| args.issuer.as_ref().is_none_or(|issuer| *issuer == old.issuer));
    let lacks_machines = match args.machines.as_slice() {
        [] => old.is_none() && !args.pin && args.keys.is_none(),
        [only] => only.as_str() == "auto",
        _ => false,
    };
    let names_machines = !lacks_machines && !args.machines.is_empty();
    if site.is_none() && (args.issuer.is_none() || args.groups.is_empty() || names_machines) {
        return Err(CliError::usage("For many sites, this replaces all settings, and cannot name nodes.")
            .remedy("give --issuer, the clients and every --group"));
    }
    let (mut provider, keys) = prepare(old, args).await?;
    if let Some(site) = site.filter(|_| names_machines || !keys.is_empty() && !lacks_machines) {
        provider.machines = named_machines(site, args)?;
    }
    settings::warnings(&provider).into_iter().for_each(|text| out.hint(&format!("Warning: {text}")));
    Ok(Settings { provider, keys, lacks_machines })
}

pub(in crate::cmd) async fn run(session: &mut Session<'_>, settings: Settings) -> Result<(), CliError> {
    let site = session.verified().await?;
    shared_clients(&site, &settings.provider).iter().for_each(|line| session.ctx.out.print_err(line));
    let action = settings.action(eligible(&site)).ok_or_else(|| {
        CliError::refused("The site has no machine that may fetch the provider's keys.").remedy("add --pin")
    })?;
    replace(session, action).await
}

/// The settings without a change of machines, and the keys to pin. The provider is contacted only if the flags change how it
/// is reached, so that owners can change the rest while it is down.
///
/// # Errors
/// A flag is missing, a file cannot be used, or the provider cannot be reached.
async fn prepare(old: Option<&SsoProvider>, args: &SetArgs) -> Result<(SsoProvider, Vec<SsoKey>), CliError> {
    let issuer = args.issuer.as_ref().or(old.map(|old| &old.issuer)).ok_or_else(|| {
        CliError::usage("Name the provider: there are no settings to change.")
            .remedy("qb sso set --issuer URL --cli-client ID --portal-client ID --group ops:operator")
    })?;
    let authorities = match &args.ca_file {
        Some(file) => read_authorities(file)?,
        None => old.map(|old| old.ca_certificates.clone()).unwrap_or_default(),
    };
    let is_new = old.is_none_or(|old| old.ca_certificates != authorities);
    let mut keys = args.keys.as_deref().map(read_keys).transpose()?.unwrap_or_default();
    let mut before = old.cloned().unwrap_or_else(|| settings::defaults(issuer, false));
    if args.pin || (is_new && args.keys.is_none() && !args.no_check) {
        let (provider, published) = check(&settings::with_flags(before.clone(), args)?, &authorities).await?;
        keys = if args.pin { published } else { keys };
        if old.is_none() {
            before = settings::defaults(issuer, provider.has_groups_scope);
            // Authentik calls every address unverified.
            if provider.is_per_application {
                "preferred_username".clone_into(&mut before.username_claim);
            }
        }
    }
    Ok((SsoProvider { ca_certificates: authorities, ..settings::with_flags(before, args)? }, keys))
}

/// Reads the provider and its keys: what cannot be used here is of no use to the machines either. Where each client has
/// documents of its own, they must agree, since a site has one issuer and one set of keys.
async fn check(wanted: &SsoProvider, authorities: &[String]) -> Result<(Provider, Vec<SsoKey>), CliError> {
    let clients = Vec::from_iter(wanted.clients());
    let provider = Provider::discover(&wanted.issuer, clients.first().copied(), authorities).await?;
    let keys = provider.keys().await?;
    if let ([first, second], true) = (clients.as_slice(), provider.is_per_application) {
        let other = Provider::discover(&wanted.issuer, Some(second), authorities).await?;
        if other.keys().await? != keys {
            let text =
                format!("The clients {} and {} have different signing keys.", clean(first), clean(second));
            return Err(CliError::failed(text).remedy("at Authentik, choose the same signing key for both"));
        }
    }
    Ok((provider, keys))
}

/// The voters, or all members if the door has no checkpoint. A majority of the chosen can make anybody an operator, so none
/// is on probation or was let in by a compromised key.
fn eligible(site: &Snapshot) -> impl Iterator<Item = NodeId> {
    let trusted = site.nodes.values().filter(|node| !node.probation && !site.is_held(&node.authorized));
    trusted.map(|node| node.id).filter(|node| site.voters.is_empty() || site.voters.contains(node))
}

fn named_machines(site: &VerifiedSite, args: &SetArgs) -> Result<Vec<NodeId>, CliError> {
    let find =
        |name: &HostName| match Vec::from_iter(site.nodes.values().filter(|node| node.name == *name))[..] {
            [node] if node.probation => Err(CliError::refused(format!("Node {name} is on probation."))
                .remedy(format!("qb node authorize {name}"))),
            [node] => Ok(node.id),
            _ => Err(CliError::usage(format!("The site has no single member named {name}."))
                .remedy("qb node list")),
        };
    Ok(Vec::from_iter(args.machines.iter().map(find).collect::<Result<BTreeSet<_>, _>>()?))
}

/// A warning for each cluster whose API server accepts the ID tokens of one of these clients.
fn shared_clients(site: &VerifiedSite, provider: &SsoProvider) -> Vec<String> {
    let is_ours =
        |id: &str| [&provider.cli_client, &provider.portal_client].iter().any(|it| it.as_deref() == Some(id));
    let warning = |cluster| {
        let option = site.options(cluster).iter().find(|it| it.key == "api-server.oidc-client-id")?;
        is_ours(&option.value).then(|| {
            format!(
                "Warning: cluster {cluster} also accepts tokens of the client {}. ID tokens are in the audit log, so viewers \
                 and relays could use them there. Register another client for qb.",
                clean(&option.value)
            )
        })
    };
    site.clusters.keys().filter_map(warning).collect()
}

/// The keys in a JWKS file.
pub(super) fn read_keys(file: &Path) -> Result<Vec<SsoKey>, CliError> {
    qb_model::sso::parse_jwks(files::read_text(file, FILE_BYTES)?.as_bytes())
        .map_err(|why| CliError::usage(sentence(&format!("Cannot use {}: {why}", file.display()))))
}

fn read_authorities(file: &Path) -> Result<Vec<String>, CliError> {
    if file == Path::new(NONE) {
        return Ok(Vec::new());
    }
    let pem = files::read_public_lines(Some(file), FILE_BYTES)?.join("\n");
    let all = CertificateDer::pem_slice_iter(pem.as_bytes()).map(|der| der.map(|der| STANDARD.encode(der)));
    all.collect::<Result<Vec<_>, _>>().ok().filter(|all| !all.is_empty()).ok_or_else(|| {
        CliError::usage(format!("{} holds no valid certificate.", file.display()))
            .remedy("give a file in PEM format")
    })
}

/// Signs new settings, unless the site has them. Empty `keys` keep the present ones.
pub(super) async fn replace(session: &mut Session<'_>, action: Action) -> Result<(), CliError> {
    if let Action::SsoSet { provider, keys } = &action
        && let Some(old) = session.verified().await?.trust.sso()
        && old.provider == *provider
        && (keys.is_empty() || *keys == old.keys)
    {
        session.ctx.out.hint("The site has these settings already. Nothing was signed.");
        return Ok(());
    }
    if let Some(view) = session.change(&Change::new(action, typed_command())).await? {
        session.finish(&view, "single sign-on is set", Some("qb sso show"))?;
    }
    Ok(())
}
