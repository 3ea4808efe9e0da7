//! Starts programs on the host. The helper starts programs in this file only. They come from the cluster's verified
//! bundle tree, or from a fixed list of system programs. Each gets an argument vector, a fixed environment and
//! directory, and a limit of its time without progress. Its output is limited in size, and secrets are removed before it is shown.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::{Child, Command};
use tokio::time::sleep;

use qb_drivers::RelPath;

use super::activity::Processes;
use super::redact::Redactor;
use super::stall::{StallTimer, Stalled};
use crate::host::status::StatusFile;
use crate::service::limits::{OUTPUT_BYTES, TAIL_BYTES};
use crate::service::progress::StepError;

/// The system's directories of programs, in search order.
pub(crate) const SYSTEM_DIRS: [&str; 4] = ["usr/sbin", "usr/bin", "sbin", "bin"];
/// Default limit of the time without progress.
const LIMIT: Duration = Duration::from_secs(30);
/// Bytes that are read at once.
const CHUNK: usize = 8 * 1024;

/// Which program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Program {
    /// From a bundle tree: `bin/NAME`.
    Tree(&'static str),
    /// From the system.
    System(SystemProgram),
}

/// System programs that may be started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SystemProgram {
    /// `iptables-save`
    IptablesSave,
    /// `iptables-restore`
    IptablesRestore,
    /// `ip6tables-save`
    Ip6tablesSave,
    /// `ip6tables-restore`
    Ip6tablesRestore,
    /// `journalctl`
    Journalctl,
    /// `modprobe`
    Modprobe,
    /// `nft`
    Nft,
    /// `iptables-legacy-save`
    IptablesLegacySave,
    /// `iptables-legacy-restore`
    IptablesLegacyRestore,
    /// `ip6tables-legacy-save`
    Ip6tablesLegacySave,
    /// `ip6tables-legacy-restore`
    Ip6tablesLegacyRestore,
    /// Updates packages of Debian and Ubuntu.
    AptGet,
    /// Lists their versions and repositories.
    AptCache,
    /// Lists services that run replaced libraries.
    Needrestart,
    /// Completes an interrupted update of Debian and Ubuntu.
    Dpkg,
    /// Updates packages of Fedora and Red Hat.
    Dnf,
    /// Updates packages of SUSE.
    Zypper,
    /// Restarts the machine or a service.
    Systemctl,
    /// Lists file systems.
    Df,
    /// Lists links and routes.
    Ip,
    /// Lists processes.
    Ps,
    /// Lists packages of Debian and Ubuntu.
    DpkgQuery,
    /// Lists packages of other systems.
    Rpm,
    /// Reloads and lists chrony's time servers.
    Chronyc,
    /// Lists those of systemd-timesyncd.
    Timedatectl,
    /// Changes firewalld while it runs.
    FirewallCmd,
    /// Changes its stored configuration while it does not.
    FirewallOfflineCmd,
    /// Changes ufw.
    Ufw,
    /// The client of an adopted node's containerd.
    Ctr,
    /// Backs up volumes, if the bundle has none.
    Restic,
}

impl SystemProgram {
    /// Its name, and the package that contains it.
    pub(crate) fn of(self) -> (&'static str, &'static str) {
        match self {
            Self::IptablesSave => ("iptables-save", "iptables"),
            Self::IptablesRestore => ("iptables-restore", "iptables"),
            Self::Ip6tablesSave => ("ip6tables-save", "iptables"),
            Self::Ip6tablesRestore => ("ip6tables-restore", "iptables"),
            Self::Journalctl => ("journalctl", "systemd"),
            Self::Modprobe => ("modprobe", "kmod"),
            Self::Nft => ("nft", "nftables"),
            Self::IptablesLegacySave => ("iptables-legacy-save", "iptables"),
            Self::IptablesLegacyRestore => ("iptables-legacy-restore", "iptables"),
            Self::Ip6tablesLegacySave => ("ip6tables-legacy-save", "iptables"),
            Self::Ip6tablesLegacyRestore => ("ip6tables-legacy-restore", "iptables"),
            Self::AptGet => ("apt-get", "apt"),
            Self::AptCache => ("apt-cache", "apt"),
            Self::Needrestart => ("needrestart", "needrestart"),
            Self::Dpkg => ("dpkg", "dpkg"),
            Self::Dnf => ("dnf", "dnf"),
            Self::Zypper => ("zypper", "zypper"),
            Self::Systemctl => ("systemctl", "systemd"),
            Self::Df => ("df", "coreutils"),
            Self::Ip => ("ip", "iproute2 (or iproute)"),
            Self::Ps => ("ps", "procps"),
            Self::DpkgQuery => ("dpkg-query", "dpkg"),
            Self::Rpm => ("rpm", "rpm"),
            Self::Chronyc => ("chronyc", "chrony"),
            Self::Timedatectl => ("timedatectl", "systemd"),
            Self::FirewallCmd => ("firewall-cmd", "firewalld"),
            Self::FirewallOfflineCmd => ("firewall-offline-cmd", "firewalld"),
            Self::Ufw => ("ufw", "ufw"),
            Self::Ctr => ("ctr", "containerd"),
            Self::Restic => ("restic", "restic"),
        }
    }
}

/// A program to run, with arguments and limits.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Call {
    pub(crate) program: Program,
    /// The bundle tree of the program; none for the selected one.
    pub(crate) tree: Option<RelPath>,
    pub(crate) args: Vec<String>,
    /// Variables besides the fixed ones.
    pub(crate) env: Vec<(&'static str, String)>,
    /// Its standard input.
    pub(crate) input: Vec<u8>,
    /// For how long it may make no progress: see [`StallTimer`].
    pub(crate) limit: Duration,
    /// Most bytes of its standard output: more is an error.
    pub(crate) max_output: usize,
    /// Whether its output is shown as status line while it runs.
    pub(crate) shows_output: bool,
    /// Whether its standard output is kept out of [`Output::tail`].
    pub(crate) hides_output: bool,
}

impl Call {
    /// A program with arguments, default limits and no input.
    pub(crate) fn new<A: Into<String>>(program: Program, args: impl IntoIterator<Item = A>) -> Self {
        let args = args.into_iter().map(Into::into).collect();
        Self {
            program,
            tree: None,
            args,
            env: Vec::new(),
            input: Vec::new(),
            limit: LIMIT,
            max_output: OUTPUT_BYTES,
            shows_output: false,
            hides_output: false,
        }
    }

    /// A system program.
    pub(crate) fn system<A: Into<String>>(program: SystemProgram, args: impl IntoIterator<Item = A>) -> Self {
        Self::new(Program::System(program), args)
    }

    /// A program of the selected bundle tree.
    pub(crate) fn tree<A: Into<String>>(program: &'static str, args: impl IntoIterator<Item = A>) -> Self {
        Self::new(Program::Tree(program), args)
    }

    /// Uses another bundle tree, if one is given.
    pub(crate) fn of_tree(self, tree: Option<&RelPath>) -> Self {
        Self { tree: tree.cloned(), ..self }
    }

    /// Sets its additional variables.
    pub(crate) fn env(self, env: &[(&'static str, &str)]) -> Self {
        Self { env: env.iter().map(|(name, value)| (*name, (*value).to_owned())).collect(), ..self }
    }

    /// Sets its standard input.
    pub(crate) fn input(self, input: impl Into<Vec<u8>>) -> Self {
        Self { input: input.into(), ..self }
    }

    /// Sets for how long it may make no progress.
    pub(crate) fn limit(self, limit: Duration) -> Self {
        Self { limit, ..self }
    }

    /// Sets the limit of its standard output.
    pub(crate) fn max_output(self, max_output: usize) -> Self {
        Self { max_output, ..self }
    }

    /// Shows its output as status line while it runs.
    pub(crate) fn show_output(self) -> Self {
        Self { shows_output: true, ..self }
    }

    /// Keeps its standard output, which may hold secrets, out of every error.
    pub(crate) fn hide_output(self) -> Self {
        Self { hides_output: true, ..self }
    }

    /// The program's name.
    pub(crate) fn name(&self) -> &'static str {
        match self.program {
            Program::Tree(name) => name,
            Program::System(program) => program.of().0,
        }
    }
}

/// Exit status and output of a program.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Output {
    /// Its exit status; none if a signal ended it.
    pub(crate) status: Option<i32>,
    /// Its raw standard output, for parsers. It may hold secrets and must not be shown.
    pub(crate) stdout: Vec<u8>,
    /// The end of standard output and standard error, without secrets.
    pub(crate) tail: String,
}

impl Output {
    /// Whether it ended with status 0.
    pub(crate) fn is_ok(&self) -> bool {
        self.status == Some(0)
    }

    /// Its standard output, if it succeeded. `doing` names the command in the error.
    ///
    /// # Errors
    /// It failed: the end of its output, and what to do.
    pub(crate) fn success(self, doing: &str, remedy: &str) -> Result<Vec<u8>, StepError> {
        if self.is_ok() {
            return Ok(self.stdout);
        }
        let status = self.status.map_or_else(|| "a signal".to_owned(), |status| format!("status {status}"));
        let tail = self.tail.trim();
        let tail = if tail.is_empty() { "without output" } else { tail };
        Err(StepError::new(format!("{doing} ended with {status}: {tail}"), remedy))
    }
}

/// Starts programs. Tests use a table of answers instead.
pub(crate) trait Programs: Send + Sync {
    /// Runs a program to its end.
    ///
    /// # Errors
    /// It does not exist, cannot be started, stopped advancing or printed too much. Another exit status than 0 is not an error
    /// here.
    fn run(&self, call: Call) -> BoxFuture<'_, Result<Output, StepError>>;
}

/// The host's programs.
pub(crate) struct HostPrograms {
    /// `/`
    pub(crate) root: PathBuf,
    /// `current/bin` of the cluster, absolute.
    pub(crate) bin: PathBuf,
    /// The working directory of programs: the cluster's directory.
    pub(crate) cwd: PathBuf,
    pub(crate) redactor: Arc<Redactor>,
    pub(crate) status: StatusFile,
}

impl Programs for HostPrograms {
    fn run(&self, call: Call) -> BoxFuture<'_, Result<Output, StepError>> {
        Box::pin(async move {
            let program = self.find(&call)?;
            let name = call.name();
            let failed = |e: io::Error| {
                StepError::new(
                    format!("{} cannot be run: {e}", program.display()),
                    "check the disk of this machine (`df -h`, `dmesg`)",
                )
            };
            let mut child = self.command(&program, &call).spawn().map_err(failed)?;
            // The programs of a bundle have the node's services do most of their work.
            let services = matches!(call.program, Program::Tree(_));
            let processes = Processes { root: self.root.clone(), program: child.id(), services };
            let timer = Mutex::new(StallTimer::start(call.limit, processes));
            let ended = tokio::select! {
                biased;
                output = self.run_child(&mut child, &call, &timer) => Ok(output),
                stalled = until_stalled(&timer) => Err(stalled),
            };
            match ended {
                Ok(Ok(output)) => Ok(output),
                Ok(Err(error)) if error.kind() == io::ErrorKind::FileTooLarge => Err(StepError::new(
                    format!("{name} printed more than {} bytes", call.max_output),
                    "the step is tried again; if this repeats, see `qb node logs NODE qb-exec`",
                )),
                Ok(Err(error)) => Err(failed(error)),
                Err(stalled) => {
                    // The program itself ends now, and its children when the unit ends.
                    let _ = child.kill().await;
                    Err(StepError::new(
                        format!("{name} {stalled}"),
                        if services {
                            "`qb node logs NODE kubelet` or `qb node logs NODE qb-containerd` may show why; the step is tried again"
                        } else {
                            "check the disks and the network of this machine; the step is tried again"
                        },
                    ))
                }
            }
        })
    }
}

/// Waits until the program of this timer has stopped advancing.
async fn until_stalled(timer: &Mutex<StallTimer>) -> Stalled {
    // Nothing panics while the lock is held.
    let lock = || timer.lock();
    let interval = lock().interval();
    loop {
        sleep(interval).await;
        if let Err(stalled) = lock().check() {
            return stalled;
        }
    }
}

impl HostPrograms {
    fn find(&self, call: &Call) -> Result<PathBuf, StepError> {
        match call.program {
            Program::Tree(name) => {
                let path = self.bin_of(call).join(name);
                let missing = || {
                    StepError::new(
                        format!("the bundle has no program bin/{name}"),
                        "build the bundle again with it, and `qb bundle push` it",
                    )
                };
                if path.is_file() { Ok(path) } else { Err(missing()) }
            }
            Program::System(program) => {
                let (name, package) = program.of();
                let places = SYSTEM_DIRS.iter().map(|dir| self.root.join(dir).join(name));
                places.into_iter().find(|path| path.is_file()).ok_or_else(|| {
                    StepError::new(
                        format!("this machine has no program {name}"),
                        format!("install the package {package}; the step is tried again"),
                    )
                })
            }
        }
    }

    /// The directory of programs in the tree of a call.
    fn bin_of(&self, call: &Call) -> PathBuf {
        // Trees are in the cluster's directory, which is the working directory.
        call.tree.as_ref().map_or_else(|| self.bin.clone(), |tree| self.cwd.join(tree.as_str()).join("bin"))
    }

    fn command(&self, program: &Path, call: &Call) -> Command {
        let system = SYSTEM_DIRS.map(|dir| format!("/{dir}")).join(":");
        let mut command = Command::new(program);
        command
            .args(&call.args)
            .env_clear()
            .env("PATH", format!("{}:{system}", self.bin_of(call).display()))
            .env("LC_ALL", "C")
            // kubectl caches information about servers in its home directory.
            .env("HOME", &self.cwd)
            .env("ETCDCTL_API", "3")
            .env("DEBIAN_FRONTEND", "noninteractive")
            .envs(call.env.iter().cloned())
            .current_dir(&self.cwd)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true);
        command
    }

    /// Writes its input and reads its output until it ends.
    async fn run_child(
        &self,
        child: &mut Child,
        call: &Call,
        timer: &Mutex<StallTimer>,
    ) -> io::Result<Output> {
        let (stdin, stdout, stderr) = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let feed = async {
            let Some(mut stdin) = stdin else { return Ok(()) };
            match stdin.write_all(&call.input).await {
                // The program does not read its input. Its exit status shows whether that is an error.
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
                written => written,
            }
        };
        let tail = Mutex::new(Tail::default());
        let receive = |bytes: &[u8]| {
            // Nothing panics while the lock is held.
            let mut tail = tail.lock();
            tail.push(bytes);
            if call.shows_output {
                let line = tail.last_line(&self.redactor);
                self.status.set(&line);
                timer.lock().observe(&line);
            }
        };
        let print = |bytes: &[u8]| receive(if call.hides_output { &[] } else { bytes });
        let (_, stdout, _) = tokio::try_join!(feed, read_all(stdout, call.max_output, &print), async {
            // Only the end of standard error is kept.
            read_to_end(stderr, &receive).await
        })?;
        let status = child.wait().await?.code();
        let tail = tail.into_inner();
        Ok(Output { status, stdout, tail: self.redactor.clean(&tail.bytes) })
    }
}

/// The end of a program's output.
#[derive(Default)]
struct Tail {
    bytes: zeroize::Zeroizing<Vec<u8>>,
}

impl Tail {
    fn push(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
        let over = self.bytes.len().saturating_sub(TAIL_BYTES);
        if over > 0 {
            // Removes whole lines, so that no secret is cut in half and escapes the redaction.
            let cut = self.bytes[over..].iter().position(|b| *b == b'\n').map_or(over, |at| over + at + 1);
            self.bytes.drain(..cut);
        }
    }

    /// The last complete line. The whole text is redacted first, since a secret may span several lines.
    fn last_line(&self, redactor: &Redactor) -> String {
        let whole = self.bytes.iter().rposition(|b| *b == b'\n').unwrap_or(0);
        let text = redactor.clean(&self.bytes[..whole]);
        text.lines().rev().find(|line| !line.trim().is_empty()).unwrap_or_default().to_owned()
    }
}

async fn read_all(
    from: Option<impl AsyncRead + Unpin>,
    most: usize,
    receive: &impl Fn(&[u8]),
) -> io::Result<Vec<u8>> {
    let (mut all, mut chunk) = (Vec::new(), [0; CHUNK]);
    let Some(mut from) = from else { return Ok(all) };
    loop {
        match from.read(&mut chunk).await? {
            0 => return Ok(all),
            n => {
                receive(&chunk[..n]);
                all.extend_from_slice(&chunk[..n]);
            }
        }
        if all.len() > most {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
    }
}

async fn read_to_end(from: Option<impl AsyncRead + Unpin>, receive: &impl Fn(&[u8])) -> io::Result<()> {
    let mut chunk = [0; CHUNK];
    let Some(mut from) = from else { return Ok(()) };
    loop {
        match from.read(&mut chunk).await? {
            0 => return Ok(()),
            n => receive(&chunk[..n]),
        }
    }
}

#[cfg(test)]
#[path = "programs_tests.rs"]
mod tests;
