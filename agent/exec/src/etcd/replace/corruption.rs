//! In the helper: etcd's alarm `CORRUPT`, which its leader raises when the data of members differs.
//!
//! All members then refuse writes until somebody disarms it, also after the damaged one is removed. The alarm of etcd 3.5
//! names no member, so their hashes are compared. These stand still, since nothing is written.

use std::time::Duration;

use serde_json::Value;

use super::on_host::{REMEDY, ask, read_with_quorum};
use crate::host::Host;
use crate::kubernetes::etcd::{self, Member, OWN};
use crate::service::progress::StepError;

/// `AlarmType.CORRUPT` of etcd's API. etcdctl prints the number.
const CORRUPT: u64 = 2;
/// Time limit for a hash, which reads the whole database: 8 GiB at 16 MiB/s.
const HASH_LIMIT: Duration = Duration::from_secs(512);

/// What is equal on members with the same data.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Contents {
    hash: u64,
    revision: Option<i64>,
    compacted: Option<i64>,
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
    let list: Value = serde_json::from_slice(&printed).map_err(|_| invalid("alarm list"))?;
    Ok(list["alarms"].as_array().is_some_and(|all| all.iter().any(|one| one["alarm"] == CORRUPT)))
}

async fn contents(host: &Host, endpoint: &str) -> Result<Contents, StepError> {
    // After this, the member has applied every write from before the alarm.
    read_with_quorum(host, endpoint).await?;
    // The later of two equal flags counts.
    let patience = format!("--command-timeout={}s", HASH_LIMIT.as_secs());
    let call = etcd::etcdctl(host, endpoint, &["endpoint", "hashkv", "--write-out=json", &patience]);
    let output = host.programs.run(call.limit(HASH_LIMIT)).await?;
    let printed = etcd::without_log(output).success("etcdctl endpoint hashkv", REMEDY)?;
    let all: Value = serde_json::from_slice(&printed).map_err(|_| invalid("endpoint hashkv"))?;
    let found = &all[0]["HashKV"];
    Ok(Contents {
        hash: found["hash"].as_u64().ok_or_else(|| invalid("endpoint hashkv"))?,
        revision: found["header"]["revision"].as_i64(),
        compacted: found["compact_revision"].as_i64(),
    })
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
    let (own, cluster) = (contents(host, OWN).await.ok(), &host.cluster);
    let differing = others.iter().zip(all).filter(|(_, theirs)| Some(*theirs) != own);
    Err(match Vec::from_iter(differing.map(|(member, _)| &member.name)).as_slice() {
        [name] => StepError::new(
            format!("the corrupt etcd member is that of {name}"),
            format!("run `qb cluster replace-etcd {cluster} {name}`"),
        ),
        _ => StepError::new(
            "the other etcd members do not have the same data",
            format!("restore a backup from before etcd's alarm with `qb cluster restore {cluster} BACKUP`"),
        ),
    })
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
    let mut others = contents_of(host, &members).await?;
    others.retain(|theirs| *theirs != own);
    Ok(others.len() >= 2 && others.len() + 1 == members.len() && are_equal(&others))
}
