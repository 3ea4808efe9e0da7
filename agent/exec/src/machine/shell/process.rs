//! Starts the program of a session, with pipes or on a pseudoterminal.

use std::ffi::{c_int, c_uint};
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::ExitStatus;

use qb_model::orders::shell::Size;
use rustix::fs::{Access, Mode, OFlags};
use rustix::ioctl::{Getter, Opcode, Setter, ioctl, opcode};
use rustix::process::{Pid, Signal};
use rustix::termios::{Winsize, tcsetwinsize};
use tokio::process::{Child, Command};

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const HOME: &str = "/root";

/// A running program, which leads its own process group.
pub(super) struct Process {
    pub(super) child: Child,
    /// None once it is closed.
    pub(super) stdin: Option<tokio::fs::File>,
    /// A pipe, or the master of the terminal.
    pub(super) stdout: File,
    /// None on a terminal.
    pub(super) stderr: Option<tokio::fs::File>,
}

impl Process {
    /// Starts a login shell, a script or a program: see [`qb_model::orders::shell::Job::Run`].
    pub(super) fn start(words: &[String], terminal: Option<&(String, Size)>) -> io::Result<Self> {
        let shell = if Path::new("/bin/bash").exists() { "/bin/bash" } else { "/bin/sh" };
        let mut command = Command::new(shell);
        match words {
            [] => command.arg("-l"),
            [script] => command.arg("-c").arg(script),
            // The shell reports a missing program as users expect, with the exit code 127.
            _ => command.args(["-c", "exec \"$@\"", "sh"]).args(words),
        };
        command.env_clear().envs([("PATH", PATH), ("HOME", HOME), ("SHELL", shell)]);
        command.envs([("USER", "root"), ("LOGNAME", "root"), ("LANG", "C.UTF-8")]);
        command.current_dir(if rustix::fs::access(HOME, Access::EXEC_OK).is_ok() { HOME } else { "/" });
        let (stdin, stdout, stderr): (OwnedFd, OwnedFd, Option<OwnedFd>) = match terminal {
            Some((name, size)) => {
                let master = attach_terminal(command.env("TERM", name))?;
                resize(&master, *size)?;
                (master.try_clone()?.into(), master.into(), None)
            }
            None => {
                let (input, output, errors) = (io::pipe()?, io::pipe()?, io::pipe()?);
                command.stdin(input.0).stdout(output.1).stderr(errors.1).process_group(0);
                (input.1.into(), output.0.into(), Some(errors.0.into()))
            }
        };
        let file = |fd: OwnedFd| tokio::fs::File::from(File::from(fd));
        Ok(Self {
            child: command.spawn()?,
            stdin: Some(file(stdin)),
            stdout: stdout.into(),
            stderr: stderr.map(file),
        })
    }
}

impl Drop for Process {
    /// Hangs up before the input closes, so that a script that was cut off is not taken as complete.
    fn drop(&mut self) {
        if let Some(group) = self.child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
            // It may have ended just now. systemd ends whatever remains.
            let _ = rustix::process::kill_process_group(group, Signal::HUP);
        }
    }
}

/// Gives a command a new pseudoterminal as its controlling terminal, and returns the master.
#[allow(unsafe_code, reason = "the standard library cannot start a child on a terminal")]
fn attach_terminal(command: &mut Command) -> io::Result<File> {
    const TIOCGPTN: Opcode = opcode::read::<c_uint>(b'T', 0x30);
    const TIOCSPTLCK: Opcode = opcode::write::<c_int>(b'T', 0x31);
    let open =
        |path: &str| rustix::fs::open(path, OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::empty());
    let master = open("/dev/ptmx")?;
    // SAFETY: each request takes a pointer to one integer of this type, see ioctl_tty(2).
    let number = unsafe {
        ioctl(&master, Setter::<TIOCSPTLCK, c_int>::new(0))?;
        ioctl(&master, Getter::<TIOCGPTN, c_uint>::new())?
    };
    let terminal = open(&format!("/dev/pts/{number}"))?;
    command.stdin(terminal.try_clone()?).stdout(terminal.try_clone()?).stderr(terminal.try_clone()?);
    // SAFETY: between fork and exec, the closure makes two system calls, and neither allocates nor locks.
    unsafe {
        command.pre_exec(move || {
            rustix::process::setsid()?;
            Ok(rustix::process::ioctl_tiocsctty(&terminal)?)
        });
    }
    Ok(master.into())
}

/// Sets the size of a terminal. The kernel tells the program in its foreground.
pub(super) fn resize(master: &File, size: Size) -> io::Result<()> {
    Ok(tcsetwinsize(master, Winsize { ws_row: size.rows, ws_col: size.columns, ws_xpixel: 0, ws_ypixel: 0 })?)
}

/// The exit code as shells report it: 128 plus the number of a fatal signal.
pub(super) fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    code.and_then(|code| code.try_into().ok()).unwrap_or(u8::MAX)
}
