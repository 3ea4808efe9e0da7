//! The error type: what happened, what to do, and its kind, from which `qb` takes its exit code.

use qb_model::sso::LoginError;
use qb_portal::view::Problem;

use crate::text::clean;

/// The kind of an error, or how a run of `qb` ended. Scripts rely on the numbers of [`Exit::code`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// Done.
    Done,
    /// The command failed.
    Failed,
    /// The command line or the configuration is wrong; nothing was sent.
    Usage,
    /// The site refused, or this computer has no suitable key.
    Refused,
    /// The site cannot be reached.
    Unreachable,
    /// The site accepted the change, which was not finished when the time to wait was over.
    StillGoing,
    /// Errors that preflight found block the change.
    Findings,
    /// The site accepted the intent, which needs more signatures.
    Signatures,
    /// The caller stopped waiting; what the site has accepted continues.
    Interrupted,
    /// The exit code of the program that `qb kubectl` ran.
    Program(u8),
}

impl Exit {
    /// The process's exit code.
    pub fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Failed => 1,
            Self::Usage => 2,
            Self::Refused => 3,
            Self::Unreachable => 4,
            Self::StillGoing => 5,
            Self::Findings => 6,
            Self::Signatures => 7,
            Self::Interrupted => 130,
            Self::Program(code) => code,
        }
    }
}

/// An error, printed as at most three lines on stderr. `Display` gives the first line.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Error {
    /// The exit code.
    pub exit: Exit,
    /// What happened and why, in one sentence.
    pub text: String,
    /// What to do about it: a command or a sentence.
    pub remedy: Option<String>,
    /// The error document of the API, which `-o json` prints.
    pub problem: Option<Box<Problem>>,
    /// The code of the site's refusal of an intent, such as `stale_generation`; or `not_found`.
    pub reason: Option<String>,
}

impl Error {
    /// A value cannot be serialized as JSON.
    pub fn json(error: serde_json::Error) -> Self {
        Self::failed(format!("Cannot write JSON: {error}."))
    }

    fn new(exit: Exit, text: impl Into<String>) -> Self {
        Self { exit, text: text.into(), remedy: None, problem: None, reason: None }
    }

    /// The command failed.
    pub fn failed(text: impl Into<String>) -> Self {
        Self::new(Exit::Failed, text)
    }

    /// The command line or the configuration is wrong.
    pub fn usage(text: impl Into<String>) -> Self {
        Self::new(Exit::Usage, text)
    }

    /// The site refused, or this computer has no suitable key.
    pub fn refused(text: impl Into<String>) -> Self {
        Self::new(Exit::Refused, text)
    }

    /// The site cannot be reached.
    pub fn unreachable(text: impl Into<String>) -> Self {
        Self::new(Exit::Unreachable, text)
    }

    /// The change is not finished yet.
    pub fn still_going(text: impl Into<String>) -> Self {
        Self::new(Exit::StillGoing, text)
    }

    /// Errors of preflight block the change.
    pub fn findings(text: impl Into<String>) -> Self {
        Self::new(Exit::Findings, text)
    }

    /// More signatures are needed.
    pub fn signatures(text: impl Into<String>) -> Self {
        Self::new(Exit::Signatures, text)
    }

    /// The caller stopped waiting.
    pub fn interrupted(text: impl Into<String>) -> Self {
        Self::new(Exit::Interrupted, text)
    }

    /// No key for a site on this computer.
    pub fn no_key(site: &str) -> Self {
        Self::refused(format!("This computer has no key for {site}."))
            .remedy(format!("make one: qb key new NAME; choose one: qb site use {site} --key NAME\nwith single sign-on: qb login"))
    }

    /// A login by single sign-on is not valid.
    pub fn login(why: &LoginError) -> Self {
        let (cause, remedy) = why.cause_and_remedy();
        let error = Self::refused(format!("Refused: {}", sentence(&cause)));
        Self { reason: Some(why.code().to_owned()), ..error.remedy(with_login_command(&remedy)) }
    }

    /// A file that could not be read or written.
    pub fn file(doing: &str, path: &std::path::Path, error: &std::io::Error) -> Self {
        Self::failed(format!("Cannot {doing} {}: {error}.", path.display()))
    }

    /// Adds what to do about the error.
    #[must_use]
    pub fn remedy(mut self, remedy: impl Into<String>) -> Self {
        self.remedy = Some(remedy.into());
        self
    }

    /// The code with which the site refused something, such as `stale_generation`; empty for other errors.
    pub fn code(&self) -> &str {
        self.reason
            .as_deref()
            .or(self.problem.as_ref().map(|problem| problem.code.as_str()))
            .unwrap_or_default()
    }

    /// Marks the error as one about a name that nothing has.
    #[must_use]
    pub fn not_found(self) -> Self {
        Self { reason: Some(qb_portal::error::code::NOT_FOUND.to_owned()), ..self }
    }

    /// From the error document of the API.
    pub fn from_problem(problem: Problem) -> Self {
        let (exit, text) = match problem.status {
            401 | 403 => (Exit::Refused, format!("Refused: {}", sentence(&problem.detail))),
            409 | 422 => (Exit::Refused, format!("Refused: {}", sentence(&problem.detail))),
            502..=504 => (Exit::Unreachable, sentence(&problem.detail)),
            400 => (Exit::Usage, sentence(&problem.detail)),
            _ if problem.detail.is_empty() => (Exit::Failed, sentence(&problem.title)),
            _ => (Exit::Failed, sentence(&problem.detail)),
        };
        let is_sso = problem.code.starts_with("sso_");
        let remedy = problem
            .remedy
            .as_deref()
            .map(|text| if is_sso { with_login_command(text) } else { text.to_owned() });
        Self { exit, text, remedy, problem: Some(Box::new(problem)), reason: None }
    }

    /// What `-o json` prints: the error document of the API if there is one; `detail` and `remedy` are always there.
    /// A remedy of `qb` replaces that of the API, since `qb` knows which command was typed.
    pub fn document(&self) -> serde_json::Value {
        let mut document = match &self.problem {
            Some(problem) => serde_json::json!(problem),
            None => serde_json::json!({"detail": self.text, "remedy": null}),
        };
        for (field, text) in [("remedy", &self.remedy), ("reason", &self.reason)] {
            if let Some(text) = text {
                document[field] = serde_json::json!(text);
            }
        }
        document
    }

    /// At most three lines for stderr, with control characters escaped.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = vec![clean(&self.text)];
        if let Some(remedy) = &self.remedy {
            lines.extend(remedy.lines().take(2).map(|line| format!("  {}", clean(line))));
        }
        lines
    }
}

/// A remedy that is worded for pages too, with the command for it.
fn with_login_command(remedy: &str) -> String {
    remedy.replace("log in again", "run qb login")
}

/// The text with a full stop at its end, if it has no other punctuation there.
pub fn sentence(text: &str) -> String {
    let text = text.trim();
    if text.is_empty() || text.ends_with(['.', '?', '!', ':']) { text.to_owned() } else { format!("{text}.") }
}

impl From<qb_model::IdError> for Error {
    fn from(error: qb_model::IdError) -> Self {
        Self::usage(sentence(&error.to_string()))
    }
}

impl From<qb_orders::Error> for Error {
    fn from(error: qb_orders::Error) -> Self {
        let exit = match error.kind {
            qb_orders::ErrorKind::Usage => Exit::Usage,
            qb_orders::ErrorKind::Refused => Exit::Refused,
            qb_orders::ErrorKind::Failed => Exit::Failed,
            qb_orders::ErrorKind::Unreachable => Exit::Unreachable,
        };
        Self { remedy: error.remedy, ..Self::new(exit, clean(&error.text)) }
    }
}

#[cfg(feature = "release")]
impl From<qb_release::BuildError> for Error {
    fn from(error: qb_release::BuildError) -> Self {
        let exit = match error.kind {
            qb_release::ErrorKind::Usage => Exit::Usage,
            qb_release::ErrorKind::Refused => Exit::Refused,
            qb_release::ErrorKind::Unreachable => Exit::Unreachable,
            qb_release::ErrorKind::Failed => Exit::Failed,
        };
        Self { remedy: error.remedy, ..Self::new(exit, error.text) }
    }
}
