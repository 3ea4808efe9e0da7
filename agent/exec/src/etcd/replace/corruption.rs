//! In the helper: etcd's alarm `CORRUPT`, which its leader raises when the data of members differs.
//!
//! All members then refuse writes until somebody disarms it, also after the damaged one is removed. The alarm of etcd 3.5
//! names no member, so their hashes are compared. These stand still, since nothing is written.

use std::time::Duration;

use qb_model::ids::Name;
use serde::Deserialize;

use super::etcdctl::{REMEDY, ask, read_with_quorum};
use crate::host::Host;
use crate::kubernetes::etcd::{self, Member, OWN};
use crate::service::progress::StepError;

/// `AlarmType.CORRUPT` of etcd's API. etcdctl prints the number.
const CORRUPT: u64 = 2;
/// Time limit for a hash, which reads the whole database: 8 GiB at 16 MiB/s.
const HASH_LIMIT: Duration = Duration::from_secs(512);

/// The output of `etcdctl alarm list`.
#[derive(Deserialize)]
struct Alarms {
    #[serde(default)]
    alarms: Vec<Alarm>,
}

#[derive(Deserialize)]
struct Alarm {
    #[serde(default)]
    alarm: u64,
}

/// One element of the output of `etcdctl endpoint hashkv`.
#[derive(Deserialize)]
struct Hashed {
    #[serde(rename = "HashKV")]
    contents: Contents,
}

/// What is equal on members with the same data.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
struct Contents {
    hash: u64,
    #[serde(default)]
    header: Header,
    compact_revision: Option<i64>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
struct Header {
    revision: Option<i64>,
}

fn invalid(command: &str) -> StepError {
    StepError::new(format!("etcdctl {command} printed invalid output"), REMEDY)
}

/// Whether the alarm is active.
///
/// # Errors
/// No member at `endpoints` has a quorum.
pub(super) async fn has_alarm(host: &Host, endpoints: &str) -> Result<bool, StepError> {
    let printed = ask(host, endpoints, &["alarm", "list", "--write-out=json"]).await?;
    let list: Alarms = serde_json::from_slice(&printed).map_err(|_| invalid("alarm list"))?;
    Ok(list.alarms.iter().any(|one| one.alarm == CORRUPT))
}

async fn contents(host: &Host, endpoint: &str) -> Result<Contents, StepError> {
    // After this, the member has applied every write from before the alarm.
    read_with_quorum(host, endpoint).await?;
    // The later of two equal flags counts.
    let patience = format!("--command-timeout={}s", HASH_LIMIT.as_secs());
    let call = etcd::etcdctl(host, endpoint, &["endpoint", "hashkv", "--write-out=json", &patience]);
    let output = host.programs.run(call.limit(HASH_LIMIT)).await?;
    let printed = etcd::without_log(output).success("etcdctl endpoint hashkv", REMEDY)?;
    let all: Vec<Hashed> = serde_json::from_slice(&printed).map_err(|_| invalid("endpoint hashkv"))?;
    all.first().map(|one| one.contents).ok_or_else(|| invalid("endpoint hashkv"))
}

async fn contents_of(host: &Host, members: &[Member]) -> Result<Vec<Contents>, StepError> {
    let mut all = Vec::new();
    for member in members {
        all.push(contents(host, &member.clients.join(",")).await?);
    }
    Ok(all)
}

fn are_equal(all: &[Contents]) -> bool {
    all.iter().all(|one| Some(one) == all.first())
}

/// Checks that the other members have the same data, so that a new member may copy any of them.
///
/// # Errors
/// They differ, or one does not answer. The error names the damaged member if there is only one.
pub(super) async fn check_agreement(host: &Host, others: &[Member]) -> Result<(), StepError> {
    let all = contents_of(host, others).await?;
    if are_equal(&all) {
        return Ok(());
    }
    let named = Vec::from_iter(others.iter().map(|member| member.name.as_str()).zip(all));
    Err(disagreement(&host.cluster, contents(host, OWN).await.ok(), &named))
}

/// The error for other members whose data is not the same. `own` is none if this node's member does not answer.
fn disagreement(cluster: &Name, own: Option<Contents>, others: &[(&str, Contents)]) -> StepError {
    let differing = others.iter().filter(|(_, theirs)| Some(*theirs) != own);
    match Vec::from_iter(differing.map(|(name, _)| name)).as_slice() {
        [name] => StepError::new(
            format!("the corrupt etcd member is that of {name}"),
            format!("run `qb cluster replace-etcd {cluster} {name}`"),
        ),
        _ => StepError::new(
            "the other etcd members do not have the same data",
            format!("restore a backup from before etcd's alarm with `qb cluster restore {cluster} BACKUP`"),
        ),
    }
}

/// Whether exactly one of `all` members has the contents `own`, and at least two others agree on different ones.
fn differs_alone(own: Contents, all: &[Contents]) -> bool {
    let others = Vec::from_iter(all.iter().copied().filter(|theirs| *theirs != own));
    others.len() >= 2 && others.len() + 1 == all.len() && are_equal(&others)
}

/// Whether the alarm is active, and this node's member alone differs from at least two others.
///
/// # Errors
/// A member does not answer.
pub(super) async fn is_own_corrupt(host: &Host) -> Result<bool, StepError> {
    if !has_alarm(host, OWN).await? {
        return Ok(false);
    }
    let (own, members) = (contents(host, OWN).await?, etcd::members(host, OWN).await?);
    Ok(differs_alone(own, &contents_of(host, &members).await?))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn with(hash: u64) -> Contents {
        Contents { hash, header: Header { revision: Some(9) }, compact_revision: None }
    }

    #[test]
    fn a_member_is_corrupt_only_against_two_or_more_that_agree() {
        for (all, expected) in [
            (&[1, 2, 2][..], true),
            (&[2, 2, 1, 2, 2], true),
            (&[1], false),
            (&[1, 2], false),
            (&[1, 1, 1], false),
            (&[1, 2, 3], false),
            (&[1, 1, 2, 2, 2], false),
            (&[2, 2, 2], false),
        ] {
            assert_eq!(
                differs_alone(with(1), &Vec::from_iter(all.iter().copied().map(with))),
                expected,
                "{all:?}"
            );
        }
    }

    #[test]
    fn a_disagreement_names_the_one_member_that_differs_or_a_restore() {
        let (cluster, others) = ("c1".parse().unwrap(), [("h2", with(1)), ("h3", with(2))]);
        for (own, command) in [
            (Some(1), "`qb cluster replace-etcd c1 h3`"),
            (Some(2), "`qb cluster replace-etcd c1 h2`"),
            (Some(3), "`qb cluster restore c1 BACKUP`"),
            (None, "`qb cluster restore c1 BACKUP`"),
        ] {
            let error = disagreement(&cluster, own.map(with), &others);
            assert!(error.remedy.ends_with(command), "{own:?}: {error:?}");
        }
    }
}
