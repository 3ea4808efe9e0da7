//! Runs restic 0.14 or later on one of the agent's repositories.
//!
//! A snapshot holds one volume. Its host name is the claim, by which restic finds the previous snapshot and applies the
//! retention. Its tags say what the claim asked for, and to which backup of the node it belongs.

use std::time::Duration;

use qb_model::ids::Millis;
use qb_model::words::abridged;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::job::{Place, Places, RestoredClaim};
use crate::host::Host;
use crate::host::files::{rel_path, tree};
use crate::host::programs::{Call, Program, SYSTEM_DIRS, SystemProgram};
use crate::service::progress::StepError;

/// For how long restic may neither print nor work.
const STALL_LIMIT: Duration = Duration::from_secs(3_600);
/// Most bytes of its error in a report.
const ERROR_BYTES: usize = 300;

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
}

/// The arguments that mark a snapshot.
pub(super) fn marks(claim: &RestoredClaim, taken: Millis) -> [String; 2] {
    let RestoredClaim { name, size, class, modes } = claim;
    [
        format!("--host={name}"),
        format!("--tag=taken={},size={size},class={class},modes={}", taken.0, modes.join("+")),
    ]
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
        let (name, verb) = (&self.place.name, args.first().copied().unwrap_or_default());
        let output = self.host.programs.run(call).await.map_err(|error| format!("{name}: {}", error.text))?;
        let why = match output.status {
            Some(0) => return Ok(output.stdout),
            Some(3) if verb == "backup" => {
                "the snapshot lacks files that vanished or cannot be read".to_owned()
            }
            _ => {
                let lines =
                    Vec::from_iter(output.tail.lines().map(str::trim).filter(|line| !line.is_empty()));
                lines[lines.len().saturating_sub(3)..].join(" ").replace(token, "***")
            }
        };
        Err(format!("{name}: restic {verb} failed: {}", abridged(&why, ERROR_BYTES)))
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
            is_valid.then_some(Snapshot { id: listed.id, claim, folder, taken })
        };
        let all: Option<Vec<Listed>> = self.query(&["snapshots"]).await?;
        Ok(all.into_iter().flatten().filter_map(read).collect())
    }
}
