//! Three voters of one kind on addresses of their own.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use rustix::process::{Pid, Signal};

use super::client::Client;
use crate::binaries::Binaries;
use crate::process::{Process, tail};
use crate::signals;

/// Voters of a group.
pub(super) const VOTERS: u8 = 3;
/// How long a group may take to be whole.
const LIMIT: Duration = Duration::from_secs(60);
/// How long a question may take.
const ASK: Duration = Duration::from_millis(500);
/// Pause between two looks.
const PAUSE: Duration = Duration::from_millis(20);

/// Whose voters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Qb,
    Etcd,
}

/// The group.
pub(super) struct Group {
    pub(super) kind: Kind,
    program: PathBuf,
    dir: PathBuf,
    /// The address before that of the first voter.
    base: Ipv4Addr,
    voters: Vec<Option<Process>>,
}

impl Group {
    /// Starts three voters below `dir`.
    pub(super) fn start(kind: Kind, dir: &Path) -> Result<Self> {
        let mut group = Self::new(kind, dir, Ipv4Addr::new(127, 0, if kind == Kind::Qb { 3 } else { 4 }, 0))?;
        (1..=VOTERS).try_for_each(|number| group.start_one(number))?;
        Ok(group)
    }

    /// Three voters on the addresses after `base`, none of which runs yet.
    pub(super) fn new(kind: Kind, dir: &Path, base: Ipv4Addr) -> Result<Self> {
        let (name, program) = match kind {
            Kind::Qb => ("qb", Binaries::find()?.dir.join("examples/qb-voter")),
            Kind::Etcd => {
                ("etcd", crate::lab::system::on_path("etcd").context("etcd is missing: .ci/setup bench")?)
            }
        };
        ensure!(
            program.is_file(),
            "{} is missing: cargo build --release -p qb-agent --example qb-voter",
            program.display()
        );
        let voters = (1..=VOTERS).map(|_| None).collect();
        let group = Self { kind, program, dir: dir.join(name), base, voters };
        std::fs::create_dir_all(&group.dir)?;
        Ok(group)
    }

    /// Starts one that does not run.
    pub(super) fn start_one(&mut self, number: u8) -> Result<()> {
        let data = self.data(number);
        let args: Vec<String> = match self.kind {
            Kind::Qb => vec![
                format!("--number={number}"),
                format!("--of={VOTERS}"),
                format!("--dir={}", data.display()),
                format!("--base={}", self.base),
            ],
            Kind::Etcd => {
                let ip = self.client(number).ip();
                let all = (1..=VOTERS).map(|n| format!("n{n}=http://{}:2380", self.client(n).ip()));
                vec![
                    format!("--name=n{number}"),
                    format!("--data-dir={}", data.display()),
                    format!("--listen-client-urls=http://{ip}:2379"),
                    format!("--advertise-client-urls=http://{ip}:2379"),
                    format!("--listen-peer-urls=http://{ip}:2380"),
                    format!("--initial-advertise-peer-urls=http://{ip}:2380"),
                    format!("--initial-cluster={}", all.collect::<Vec<_>>().join(",")),
                    "--logger=zap".into(),
                    "--log-level=warn".into(),
                ]
            }
        };
        self.voters[usize::from(number) - 1] = Some(Process::spawn(&self.program, args, &self.log(number))?);
        Ok(())
    }

    /// Where it stores.
    pub(super) fn data(&self, number: u8) -> PathBuf {
        self.dir.join(format!("data-{number}"))
    }

    /// What it says.
    pub(super) fn log(&self, number: u8) -> PathBuf {
        self.dir.join(format!("log-{number}"))
    }

    /// Where it serves clients.
    pub(super) fn client(&self, number: u8) -> SocketAddr {
        let address = Ipv4Addr::from_bits(self.base.to_bits() + u32::from(number));
        match self.kind {
            Kind::Qb => (address, 18_501).into(),
            Kind::Etcd => (address, 2379).into(),
        }
    }

    /// Processes that run.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.voters.iter().flatten().map(Process::id).collect()
    }

    /// Ends one as a loss of power would.
    pub(super) fn kill(&mut self, number: u8) {
        if let Some(mut voter) = self.voters[usize::from(number) - 1].take() {
            voter.kill();
        }
    }

    /// Lets one do nothing, or go on.
    pub(super) fn pause(&self, number: u8, paused: bool) -> Result<()> {
        let voter = self.voters[usize::from(number) - 1].as_ref().context("it does not run")?;
        let pid = i32::try_from(voter.id()).ok().and_then(Pid::from_raw).context("no such process")?;
        rustix::process::kill_process(pid, if paused { Signal::STOP } else { Signal::CONT })?;
        Ok(())
    }

    /// The leader, once all three follow it and have what it has.
    pub(super) async fn whole(&self) -> Result<u8> {
        let begun = Instant::now();
        loop {
            signals::check()?;
            if let Some(leader) = self.read_leader().await {
                return Ok(leader);
            }
            ensure!(begun.elapsed() < LIMIT, "the group of {:?} is not whole after {LIMIT:?}", self.kind);
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn read_leader(&self) -> Option<u8> {
        let mut leader = None;
        let mut leaders_seen = Vec::new();
        for number in 1..=VOTERS {
            let ask = async {
                let client = Client::connect(self.client(number)).await?;
                client.call("/etcdserverpb.Maintenance/Status", &[]).await
            };
            let answer = tokio::time::timeout(ASK, ask).await.ok()?.ok()?;
            match self.kind {
                Kind::Qb if &answer[..] == b"whole" => leader = Some(number),
                Kind::Qb => {}
                Kind::Etcd => {
                    let (member, of) = status(answer.get(5..)?)?;
                    leaders_seen.push(of);
                    if member == of {
                        leader = Some(number);
                    }
                }
            }
        }
        leaders_seen.dedup();
        leader.filter(|_| leaders_seen.len() <= 1)
    }

    /// The last lines of all.
    pub(super) fn tails(&self, lines: usize) -> String {
        (1..=VOTERS).map(|n| format!("-- {n}\n{}\n", tail(&self.log(n), lines))).collect()
    }
}

/// The member that answers and the one it follows, from etcd's answer of its status.
fn status(message: &[u8]) -> Option<(u64, u64)> {
    let header = field(message, 1)?;
    let number = |value: Value<'_>| if let Value::Number(n) = value { Some(n) } else { None };
    let Value::Bytes(header) = header else { return None };
    Some((number(field(header, 2)?)?, number(field(message, 4)?)?)).filter(|(_, leader)| *leader != 0)
}

enum Value<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// The first field of that number in a message of protocol buffers.
fn field(mut message: &[u8], options: u64) -> Option<Value<'_>> {
    loop {
        let tag = varint(&mut message)?;
        let value = match tag & 7 {
            0 => Value::Number(varint(&mut message)?),
            2 => {
                let length = usize::try_from(varint(&mut message)?).ok()?;
                let (value, rest) = message.split_at_checked(length)?;
                message = rest;
                Value::Bytes(value)
            }
            _ => return None,
        };
        if tag >> 3 == options {
            return Some(value);
        }
    }
}

fn varint(message: &mut &[u8]) -> Option<u64> {
    let mut out = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = message.split_first()?;
        *message = rest;
        out |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(out);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_names_member_and_leader() {
        // Header with cluster 1, member 300, revision 5; a version; the leader.
        let message = [10, 7, 8, 1, 16, 172, 2, 24, 5, 18, 1, b'3', 32, 172, 2];
        assert_eq!(status(&message), Some((300, 300)));
        assert_eq!(status(&message[..12]), None, "no leader is known");
        assert_eq!(status(&[10, 200]), None);
    }
}
