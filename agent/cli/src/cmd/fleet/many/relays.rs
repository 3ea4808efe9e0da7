//! Adds and removes further relays at many sites. The fleet's log stays at the fleet's own relay.

use qb_model::action::Action;
use qb_model::fleet::selector::Selector;
use qb_model::fleet::step::Step;
use qb_model::{Name, PublicKey};

use crate::client::Client;
use crate::cmd::relay::RelayCommand;
use crate::cmd::relay::connect::{compare, connect_unverified, fetch_key};
use crate::cmd::relay::register::{registration_of, send_registration};
use crate::door::RelayUrl;
use crate::error::CliError;
use crate::fleet::{FleetSession, OrderDraft};
use crate::proof::audit;
use crate::text::{clean, plural};

/// The action of a verb, unless it is about the fleet's own relay.
pub(super) fn action(fleet: &FleetSession<'_>, verb: &RelayCommand) -> Result<Action, CliError> {
    let action = verb.action(None)?;
    if matches!(action, Action::RelayAdd { key, .. } | Action::RelayRemove { key } if key == fleet.config.relay_key)
    {
        return Err(CliError::usage(
            "This is the fleet's own relay, which its sites need to receive orders.",
        )
        .remedy("to change it for one site, give --site NAME"));
    }
    Ok(action)
}

/// Signs the order that makes sites trust a relay. With `org`, it then registers those that have applied the order.
pub(super) async fn add(
    fleet: &mut FleetSession<'_>,
    selector: Selector,
    action: Action,
    (url, key): (&RelayUrl, PublicKey),
    org: Option<&Name>,
) -> Result<(), CliError> {
    let sites = fleet.targets(&selector).await?;
    let first = sites.first().ok_or_else(|| CliError::usage("No site is selected."))?;
    let relay = connect_unverified(&fleet.site_ctx(&first.name).await?, url).await?;
    compare(url, &fetch_key(&relay, url).await?, Some(&key))?;
    let mut steps = vec![Step::Do(action)];
    steps.extend(org.map(|org| Step::Do(Action::RelayRegister { org: org.clone(), key })));
    let Some(order) = fleet.order(OrderDraft::new(selector, steps)).await? else { return Ok(()) };
    let followed = fleet.follow(&order).await;
    let Some(org) = org else { return followed };
    let (mut done, mut exit) = (0, None);
    for site in &sites {
        match register(fleet, &site.name, &relay, (&key, org)).await {
            Ok(()) => done += 1,
            Err(error) => {
                fleet.ctx.out.print_err(&format!("Cannot register {}: {}", site.name, clean(&error.text)));
                exit = exit.or(Some(error.exit));
            }
        }
    }
    let text = format!("Registered {done} of {} to {org} at {url}.", plural(sites.len(), "site"));
    let Some(exit) = exit else {
        fleet.ctx.out.hint(&text);
        return followed;
    };
    let mut error =
        CliError::failed(text).remedy(format!("qb fleet order show {}; then repeat the command", order.seq));
    error.exit = followed.err().map_or(exit, |earlier| earlier.exit);
    Err(error)
}

/// Sends the relay a site's trust log, which proves its registration.
async fn register(
    fleet: &FleetSession<'_>,
    site: &Name,
    relay: &Client,
    (key, org): (&PublicKey, &Name),
) -> Result<(), CliError> {
    let mut ctx = fleet.site_ctx(site).await?;
    // `QB_DOOR` is the address of one site.
    ctx.globals.door = None;
    let session = ctx.session().await?;
    let trust = audit::trust_state(&session).await?;
    let intent = registration_of(trust.log(), key, org)
        .ok_or_else(|| CliError::still_going("The site has not applied the order."))?;
    let charter = ctx.charter(&session.site)?;
    send_registration(relay, &charter, trust.log().to_vec(), intent).await
}
