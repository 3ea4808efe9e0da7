//! Authorizes, renews and ends one session. [`Gate`] decides; this file has the clock, the files and the sockets.

use std::fs::File;
use std::os::fd::OwnedFd;
use std::time::Duration;

use qb_backup::shell::{Channel, MachineKey};
use qb_model::action::{Action, ShellPolicy};
use qb_model::envelope::Envelope;
use qb_model::grant::{Access, AccessRecord, Granted};
use qb_model::ids::Nonce16;
use qb_model::judgement::shell::{Decision, Gate, Rules};
use qb_model::orders::shell::{Down, Event, Message, Refusal, Up};
use qb_model::trust::TrustState;
use tokio::net::UnixStream;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::sync::mpsc::{Receiver, Sender};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

use super::job::{RunningJob, failed};
use super::{PATIENCE, Proof, ToAgent, ToExecutor, frames};
use crate::host::clock;
use crate::service::exec::Exec;
use crate::service::limits::{FRAME_LIMIT, REQUEST_BYTES};

/// Most sessions on a machine.
const SESSIONS: usize = 8;
static ROOM: Semaphore = Semaphore::const_new(SESSIONS);
/// The file that forbids shells, beside the hold file.
const FORBIDDING_FILE: &str = "no-shell";
/// The longest time between a challenge and the end of the period that it renews.
const RENEWAL_NOTICE: Duration = Duration::from_secs(300);
const PING_EVERY: Duration = Duration::from_secs(20);

impl Exec {
    /// Starts a session, and returns the agent's end of its socket. The session holds no connection of the
    /// server, so that it delays neither other requests nor a restart.
    pub(crate) fn open_shell(&self) -> Result<File, String> {
        self.0.helpers().map_err(|_| "shells need the packaged executor: install qb-agent")?;
        let room = ROOM
            .try_acquire()
            .map_err(|_| format!("{SESSIONS} shell sessions are open, which is the limit: close one"))?;
        let pair = UnixStream::pair().and_then(|(ours, theirs)| Ok((ours, theirs.into_std()?)));
        let (ours, theirs) = pair.map_err(|e| format!("cannot create a socket for the session: {e}"))?;
        let (exec, main) = (self.clone(), Handle::current());
        let (agent, mut incoming) = frames(ours, REQUEST_BYTES);
        // It waits for the disk, so it gets a thread. With its own runtime, it need not end before the main one does.
        let thread = std::thread::Builder::new().name("shell".to_owned()).spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed);
            if let Err(refusal) =
                runtime.and_then(|own| own.block_on(serve(&exec, &main, &agent, &mut incoming)))
            {
                tracing::warn!("a shell session was refused or ended: {}", refusal.text);
                // If this fails, the agent is gone.
                let _ = agent.try_send(ToAgent::Client(Down::Refused(refusal)));
            }
            drop(room);
        });
        thread.map_err(|e| format!("cannot start a thread for the session: {e}"))?;
        Ok(OwnedFd::from(theirs).into())
    }

    fn shell_rules(&self, proof: &Proof, trust: TrustState) -> Result<Rules, Refusal> {
        let node = self.claim(&proof.own).map_err(failed)?;
        let Some(intent) = &proof.policy else { return Ok(Rules { node, trust, policy: ShellPolicy::OFF }) };
        let policy = intent.verify(self, &trust, "allow shells", |action| match action {
            Action::ShellSet(policy) => Some(policy),
            _ => None,
        });
        let envelope = Envelope::parse(&intent.envelope).map_err(failed)?;
        let mut keys = envelope.key_ids();
        let is_stolen = keys.any(|id| trust.is_compromised(&id.key));
        let policy = if is_stolen { Err("a compromised key signed it".to_owned()) } else { policy };
        let invalid = |why| {
            format!(
                "the policy for shells is not valid ({why}); owners set it again with `qb node shell-policy`"
            )
        };
        Ok(Rules { node, trust, policy: policy.map_err(|why| Refusal::new("shell_off", invalid(why)))? })
    }

    /// If the file cannot be checked, it counts as present.
    fn check_shell_not_forbidden(&self) -> Result<(), Refusal> {
        let file = self.0.config.hold.with_file_name(FORBIDDING_FILE);
        if file.try_exists().unwrap_or(true) {
            let text =
                format!("{} forbids shells; somebody at the machine has to remove that file", file.display());
            return Err(Refusal::new("forbidden", text));
        }
        Ok(())
    }
}

fn tampered() -> Refusal {
    Refusal::new(
        "tampered",
        "a message of the session was altered or out of order; check the machine's agent",
    )
}

async fn serve(
    exec: &Exec,
    main: &Handle,
    agent: &Sender<ToAgent>,
    incoming: &mut Receiver<ToExecutor>,
) -> Result<(), Refusal> {
    let Ok(Some(ToExecutor::Proof(proof))) = timeout(FRAME_LIMIT, incoming.recv()).await else {
        return Err(failed("the agent sent no proof of the site's policy; try again"));
    };
    exec.check_shell_not_forbidden()?;
    exec.0.check_not_held().map_err(|e| Refusal::new("held", format!("{}; {}", e.text, e.remedy)))?;
    let rules = exec.shell_rules(&proof, exec.admins(&proof.grounds).map_err(failed)?)?;
    let key = MachineKey::generate().ok_or_else(|| failed("the system's random number generator failed"))?;
    let mut session = Session {
        exec,
        main,
        agent,
        rules,
        rules_current: Instant::now(),
        gate: Gate::new(key.public),
        key,
        channel: None,
        period_start: Instant::now(),
        is_challenged: false,
        job: None,
    };
    let ended = session.run(incoming).await;
    if let Some((job, active)) = session.job.take().zip(session.gate.active()) {
        let event = job.stop(exec, main, ended.is_err()).await;
        session.send(ToAgent::Record(record(&active.granted, event)))?;
    }
    ended
}

/// Also writes the record to the executor's journal, which the agent cannot change.
fn record(granted: &Granted, event: Event) -> AccessRecord {
    let record = granted.record(Access::Shell { at: clock::now(), event });
    tracing::info!(key = %record.key, "{record}");
    record
}

struct Session<'a> {
    exec: &'a Exec,
    /// The executor's runtime, on which its connection to systemd must live.
    main: &'a Handle,
    agent: &'a Sender<ToAgent>,
    rules: Rules,
    /// When `rules` last had the newest trust log that this executor knows.
    rules_current: Instant,
    gate: Gate,
    key: MachineKey,
    /// None until the first request is admitted.
    channel: Option<Channel>,
    period_start: Instant,
    is_challenged: bool,
    job: Option<RunningJob>,
}

impl Session<'_> {
    /// Returns when the job is done or the client is gone.
    async fn run(&mut self, incoming: &mut Receiver<ToExecutor>) -> Result<(), Refusal> {
        let [mut checks, mut pings] = [Duration::from_secs(1), PING_EVERY].map(interval);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.challenge()?;
        loop {
            tokio::select! {
                _ = checks.tick() => self.check()?,
                _ = pings.tick() => self.tell(Down::Ping)?,
                frame = incoming.recv() => match frame {
                    Some(frame) => self.on_frame(frame).await?,
                    None => return Ok(()),
                },
                Some(message) = async { Some(self.job.as_mut()?.receive().await) } => {
                    let message = message?;
                    let sealed = self.channel.as_mut().and_then(|channel| channel.seal(&message));
                    self.tell(Down::Sealed(sealed.ok_or_else(tampered)?))?;
                    if matches!(message, Message::Exit(_)) {
                        return Ok(());
                    }
                }
            }
        }
    }

    /// Never waits, so that an agent that does not read cannot prolong a session.
    fn send(&self, frame: ToAgent) -> Result<(), Refusal> {
        self.agent.try_send(frame).map_err(|_| failed("the agent has stopped reading the session"))
    }

    fn tell(&self, frame: Down) -> Result<(), Refusal> {
        self.send(ToAgent::Client(frame))
    }

    fn challenge(&mut self) -> Result<(), Refusal> {
        let mut nonce = Nonce16([0; 16]);
        getrandom::fill(&mut nonce.0).map_err(failed)?;
        self.gate.challenge(nonce);
        self.is_challenged = true;
        self.tell(Down::Challenge(self.key.public, nonce))
    }

    fn check(&mut self) -> Result<(), Refusal> {
        self.exec.check_shell_not_forbidden()?;
        self.gate.check(&self.rules, clock::now())?;
        if self.exec.0.floor().trust_head(self.rules.trust.site()) == self.rules.trust.head() {
            self.rules_current = Instant::now();
        } else if self.rules_current.elapsed() > FRAME_LIMIT {
            return Err(Refusal::new("revoked", "the site's admins have changed; open a new session"));
        }
        let period =
            self.gate.active().map_or(PATIENCE, |_| Duration::from_secs(self.rules.policy.renew_s.into()));
        let Some(left) = period.checked_sub(self.period_start.elapsed()) else {
            let text = format!(
                "the session did not get its signatures within {} s; open a new one",
                period.as_secs()
            );
            return Err(Refusal::new("expired", text));
        };
        if !self.is_challenged && left <= RENEWAL_NOTICE.min(period * 2 / 3) {
            self.challenge()?;
        }
        Ok(())
    }

    async fn on_frame(&mut self, frame: ToExecutor) -> Result<(), Refusal> {
        match frame {
            ToExecutor::Client(Up::Sealed(sealed)) => self.on_message(&sealed).await,
            ToExecutor::Client(Up::Request(grant, kind)) => {
                let granted = self.rules.judge(&grant, clock::now())?;
                self.gate.request(granted.clone(), kind)?;
                let event =
                    if self.gate.active().is_some() { Event::Renewed(kind) } else { Event::Requested(kind) };
                self.send(ToAgent::Request(record(&granted, event)))
            }
            ToExecutor::Proof(proof) => {
                // A newer trust log may have overtaken this one. `check` ends the session unless that follows.
                if let Ok(trust) = self.exec.admins(&proof.grounds) {
                    self.rules = self.exec.shell_rules(&proof, trust)?;
                }
                self.check()
            }
            ToExecutor::Logged(grant, is_logged) => {
                self.gate.logged(grant, is_logged);
                self.decide()
            }
            ToExecutor::Approval(grant) => {
                self.gate.approve(self.rules.judge(&grant, clock::now())?);
                self.decide()
            }
        }
    }

    fn decide(&mut self) -> Result<(), Refusal> {
        self.check()?;
        let owners = match self.gate.decide(&self.rules, clock::now())? {
            Decision::Wait => return Ok(()),
            Decision::NeedsOwners(missing) => return self.tell(Down::NeedsOwners(missing)),
            Decision::Admit(owners) => owners,
        };
        let granted = &self.gate.active().ok_or_else(tampered)?.granted;
        if self.channel.is_none() {
            self.channel = Some(self.key.accept(&granted.client_key()).ok_or_else(tampered)?);
        }
        if !owners.is_empty() {
            self.send(ToAgent::Record(record(granted, Event::Approved(owners))))?;
            let text = "The machine reaches no leader, so this session rests on the owners' quorum and enters the audit later.";
            self.tell(Down::Notice(text.to_owned()))?;
        }
        (self.period_start, self.is_challenged) = (Instant::now(), false);
        self.tell(Down::Admitted)
    }

    async fn on_message(&mut self, sealed: &[u8]) -> Result<(), Refusal> {
        let message = self.channel.as_mut().and_then(|channel| channel.open(sealed)).ok_or_else(tampered)?;
        let active = self.gate.active().ok_or_else(tampered)?;
        match &message {
            Message::Start(job) if self.job.is_none() && job.kind() == active.kind => {
                let job =
                    RunningJob::start(self.exec, self.main, &active.granted, &self.key.public, job).await?;
                if let Some(warning) = self.job.insert(job).warning.take() {
                    self.tell(Down::Notice(warning))?;
                }
                // systemd may have taken long.
                self.check()?;
            }
            Message::Input(_) | Message::Resize(_) | Message::Ack => {}
            _ => return Err(tampered()),
        }
        self.job.as_mut().ok_or_else(tampered)?.send(message)
    }
}
