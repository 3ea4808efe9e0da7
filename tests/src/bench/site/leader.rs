//! `qb-bench leader`: how soon a silent leader is replaced, and how many elections packet loss causes. Three `qb-voter`
//! run on machines of a network of the bench's own, whose kernel drops the packets. Needs root.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Result, anyhow};
use serde_json::json;

use super::client::Client;
use super::failover::{REST, next_write, renew, write};
use super::group::{Group, Kind, VOTERS};
use super::{Spread, print};
use crate::lab::system::tool;
use crate::segment::{NET, Segment};

/// How many of a thousand packets are lost, in each direction.
const LOSS: u16 = 250;
/// Pause between two writes while packets are lost.
const BETWEEN: Duration = Duration::from_millis(500);

/// Makes a leader silent `rounds` times in each of two ways, then loses packets for `span`.
///
/// # Errors
/// This is not root, or something that is measured does not happen at all.
pub fn run(rounds: u32, span: Duration) -> Result<()> {
    let ended = |_| anyhow!("a thread of the bench panicked");
    std::thread::scope(|scope| {
        scope.spawn(move || apart(Figure::Silence(rounds))).join().map_err(ended)??;
        let threads = [false, true].map(|all| scope.spawn(move || apart(Figure::Loss { all, span })));
        threads.into_iter().try_for_each(|thread| thread.join().map_err(ended)?)
    })
}

#[derive(Clone, Copy)]
enum Figure {
    Silence(u32),
    /// On all links, or on the leader's.
    Loss {
        all: bool,
        span: Duration,
    },
}

/// Moves this thread into a new network, and measures a new group there.
fn apart(figure: Figure) -> Result<()> {
    let mut segment = Segment::join(VOTERS)?;
    let [a, b, c] = NET;
    // Clients are on the bridge itself, where nothing is cut or lost.
    tool("ip", ["-batch", "-"], &format!("addr add {a}.{b}.{c}.1/24 dev lab0\n"))?;
    let dir = tempfile::Builder::new().prefix("qb-bench-").tempdir()?;
    let mut group = Group::new(Kind::Qb, dir.path(), Ipv4Addr::new(a, b, c, 10))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let measured = match figure {
        Figure::Silence(rounds) => runtime.block_on(silence(&mut segment, &mut group, rounds)),
        Figure::Loss { all, span } => runtime.block_on(loss(&mut segment, &mut group, all, span)),
    };
    if measured.is_err() {
        eprintln!("{}", group.tails(15));
    }
    measured
}

async fn silence(segment: &mut Segment, group: &mut Group, rounds: u32) -> Result<()> {
    let (mut stopped, mut unplugged) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        renew(group, Some(&*segment)).await?;
        let (_, took) = next_write(group, |_, leader| segment.isolate(leader)).await?;
        segment.heal()?;
        unplugged.push(took);
        renew(group, Some(&*segment)).await?;
        stopped.push(stop(group).await?);
    }
    print("leader_silent", &Spread::new(stopped).json("process_stopped_p50_ms"))?;
    print("leader_silent", &Spread::new(unplugged).json("cable_pulled_p50_ms"))?;
    tokio::time::sleep(REST).await;
    print("leader_silent", &json!({ "again_within_ten_minutes_ms": stop(group).await?.round() }))
}

async fn stop(group: &mut Group) -> Result<f64> {
    let (leader, took) = next_write(group, |group, leader| group.pause(leader, true)).await?;
    group.pause(leader, false)?;
    Ok(took)
}

async fn loss(segment: &mut Segment, group: &mut Group, all: bool, span: Duration) -> Result<()> {
    renew(group, Some(&*segment)).await?;
    let leader = group.whole().await?;
    let mut clients = Vec::new();
    for number in 1..=VOTERS {
        clients.push(Client::connect(group.client(number)).await?);
    }
    let before = term(&clients).await?;
    segment.change(|faults| {
        for (one, other) in [(1, 2), (1, 3), (2, 3)] {
            if all || one == leader || other == leader {
                faults.lose(one, other, LOSS, false);
            }
        }
    })?;
    let (until, mut writes) = (tokio::time::Instant::now() + span, 0u32);
    loop {
        let written = async {
            tokio::time::sleep(BETWEEN).await;
            tokio::select! { () = write(&clients[0]) => {}, () = write(&clients[1]) => {}, () = write(&clients[2]) => {} }
        };
        if tokio::time::timeout_at(until, written).await.is_err() {
            break;
        }
        writes += 1;
        crate::signals::check()?;
    }
    let elections = term(&clients).await?.saturating_sub(before);
    if elections > 0 {
        eprintln!("{}", group.tails(30));
    }
    let links = if all { "all" } else { "the leader's" };
    print(
        "elections_under_loss",
        &json!({ "elections": elections, "loss_percent": LOSS / 10, "links": links, "seconds": span.as_secs(),
            "writes_within_200_ms": writes }),
    )
}

/// The highest term of any voter: each election raises it, whether it is won or not.
async fn term(clients: &[Client]) -> Result<u64> {
    let mut highest = 0;
    for client in clients {
        let answer = client.call("/term", &[]).await?;
        highest = highest.max(std::str::from_utf8(&answer)?.parse::<u64>()?);
    }
    Ok(highest)
}
