//! Which site or sites a command line means. A flag that would be ignored is refused, since the command would then act
//! on other sites than the user thinks.

use super::bundle::BundleCommand;
use super::fleet::FleetCommand;
use super::fleet::admin::AdminCommand;
use super::fleet::channel::ChannelCommand;
use super::fleet::order::OrderCommand;
use super::site::SiteCommand;
use super::work::one_site_only;
use super::{Cli, Command, all_sites};
use crate::args::rollout::RolloutArgs;
use crate::args::{Format, Output};
use crate::context::Ctx;
use crate::error::CliError;

/// Whether the command reads `--sites` and `--all-sites` itself.
pub(super) fn handles_selector(command: &Command) -> bool {
    matches!(
        command,
        Command::Apply { .. }
            | Command::Portal(_)
            | Command::Login(_)
            | Command::Logout
            | Command::Bundle(BundleCommand::Push { .. })
            | Command::Fleet(
                FleetCommand::Status(_)
                    | FleetCommand::Admin(AdminCommand::Add { .. } | AdminCommand::Role { .. })
            )
    )
}

fn has_table(command: &Command) -> bool {
    all_sites::has_table(command)
        || matches!(
            command,
            Command::Fleet(
                FleetCommand::Status(_)
                    | FleetCommand::List
                    | FleetCommand::Audit(_)
                    | FleetCommand::Admin(AdminCommand::List)
                    | FleetCommand::Channel(ChannelCommand::List)
                    | FleetCommand::Order(OrderCommand::List { .. } | OrderCommand::Show { .. })
            )
        )
}

/// Refuses flags for fleets that the command does not take, or that contradict each other.
pub(super) fn check(cli: &Cli, env: &dyn Fn(&str) -> Option<String>) -> Result<(), CliError> {
    let (globals, command) = (&cli.globals, cli.command.as_ref());
    // Variables are defaults for a whole shell, which a selector overrides.
    let is_typed = |value: Option<String>, variable: &str| value.is_some() && value != env(variable);
    let names_site = is_typed(globals.site.as_ref().map(ToString::to_string), "QB_SITE");
    let names_door = is_typed(globals.door.as_ref().map(ToString::to_string), "QB_DOOR");
    let names_fleet = is_typed(globals.fleet.as_ref().map(ToString::to_string), "QB_FLEET");
    let (is_many, is_apply) = (globals.selector().is_some(), matches!(command, Some(Command::Apply { .. })));
    let changes_site = command.is_some_and(|it| it.plans() && !matches!(it, Command::Fleet(_)));
    let (is_resume, changes_fleet) = match command {
        Some(Command::Fleet(
            FleetCommand::Join(_)
            | FleetCommand::Leave(_)
            | FleetCommand::Limit(_)
            | FleetCommand::Label { .. },
        )) => (false, false),
        Some(Command::Fleet(verb)) => {
            (matches!(verb, FleetCommand::Order(OrderCommand::Resume { .. })), verb.changes())
        }
        _ => (false, false),
    };
    let is_order = is_apply || (is_many && changes_site);
    let pushes_to_site = !is_many && matches!(command, Some(Command::Bundle(BundleCommand::Push { .. })));
    let allowed = RolloutArgs {
        max_failures: globals.rollout.max_failures.filter(|_| is_resume),
        bandwidth: globals.rollout.bandwidth.filter(|_| pushes_to_site),
        ..RolloutArgs::default()
    };
    if is_many && !changes_site && !command.is_some_and(|it| handles_selector(it) || all_sites::lists(it)) {
        return Err(one_site_only());
    }
    let rules = [
        (globals.sites.is_some() && globals.all_sites, "Give either --sites or --all-sites."),
        (
            is_many && (names_site || names_door),
            "--site and --door cannot be combined with --sites or --all-sites.",
        ),
        (changes_fleet && names_site, "This command changes the whole fleet, so it does not take --site."),
        (
            names_fleet && changes_site && !is_order && globals.site.is_none(),
            "--fleet does not select sites: add --all-sites, --sites SELECTOR or --site NAME.",
        ),
        (
            !is_order && globals.rollout != allowed,
            "The flags of a rollout need a change with --sites or --all-sites.",
        ),
        (
            is_order && globals.rollout.lacks_waves(),
            "The flags of a rollout need --waves, such as --waves 1,10%,rest.",
        ),
        (
            globals.output == Some(Output::Format(Format::Csv)) && !command.is_some_and(has_table),
            "-o csv can only be used with commands that print a table.",
        ),
    ];
    rules.into_iter().find(|(is_broken, _)| *is_broken).map_or(Ok(()), |(_, text)| Err(CliError::usage(text)))
}

/// Finds the site that `--site` or `qb site use` names, also among those of the current fleet.
pub(super) async fn choose_site(ctx: &mut Ctx, command: Option<&Command>) -> Result<(), CliError> {
    match command {
        _ if ctx.globals.selector().is_some() => {}
        Some(Command::Site(SiteCommand::Use(args))) => {
            if let Some(name) = args.site.parse().ok().filter(|_| !std::path::Path::new(&args.site).is_file())
            {
                ctx.check_all_fleets(&name)?;
                ctx.resolve_site(&name).await?;
            }
        }
        // These work without the site, or create it.
        Some(
            Command::Up(_)
            | Command::Down
            | Command::Key(_)
            | Command::Login(_)
            | Command::Fleet(_)
            | Command::Apply { .. }
            | Command::Site(
                SiteCommand::Create { .. }
                | SiteCommand::List
                | SiteCommand::Forget { .. }
                | SiteCommand::Rename { .. },
            ),
        ) => {}
        _ => {
            let Some(name) = ctx.globals.site.clone() else { return Ok(()) };
            if command.is_some_and(Command::plans) || ctx.globals.fleet.is_some() {
                ctx.check_unambiguous(&name)?;
            } else {
                ctx.check_all_fleets(&name)?;
            }
            ctx.globals.site = Some(ctx.resolve_site(&name).await?);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_accepted(line: &str) -> bool {
        let env = |name: &str| (name == "QB_SITE").then(|| "oslo".to_owned());
        let words = ["qb"].into_iter().chain(line.split(' '));
        crate::cmd::help::parse(words).is_ok_and(|cli| check(&cli, &env).is_ok())
    }

    #[test]
    fn no_flag_for_fleets_is_ignored() {
        let good = [
            "heal pause --sites region=south --waves 1,10% --soak 1h",
            "--site oslo heal pause --all-sites",
            "--fleet acme --site lyon heal pause",
            "node list --all-sites -o csv",
            "fleet admin role ana viewer --sites region=south",
            "fleet rollout resume 7 --max-failures 2",
        ];
        let bad = [
            "heal pause --sites=",
            "--all-sites heal pause --sites region=south",
            "--site lyon heal pause --all-sites",
            "--fleet acme heal pause",
            "heal pause --bandwidth 2mbit",
            "heal pause --waves 1",
            "heal pause --all-sites --soak 1h",
            "heal pause -o csv",
            "down --all-sites",
            "fleet admin remove ana --sites region=south",
            "fleet order withdraw 7 --site lyon",
            "fleet order pause 7 --max-failures 2",
        ];
        let refused = good.into_iter().filter(|line| !is_accepted(line));
        let wrong = Vec::from_iter(refused.chain(bad.into_iter().filter(|line| is_accepted(line))));
        assert!(wrong.is_empty(), "{wrong:?}");
    }
}
