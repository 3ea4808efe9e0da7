//! The program's command line. It is not part of the library.
//!
//! | file | holds |
//! |---|---|
//! | `args` | the grammar |
//! | `daemon` | the running relay: listeners, signals, the service manager |
//! | `operate` | commands that talk to a running relay |
//! | `print` | tables and JSON |

mod args;
mod daemon;
mod operate;
mod print;

use std::path::Path;

use anyhow::{Context as _, Result};
use clap::CommandFactory as _;
use clap_complete::Shell;
use clap_mangen::Man;
use qb_relay::config::Flags;
use qb_relay::{Settings, maintenance};
use serde_json::json;

pub(crate) use args::Cli;
use args::Command;

/// Runs a command, or the relay itself if there is none.
pub(crate) fn run(cli: Cli) -> Result<()> {
    let Some(command) = cli.command else { return daemon::run(cli.options.into(), cli.log_format) };
    match command {
        Command::Check(options) => {
            let mut flags = Flags::from(options);
            flags.file = flags.file.or_else(args::packaged_file);
            let lines = maintenance::check(&Settings::read(&flags)?)?;
            let file = flags.file.map_or_else(|| "no file".to_owned(), |file| file.display().to_string());
            print::text(&format!("configuration: {file}\n{}\nok", lines.join("\n")))
        }
        Command::Backup { directory, target } => {
            let sites = maintenance::backup(&target.state()?, target.database()?.as_ref(), &directory)?;
            let directory = directory.display().to_string();
            let text = format!("{directory} holds the relay's private key and {sites} sites.");
            print::either(target.output, &json!({ "v": 1, "directory": directory, "sites": sites }), &text)
        }
        Command::Import { directory, target } => {
            let sites = maintenance::import(&directory, &target.state()?, target.database()?.as_ref())?;
            let text = format!("The relay's key and {sites} sites were imported. Start the relay.");
            print::either(target.output, &json!({ "v": 1, "sites": sites }), &text)
        }
        Command::Status(target) => operate::status(&target),
        Command::Reload(target) => operate::reload(&target),
        Command::Org { verb, target } => operate::org(&target, verb),
        Command::Invitation { verb, target } => operate::invitation(&target, verb),
        Command::Fleet { verb, target } => operate::fleet(&target, verb),
        Command::Site { verb, target } => operate::site(&target, verb),
        Command::Session { verb, target } => operate::session(&target, verb),
        Command::Man { dir } => man(&dir).with_context(|| format!("cannot write to {}", dir.display())),
    }
}

fn man(dir: &Path) -> std::io::Result<()> {
    // Without this, completions would include hidden commands.
    let all = Cli::command();
    let shown = || all.get_subcommands().filter(|command| !command.is_hide_set());
    let bare = clap::Command::new("qb-relay")
        .version(env!("CARGO_PKG_VERSION"))
        .about(all.get_about().cloned().unwrap_or_default())
        .args(all.get_arguments().cloned());
    let mut completed = bare.clone().subcommands(shown().cloned()).disable_help_subcommand(true);
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        clap_complete::generate_to(shell, &mut completed, "qb-relay", dir)?;
    }
    // As subcommands they would refer to pages of their own, which do not exist.
    let line = |command: &clap::Command| {
        format!("qb-relay {}: {}.\n\n", command.get_name(), command.get_about().cloned().unwrap_or_default())
    };
    let commands = shown().map(line).collect::<String>() + "qb-relay COMMAND --help explains each.";
    // `qb relay` has the page of this name in section 1.
    Man::new(bare.after_long_help(commands)).section("8").manual("qb").generate_to(dir).map(|_| ())
}
