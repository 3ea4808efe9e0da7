//! `qb site lock` and `qb site unlock`. Each step of a lock follows from the verified site, so the same command continues after
//! an interruption, or after other owners have approved.

use qb_model::Name;
use qb_model::action::{Action, Role};
use qb_model::basics::driver::capabilities;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::proofs::verified::VerifiedSite;
use serde_json::json;

use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::cmd::admin::review::portal::{Checklist, TrustedTimes, chosen_recovery};
use crate::cmd::recovery::locking::{self, Plan, RecoveryFlags};
use crate::context::session::Session;
use crate::error::CliError;
use crate::prompt::ask_yes_no;
use crate::text::{now, site_words};

const COMMAND: &str = "qb site lock";
/// How long old certificates stay valid in a rotation, as by default in `qb cluster rotate-ca`.
const PAUSE_MINUTES: u16 = 60;
const CANNOT_UNDO: &str = "Locking cannot undo what a dishonest portal has done:
  - It may have become root on the machines. Only reinstalling them ends that.
  - It may have read what was typed in it: change the passwords of registries, add-ons, channels and backup targets.
  - It may know the old recovery words. For 72 more hours they can replace the owners, and they open every backup that is
    taken until then. If it could get such a backup, rotate the clusters' authorities after that time.
  - It may have kept the keys of the publishers named download-*. Remove them when no cluster needs their bundles any more.
Passkeys also stop managing the org at the relay, unless another of its sites trusts the portal.";

/// The arguments of `qb site lock`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb site lock --plan
  qb site lock
  qb site lock --recovery-key KEY --rotate --yes

First add a key of this computer to your account, on the portal's page People.")]
pub struct LockArgs {
    /// The new recovery keys.
    #[command(flatten)]
    recovery: RecoveryFlags,
    /// Also replace the certificate authorities of all clusters; on a terminal, qb asks
    #[arg(long)]
    rotate: bool,
}

pub(super) async fn lock(session: &mut Session<'_>, args: &LockArgs) -> Result<(), CliError> {
    let (ctx, author, site) = (session.ctx, session.author().await?, session.verified().await?);
    if author.admin.role != Role::Owner {
        return Err(CliError::refused("Only an owner can lock the site.").remedy("qb admin list"));
    }
    locking::check_flags(ctx)?;
    let times = TrustedTimes::of(&site)?;
    let needs_recovery = site.trust.trusts_portal() || times.may_know(chosen_recovery(&site.trust));
    let is_used = |key: &_| site.trust.key_use(key).is_some();
    let recovery = needs_recovery
        .then(|| args.recovery.read(ctx, chosen_recovery(&site.trust), &is_used))
        .transpose()?;
    let checklist = Checklist::of(session, &times).await?;
    let clusters =
        site.clusters.iter().filter(|(_, cluster)| capabilities(cluster.driver.as_str()).kubernetes);
    let clusters = Vec::from_iter(clusters.map(|(name, _)| name.clone()));
    let mut steps = Vec::new();
    if site.trust.trusts_portal() {
        steps.push("limit passkeys to what the policy allows browsers".to_owned());
    }
    if let Some(fleet) = site.trust.fleet().filter(|fleet| fleet.trusts_portal()) {
        ctx.out.hint(&format!(
            "To keep the site in its fleet, lock that first: qb fleet lock --fleet {}",
            fleet.name
        ));
        steps.push(format!("leave fleet {}, which trusts the portal", fleet.name));
    }
    steps.extend(recovery.as_ref().map(locking::recovery_step));
    if args.rotate && !clusters.is_empty() {
        steps.push("replace the certificate authorities of all clusters".to_owned());
    }
    let document = json!({"v": 1, "site": session.site.config.id, "steps": steps, "check": checklist});
    let words = site_words(session.site.config.id);
    let text = format!(
        "Check that `sudo qb-agent id` on a machine prints these words of the site: {words}\n\n{}\n{CANNOT_UNDO}\n",
        checklist.text(&ctx.out)
    );
    let plan = Plan { command: COMMAND, name: &session.site.name, steps: &steps, document: &document };
    if plan.is_all_that_is_asked(ctx) {
        return plan.print(ctx, times.exist().then_some(&text));
    }
    refuse_if_pending(&site)?;
    locking::show_before_asking(ctx, &text);
    session.confirm(&author, &steps.join(", and "), &Confirm::YesNo)?;
    if site.trust.trusts_portal() {
        send(session, Action::PortalSet { trusted: false }, "the site is locked").await?;
    }
    if let Some(recovery) = recovery {
        let recovery = args.recovery.complete(ctx, &session.site.name, recovery)?;
        let action = Action::RecoverySet { recovery: Some(recovery) };
        send(session, action, "new recovery keys are chosen; see qb recovery show").await?;
    }
    // A relay can hold an order back until the list has been read.
    let times = TrustedTimes::of(&*session.refresh_verified().await?)?;
    if Checklist::of(session, &times).await?.has_changes_after(site.head.index) {
        let text = "The site is locked, but somebody changed it after the list above was made.";
        return Err(CliError::failed(text).remedy("check the list again: qb site lock"));
    }
    rotate(session, &clusters, args.rotate).await?;
    if ctx.out.documents() { ctx.out.document(&document) } else { Ok(()) }
}

/// Refuses to sign a step again that waits for other owners.
fn refuse_if_pending(site: &VerifiedSite) -> Result<(), CliError> {
    let is_step = |intent: &Intent| {
        matches!(intent.action, Action::PortalSet { trusted: false } | Action::RecoverySet { .. })
    };
    let pending =
        site.pending.values().filter_map(|bytes| Intent::parse(Envelope::parse(bytes).ok()?.payload()).ok());
    let Some(open) = pending.filter(|intent| intent.expires_ms > now()).find(is_step) else { return Ok(()) };
    let text = format!("The intent to {} waits for signatures.", qb_model::sentence::of(&open.action, site));
    Err(CliError::signatures(text)
        .remedy(format!("other owners approve or withdraw {}; then repeat this command", open.id)))
}

/// Orders a rotation of each cluster for which it is wanted, and names the command for the others.
async fn rotate(session: &mut Session<'_>, clusters: &[Name], is_wanted: bool) -> Result<(), CliError> {
    let ctx = session.ctx;
    for cluster in clusters {
        let question = format!(
            "Replace the certificate authorities of {cluster}, which ends all its kubeconfigs and tokens"
        );
        if is_wanted || (ctx.can_prompt() && !ctx.globals.yes && ask_yes_no(&question)?) {
            let action = Action::ClusterRotateCa { cluster: cluster.clone(), pause_minutes: PAUSE_MINUTES };
            let later = |error: CliError| {
                error.remedy(format!("the site is locked; try this later: qb cluster rotate-ca {cluster}"))
            };
            send(session, action, &format!("{cluster} begins to rotate its certificate authorities"))
                .await
                .map_err(later)?;
        } else {
            ctx.out.hint(&format!(
                "To end the credentials that {cluster} has issued: qb cluster rotate-ca {cluster}"
            ));
        }
    }
    Ok(())
}

/// Signs and sends one of the confirmed steps.
async fn send(session: &mut Session<'_>, action: Action, done: &str) -> Result<(), CliError> {
    let change = Change { confirm: Confirm::Done, ..Change::new(action, COMMAND) };
    let view = session.change(&change).await.map_err(locking::then_repeat)?;
    view.iter().for_each(|view| session.print_accepted(view, done));
    Ok(())
}

pub(super) async fn unlock(session: &mut Session<'_>) -> Result<(), CliError> {
    let mut change = Change::new(Action::PortalSet { trusted: true }, "qb site unlock");
    change.confirm = Confirm::Type(session.site.name.to_string());
    session.set(&change, "the site trusts its portal").await.map(drop)
}
