//! Both ends of the requests about add-ons of the catalogue.

use std::fs::File;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::remote::{RemoteError, RemoteExec, size, unexpected};
use super::server::{RequiredBundle, receive_bundle, refused, run_and_report};
use super::wire::{self, Answer, Request, Session, WireError};
use crate::addons::{AddonRequest, VerifiedAddon};
use crate::exec::Exec;
use crate::limits::{ANSWER_BYTES, REQUEST_BYTES, SILENCE};
use crate::progress::{StageError, StepError};

async fn verify(
    exec: &Exec,
    stream: &mut Session,
    request: AddonRequest,
) -> Result<Option<VerifiedAddon>, WireError> {
    let exec = exec.clone();
    super::server::verify(stream, move || exec.verify_addon(&request)).await
}

async fn report(
    stream: &mut Session,
    title: &str,
    run: impl Future<Output = Result<(), StepError>>,
) -> Result<(), WireError> {
    // The only progress is that the executor is alive.
    let (_progress, shown) = watch::channel(Vec::new());
    let run = async {
        run.await.map_or_else(|e| Answer::Stopped(StageError::of_one_step(title, e)), |()| Answer::Well)
    };
    run_and_report(stream, run, shown).await
}

pub(super) async fn import(
    (exec, stop): (&Exec, &CancellationToken),
    mut stream: Session,
    request: AddonRequest,
    size: Option<u64>,
) -> Result<(), WireError> {
    let Some(addon) = verify(exec, &mut stream, request).await? else { return Ok(()) };
    let mut bundle = None;
    if let Some((choice, size)) = addon.choice.as_ref().zip(size).filter(|_| !exec.has_addon(&addon)) {
        let required = RequiredBundle { ordered: choice.bundle, publishers: addon.publishers.clone(), size };
        match receive_bundle(&mut stream, exec, required).await? {
            Ok(received) => bundle = Some(received),
            Err(why) => return stream.send(&refused(&why), ANSWER_BYTES).await,
        }
    }
    report(&mut stream, "import the images of an add-on", exec.import_addon(&addon, bundle, stop)).await
}

pub(super) async fn apply(
    (exec, stop): (&Exec, &CancellationToken),
    mut stream: Session,
    request: AddonRequest,
) -> Result<(), WireError> {
    let Some(addon) = verify(exec, &mut stream, request).await? else { return Ok(()) };
    report(&mut stream, "apply an add-on", exec.apply_addon(&addon, stop)).await
}

impl RemoteExec {
    /// Gives this node the images of an add-on of the catalogue, from its bundle. For any other intent about the add-on,
    /// releases those that it has.
    ///
    /// # Errors
    /// It does not answer, refuses, or failed.
    pub async fn import_addon(
        &self,
        request: AddonRequest,
        bundle: Option<&File>,
    ) -> Result<(), RemoteError> {
        let mut stream = self.connect().await?;
        stream
            .send(&Request::ImportAddon(Box::new(request), bundle.map(size).transpose()?), REQUEST_BYTES)
            .await?;
        loop {
            match stream.receive(ANSWER_BYTES, SILENCE).await? {
                Answer::Send => wire::send_file(&stream.stream, bundle.ok_or(WireError::Form)?).await?,
                Answer::Progress(_) => {}
                Answer::Well => return Ok(()),
                Answer::Stopped(error) => return Err(RemoteError::Stopped(error)),
                other => return Err(unexpected(other)),
            }
        }
    }

    /// Takes the next steps of applying an add-on of the catalogue.
    ///
    /// # Errors
    /// It does not answer, refuses, or failed. An error without a remedy says what is waited for.
    pub async fn apply_addon(&self, request: AddonRequest) -> Result<(), RemoteError> {
        self.send_and_wait(Request::ApplyAddon(Box::new(request))).await
    }
}
