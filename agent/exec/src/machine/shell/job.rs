//! The executor's side of an admitted job: its helper, and the recording of all that goes there and back.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use qb_backup::shell::recording::{DIRECTION_BYTES, KEPT_BYTES, Recording, file_name, surplus};
use qb_model::grant::Granted;
use qb_model::orders::shell::{Event, FRAME_BYTES, Job, Message, Refusal};
use tokio::net::UnixListener;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{Receiver, Sender};
use tokio::time::{Instant, timeout};

use super::frames;
use crate::host::clock;
use crate::service::exec::Exec;

/// The directory of recordings, below the executor's own.
const DIRECTORY: &str = "shell";
/// The directory in memory for sockets, and for recordings that the disk cannot take.
const RUNTIME: &str = "/run/qb/exec/shell";
/// How long a helper may take to connect.
const CONNECT: Duration = Duration::from_secs(60);
/// How long a helper may take to remove an unfinished upload before its unit is stopped.
const CLEANUP: Duration = Duration::from_secs(2);

/// The session cannot go on for a reason other than missing rights.
pub(super) fn failed(why: impl std::fmt::Display) -> Refusal {
    Refusal::new("failed", why)
}

fn unrecorded(error: io::Error) -> Refusal {
    failed(format!(
        "the session cannot be recorded ({error}); check the disks with `qb node run-check`, and try again"
    ))
}

fn make_private_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Deletes the oldest recordings beyond `kept_bytes`, and creates the file of a new one if it has room.
fn create(dir: &Path, name: &str, kept_bytes: u64) -> io::Result<File> {
    make_private_dir(dir)?;
    let sized =
        |entry: fs::DirEntry| Some((entry.file_name().into_string().ok()?, entry.metadata().ok()?.len()));
    for old in surplus(fs::read_dir(dir)?.flatten().filter_map(sized).collect(), kept_bytes) {
        match fs::remove_file(dir.join(old)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
    }
    let space = rustix::fs::statvfs(dir)?;
    if space.f_bavail.saturating_mul(space.f_frsize) < 2 * DIRECTION_BYTES {
        return Err(io::ErrorKind::StorageFull.into());
    }
    File::options().write(true).create_new(true).mode(0o600).open(dir.join(name))
}

/// A helper that has connected. It ends when this is dropped.
pub(super) struct RunningJob {
    /// For the user, if the recording is not on the disk.
    pub(super) warning: Option<String>,
    unit: String,
    started: Instant,
    recording: Recording<File>,
    to_helper: Sender<Message>,
    from_helper: Receiver<Message>,
}

impl RunningJob {
    /// Begins the recording and starts the helper. A full or read-only disk is a reason to need a shell, so the recording
    /// then goes to memory.
    pub(super) async fn start(
        exec: &Exec,
        main: &Handle,
        granted: &Granted,
        key: &[u8; 32],
        job: &Job,
    ) -> Result<Self, Refusal> {
        let (runtime, at) = (PathBuf::from(RUNTIME), clock::now());
        let name = file_name(at, granted.admin().as_str(), key);
        let title = format!("{} with key {}", granted.admin(), granted.key());
        let begin = |dir: &Path, kept| Recording::start(create(dir, &name, kept)?, at, &title, job);
        let (recording, warning) = match begin(&exec.0.root.path().join(DIRECTORY), KEPT_BYTES) {
            Ok(recording) => (recording, None),
            Err(error) => {
                let warning = format!(
                    "The machine cannot record on its disk ({error}). The recording is in {} until qb-exec restarts.",
                    runtime.display()
                );
                (begin(&runtime, 3 * DIRECTION_BYTES).map_err(unrecorded)?, Some(warning))
            }
        };

        let id = u32::from_be_bytes([key[0], key[1], key[2], key[3]]);
        let (unit, socket) = (format!("qb-shell-{id:08x}.service"), runtime.join(format!("{id:08x}.sock")));
        let connected = async {
            make_private_dir(&runtime)?;
            let listener = UnixListener::bind(&socket)?;
            let (exec, unit, socket) = (exec.clone(), unit.clone(), socket.clone());
            let start = async move {
                let systemd = exec.0.supervisor.systemd().ok_or(io::ErrorKind::Unsupported)?;
                systemd.start_shell(&unit, &socket).await.map_err(io::Error::other)
            };
            main.spawn(start).await??;
            timeout(CONNECT, listener.accept()).await?
        };
        let connected = connected.await;
        // It does not exist if binding failed.
        let _ = fs::remove_file(&socket);
        let (stream, _) = connected
            .map_err(|e| failed(format!("the session cannot start ({e}); see `qb node logs NODE {unit}`")))?;
        let (to_helper, from_helper) = frames(stream, FRAME_BYTES);
        Ok(Self { warning, unit, started: Instant::now(), recording, to_helper, from_helper })
    }

    fn lost(&self) -> Refusal {
        failed(format!("the session's process has stopped; see `qb node logs NODE {}`", self.unit))
    }

    /// Records a message of the client, then passes it on.
    pub(super) fn send(&mut self, message: Message) -> Result<(), Refusal> {
        self.recording.record(&message).map_err(unrecorded)?;
        self.to_helper.try_send(message).map_err(|_| self.lost())
    }

    /// The helper's next message, recorded. Cancelling it loses nothing.
    pub(super) async fn receive(&mut self) -> Result<Message, Refusal> {
        let message = self.from_helper.recv().await.ok_or_else(|| self.lost())?;
        self.recording.record(&message).map_err(unrecorded)?;
        Ok(message)
    }

    /// Ends all processes of the session, and returns the last event for the audit.
    pub(super) async fn stop(mut self, exec: &Exec, main: &Handle, is_cut: bool) -> Event {
        drop(self.to_helper);
        let _ = timeout(CLEANUP, async { while self.from_helper.recv().await.is_some() {} }).await;
        let (exec, unit) = (exec.clone(), self.unit.clone());
        if let Ok(Err(error)) = main.spawn(async move { exec.0.helpers()?.stop(&unit).await }).await {
            tracing::warn!("cannot stop {}: {}", self.unit, error.text);
        }
        if let Err(error) = self.recording.finish() {
            tracing::warn!("the recording of {} lacks its last line: {error}", self.unit);
        }
        Event::Ended { seconds: self.started.elapsed().as_secs(), is_cut, recording: self.recording.digest() }
    }
}
