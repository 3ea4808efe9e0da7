//! Writes the ConfigMaps that record which labels, taints and objects of add-ons qb has set.

use qb_drivers::records::{ANSWER_BYTES, RecordError};

use crate::host::Host;
use crate::kubernetes::api::{self, ADMIN, kubectl};
use crate::service::progress::StepError;

pub(crate) const REMEDY: &str = "it is tried again; `qb cluster list` shows the control plane nodes";

/// Only the administrator's credential may change labels and add-ons. The kubelet's, which every node has, may not.
pub(crate) fn check_is_admin(host: &Host) -> Result<(), StepError> {
    if !api::has(host, ADMIN)? {
        return Err(StepError::new(
            format!("/{ADMIN} is not on this machine"),
            "a control plane node must do this: `qb cluster list` shows them",
        ));
    }
    Ok(())
}

/// Writes qb's record, if there is one to write.
pub(crate) async fn write_record(host: &Host, record: Option<String>) -> Result<(), StepError> {
    let Some(record) = record else { return Ok(()) };
    // Without these flags kubectl keeps a copy in an annotation, which has room for 256 KiB.
    let large = ["--server-side", "--force-conflicts", "--field-manager=qb"];
    let large = large.into_iter().filter(|_| record.len() > 128 * 1024);
    let call = kubectl(host, ["apply", "-f", "-"].into_iter().chain(large))?;
    let call = call.input(record).max_output(ANSWER_BYTES);
    host.programs.run(call).await?.success("kubectl apply of qb's record", REMEDY).map(drop)
}

pub(crate) fn cannot_read(error: RecordError) -> StepError {
    StepError::new(error.to_string(), REMEDY)
}
