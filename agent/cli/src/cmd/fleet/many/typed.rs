//! The steps that follow from a command line alone.

use std::collections::BTreeSet;

use qb_model::action::Action;
use qb_model::alerts::Rule;
use qb_model::care::{SITE_WINDOW, Task};
use qb_model::charter::Recovery;
use qb_model::drain::DrainChoices;
use qb_model::fleet::step::{MaintenanceStep, SITE_WINDOW_IF_SET, Step};
use qb_model::limits::DAY_MS;
use qb_model::standing::Silence;
use qb_model::{HostName, Name};
use qb_notify::Window;
use qb_orders::Request;

use crate::args::rollout::RolloutArgs;
use crate::args::values::Oldest;
use crate::cmd::admin::{self, AdminCommand};
use crate::cmd::agent::AgentCommand;
use crate::cmd::alert::channel::ChannelCommand;
use crate::cmd::alert::silence::AlertSelector;
use crate::cmd::alert::{AlertCommand, rules};
use crate::cmd::backup::BackupCommand;
use crate::cmd::backup::target::{self, ScheduleArgs, TargetCommand};
use crate::cmd::bundle::BundleCommand;
use crate::cmd::cluster::addon::AddonCommand;
use crate::cmd::cluster::{ClusterCommand, grant};
use crate::cmd::fleet::scope::one_site_only;
use crate::cmd::fleet::sign::millis;
use crate::cmd::node::label::label_changes;
use crate::cmd::node::maintain::MaintainArgs;
use crate::cmd::node::{NodeCommand, policy};
use crate::cmd::policy::PolicyCommand;
use crate::cmd::recovery::RecoveryCommand;
use crate::cmd::{Command, heal};
use crate::error::CliError;
use crate::text::now;

/// The request of a command that names no bundle and that `qb-orders` has a rule for.
///
/// # Errors
/// An argument is wrong, or is for one site only.
pub(super) fn request(command: &Command) -> Result<Option<Request>, CliError> {
    Ok(Some(match command {
        Command::Cluster(ClusterCommand::Set(args)) => args.request()?,
        Command::Cluster(ClusterCommand::Attach(args))
            if args.control_planes.is_some() && args.count.is_none() =>
        {
            return Err(CliError::usage(
                "For many sites, give -n, or name the control plane nodes with --control-plane.",
            ));
        }
        Command::Cluster(ClusterCommand::Attach(args)) => args.request(|name| Ok(name.clone()))?,
        Command::Node(NodeCommand::SetNtp(args)) => args.request(args.node.clone())?,
        Command::Node(NodeCommand::Label { node, labels }) => {
            Request::LabelNode { node: node.clone(), labels: label_changes(labels)? }
        }
        Command::Policy(PolicyCommand::Set(args)) => args.request(|_| {
            Err(CliError::usage("For many sites, --voters takes only `all`.")
                .remedy("to name nodes, give --site NAME"))
        })?,
        _ => return Ok(None),
    }))
}

/// The step of any other command.
///
/// # Errors
/// The command is for one site only, or an argument is wrong.
pub(super) fn step(command: &Command, rollout: &RolloutArgs) -> Result<Step, CliError> {
    Ok(Step::Do(match command {
        Command::Agent(AgentCommand::Stop) => return Ok(Step::StopUpgrade { cluster: None }),
        Command::Cluster(ClusterCommand::Halt { cluster }) => {
            return Ok(Step::StopUpgrade { cluster: Some(cluster.clone()) });
        }
        Command::Node(verb) => return node(verb, rollout),
        Command::Cluster(verb) => cluster(verb)?,
        Command::Alert(verb) => alert(verb)?,
        Command::Heal(verb) => heal::action(verb).ok_or_else(one_site_only)?.0,
        Command::Backup(BackupCommand::Schedule(args)) if *args == ScheduleArgs::default() => {
            return Err(CliError::usage("For many sites, give --every, --hourly, --daily or --monthly.")
                .remedy("to show the schedule of one site: qb backup schedule --site NAME"));
        }
        Command::Backup(BackupCommand::Schedule(args)) => target::schedule_action(args)?,
        Command::Backup(BackupCommand::Target(TargetCommand::Remove { name })) => {
            Action::BackupTargetRemove { name: name.clone() }
        }
        Command::Bundle(BundleCommand::Trust { publisher, key }) => {
            Action::PublisherAdd { publisher: publisher.clone(), key: *key }
        }
        Command::Bundle(BundleCommand::Distrust { key }) => Action::PublisherRemove { key: *key },
        Command::Bundle(BundleCommand::Floor { driver: Some(driver), version: Some(Oldest(oldest)) }) => {
            Action::BundleFloor { driver: driver.clone(), version: oldest.clone() }
        }
        Command::Recovery(RecoveryCommand::Set(args)) => {
            let keys = Vec::from_iter(BTreeSet::from_iter(args.keys.0.iter().copied()));
            Action::RecoverySet { recovery: Some(Recovery { threshold: args.threshold, keys }) }
        }
        Command::Recovery(RecoveryCommand::Remove) => Action::RecoverySet { recovery: None },
        Command::Admin(AdminCommand::Remove { admin: name, compromised }) => {
            Action::AdminRemove { admin: name.clone(), reason: admin::change::reason(*compromised) }
        }
        Command::Admin(_) => {
            return Err(one_site_only().remedy("for the people of all sites: qb fleet admin --help"));
        }
        _ => return Err(one_site_only()),
    }))
}

fn cluster(verb: &ClusterCommand) -> Result<Action, CliError> {
    Ok(match verb {
        ClusterCommand::Backup { cluster } => Action::ClusterBackup { cluster: cluster.clone() },
        ClusterCommand::RotateCa(args) => args.action(),
        ClusterCommand::Manage(args) if args.nodes.is_empty() => {
            Action::ClusterManage { cluster: args.cluster.clone(), nodes: None }
        }
        ClusterCommand::Release { cluster } => Action::ClusterRelease { cluster: cluster.clone() },
        ClusterCommand::Delete { cluster } => Action::ClusterDelete { cluster: cluster.clone() },
        ClusterCommand::Group(verb) => crate::cmd::cluster::group::action(verb)?.ok_or_else(one_site_only)?,
        ClusterCommand::Grant(args) => grant::grant_action(args)?.0,
        ClusterCommand::Ungrant(args) => grant::ungrant_action(args)?.0,
        ClusterCommand::Addon(AddonCommand::Remove { cluster, addon, delete }) => {
            Action::ClusterAddonRemove { cluster: cluster.clone(), addon: addon.clone() }
                .with_deletion(delete.clone())
        }
        _ => return Err(one_site_only()),
    })
}

fn alert(verb: &AlertCommand) -> Result<Action, CliError> {
    Ok(match verb {
        AlertCommand::Silence { which, time, reason } => {
            let (rule, subject) = alerts(which)?;
            Action::AlertSilence(Silence {
                rule,
                subject,
                until_ms: now().plus(millis(*time)),
                reason: reason.trim().to_owned(),
            })
        }
        AlertCommand::Unsilence(which) => {
            alerts(which).map(|(rule, subject)| Action::AlertUnsilence { rule, subject })?
        }
        AlertCommand::Threshold { rule, values, reset } => rules::action(rule, (!reset).then_some(values))?,
        AlertCommand::Channel(ChannelCommand::Remove { name }) => {
            Action::AlertChannelRemove { name: name.clone() }
        }
        AlertCommand::Channel(_) => {
            return Err(
                one_site_only().remedy("for one channel that serves all sites: qb fleet channel --help")
            );
        }
        _ => return Err(one_site_only()),
    })
}

fn alerts(which: &AlertSelector) -> Result<(Option<Name>, Option<HostName>), CliError> {
    let codes = Vec::from_iter(Rule::all().map(Rule::word).chain(["site-dark"]));
    let rule =
        which.rule.as_ref().map(|rule| rules::choose("alert", rule, &codes, "qb alert rules")).transpose()?;
    Ok((rule.map(str::parse).transpose()?, which.on.as_deref().map(str::parse).transpose()?))
}

fn node(verb: &NodeCommand, rollout: &RolloutArgs) -> Result<Step, CliError> {
    let maintain =
        |task: Task, args: &MaintainArgs, drain: DrainChoices| maintenance(task, args, drain, rollout);
    match verb {
        NodeCommand::Policy(args) => policy::action(args).map(Step::Do),
        NodeCommand::DrainPolicy(args) => policy::drain_action(args).map(Step::Do),
        NodeCommand::Halt { name } => Ok(Step::Do(Action::NodeMaintainStop { name: name.clone() })),
        NodeCommand::Cordon(which) => maintain(Task::Cordon, which, DrainChoices::default()),
        NodeCommand::Uncordon(which) => maintain(Task::Uncordon, which, DrainChoices::default()),
        NodeCommand::Drain { which, drain } => maintain(Task::Drain, which, drain.choices()),
        NodeCommand::Reboot { which, drain } => maintain(Task::Reboot, which, drain.choices()),
        NodeCommand::Update { which, security, drain } => {
            maintain(if *security { Task::SecurityUpdate } else { Task::Update }, which, drain.choices())
        }
        _ => Err(one_site_only()),
    }
}

fn maintenance(
    task: Task,
    args: &MaintainArgs,
    drain: DrainChoices,
    rollout: &RolloutArgs,
) -> Result<Step, CliError> {
    if !args.nodes.is_empty() {
        return Err(CliError::usage("For many sites, choose the machines with --all or --cluster NAME."));
    }
    if rollout.waves.is_some() && args.every.is_some() {
        return Err(CliError::usage(
            "--every cannot be combined with --waves, because each site repeats on its own.",
        )
        .remedy("leave out one of them"));
    }
    let mut window = args.window.as_deref().unwrap_or_default().trim().to_owned();
    if window != SITE_WINDOW {
        Window::parse(&window).map_err(|e| CliError::usage(format!("--window: {e}.")))?;
    }
    // A rollout only starts in the window. Without this, the site's other machines would follow after it has closed.
    if window.is_empty() && rollout.waves.is_some() && !rollout.ignore_windows {
        window.push_str(SITE_WINDOW_IF_SET);
    }
    let usual = match (args.every, window.as_str()) {
        (Some(_), _) => 3_650,
        (None, "") => 1,
        (None, _) => 30,
    };
    let days =
        args.lasts.map_or(usual, |lasts| u16::try_from(millis(lasts).div_ceil(DAY_MS)).unwrap_or(u16::MAX));
    // Rounds are counted back from the end, so the first one is whole only if they divide the time.
    let days = args.every.map_or(days, |every| (days / every).max(1) * every);
    // A later order replaces an earlier one of the same name.
    let repeats = if args.every.is_some() { "-repeated" } else { "" };
    let of = args.cluster.as_ref().map(|cluster| format!("-{:.32}", cluster.as_str())).unwrap_or_default();
    Ok(Step::Maintain(MaintenanceStep {
        name: format!("fleet{of}-{}{repeats}", task.word().replace(' ', "-")).parse()?,
        task,
        cluster: args.cluster.clone(),
        labels: Vec::new(),
        batch: args.batch,
        window,
        days,
        every_days: args.every.unwrap_or(0),
        drain,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn steps_of(line: &str) -> Result<Vec<Step>, CliError> {
        let cli = crate::cmd::help::parse(["qb"].into_iter().chain(line.split(' '))).unwrap();
        let command = cli.command.as_ref().unwrap();
        let Some(request) = request(command)? else { return Ok(vec![step(command, &cli.globals.rollout)?]) };
        let plan = crate::cmd::planning::plan(&request, &qb_orders::Site::default())?;
        Ok(plan.orders.into_iter().map(|order| order.step).collect())
    }

    #[test]
    fn updates_in_waves_stay_in_the_sites_windows() {
        for (flags, window) in [
            ("", ""),
            (" --waves 1", SITE_WINDOW_IF_SET),
            (" --waves 1 --ignore-windows", ""),
            (" --waves 1 --window site", SITE_WINDOW),
        ] {
            let all = steps_of(&format!("node update --all{flags}")).unwrap();
            assert!(matches!(&all[..], [Step::Maintain(step)] if step.window == window), "{flags}: {all:?}");
        }
    }

    #[test]
    fn a_schedule_for_many_sites_asks_for_a_setting() {
        let error = steps_of("backup schedule").unwrap_err();
        assert!(error.text.contains("give --every"), "{}", error.text);
    }

    #[test]
    fn commands_become_valid_steps_or_are_refused() {
        let rows = [
            ("heal set --budget 2", "heal.set"),
            ("backup schedule --every 15m", "backup.schedule"),
            ("backup target remove nas", "backup.target.remove"),
            ("bundle floor kubeadm 1.34.0", "bundle.floor"),
            ("admin remove ana", "admin.remove"),
            ("cluster set shop audit-log=on", "cluster.configure"),
            ("cluster grant shop fleet-eve --role edit", "cluster.grant"),
            ("cluster group set shop gpu --selector kind=gpu runtime=nvidia", "cluster.group.set"),
            ("cluster group remove shop gpu", "cluster.group.remove"),
            ("cluster attach shop -n 3", "cluster.attach"),
            ("cluster attach shop a b --control-plane a", "cluster.attach"),
            ("cluster addon remove shop traefik", "cluster.addon.remove"),
            ("alert silence --for 2h --reason works", "alert.silence"),
            ("alert threshold disk-nearly-full --warning 80", "alert.threshold"),
            ("node policy --consent on", "maintenance.set"),
            ("node label till-1 disk=ssd gpu-", "node.label"),
            ("node update --cluster shop --security --window site --every 7d", "node.maintain"),
            ("node reboot --all --force", "node.maintain"),
            ("cluster halt shop", "cluster.upgrade.stop"),
            ("agent stop", "agent.upgrade.stop"),
            ("node reboot till-1", "refused"),
            ("node revoke till-1", "refused"),
            ("cluster set shop --rotate-key", "cluster.configure"),
            ("cluster set shop audit-log=on --rotate-key", "cluster.configure cluster.configure"),
            ("node set-ntp till-1 NTP.example.org", "node.ntp"),
            ("policy set --browser-actions none --voters all", "policy.set"),
            ("policy set --voters till-1", "refused"),
            ("node update --all --window site --every 7d --waves 1", "refused"),
            ("cluster restore shop latest", "refused"),
            ("backup schedule", "refused"),
            ("site power-off", "refused"),
        ];
        let outcome = |line: &str| {
            let Ok(all) = steps_of(line) else { return "refused".to_owned() };
            let name = |step: &Step| {
                step.check()
                    .map_or_else(|error| error.to_string(), |()| step.sample().inner().name().to_owned())
            };
            Vec::from_iter(all.iter().map(name)).join(" ")
        };
        let outcomes = rows.into_iter().map(|(line, wanted)| (line, wanted, outcome(line)));
        let wrong = Vec::from_iter(outcomes.filter(|(_, wanted, got)| wanted != got));
        assert!(wrong.is_empty(), "{wrong:#?}");
    }
}
