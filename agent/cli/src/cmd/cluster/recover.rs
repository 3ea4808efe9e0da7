//! `qb cluster recover`: the orders that continue a cluster after the loss of its majority, behind one plan and one
//! confirmation. It stores nothing: each run finds the steps that are left.

use std::time::Duration;

use qb_model::action::{Action, NodeRole, RevokeMode};
use qb_model::intent::ObjectRef;
use qb_model::{Name, NodeId};
use qb_portal::view::{BackupView, ClusterView, MemberView, NodeState, RecoveryView};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::backup::{check_signed, restore_backup};
use super::replace_etcd::etcd;
use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::cmd::backup::id;
use crate::cmd::checked;
use crate::cmd::node::find::find_member;
use crate::cmd::site::recover as site;
use crate::context::session::Session;
use crate::error::CliError;
use crate::follow::deadline::Deadline;
use crate::follow::reconnect::{MAX_OUTAGE, reconnect};
use crate::out::marks::is_restoring;
use crate::proof::verified::Need;
use crate::text::{clean, names};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// For how long nothing may advance, without `--wait`.
const STALL_LIMIT: Duration = Duration::from_secs(600);
/// By how many milliseconds a node's clock may be behind this computer's.
const SKEW_MS: u64 = 600_000;

/// `qb cluster recover`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb cluster recover prod --plan
  qb cluster recover prod
  qb cluster recover prod --lost lyon-r1-02,lyon-r1-03 --confirm prod

Recovers the site if that has lost its majority too, revokes the lost machines, backs up an etcd
member that is left, and restores the cluster from that. If no member answers, the plan names the
newest backup instead. After an interruption, run the same command again.")]
pub struct RecoverArgs {
    /// The cluster
    pub cluster: Name,
    /// The control plane nodes that are permanently lost; needed with --confirm [default: those that do not answer]
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    pub lost: Vec<String>,
    /// Exclude voters of the site even if they answered less than a minute ago
    #[arg(long)]
    pub force: bool,
}

type Located<'a> = (&'a MemberView, &'a BackupView);

/// The steps that are left.
struct Plan<'a> {
    /// None if the site has its majority.
    site: Option<RecoveryView>,
    lost: Vec<&'a MemberView>,
    left: Vec<&'a MemberView>,
    /// The backup to restore; none if a member can give a new one.
    stored: Option<Located<'a>>,
}

fn answers(member: &MemberView) -> bool {
    etcd(member).is_some_and(|etcd| etcd.answers)
}

fn hosts(members: &[&MemberView]) -> Vec<String> {
    members.iter().map(|member| member.host.to_string()).collect()
}

fn backups(member: &MemberView) -> impl Iterator<Item = Located<'_>> {
    member.upkeep.iter().flat_map(|upkeep| &upkeep.backups).map(move |backup| (member, backup))
}

impl<'a> Plan<'a> {
    /// None if nothing is lost.
    fn of(cluster: &'a ClusterView, recovery: RecoveryView) -> Result<Option<Self>, CliError> {
        let name = &cluster.name;
        let control =
            cluster.members.iter().filter(|it| it.role == NodeRole::ControlPlane && it.done != "none");
        // An agent without its executor reports no etcd, but its machine is not lost.
        let (left, lost): (Vec<_>, Vec<_>) = control
            .partition(|it| etcd(it).is_some() || recovery.members.iter().any(|up| up.node == it.node));
        let site = recovery.refused.is_none().then_some(recovery);
        let refuse = |text: String| {
            let remedy =
                if site.is_some() { "qb site recover".to_owned() } else { format!("qb cluster show {name}") };
            Err(CliError::refused(text).remedy(remedy))
        };
        if cluster.adopted.is_some() {
            return refuse(format!(
                "{name} is an adopted cluster, so its etcd is restored with its own tools."
            ));
        }
        match left.iter().find_map(|it| etcd(it)).map(|etcd| etcd.needs_recovery) {
            None => {
                return refuse(format!(
                    "No control plane node of {name} reports on etcd, which needs a door of 0.4. If all are lost, see `qb backup adopt --help`."
                ));
            }
            Some(false) if lost.is_empty() && site.is_none() => return Ok(None),
            Some(false) => {
                return refuse(format!("The etcd of {name} still has a quorum. Nothing was changed."));
            }
            Some(true) => {}
        }
        let mut stored = None;
        if !left.iter().any(|it| answers(it)) {
            stored = left.iter().copied().flat_map(backups).max_by_key(|(_, backup)| backup.taken);
            if stored.is_none() {
                let text =
                    format!("No etcd member of {name} answers, and the nodes that are left have no backup.");
                return Err(CliError::refused(text).remedy("recreate it from a copy: qb backup adopt --help"));
            }
        }
        Ok(Some(Self { site, lost, left, stored }))
    }

    fn lines(&self, session: &Session<'_>, name: &Name) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(view) = &self.site {
            let continues = view.members.iter().filter(|it| it.carries);
            lines.extend(
                continues.map(|it| format!("~ site  continues on {} in epoch {}", it.host, view.epoch)),
            );
            lines.extend(site::losses(view).iter().map(|line| format!("! site  {line}")));
        }
        let revoked = "revoked permanently: keep it switched off until it is installed anew";
        lines.extend(self.lost.iter().map(|it| format!("- node {}  {revoked}", it.host)));
        lines.push(match self.stored {
            Some((member, backup)) => format!(
                "! cluster {name}  restored from backup {}, taken {} on {}: no etcd member answers, so all later changes are lost",
                id::of(name, backup.taken),
                session.ctx.out.clock().moment(backup.taken),
                member.host
            ),
            None => format!(
                "~ cluster {name}  backed up on {}, and restored from that: changes that only other members had are lost",
                names(&hosts(&Vec::from_iter(self.left.iter().copied().filter(|it| answers(it)))))
            ),
        });
        if self.left.len() > 1 {
            lines.push(format!(
                "! cluster {name}  its other control plane nodes are reset, which ends their pods"
            ));
        }
        lines
    }
}

/// Runs the command.
///
/// # Errors
/// etcd still has a quorum, nothing is left to continue with, or the site refuses a step.
pub(super) async fn run(session: &mut Session<'_>, args: &RecoverArgs) -> Result<(), CliError> {
    let (ctx, name) = (session.ctx, &args.cluster);
    if ctx.globals.expect.is_some() {
        return Err(CliError::usage(
            "This command signs several orders, so it takes --lost instead of --expect.",
        ));
    }
    let mut recovery = session.api.recovery().await?;
    if recovery.refused.is_none() {
        let verified = session.pin(Need::Survivor).await?;
        site::check(&mut recovery, &verified)?;
    }
    let cluster = checked::cluster(session, name).await?;
    let is_running = is_restoring(&cluster) && recovery.refused.is_some();
    let plan = if is_running { None } else { Plan::of(&cluster, recovery)? };
    let lost = plan.as_ref().map_or(&[][..], |plan| &plan.lost);
    let flag = if lost.is_empty() { String::new() } else { format!(" --lost {}", hosts(lost).join(",")) };
    let command = format!("qb cluster recover {name}{flag}");
    check_lost(session, args, lost, &command).await?;
    let lines = plan.as_ref().map(|plan| plan.lines(session, name)).unwrap_or_default();
    if ctx.globals.plan.is_some() && ctx.out.documents() {
        return ctx.out.document(&json!({"v": 1, "changes": lines, "lost": hosts(lost), "command": command}));
    }
    let Some(plan) = &plan else { return conclude(session, name).await };
    if ctx.globals.plan.is_some() {
        return ctx.out.print(&format!("{}\nNothing was changed. To do this: {command}\n", lines.join("\n")));
    }
    if let Some(view) = plan.site.as_ref().filter(|_| !args.force) {
        site::check_gone(view, &command)?;
    }
    check_signed(session.site.config.id, &cluster, false)?;
    let author = session.author().await?;
    // An operator could revoke the machines, and then not restore.
    if author.admin.role != qb_model::action::Role::Owner {
        return Err(CliError::refused("Only an owner can recover a cluster.")
            .remedy(format!("ask an owner to run: {command}")));
    }
    lines.iter().for_each(|line| ctx.out.print_err(line));
    session.confirm(
        &author,
        &format!("recover cluster {name} by these steps"),
        &Confirm::Type(name.to_string()),
    )?;
    let done = Box::pin(carry_out(session, &cluster, plan, args.force, &command)).await;
    match &done {
        Err(_) => ctx.out.hint(&format!("The recovery is not finished. To continue it: {command}")),
        Ok(()) if lost.is_empty() => {}
        Ok(()) => ctx.out.hint(&format!(
            "Attach new control plane nodes with `qb cluster attach`. If the lost disks may be in other hands: qb cluster rotate-ca {name}"
        )),
    }
    done
}

/// Only the door says who is silent, and a revocation is final. So the lost machines are typed, unless a person reads the plan.
async fn check_lost(
    session: &Session<'_>,
    args: &RecoverArgs,
    lost: &[&MemberView],
    command: &str,
) -> Result<(), CliError> {
    let globals = &session.ctx.globals;
    if args.lost.is_empty()
        && (globals.plan.is_some() || (globals.confirm.is_none() && session.ctx.can_prompt()))
    {
        return Ok(());
    }
    let (nodes, mut typed) = (checked::nodes(session).await?, Vec::<NodeId>::new());
    for name in &args.lost {
        let is_revoked = nodes.iter().any(|it| it.state == NodeState::Revoked && it.name.as_str() == name);
        match find_member(&nodes, name) {
            Ok(node) if lost.iter().any(|it| it.node == node.id) => typed.push(node.id),
            _ if is_revoked => {}
            node => {
                let text = format!(
                    "{} still answers, or is not in this control plane. Nothing was changed.",
                    node?.name
                );
                return Err(CliError::refused(text).remedy(format!("qb cluster show {}", args.cluster)));
            }
        }
    }
    let Some(missing) = lost.iter().find(|it| !typed.contains(&it.node)) else { return Ok(()) };
    let text =
        format!("{} does not answer, and is not named with --lost. Nothing was changed.", missing.host);
    Err(CliError::refused(text)
        .remedy(format!("start the machines that are down, or give them up: {command}")))
}

async fn carry_out(
    session: &mut Session<'_>,
    cluster: &ClusterView,
    plan: &Plan<'_>,
    force: bool,
    command: &str,
) -> Result<(), CliError> {
    let name = &cluster.name;
    if let Some(view) = &plan.site {
        let change = site::change(view, force, session.site.name.to_string())?;
        sign(session, change, "the site is recovered").await?;
    }
    for member in &plan.lost {
        let action = Action::NodeRevoke { node: member.node, then: RevokeMode::Isolate };
        sign(session, Change::new(action, command), &format!("{} is revoked", member.host)).await?;
        session.remember(|known| _ = known.nodes.remove(&member.node))?;
    }
    if let Some(stored) = plan.stored {
        return restore_backup(session, &checked::cluster(session, name).await?, stored, Confirm::Done).await;
    }
    let mut change = Change::new(Action::ClusterBackup { cluster: name.clone() }, command);
    change.expect.push(ObjectRef::Cluster(name.clone()));
    let asked_at = session.ctx.out.clock().now;
    let asked = sign(session, change, "the etcd members that are left are being backed up").await?;
    // Nodes sign the time of a backup, but not who asked for it.
    let is_new = |(_, backup): &Located<'_>| backup.asked == asked && asked_at.since(backup.taken) < SKEW_MS;
    let instead =
        format!("to give up the changes since the last backup instead: qb cluster restore {name} latest");
    let cluster = wait(session, name, "The backup", &instead, |cluster| {
        let mut able = cluster.members.iter().filter(|it| answers(it)).peekable();
        able.peek().is_some() && able.all(|member| backups(member).any(|it| is_new(&it)))
    })
    .await?;
    check_signed(session.site.config.id, &cluster, false)?;
    let newest = cluster.members.iter().flat_map(backups).max_by_key(|it| (it.1.revision, is_new(it)));
    let newest = newest.filter(is_new).ok_or_else(|| {
        CliError::refused("An earlier backup has a higher revision than the etcd members that are left.")
            .remedy(format!("choose one from `qb backup list`, then: qb cluster restore {name} BACKUP"))
    })?;
    restore_backup(session, &cluster, newest, Confirm::Done).await
}

/// Signs one confirmed step, and returns its intent.
async fn sign(
    session: &mut Session<'_>,
    change: Change,
    done: &str,
) -> Result<Option<qb_model::Digest>, CliError> {
    let view = session.change(&Change { confirm: Confirm::Done, ..change }).await?;
    view.iter().for_each(|view| session.print_accepted(view, done));
    session.refresh_verified().await?;
    Ok(view.map(|view| view.digest))
}

/// Ends a run that has nothing to sign: it waits for the restore of an earlier one.
async fn conclude(session: &mut Session<'_>, name: &Name) -> Result<(), CliError> {
    let (ctx, show) = (session.ctx, format!("qb cluster show {name}"));
    let waits = !ctx.globals.no_wait && ctx.globals.plan.is_none();
    ctx.out.hint("There is nothing to sign.");
    let cluster =
        wait(session, name, "The restore", &show, |cluster| !(waits && is_restoring(cluster))).await?;
    let has_quorum = cluster.members.iter().filter_map(etcd).any(|etcd| !etcd.needs_recovery);
    let state = match (is_restoring(&cluster), has_quorum) {
        (true, _) => "is being restored",
        (false, true) if cluster.stages.iter().all(|it| it.word != "restore" || it.ended.is_some()) => {
            "has a quorum"
        }
        (false, _) => return Err(CliError::failed(format!("The restore of {name} is stuck.")).remedy(show)),
    };
    ctx.out.hint(&format!("The etcd of {name} {state}.  Next: qb cluster health {name}"));
    if ctx.out.documents() { ctx.out.document(&cluster) } else { Ok(()) }
}

/// Reads the cluster until it `is_done`, and prints what its control plane nodes cannot do meanwhile.
async fn wait(
    session: &mut Session<'_>,
    name: &Name,
    what: &str,
    remedy: &str,
    is_done: impl Fn(&ClusterView) -> bool,
) -> Result<ClusterView, CliError> {
    let mut deadline = Deadline::new(session.ctx.globals.wait, STALL_LIMIT, Instant::now());
    let (mut last_answer, mut shown) = (Instant::now(), std::collections::BTreeSet::new());
    loop {
        match checked::cluster(session, name).await {
            Ok(cluster) if is_done(&cluster) => return Ok(cluster),
            Ok(cluster) => {
                last_answer = Instant::now();
                deadline.observe_cluster(&cluster);
                for member in cluster.members.iter().filter(|it| answers(it)) {
                    let Some(upkeep) = member.upkeep.as_ref().filter(|it| !it.trouble.is_empty()) else {
                        continue;
                    };
                    let line = clean(&format!("{}: {}; {}", member.host, upkeep.trouble, upkeep.remedy));
                    if shown.insert(line.clone()) {
                        session.ctx.out.hint(&line);
                    }
                }
            }
            Err(error) => reconnect(session, error, last_answer, MAX_OUTAGE).await?,
        }
        deadline.check(|_| {
            CliError::still_going(format!("{what} is not finished, but it continues.")).remedy(remedy)
        })?;
        sleep(POLL_INTERVAL).await;
    }
}
