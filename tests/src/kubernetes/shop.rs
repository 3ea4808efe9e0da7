//! What shops run (`shop.yaml`): the single pod `prices`, the StatefulSet `till`, and a `customer` on each node who finds both
//! by name, twice a second.
//!
//! Till and customers keep their logs on their machine's disk, by the clock that all hosts share. So a till that goes on writing
//! behind a pulled cable is noticed, too.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result, ensure};

use super::TOOLS;
use crate::fleet::ENTER;
use crate::lab::{Host, watchdog};
use crate::wait::eventually;

const MANIFEST: &str = include_str!("shop.yaml");
/// The directory of the logs on each host. A line is `TIME VALUE .`; one that a power cut has torn lacks the dot.
const LOGS: &str = "/srv/checkout";
/// The customers' logs, in the order of [`Outages`]. The value is an exit code.
const REQUESTS: [&str; 3] = ["dns", "prices", "till"];
/// Requests in a row that end an outage. If one of two pods is dead, so many succeed once in 65,000 times.
const CALM: usize = 16;
/// The age at which a request is surely in its log: failures are written later than successes.
const SETTLED: Duration = Duration::from_secs(3);
/// Pause between two readings of the logs, which must leave the processor to what is measured.
const POLL_PAUSE: Duration = Duration::from_secs(1);
const ROLLED_OUT: &str = "for w in deployment/prices statefulset/till daemonset/customer; do
    k -n checkout rollout status $w --timeout=300s; done";
/// Matches the processes of controller manager and scheduler, whose names the kernel cuts off.
const ELECTED: &str = "-x 'kube-controller|kube-scheduler'";

/// A line of a log: its time since 1970, and its value.
type Entry = (Duration, String);

/// For how long each part was unavailable; none if it was not back within the limit.
#[derive(Debug, Clone, Copy)]
pub struct Outages {
    /// The cluster's DNS.
    pub dns: Option<Duration>,
    /// The Deployment of one pod, by name.
    pub deployment: Option<Duration>,
    /// The StatefulSet, by name.
    pub stateful_set: Option<Duration>,
}

impl Outages {
    /// All three, with their names.
    pub fn named(&self) -> [(&'static str, Option<Duration>); 3] {
        [("dns", self.dns), ("deployment", self.deployment), ("stateful_set", self.stateful_set)]
    }

    /// Whether all are back.
    pub fn are_over(&self) -> bool {
        self.named().iter().all(|(_, time)| time.is_some())
    }
}

impl fmt::Display for Outages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts = self.named().map(|(name, time)| match time {
            Some(time) => format!("{name} {:.1} s", time.as_secs_f32()),
            None => format!("{name} not back"),
        });
        f.write_str(&texts.join(", "))
    }
}

/// The workload on a cluster whose first host is a control plane node. Every method fails if a host that it needs is off.
#[derive(Debug)]
pub struct Shop<'a> {
    hosts: &'a [Host],
    /// Defines `k` and `image`.
    tools: String,
}

impl<'a> Shop<'a> {
    /// Deploys it on the cluster `main`, in place of one that an earlier run left, and waits until all customers are served.
    pub fn open(hosts: &'a [Host]) -> Result<Self> {
        Self::open_with(hosts, TOOLS.to_owned())
    }

    /// The same with other shell functions than [`TOOLS`].
    pub(crate) fn open_with(hosts: &'a [Host], tools: String) -> Result<Self> {
        let shop = Self { hosts, tools };
        shop.close()?;
        shop.run(&format!(
            "image=$(image); sed \"s|IMAGE|$image|\" <<'END' | k -n checkout apply -f -\n{MANIFEST}END\n{ROLLED_OUT}"
        ))?;
        shop.await_service().map(|()| shop)
    }

    /// Deletes its objects and logs.
    pub fn close(&self) -> Result<()> {
        self.run("k delete namespace checkout --ignore-not-found")?;
        self.hosts.iter().try_for_each(|host| host.ok(&["rm", "-rf", LOGS]).map(drop))
    }

    /// Waits until the customers on all hosts are served, by requests that begin after this call.
    pub fn await_service(&self) -> Result<()> {
        let outages = await_end(&Vec::from_iter(self.hosts), SystemTime::now(), ENTER)?;
        ensure!(outages.are_over(), "the shop's customers are not served: {outages}");
        Ok(())
    }

    /// Brings both single pods to `host`, so that its loss hits them. Nothing holds them there.
    pub fn gather(&self, host: &Host) -> Result<()> {
        self.bring("till", host)?;
        self.bring("prices", host)?;
        self.await_service()
    }

    /// The same for one of them, without waiting for the customers.
    pub fn bring(&self, app: &str, host: &Host) -> Result<()> {
        let name = host.name();
        self.run(&format!(
            "until test \"$(k -n checkout get pods -l app={app} -o jsonpath='{{.items[*].spec.nodeName}}')\" = {name}; do
                k cordon -l kubernetes.io/hostname!={name}
                k -n checkout delete pods -l app={app} --field-selector spec.nodeName!={name},spec.nodeName!=
            done
            k uncordon -l kubernetes.io/hostname!={name}; {ROLLED_OUT}"
        ))
        .map(drop)
    }

    /// Makes `host` the leader of etcd, the controller managers and the schedulers. All hosts must be control plane nodes.
    pub fn gather_leaders(&self, host: &Host) -> Result<()> {
        let name = host.name();
        let holds = format!(
            "k -n kube-system get lease kube-controller-manager kube-scheduler -o jsonpath={{..holderIdentity}} | grep '^{name}_.* {name}_'"
        );
        let signal = |signal: &str| {
            let mut others = self.hosts.iter().filter(|other| other.index() != host.index());
            others.try_for_each(|other| other.shell(&format!("pkill -{signal} {ELECTED}")).map(drop))
        };
        let all_run = || {
            let listens = "test $(ss -Hltn 'sport = 10257 or sport = 10259' | wc -l) = 2";
            let check = || self.hosts.iter().try_for_each(|host| host.shell(listens).map(drop));
            eventually(ENTER, "all controller managers and schedulers run", check)
        };
        all_run()?;
        if self.run(&holds).is_err() {
            signal("STOP")?;
            eventually(ENTER, "the leases have moved", || self.run(&holds))?;
            signal("KILL")?;
            all_run()?;
        }
        let all = Vec::from_iter(self.hosts.iter().map(|host| format!("https://{}:2379", host.address())))
            .join(",");
        let lead =
            format!("etcd --endpoints {all} move-leader $(etcd member list | grep ' {name},' | cut -d, -f1)");
        eventually(ENTER, "etcd's leader has moved", || self.run(&lead)).map(drop)
    }

    /// Waits until the watchdog of `host` is armed for the till, which runs there.
    pub fn await_fencing(&self, host: &Host) -> Result<()> {
        watchdog::wait_protected(host, &self.run("k -n checkout get pod till-0 -o jsonpath={.metadata.uid}")?)
    }

    /// Waits until nothing is left of a loss: no taint, no pod that is not ready, and no customer who is not served.
    pub fn await_return(&self) -> Result<()> {
        let whole = "k wait --for=condition=Ready node --all --timeout=1s; etcd endpoint health --cluster
            k get nodes -o jsonpath={..taints} >/tmp/left; k get pods -A --no-headers >/tmp/pods
            if grep . /tmp/left >&2 || grep -vE ' 1/1 +Running | Completed ' /tmp/pods >&2; then exit 1; fi
            k -n checkout wait --for=condition=Ready pod --all --timeout=1s";
        eventually(ENTER, "the cluster is whole", || self.run(whole))?;
        self.await_service()
    }

    /// Waits until the customers on all hosts but `lost` are served again, for at most `limit` from `since` on.
    pub fn outages(&self, lost: &Host, since: SystemTime, limit: Duration) -> Result<Outages> {
        await_end(
            &Vec::from_iter(self.hosts.iter().filter(|host| host.index() != lost.index())),
            since,
            limit,
        )
    }

    /// The most lookups in a row that have failed for the customer on `host` since then.
    pub fn failed_lookups(&self, host: &Host, since: SystemTime) -> Result<usize> {
        let lookups = requests(host, REQUESTS[0], since.duration_since(UNIX_EPOCH)?)?;
        Ok(lookups.split(is_served).map(<[Entry]>::len).max().unwrap_or_default())
    }

    /// Fails if two tills have ever run at once.
    pub fn check_one_writer(&self) -> Result<()> {
        let mut writes = Vec::new();
        for host in self.hosts {
            let named = |(time, started): Entry| (time, format!("the till of {started} on {}", host.name()));
            writes.extend(read(host, "writes")?.into_iter().map(named));
        }
        check_turns(writes)
    }

    fn run(&self, script: &str) -> Result<String> {
        let first = self.hosts.first().context("a shop needs a host")?;
        first
            .exec_within(ENTER, &["sh", "-euc", &format!("{}\n{script}", self.tools)])?
            .ended(0)
            .map(|ran| ran.stdout)
    }
}

fn read(host: &Host, log: &str) -> Result<Vec<Entry>> {
    let text = host.shell(&format!("test ! -e {LOGS}/{log} || cat {LOGS}/{log}"))?.stdout;
    let entry = |line: &str| {
        let (time, value) = line.strip_suffix(" .")?.split_once(' ')?;
        Some((Duration::try_from_secs_f64(time.parse().ok()?).ok()?, value.to_owned()))
    };
    Ok(text.lines().filter_map(entry).collect())
}

/// The settled requests that began after `since`, in that order.
fn requests(host: &Host, log: &str, since: Duration) -> Result<Vec<Entry>> {
    let until = SystemTime::now().duration_since(UNIX_EPOCH)? - SETTLED;
    let mut all = read(host, log)?;
    all.retain(|(time, _)| (since..until).contains(time));
    all.sort_unstable();
    Ok(all)
}

fn is_served((_, code): &Entry) -> bool {
    code == "0"
}

/// When the first of [`CALM`] successful requests in a row began.
fn end_of_outage(requests: &[Entry]) -> Option<Duration> {
    requests.windows(CALM).find(|row| row.iter().all(is_served)).map(|row| row[0].0)
}

/// An outage lasts until the last of these hosts is served.
fn await_end(hosts: &[&Host], since: SystemTime, limit: Duration) -> Result<Outages> {
    let (begun, mut times) = (since.duration_since(UNIX_EPOCH)?, [None::<Duration>; 3]);
    loop {
        for (log, time) in REQUESTS.into_iter().zip(&mut times).filter(|(_, time)| time.is_none()) {
            *time = Some(Duration::ZERO);
            for host in hosts {
                let end = end_of_outage(&requests(host, log, begun)?);
                *time = time.zip(end).map(|(longest, end)| longest.max(end - begun));
            }
        }
        let [dns, deployment, stateful_set] = times;
        let outages = Outages { dns, deployment, stateful_set };
        if outages.are_over() || since.elapsed()? >= limit {
            return Ok(outages);
        }
        crate::signals::check()?;
        std::thread::sleep(POLL_PAUSE);
    }
}

/// Fails if a writer has written again after another one.
fn check_turns(mut writes: Vec<Entry>) -> Result<()> {
    ensure!(!writes.is_empty(), "no till has written anything");
    writes.sort_unstable();
    writes.dedup_by(|next, before| next.1 == before.1);
    let mut successors = BTreeMap::new();
    for ((_, before), (time, writer)) in writes.iter().zip(&writes[1..]) {
        if let Some(second) = successors.get(writer) {
            anyhow::bail!("two writers at once: {writer} wrote at {time:.1?}, after {second} had begun");
        }
        successors.insert(before, writer);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One entry a second, with one character as its value.
    fn log(values: &str) -> Vec<Entry> {
        (0..).map(Duration::from_secs).zip(values.chars().map(String::from)).collect()
    }

    #[test]
    fn a_second_writer_is_noticed() {
        for (writers, is_single) in
            [("a", true), ("aabbc", true), ("aaba", false), ("abcb", false), ("", false)]
        {
            assert_eq!(check_turns(log(writers)).is_ok(), is_single, "{writers}");
        }
    }

    #[test]
    fn single_answers_do_not_end_an_outage() {
        let calm = "0".repeat(CALM);
        assert_eq!(end_of_outage(&log(&format!("01001{calm}"))), Some(Duration::from_secs(5)));
        assert_eq!(end_of_outage(&log(&format!("1{}1", &calm[1..]))), None);
    }
}
