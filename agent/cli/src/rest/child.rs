//! Runs a call as a process of `qb`, and reads its exit code and JSON. A request therefore means what the command means.
//!
//! Each process runs in a private folder of its own, which has the texts of its request as files and is deleted with it. So no
//! secret is an argument, and no name in a request means a file of the server.

use std::ffi::OsString;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use axum::http::StatusCode;
use qb_fetch::HostPattern;
use qb_portal::error::code::NOT_FOUND;
use qb_portal::view::Problem;
use serde_json::Value;

use super::endpoint::Call;
use crate::error::Exit;
use crate::local::system;

/// Defaults of a shell that would change what a request means. A target without a secret would get the server's S3 keys.
const DEFAULTS: [&str; 10] = [
    "QB_SITE",
    "QB_FLEET",
    "QB_DOOR",
    "QB_OUTPUT",
    "QB_WAIT",
    "KUBERNETES_EXEC_INFO",
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_PROFILE",
];
/// Variables with paths, which may be relative to the server's working directory.
const PATHS: [&str; 3] = ["QB_PASSPHRASE_FILE", "SSH_AUTH_SOCK", "SSL_CERT_FILE"];

/// The variable that tells a command the hosts of its server. It ends with a comma, so it is never empty.
const HOSTS: &str = "QB_SERVE_HOSTS";

/// In a command that runs for a request: the only hosts from which it may download what the request names. Otherwise none.
pub fn allowed_hosts() -> Option<Vec<HostPattern>> {
    let list = std::env::var_os(HOSTS)?;
    Some(list.to_string_lossy().split(',').filter_map(|host| host.parse().ok()).collect())
}

/// How `qb` is started.
#[derive(Debug, Clone)]
pub struct Program {
    /// Its file.
    pub path: PathBuf,
    /// The flags that choose configuration and key, with absolute paths.
    pub flags: Vec<OsString>,
    /// Where the folders of its processes are made.
    pub scratch: PathBuf,
    /// The hosts from which it may download the charts and images that requests name.
    pub hosts: Vec<HostPattern>,
}

/// How a command ended.
#[derive(Default)]
pub(super) struct Outcome {
    /// None if a signal ended it.
    pub exit: Option<i32>,
    /// The last document that it printed.
    pub document: Option<Value>,
    /// The error that it printed.
    pub problem: Option<Problem>,
    /// Its other lines on stderr.
    pub warnings: Vec<String>,
    /// The join token that it has written.
    pub secret: Option<Secret>,
}

/// A text that only the caller may see. It is erased from memory when dropped.
pub(super) type Secret = zeroize::Zeroizing<String>;

/// The content of the file that `qb token mint` has left in a folder.
fn join_token(folder: &Path) -> std::io::Result<Option<Secret>> {
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "token") {
            return std::fs::read_to_string(path).map(|text| Some(text.into()));
        }
    }
    Ok(None)
}

/// The error of a command that has ended with this code.
pub(super) fn problem(exit: Option<i32>, detail: String, remedy: Option<String>) -> Problem {
    let is = |known: Exit| exit == Some(known.code().into());
    let (code, status, title) = match () {
        () if is(Exit::Usage) => ("bad_field", StatusCode::BAD_REQUEST, "Bad request"),
        () if is(Exit::Refused) => ("refused", StatusCode::UNPROCESSABLE_ENTITY, "Refused"),
        () if is(Exit::Failed) => ("failed", StatusCode::UNPROCESSABLE_ENTITY, "Failed"),
        () if is(Exit::Findings) => ("preflight", StatusCode::UNPROCESSABLE_ENTITY, "Blocked by preflight"),
        () if is(Exit::Unreachable) => ("unavailable", StatusCode::SERVICE_UNAVAILABLE, "Not available now"),
        () if is(Exit::StillGoing) => ("still_going", StatusCode::ACCEPTED, "Not finished"),
        () if is(Exit::Signatures) => ("signatures", StatusCode::ACCEPTED, "More signatures needed"),
        () => ("internal", StatusCode::INTERNAL_SERVER_ERROR, "Failed"),
    };
    Problem { remedy, ..Problem::new(code, status, title, detail, "") }
}

impl Outcome {
    fn read(exit: Option<i32>, stdout: &[u8], stderr: &str) -> Self {
        let document = serde_json::Deserializer::from_slice(stdout).into_iter().map_while(Result::ok).last();
        let mut warnings = Vec::from_iter(stderr.lines().map(str::to_owned));
        let error = warnings.last().and_then(|line| serde_json::from_str::<Value>(line).ok());
        let problem = error.filter(|_| exit != Some(0)).and_then(|error| {
            let text = |name: &str| error[name].as_str().map(str::to_owned);
            let own = problem(exit, text("detail")?, text("remedy"));
            let own = match text("reason") {
                Some(code) if code == NOT_FOUND => {
                    Problem { code, status: 404, title: "Not found".to_owned(), ..own }
                }
                Some(code) => Problem { code, ..own },
                None => own,
            };
            warnings.pop();
            Some(match serde_json::from_value::<Problem>(error) {
                // The site has refused the key, and not the caller's token.
                Ok(theirs) if theirs.status == 401 => Problem { status: 403, ..theirs },
                // A door that lies must not make a failure look like a success.
                Ok(theirs) if (400..600).contains(&theirs.status) => theirs,
                _ => own,
            })
        });
        Self { exit, document, problem, warnings, secret: None }
    }

    /// Its error; for a command that has printed none, its last words.
    pub(super) fn into_problem(self) -> Problem {
        let ended = self.exit.map_or("was stopped".to_owned(), |code| format!("ended with exit code {code}"));
        let more = self.document.as_ref().map_or("", |_| "The result of its operation says why. ");
        let detail = format!("The command {ended}. {more}{}", self.warnings.join(" "));
        let of_plan =
            self.document.and_then(|mut plan| serde_json::from_value(plan.get_mut("rejected")?.take()).ok());
        let of_plan =
            of_plan.map(|theirs| Problem { status: StatusCode::UNPROCESSABLE_ENTITY.as_u16(), ..theirs });
        self.problem.or(of_plan).unwrap_or_else(|| problem(self.exit, detail.trim_end().to_owned(), None))
    }
}

impl Program {
    /// Runs a call. The process is killed if the future is dropped.
    pub(super) async fn run(&self, call: &Call) -> Outcome {
        self.output(call).await.unwrap_or_else(|error| {
            let detail = format!("Cannot run {}: {error}.", self.path.display());
            let remedy = Some("restart qb serve".to_owned());
            Outcome { exit: Some(1), problem: Some(problem(None, detail, remedy)), ..Outcome::default() }
        })
    }

    async fn output(&self, call: &Call) -> std::io::Result<Outcome> {
        system::create_folder(&self.scratch)?;
        let folder = tempfile::tempdir_in(&self.scratch)?;
        for (name, text) in &call.files {
            system::create_file(&folder.path().join(name), 0o600)?.write_all(text.as_bytes())?;
        }
        let mut command = tokio::process::Command::new(&self.path);
        command.args(&call.command).args(&self.flags).args(["--output=json", "--no-input", "--yes"]);
        command.args(&call.flags).arg("--").args(&call.objects);
        for name in DEFAULTS {
            command.env_remove(name);
        }
        command.env(HOSTS, Vec::from_iter(self.hosts.iter().map(ToString::to_string)).join(",") + ",");
        for name in PATHS {
            if let Some(path) = std::env::var_os(name).filter(|path| !path.is_empty()) {
                command.env(name, std::path::absolute(path)?);
            }
        }
        let output = command.current_dir(&folder).stdin(Stdio::null()).kill_on_drop(true).output().await?;
        let outcome =
            Outcome::read(output.status.code(), &output.stdout, &String::from_utf8_lossy(&output.stderr));
        Ok(Outcome { secret: join_token(folder.path())?, ..outcome })
    }
}
