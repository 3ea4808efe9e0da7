//! Reads this computer's archive of a fleet's log entry by entry. After years it is too large for memory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use qb_model::fleet::entry::{Body, SignedEntry};
use qb_model::fleet::log::{FleetLog, OrderState};
use qb_model::{Digest, Millis, Name};

use super::config::Paths;
use super::fleets::FleetConfig;
use crate::error::Error;

pub(super) const ARCHIVE: &str = "archive.jsonl";
/// Bytes of a line beyond which it cannot be an entry.
const LINE_BYTES: u64 = 1 << 20;

/// Where an archived entry is, and what is needed of it without reading it again.
#[derive(Debug)]
struct Line {
    /// Bytes from the start of the file.
    offset: u64,
    digest: Digest,
    parent: Digest,
    /// When it expires, if it is an order with parts.
    parts_until: Option<Millis>,
    withdrawal: Option<(u64, Name)>,
}

/// The entries in force, and those archived ones that lead to them without a gap. The chain of digests proves them.
#[derive(Debug)]
pub struct Archive {
    live: FleetLog,
    path: PathBuf,
    /// By sequence number.
    lines: BTreeMap<u64, Line>,
    complete_from: u64,
    /// The numbers of orders, each with a person who has signed its withdrawal.
    withdrawals: Vec<(u64, Name)>,
}

fn withdrawal(signed: &SignedEntry) -> Option<(u64, Name)> {
    match signed.entry().body {
        Body::Withdraw { order } => Some((order, signed.entry().by.clone())),
        _ => None,
    }
}

fn parts_until(signed: &SignedEntry) -> Option<Millis> {
    signed.order().filter(|order| order.parts.is_some()).map(|order| order.expires_ms)
}

/// The length of the next line in bytes, 0 at the end of the file, and its entry if it is one.
fn read_line(file: &mut BufReader<File>) -> io::Result<(u64, Option<SignedEntry>)> {
    let mut line = Vec::new();
    let bytes = file.by_ref().take(LINE_BYTES).read_until(b'\n', &mut line)?;
    Ok((bytes as u64, SignedEntry::parse(line.trim_ascii()).ok()))
}

/// Passes on each unverified entry of an archive with its offset. Lines that a crash has cut short are skipped, and a
/// missing file has none.
pub(super) fn read_each(path: &Path, mut take: impl FnMut(u64, SignedEntry)) -> Result<(), Error> {
    let mut file = match File::open(path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
        opened => BufReader::new(opened.map_err(|e| Error::file("read", path, &e))?),
    };
    let mut offset = 0;
    loop {
        let (bytes, signed) = read_line(&mut file).map_err(|e| Error::file("read", path, &e))?;
        if bytes == 0 {
            return Ok(());
        }
        if let Some(signed) = signed {
            take(offset, signed);
        }
        offset += bytes;
    }
}

impl FleetConfig {
    /// Finds the entries in this computer's archive that lead to those of `live`. It reads the whole file once.
    ///
    /// # Errors
    /// The archive cannot be read.
    pub fn open_archive(&self, paths: &Paths, live: &FleetLog) -> Result<Archive, Error> {
        let (path, mut found) = (self.folder(paths).join(ARCHIVE), BTreeMap::new());
        read_each(&path, |offset, signed| {
            let (digest, parent) = (signed.digest(), signed.entry().parent);
            let (parts_until, withdrawal) = (parts_until(&signed), withdrawal(&signed));
            found.insert(
                (signed.entry().seq, digest),
                Line { offset, digest, parent, parts_until, withdrawal },
            );
        })?;
        let (mut complete_from, mut lines) = (live.complete_from(), BTreeMap::new());
        let mut parent = live.get(complete_from).map(|signed| signed.entry().parent);
        while let Some((seq, digest)) = complete_from.checked_sub(1).zip(parent) {
            parent = match (live.get(seq), found.remove(&(seq, digest))) {
                (Some(kept), _) if kept.digest() == digest => Some(kept.entry().parent),
                (None, Some(line)) => Some(lines.entry(seq).or_insert(line).parent),
                _ => break,
            };
            complete_from = seq;
        }
        let archived = lines.values().filter_map(|line| line.withdrawal.clone());
        let withdrawals =
            archived.chain(live.entries().iter().filter_map(|signed| withdrawal(signed))).collect();
        Ok(Archive { live: live.clone(), path, lines, complete_from, withdrawals })
    }
}

impl Archive {
    /// The number from which this computer has every entry; 0 if it has the whole log.
    pub fn complete_from(&self) -> u64 {
        self.complete_from
    }

    /// An entry in force, or any from [`Self::complete_from`] to the head.
    ///
    /// # Errors
    /// This computer lacks it, or the archive cannot be read or was replaced since it was opened.
    pub fn get(&self, seq: u64) -> Result<SignedEntry, Error> {
        if let Some(signed) = self.live.get(seq) {
            return Ok(signed.clone());
        }
        let missing = || {
            Error::failed(format!("The file {} no longer has entry {seq}.", self.path.display()))
                .remedy("repeat the command")
        };
        let line = self.lines.get(&seq).ok_or_else(missing)?;
        let read = File::open(&self.path).and_then(|mut file| {
            file.seek(SeekFrom::Start(line.offset))?;
            read_line(&mut BufReader::new(file))
        });
        let (_, signed) = read.map_err(|e| Error::file("read", &self.path, &e))?;
        signed.filter(|signed| signed.digest() == line.digest).ok_or_else(missing)
    }

    /// The numbers of the orders with parts that have not expired at `now`, ascending.
    pub fn orders_with_parts(&self, now: Millis) -> Vec<u64> {
        let live = self.live.entries().iter().map(|signed| (signed.entry().seq, parts_until(signed)));
        let all = live.chain(self.lines.iter().map(|(seq, line)| (*seq, line.parts_until)));
        let mut open = Vec::from_iter(all.filter(|(_, until)| *until > Some(now)).map(|(seq, _)| seq));
        open.sort_unstable();
        open
    }

    /// The root of an entry's parts, if sites may still ask for them at `now`.
    pub fn needed_parts(&self, signed: &SignedEntry, now: Millis) -> Option<Digest> {
        let entry = signed.entry();
        let withdraws =
            |(order, by): &(u64, Name)| *order == entry.seq && self.live.people().may_control(by, entry);
        let is_withdrawn = match self.live.orders().get(&entry.seq) {
            Some(state) => *state == OrderState::Withdrawn,
            None => self.withdrawals.iter().any(withdraws),
        };
        signed.order().filter(|order| order.expires_ms > now && !is_withdrawn)?.parts
    }
}
