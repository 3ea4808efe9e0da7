//! Finds, before the first signature, a step of a file that the key may not sign.

use qb_model::action::Action;
use qb_orders::{Missing, Site, Software};

use super::step::Step;
use crate::cmd::bundle::keys::publisher;
use crate::cmd::bundle::signed::{self, Wanted};
use crate::cmd::cluster::registry::wanted::Part;
use crate::cmd::work::Work;
use crate::context::session::Session;
use crate::error::CliError;

/// An order of this kind, for one that cannot be built before its turn. Rights do not depend on its values.
fn example(kind: &str) -> Option<Action> {
    let described = qb_model::action::descriptions().into_iter().find(|it| it.class.name == kind)?;
    serde_json::from_value(described.example).ok()
}

/// The order that accepts this computer's publisher, if it has one and the site does not accept it yet.
async fn acceptance(session: &Session<'_>) -> Result<Option<Action>, CliError> {
    let Ok(publisher) = publisher(&session.site) else { return Ok(None) };
    let file = session.ctx.key_files()?.into_iter().find(|(name, _)| *name == publisher);
    let Some((_, Ok(file))) = file else { return Ok(None) };
    let is_accepted = session.verified().await?.trust.publishers().contains_key(&file.public);
    Ok((!is_accepted).then_some(Action::PublisherAdd { publisher, key: file.public }))
}

/// Whether a bundle that the plan was not given would have to be built.
async fn must_build(session: &Session<'_>, missing: &Missing) -> Result<bool, CliError> {
    let stored = signed::bundles(session, Wanted { name: Some(&missing.name), ..Wanted::default() }).await?;
    Ok(!stored.iter().any(|bundle| {
        bundle.publisher.is_some()
            && bundle.name.as_str() == missing.name
            && missing.version.as_ref().is_none_or(|wanted| wanted.matches(&bundle.version))
    }))
}

/// What a step signs, as far as rights are concerned. What cannot be planned yet is reported at its turn.
async fn actions(
    session: &Session<'_>,
    work: &Work,
    site: &Site,
    software: Software<'_>,
) -> Result<Vec<Action>, CliError> {
    Ok(match work {
        Work::Request(request) => match qb_orders::plan(request, site, software) {
            Err(qb_orders::Error { missing: Some(missing), .. }) if must_build(session, &missing).await? => {
                Vec::from_iter(acceptance(session).await?)
            }
            // Its cluster may be created by an earlier step.
            plan => {
                let plan = plan.or_else(|_| qb_orders::plan(request, &Site::default(), software));
                plan.unwrap_or_default().orders.into_iter().map(|order| order.action).collect()
            }
        },
        Work::Application(_) => Vec::from_iter(acceptance(session).await?),
        Work::Adopt(..) => Vec::from_iter(example("cluster.adopt")),
        Work::Registries(parts) => Vec::from_iter(parts.iter().filter_map(|part| match part {
            Part::Plain(action) => Some((**action).clone()),
            Part::Login(..) => example("cluster.registry.login"),
        })),
        other => other.actions(session.ctx, session.site.config.id, site).ok().flatten().unwrap_or_default(),
    })
}

/// A sentence about the first step that the session's key may not sign.
///
/// # Errors
/// The key cannot be opened, or the site cannot be reached.
pub(super) async fn refusal(
    session: &mut Session<'_>,
    steps: &[Step],
    site: &Site,
    software: Software<'_>,
) -> Result<Option<String>, CliError> {
    // On a machine's own socket, a plan needs no key.
    if session.ctx.globals.plan.is_some() && session.key.is_none() && session.ctx.globals.key.is_none() {
        return Ok(None);
    }
    for step in steps {
        for action in actions(session, &step.work, site, software).await? {
            if let Some(why) = session.why_not_allowed(&action).await? {
                let (step, order) = (step.text(), action.name());
                return Ok(Some(format!(
                    "`{step}` needs the order {order}, which your key may not sign: {why}."
                )));
            }
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_examples_exist() {
        for kind in ["cluster.adopt", "cluster.registry.login"] {
            assert_eq!(super::example(kind).map(|action| action.name()), Some(kind));
        }
    }
}
