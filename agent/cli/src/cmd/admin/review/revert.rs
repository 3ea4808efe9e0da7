//! `qb admin revert`: reverts, then releases what is kept, then closes the review. Each step follows from the verified site,
//! so the same command continues after an interruption.

use qb_model::action::{Action, Role};
use qb_model::envelope::Envelope;
use qb_model::fields;
use qb_model::intent::Intent;

use super::findings::Review;
use super::item::{Decision, Scope, selects};
use super::{Report, ReviewArgs, is_reviewed, settings};
use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::context::session::Session;
use crate::error::{CliError, Exit};
use crate::sentence;
use crate::text::{clean, plural};

/// The arguments of `qb admin revert`.
#[derive(Debug, clap::Args)]
pub struct RevertArgs {
    #[command(flatten)]
    review: ReviewArgs,
    /// Keep an item of `qb admin review`, a group such as `node` or `option/prod`, or `all`; can be repeated
    #[arg(long, value_name = "ITEM")]
    keep: Vec<String>,
}

pub(in crate::cmd::admin) async fn run(session: &mut Session<'_>, args: &RevertArgs) -> Result<(), CliError> {
    let (ctx, author, site) = (session.ctx, session.author().await?, session.verified().await?);
    if author.admin.role != Role::Owner {
        return Err(CliError::refused("Only an owner can revert the changes of a compromised key.")
            .remedy("qb admin list"));
    }
    if ctx.globals.expect.is_some() {
        return Err(CliError::usage("This command signs several intents, so it does not support --expect."));
    }
    if let Some(why) = &site.incomplete {
        return Err(CliError::failed(format!("{why} Nothing was signed."))
            .remedy("repeat this when the site is reachable"));
    }
    let (site, all) = args.review.load(session).await?;
    let scope = Scope { keep: args.keep.clone(), ..all.clone() };
    let review = Review::of(&site, &scope)?;
    let report = Report::of(session, &review).await?;
    if scope.keys.is_empty() {
        return report.print(&ctx.out);
    }
    let items = Review::of(&site, &all)?.findings.into_iter().map(|finding| finding.item);
    check_keep(&Vec::from_iter(items.chain(settings::field_items(&site))), &args.keep)?;
    if ctx.globals.plan.is_some() {
        return report.print(&ctx.out);
    }
    if !ctx.out.documents() || (ctx.can_prompt() && !ctx.globals.yes) {
        ctx.out.print_err(report.text(&ctx.out).trim_end());
    }
    if let Some(open) = review.findings.iter().find(|finding| finding.decision == Decision::Undecided) {
        let item = clean(&open.item);
        return Err(CliError::failed(format!(
            "The audit log no longer has the earlier value of {item}. Nothing was signed."
        ))
        .remedy(format!("set or remove it yourself, or add: --keep {item}")));
    }
    let reversals = review.reversals()?;
    for action in reversals.iter().filter(|action| !fields::is_divisible(action) && !fields::removes(action))
    {
        session.print_difference(action).await?;
    }
    let how = if reversals.iter().any(is_permanent) {
        Confirm::Type(session.site.name.to_string())
    } else {
        Confirm::YesNo
    };
    let what = format!(
        "revert the listed changes with {}, keep the rest, and close the review",
        plural(reversals.len(), "intent")
    );
    session.confirm(&author, &what, &how)?;
    revert(session, &scope, reversals).await?;
    close(session, &scope).await?;
    if ctx.out.documents() { ctx.out.document(&report) } else { Ok(()) }
}

/// A mistyped `--keep` would revert what was meant to stay.
fn check_keep(items: &[String], keep: &[String]) -> Result<(), CliError> {
    let is_unknown = |keep: &&String| *keep != "all" && !items.iter().any(|item| selects(keep, item));
    keep.iter().find(is_unknown).map_or(Ok(()), |keep| {
        Err(CliError::usage(format!("--keep {} matches nothing that can be reverted.", clean(keep)))
            .remedy("qb admin review"))
    })
}

/// Whether an action deletes data or bans a key for good.
fn is_permanent(action: &Action) -> bool {
    matches!(
        action,
        Action::NodeRevoke { .. }
            | Action::AdminRemove { .. }
            | Action::KeyRevoke { .. }
            | Action::ClusterAddonRemove { .. }
    )
}

/// Signs those of the confirmed actions that are still needed. It succeeds only if the verified log shows nothing left.
async fn revert(session: &mut Session<'_>, scope: &Scope, confirmed: Vec<Action>) -> Result<(), CliError> {
    let mut failures = Vec::new();
    for action in confirmed {
        if Review::of(&*session.verified().await?, scope)?.reversals()?.contains(&action) {
            failures.extend(send(session, action).await?);
        }
    }
    match Review::of(&*session.refresh_verified().await?, scope)?.reversals()?.len() {
        0 => Ok(()),
        left => Err(unfinished(session, left, &failures)),
    }
}

/// Releases the held intents that are kept, and records that the keys are reviewed.
async fn close(session: &mut Session<'_>, scope: &Scope) -> Result<(), CliError> {
    let site = session.verified().await?;
    let (review, mut failures) = (Review::of(&site, scope)?, Vec::new());
    for intent in review.releases(&site) {
        // The site has dropped the intent, or does not hold it.
        let is_failure = |error: &CliError| !matches!(code(error), "unknown_intent" | "no_change");
        failures.extend(send(session, Action::IntentRelease { intent }).await?.filter(is_failure));
    }
    if !failures.is_empty() {
        return Err(unfinished(session, failures.len(), &failures));
    }
    let mut keys = Vec::from_iter(review.scope.keys.iter().copied());
    keys.retain(|key| site.trust.is_compromised(key) && !is_reviewed(&site, key));
    // The keys that led to the others come last, so that a second run finds the same changes.
    keys.sort_by_key(|key| scope.keys.contains(key));
    for key in keys {
        match send(session, Action::KeyReview { key }).await? {
            Some(error) if matches!(code(&error), "feature_level" | "malformed") => {
                let text = format!(
                    "All changes are reverted or kept, but the site cannot record the review. {}",
                    error.text
                );
                return Err(CliError::refused(text)
                    .remedy("repeat this command when all agents and the relay are upgraded and online"));
            }
            failure => failures.extend(failure),
        }
    }
    if failures.is_empty() { Ok(()) } else { Err(unfinished(session, failures.len(), &failures)) }
}

fn code(error: &CliError) -> &str {
    error
        .reason
        .as_deref()
        .or(error.problem.as_ref().map(|problem| problem.code.as_str()))
        .unwrap_or_default()
}

/// Signs and sends an action, unless it already waits for signatures. Returns the failure if other actions can still succeed.
async fn send(session: &mut Session<'_>, action: Action) -> Result<Option<CliError>, CliError> {
    let site = session.verified().await?;
    let what = sentence::of(&action, &site.hosts());
    let whole = fields::whole(site.current(&action), &action).ok();
    let open = (site.pending.values())
        .filter_map(|bytes| Intent::parse(Envelope::parse(bytes).ok()?.payload()).ok())
        .find(|intent| intent.action == action || Some(&intent.action) == whole.as_ref());
    if let Some(open) = open {
        let error = CliError::signatures(format!("The intent to {what} waits for signatures."));
        return Ok(Some(error.remedy(format!("another owner types: qb intent approve {}", open.id))));
    }
    let change = Change { confirm: Confirm::Done, ..Change::new(action, "qb admin revert") };
    match session.change(&change).await {
        Ok(view) => {
            view.iter().for_each(|view| session.print_accepted(view, &what));
            Ok(None)
        }
        Err(error) if matches!(error.exit, Exit::Unreachable | Exit::StillGoing | Exit::Interrupted) => {
            Err(error.remedy("repeat this command to continue"))
        }
        Err(error) => Ok(Some(CliError { text: format!("Not done yet: {what}. {}", error.text), ..error })),
    }
}

/// Prints the failures, and returns the error of the command.
fn unfinished(session: &Session<'_>, left: usize, failures: &[CliError]) -> CliError {
    failures.iter().flat_map(CliError::lines).for_each(|line| session.ctx.out.print_err(&line));
    let text = format!("The review stays open, with {} still to be applied.", plural(left, "intent"));
    if !failures.is_empty() && failures.iter().all(|error| error.exit == Exit::Signatures) {
        return CliError::signatures(text)
            .remedy("repeat this command when the other owners have approved: qb intent list");
    }
    CliError::failed(text).remedy("repeat this command; to leave a change as it is, add --keep ITEM")
}
