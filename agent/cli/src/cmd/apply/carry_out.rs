//! Carries out the confirmed steps of `qb apply` at one site.

use qb_orders::Request;

use super::export;
use super::file::SiteFile;
use super::step::Step;
use crate::cmd::one_site;
use crate::cmd::work::Source;
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::plural;

/// Runs the confirmed steps, which were planned for the site as it `is`.
pub(super) async fn carry_out_all(
    ctx: &Ctx,
    session: &mut Session<'_>,
    steps: Vec<Step>,
    mut is: SiteFile,
) -> Result<(), CliError> {
    let changes = plural(steps.len(), "change");
    // The cluster whose add-ons the previous step may have set, such as its pod network.
    let mut with_addons = None;
    for (done, step) in steps.into_iter().enumerate() {
        let stopped = |_: &CliError| {
            ctx.out
                .hint(&format!("Stopped after {done} of {changes}. Run the same command again to continue."));
        };
        if done > 0 {
            check_unchanged(session, &step, &mut is, with_addons).await.inspect_err(stopped)?;
        }
        let installs = |it: &&Request| matches!(it, Request::CreateCluster(_) | Request::UpgradeCluster(_));
        with_addons = step.work.request().filter(installs).and_then(Request::cluster).cloned();
        one_site::carry_out(step.work, session, &Source::default()).await.inspect_err(stopped)?;
    }
    Ok(())
}

/// Refuses a step if the values that it replaces differ from those of the plan. The step is then anchored at what was
/// compared here, so the site itself refuses it after any later change.
/// Add-ons that this key has set in the cluster `with_addons` become part of the plan first.
async fn check_unchanged(
    session: &mut Session<'_>,
    step: &Step,
    planned: &mut SiteFile,
    with_addons: Option<qb_model::Name>,
) -> Result<(), CliError> {
    let key = session.key()?.public;
    let now = export::describe(session, &export::members(session).await?).await?;
    if let Some(cluster) = with_addons {
        let site = session.verified().await?;
        for (name, (_, origin)) in site.addons(&cluster) {
            let spec = now.clusters.get(cluster.as_str()).and_then(|now| now.addons.get(name.as_str()));
            if let Some(spec) = spec.filter(|_| origin.keys.contains(&key)) {
                planned
                    .clusters
                    .entry(cluster.to_string())
                    .or_default()
                    .addons
                    .insert(name.to_string(), spec.clone());
            }
        }
    }
    if step.replaces_the_same(planned, &now) {
        return Ok(());
    }
    let text = format!(
        "`{}` was not signed, because it would overwrite a change that was made after the plan.",
        step.text()
    );
    let error = CliError::refused(text).remedy("to see the new difference, repeat the command with --plan");
    Err(CliError { reason: Some("conflict".to_owned()), ..error })
}
