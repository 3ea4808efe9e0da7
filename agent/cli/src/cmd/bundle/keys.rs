//! The publisher key that signs a bundle, and its acceptance by a site.

use qb_model::action::Action;
use qb_model::{Name, PublicKey};

use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::context::session::Session;
use crate::context::{Ctx, CurrentSite, Key};
use crate::error::CliError;
use crate::local::keyfile::Kind;
use crate::proof::audit;

/// The publisher key of this name, else the current site's, else the current fleet's. A named one needs no site: a bundle
/// for `qb up` is built before there is one.
pub(super) fn signing_key(ctx: &Ctx, named: Option<&Name>) -> Result<Key, CliError> {
    let has_site = ctx.globals.site.is_some() || ctx.config.current.is_some();
    let of_fleet = if !has_site && ctx.has_fleet() { ctx.current_fleet()?.publisher_key } else { None };
    let default = ctx.external.publisher().or(of_fleet);
    let Some(name) = named.or(default.as_ref()) else {
        if ctx.config.site.is_empty() {
            return Err(CliError::usage(
                "This computer has no site whose publisher key could sign the bundle.",
            )
            .remedy("create a key with qb key new builder --kind publisher, and add: --publisher builder"));
        }
        let current = ctx.current_site()?;
        return ctx.open_key(&publisher(&current)?, Kind::Publisher, &current.name);
    };
    if !ctx.has_key(name) {
        return Err(CliError::refused(format!("This computer has no key {name}."))
            .remedy(format!("choose one of qb key list, or create it: qb key new {name} --kind publisher")));
    }
    ctx.open_key_file(name, Kind::Publisher)
}

pub(in crate::cmd) fn publisher(current: &CurrentSite) -> Result<Name, CliError> {
    current.config.publisher_key.clone().ok_or_else(|| {
        CliError::refused(format!("This computer has no publisher key for {}.", current.name))
            .remedy("create one with qb key new NAME --kind publisher, then add publisher_key = \"NAME\" to the site in config.toml")
    })
}

/// Has the site accept bundles of a publisher.
pub(in crate::cmd) async fn accept(
    session: &mut Session<'_>,
    name: &Name,
    key: PublicKey,
    confirm: Confirm,
) -> Result<(), CliError> {
    let mut change = Change::new(
        Action::PublisherAdd { publisher: name.clone(), key },
        format!("qb bundle trust {name} {key}"),
    );
    change.confirm = confirm;
    match session.change(&change).await {
        Ok(Some(view)) => session.print_accepted(&view, &format!("publisher {name}")),
        Ok(None) => {}
        Err(error) if error.reason.as_deref() == Some("key_in_use") => {
            // The publisher may have been accepted in the meantime, or by an earlier run that was interrupted.
            if !session.refresh_verified().await?.trust.publishers().contains_key(&key) {
                return Err(error);
            }
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

/// This computer's publisher key. If the site does not accept it yet, an owner is asked to.
pub(super) async fn accepted_publisher(session: &mut Session<'_>) -> Result<Key, CliError> {
    let own = publisher(&session.site)?;
    let key = session.ctx.open_key(&own, Kind::Publisher, &session.site.name)?;
    if !audit::trust_state(session).await?.publishers().contains_key(&key.public) {
        accept(session, &own, key.public, Confirm::YesNo).await?;
    }
    Ok(key)
}
