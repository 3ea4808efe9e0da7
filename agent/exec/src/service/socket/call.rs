//! The executor's side of one request: verify it, run it, report its progress.

use std::fmt::Display;
use std::fs::File;
use std::sync::Arc;

use qb_backup::Description;
use qb_drivers::bundle::{BundleError, HEAD_BYTES};
use qb_model::ids::{Digest, PublicKey};
use tokio::io::AsyncReadExt as _;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::remote::RemoteError;
use super::wire::{self, About, Order, Response, Session, WireError};
use crate::addons::AddonRequest;
use crate::etcd::backup::ExportRequest;
use crate::lifecycle::stage::Supplies;
use crate::service::exec::Exec;
use crate::service::limits::{ALIVE, ANSWER_BYTES, BUNDLE_BYTES};
use crate::service::progress::{StageDone, StageError, StepError, StepProgress};
use crate::software::bundle::ahead::AheadRequest;
use crate::software::bundle::{Bundle, TakeError};
use crate::software::versions::{Upgrade, VerifiedUpgrade, Versions, VersionsView};

/// Why this executor cannot upgrade programs.
const NO_VERSIONS: &str = "this executor cannot upgrade programs, since it was not started with --units systemd: install the package of the new version";

type Progress = watch::Sender<Vec<StepProgress>>;

/// A request that is being served.
pub(super) struct Call<'a> {
    pub(super) exec: &'a Exec,
    pub(super) versions: Option<&'a Versions>,
    /// Held by this node's own orders and upgrades. Other requests do not wait for it.
    pub(super) orders: &'a Semaphore,
    pub(super) stop: &'a CancellationToken,
    pub(super) session: Session,
    /// The caller's process.
    pub(super) pid: Option<u32>,
    /// Sent after the result.
    pub(super) file: Option<File>,
}

impl<'a> Call<'a> {
    /// Verifies the intents that a request cites, runs what they order, and reports progress meanwhile.
    pub(super) async fn execute<V, E, T, F>(
        &mut self,
        verify: impl FnOnce(&Exec) -> Result<V, E> + Send + 'static,
        run: impl FnOnce(V, Progress, &'a CancellationToken) -> F,
    ) -> Result<T, RemoteError>
    where
        V: Send + 'static,
        E: Display + Send + 'static,
        F: Future<Output = Result<T, StageError>>,
    {
        let verified = self.verify(verify).await?;
        self.run(|progress, stop| run(verified, progress, stop)).await
    }

    /// Runs a verification, and meanwhile reports that the executor is alive.
    pub(super) async fn verify<V: Send + 'static, E: Display + Send + 'static>(
        &mut self,
        verify: impl FnOnce(&Exec) -> Result<V, E> + Send + 'static,
    ) -> Result<V, RemoteError> {
        keep_alive(&mut self.session, blocking(self.exec, verify)).await??.map_err(refused)
    }

    /// Runs work and sends its progress. The caller has nothing more to send: any byte, or the end of the connection,
    /// cancels the work.
    pub(super) async fn run<T, F: Future<Output = Result<T, StageError>>>(
        &mut self,
        work: impl FnOnce(Progress, &'a CancellationToken) -> F,
    ) -> Result<T, RemoteError> {
        // This sender outlives the work, so `changed` never fails.
        let (progress, mut shown) = watch::channel(Vec::new());
        let mut work = Box::pin(work(progress.clone(), self.stop));
        loop {
            let ended = tokio::select! {
                ended = &mut work => Some(ended),
                _ = shown.changed() => None,
                () = sleep(ALIVE) => None,
                _ = self.session.stream.read_u8() => return Err(WireError::Closed.into()),
            };
            let steps = shown.borrow_and_update().clone();
            self.session.send(&Response::Progress(steps), ANSWER_BYTES).await?;
            if let Some(ended) = ended {
                return ended.map_err(RemoteError::Stopped);
            }
        }
    }

    /// Receives an order's bundle as an open file. Its head must be the manifest that the order names, signed by a
    /// publisher. The rest of the file is not trusted: its bytes are verified as they are read, so that whoever
    /// changes the file can only make this order fail.
    async fn receive_bundle(
        &mut self,
        ordered: Digest,
        publishers: Vec<PublicKey>,
        size: u64,
    ) -> Result<Bundle, RemoteError> {
        let most = BUNDLE_BYTES + HEAD_BYTES as u64;
        if size > most {
            return Err(refused(TakeError::from(BundleError::TooLarge { have: size, most })));
        }
        self.session.send(&Response::Send, ANSWER_BYTES).await?;
        let file = Arc::new(wire::receive_file(&self.session.stream).await?);
        let open = move |exec: &Exec| {
            let bundle = Bundle::open(file, &publishers, &ordered)?;
            bundle.fits(exec.root())?;
            Ok::<_, TakeError>(bundle)
        };
        blocking(self.exec, open).await?.map_err(refused)
    }

    pub(super) fn about(&self) -> About {
        let exec = self.exec;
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

    /// Carries out an order of this node; with `ahead`, only imports its images.
    pub(super) async fn carry_out(&mut self, order: Order, ahead: bool) -> Result<StageDone, RemoteError> {
        let Order { assignment, grounds, own, join, bundle: size } = order;
        let (exec, orders) = (self.exec, self.orders);
        let verified = self.verify(move |exec| exec.verify(exec.claim(&own)?, assignment, &grounds)).await?;
        let _permit = keep_alive(&mut self.session, orders.acquire()).await?.map_err(refused)?;
        let (order, publishers) = (verified.assignment(), verified.publishers().to_vec());
        // A bundle that is unpacked already is complete, and not needed again.
        let bundle = match size.filter(|_| !exec.has_unpacked(order, &publishers)) {
            Some(size) => Some(self.receive_bundle(order.bundle, publishers, size).await?.file()),
            None => None,
        };
        let supplies = Supplies { bundle, join };
        match ahead {
            true => self.run(|progress, stop| exec.import_ahead(verified, supplies, progress, stop)).await,
            false => self.run(|progress, stop| exec.run(verified, supplies, progress, stop)).await,
        }
    }

    pub(super) async fn import_addon(
        &mut self,
        request: AddonRequest,
        size: Option<u64>,
    ) -> Result<(), RemoteError> {
        let exec = self.exec;
        let addon = self.verify(move |exec| exec.verify_addon(&request)).await?;
        let mut bundle = None;
        if let Some((choice, size)) = addon.imported().zip(size).filter(|_| !exec.has_addon(&addon)) {
            bundle = Some(self.receive_bundle(choice.bundle, addon.publishers.clone(), size).await?);
        }
        let title = "import the images of an add-on";
        self.run(|_, stop| in_step(title, exec.import_addon(&addon, bundle, stop))).await
    }

    pub(super) async fn unpack_ahead(&mut self, request: AheadRequest, size: u64) -> Result<(), RemoteError> {
        let (exec, AheadRequest { grounds, bundle, spare_bytes }) = (self.exec, request);
        let publishers = self.verify(move |exec| exec.publishers(&grounds)).await?;
        let bundle = self.receive_bundle(bundle, publishers, size).await?;
        self.run(|_, _| in_step("unpack a bundle ahead", exec.unpack_ahead(bundle, spare_bytes))).await
    }

    pub(super) async fn export(&mut self, request: ExportRequest) -> Result<Description, RemoteError> {
        let sealed = blocking(self.exec, move |exec| exec.export_backup(&request)).await?;
        let (description, file) = sealed.map_err(refused)?;
        self.file = Some(file);
        Ok(description)
    }

    pub(super) fn versions(&self) -> Result<&'a Versions, RemoteError> {
        self.versions.ok_or_else(|| refused(NO_VERSIONS))
    }

    /// Upgrades qb's programs. The order is verified before its bundle is received.
    pub(super) async fn upgrade(&mut self, upgrade: Upgrade) -> Result<VersionsView, RemoteError> {
        let (versions, orders) = (self.versions()?.clone(), self.orders);
        let (ordered, size, verifier) = (upgrade.order.bundle, upgrade.bundle, versions.clone());
        let order = match blocking(self.exec, move |_| verifier.verify(upgrade)).await?.map_err(refused)? {
            VerifiedUpgrade::Send(order) => order,
            VerifiedUpgrade::Known(view) => return Ok(view),
        };
        let _permit = orders.acquire().await.map_err(refused)?;
        let bundle = self.receive_bundle(ordered, order.publishers().to_vec(), size).await?;
        blocking(self.exec, move |_| versions.install(&order, &bundle)).await?.map_err(refused)
    }
}

/// Runs work on a thread of its own: verifying a long trust log takes long, and so does writing to a busy disk.
pub(super) async fn blocking<T: Send + 'static>(
    exec: &Exec,
    work: impl FnOnce(&Exec) -> T + Send + 'static,
) -> Result<T, RemoteError> {
    let exec = exec.clone();
    tokio::task::spawn_blocking(move || work(&exec)).await.map_err(refused)
}

/// Waits for work that comes before the steps of a request, and meanwhile reports that the executor is alive.
async fn keep_alive<T>(stream: &mut Session, work: impl Future<Output = T>) -> Result<T, WireError> {
    tokio::pin!(work);
    loop {
        match timeout(ALIVE, &mut work).await {
            Ok(done) => return Ok(done),
            Err(_) => stream.send(&Response::Progress(Vec::new()), ANSWER_BYTES).await?,
        }
    }
}

/// Reports a failure of `work` as that of a step with this title.
pub(super) async fn in_step(
    title: &str,
    work: impl Future<Output = Result<(), StepError>>,
) -> Result<(), StageError> {
    work.await.map_err(|error| StageError::of_one_step(title, error))
}

pub(super) fn refused(why: impl Display) -> RemoteError {
    RemoteError::Refused(why.to_string())
}

/// The failure of a request whose response has no place for a remedy.
pub(super) fn failed(error: StepError) -> RemoteError {
    RemoteError::Refused(error.text)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::service::limits::SILENCE;

    #[tokio::test(start_paused = true)]
    async fn the_agent_hears_from_an_executor_that_is_slow_before_its_first_step() {
        let session = |stream| Session { stream, form: qb_model::wire::Form::Sized };
        let (executor, agent) = tokio::net::UnixStream::pair().unwrap();
        let (mut executor, mut agent) = (session(executor), session(agent));
        let slow = async {
            keep_alive(&mut executor, tokio::time::sleep(SILENCE * 4)).await.unwrap();
            executor.send(&Response::Ok, ANSWER_BYTES).await.unwrap();
        };
        let listen = async {
            while agent.receive::<Response>(ANSWER_BYTES, SILENCE).await.unwrap() != Response::Ok {}
        };
        tokio::join!(slow, listen);
    }
}
