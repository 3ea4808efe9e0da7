//! The helper of a session: runs one job as root, until it is done or the executor closes the socket.

use std::io;
use std::path::Path;
use std::time::Duration;

use qb_model::orders::shell::{CHUNK_BYTES, FRAME_BYTES, Job, Message, Size, WINDOW};
use tokio::fs::File;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use super::frames;
use super::process::{Process, exit_code, resize};
use super::upload::Upload;

/// After a shell has exited, its terminal is read until it is silent for this long: background jobs can keep it open.
const LAST_OUTPUT: Duration = Duration::from_secs(1);

/// The program `qb-exec shell`.
///
/// # Errors
/// The executor does not listen at the socket. A failure of the job is sent to the executor instead.
pub fn run_helper(socket: &Path) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let ended = runtime.block_on(async {
        serve(UnixStream::connect(socket).await?).await;
        Ok(())
    });
    // Threads may still wait for a terminal or a pipe.
    runtime.shutdown_background();
    ended
}

async fn serve(stream: UnixStream) {
    let (sender, mut incoming) = frames(stream, FRAME_BYTES);
    let Some(Message::Start(job)) = incoming.recv().await else { return };
    let client = Client { sender, window: Semaphore::new(WINDOW) };
    let ((typed, input), (resized, sizes)) = (channel(WINDOW), watch::channel(Size { rows: 0, columns: 0 }));
    let receive = async {
        while let Some(message) = incoming.recv().await {
            match message {
                Message::Input(bytes) => {
                    // A client that exceeds the window is cut off. A job that is done needs no input.
                    if typed.try_send(bytes).is_err() && !typed.is_closed() {
                        return;
                    }
                }
                Message::Resize(size) => _ = resized.send_replace(size),
                Message::Ack => client.window.add_permits(1),
                _ => return,
            }
        }
    };
    let work = async {
        let result = match &job {
            Job::Run { command, terminal } => {
                let ran =
                    async { client.run(Process::start(command, terminal.as_ref())?, input, sizes).await };
                ran.await.map_err(|e| format!("cannot run the command: {e}"))
            }
            Job::Upload { path, name, mode } => {
                let written = async { client.upload(Upload::begin(path, name, *mode)?, input).await };
                written.await.map(|()| 0).map_err(|e| format!("cannot write {path}: {e}"))
            }
            Job::Download(path) => {
                client.download(path).await.map(|()| 0).map_err(|e| format!("cannot read {path}: {e}"))
            }
        };
        client.send(Message::Exit(result)).await;
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = receive => {}
        () = work => {}
    }
}

/// The way to `qb`.
struct Client {
    sender: Sender<Message>,
    window: Semaphore,
}

impl Client {
    async fn send(&self, message: Message) {
        // If the socket is closed, `serve` ends.
        let _ = self.sender.send(message).await;
    }

    /// Sends a file to its end, or until it is silent after `exited`.
    async fn forward(
        &self,
        mut from: File,
        wrap: fn(Vec<u8>) -> Message,
        exited: &CancellationToken,
    ) -> io::Result<()> {
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            let silence = async {
                exited.cancelled().await;
                tokio::time::sleep(LAST_OUTPUT).await;
            };
            let count = tokio::select! {
                biased;
                count = from.read(&mut chunk) => count?,
                () = silence => 0,
            };
            if count == 0 {
                return Ok(());
            }
            self.window.acquire().await.map_err(io::Error::other)?.forget();
            self.send(wrap(chunk[..count].to_vec())).await;
        }
    }

    /// Writes the input until the client says that it is complete.
    async fn feed(&self, to: &mut File, input: &mut Receiver<Vec<u8>>) -> io::Result<()> {
        loop {
            let bytes = input.recv().await.ok_or(io::ErrorKind::UnexpectedEof)?;
            if bytes.is_empty() {
                return Ok(());
            }
            to.write_all(&bytes).await?;
            to.flush().await?;
            self.send(Message::Ack).await;
        }
    }

    async fn download(&self, path: &str) -> io::Result<()> {
        if !std::fs::metadata(path)?.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        self.forward(File::open(path).await?, Message::Stdout, &CancellationToken::new()).await
    }

    async fn upload(&self, upload: Upload, mut input: Receiver<Vec<u8>>) -> io::Result<()> {
        self.feed(&mut upload.file.try_clone()?.into(), &mut input).await?;
        upload.commit()
    }

    async fn run(
        &self,
        mut process: Process,
        mut input: Receiver<Vec<u8>>,
        mut sizes: watch::Receiver<Size>,
    ) -> io::Result<u8> {
        let Process { child, stdin, stdout, stderr } = &mut process;
        let (is_terminal, exited) = (stderr.is_none(), CancellationToken::new());
        let feed = async {
            // Writing fails when the program has closed its input, which it may do.
            if let Some(to) = stdin.as_mut()
                && self.feed(to, &mut input).await.is_ok()
                && is_terminal
            {
                // Ctrl-D: one ends an unfinished line, the next the input.
                let _ = to.write_all(b"\x04\x04").await;
            }
            *stdin = None;
            std::future::pending().await
        };
        let follow_size = async {
            while is_terminal && sizes.changed().await.is_ok() {
                resize(stdout, *sizes.borrow_and_update())?;
            }
            std::future::pending().await
        };
        let output = async {
            let sent = self.forward(stdout.try_clone()?.into(), Message::Stdout, &exited).await;
            // A terminal reports its end as an error.
            if is_terminal { Ok(()) } else { sent }
        };
        let errors = async {
            let Some(from) = stderr.take() else { return Ok(()) };
            self.forward(from, Message::Stderr, &exited).await
        };
        let exit = async {
            let status = child.wait().await;
            if is_terminal {
                exited.cancel();
            }
            status.map(exit_code)
        };
        tokio::select! {
            done = async { tokio::try_join!(exit, output, errors) } => done.map(|(code, (), ())| code),
            failed = follow_size => failed,
            never = feed => never,
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// Standard output and the result of a job.
    async fn run(job: Job, input: &[&str]) -> (String, Result<u8, String>) {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let (to, mut from) = frames(ours, FRAME_BYTES);
        let client = async move {
            let mut output = Vec::new();
            for message in
                [Message::Start(job)].into_iter().chain(input.iter().map(|it| Message::Input((*it).into())))
            {
                to.try_send(message).ok().unwrap();
            }
            loop {
                match from.recv().await.unwrap() {
                    Message::Stdout(bytes) => {
                        output.extend(bytes);
                        to.try_send(Message::Ack).ok().unwrap();
                    }
                    Message::Exit(result) => return (String::from_utf8(output).unwrap(), result),
                    _ => {}
                }
            }
        };
        tokio::join!(client, serve(theirs)).0
    }

    #[tokio::test]
    async fn a_command_gets_its_input_and_a_terminal_only_on_request() {
        let job = |words: &[&str], terminal| Job::Run {
            command: words.iter().map(|it| (*it).into()).collect(),
            terminal,
        };
        assert_eq!(
            run(job(&["cat; test -t 0 || exit 7"], None), &["a", "b", ""]).await,
            ("ab".into(), Ok(7))
        );
        assert_eq!(run(job(&["echo", "$0  *"], None), &[]).await, ("$0  *\n".into(), Ok(0)));
        assert_eq!(run(job(&["kill -9 $$"], None), &[]).await.1, Ok(137));
        assert_eq!(run(job(&["yes | head -c 1000000"], None), &[]).await.0.len(), 1_000_000);
        let terminal = Some(("xterm".to_owned(), Size { rows: 31, columns: 97 }));
        assert_eq!(run(job(&["stty size </dev/tty"], terminal), &[]).await, ("31 97\r\n".into(), Ok(0)));
    }

    #[tokio::test]
    async fn an_upload_that_is_cut_off_changes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let job = Job::Upload { path: dir.path().display().to_string(), name: "a".into(), mode: 0o600 };
        assert_eq!(run(job.clone(), &["old", ""]).await.1, Ok(0));
        let (ours, theirs) = UnixStream::pair().unwrap();
        let (to, mut from) = frames::<Message, Message>(ours, FRAME_BYTES);
        let client = async move {
            to.try_send(Message::Start(job)).ok().unwrap();
            to.try_send(Message::Input(b"new".to_vec())).ok().unwrap();
            assert!(from.recv().await == Some(Message::Ack));
        };
        tokio::join!(client, serve(theirs));
        assert_eq!(std::fs::read(dir.path().join("a")).unwrap(), b"old");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}
