//! `qb node shell`, `qb node cp` and `qb node shell-policy`.

use std::fs::File;
use std::io::{self, IsTerminal as _, Write};
use std::path::{Path, PathBuf};

use qb_model::action::{Action, SHELL_RENEW_S, ShellPolicy, ShellUsers, Standing};
use qb_model::orders::shell::{FRAME_BYTES, Job, approval_target};

use super::find::find_member;
use crate::access::{question, shell};
use crate::args::values;
use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::cmd::checked;
use crate::context::session::Session;
use crate::error::{CliError, Exit};
use crate::local::{files, system};

/// `qb node shell`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb node shell web-1
  qb node shell web-1 -- systemctl restart kubelet
  qb node shell web-1 -t -- top")]
pub struct ShellArgs {
    /// The node
    pub node: String,
    /// Give the command a terminal
    #[arg(short = 't', long)]
    pub tty: bool,
    /// As an owner, approve somebody's session while the site has no leader; their command prints the code
    #[arg(long, value_name = "CODE", value_parser = code, conflicts_with_all = ["tty", "command"])]
    pub approve: Option<String>,
    /// A program with its arguments, or one quoted line for the shell [default: a login shell]
    #[arg(last = true)]
    pub command: Vec<String>,
}

/// `qb node cp`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb node cp web-1:/var/log/syslog .
  qb node cp resolv.conf web-1:/etc/resolv.conf
  qb node cp fix.sh web-1:/root/")]
pub struct CopyArgs {
    /// A file on this computer, or NODE:/PATH
    pub source: String,
    /// A file or folder on the other side
    pub destination: String,
}

/// `qb node shell-policy`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  qb node shell-policy
  qb node shell-policy --allow operators --renew-every 5m
  qb node shell-policy --allow nobody")]
pub struct ShellPolicyArgs {
    /// Who may use shells: nobody, owners, or operators, which includes owners
    #[arg(long, value_name = "WHO", value_parser = users)]
    pub allow: Option<ShellUsers>,
    /// How long one signature keeps a session open, from 10s to 15m [default: 15m]
    #[arg(long, value_name = "TIME", value_parser = period, requires = "allow")]
    pub renew_every: Option<u16>,
}

fn word(users: ShellUsers) -> &'static str {
    match users {
        ShellUsers::Nobody => "nobody",
        ShellUsers::Owners => "owners",
        ShellUsers::Operators => "operators",
    }
}

fn users(text: &str) -> Result<ShellUsers, &'static str> {
    let all = [ShellUsers::Nobody, ShellUsers::Owners, ShellUsers::Operators];
    all.into_iter()
        .find(|it| word(*it).eq_ignore_ascii_case(text.trim()))
        .ok_or("give nobody, owners or operators")
}

fn period(text: &str) -> Result<u16, String> {
    let seconds = u16::try_from(values::duration(text)?.as_secs()).ok();
    seconds
        .filter(|it| (10..=SHELL_RENEW_S).contains(it))
        .ok_or_else(|| "give a time from 10s to 15m".to_owned())
}

fn code(text: &str) -> Result<String, &'static str> {
    let text = text.trim().to_lowercase();
    let is_code = text.split_once(':').is_some_and(|(admin, digits)| {
        admin.parse::<qb_model::Name>().is_ok()
            && digits.len() == 32
            && digits.bytes().all(|it| it.is_ascii_hexdigit())
    });
    is_code.then_some(text).ok_or("a code is an admin's id, a colon and 32 hexadecimal digits")
}

impl ShellPolicyArgs {
    /// The policy to set; none if it is only to be shown.
    fn policy(&self) -> Option<ShellPolicy> {
        Some(ShellPolicy { allow: self.allow?, renew_s: self.renew_every.unwrap_or(SHELL_RENEW_S) })
    }
}

pub(super) async fn policy(session: &mut Session<'_>, args: &ShellPolicyArgs) -> Result<(), CliError> {
    if let Some(new) = args.policy() {
        let command =
            format!("qb node shell-policy --allow {} --renew-every {}s", word(new.allow), new.renew_s);
        let done = format!("{} may open shells", word(new.allow));
        return session.set(&Change::new(Action::ShellSet(new), command), &done).await.map(drop);
    }
    let site = session.verified().await?;
    let stored = site.standing().find_map(|(setting, origin)| match setting {
        Standing::Shell(policy) if !origin.keys.iter().any(|key| site.trust.is_compromised(key)) => {
            Some(policy)
        }
        _ => None,
    });
    let (policy, out) = (stored.unwrap_or(ShellPolicy::OFF), &session.ctx.out);
    if out.documents() {
        return out.document(&policy);
    }
    out.print(&format!("Allowed      {}\nRenew every  {} s\n", word(policy.allow), policy.renew_s))
}

/// Runs a job on the node of this name. An exit code other than 0 becomes an error without a text.
async fn run_job(
    session: &mut Session<'_>,
    name: &str,
    job: Job,
    input: shell::Input,
    output: impl Write + Send + 'static,
) -> Result<(), CliError> {
    let (author, nodes) = (session.author().await?, checked::nodes(session).await?);
    let who = (&author.admin.admin, find_member(&nodes, name)?);
    match Box::pin(shell::run(session, who, &job, input, output)).await? {
        0 => Ok(()),
        code => Err(CliError { exit: Exit::Program(code), ..CliError::failed("") }),
    }
}

pub(super) async fn run(session: &mut Session<'_>, args: ShellArgs) -> Result<(), CliError> {
    if let Some(code) = &args.approve {
        return approve(session, &args.node, code).await;
    }
    if args.command.iter().map(|word| word.len() + 1).sum::<usize>() > FRAME_BYTES / 2 {
        return Err(CliError::usage("The command is longer than 64 KiB.")
            .remedy("pass it as a script on standard input"));
    }
    let is_interactive = args.command.is_empty() && io::stdin().is_terminal();
    let terminal = (args.tty || is_interactive)
        .then(|| (std::env::var("TERM").unwrap_or_else(|_| "xterm".to_owned()), shell::terminal_size()));
    if is_interactive {
        session.ctx.out.hint(
            "All that you type and see is recorded at both ends. To disconnect, press Enter and type ~.",
        );
    }
    run_job(session, &args.node, Job::Run { command: args.command, terminal }, None, io::stdout()).await
}

async fn approve(session: &mut Session<'_>, name: &str, code: &str) -> Result<(), CliError> {
    let (author, nodes) = (session.author().await?, checked::nodes(session).await?);
    let (node, admin) = (find_member(&nodes, name)?, code.split(':').next().unwrap_or_default());
    let what = format!("give {admin} root access to {} for up to 15 minutes", node.name);
    session.confirm(&author, &what, &Confirm::YesNo)?;
    question::open(session, node, approval_target(code), Vec::new()).await?;
    session.ctx.out.hint(&format!("{} has received your approval.", node.name));
    Ok(())
}

/// The node and the path of `NODE:PATH`; none for a local path.
fn remote(text: &str) -> Option<(&str, &str)> {
    // On Windows, one letter is a drive.
    text.split_once(':')
        .filter(|(node, _)| node.len() > usize::from(cfg!(windows)) && !node.contains(['/', '\\']))
}

pub(super) async fn copy(session: &mut Session<'_>, args: &CopyArgs) -> Result<(), CliError> {
    match (remote(&args.source), remote(&args.destination)) {
        (Some((node, path)), None) if path.starts_with('/') => {
            download(session, node, path, &args.destination).await?;
        }
        (None, Some((node, path))) if path.starts_with('/') => {
            upload(session, args.source.as_ref(), node, path).await?;
        }
        _ => {
            return Err(CliError::usage(
                "Exactly one side must be a node with an absolute path, such as web-1:/etc/hosts.",
            )
            .remedy("begin a local name that contains a colon with ./"));
        }
    }
    session.ctx.out.hint(&format!("Copied {} to {}.", args.source, args.destination));
    Ok(())
}

fn not_a_file(path: &Path) -> CliError {
    CliError::usage(format!("{} is not a regular file.", path.display()))
        .remedy("for folders and streams, pipe tar or cat through qb node shell")
}

async fn upload(session: &mut Session<'_>, from: &Path, node: &str, path: &str) -> Result<(), CliError> {
    let unreadable = |e: io::Error| CliError::file("read", from, &e);
    let metadata = from.metadata().map_err(unreadable)?;
    let name = from.file_name().filter(|_| metadata.is_file()).ok_or_else(|| not_a_file(from))?;
    let mode = system::rights(&metadata).map_or(0o600, |(mode, _)| mode);
    let job = Job::Upload { path: path.to_owned(), name: name.to_string_lossy().into_owned(), mode };
    run_job(session, node, job, Some(Box::new(File::open(from).map_err(unreadable)?)), io::sink()).await
}

/// The local name comes from what was typed, never from the machine.
async fn download(session: &mut Session<'_>, node: &str, path: &str, to: &str) -> Result<(), CliError> {
    let mut target = PathBuf::from(to);
    if target.is_dir() || to.ends_with(std::path::is_separator) {
        target.push(Path::new(path).file_name().ok_or_else(|| not_a_file(path.as_ref()))?);
    }
    if target.exists() && !target.is_file() {
        return Err(not_a_file(&target));
    }
    let target = files::resolve_symlinks(&target);
    let unwritable = |e: io::Error| CliError::file("write", &target, &e);
    let temporary = tempfile::NamedTempFile::new_in(target.with_file_name(".")).map_err(unwritable)?;
    let output = temporary.as_file().try_clone().map_err(unwritable)?;
    // Unlocks the key first: Ctrl-C is not noticed at the prompt for a passphrase once it is awaited.
    session.key()?;
    tokio::select! {
        done = run_job(session, node, Job::Download(path.to_owned()), Some(Box::new(io::empty())), output) => done?,
        () = crate::interrupt::interrupted() => return Err(CliError::interrupted("Interrupted. Nothing was copied.")),
    }
    temporary.as_file().sync_all().map_err(unwritable)?;
    temporary.persist(&target).map(drop).map_err(|e| unwritable(e.error))
}
