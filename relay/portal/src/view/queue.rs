//! The operations that disrupt machines, as the scheduler sees them.

use qb_model::Millis;
use qb_model::waiting::WaitingOn;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::view::schemas;

/// The operations that disrupt machines now, or are next.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QueueView {
    /// Version of this document: 1.
    pub v: u8,
    /// False without permits, where waiting maintenance, changes of settings and certificates are not listed.
    pub complete: bool,
    /// What is under way, then the rest by age, then queued orders. A machine is listed once its turn in its own order has come.
    pub entries: Vec<QueueEntryView>,
}

/// One operation on one machine, or a queued order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QueueEntryView {
    /// The machine's name; none for a queued order.
    #[schema(required)]
    pub node: Option<String>,
    /// Its cluster; none in the pool.
    #[schema(required)]
    pub cluster: Option<String>,
    /// `drain`, `reboot`, `update`, `upgrade`, `agent-upgrade`, `join`, `detach`, `options`, `groups`, `registries`,
    /// `rotation`, `renewal`, `restore`, `etcd-replacement`, `release` or `power-off`.
    pub operation: String,
    /// What it may make unavailable: `agent`, `runtime`, `kubelet`, `api-server`, `etcd`, `pods`, `machine`.
    pub takes: Vec<String>,
    /// `running`, `waiting`, `stalled` if it keeps failing or the machine has not come back, or `queued` for an order that
    /// waits for another one.
    pub state: String,
    /// Since when it waits or runs.
    #[schema(value_type = u64)]
    pub since: Millis,
    /// What it waits for, and what ends the wait; none while it runs.
    #[schema(value_type = Option<schemas::WaitingOn>, required)]
    pub waiting_on: Option<WaitingOn>,
    /// The command that cancels its order; none if there is no such command.
    #[schema(required)]
    pub cancel_command: Option<String>,
    /// What that command does, or why there is none.
    pub cancel_note: String,
}
