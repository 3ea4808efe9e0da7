//! What the host no longer shows once its files have changed. It is stored before the first change and deleted after the last.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::config::options::stored::{read, write};
use crate::host::dir::Dir;
use crate::host::files::rel_path;
use crate::service::progress::StepError;

/// In the cluster's directory.
const FILE: &str = "address-change.json";

/// The next step of a node whose own address has changed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Step {
    /// Change the files, and restart what reads them.
    Files,
    /// Wait for the Node object, and restart pods.
    Pods,
    #[default]
    Done,
}

/// A change under way. The default is that of a node which only redirects connections to others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    /// This node's addresses since the change began, the current one included. Any file may have any of them.
    pub(super) addresses: BTreeSet<Ipv4Addr>,
    pub(super) step: Step,
    /// Rounds without quorum, up to [`super::etcd::LONG_OUTAGE`].
    pub(super) rounds_without_quorum: u8,
    /// Rounds in a row in which all members were registered at their addresses.
    pub(super) settled_rounds: u8,
}

impl Record {
    /// None at rest.
    pub(super) fn read(dir: &Dir) -> Result<Option<Self>, StepError> {
        let parse = |text: &str| serde_json::from_str(text).map_err(|_| StepError::damaged(FILE));
        read(dir, FILE)?.map(|text| parse(&text)).transpose()
    }

    /// Writes only what differs, since a change can wait for days.
    pub(super) fn store(&self, dir: &Dir) -> Result<(), StepError> {
        if Self::read(dir)?.as_ref() == Some(self) {
            return Ok(());
        }
        write(dir, FILE, &serde_json::json!(self).to_string())
    }

    pub(super) fn delete(dir: &Dir) -> Result<(), StepError> {
        dir.remove(&rel_path(FILE)?).map_err(|e| StepError::disk(FILE, &e))
    }
}
