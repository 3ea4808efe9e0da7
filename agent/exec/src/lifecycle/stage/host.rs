//! Steps on the host itself: helpers do them. Only steps that change nothing on the host are done here.

use std::path::Path;

use qb_drivers::RelPath;
use qb_drivers::host_step::HostAction;

use crate::host::dir::Dir;
use crate::host::jobs::order::time_limit;
use crate::host::jobs::order::{HostJob, Lane, Work};
use crate::host::jobs::runner::Task;
use crate::kubernetes::api;
use crate::lifecycle::stage::Context;
use crate::security::tls::pki;
use crate::service::progress::{StepError, StepState};

/// Bytes of an authority's certificate.
const PUBLIC_BYTES: u64 = 16 * 1024;

/// Runs the action in a helper, and reports its status line.
pub(super) async fn apply(context: &Context, id: u16, action: &HostAction) -> Result<(), StepError> {
    let helpers = context.inner.helpers()?;
    let mut step = action.clone();
    if let HostAction::Network(network) = &mut step {
        // The members in an order are not signed.
        let corrected = context.inner.correct_addresses(&context.order.cluster, &mut network.peers);
        corrected.map_err(|why| StepError::new(why, "it is tried again"))?;
        context.inner.drop_displaced(&context.order.cluster, &mut network.peers)?;
    }
    let task = Task {
        lane: Lane::Order,
        title: action.word(),
        job: HostJob {
            hidden: context.hidden.clone(),
            ..HostJob::new(context.order.cluster.clone(), Work::Step(step))
        },
        limit: time_limit(action),
    };
    let on_status = |line: &str| context.report(id, StepState::Applying, line);
    context.inner.runner.run(helpers, task, &context.cancel, on_status).await.map(drop)
}

fn authority() -> Result<Vec<u8>, StepError> {
    let at: RelPath = api::AUTHORITY.parse().map_err(|e: qb_drivers::PathError| StepError::damaged(e))?;
    let shown = format!("/{at}");
    let found = Dir::open(Path::new("/")).and_then(|root| root.read(&at, PUBLIC_BYTES));
    let bytes = found.map_err(|e| StepError::disk(&shown, &e))?.ok_or_else(|| StepError::damaged(&shown))?;
    if pki::is_authority(&bytes) { Ok(bytes) } else { Err(StepError::damaged(&shown)) }
}

pub(super) fn is_published(context: &Context) -> Result<bool, StepError> {
    Ok(!context.public.is_empty() && context.public == authority()?)
}

pub(super) fn publish(context: &mut Context) -> Result<(), StepError> {
    context.public = authority()?;
    Ok(())
}
