//! The executor's side of the socket. [`Exec`] verifies every request. A caller that lies, stalls or floods only loses
//! its own connection.

use std::sync::{Arc, OnceLock};

use qb_drivers::bundle::{BundleError, HEAD_BYTES};
use qb_model::ids::{Digest, PublicKey};
use tokio::io::AsyncReadExt as _;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::access::BindingsRequest;
use crate::backup::{BackupRequest, ExportRequest};
use crate::bundle::{Bundle, TakeError};
use crate::drain::ReleaseRequest;
use crate::exec::Exec;
use crate::labels::LabelsRequest;
use crate::limits::{ALIVE, ANSWER_BYTES, BUNDLE_BYTES, CONNECTIONS, FRAME_LIMIT, ORDERS, REQUEST_BYTES};
use crate::progress::StepProgress;
use crate::socket::wire;
use crate::socket::wire::{About, Answer, Order, Request, Session, WireError};
use crate::stage::Supplies;
use crate::versions::{Upgrade, VerifiedUpgrade, Versions, VersionsView};

/// The server. Clones share everything.
#[derive(Clone)]
pub struct Server(Arc<Inner>);

struct Inner {
    exec: Exec,
    /// Upgrades of qb's programs, if this executor supports them.
    versions: OnceLock<Versions>,
    /// The user that may connect, besides root.
    agent: u32,
    connections: Arc<Semaphore>,
    orders: Semaphore,
    stop: CancellationToken,
}

impl Server {
    /// A server for one user, and root. `stop` ends it: a running order ends at its next safe point.
    pub fn new(exec: Exec, agent: u32, stop: CancellationToken) -> Self {
        let connections = Arc::new(Semaphore::new(CONNECTIONS));
        let versions = OnceLock::new();
        let orders = Semaphore::new(ORDERS);
        Self(Arc::new(Inner { exec, versions, agent, connections, orders, stop }))
    }

    /// Also accepts orders to upgrade qb's own programs.
    #[must_use]
    pub fn with_versions(self, versions: Versions) -> Self {
        // This function is the only one that sets it, and it consumes the server.
        let _ = self.0.versions.set(versions);
        self
    }

    /// Accepts connections until it is stopped. Returns when all requests have ended.
    ///
    /// # Errors
    /// The socket cannot accept connections any more.
    pub async fn run(&self, listener: &UnixListener) -> std::io::Result<()> {
        let tasks = TaskTracker::new();
        let ended = loop {
            // Without a permit, connections wait unread in the system's queue.
            let permit = Arc::clone(&self.0.connections).acquire_owned();
            let next = async {
                let permit = permit.await;
                (permit, listener.accept().await)
            };
            let (permit, accepted) = tokio::select! {
                next = next => next,
                () = self.0.stop.cancelled() => break Ok(()),
            };
            match accepted {
                Ok((stream, _)) => {
                    let server = self.clone();
                    tasks.spawn(async move {
                        server.session(stream).await;
                        drop(permit);
                    });
                }
                // The caller has closed the connection already.
                Err(e) if matches!(e.kind(), std::io::ErrorKind::ConnectionAborted) => {}
                Err(e) => break Err(e),
            }
        };
        tasks.close();
        tasks.wait().await;
        ended
    }

    /// Serves one connection.
    pub async fn session(&self, stream: UnixStream) {
        match self.answer(stream).await {
            // The caller has its answer, or cancelled.
            Ok(()) | Err(WireError::Closed) => {}
            Err(error) => tracing::warn!("closed a connection at the socket: {error}"),
        }
    }

    async fn answer(&self, stream: UnixStream) -> Result<(), WireError> {
        let credentials = stream.peer_cred()?;
        let peer = credentials.uid();
        if peer != 0 && peer != self.0.agent {
            return Err(WireError::Peer(peer));
        }
        let mut stream = Session::greet(stream).await?;
        let request: Request = stream.receive(REQUEST_BYTES, FRAME_LIMIT).await?;
        let exec = &self.0.exec;
        let answer = match request {
            Request::About => Answer::About(Box::new(self.about())),
            Request::CarryOut(order) => return self.carry_out(stream, *order, false).await,
            Request::ImportAhead(order) => return self.carry_out(stream, *order, true).await,
            Request::Mint(request) => match exec.mint_join(*request).await {
                Ok(sealed) => Answer::Sealed(Box::new(sealed)),
                Err(error) => refused(&error),
            },
            Request::Certify(request) => match exec.certify(*request).await {
                Ok(credential) => Answer::Certificate(Box::new(credential)),
                Err(error) => refused(&error),
            },
            Request::Care(request) => {
                super::care::answer(exec, request).await.unwrap_or_else(Answer::Refused)
            }
            Request::Health(cluster) => Answer::Health(exec.health(&cluster).await),
            Request::Nodes(cluster) => Answer::Nodes(exec.nodes(&cluster).await),
            Request::Versions => match self.0.versions.get() {
                Some(versions) => known(versions.view()),
                None => Answer::Refused(NO_VERSIONS.to_owned()),
            },
            Request::Release(request) => return self.release(stream, *request).await,
            Request::Bindings(request) => return self.bindings(stream, *request).await,
            Request::BackUp(request) => return self.back_up(stream, *request).await,
            Request::Upkeep(cluster) => {
                let exec = exec.clone();
                let look = tokio::task::spawn_blocking(move || exec.upkeep(&cluster)).await;
                look.map_or_else(|e| refused(&e), |found| Answer::Upkeep(found.map(Box::new)))
            }
            Request::Keep(request) => return self.labels(stream, *request).await,
            Request::ImportAddon(request, size) => {
                return super::addons::import((exec, &self.0.stop), stream, *request, size).await;
            }
            Request::ApplyAddon(request) => {
                return super::addons::apply((exec, &self.0.stop), stream, *request).await;
            }
            Request::Survey(request) => match exec.survey(request).await {
                Ok(seen) => Answer::Survey(Box::new(seen)),
                Err(why) => Answer::Refused(why),
            },
            Request::Peers(peers) => match exec.peers(&peers) {
                Ok(()) => Answer::Well,
                Err(why) => Answer::Refused(why),
            },
            Request::Export(request) => return self.export(stream, *request).await,
            Request::Upgrade(asked) => return self.upgrade(stream, *asked).await,
            Request::Confirm(version) => match self.0.versions.get() {
                Some(versions) => {
                    let pid = credentials.pid().and_then(|pid| u32::try_from(pid).ok());
                    known(versions.confirm(pid, &version).await)
                }
                None => Answer::Refused(NO_VERSIONS.to_owned()),
            },
        };
        stream.send(&answer, ANSWER_BYTES).await
    }

    /// Upgrades qb's programs. The order is verified before its bundle is received.
    async fn upgrade(&self, mut stream: Session, asked: Upgrade) -> Result<(), WireError> {
        let answer = match self.0.versions.get() {
            Some(versions) => {
                upgraded(&self.0.exec, versions.clone(), &self.0.orders, &mut stream, asked).await?
            }
            None => Answer::Refused(NO_VERSIONS.to_owned()),
        };
        stream.send(&answer, ANSWER_BYTES).await
    }

    fn about(&self) -> About {
        let exec = &self.0.exec;
        About {
            version: crate::version().to_owned(),
            site: exec.site().map_err(|e| e.to_string()),
            node: exec.node(),
            seal_key: exec.seal_key(),
            held: exec.is_held(),
            clusters: exec.clusters().unwrap_or_default(),
            waits: exec.waits(),
        }
    }

    async fn carry_out(&self, mut stream: Session, order: Order, ahead: bool) -> Result<(), WireError> {
        let Order { assignment, grounds, own, join, bundle } = order;
        let exec = self.0.exec.clone();
        let check = move || exec.verify(exec.claim(&own)?, assignment, &grounds);
        let Some(verified) = verify(&mut stream, check).await? else { return Ok(()) };
        // The semaphore is never closed.
        let Ok(_one) = keep_alive(&mut stream, self.0.orders.acquire()).await? else { return Ok(()) };
        let (order, publishers) = (verified.assignment().clone(), verified.publishers().to_vec());
        // A bundle that is unpacked already is complete, and not needed again.
        let size = bundle.filter(|_| !self.0.exec.has_unpacked(&order, &publishers));
        let bundle = match size {
            None => None,
            Some(size) => {
                let required = RequiredBundle { ordered: order.bundle, publishers, size };
                match receive_bundle(&mut stream, &self.0.exec, required).await? {
                    Ok(bundle) => Some(bundle.file()),
                    Err(why) => return stream.send(&refused(&why), ANSWER_BYTES).await,
                }
            }
        };
        let (progress, shown) = watch::channel(Vec::new());
        let (exec, supplies, stop) = (&self.0.exec, Supplies { bundle, join }, &self.0.stop);
        let run = async {
            let ended = match ahead {
                true => exec.import_ahead(verified, supplies, progress, stop).await,
                false => exec.run(verified, supplies, progress, stop).await,
            };
            ended.map_or_else(Answer::Stopped, Answer::Done)
        };
        run_and_report(&mut stream, run, shown).await
    }

    /// Takes another node out of a cluster. This does not wait for orders of this node.
    async fn release(&self, mut stream: Session, request: ReleaseRequest) -> Result<(), WireError> {
        let exec = self.0.exec.clone();
        let Some(verified) = verify(&mut stream, move || exec.verify_release(request)).await? else {
            return Ok(());
        };
        let (progress, shown) = watch::channel(Vec::new());
        let run = self.0.exec.release(verified, progress, &self.0.stop);
        let run = async { run.await.map_or_else(Answer::Stopped, |()| Answer::Well) };
        run_and_report(&mut stream, run, shown).await
    }

    /// Updates role bindings, without waiting for orders of this node.
    async fn bindings(&self, mut stream: Session, request: BindingsRequest) -> Result<(), WireError> {
        let exec = self.0.exec.clone();
        let Some(verified) = verify(&mut stream, move || exec.verify_bindings(&request)).await? else {
            return Ok(());
        };
        // The only progress is that the executor is alive.
        let (_progress, shown) = watch::channel(Vec::new());
        let run = self.0.exec.keep_bindings(verified, &self.0.stop);
        let run = async { run.await.map_or_else(Answer::Stopped, |()| Answer::Well) };
        run_and_report(&mut stream, run, shown).await
    }

    /// Seals the newest backup of a cluster, and hands over its file.
    async fn export(&self, mut stream: Session, request: ExportRequest) -> Result<(), WireError> {
        let exec = self.0.exec.clone();
        let (description, file) =
            match tokio::task::spawn_blocking(move || exec.export_backup(&request)).await {
                Ok(Ok(sealed)) => sealed,
                Ok(Err(error)) => return stream.send(&refused(&error), ANSWER_BYTES).await,
                Err(error) => return stream.send(&refused(&error), ANSWER_BYTES).await,
            };
        stream.send(&Answer::Exported(Box::new(description)), ANSWER_BYTES).await?;
        wire::send_file(&stream.stream, &file).await
    }

    /// Takes a backup, without waiting for orders of this node.
    async fn back_up(&self, mut stream: Session, request: BackupRequest) -> Result<(), WireError> {
        let (_progress, shown) = watch::channel(Vec::new());
        let run = self.0.exec.back_up(request, &self.0.stop);
        let run = async { run.await.map_or_else(Answer::Stopped, |()| Answer::Well) };
        run_and_report(&mut stream, run, shown).await
    }

    /// Updates labels, taints and add-ons, without waiting for orders of this node.
    async fn labels(&self, mut stream: Session, request: LabelsRequest) -> Result<(), WireError> {
        let exec = self.0.exec.clone();
        let Some(verified) = verify(&mut stream, move || exec.verify_keep(&request)).await? else {
            return Ok(());
        };
        // The only progress is that the executor is alive.
        let (_progress, shown) = watch::channel(Vec::new());
        let run = self.0.exec.keep(verified, &self.0.stop);
        let run = async { run.await.map_or_else(Answer::Stopped, |()| Answer::Well) };
        run_and_report(&mut stream, run, shown).await
    }
}

/// Waits for work that comes before the steps of a request, and meanwhile reports that the executor is alive.
async fn keep_alive<T>(stream: &mut Session, work: impl Future<Output = T>) -> Result<T, WireError> {
    tokio::pin!(work);
    loop {
        match timeout(ALIVE, &mut work).await {
            Ok(done) => return Ok(done),
            Err(_) => stream.send(&Answer::Progress(Vec::new()), ANSWER_BYTES).await?,
        }
    }
}

/// Verifies a request on a thread of its own: a long trust log takes long, and so does writing to a busy disk. Returns none
/// if the request was refused, which the caller has been told.
pub(super) async fn verify<T: Send + 'static, E: std::fmt::Display + Send + 'static>(
    stream: &mut Session,
    check: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<Option<T>, WireError> {
    let refusal = match keep_alive(stream, tokio::task::spawn_blocking(check)).await? {
        Ok(Ok(verified)) => return Ok(Some(verified)),
        Ok(Err(error)) => refused(&error),
        Err(error) => refused(&error),
    };
    stream.send(&refusal, ANSWER_BYTES).await.map(|()| None)
}

/// Sends the progress of a running request, and its result. The caller has nothing more to send: any byte, or the end
/// of the connection, cancels the request.
pub(super) async fn run_and_report(
    stream: &mut Session,
    run: impl Future<Output = Answer>,
    mut shown: watch::Receiver<Vec<StepProgress>>,
) -> Result<(), WireError> {
    tokio::pin!(run);
    let form = stream.form;
    let (mut from, mut to) = stream.stream.split();
    let mut next = Instant::now() + ALIVE;
    let mut telling = true;
    let ended = loop {
        tokio::select! {
            ended = &mut run => break ended,
            changed = shown.changed(), if telling => telling = changed.is_ok(),
            () = sleep_until(next) => {}
            _ = from.read_u8() => return Err(WireError::Closed),
        }
        let steps = shown.borrow_and_update().clone();
        wire::send(&mut to, form, &Answer::Progress(steps), ANSWER_BYTES).await?;
        next = Instant::now() + ALIVE;
    };
    let steps = shown.borrow_and_update().clone();
    wire::send(&mut to, form, &Answer::Progress(steps), ANSWER_BYTES).await?;
    wire::send(&mut to, form, &ended, ANSWER_BYTES).await
}

/// Why this executor cannot upgrade programs.
const NO_VERSIONS: &str = "this executor cannot upgrade programs, since it was not started with --units systemd: install the package of the new version";

fn known<E: std::fmt::Display>(view: Result<VersionsView, E>) -> Answer {
    match view {
        Ok(view) => Answer::Versions(Box::new(view)),
        Err(error) => refused(&error),
    }
}

pub(super) fn refused(why: &dyn std::fmt::Display) -> Answer {
    Answer::Refused(why.to_string())
}

async fn upgraded(
    exec: &Exec,
    versions: Versions,
    orders: &Semaphore,
    stream: &mut Session,
    asked: Upgrade,
) -> Result<Answer, WireError> {
    let (ordered, size, verifying) = (asked.order.bundle, asked.bundle, versions.clone());
    let order = match tokio::task::spawn_blocking(move || verifying.verify(asked)).await {
        Ok(Ok(VerifiedUpgrade::Send(order))) => order,
        Ok(Ok(VerifiedUpgrade::Known(view))) => return Ok(Answer::Versions(Box::new(view))),
        Ok(Err(error)) => return Ok(refused(&error)),
        Err(error) => return Ok(refused(&error)),
    };
    // The semaphore is never closed.
    let Ok(_one) = orders.acquire().await else { return Ok(Answer::Refused(String::new())) };
    let required = RequiredBundle { ordered, publishers: order.publishers().to_vec(), size };
    let bundle = match receive_bundle(stream, exec, required).await? {
        Ok(bundle) => bundle,
        Err(why) => return Ok(refused(&why)),
    };
    Ok(match tokio::task::spawn_blocking(move || versions.install(&order, &bundle)).await {
        Ok(view) => known(view),
        Err(error) => refused(&error),
    })
}

/// The bundle that an order needs.
pub(super) struct RequiredBundle {
    pub(super) ordered: Digest,
    pub(super) publishers: Vec<PublicKey>,
    pub(super) size: u64,
}

/// Receives an order's bundle as an open file. Its head must be the manifest that the order names, signed by a
/// publisher. The rest of the file is not trusted: each chunk is verified in memory when it is read, so that whoever
/// changes the file can only make this order fail.
pub(super) async fn receive_bundle(
    stream: &mut Session,
    exec: &Exec,
    required: RequiredBundle,
) -> Result<Result<Bundle, TakeError>, WireError> {
    let RequiredBundle { ordered, publishers, size } = required;
    let most = BUNDLE_BYTES + HEAD_BYTES as u64;
    if size > most {
        return Ok(Err(BundleError::TooLarge { have: size, most }.into()));
    }
    stream.send(&Answer::Send, ANSWER_BYTES).await?;
    let (file, exec) = (Arc::new(wire::receive_file(&stream.stream).await?), exec.clone());
    let open = move || {
        let bundle = Bundle::open(file, &publishers, &ordered)?;
        bundle.fits(exec.root())?;
        Ok(bundle)
    };
    Ok(tokio::task::spawn_blocking(open).await.map_err(std::io::Error::other)?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::limits::SILENCE;

    #[tokio::test(start_paused = true)]
    async fn the_agent_hears_from_an_executor_that_is_slow_before_its_first_step() {
        let session = |stream| Session { stream, form: qb_model::wire::Form::Sized };
        let (executor, agent) = UnixStream::pair().unwrap();
        let (mut executor, mut agent) = (session(executor), session(agent));
        let slow = async {
            keep_alive(&mut executor, tokio::time::sleep(SILENCE * 4)).await.unwrap();
            executor.send(&Answer::Well, ANSWER_BYTES).await.unwrap();
        };
        let listen =
            async { while agent.receive::<Answer>(ANSWER_BYTES, SILENCE).await.unwrap() != Answer::Well {} };
        tokio::join!(slow, listen);
    }
}
