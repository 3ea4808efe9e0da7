//! What a command line or an entry of a file asks for.
//!
//! ```text
//!  command line ── request() ──┐         ┌── one_site ─────> plan, confirm, sign, follow
//!                              ├─ Work ──┤
//!  file of qb apply ───────────┘         └── fleet::many ──> an order in the fleet's log
//! ```

use qb_model::action::Action;
use qb_model::{Name, SiteId};
use qb_orders::{Request, Site};

use super::cluster::addon::application::Input;
use super::cluster::addon::own::OwnManifest;
use super::cluster::registry::wanted::Part;
use super::secret::WithSecret;
use super::sso::set::Settings;
use crate::args::mirror::MirrorArgs;
use crate::context::Ctx;
use crate::error::CliError;

/// A change before it is planned. All but a request need more than `qb-orders` has: a secret, a file, or the site's answer.
pub(super) enum Work {
    Request(Box<Request>),
    /// A backup target or an alert channel.
    WithSecret(Box<WithSecret>),
    /// Settings and logins of one cluster's registries.
    Registries(Vec<Part>),
    /// Cluster, add-on, and a manifest that the order itself carries.
    Manifest(Name, Name, Box<OwnManifest>),
    Application(Box<Input>),
    /// Adopts these machines into a cluster of plain kubeadm.
    Adopt(Name, Vec<String>),
    SingleSignOn(Box<Settings>),
}

impl From<Request> for Work {
    fn from(request: Request) -> Self {
        Self::Request(Box::new(request))
    }
}

impl From<Action> for Work {
    fn from(action: Action) -> Self {
        Request::Do(action).into()
    }
}

/// The error for a command that takes no selector.
pub(super) fn one_site_only() -> CliError {
    CliError::usage("This command takes neither --sites nor --all-sites.")
        .remedy("for one site, give --site NAME")
}

impl From<WithSecret> for Work {
    fn from(wanted: WithSecret) -> Self {
        Self::WithSecret(Box::new(wanted))
    }
}

/// Where the software of a request comes from.
#[derive(Default)]
pub(super) struct Source {
    /// The value of `--bundle`: a file or an id.
    pub bundle: Option<String>,
    pub mirror: MirrorArgs,
}

impl Work {
    pub(super) fn request(&self) -> Option<&Request> {
        if let Self::Request(request) = self { Some(request) } else { None }
    }

    /// The actions of what is not a request, with their secrets sealed to the machines of a site. None if the site is not
    /// known to have such machines, or if the actions depend on more.
    ///
    /// # Errors
    /// A name is invalid, or a secret cannot be sealed.
    pub(super) fn actions(
        &self,
        ctx: &Ctx,
        id: SiteId,
        site: &Site,
    ) -> Result<Option<Vec<Action>>, CliError> {
        let action = match self {
            Self::WithSecret(it) => {
                let holders = site.holders(&it.from)?;
                (!holders.is_empty()).then(|| it.sealed_to(id, holders)).transpose()?
            }
            Self::Registries(parts) => return parts.iter().map(|part| part.action(ctx, id, site)).collect(),
            Self::Manifest(cluster, addon, own) => own.action((cluster, addon), site)?,
            Self::SingleSignOn(settings) => settings.action(site.voters.iter().copied()),
            Self::Request(_) | Self::Application(_) | Self::Adopt(..) => None,
        };
        Ok(action.map(|action| vec![action]))
    }
}
