//! `qb site power-off`.

use qb_model::action::Action;
use qb_model::care::{Maintenance, Task};
use qb_model::plan::maintenance::POWER_OFF_LIFE_MS;

use crate::change::Change;
use crate::change::confirm::Confirm;
use crate::context::session::Session;
use crate::error::CliError;
use crate::text::{now, plural, typed_command};

/// Orders all machines to switch off. Nothing is waited for: the door goes, too.
pub(super) async fn switch_off(session: &mut Session<'_>) -> Result<(), CliError> {
    let site = session.verified().await?;
    let order = Maintenance {
        name: "power-off".parse().map_err(|e: qb_model::IdError| CliError::failed(e.to_string()))?,
        task: Task::PowerOff,
        nodes: site.nodes.keys().copied().collect(),
        batch: 1,
        window: String::new(),
        until_ms: now().plus(POWER_OFF_LIFE_MS),
        every_days: 0,
    };
    let mut change = Change::new(Action::NodeMaintain(order), typed_command());
    change.confirm = Confirm::Type(session.site.name.to_string());
    let done = format!("switching off {}: workers first, voters last", plural(site.nodes.len(), "machine"));
    session.set(&change, &done).await.map(drop)
}
