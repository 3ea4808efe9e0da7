//! Runs restic 0.14 or later on one of the agent's repositories.
//!
//! A snapshot holds one volume. Its host name is the claim, by which restic finds the previous snapshot and applies the
//! retention. Its tags say what the claim asked for, to which backup of the node it belongs, and whether it has all files.

use std::time::Duration;

use qb_model::ids::Millis;
use qb_model::words::abridged;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::job::{Place, Places, RestoredClaim};
use crate::host::Host;
use crate::host::files::{rel_path, tree};
use crate::host::programs::{Call, Output, Program, SYSTEM_DIRS, SystemProgram};
use crate::service::progress::StepError;

/// For how long restic may neither print nor work.
const STALL_LIMIT: Duration = Duration::from_secs(3_600);
/// Most bytes of its error in a report.
const ERROR_BYTES: usize = 300;
/// The tag of qb's snapshots that have all files.
pub(super) const WHOLE: &str = "qb-whole";
/// The tag of those that lack some.
pub(super) const INCOMPLETE: &str = "qb-incomplete";
/// restic's exit status when it has stored a snapshot that lacks files.
const LACKS_FILES: i32 = 3;

/// The bundle's restic, or else the system's.
pub(super) fn find(host: &Host) -> Result<Program, StepError> {
    let at = rel_path("bin/restic")?;
    if tree(host).is_ok_and(|tree| tree.file(&at).is_ok_and(|file| file.is_some())) {
        return Ok(Program::Tree("restic"));
    }
    if SYSTEM_DIRS.iter().any(|dir| host.root.path().join(dir).join("restic").is_file()) {
        return Ok(Program::System(SystemProgram::Restic));
    }
    Err(StepError::new(
        "neither the cluster's bundle nor this machine has the program restic",
        "install the package restic (0.14 or later) on the node, or upgrade the cluster to a bundle with bin/restic",
    ))
}

/// restic at one place.
pub(super) struct Restic<'a> {
    pub(super) host: &'a Host,
    pub(super) program: Program,
    pub(super) places: &'a Places,
    pub(super) number: usize,
    pub(super) place: &'a Place,
    /// The password's file in the cluster's directory.
    pub(super) password: &'static str,
}

/// A snapshot of a volume.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Snapshot {
    pub(super) id: String,
    pub(super) claim: RestoredClaim,
    /// The volume's folder at that time.
    pub(super) folder: String,
    /// The time of the node's backup.
    pub(super) taken: Millis,
    /// Whether restic could read all files.
    pub(super) is_whole: bool,
}

impl<'a> Restic<'a> {
    /// One for each place.
    pub(super) fn all(
        host: &'a Host,
        places: &'a Places,
        password: &'static str,
    ) -> Result<Vec<Self>, StepError> {
        if !places.token.bytes().all(|b| b.is_ascii_hexdigit()) || places.token.is_empty() {
            return Err(StepError::damaged("the agent's token"));
        }
        let program = find(host)?;
        let all = places.all.iter().enumerate();
        Ok(all.map(|(number, place)| Self { host, program, places, number, place, password }).collect())
    }

    /// Runs a command, and returns what it printed. An error names the place.
    pub(super) async fn run(&self, args: &[&str]) -> Result<Vec<u8>, String> {
        let output = self.output(args).await?;
        self.success(args.first().copied().unwrap_or_default(), output)
    }

    /// Stores a snapshot of a volume's folder. One that lacks files is an error. It stays, with another tag, so that it
    /// displaces no whole one.
    pub(super) async fn back_up(
        &self,
        claim: &RestoredClaim,
        folder: &str,
        taken: Millis,
    ) -> Result<(), String> {
        let RestoredClaim { name, size, class, modes } = claim;
        let (host, time) = (format!("--host={name}"), format!("--tag=taken={}", taken.0));
        let tags = format!("{time},size={size},class={class},modes={},{WHOLE}", modes.join("+"));
        let output = self.output(&["backup", &host, &tags, "--", folder]).await?;
        if output.status != Some(LACKS_FILES) {
            return self.success("backup", output).map(drop);
        }
        let (remove, add) = (format!("--remove={WHOLE}"), format!("--add={INCOMPLETE}"));
        let lack = format!("{}: the snapshot lacks files that vanished or cannot be read", self.place.name);
        match self.run(&["tag", &host, &time, &remove, &add]).await {
            Ok(_) => Err(lack),
            Err(why) => Err(format!("{lack}, and a restore would not notice that: {why}")),
        }
    }

    /// Runs a command to its end, whatever its exit status.
    async fn output(&self, args: &[&str]) -> Result<Output, String> {
        let Places { port, token, .. } = self.places;
        let (dir, limit) = (self.host.dir.path(), self.place.kib_per_s);
        let mut options = vec![
            format!("--cache-dir={}", dir.join("volumes-cache").display()),
            "--cleanup-cache".to_owned(),
        ];
        if limit > 0 {
            // restic gives a request up after five minutes, so a slow line gets few and small ones.
            options.extend([format!("--limit-upload={limit}"), format!("--limit-download={limit}")]);
            options.extend(["--pack-size=4", "--option=rest.connections=2"].map(str::to_owned));
        }
        let repository = format!("rest:http://qb:{token}@127.0.0.1:{port}/{}/", self.number);
        let password = dir.join(self.password).display().to_string();
        let call = Call::new(self.program, options.iter().map(String::as_str).chain(args.iter().copied()))
            .env(&[
                ("RESTIC_REPOSITORY", &repository),
                ("RESTIC_PASSWORD_FILE", &password),
                ("RESTIC_PROGRESS_FPS", "0.05"),
                ("TZ", "UTC"),
            ]);
        let call = call.limit(STALL_LIMIT).max_output(256 << 20);
        let call = if args.contains(&"--json") { call.hide_output() } else { call.show_output() };
        self.host.programs.run(call).await.map_err(|error| format!("{}: {}", self.place.name, error.text))
    }

    /// What a command printed, or its last lines as the error.
    fn success(&self, verb: &str, output: Output) -> Result<Vec<u8>, String> {
        if output.is_ok() {
            return Ok(output.stdout);
        }
        let lines = Vec::from_iter(output.tail.lines().map(str::trim).filter(|line| !line.is_empty()));
        let why = lines[lines.len().saturating_sub(3)..].join(" ").replace(self.places.token.as_str(), "***");
        Err(format!("{}: restic {verb} failed: {}", self.place.name, abridged(&why, ERROR_BYTES)))
    }

    /// Runs a command that only reads, and parses its JSON.
    pub(super) async fn query<T: DeserializeOwned>(&self, args: &[&str]) -> Result<T, String> {
        let printed = self.run(&[args, &["--json", "--quiet"]].concat()).await?;
        serde_json::from_slice(&printed)
            .map_err(|_| format!("{}: restic printed invalid output", self.place.name))
    }

    /// The snapshots that qb has made.
    pub(super) async fn snapshots(&self) -> Result<Vec<Snapshot>, String> {
        #[derive(Deserialize)]
        struct Listed {
            id: String,
            #[serde(default)]
            hostname: String,
            paths: Vec<String>,
            tags: Option<Vec<String>>,
        }
        let read = |listed: Listed| {
            let tags = listed.tags?;
            let tag = |name: &str| tags.iter().find_map(|tag| tag.strip_prefix(name)).map(str::to_owned);
            let modes = tag("modes=")?.split('+').map(str::to_owned).collect();
            let claim =
                RestoredClaim { name: listed.hostname, size: tag("size=")?, class: tag("class=")?, modes };
            let (taken, folder) = (Millis(tag("taken=")?.parse().ok()?), listed.paths.into_iter().next()?);
            let is_valid = claim.is_valid() && listed.id.bytes().all(|b| b.is_ascii_hexdigit());
            let is_whole = tags.iter().any(|tag| tag == WHOLE);
            is_valid.then_some(Snapshot { id: listed.id, claim, folder, taken, is_whole })
        };
        let all: Option<Vec<Listed>> = self.query(&["snapshots"]).await?;
        Ok(all.into_iter().flatten().filter_map(read).collect())
    }
}
