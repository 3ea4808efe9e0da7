//! `qb site lock` and `qb site unlock`. Each step of a lock follows from the verified site, so the same command continues after
//! an interruption, or after other owners have approved.

use std::collections::BTreeSet;

use qb_model::action::{Action, Recovery, Role};
use qb_model::basics::driver::capabilities;
use qb_model::envelope::Envelope;
use qb_model::intent::Intent;
use qb_model::proofs::verified::VerifiedSite;
use qb_model::trust::TrustState;
use qb_model::{Name, PublicKey};
use serde_json::json;

use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::cmd::admin::review::portal::{Checklist, TrustedTimes, chosen_recovery};
use crate::cmd::recovery::Keys;
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::{CliError, Exit};
use crate::local::keyfile::{KeyFile, Kind};
use crate::prompt::ask_yes_no;
use crate::signer::backups;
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
    /// The public keys of the new recovery keys, separated by commas; default: a key is created on this computer
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    recovery_key: Option<Keys>,
    /// How many of them must sign together; default: as many as now
    #[arg(long, value_name = "K", value_parser = clap::value_parser!(u8).range(1..=8))]
    threshold: Option<u8>,
    /// Store a new recovery key unencrypted, for demos and tests
    #[arg(long, conflicts_with = "recovery_key")]
    no_passphrase: bool,
    /// Also replace the certificate authorities of all clusters; on a terminal, qb asks
    #[arg(long)]
    rotate: bool,
}

pub(super) async fn lock(session: &mut Session<'_>, args: &LockArgs) -> Result<(), CliError> {
    let (ctx, author, site) = (session.ctx, session.author().await?, session.verified().await?);
    if author.admin.role != Role::Owner {
        return Err(CliError::refused("Only an owner can lock the site.").remedy("qb admin list"));
    }
    if ctx.globals.expect.is_some() || ctx.globals.propose {
        let text = "This command signs several intents, so it supports neither --expect nor --propose.";
        return Err(CliError::usage(text));
    }
    let times = TrustedTimes::of(&site)?;
    let needs_recovery = site.trust.trusts_portal() || times.may_know(chosen_recovery(&site.trust));
    let recovery = needs_recovery.then(|| new_recovery(ctx, &site.trust, args)).transpose()?;
    let checklist = Checklist::of(session, &times).await?;
    let clusters =
        site.clusters.iter().filter(|(_, cluster)| capabilities(cluster.driver.as_str()).kubernetes);
    let clusters = Vec::from_iter(clusters.map(|(name, _)| name.clone()));
    let steps = Vec::from_iter(
        [
            site.trust
                .trusts_portal()
                .then(|| "limit passkeys to what the policy allows browsers".to_owned()),
            recovery.as_ref().map(|new| match new.keys.len() {
                0 => "replace the recovery keys by a new one on this computer".to_owned(),
                count => {
                    format!("replace the recovery keys by {count}, of which {} must sign", new.threshold)
                }
            }),
            (args.rotate && !clusters.is_empty())
                .then(|| "replace the certificate authorities of all clusters".to_owned()),
        ]
        .into_iter()
        .flatten(),
    );
    let document = json!({"v": 1, "site": session.site.config.id, "steps": steps, "check": checklist});
    let words = site_words(session.site.config.id);
    let text = format!(
        "Check that `sudo qb-agent id` on a machine prints these words of the site: {words}\n\n{}\n{CANNOT_UNDO}\n",
        checklist.text(&ctx.out)
    );
    if steps.is_empty() || ctx.globals.plan.is_some() {
        let end = match steps.as_slice() {
            [] => format!("{} is locked already.", session.site.name),
            steps => format!("Nothing was sent. `{COMMAND}` would {}.", steps.join(", and ")),
        };
        let end = if times.exist() { format!("{text}\n{end}") } else { end };
        return if ctx.out.documents() { ctx.out.document(&document) } else { ctx.out.print(&end) };
    }
    refuse_if_pending(&site)?;
    if !ctx.out.documents() || (ctx.can_prompt() && !ctx.globals.yes) {
        ctx.out.print_err(&text);
    }
    session.confirm(&author, &steps.join(", and "), &Confirm::YesNo)?;
    if site.trust.trusts_portal() {
        send(session, Action::PortalSet { trusted: false }, "the site is locked").await?;
    }
    if let Some(mut recovery) = recovery {
        if recovery.keys.is_empty() {
            recovery.keys = new_recovery_key(ctx, &session.site.name, args.no_passphrase)?;
        }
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

/// The recovery keys that were typed, checked before anything is signed. Without any, one has yet to be created.
fn new_recovery(ctx: &Ctx, trust: &TrustState, args: &LockArgs) -> Result<Recovery, CliError> {
    let keys = BTreeSet::from_iter(args.recovery_key.iter().flat_map(|keys| keys.0.iter().copied()));
    let keys = Vec::from_iter(keys);
    if keys.iter().any(|key| trust.key_use(key).is_some()) {
        return Err(CliError::usage(
            "The site has used one of these keys before, so the portal may know it.",
        )
        .remedy("qb key new NAME --kind recovery"));
    }
    backups::check_recovery_keys(&ctx.paths, &keys)?;
    let threshold = args.threshold.or(chosen_recovery(trust).map(|old| old.threshold)).unwrap_or(1);
    if usize::from(threshold) > keys.len().max(1) {
        return Err(CliError::usage(format!(
            "{threshold} recovery keys must sign together, but there would be fewer."
        ))
        .remedy("name enough new ones with --recovery-key, or lower --threshold"));
    }
    Ok(Recovery { threshold, keys })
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

/// Creates a recovery key under a name that is free, and returns its public key.
fn new_recovery_key(ctx: &Ctx, site: &Name, is_plain: bool) -> Result<Vec<PublicKey>, CliError> {
    let (mut name, mut number) = (format!("{:.48}-recovery", site.as_str()), 1);
    while ctx.paths.key(&name).symlink_metadata().is_ok() {
        number += 1;
        name = format!("{:.48}-recovery-{number}", site.as_str());
    }
    let passphrase = ctx.passphrases.for_new(is_plain)?;
    let (file, _) =
        KeyFile::create(&ctx.paths.key(&name), Kind::Recovery, passphrase.as_ref().map(|p| p.as_str()))?;
    ctx.out.print_err(&format!("Created the recovery key {name}. Write its words down: qb key paper {name}"));
    Ok(vec![file.public])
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
    match session.change(&Change { confirm: Confirm::Done, ..Change::new(action, COMMAND) }).await {
        Ok(view) => {
            view.iter().for_each(|view| session.print_accepted(view, done));
            Ok(())
        }
        Err(error) if error.exit == Exit::Signatures => {
            Err(error.remedy("other owners approve it with `qb intent approve`; then repeat this command"))
        }
        Err(error) => Err(error),
    }
}

pub(super) async fn unlock(session: &mut Session<'_>) -> Result<(), CliError> {
    let mut change = Change::new(Action::PortalSet { trusted: true }, "qb site unlock");
    change.confirm = Confirm::Type(session.site.name.to_string());
    session.set(&change, "the site trusts its portal").await.map(drop)
}
