//! What is measured on every machine for its alerts, without privileges. The alerts are in `qb_model::alerts`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::{Duration, Instant};

use qb_model::alerts::Metric;
use qb_model::board::Measure;

/// Folders that Kubernetes writes to, and that often have a file system of their own.
pub const FOLDERS: [&str; 4] = ["/var/lib/kubelet", "/var/lib/etcd", "/var/lib/qb/exec", "/var/log"];
/// How far back events such as kills and elections are counted.
const WINDOW: Duration = Duration::from_secs(900);
/// Fewer packets between two readings say nothing about a card.
const FEW_PACKETS: u64 = 100;

/// By how much a counter has grown in the last quarter of an hour.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct Increase(VecDeque<(Instant, u64)>);

impl Increase {
    /// Adds a reading, and returns the increase. A counter that fell has begun anew.
    pub(crate) fn add(&mut self, value: u64, now: Instant) -> u64 {
        if self.0.back().is_some_and(|(_, last)| *last > value) {
            self.0.clear();
        }
        self.0.retain(|(at, _)| now.duration_since(*at) <= WINDOW);
        self.0.push_back((now, value));
        value - self.0.front().map_or(value, |(_, first)| *first)
    }
}

/// The counters of earlier readings.
#[derive(Debug, Default)]
pub struct Vitals {
    kills: Increase,
    /// Packets and errors, by network card.
    cards: BTreeMap<String, (u64, u64)>,
}

impl Vitals {
    /// Measures memory and network from `proc` below `root`. Values that the kernel does not provide are left out.
    pub fn measure(&mut self, root: &Path, now: Instant) -> Vec<Measure> {
        let read = |path: &str| fs::read_to_string(root.join("proc").join(path)).unwrap_or_default();
        let mut all = Vec::new();
        let memory = read("meminfo");
        if let Some((total, free)) = number(&memory, "MemTotal:").zip(number(&memory, "MemAvailable:")) {
            all.extend(Metric::MemoryUsed.percent(total.saturating_sub(free), total, ""));
        }
        all.extend(
            number(&read("vmstat"), "oom_kill ")
                .map(|kills| Metric::OomKills.at(self.kills.add(kills, now), "")),
        );
        let [used, most] =
            ["count", "max"].map(|name| number(&read(&format!("sys/net/netfilter/nf_conntrack_{name}")), ""));
        all.extend(used.zip(most).and_then(|(used, most)| Metric::Conntrack.percent(used, most, "")));
        let before = std::mem::replace(&mut self.cards, cards(&read("net/dev")));
        for (card, (packets, errors)) in &self.cards {
            let Some((old_packets, old_errors)) = before.get(card) else { continue };
            let errors = errors.saturating_sub(*old_errors);
            let packets = packets.saturating_sub(*old_packets).saturating_add(errors);
            all.extend(
                Metric::NetworkErrors.percent(errors, packets, card).filter(|_| packets >= FEW_PACKETS),
            );
        }
        all
    }
}

/// The number after `key` at the beginning of a line.
fn number(text: &str, key: &str) -> Option<u64> {
    text.lines().find_map(|line| line.strip_prefix(key)?.split_whitespace().next()?.parse().ok())
}

/// Good packets and errors of each link in both directions, from `/proc/net/dev`.
fn cards(table: &str) -> BTreeMap<String, (u64, u64)> {
    let card = |line: &str| {
        let (name, numbers) = line.split_once(':')?;
        let numbers: Vec<u64> = numbers.split_whitespace().filter_map(|n| n.parse().ok()).collect();
        let both = |column: usize| Some(numbers.get(column)?.saturating_add(*numbers.get(column + 8)?));
        Some((name.trim().to_owned(), (both(1)?, both(2)?)))
    };
    table.lines().filter_map(card).collect()
}

/// The device number and the measures of a directory's file system; none if the directory cannot be read. Blocks for as
/// long as the file system does: on a dead NFS mount, for ever. A device that was `measured` already yields no measures:
/// they need the list of mounts, which grows with every pod.
pub fn file_system(folder: &Path, with_space: bool, measured: &BTreeSet<u64>) -> Option<(u64, Vec<Measure>)> {
    let device = fs::metadata(folder).ok()?.dev();
    if measured.contains(&device) {
        return Some((device, Vec::new()));
    }
    let disk = rustix::fs::statvfs(folder).ok()?;
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let (name, used) = (folder.display().to_string(), disk.f_blocks.saturating_sub(disk.f_bfree));
    let all = [
        Metric::VolumeUsed.percent(used, super::usable_blocks(&disk), &name).filter(|_| with_space),
        Metric::InodesUsed.percent(disk.f_files.saturating_sub(disk.f_ffree), disk.f_files, &name),
        Some(Metric::ReadOnly.at(is_read_only(&mounts, &folder.canonicalize().ok()?).into(), name)),
    ];
    Some((device, all.into_iter().flatten().collect()))
}

/// Whether the file system of a folder is read-only itself. The options of its mount say nothing: in the agent's sandbox
/// nearly all are read-only.
fn is_read_only(mounts: &str, folder: &Path) -> bool {
    let mounts = mounts.lines().filter_map(|line| Some((line.split(' ').nth(4)?, line.rsplit(' ').next()?)));
    let own = mounts.filter(|(at, _)| folder.starts_with(at)).max_by_key(|(at, _)| at.len());
    own.is_some_and(|(_, options)| {
        options.split(',').any(|option| option == "ro" || option == "emergency_ro")
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn counters_are_judged_by_their_growth() {
        let (root, began, mut vitals) = (tempfile::tempdir().unwrap(), Instant::now(), Vitals::default());
        let mut at = |minute: u64, kills: u64, packets: u64, errors: u64| {
            for (path, text) in [
                ("meminfo", "MemTotal:  1000 kB\nMemFree: 1 kB\nMemAvailable:  40 kB".to_owned()),
                ("vmstat", format!("nr_free_pages 7\noom_kill {kills}")),
                ("sys/net/netfilter/nf_conntrack_count", "80\n".to_owned()),
                ("sys/net/netfilter/nf_conntrack_max", "100\n".to_owned()),
                (
                    "net/dev",
                    format!("Inter-| Receive\n  eth0: 9 {packets} 0 0 0 0 0 0 9 0 {errors} 0 0 0 0 0"),
                ),
            ] {
                let path = root.path().join("proc").join(path);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            let all = vitals.measure(root.path(), began + Duration::from_secs(minute * 60));
            all.iter().map(|measure| measure.value).collect::<Vec<_>>()
        };
        assert_eq!(at(0, 7, 1_000, 500), [96, 0, 80], "what was counted before is no news");
        assert_eq!(at(1, 9, 1_950, 550), [96, 2, 80, 5]);
        assert_eq!(at(16, 9, 1_951, 551), [96, 0, 80]);
    }

    #[test]
    fn a_device_is_measured_once() {
        let folder = tempfile::tempdir().unwrap();
        let (device, measures) = file_system(folder.path(), true, &BTreeSet::new()).unwrap();
        assert!(!measures.is_empty());
        assert_eq!(file_system(folder.path(), true, &[device].into()), Some((device, Vec::new())));
    }

    #[test]
    fn a_sandbox_is_no_broken_disk() {
        let mounts = "1 0 8:1 / / ro,relatime - ext4 /dev/sda1 rw,errors=remount-ro\n\
                      2 1 8:2 / /var/lib/etcd ro shared:2 - ext4 /dev/sda2 ro,errors=remount-ro";
        let folders = ["/var/log", "/var/lib/etcd", "/var/lib/etcd2"];
        assert_eq!(folders.map(|folder| is_read_only(mounts, Path::new(folder))), [false, true, false]);
    }
}
