//! This computer's end of a [shell session](qb_model::orders::shell): it signs challenges, encrypts and records.

mod streams;
mod terminal;

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use std::time::Duration;

use qb_backup::shell::Channel;
use qb_backup::shell::recording::{KEPT_BYTES, Recording, file_name, surplus};
use qb_model::document::{Document as _, Grant, GrantScope, GrantTarget};
use qb_model::envelope::Envelope;
use qb_model::limits::GRANT_MS;
use qb_model::orders::shell::{Down, Job, Message, Refusal, Up, approval_code, session_target};
use qb_model::{Name, Nonce16, PublicKey};
use qb_portal::view::NodeView;
use tokio::sync::mpsc::{Receiver, Sender};
use tokio::task::JoinSet;

use super::question::{self, failed};
use crate::context::session::Session;
use crate::error::CliError;
use crate::local::system;
use crate::text::{clean, now};

pub use terminal::size as terminal_size;

/// How often the size of the terminal is read. Windows has no signal for a change.
const RESIZE_EVERY: Duration = Duration::from_millis(200);

/// Where the input of a job comes from; none for standard input.
pub type Input = Option<Box<dyn Read + Send>>;

/// Runs a job on a machine as `admin`, whose key the session has, and returns its exit code.
///
/// # Errors
/// The machine refuses or ends the session, the job cannot be done, the tunnel breaks, or a local file fails.
pub async fn run(
    session: &mut Session<'_>,
    (admin, node): (&Name, &NodeView),
    job: &Job,
    input: Input,
    output: impl Write + Send + 'static,
) -> Result<u8, CliError> {
    let tunnel = question::open(session, node, GrantTarget::ShellTunnel, Vec::new()).await?;
    let (to_machine, mut incoming) = streams::frames(tunnel);
    let (machine_key, nonce) = match incoming.recv().await {
        Some(Down::Challenge(key, nonce)) => (key, nonce),
        Some(Down::Refused(refusal)) => return Err(refused(node, "refused", &refusal)),
        _ => return Err(lost(node)),
    };
    let (channel, client_key) = Channel::connect(&machine_key).ok_or_else(tampered)?;
    let (folder, place) = (session.ctx.paths.recordings(), format!("{}-{}", session.site.name, node.name));
    let recording = create(&folder, &file_name(now(), &place, &machine_key))
        .and_then(|file| Recording::start(file, now(), &format!("{admin} on {place}"), job))
        .map_err(|e| CliError::file("record the session in", &folder, &e))?;
    let mut client = Client {
        session,
        admin,
        node,
        job,
        machine_key,
        client_key,
        to_machine,
        channel,
        recording,
        signing: JoinSet::new(),
        code: String::new(),
        raw: None,
    };
    client.sign(nonce)?;
    let ended = client.run(incoming, input, output).await;
    let recorded = client.recording.finish().map_err(unrecorded);
    ended.and_then(|code| recorded.map(|()| code))
}

/// Deletes the oldest recordings, and creates the file of a new one.
fn create(folder: &Path, name: &str) -> io::Result<File> {
    system::create_folder(folder)?;
    let sized =
        |entry: fs::DirEntry| Some((entry.file_name().into_string().ok()?, entry.metadata().ok()?.len()));
    for old in surplus(fs::read_dir(folder)?.flatten().filter_map(sized).collect(), KEPT_BYTES) {
        // Another session may have removed it, or still have it open on Windows.
        let _ = fs::remove_file(folder.join(old));
    }
    system::create_file(&folder.join(name), 0o600)
}

fn refused(node: &NodeView, verb: &str, Refusal { code, text }: &Refusal) -> CliError {
    let text = clean(&format!("{} {verb} the session: {text} ({code}).", node.name));
    let error = if code == "failed" { CliError::failed(text) } else { CliError::refused(text) };
    CliError { reason: Some(clean(code)), ..error }
}

fn lost(node: &NodeView) -> CliError {
    CliError::unreachable(format!("The connection to {} was lost, which ends the session.", node.name))
        .remedy(format!("qb node show {}", node.name))
}

fn tampered() -> CliError {
    CliError::refused("A message of the session was altered on the machine. Its agent may be compromised.")
}

fn unrecorded(error: io::Error) -> CliError {
    CliError::failed(format!("Cannot record the session on this computer: {error}."))
}

struct Client<'a, 'ctx> {
    session: &'a mut Session<'ctx>,
    admin: &'a Name,
    node: &'a NodeView,
    job: &'a Job,
    machine_key: [u8; 32],
    client_key: [u8; 32],
    to_machine: Sender<Up>,
    channel: Channel,
    recording: Recording<File>,
    /// The session goes on while a security key waits for a touch.
    signing: JoinSet<Result<Envelope, CliError>>,
    /// What owners type to approve the newest request.
    code: String,
    raw: Option<terminal::RawMode>,
}

impl Client<'_, '_> {
    fn sign(&mut self, nonce: Nonce16) -> Result<(), CliError> {
        if !self.signing.is_empty() {
            return Err(tampered());
        }
        let (key, issued_ms) = (self.session.key()?.clone(), now());
        let grant = Grant {
            v: 1,
            site: self.session.site.config.id,
            scope: GrantScope::Node(self.node.id),
            target: session_target(&self.machine_key, self.job.kind()),
            admin_key: key.public,
            client_key: PublicKey(self.client_key),
            issued_ms,
            expires_ms: issued_ms.plus(GRANT_MS),
            nonce,
        };
        let (unsigned, reason) =
            (grant.sign(&[]), format!("authorize {} on {}", self.job.kind(), self.node.name));
        self.code = approval_code(self.admin, &unsigned.digest());
        self.signing.spawn(async move { key.sign_async(reason, unsigned).await });
        Ok(())
    }

    async fn send(&mut self, message: Message) -> Result<(), CliError> {
        self.recording.record(&message).map_err(unrecorded)?;
        let sealed = self.channel.seal(&message).ok_or_else(tampered)?;
        // If the tunnel is closed, its last frames say why.
        let _ = self.to_machine.send(Up::Sealed(sealed)).await;
        Ok(())
    }

    fn notice(&self, text: &str) {
        let text = clean(text);
        self.session.ctx.out.print_err(&if self.raw.is_some() { format!("\r\n{text}\r") } else { text });
    }

    async fn run(
        &mut self,
        mut incoming: Receiver<Down>,
        input: Input,
        output: impl Write + Send + 'static,
    ) -> Result<u8, CliError> {
        let local = |what: &str, e: io::Error| CliError::failed(format!("Cannot {what}: {e}."));
        let mut size = match self.job {
            Job::Run { terminal: Some((_, size)), .. } => Some(*size),
            _ => None,
        };
        let (to_output, mut written) = streams::writer(output);
        let (to_input, mut chunks) = tokio::sync::mpsc::channel(1);
        let mut unstarted = Some((input, to_input));
        let (mut backlog, mut unwritten, mut ended) = (streams::Backlog::default(), 0_usize, None);
        let (mut escape, mut resizes) = (terminal::Escape::default(), tokio::time::interval(RESIZE_EVERY));
        loop {
            if unwritten == 0
                && let Some(ended) = ended
            {
                return ended;
            }
            while let Some(bytes) = backlog.pop() {
                self.send(Message::Input(bytes)).await?;
            }
            tokio::select! {
                frame = incoming.recv(), if ended.is_none() => match frame.unwrap_or(Down::End) {
                    Down::Challenge(_, nonce) => self.sign(nonce)?,
                    Down::NeedsOwners(missing) => self.ask_owners(missing),
                    Down::Admitted => if let Some((input, to_input)) = unstarted.take() {
                        if size.is_some() {
                            self.raw = terminal::RawMode::enter().map_err(|e| local("set up the terminal", e))?;
                        }
                        self.send(Message::Start(self.job.clone())).await?;
                        streams::read(input.unwrap_or_else(|| terminal::stdin(self.raw.is_some())), to_input);
                    },
                    Down::Sealed(sealed) => match self.open(&sealed)? {
                        Message::Ack => backlog.acknowledge(),
                        Message::Exit(result) => {
                            let explain = |why| CliError::failed(clean(&format!("{} {why}.", self.node.name)));
                            ended = Some(result.map_err(explain));
                        }
                        chunk => {
                            to_output.try_send(chunk).map_err(|_| tampered())?;
                            unwritten += 1;
                        }
                    },
                    Down::Notice(text) => self.notice(&text),
                    Down::Ping => {}
                    Down::Refused(refusal) => {
                        let verb = if unstarted.is_some() { "refused" } else { "ended" };
                        ended = Some(Err(refused(self.node, verb, &refusal)));
                    }
                    Down::End => ended = Some(Err(lost(self.node))),
                },
                Some(signed) = self.signing.join_next() => {
                    let request = Up::Request(signed.map_err(failed)??.to_bytes(), self.job.kind());
                    let _ = self.to_machine.send(request).await;
                }
                Some(result) = written.recv() => {
                    match result {
                        // As a program that SIGPIPE ends, in a pipeline such as `| head`.
                        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(141),
                        result => result.map_err(|e| local("write the output", e))?,
                    }
                    unwritten -= 1;
                    self.send(Message::Ack).await?;
                }
                Some(chunk) = chunks.recv(), if backlog.has_room(self.raw.is_some()) => {
                    let mut bytes = chunk.map_err(|e| local("read the input", e))?;
                    if self.raw.is_some() && !bytes.is_empty() {
                        bytes = escape.filter(&bytes).ok_or_else(|| CliError::interrupted("You closed the session."))?;
                        if bytes.is_empty() {
                            continue;
                        }
                    }
                    backlog.push(bytes);
                }
                _ = resizes.tick(), if self.raw.is_some() => {
                    let current = terminal::size();
                    if size.replace(current) != Some(current) {
                        self.send(Message::Resize(current)).await?;
                    }
                }
            }
        }
    }

    fn open(&mut self, sealed: &[u8]) -> Result<Message, CliError> {
        let message = self.channel.open(sealed).ok_or_else(tampered)?;
        self.recording.record(&message).map_err(unrecorded)?;
        Ok(message)
    }

    fn ask_owners(&self, missing: u8) {
        let (node, site) = (&self.node.name, &self.session.site.name);
        self.notice(&format!(
            "{node} reaches no leader, so {missing} more of the site's owners must approve this session:"
        ));
        self.notice(&format!("  qb node shell {node} --site {site} --approve {}", self.code));
    }
}
