//! `qb cluster detach --move-volumes-to`: the orders that take a node's local volumes along, behind one plan and one
//! confirmation. It stores nothing: each run moves the claims that are still on the old node.
//!
//! ```text
//!  drain > last backup > one restore for each claim > detach          a lost node skips the first two
//! ```
//! A pod with several claims cannot start until all have moved, since no node reaches both the old and the new ones.

use qb_model::Name;
use qb_model::action::{Action, Role, Standing, VolumeRestore};
use qb_model::board::SILENT_MS;
use qb_model::drain::DrainChoices;
use qb_model::fields::ObjectId;
use qb_model::intent::ObjectRef;
use qb_model::limits::HOUR_MS;
use qb_portal::view::{NodeState, NodeView, NodeVolumesView};
use qb_targets::restic::RepositoryName;
use serde_json::json;

use super::list::{LIST, WAIT};
use super::pinned::{self, Pinned};
use super::restore::{await_restore, sealed_password};
use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::cmd::checked;
use crate::cmd::cluster::detach::{ends_control_plane, find_members};
use crate::cmd::cluster::follow::{Goal, follow};
use crate::cmd::node::maintain;
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::poll::until_done;
use crate::text::{clean, names};

/// The flags of `qb cluster detach` for local volumes.
#[derive(Debug, clap::Args)]
pub struct MoveArgs {
    /// First move the node's local volumes to this node of the cluster, by a backup and a restore
    #[arg(long, value_name = "NODE")]
    pub move_volumes_to: Option<String>,
    /// The key that opens the site's backups, by its name in `qb key list` [default: the key that signs]
    #[arg(long, value_name = "NAME", requires = "move_volumes_to")]
    pub with: Option<Name>,
    /// Restore the newest backups that exist, and give up later writes; needed with --confirm if the node does not answer
    #[arg(long, requires = "move_volumes_to")]
    pub lost: bool,
    /// The node's repository, if it has several
    #[arg(long, value_name = "REPOSITORY", requires = "move_volumes_to")]
    pub from: Option<String>,
}

struct Move<'a> {
    cluster: &'a Name,
    old: &'a NodeView,
    new: &'a NodeView,
    nodes: &'a [NodeView],
    choices: DrainChoices,
    /// Whether the old node is neither drained nor backed up.
    is_lost: bool,
    /// The command that makes or continues this move.
    command: String,
}

fn answers(node: &NodeView) -> bool {
    node.report_age_ms.is_some_and(|age| age < SILENT_MS)
}

/// Runs the command for the nodes that were `given`, and the one that gets the volumes.
///
/// # Errors
/// An argument is wrong, there is no backup or no key that opens it, or a step fails. The node is not detached then.
pub(in crate::cmd) async fn detach_and_move(
    session: &mut Session<'_>,
    cluster: &Name,
    (given, to): (&[String], &str),
    (args, choices): (&MoveArgs, DrainChoices),
) -> Result<(), CliError> {
    let (ctx, nodes) = (session.ctx, checked::nodes(session).await?);
    let globals = &ctx.globals;
    if globals.expect.is_some() || globals.no_wait || globals.propose || globals.queue {
        let text = "A move signs one order after another, so it takes none of --expect, --no-wait, --propose and --queue.";
        return Err(CliError::usage(text).remedy("leave that flag out"));
    }
    let (old, new) =
        (find_members(&nodes, given, cluster)?, find_members(&nodes, &[to.to_owned()], cluster)?);
    let (&[old], &[new]) = (old.as_slice(), new.as_slice()) else {
        return Err(
            CliError::usage("The volumes of only one node can be moved at a time.").remedy("name one node")
        );
    };
    if new.id == old.id || new.state != NodeState::Attached || !answers(new) {
        let text = format!(
            "{} cannot take the volumes, since it is leaving {cluster} or does not answer.",
            new.name
        );
        return Err(
            CliError::refused(text).remedy(format!("choose another node of `qb cluster show {cluster}`"))
        );
    }
    if ends_control_plane(&session.api.cluster(cluster).await?, &[old.id]) {
        return Err(CliError::refused(format!("{} is the last control plane node of {cluster}.", old.name))
            .remedy(format!("first attach another one: qb cluster attach {cluster} --control-plane NODE")));
    }
    // A node that is leaving takes no more backups.
    let is_lost = args.lost || !answers(old) || old.state != NodeState::Attached;
    let mut command = format!("qb cluster detach {cluster} {} --move-volumes-to {}", old.name, new.name);
    command.extend(args.with.iter().map(|key| format!(" --with {key}")));
    command.extend(args.from.iter().map(|name| format!(" --from {}", clean(name))));
    command.extend([if is_lost { " --lost" } else { "" }, choices.flags().as_str()]);
    // Only the door says who is silent, and a machine may just be restarting.
    let is_read = globals.plan.is_some() || (globals.confirm.is_none() && ctx.can_prompt());
    if is_lost && !args.lost && !is_read {
        let text = format!(
            "{} cannot take a last backup, since it does not answer or is leaving. Nothing was changed.",
            old.name
        );
        return Err(CliError::refused(text)
            .remedy(format!("start it, or give up what it wrote since its newest backup: {command}")));
    }
    Box::pin(Move { cluster, old, new, nodes: &nodes, choices, is_lost, command }.run(session, args)).await
}

/// Why a node's last backup is not enough to move a claim; none if it is.
fn backup_problem(node: &NodeVolumesView, claim: &str) -> Option<String> {
    let volume = node.volumes.iter().find(|it| it.claim == claim);
    let is_stored = volume.is_some_and(|it| it.copies.iter().any(|copy| Some(copy.taken) == node.taken));
    let unstored = || node.problems.first().cloned().unwrap_or_else(|| "the node did not find it".to_owned());
    volume.and_then(|it| it.problem.clone()).or_else(|| (!is_stored).then(unstored))
}

impl Move<'_> {
    async fn run(&self, session: &mut Session<'_>, args: &MoveArgs) -> Result<(), CliError> {
        let (ctx, cluster, command) = (session.ctx, self.cluster, &self.command);
        let (author, site) = (session.author().await?, session.verified().await?);
        // Else the pods would stop, and the restore would then be refused.
        if ctx.globals.plan.is_none() && author.admin.role != Role::Owner {
            return Err(CliError::refused("Only an owner can move volumes.")
                .remedy(format!("ask an owner to run: {command}")));
        }
        if site.trust.policy().owners_needed > 1 {
            return Err(CliError::refused("Several owners must sign a restore at this site, so one command cannot move volumes.")
                .remedy("run `qb node drain`, `qb cluster backup` and `qb backup volumes restore --replace`, and then detach the node"));
        }
        if !self.is_leaving() {
            session.plan_draft(&self.detach(), &site).await?;
        }
        self.await_earlier_restores(session).await?;
        let pinned = pinned::read(session, cluster, &self.old.name).await?;
        let repository = match pinned.movable.is_empty() {
            true => None,
            false => Some(self.repository(session, args.from.as_deref()).await?),
        };
        let lines = self.lines(&pinned);
        if ctx.globals.plan.is_some() && ctx.out.documents() {
            return ctx.out.document(&json!({"v": 1, "changes": lines, "command": command}));
        } else if ctx.globals.plan.is_some() {
            return ctx
                .out
                .print(&format!("{}\nNothing was changed. To do this: {command}\n", lines.join("\n")));
        }
        let mut source = None;
        if let Some(repository) = repository {
            let key = if let Some(key) = &args.with { key.clone() } else { session.key()?.name.clone() };
            let password = sealed_password(session, &repository, &key, self.new.id).await?;
            source = Some((repository, password));
        }
        lines.iter().for_each(|line| ctx.out.print_err(line));
        let what = format!("detach {} from {cluster} by these steps", self.old.name);
        session.confirm(&author, &what, &Confirm::Type(cluster.to_string()))?;
        if let Some(source) = source {
            let stopped =
                format!("{} was not detached, and may stay drained. To continue: {command}", self.old.name);
            let moved = Box::pin(self.move_claims(session, source, args.from.as_deref())).await;
            moved.inspect_err(|_| ctx.out.hint(&stopped))?;
        }
        if self.is_leaving() && ctx.out.documents() {
            return ctx.out.document(&json!({"v": 1, "changes": lines, "command": command}));
        } else if self.is_leaving() {
            ctx.out.hint(&format!("{} was already leaving {cluster}.", self.old.name));
            return Ok(());
        }
        session.refresh_verified().await?;
        let Some(view) = session.change(&self.detach()).await? else { return Ok(()) };
        let leaves = format!("{} leaves {cluster}", self.old.name);
        if !answers(self.old) {
            // It returns to the pool only when it is back.
            let next = format!("if it is gone permanently, qb node revoke {}", self.old.name);
            return session.finish(&view, &leaves, Some(&next));
        }
        session.print_accepted(&view, &leaves);
        follow(session, &view, cluster, Goal::Left(vec![self.old.id])).await
    }

    /// Whether the old node has been detached already. The site would refuse a second detach.
    fn is_leaving(&self) -> bool {
        self.old.state == NodeState::Detaching
    }

    /// A step that was confirmed with the plan.
    fn step(&self, action: Action) -> Change {
        let hosts = [self.old, self.new].into_iter().map(|node| (node.id, node.name.clone())).collect();
        Change { hosts, confirm: Confirm::Done, ..Change::new(action, self.command.as_str()) }
    }

    fn detach(&self) -> Change {
        let action = Action::ClusterDetach { cluster: self.cluster.clone(), nodes: vec![self.old.id] };
        Change {
            expect: vec![ObjectRef::Cluster(self.cluster.clone())],
            ..self.step(action.with_drain(self.choices))
        }
    }

    fn lines(&self, pinned: &Pinned) -> Vec<String> {
        let (old, new) = (&self.old.name, &self.new.name);
        let first = match (pinned.movable.is_empty(), self.is_lost) {
            (true, _) => format!("= node {old}  has no volumes to move"),
            (false, true) => {
                format!("! node {old}  is given up: what it wrote after its newest backup is lost")
            }
            (false, false) => format!("~ node {old}  is drained, and then backed up a last time"),
        };
        let moves = pinned
            .movable
            .iter()
            .map(|claim| format!("~ claim {claim}  is restored on {new}, where its pods then start"));
        let stays =
            pinned.staying.iter().map(|(claim, why)| format!("! claim {claim}  stays behind, since {why}"));
        let last = format!("- node {old}  leaves {}", self.cluster);
        [first].into_iter().chain(moves).chain(stays).chain([last]).map(|line| clean(&line)).collect()
    }

    /// The old node's repository. It has another one for each time that it was attached.
    async fn repository(&self, session: &Session<'_>, typed: Option<&str>) -> Result<String, CliError> {
        let (charter, view) = (session.ctx.charter(&session.site)?, session.api.volume_backups().await?);
        let site = (&charter.body().name, charter.site_id());
        let (cluster, host) = (self.cluster, &self.old.name);
        if !self.is_lost && view.enabled.iter().all(|name| name != cluster.as_str()) {
            return Err(CliError::refused(format!(
                "The volumes of {cluster} are not backed up, so they cannot be moved."
            ))
            .remedy(format!("qb backup volumes enable {cluster}")));
        }
        let is_own = |name: &&str| {
            RepositoryName::parse(name).is_some_and(|it| it.is_of(site, cluster, self.old.id))
                && typed.is_none_or(|typed| typed == *name)
        };
        match Vec::from_iter(view.repositories.iter().map(|it| it.name.as_str()).filter(is_own)).as_slice() {
            [one] => Ok((*one).to_owned()),
            [] => Err(CliError::refused(format!(
                "No target and no machine that answers has such a repository of {host}."
            ))
            .remedy(format!(
                "if {host} runs, `qb cluster backup {cluster}` makes one; `{LIST}` shows those that exist"
            ))),
            several => Err(CliError::usage(format!("{host} has several repositories: {}.", names(several)))
                .remedy("name its newest one with --from; `qb backup volumes drill` shows their times")),
        }
    }

    /// Waits for the restore of an interrupted run. A claim that it has switched must not be restored a second time.
    async fn await_earlier_restores(&self, session: &mut Session<'_>) -> Result<(), CliError> {
        let site = session.verified().await?;
        // One that the node has not begun yet. It lapses after an hour.
        let ordered = site.standing().find_map(|(stored, origin)| {
            let is_open = !site.is_held(origin) && site.time.since(origin.at) < HOUR_MS;
            matches!(stored, Standing::VolumeRestore(it) if it.node == self.new.id && is_open)
                .then(|| origin.cites.digest.to_string())
        });
        until_done(session, WAIT, LIST, async |session: &Session<'_>| {
            let nodes = session.api.volume_backups().await?.nodes;
            let own = nodes.iter().filter(|node| node.cluster == self.cluster.as_str());
            let restores = Vec::from_iter(own.filter_map(|node| node.restore.as_ref()));
            let is_idle = restores.iter().all(|it| it.is_done)
                && ordered.as_ref().is_none_or(|intent| restores.iter().any(|it| it.intent == *intent));
            Ok((
                Vec::from_iter((!is_idle).then(|| "Waiting for an earlier restore of volumes.".to_owned())),
                is_idle,
            ))
        })
        .await
    }

    /// Stops the old node's pods, and has it back up. Returns what it then reports.
    async fn last_backup(&self, session: &mut Session<'_>) -> Result<NodeVolumesView, CliError> {
        // Unlike a detach, a plain drain deletes the data of emptyDir volumes unless it is told not to.
        let of_site = match session.verified().await?.value(&ObjectId::drain_policy()) {
            Some(Action::DrainSet(policy)) => policy.delete_emptydir_data,
            _ => None,
        };
        let delete_emptydir_data = self.choices.delete_emptydir_data.or(of_site).or(Some(false));
        maintain::drain(session, self.old, DrainChoices { delete_emptydir_data, ..self.choices }, self.nodes)
            .await?;
        session.refresh_verified().await?;
        let backup = self.step(Action::ClusterBackup { cluster: self.cluster.clone() });
        let asked = session
            .change(&Change { expect: vec![ObjectRef::Cluster(self.cluster.clone())], ..backup })
            .await?;
        let intent = asked.map(|view| view.digest.to_string()).unwrap_or_default();
        let (host, last) = (&self.old.name, std::sync::OnceLock::new());
        until_done(session, WAIT, LIST, async |session: &Session<'_>| {
            let mut nodes = session.api.volume_backups().await?.nodes.into_iter();
            let node = nodes
                .find(|it| it.host == host.as_str() && it.cluster == self.cluster.as_str())
                .unwrap_or_default();
            let mut lines = vec![format!("Backing up the volumes of {host}.")];
            lines.extend(node.problems.iter().map(|why| format!("{host}: {why}")));
            Ok((lines, node.follows.contains(&intent) && last.set(node).is_ok()))
        })
        .await?;
        Ok(last.into_inner().unwrap_or_default())
    }

    /// `source` is the old node's repository, and its password sealed to the new node. `typed` is the value of `--from`.
    async fn move_claims(
        &self,
        session: &mut Session<'_>,
        source: (String, Vec<String>),
        typed: Option<&str>,
    ) -> Result<(), CliError> {
        let last = if self.is_lost { None } else { Some(self.last_backup(session).await?) };
        // A node that was attached again may have begun its new repository only now. The former one has older data.
        if last.is_some() && self.repository(session, typed).await? != source.0 {
            let text = format!("The last backup of {} went to a new repository.", self.old.name);
            return Err(CliError::failed(text).remedy(self.command.clone()));
        }
        // A claim may have been made or moved since the plan.
        let claims = pinned::read(session, self.cluster, &self.old.name).await?.movable;
        for claim in &claims {
            if let Some(why) = last.as_ref().and_then(|node| backup_problem(node, claim)) {
                return Err(CliError::failed(clean(&format!("The last backup of {claim} failed: {why}.")))
                    .remedy(format!(
                        "remove the cause and repeat the command, or give up: qb node uncordon {}",
                        self.old.name
                    )));
            }
        }
        for claim in claims {
            let order = VolumeRestore {
                cluster: self.cluster.clone(),
                node: self.new.id,
                repository: source.0.clone(),
                password: source.1.clone(),
                claims: claim.clone(),
                until_ms: None,
                replace: true,
            };
            session.refresh_verified().await?;
            let Some(view) = session.change(&self.step(Action::BackupVolumesRestore(order))).await? else {
                continue;
            };
            session.print_accepted(&view, &clean(&format!("{} is restoring {claim}", self.new.name)));
            let restored = await_restore(session, &self.new.name, view.digest).await?;
            let as_of = restored.iter().find(|it| it.claim == claim).map(|it| it.taken);
            match last.as_ref().and_then(|node| node.taken) {
                // The new node refuses this if it can ask the old one.
                Some(taken) if as_of.is_none_or(|time| time < taken) => {
                    let text = format!(
                        "{claim} has moved, but not with its last backup. {} still has the newer data.",
                        self.old.name
                    );
                    return Err(CliError::failed(clean(&text)).remedy(format!(
                        "before you continue, find that backup with `{LIST}`, and restore it: qb backup volumes restore --help"
                    )));
                }
                Some(_) => {}
                None => {
                    let out = &session.ctx.out;
                    let age = as_of.map_or_else(
                        || "of unknown age".to_owned(),
                        |time| format!("{} old", out.clock().ago(time)),
                    );
                    out.print_err(&clean(&format!(
                        "The backup of {claim} was {age}. Later writes are lost."
                    )));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use qb_model::Millis;
    use qb_portal::view::{VolumeCopyView, VolumeView};

    use super::*;

    #[test]
    fn a_claim_moves_only_with_a_copy_from_the_last_backup() {
        let volume = |claim: &str, taken, problem: Option<&str>| VolumeView {
            claim: claim.to_owned(),
            copies: vec![VolumeCopyView { place: "target nas".to_owned(), taken: Millis(taken) }],
            problem: problem.map(str::to_owned),
        };
        let volumes = vec![volume("new", 2, None), volume("old", 1, None), volume("part", 2, Some("full"))];
        let node = NodeVolumesView { taken: Some(Millis(2)), volumes, ..NodeVolumesView::default() };
        let is_enough = ["new", "old", "part", "absent"].map(|claim| backup_problem(&node, claim).is_none());
        assert_eq!(is_enough, [true, false, false, false]);
    }
}
