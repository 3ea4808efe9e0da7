//! Lists of objects in the form in which the API server prints them for `kubectl get`: small, and with a pod's
//! state in one word. Pure.

use serde::Deserialize;
use serde_json::Value;

use crate::kubernetes::client::{ListMeta, null_as_default, parts};

/// A page of a list.
#[derive(Debug, Default, Deserialize)]
pub(super) struct Table {
    #[serde(rename = "columnDefinitions", default)]
    columns: Vec<Column>,
    #[serde(default)]
    rows: Vec<Row>,
    #[serde(default)]
    metadata: ListMeta,
}

#[derive(Debug, Deserialize)]
struct Column {
    name: String,
}

#[derive(Debug, Deserialize)]
struct Row {
    cells: Vec<Value>,
    /// Only where it was asked for.
    #[serde(default, deserialize_with = "null_as_default")]
    object: Object,
}

parts! {
    Object { metadata: ObjectMetadata, status: ObjectStatus, }
    ObjectMetadata { namespace: String, }
    ObjectStatus { conditions: Vec<Condition>, }
    Condition { #[serde(rename = "type")] kind: String, status: String, message: String, }
}

impl AsRef<ListMeta> for Table {
    fn as_ref(&self) -> &ListMeta {
        &self.metadata
    }
}

impl Table {
    /// The object of every row; empty where the rows have none.
    pub(super) fn objects(&self) -> impl Iterator<Item = &Object> {
        self.rows.iter().map(|row| &row.object)
    }

    /// The cells of these columns in every row, as text; empty where a column is missing.
    pub(super) fn cells<const N: usize>(&self, names: [&str; N]) -> impl Iterator<Item = [String; N]> {
        let at = names.map(|name| self.columns.iter().position(|column| column.name == name));
        self.rows.iter().map(move |row| {
            at.map(|at| match at.and_then(|at| row.cells.get(at)) {
                Some(Value::String(text)) => text.clone(),
                Some(Value::Null) | None => String::new(),
                Some(other) => other.to_string(),
            })
        })
    }
}

/// How a pod is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum PodState {
    /// It runs with all containers ready, or has completed.
    Healthy,
    /// It is starting or ending. If that lasts, it is a problem.
    Waits(String),
    /// It failed.
    Failed(String),
}

impl PodState {
    /// Whether the pod may be in the phase `Failed`. A kubelet that ends a pod gives `ContainerStatusUnknown` to the containers
    /// that it no longer finds.
    pub(super) fn may_have_failed(&self) -> bool {
        match self {
            Self::Healthy => false,
            Self::Waits(status) => status.ends_with("ContainerStatusUnknown"),
            Self::Failed(_) => true,
        }
    }
}

/// Judges the columns READY and STATUS of a pod.
pub(super) fn pod_state(ready: &str, status: &str) -> PodState {
    let all_ready = ready.split_once('/').is_some_and(|(ready, all)| ready == all);
    // `Init:0/1`, `Init:CrashLoopBackOff`.
    let word = status.strip_prefix("Init:").unwrap_or(status);
    match word {
        "Running" if all_ready => PodState::Healthy,
        "Completed" | "Succeeded" => PodState::Healthy,
        "Running" => PodState::Waits(format!("{ready} containers ready")),
        // A kubelet that has just started has not read the Services yet, and reports an error of configuration.
        "Pending"
        | "ContainerCreating"
        | "PodInitializing"
        | "Terminating"
        | "ContainerStatusUnknown"
        | "CreateContainerConfigError" => PodState::Waits(status.to_owned()),
        _ if word.starts_with(|c: char| c.is_ascii_digit()) => PodState::Waits(status.to_owned()),
        _ => PodState::Failed(status.to_owned()),
    }
}

/// The number in the column RESTARTS: `5 (2m ago)`.
pub(super) fn restarts(cell: &str) -> u32 {
    cell.split(' ').next().and_then(|n| n.parse().ok()).unwrap_or_default()
}

/// The column AGE in milliseconds, rounded up. None from two minutes on, where the API server prints `2m` instead of `120s`.
pub(super) fn short_age_ms(cell: &str) -> Option<u64> {
    let seconds: u8 = cell.strip_suffix('s')?.parse().ok()?;
    Some((u64::from(seconds) + 1) * 1_000)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_pod_with_a_lost_container_may_have_failed() {
        for status in ["Error", "ContainerStatusUnknown", "Init:ContainerStatusUnknown"] {
            assert!(pod_state("0/1", status).may_have_failed(), "{status}");
        }
        for status in ["Pending", "Running", "Completed"] {
            assert!(!pod_state("0/1", status).may_have_failed(), "{status}");
        }
    }

    #[test]
    fn states_of_pods() {
        let waits = |text: &str| PodState::Waits(text.to_owned());
        let failed = |text: &str| PodState::Failed(text.to_owned());
        for (ready, status, state) in [
            ("1/1", "Running", PodState::Healthy),
            ("0/1", "Completed", PodState::Healthy),
            ("1/2", "Running", waits("1/2 containers ready")),
            ("0/1", "ContainerCreating", waits("ContainerCreating")),
            ("0/1", "Init:0/2", waits("Init:0/2")),
            ("0/1", "CreateContainerConfigError", waits("CreateContainerConfigError")),
            ("0/1", "CrashLoopBackOff", failed("CrashLoopBackOff")),
            ("0/1", "Init:ErrImageNeverPull", failed("Init:ErrImageNeverPull")),
            ("0/1", "Evicted", failed("Evicted")),
        ] {
            assert_eq!(pod_state(ready, status), state, "{ready} {status}");
        }
        assert_eq!(["0", "5 (2m ago)", ""].map(restarts), [0, 5, 0]);
    }

    #[test]
    fn columns_are_found_by_their_names() {
        let table = r#"{"kind":"Table","metadata":{"continue":"abc"},"columnDefinitions":[{"name":"Name"},{"name":"Restarts"}],
            "rows":[{"cells":["web",3],"object":null},{"cells":["db"]}]}"#;
        let table: Table = serde_json::from_str(table).unwrap();
        let rows: Vec<_> = table.cells(["Restarts", "Name", "Other"]).collect();
        assert_eq!(rows, [["3", "web", ""], ["", "db", ""]].map(|row| row.map(str::to_owned)));
        assert_eq!(table.metadata.r#continue, "abc");
    }
}
