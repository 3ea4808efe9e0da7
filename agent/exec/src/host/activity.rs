//! Reads from `/proc` whether the processes that do some work are busy, and how much they have written.

use std::fs;
use std::path::{Path, PathBuf};

/// The processes of a node that its programs wait for, by the kernel's names for them, which are cut to 15 bytes.
const SERVICES: [&str; 7] =
    ["containerd", "runc", "kubelet", "etcd", "kube-apiserver", "kube-controller", "kube-scheduler"];

/// What processes do at one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Activity {
    /// Whether one of their threads runs, or waits for a processor or a disk.
    pub(crate) busy: bool,
    /// Bytes that the program and its descendants have written to files. Services do not count: they always write logs.
    pub(crate) written: u64,
}

/// The processes that do some work. By default there are none.
#[derive(Debug, Clone, Default)]
pub(crate) struct Processes {
    /// `/`; another directory in tests.
    pub(crate) root: PathBuf,
    /// A program, with all its descendants.
    pub(crate) program: Option<u32>,
    /// Whether the container runtime, the kubelet and the control plane are included.
    pub(crate) services: bool,
}

/// The beginning of `/proc/PID/stat`.
struct Stat {
    id: u32,
    name: String,
    state: char,
    parent: u32,
}

impl Stat {
    fn parse(text: &str) -> Option<Self> {
        // The name may hold blanks and brackets.
        let (head, tail) = text.rsplit_once(") ")?;
        let (id, name) = head.split_once(" (")?;
        let mut fields = tail.split(' ');
        let (state, parent) = (fields.next()?.chars().next()?, fields.next()?.trim().parse().ok()?);
        Some(Self { id: id.parse().ok()?, name: name.to_owned(), state, parent })
    }
}

impl Processes {
    /// Takes one sample. A process that cannot be read has ended, and counts as idle.
    pub(crate) fn sample(&self) -> Activity {
        if self.program.is_none() && !self.services {
            return Activity::default();
        }
        let all = stats(&self.root.join("proc"));
        let folder = |id: &u32| self.root.join(format!("proc/{id}"));
        let tree = self.program.map(|id| descendants(&all, id)).unwrap_or_default();
        let services =
            all.iter().filter(|process| self.services && SERVICES.contains(&process.name.as_str()));
        // The thread that samples is running, of course.
        let own = rustix::thread::gettid().as_raw_nonzero().get().unsigned_abs();
        let is_busy = |thread: &Stat| thread.id != own && matches!(thread.state, 'R' | 'D');
        let mut watched = tree.iter().chain(services.map(|process| &process.id));
        Activity {
            busy: watched.any(|id| stats(&folder(id).join("task")).iter().any(is_busy)),
            written: tree.iter().filter_map(|id| written(&folder(id))).fold(0, u64::saturating_add),
        }
    }
}

/// The processes or threads in a folder of `/proc`.
fn stats(folder: &Path) -> Vec<Stat> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let numbered = entries.filter(|entry| entry.file_name().to_string_lossy().parse::<u32>().is_ok());
    let read = |entry: fs::DirEntry| fs::read(entry.path().join("stat")).ok();
    numbered.filter_map(read).filter_map(|bytes| Stat::parse(&String::from_utf8_lossy(&bytes))).collect()
}

/// A process and all that descend from it.
fn descendants(all: &[Stat], id: u32) -> Vec<u32> {
    let (mut tree, mut next) = (vec![id], 0);
    while let Some(&parent) = tree.get(next) {
        // A number that was given anew while the list was read could make a circle.
        let children = all.iter().filter(|process| process.parent == parent && process.id != id);
        tree.extend(children.map(|process| process.id));
        next += 1;
    }
    tree
}

/// Bytes that a process, and its children that have ended, wrote to files.
fn written(process: &Path) -> Option<u64> {
    let text = fs::read_to_string(process.join("io")).ok()?;
    text.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_program_includes_its_descendants_and_the_services_if_asked() {
        let root = tempfile::tempdir().unwrap();
        // Above the largest number of a real thread.
        let base = 5_000_000;
        let process = |id: u32, name: &str, state: char, parent: u32| {
            let (id, parent) = (base + id, base + parent);
            let folder = root.path().join(format!("proc/{id}"));
            fs::create_dir_all(folder.join(format!("task/{id}"))).unwrap();
            fs::write(folder.join("stat"), format!("{id} ({name}) S {parent} 1 1\n")).unwrap();
            fs::write(folder.join(format!("task/{id}/stat")), format!("{id} (x) {state} {parent} 1"))
                .unwrap();
            fs::write(folder.join("io"), "wchar: 9\nwrite_bytes: 100\ncancelled_write_bytes: 7\n").unwrap();
        };
        let sample = |services| {
            let found = Processes { root: root.path().into(), program: Some(base + 2), services }.sample();
            (found.busy, found.written)
        };
        process(2, "apt-get", 'S', 1);
        process(3, "odd) R (name", 'S', 2);
        process(4, "workload", 'R', 1);
        assert_eq!((sample(false), sample(true)), ((false, 200), (false, 200)));
        process(5, "containerd", 'R', 1);
        assert_eq!((sample(false), sample(true)), ((false, 200), (true, 200)));
        process(6, "dpkg", 'D', 3);
        assert_eq!(sample(false), (true, 300));
    }
}
