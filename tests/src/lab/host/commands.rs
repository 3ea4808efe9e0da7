//! Runs commands on a host, and reads and writes its files.

use std::fs;
use std::io::IsTerminal as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::{EXEC, Host, JOIN_SCRIPT};
use crate::command::Ran;
use crate::lab::{cgroups, system, vm};

/// All that a program on a host finds in its environment: as at boot, nothing of the caller's.
const ENVIRONMENT: [&str; 3] =
    ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "LANG=C.UTF-8"];

impl Host {
    /// The command that runs these arguments on the host; variables may come first.
    fn enter(&self, args: &[&str], terminal: bool) -> Result<Command> {
        let pid = self.running()?;
        let args = [&["env", "-i"], &ENVIRONMENT[..], args].concat();
        if self.is_vm() {
            return Ok(vm::ssh(&self.place, self.index, &args, terminal));
        }
        let join = self.script("join.sh", JOIN_SCRIPT)?;
        let mut command = system::program("sh");
        command.arg(join).args(cgroups::of_process(pid)?).args([
            "--",
            "nsenter",
            "--target",
            &pid.to_string(),
        ]);
        command.args(["--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--root", "--wd", "--"]);
        command.args(args);
        Ok(command)
    }

    fn feed(&self, args: &[&str], input: &[u8], limit: Duration) -> Result<system::Done> {
        ensure!(!args.is_empty(), "no command for host {}", self.index);
        let (command, limit) = (self.enter(args, false)?, self.scaled(limit));
        let mut done =
            system::run(command, input, limit).with_context(|| format!("on host {}", self.index))?;
        done.line = format!("h{}: {}", self.index, args.join(" "));
        Ok(done)
    }

    /// Runs a command as root to its end, whatever that is.
    ///
    /// # Errors
    /// The host is off, or the command is not done after [`EXEC`]; a virtual machine has ten times as long.
    pub fn exec(&self, args: &[&str]) -> Result<Ran> {
        self.exec_within(EXEC, args)
    }

    /// The same with another deadline.
    ///
    /// # Errors
    /// The host is off, or the command is not done by then.
    pub fn exec_within(&self, limit: Duration, args: &[&str]) -> Result<Ran> {
        Ok(self.feed(args, b"", limit)?.ran())
    }

    /// Runs a command and expects success.
    ///
    /// # Errors
    /// It failed; says what it printed.
    pub fn ok(&self, args: &[&str]) -> Result<Ran> {
        self.exec(args)?.ended(0)
    }

    /// Runs a script of `sh -e` and expects success.
    ///
    /// # Errors
    /// It failed; says what it printed.
    pub fn shell(&self, script: &str) -> Result<Ran> {
        self.ok(&["sh", "-euc", script])
    }

    /// Runs a command with the caller's own terminal, and gives its exit code.
    ///
    /// # Errors
    /// The host is off.
    pub fn attach(&self, args: &[String]) -> Result<i32> {
        // What draws on a terminal needs its name.
        let term = std::env::var("TERM").map(|term| format!("TERM={term}"));
        let args: Vec<&str> = term.iter().chain(args).map(String::as_str).collect();
        let mut command = self.enter(&args, std::io::stdin().is_terminal())?;
        let status = command.status().context("cannot start a shell")?;
        Ok(status.code().unwrap_or(255))
    }

    /// Writes a file with these bits, its folder too; it replaces one that is there.
    ///
    /// # Errors
    /// The host is off or cannot.
    pub fn write_file(&self, path: &str, bytes: &[u8], mode: u32) -> Result<()> {
        let script = r#"mkdir -p -- "${1%/*}/"; cat >"$1.lab-new"; chmod -- "$2" "$1.lab-new"; mv -T -- "$1.lab-new" "$1""#;
        ensure!(path.starts_with('/'), "{path} is no absolute path");
        self.feed(&["sh", "-euc", script, "sh", path, &format!("{mode:o}")], bytes, EXEC)?.ok()?;
        Ok(())
    }

    /// Puts a file of this machine on the host, with its bits.
    ///
    /// # Errors
    /// It cannot be read here or written there.
    pub fn push(&self, from: &Path, to: &str) -> Result<()> {
        use std::os::unix::fs::PermissionsExt as _;
        let reading = || format!("cannot read {}", from.display());
        let mode = fs::metadata(from).with_context(reading)?.permissions().mode();
        self.write_file(to, &fs::read(from).with_context(reading)?, mode & 0o7777)
    }

    /// Copies the files of a folder of this machine, and of the folders in it.
    ///
    /// # Errors
    /// One cannot be read here, or not be written there.
    pub fn push_folder(&self, from: &Path, to: &str) -> Result<()> {
        for entry in fs::read_dir(from).with_context(|| format!("cannot read {}", from.display()))? {
            let entry = entry?;
            let push = if entry.path().is_dir() { Self::push_folder } else { Self::push };
            push(self, &entry.path(), &format!("{to}/{}", entry.file_name().display()))?;
        }
        Ok(())
    }

    /// The bytes of a file.
    ///
    /// # Errors
    /// The host is off, or has no such file.
    pub fn read_file(&self, path: &str) -> Result<Vec<u8>> {
        Ok(self.feed(&["cat", "--", path], b"", EXEC)?.ok()?.stdout)
    }
}
