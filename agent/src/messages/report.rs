//! The report that each node sends to each voter every few seconds, and the voter's answer. Both contain only what
//! changed since the last one, except in messages from and to release 0.1.0, which always contain everything
//! (module [`released`]).

use bytes::Bytes;
use qb_model::alerts::AlertListVersion;
use qb_model::board::{NodeReport, Still};
use qb_model::liveness::Observation;
use qb_model::statement::SignedBytes;
use qb_model::wire::{self, Form, WireError};
use qb_model::{NodeId, PublicKey, RaftId};
use serde::{Deserialize, Serialize};

use super::members::{DirectoryVersion, Members};

/// The content of a report.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum ReportContent {
    /// The complete report.
    Whole(Box<NodeReport>),
    /// Only the figures that change all the time; the rest is as in the last complete report that this voter
    /// accepted.
    Still(Still),
}

/// A node's report to a voter.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The content of the report.
    pub said: ReportContent,
    /// The time of the node's clock, signed by the node. Only nodes with a seat send it.
    pub clock: Option<SignedBytes>,
    /// How far the node has this voter's directory of members; `None` to receive all of it each time.
    pub seen: Option<DirectoryVersion>,
    /// Milliseconds until the node sends the next report to this voter; 0 for a second, as all did before this field.
    #[serde(default)]
    pub next_ms: u32,
}

/// A voter's answer to a report.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReportAnswer {
    /// Whether the voter accepted the report. If not, the next one has to be complete.
    pub held: bool,
    /// The seat that the node has according to the voter's state.
    pub seat: Option<RaftId>,
    /// Index of the last log entry that the voter has applied.
    pub applied: u64,
    /// Version of the leader's list of alerts; `None` if the voter does not lead.
    pub alerts: Option<AlertListVersion>,
    /// The nodes that the voter considers gone; `None` if it does not vote.
    pub word: Option<Observation>,
    /// The changes in the directory of members that the node does not have yet.
    pub members: Option<Members>,
    /// Whether the voter leads. `None`: it does not know [`Report::next_ms`] and expects a report each second.
    #[serde(default)]
    pub leads: Option<bool>,
    /// Whether the voter takes [`REPORT_RARE`](qb_model::liveness::REPORT_RARE) as the time until the next report.
    #[serde(default)]
    pub takes_rare: bool,
}

impl Report {
    /// Encodes the report in the wire format that the voter understands. `whole` is the complete report,
    /// which release 0.1.0 needs.
    ///
    /// # Errors
    /// As [`wire::encode`].
    pub fn write(&self, form: Form, whole: &NodeReport) -> Result<Bytes, WireError> {
        let bytes = match form {
            Form::First => wire::encode(form, &released::Report { report: whole, clock: &self.clock }),
            Form::Sized => wire::encode(form, self),
        };
        bytes.map(Bytes::from)
    }

    /// Decodes a message in either wire format.
    ///
    /// # Errors
    /// The bytes are not such a message.
    pub fn read(message: &[u8]) -> Result<Self, WireError> {
        match wire::form(message)? {
            Form::First => {
                let (report, clock) = wire::decode(message)?;
                Ok(Self { said: ReportContent::Whole(report), clock, seen: None, next_ms: 0 })
            }
            Form::Sized => wire::decode(message),
        }
    }
}

impl ReportAnswer {
    /// Encodes the answer in the wire format of the request.
    ///
    /// # Errors
    /// As [`wire::encode`].
    pub fn write(self, question: &[u8]) -> Result<Bytes, WireError> {
        let bytes = match wire::form(question)? {
            Form::First => wire::answer(question, &released::ReportAnswer::from(self)),
            Form::Sized => wire::answer(question, &self),
        };
        bytes.map(Bytes::from)
    }

    /// Decodes a message in either wire format.
    ///
    /// # Errors
    /// The bytes are not such a message.
    pub fn read(message: &[u8]) -> Result<Self, WireError> {
        match wire::form(message)? {
            Form::First => wire::decode::<released::ReportAnswer>(message).map(Self::from),
            Form::Sized => wire::decode(message),
        }
    }
}

/// Both messages as release 0.1.0 encodes them. They never change.
mod released {
    use super::*;

    #[derive(Serialize)]
    pub(super) struct Report<'a> {
        pub(super) report: &'a NodeReport,
        pub(super) clock: &'a Option<SignedBytes>,
    }

    #[derive(Debug, Serialize, Deserialize)]
    pub(super) struct ReportAnswer {
        addresses: Vec<(NodeId, Vec<String>)>,
        voters: Vec<NodeId>,
        seat: Option<RaftId>,
        applied: u64,
        uplinks: Vec<(NodeId, Vec<PublicKey>)>,
        alerts: Option<AlertListVersion>,
        word: Option<Observation>,
    }

    impl From<super::ReportAnswer> for ReportAnswer {
        fn from(answer: super::ReportAnswer) -> Self {
            let super::ReportAnswer { seat, applied, alerts, word, members, .. } = answer;
            let Members { seen: _, addresses, voters, uplinks } = members.unwrap_or_default();
            Self { addresses, voters, seat, applied, uplinks, alerts, word }
        }
    }

    impl From<ReportAnswer> for super::ReportAnswer {
        fn from(answer: ReportAnswer) -> Self {
            let ReportAnswer { addresses, voters, seat, applied, uplinks, alerts, word } = answer;
            let members = Some(Members { seen: DirectoryVersion::default(), addresses, voters, uplinks });
            // Release 0.1.0 accepts every report, because all of its reports are complete.
            Self { held: true, seat, applied, alerts, word, members, leads: None, takes_rare: false }
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use qb_model::board::NodeReport;
    use qb_model::facts::Facts;
    use qb_model::{Digest, Millis};

    use super::*;

    /// The report of a node on which nothing happens.
    pub(crate) fn report() -> NodeReport {
        NodeReport {
            v: 1,
            node: NodeId([1; 32]),
            incarnation: 3,
            sequence: 9_000,
            facts: Facts {
                host: "lyon-1".parse().unwrap(),
                addresses: vec!["10.20.1.11".into()],
                cores: 8,
                memory_bytes: 33_500_000_000,
                disk_bytes: 500_000_000_000,
                disk_free_bytes: 300_000_000_000,
                os: "Debian GNU/Linux 12 (bookworm)".into(),
                kernel: "6.1.0-28-amd64".into(),
                arch: "x86_64".into(),
                agent: "0.1.0".into(),
                zone: "rack-1".into(),
            },
            mesh: vec!["10.20.1.11:7443".into()],
            load_milli: 120,
            memory_used_bytes: 2_000_000_000,
            uptime_s: 900_000,
            started: Millis(1_780_000_000_000),
            work: None,
            removals: vec![],
            keeping: vec![],
            units: vec![],
            applied: 812,
            uplinks: vec![],
            restarts: 0,
            upkeep: None,
            lost_seat: None,
            bundles: vec![Digest([7; 32])],
            level: 2,
            executor: "0.2.0".into(),
            ahead: None,
            measures: None,
            maintenance: Vec::new(),
            consent: None,
            registries: None,
            rotation: None,
            updates: None,
            groups: qb_model::board::GroupReport::default(),
        }
    }

    #[test]
    fn messages_of_release_0_1_0_are_written_and_read() {
        let report = report();
        let still = Still::since(&report, &report).unwrap();
        let reported = Report {
            said: ReportContent::Still(still),
            clock: None,
            seen: Some(DirectoryVersion::default()),
            next_ms: 3_000,
        };
        let first = reported.write(Form::First, &report).unwrap();
        // The report without the two fields that release 0.1.0 does not know, then the clock.
        assert_eq!(first.last_chunk(), Some(&[7, 7, 0]));
        let read = Report::read(&first).unwrap();
        let known = NodeReport { level: 1, executor: String::new(), ..report.clone() };
        assert_eq!(
            read,
            Report { said: ReportContent::Whole(Box::new(known)), clock: None, seen: None, next_ms: 0 }
        );

        let members = Members { addresses: vec![(NodeId([2; 32]), vec!["a".into()])], ..Members::default() };
        let answer = ReportAnswer {
            held: true,
            seat: Some(RaftId(3)),
            applied: 812,
            alerts: None,
            word: None,
            members: Some(members),
            leads: None,
            takes_rare: false,
        };
        let bytes = answer.clone().write(&first).unwrap();
        let mut golden = vec![1, 1];
        golden.extend([2; 32]);
        golden.extend([1, 1, b'a', 0, 1, 3, 0xac, 6, 0, 0, 0]);
        assert_eq!(bytes, golden);
        assert_eq!(ReportAnswer::read(&bytes).unwrap(), answer);
    }

    #[test]
    fn reports_without_changes_are_small() {
        let report = report();
        let still = Still::since(&report, &report).unwrap();
        let reported = Report {
            said: ReportContent::Still(still),
            clock: None,
            seen: Some(DirectoryVersion::default()),
            next_ms: 3_000,
        };
        let bytes = reported.write(Form::Sized, &report).unwrap();
        assert_eq!(Report::read(&bytes).unwrap(), reported);
        let whole = reported.write(Form::First, &report).unwrap();
        assert!(bytes.len() * 5 < whole.len(), "{} bytes instead of {}", bytes.len(), whole.len());
    }
}
