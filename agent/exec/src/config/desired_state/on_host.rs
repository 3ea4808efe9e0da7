//! In the helper: passes each item to the code for its kind.

use crate::addons::objects;
use crate::host::Host;
use crate::host::jobs::order::Maintained;
use crate::kubernetes::records::check_is_admin;
use crate::nodes::labels;
use crate::service::progress::StepError;

/// Updates all items. A failure does not stop the others; the first one is returned.
pub(crate) async fn update(host: &Host, items: &[Maintained]) -> Result<(), StepError> {
    check_is_admin(host)?;
    let mut failed = Ok(());
    for item in items {
        let done = match item {
            Maintained::Marks(desired) => labels::apply(host, desired).await,
            Maintained::Addon(addon) => objects::update(host, addon, true).await,
            Maintained::Part(addon) => objects::update(host, addon, false).await,
        };
        failed = failed.and(done);
    }
    failed
}
