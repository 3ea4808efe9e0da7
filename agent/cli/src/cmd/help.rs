//! The layout of `--help`: one sentence, three examples, then flags. Verbs that other tools use are explained.

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, CommandFactory, FromArgMatches};

use super::Cli;

/// One sentence, examples, usage, then the command's own flags. Global flags follow in one block.
const TEMPLATE: &str = "{about}{after-help}\n\n{usage-heading} {usage}\n\n{all-args}";
const GLOBALS: &str = "Flags of every command (qb --help explains them):
  --site NAME  --door DOOR  --key NAME  --config FILE  -o table|wide|json|yaml|name
  --plan[=full]  --expect DIGEST  --queue  --wait[=TIME]  --no-wait  -w, --watch  -y, --yes
  --confirm NAME  --no-input  --no-headers  -q, --quiet  -v, --verbose  --utc
  --fleet NAME  --sites SELECTOR  --all-sites  --waves SIZES  --soak TIME  --max-failures N";
/// The exit codes of `qb`. Scripts rely on them, and the record of each release compares their texts.
pub const EXITS: &str = "Exit codes:
  0  done; with --plan: it would be accepted     5  accepted and still going
  1  tried and failed                            6  preflight findings block it
  2  wrong use; nothing was sent                 7  waits for more signatures
  3  refused by the site, or no right key here   130  interrupted; what was accepted goes on
  4  no door answers
Through a relay, 5 can also mean that the order was sent and the site has not confirmed it yet.";

/// The commands in the groups of `qb --help`, everyday ones first.
const GROUPS: [(&str, &str); 7] = [
    ("Everyday", "up down node cluster kubectl apply portal"),
    ("Site", "site fleet relay package token"),
    ("Operation", "alert backup heal preflight events intent audit"),
    ("Software", "bundle release agent"),
    ("Identity", "login logout admin key sso session policy recovery"),
    ("Automation", "serve completion"),
    ("Troubleshooting", "doctor support"),
];

/// The list of commands, in their groups.
fn grouped(root: &clap::Command) -> String {
    let line = |name: &str| {
        let about = root.find_subcommand(name).and_then(clap::Command::get_about);
        format!("  {name:<11} {}\n", about.cloned().unwrap_or_default())
    };
    GROUPS
        .map(|(title, names)| {
            format!("{title} commands:\n{}\n", String::from_iter(names.split(' ').map(line)))
        })
        .concat()
}

/// The whole command line, with examples before flags everywhere.
pub fn command() -> clap::Command {
    let root = decorate(Cli::command());
    let flags: String = root
        .get_arguments()
        .filter(|arg| arg.is_global_set())
        .map(|arg| format!("  {:<30} {}\n", spelled(arg), arg.get_help().cloned().unwrap_or_default()))
        .collect();
    let template = TEMPLATE.replace("{all-args}", &(grouped(&root) + "Options:\n{options}"));
    root.help_template(format!("{template}\n\nFlags of every command:\n{flags}\n{EXITS}"))
}

/// A flag as it is typed: `-o, --output FORMAT`.
fn spelled(arg: &Arg) -> String {
    let short = arg.get_short().map_or_else(|| "    ".to_owned(), |short| format!("-{short}, "));
    let value = arg.get_value_names().filter(|_| arg.get_action().takes_values());
    let value = value.and_then(<[_]>::first).map(ToString::to_string).unwrap_or_default();
    let value = match (value.as_str(), arg.is_require_equals_set()) {
        ("", _) => value,
        (_, true) => format!("[={value}]"),
        (_, false) if value.contains('|') => " FORMAT".to_owned(),
        (_, false) => format!(" {value}"),
    };
    format!("{short}--{}{value}", arg.get_long().unwrap_or_default())
}

fn decorate(command: clap::Command) -> clap::Command {
    let names: Vec<String> = command.get_subcommands().map(|c| c.get_name().to_owned()).collect();
    let help = Arg::new("help")
        .short('h')
        .long("help")
        .action(ArgAction::HelpShort)
        .help("Print help")
        .help_heading(clap::builder::Resettable::Reset);
    let command = command.help_template(format!("{TEMPLATE}\n\n{GLOBALS}")).disable_help_flag(true).arg(help);
    names.into_iter().fold(command, |command, name| command.mut_subcommand(name, decorate))
}

/// Reads a command line.
///
/// # Errors
/// The message of clap; for a verb of other tools, with the command that does it in qb.
pub fn parse<I, T>(args: I) -> Result<Cli, clap::Error>
where
    I: IntoIterator<Item = T>,
    T: Into<std::ffi::OsString>,
{
    let grammar = command();
    let args = escape_hyphen_keys(args.into_iter().map(Into::into).collect(), &grammar);
    let matches = grammar.try_get_matches_from(args).map_err(explain)?;
    Cli::from_arg_matches(&matches)
}

/// Whether this is a key, id or digest, or a list of them, that begins with a hyphen, as one of 64 does in base64url.
fn starts_with_hyphen(arg: &OsStr) -> bool {
    let is_key = |word: &str| word.parse::<qb_model::Digest>().is_ok();
    arg.to_str().is_some_and(|arg| arg.starts_with('-') && arg.split(',').all(is_key))
}

/// Writes keys that begin with a hyphen so that none is read as a flag: behind their option with an equals sign, or
/// behind `--`, with all objects that follow.
fn escape_hyphen_keys(args: Vec<OsString>, grammar: &clap::Command) -> Vec<OsString> {
    // What stands behind `--` is read as it is.
    if !args.iter().any(|arg| starts_with_hyphen(arg)) || args.iter().any(|arg| arg == "--") {
        return args;
    }
    let mut options = BTreeSet::new();
    options_with_values(grammar, &mut options);
    let (mut flags, mut objects) = (Vec::new(), Vec::new());
    let mut args = args.into_iter();
    while let Some(arg) = args.next() {
        if starts_with_hyphen(&arg) {
            objects.push(arg);
        } else if arg.to_str().is_some_and(|arg| options.contains(arg)) {
            match args.next() {
                Some(value) if starts_with_hyphen(&value) => {
                    let mut joined = arg;
                    joined.push("=");
                    joined.push(value);
                    flags.push(joined);
                }
                value => flags.extend(std::iter::once(arg).chain(value)),
            }
        } else if objects.is_empty() || arg.as_encoded_bytes().starts_with(b"-") {
            flags.push(arg);
        } else {
            objects.push(arg);
        }
    }
    if !objects.is_empty() {
        flags.push("--".into());
    }
    flags.extend(objects);
    flags
}

/// The options of all commands whose value is the next word.
fn options_with_values(command: &clap::Command, all: &mut BTreeSet<String>) {
    for arg in
        command.get_arguments().filter(|arg| arg.get_action().takes_values() && !arg.is_require_equals_set())
    {
        all.extend(arg.get_long_and_visible_aliases().into_iter().flatten().map(|name| format!("--{name}")));
        all.extend(arg.get_short().map(|name| format!("-{name}")));
    }
    command.get_subcommands().for_each(|sub| options_with_values(sub, all));
}

const REMOVALS: &str = "to take a node out of a cluster: qb cluster detach CLUSTER NODE; out of the site: qb node revoke NODE; \
    a whole cluster: qb cluster delete CLUSTER; an administrator: qb admin remove ADMIN; a key: qb admin revoke-key ADMIN KEY";
/// Verbs of other tools, and the command that does the same in qb.
const VERBS_OF_OTHER_TOOLS: [(&str, &str); 13] = [
    ("status", "the site's state: qb site status"),
    ("version", "the version: qb --version"),
    ("help", "all commands: qb --help; one of them: qb cluster attach --help"),
    ("rm", REMOVALS),
    ("join", "to add a node to a cluster: qb cluster attach CLUSTER NODE"),
    ("add", "to let a machine into the site: qb node authorize NODE"),
    (
        "approve",
        "to let a machine into the site: qb node authorize NODE; to sign an intent too: qb intent approve ID",
    ),
    ("remove", REMOVALS),
    ("leave", "to take a node out of a cluster: qb cluster detach CLUSTER NODE"),
    ("get", "lists: qb node list, qb cluster list"),
    ("init", "to create a site: qb site create NAME"),
    ("cancel", "to cancel an intent: qb intent withdraw ID"),
    ("describe", "details: qb node show NODE"),
];

fn explain(mut error: clap::Error) -> clap::Error {
    if error.kind() == ErrorKind::InvalidSubcommand
        && let Some(ContextValue::String(verb)) = error.get(ContextKind::InvalidSubcommand)
        && let Some((_, text)) = VERBS_OF_OTHER_TOOLS.iter().find(|(name, _)| name == verb)
    {
        let suggestion = ContextValue::StyledStrs(vec![StyledStr::from((*text).to_owned())]);
        error.insert(ContextKind::Suggested, suggestion);
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_command_is_in_one_group() {
        let mut listed = Vec::from_iter(GROUPS.iter().flat_map(|(_, names)| names.split(' ')));
        let root = Cli::command();
        let mut all = Vec::from_iter(
            root.get_subcommands().filter(|it| !it.is_hide_set()).map(clap::Command::get_name),
        );
        listed.sort_unstable();
        all.sort_unstable();
        assert_eq!(listed, all);
    }
}
