//! Writes a session as an asciicast of version 2. Of a copied file it keeps only size and digest.

use std::io::{self, Write};
use std::time::Instant;

use qb_model::ids::{Digest, Millis};
use qb_model::orders::shell::{Job, Message, Size};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

/// Bytes of a recording for each direction, so that long output cannot hide what is typed after it.
pub const DIRECTION_BYTES: u64 = 4 << 20;
/// Bytes of the earlier recordings in a directory.
pub const KEPT_BYTES: u64 = 128 << 20;
/// Most earlier recordings in a directory.
const KEPT_FILES: usize = 1_000;
const SUFFIX: &str = ".cast";

/// The name of a recording, which sorts by time. `who` must be safe in a file name. Both ends use the same last part.
pub fn file_name(at: Millis, who: &str, machine_key: &[u8; 32]) -> String {
    format!("{:010}-{who}-{}{SUFFIX}", at.0 / 1_000, hex(&machine_key[..4]))
}

/// The recordings to delete, oldest last, given the names and sizes of a directory's files.
pub fn surplus(mut files: Vec<(String, u64)>, kept_bytes: u64) -> Vec<String> {
    let has_time =
        |name: &str| name.split_once('-').is_some_and(|(at, _)| at.len() == 10 && at.parse::<u64>().is_ok());
    files.retain(|(name, _)| name.ends_with(SUFFIX) && has_time(name));
    files.sort();
    let mut total = 0_u64;
    let beyond = files.into_iter().rev().enumerate().filter(|(newer, (_, bytes))| {
        total = total.saturating_add(*bytes);
        total > kept_bytes || *newer >= KEPT_FILES
    });
    beyond.map(|(_, (name, _))| name).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |text, byte| format!("{text}{byte:02x}"))
}

#[derive(Default)]
struct Totals {
    bytes: u64,
    hash: Sha256,
    recorded: u64,
}

/// The recording of one session. Its methods fail only if the writer does.
pub struct Recording<W> {
    to: W,
    hash: Sha256,
    started: Instant,
    is_copy: bool,
    /// Of input, then of output.
    totals: [Totals; 2],
}

impl<W: Write> Recording<W> {
    /// Writes the header.
    pub fn start(to: W, at: Millis, title: &str, job: &Job) -> io::Result<Self> {
        let (command, size) = match job {
            Job::Run { command, terminal } => (json!(command).to_string(), terminal.as_ref().map(|it| it.1)),
            Job::Upload { path, name, .. } => (format!("upload {name} to {path}"), None),
            Job::Download(path) => (format!("download {path}"), None),
        };
        let Size { rows, columns } = size.unwrap_or(Size { rows: 24, columns: 80 });
        let is_copy = !matches!(job, Job::Run { .. });
        let mut new =
            Self { to, hash: Sha256::new(), started: Instant::now(), is_copy, totals: Default::default() };
        new.line(&json!({
            "version": 2, "width": columns, "height": rows, "timestamp": at.0 / 1_000, "title": title, "command": command,
        }))?;
        Ok(new)
    }

    fn line(&mut self, value: &Value) -> io::Result<u64> {
        let line = format!("{value}\n");
        self.hash.update(&line);
        self.to.write_all(line.as_bytes()).map(|()| line.len() as u64)
    }

    fn event(&mut self, code: &str, text: &str) -> io::Result<u64> {
        self.line(&json!([self.started.elapsed().as_millis() as f64 / 1e3, code, text]))
    }

    fn bounded(&mut self, direction: usize, code: &str, text: &[u8]) -> io::Result<()> {
        if self.is_copy || text.is_empty() || self.totals[direction].recorded >= DIRECTION_BYTES {
            return Ok(());
        }
        self.totals[direction].recorded += self.event(code, &String::from_utf8_lossy(text))?;
        if self.totals[direction].recorded >= DIRECTION_BYTES {
            self.event("m", &format!("further {} is not recorded", ["input", "output"][direction]))?;
        }
        Ok(())
    }

    /// Records a message of either direction.
    pub fn record(&mut self, message: &Message) -> io::Result<()> {
        let (direction, code, bytes) = match message {
            Message::Input(bytes) => (0, "i", bytes),
            Message::Stdout(bytes) | Message::Stderr(bytes) => (1, "o", bytes),
            Message::Resize(size) => {
                return self.bounded(1, "r", format!("{}x{}", size.columns, size.rows).as_bytes());
            }
            Message::Exit(Ok(code)) => return self.event("m", &format!("exit code {code}")).map(drop),
            Message::Exit(Err(why)) => return self.event("m", why).map(drop),
            Message::Start(_) | Message::Ack => return Ok(()),
        };
        self.totals[direction].bytes += bytes.len() as u64;
        self.totals[direction].hash.update(bytes);
        self.bounded(direction, code, bytes)
    }

    /// Appends size and digest of all input and output, recorded or not.
    pub fn finish(&mut self) -> io::Result<()> {
        let [input, output] = self
            .totals
            .each_ref()
            .map(|it| format!("{} bytes, sha256:{}", it.bytes, hex(&it.hash.clone().finalize())));
        self.event("m", &format!("input {input}; output {output}")).map(drop)
    }

    /// SHA-256 of the recording so far.
    pub fn digest(&self) -> Digest {
        Digest(self.hash.clone().finalize().into())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn recorded(job: &Job, chunks: usize) -> String {
        let mut recording = Recording::start(Vec::new(), Millis(0), "", job).unwrap();
        for _ in 0..chunks {
            recording.record(&Message::Stdout(vec![b'x'; 16_384])).unwrap();
        }
        recording.record(&Message::Input(b"typed".to_vec())).unwrap();
        recording.finish().unwrap();
        assert_eq!(recording.digest(), Digest(Sha256::digest(&recording.to).into()));
        String::from_utf8(recording.to).unwrap()
    }

    #[test]
    fn long_output_is_cut_and_files_are_left_out() {
        let text = recorded(&Job::Run { command: Vec::new(), terminal: None }, 300);
        assert!((text.len() as u64) < DIRECTION_BYTES + 20_000);
        assert!(["further output", "typed", "output 4915200 bytes"].iter().all(|part| text.contains(part)));
        assert!(!recorded(&Job::Download("/a".to_owned()), 1).contains("xxx"));
    }

    #[test]
    fn only_the_oldest_recordings_are_deleted() {
        let name = |second: u64| file_name(Millis(second * 1_000), "ana", &[0; 32]);
        let files = vec![(name(10), 5), (name(9), 5), (name(11), 5), ("0-mine.cast".to_owned(), 99)];
        assert_eq!(surplus(files, 10), [name(9)]);
        assert_eq!(surplus((0..=1_000).map(|at| (name(at), 0)).collect(), 10), [name(0)]);
    }
}
