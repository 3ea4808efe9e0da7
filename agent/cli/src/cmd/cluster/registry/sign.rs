//! Signs the settings and logins that differ from the verified ones, and waits until the nodes have them.

use std::time::Duration;

use qb_model::action::{Action, RegistryLogin};
use qb_model::fields::{self, ObjectId};
use qb_model::proofs::verified::VerifiedSite;
use qb_model::{Digest, Name};

use super::RegistryRemoveArgs;
use super::wanted::{self, Part};
use crate::change::Change;
use crate::cmd::{checked, cluster_secret, setting};
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::poll::until_done;
use crate::text::{clean, typed_command};

/// How long the command waits without news from the nodes.
const TIME_LIMIT: Duration = Duration::from_secs(5 * 60);

/// An action for the object of a part. That of a login has no secret.
fn like(part: &Part) -> Action {
    match part {
        Part::Plain(action) => (**action).clone(),
        Part::Login(cluster, host, _) => Action::ClusterRegistryLogin(RegistryLogin {
            cluster: cluster.clone(),
            host: host.clone(),
            secret: None,
        }),
    }
}

fn cluster_of(action: &Action) -> Option<&Name> {
    match action {
        Action::ClusterRegistry(set) => Some(&set.cluster),
        Action::ClusterRegistryLogin(set) => Some(&set.cluster),
        _ => None,
    }
}

/// Whether the site has this value. One that was never set counts as empty.
fn is_set(site: &VerifiedSite, action: &Action) -> bool {
    site.current(action).cloned().or_else(|| fields::removal(action)).as_ref() == Some(action)
}

/// Whether a part has to be signed.
///
/// # Errors
/// The site cannot be verified, or this computer's key for comparing secrets cannot be read.
pub(in crate::cmd) async fn differs(session: &Session<'_>, part: &Part) -> Result<bool, CliError> {
    let (site, like) = (session.verified().await?, like(part));
    if !ObjectId::of(&like).is_some_and(|object| setting::is_settled(&site, &object)) {
        return Ok(true);
    }
    Ok(match (part, site.current(&like)) {
        (Part::Plain(action), _) => !is_set(&site, action),
        (
            Part::Login(cluster, host, login),
            Some(Action::ClusterRegistryLogin(RegistryLogin { secret: Some(signed), .. })),
        ) => {
            let scope = RegistryLogin::scope(cluster, host);
            !cluster_secret::is_current(session, &scope, signed, &wanted::data(login)?).await?
        }
        (Part::Login(..), _) => true,
    })
}

async fn action(session: &Session<'_>, part: &Part) -> Result<Option<Action>, CliError> {
    let Part::Login(cluster, host, _) = part else { return Ok(Some(like(part))) };
    let site = cluster_secret::site_for(session, &RegistryLogin::scope(cluster, host)).await?;
    part.action(session.ctx, session.site.config.id, &site)
}

/// Refuses to remove what is not there: the host is probably misspelled, and its login would stay.
pub(in crate::cmd) async fn check_exists(
    session: &Session<'_>,
    args: &RegistryRemoveArgs,
    parts: &[Part],
) -> Result<(), CliError> {
    let site = session.verified().await?;
    if site.incomplete.is_some() || parts.iter().any(|part| site.current(&like(part)).is_some()) {
        return Ok(());
    }
    Err(CliError::refused(format!(
        "Cluster {} has nothing to remove for {}.",
        args.cluster,
        clean(&args.host)
    ))
    .remedy(format!("qb cluster registry list {}", args.cluster)))
}

/// Signs the parts that differ, all of one cluster, and waits until its nodes have applied them.
///
/// # Errors
/// The site refuses one, which leaves the earlier ones in force; or a node cannot apply them.
pub(in crate::cmd) async fn all(session: &mut Session<'_>, parts: &[Part]) -> Result<(), CliError> {
    let Some(cluster) = parts.first().and_then(|part| cluster_of(&like(part)).cloned()) else {
        session.ctx.out.hint("There is nothing to set.");
        return Ok(());
    };
    checked::cluster(session, &cluster).await?;
    // All are sealed first, so that nothing is signed if one cannot be.
    let mut actions = Vec::new();
    for part in parts {
        if differs(session, part).await? {
            actions.extend(action(session, part).await?);
        }
    }
    if actions.len() > 1 && (session.ctx.globals.expect.is_some() || session.ctx.globals.propose) {
        let text = format!("This takes {} orders, and --expect and --propose are for one.", actions.len());
        return Err(CliError::usage(text).remedy("set one host's settings or login at a time"));
    }
    if actions.len() > 1 && session.ctx.globals.plan.is_some() {
        return plan(session, &actions).await;
    }
    if actions.is_empty() {
        session.ctx.out.hint("This is set already.");
    }
    let mut signed = Vec::new();
    for action in actions {
        let object = ObjectId::of(&action);
        if let Some((view, object)) = session.change(&Change::new(action, typed_command())).await?.zip(object)
        {
            session.finish(&view, &object.to_string(), None)?;
            signed.push((object, view.digest, view.index.unwrap_or(u64::MAX)));
        }
    }
    if session.ctx.globals.plan.is_some() {
        return Ok(());
    }
    wait(session, &cluster, &signed).await
}

/// Prints what several orders would change. The site plans one order at a time, so there is no digest for `--expect`.
async fn plan(session: &Session<'_>, actions: &[Action]) -> Result<(), CliError> {
    let (out, site) = (&session.ctx.out, session.verified().await?);
    let sentences = Vec::from_iter(actions.iter().map(|action| crate::sentence::of(action, &site.hosts())));
    if out.documents() {
        return out.document(&serde_json::json!({"v": 1, "changes": sentences}));
    }
    for (action, sentence) in actions.iter().zip(&sentences) {
        out.print(&format!("~ {}\n", clean(sentence)))?;
        session.print_difference(action).await?;
    }
    out.hint(&format!("Nothing was changed. To sign these {} orders: {}", actions.len(), typed_command()));
    Ok(())
}

/// `signed` has each object with its intent and that intent's place in the log.
async fn wait(
    session: &mut Session<'_>,
    cluster: &Name,
    signed: &[(ObjectId, Digest, u64)],
) -> Result<(), CliError> {
    let list = format!("qb cluster registry list {cluster}");
    let observe = async |session: &Session<'_>| {
        let view = session.api.cluster(cluster).await?.registries.unwrap_or_default();
        if let Some((object, _, at)) = signed.iter().find(|(_, intent, _)| !view.intents.contains(intent)) {
            // The door lags behind, or somebody has changed it again.
            let site = session.refresh_verified().await?;
            if setting::origin(&site, object).is_some_and(|last| last.cites.index > *at) {
                return Err(setting::replaced(&site, object).remedy(&list));
            }
            return Ok((Vec::new(), false));
        }
        if let Some(node) = view.nodes.iter().find(|node| !node.remedy.is_empty()) {
            let text =
                format!("The change is stored, but {} cannot apply it: {}.", node.host, clean(&node.text));
            return Err(CliError::failed(text).remedy(clean(&node.remedy)));
        }
        let open = view.nodes.iter().filter(|node| !node.applied);
        let lines = Vec::from_iter(open.map(|node| format!("{}: {}", node.host, node.text)));
        Ok(match (lines.is_empty(), view.nodes.is_empty()) {
            (true, false) => (vec!["The registries are applied on all nodes.".to_owned()], true),
            (is_done, _) => (lines, is_done),
        })
    };
    until_done(session, TIME_LIMIT, &list, observe).await
}
