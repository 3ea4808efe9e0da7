//! From the end of a leader until a survivor acknowledges a write, for both groups and by one client.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};

use super::client::Client;
use super::group::{Group, VOTERS};
use super::{Options, Spread, print};
use crate::segment::Segment;

/// One try of a write. A voter without a leader may hold it for long.
const TRY: Duration = Duration::from_millis(200);
/// Pause between two tries at one voter.
const PAUSE: Duration = Duration::from_millis(1);
/// How long there may be no leader.
const LIMIT: Duration = Duration::from_secs(30);
/// How long a group is left alone before its leader falls silent.
pub(super) const REST: Duration = Duration::from_secs(2);

/// How a leader ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Killed,
    Silent,
}

/// Ends leaders of both groups in turn.
pub(super) async fn measure(qb: &mut Group, etcd: &mut Group, options: Options) -> Result<()> {
    for (end, name, times) in [
        (End::Killed, "killed", options.kills.div_ceil(5)),
        (End::Silent, "silent", options.silences.div_ceil(2)),
    ] {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..times {
            if end == End::Silent {
                renew(qb, None).await?;
            }
            ours.push(one(qb, end).await?);
            theirs.push(one(etcd, end).await?);
        }
        let ratio = Spread::new(ours.iter().zip(&theirs).map(|(ours, theirs)| theirs / ours).collect());
        print("group_failover", &Spread::new(ours).json(&format!("group_{name}_p50_ms")))?;
        print("group_failover", &Spread::new(theirs).json(&format!("etcd_{name}_p50_ms")))?;
        print("group_failover", &ratio.json(&format!("failover_{name}_faster_than_etcd")))?;
    }
    for (group, name) in [(qb, "qb"), (etcd, "etcd")] {
        print(
            "slow_disk",
            &serde_json::json!({ "system": name, "each_write_ms": with_a_slow_disk(group).await? }),
        )?;
    }
    Ok(())
}

/// Milliseconds of ten writes in a row while each sync of the leader takes four seconds.
async fn with_a_slow_disk(group: &Group) -> Result<Vec<u128>> {
    let leader = group.whole().await?;
    let pid = group.pids()[usize::from(leader) - 1].to_string();
    let strace = crate::lab::system::on_path("strace").context("strace is missing: .ci/setup bench")?;
    let args = ["-f", "-p", &pid, "-e", "trace=fdatasync", "-e", "inject=fdatasync:delay_enter=4000000"];
    let log = group.log(0);
    let _slow = crate::process::Process::spawn(&strace, args, &log)?;
    crate::wait::eventually(LIMIT, "strace is attached", || {
        crate::process::tail(&log, 9).find("attached").context("it has not said so")
    })?;
    let mut clients = Vec::new();
    for number in 1..=VOTERS {
        clients.push(Client::connect(group.client(number)).await?);
    }
    let mut times = Vec::new();
    for _ in 0..10 {
        let began = Instant::now();
        let written = async {
            tokio::select! { () = write(&clients[0]) => {}, () = write(&clients[1]) => {}, () = write(&clients[2]) => {} }
        };
        tokio::time::timeout(LIMIT, written).await.context("no write is acknowledged")?;
        times.push(began.elapsed().as_millis());
    }
    Ok(times)
}

async fn one(group: &mut Group, end: End) -> Result<f64> {
    let (leader, took) = next_write(group, |group, leader| {
        match end {
            End::Killed => group.kill(leader),
            End::Silent => group.pause(leader, true)?,
        }
        Ok(())
    })
    .await?;
    match end {
        End::Killed => group.start_one(leader)?,
        End::Silent => group.pause(leader, false)?,
    }
    Ok(took)
}

/// Starts all voters anew, on machines of the segment if there is one, and lets them come to rest. Voters that saw a
/// leader fall silent are patient for ten minutes, so each sample needs new ones.
pub(super) async fn renew(group: &mut Group, segment: Option<&Segment>) -> Result<()> {
    (1..=VOTERS).for_each(|number| group.kill(number));
    for number in 1..=VOTERS {
        match segment {
            Some(segment) => segment.on(number, || group.start_one(number))?,
            None => group.start_one(number)?,
        }
    }
    group.whole().await?;
    tokio::time::sleep(REST).await;
    Ok(())
}

/// Ends the leader by `end` right after a write, which is the worst moment: the next heartbeat is furthest away. Returns
/// which voter it was, and the milliseconds until a survivor acknowledges a write.
pub(super) async fn next_write(
    group: &mut Group,
    end: impl FnOnce(&mut Group, u8) -> Result<()>,
) -> Result<(u8, f64)> {
    let leader = group.whole().await?;
    let mut survivors = Vec::new();
    for number in (1..=VOTERS).filter(|n| *n != leader) {
        survivors.push(Client::connect(group.client(number)).await?);
    }
    let [a, b] = survivors.as_slice() else { bail!("a group has three voters") };
    let client = Client::connect(group.client(leader)).await?;
    tokio::time::timeout(LIMIT, write(&client)).await.context("the leader acknowledges no write")?;
    let began = Instant::now();
    end(group, leader)?;
    let written = async {
        tokio::select! { () = write(a) => {}, () = write(b) => {} }
    };
    tokio::time::timeout(LIMIT, written).await.context("no survivor acknowledges a write")?;
    Ok((leader, began.elapsed().as_secs_f64() * 1e3))
}

/// Returns when a write is acknowledged.
pub(super) async fn write(client: &Client) {
    while !matches!(tokio::time::timeout(TRY, client.put(0)).await, Ok(Ok(()))) {
        tokio::time::sleep(PAUSE).await;
    }
}
