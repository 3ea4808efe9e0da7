//! `qb fleet leave`, `limit` and `label`. These are orders of each site's own owners, so they work without the fleet.

use std::collections::BTreeSet;

use qb_model::Name;
use qb_model::action::{Action, FleetLimits, Label};
use qb_model::fleet::entry::{Body, ListedSite, site_lists};
use qb_model::fleet::people::Membership;
use serde_json::json;

use crate::change::Change;
use crate::change::confirm::{self, Confirm};
use crate::cmd::admin::{RoleArg, change};
use crate::cmd::node::label::label_changes;
use crate::context::Ctx;
use crate::context::session::Session;
use crate::error::CliError;
use crate::fleet::sites::listed;
use crate::out::paint::Tone;
use crate::sentence::{self, Hosts};
use crate::text::{clean, names, plural, typed_command};

/// `qb fleet leave`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb fleet leave lyon
  qb fleet leave lyon nice --plan
  qb fleet leave lyon --unlist-only")]
pub struct LeaveArgs {
    /// The sites; default: the current one
    #[arg(value_name = "SITE")]
    names: Vec<Name>,
    /// Only remove them from the fleet's list, for sites that no longer exist or have left by themselves
    #[arg(long, requires = "names")]
    unlist_only: bool,
}

/// `qb fleet limit`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb fleet limit lyon --max-role operator
  qb fleet limit lyon nice --refuse cluster.delete,node.revoke
  qb fleet limit lyon --max-role owner --allow cluster.delete

A fleet with any limit cannot change the site's limits, administrators or policy.")]
pub struct LimitArgs {
    /// The sites; default: the current one
    #[arg(value_name = "SITE")]
    names: Vec<Name>,
    /// The changes.
    #[command(flatten)]
    limits: LimitFlags,
}

/// Changes of what a fleet may do at a site.
#[derive(Debug, clap::Args)]
pub(super) struct LimitFlags {
    /// The highest role that the fleet's people have at the site
    #[arg(long, value_enum, value_name = "ROLE")]
    max_role: Option<RoleArg>,
    /// Kinds of orders that they may not sign there, such as cluster.delete
    #[arg(long, value_name = "ORDER,ORDER", value_delimiter = ',')]
    refuse: Vec<String>,
    /// Kinds of orders that are no longer refused
    #[arg(long, value_name = "ORDER,ORDER", value_delimiter = ',')]
    allow: Vec<String>,
}

impl LimitFlags {
    pub(super) fn applied_to(&self, old: &FleetLimits) -> FleetLimits {
        let kept = old.refused.iter().filter(|name| !self.allow.contains(name));
        let refused = Vec::from_iter(BTreeSet::from_iter(kept.chain(&self.refuse).cloned()));
        FleetLimits { role: self.max_role.map_or(old.role, change::role), refused }
    }

    /// One clause for each flag that was given.
    pub(super) fn clauses(&self) -> Vec<String> {
        let role = self.max_role.map(|role| sentence::role(change::role(role)));
        let lists = [("refuse", &self.refuse), ("allow", &self.allow)]
            .into_iter()
            .filter(|(_, list)| !list.is_empty());
        let role = role.map(|role| format!("give the fleet's people at most the role {role}"));
        role.into_iter()
            .chain(lists.map(|(verb, list)| format!("{verb} the fleet's {}", list.join(", "))))
            .collect()
    }
}

/// Labels to set and keys to remove, both sorted.
pub(super) struct LabelChanges {
    pub(super) set: Vec<Label>,
    pub(super) remove: Vec<String>,
}

impl LabelChanges {
    pub(super) fn parse(words: &[String]) -> Result<Self, CliError> {
        let mut changes = Self { set: Vec::new(), remove: Vec::new() };
        for (key, value) in label_changes(words)? {
            match value {
                Some(value) => changes.set.push(Label { key, value }),
                None => changes.remove.push(key),
            }
        }
        Ok(changes)
    }

    pub(super) fn applied_to(&self, old: &[Label]) -> Vec<Label> {
        let stays =
            |old: &&Label| !self.remove.contains(&old.key) && self.set.iter().all(|new| new.key != old.key);
        Vec::from_iter(BTreeSet::from_iter(old.iter().filter(stays).chain(&self.set).cloned()))
    }

    pub(super) fn action(&self) -> Action {
        Action::FleetLabel { set: self.set.clone(), remove: self.remove.clone() }
    }
}

/// The same change at several sites, after one confirmation. A site that fails does not stop the others.
pub(super) struct Batch {
    ctx: Ctx,
    pub(super) names: Vec<Name>,
    failures: Vec<(Name, CliError)>,
}

impl Batch {
    /// For the sites that were typed, or else the current one.
    pub(super) async fn new(ctx: &Ctx, typed: &[Name]) -> Result<Self, CliError> {
        if ctx.globals.expect.is_some() {
            return Err(CliError::usage("This command signs several intents, so it does not take --expect."));
        }
        let (mut ctx, mut names) = (ctx.clone(), BTreeSet::new());
        let typed = match (typed, &ctx.globals.site) {
            ([], Some(name)) => vec![name.clone()],
            ([], None) => vec![ctx.current_site()?.name],
            _ => typed.to_vec(),
        };
        for name in &typed {
            ctx.check_unambiguous(name)?;
            let name = ctx.resolve_site(name).await?;
            names.insert(ctx.site(&name)?.name);
        }
        Ok(Self { ctx, names: Vec::from_iter(names), failures: Vec::new() })
    }

    /// Asks once for all sites. With `--plan` it prints the plan and returns false.
    pub(super) fn confirm(&self, what: &str) -> Result<bool, CliError> {
        let (out, all) = (&self.ctx.out, Vec::from_iter(self.names.iter().map(Name::as_str)));
        let line = clean(&format!("{} ({}): {what}", plural(all.len(), "site"), all.join(", ")));
        if self.ctx.globals.plan.is_none() {
            return confirm::ask(&self.ctx, &format!("Sign for {line}"), &Confirm::YesNo).map(|()| true);
        }
        if out.documents() {
            out.document(&json!({"v": 1, "sites": all, "sentence": what, "sent": false}))?;
        } else {
            out.print(&format!("{line}\nNothing was sent. To make the change:\n  {}", typed_command()))?;
        }
        Ok(false)
    }

    /// Works on one site in a session that asks and prints nothing. A failure is kept for [`Self::finish`].
    pub(super) async fn at<T>(
        &mut self,
        name: &Name,
        work: impl AsyncFnOnce(&mut Session<'_>) -> Result<T, CliError>,
    ) -> Option<T> {
        let mut ctx = self.ctx.for_site(name);
        ctx.out = ctx.out.capturing(name);
        (ctx.globals.yes, ctx.globals.no_wait) = (true, false);
        let result = match ctx.session().await {
            Ok(mut session) => work(&mut session).await,
            Err(error) => Err(error),
        };
        result.map_err(|error| self.fail(name, ctx.out.error_with_site(error))).ok()
    }

    pub(super) fn fail(&mut self, name: &Name, error: CliError) {
        self.failures.push((name.clone(), error));
    }

    /// Prints the outcome at all sites, and ends with the exit code of the first failure.
    pub(super) fn finish(self, done: &str) -> Result<(), CliError> {
        let (out, failed) =
            (&self.ctx.out, Vec::from_iter(self.failures.iter().map(|(name, _)| name.as_str())));
        let good = Vec::from_iter(self.names.iter().map(Name::as_str).filter(|name| !failed.contains(name)));
        if !good.is_empty() {
            out.hint(&format!("{} {}: {done}", out.err.marked(Tone::Good), names(&good)));
        }
        if out.documents() {
            let errors =
                self.failures.iter().map(|(site, error)| json!({"site": site, "error": error.document()}));
            out.document(&json!({"v": 1, "done": good, "failed": Vec::from_iter(errors)}))?;
        } else {
            self.failures
                .iter()
                .for_each(|(site, error)| out.print_err(&format!("{site}: {}", error.lines().join("\n"))));
        }
        let Some((_, first)) = self.failures.first() else { return Ok(()) };
        let error = CliError::failed(format!("The change is not complete at {}.", names(&failed)));
        Err(CliError {
            exit: first.exit,
            ..error.remedy("resolve that and repeat the command; it skips what is done")
        })
    }
}

pub(super) async fn sign(session: &mut Session<'_>, action: Action) -> Result<(), CliError> {
    session.change(&Change { confirm: Confirm::Done, ..Change::new(action, typed_command()) }).await.map(drop)
}

async fn membership(session: &Session<'_>) -> Result<Membership, CliError> {
    let name = &session.site.name;
    let outside =
        || CliError::refused(format!("{name} is not in a fleet.")).remedy(format!("qb fleet join {name}"));
    session.verified().await?.trust.fleet().cloned().ok_or_else(outside)
}

pub(super) async fn limit(ctx: &Ctx, args: &LimitArgs) -> Result<(), CliError> {
    let (mut batch, clauses) = (Batch::new(ctx, &args.names).await?, args.limits.clauses());
    if clauses.is_empty() {
        return Err(CliError::usage("Give --max-role, --refuse or --allow."));
    }
    if !batch.confirm(&clauses.join("; "))? {
        return Ok(());
    }
    for name in batch.names.clone() {
        let work = async |session: &mut Session<'_>| {
            let old = membership(session).await?.limits;
            let limits = args.limits.applied_to(&old);
            if limits == old { Ok(()) } else { sign(session, Action::FleetLimit { limits }).await }
        };
        batch.at(&name, work).await;
    }
    batch.finish("the fleet's limits are set")
}

pub(super) async fn label(ctx: &Ctx, words: Vec<String>) -> Result<(), CliError> {
    let (labels, sites): (Vec<_>, Vec<_>) =
        words.into_iter().partition(|word| word.contains('=') || word.ends_with('-'));
    if labels.is_empty() {
        return Err(CliError::usage("Give KEY=VALUE to set a label, or KEY- to remove it."));
    }
    let sites = sites.iter().map(|name| name.parse()).collect::<Result<Vec<Name>, _>>()?;
    let (mut batch, changes) = (Batch::new(ctx, &sites).await?, LabelChanges::parse(&labels)?);
    if !batch.confirm(&sentence::of(&changes.action(), &Hosts::new()))? {
        return Ok(());
    }
    let mut changed = Vec::new();
    for name in batch.names.clone() {
        let work = async |session: &mut Session<'_>| {
            let old = membership(session).await?.labels;
            let labels = changes.applied_to(&old);
            if labels != old {
                sign(session, changes.action()).await?;
            }
            Ok((session.site.config.id, Some(labels)))
        };
        changed.extend(batch.at(&name, work).await);
    }
    update_list(ctx, changed).await;
    batch.finish("the labels are set")
}

pub(super) async fn leave(ctx: &Ctx, args: &LeaveArgs) -> Result<(), CliError> {
    if args.unlist_only {
        let mut fleet = ctx.fleet().await?;
        let remove = args.names.iter().map(|name| listed(&fleet.log, name)).collect::<Result<_, _>>()?;
        ctx.out.hint("A site that is still in the fleet keeps obeying it, but is no longer shown.");
        return fleet.change(&Body::Sites { set: Vec::new(), remove }, &Confirm::YesNo).await;
    }
    let (mut batch, mut left) = (Batch::new(ctx, &args.names).await?, Vec::new());
    if !batch.confirm("leave the fleet, whose people lose their access")? {
        return Ok(());
    }
    for name in batch.names.clone() {
        let work = async |session: &mut Session<'_>| {
            let site = session.verified().await?;
            match (site.trust.fleet(), &site.incomplete) {
                (Some(member), _) => sign(session, Action::FleetLeave { fleet: member.fleet }).await?,
                (None, Some(why)) => return Err(CliError::unreachable(why.clone())),
                (None, None) => {}
            }
            Ok((session.site.config.id, None))
        };
        left.extend(batch.at(&name, work).await);
    }
    if left.len() < batch.names.len() {
        ctx.out.hint("For a site that never started or no longer exists: qb fleet leave SITE --unlist-only");
    }
    update_list(ctx, left).await;
    batch.finish("no longer in a fleet")
}

/// Lists sites with new labels, and unlists those that have none. The sites have changed already and their owners may
/// have no say in the fleet, so a failure is only a warning.
async fn update_list(ctx: &Ctx, sites: Vec<(qb_model::SiteId, Option<Vec<Label>>)>) {
    if sites.is_empty() || !ctx.has_fleet() {
        return;
    }
    let update = async {
        let (mut fleet, mut set, mut remove) = (ctx.fleet().await?, Vec::new(), Vec::new());
        for (site, labels) in sites {
            match (fleet.log.sites().get(&site), labels) {
                (Some(old), Some(labels)) if old.labels != labels => {
                    set.push(ListedSite { labels, ..old.clone() });
                }
                (Some(_), None) => remove.push(site),
                _ => {}
            }
        }
        let removal = (!remove.is_empty()).then_some(Body::Sites { set: Vec::new(), remove });
        for body in site_lists(set).into_iter().chain(removal) {
            fleet.append(body).await?;
        }
        Ok::<(), CliError>(())
    };
    if let Err(error) = update.await {
        ctx.out
            .print_err(&format!("The fleet's list of sites was not updated. {}", error.lines().join("\n")));
    }
}
