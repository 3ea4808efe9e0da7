//! The site that this machine belongs to. An executor that is a process of its own reads it from an enrolment file
//! that only root can write, and stores it at first use.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use qb_drivers::RelPath;
use qb_model::enrolment::{Enrolment, EnrolmentError};
use qb_model::ids::SiteId;
use qb_model::limits::ENROLMENT_BYTES;
use qb_model::words::words;
use serde::{Deserialize, Serialize};

use crate::host::dir::Dir;

/// Bytes of the file: a version and a digest.
const FILE_BYTES: u64 = 1024;
const FILE: &str = "site.json";

/// Where the executor learns its site.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SiteSource {
    /// From the agent in whose process it runs.
    Agent(SiteId),
    /// From the first of these enrolment files that exists.
    Enrolled(Vec<PathBuf>),
}

/// Why orders of no site are accepted.
#[derive(Debug, thiserror::Error)]
pub enum SiteError {
    /// There is no enrolment file.
    #[error(
        "this machine is not enrolled in a site: there is no enrolment file at {0}. Get it from your site's administrator and copy it to the first of these paths"
    )]
    Missing(String),
    /// The file cannot be read.
    #[error("the enrolment file {path} cannot be read: {source}; check owner and disk")]
    Read {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// Others than root can write the file.
    #[error(
        "the enrolment file {path} is writable by users other than root: chown root {path}; chmod 0644 {path}"
    )]
    Writable {
        /// The file.
        path: PathBuf,
    },
    /// The file is not a valid enrolment file.
    #[error("the enrolment file {path} is not valid: {why}; get it again from your site's administrator")]
    Malformed {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: EnrolmentError,
    },
    /// The file is for another site than the one that this machine is bound to.
    #[error(
        "this machine is bound to site {} ({}), but the enrolment file {path} is for site {} ({}): restore the file of the first site. If the machine is to change sites, detach it from its clusters, then remove site.json and floor.json from the executor's directory and restart qb-exec",
        sites.0, spoken(sites.0), sites.1, spoken(sites.1)
    )]
    Foreign {
        /// The file.
        path: PathBuf,
        /// The machine's site, and the file's.
        sites: Box<(SiteId, SiteId)>,
    },
    /// The stored site cannot be read or written.
    #[error(
        "{FILE} in the executor's directory cannot be {0}: {1}; check the disk, then restart the executor"
    )]
    Storage(&'static str, #[source] io::Error),
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored {
    v: u16,
    site: SiteId,
}

/// The machine's binding to its site.
#[derive(Debug)]
pub(crate) struct Binding {
    source: SiteSource,
    /// The stored site, once it was read.
    stored_site: Mutex<Option<SiteId>>,
    /// The last valid enrolment file and its site, so that its signatures are not verified at each question.
    verified: Mutex<Option<(Vec<u8>, SiteId)>>,
}

impl Binding {
    /// Opens the binding. Errors are reported when the site is needed.
    pub(crate) fn open(source: &SiteSource, root: &Dir) -> Self {
        let stored_site = match source {
            SiteSource::Agent(_) => None,
            SiteSource::Enrolled(_) => stored(root).ok().flatten(),
        };
        Self { source: source.clone(), stored_site: Mutex::new(stored_site), verified: Mutex::default() }
    }

    /// Returns the site, and stores it at first use. The enrolment file is read every time, since it may have been
    /// added or replaced meanwhile.
    pub(crate) fn get(&self, root: &Dir) -> Result<SiteId, SiteError> {
        let files = match &self.source {
            SiteSource::Agent(site) => return Ok(*site),
            SiteSource::Enrolled(files) => files,
        };
        let mut stored_site = self.stored_site.lock();
        if stored_site.is_none() {
            *stored_site = stored(root)?;
        }
        let read = enrolled(files, &mut self.verified.lock());
        match (*stored_site, read) {
            (Some(stored_site), Ok((path, got))) if got != stored_site => {
                Err(SiteError::Foreign { path, sites: Box::new((stored_site, got)) })
            }
            // The site is stored already, so that the file is not needed.
            (Some(stored_site), Ok(_) | Err(SiteError::Missing(_))) => Ok(stored_site),
            (Some(stored_site), Err(error)) => {
                tracing::warn!("{error}; this machine stays bound to its site");
                Ok(stored_site)
            }
            (None, Err(error)) => Err(error),
            (None, Ok((path, got))) => {
                let bytes = serde_json::to_vec(&Stored { v: 1, site: got });
                let kept = bytes.map_err(io::Error::from).and_then(|b| root.write(&at(), &b, 0o644));
                kept.map_err(|e| SiteError::Storage("written", e))?;
                tracing::info!(file = %path.display(), "this machine is bound to site {got} ({})", spoken(got));
                *stored_site = Some(got);
                Ok(got)
            }
        }
    }
}

fn at() -> RelPath {
    FILE.parse().expect("a constant clean path")
}

fn stored(root: &Dir) -> Result<Option<SiteId>, SiteError> {
    let bytes = root.read(&at(), FILE_BYTES).map_err(|e| SiteError::Storage("read", e))?;
    let read = |bytes: Vec<u8>| serde_json::from_slice::<Stored>(&bytes);
    let stored = bytes.map(read).transpose();
    Ok(stored.map_err(|e| SiteError::Storage("parsed", e.into()))?.map(|stored| stored.site))
}

fn spoken(site: SiteId) -> String {
    words(&site.0.0).join(" ")
}

fn enrolled(
    files: &[PathBuf],
    verified: &mut Option<(Vec<u8>, SiteId)>,
) -> Result<(PathBuf, SiteId), SiteError> {
    for path in files {
        match read(path) {
            Ok(None) => {}
            Ok(Some(bytes)) => {
                let why = |why| SiteError::Malformed { path: path.clone(), why };
                let site = match verified {
                    Some((known, site)) if *known == bytes => *site,
                    _ => Enrolment::parse(&bytes).map_err(why)?.site,
                };
                *verified = Some((bytes, site));
                return Ok((path.clone(), site));
            }
            Err(error) => return Err(error),
        }
    }
    let tried: Vec<String> = files.iter().map(|path| path.display().to_string()).collect();
    Err(SiteError::Missing(tried.join(", ")))
}

/// The file's bytes; none if it does not exist. Fails if others than root and the user of this process can write it.
fn read(path: &Path) -> Result<Option<Vec<u8>>, SiteError> {
    let error = |source| SiteError::Read { path: path.to_owned(), source };
    let file = match File::open(path) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(error(e)),
    };
    let meta = file.metadata().map_err(error)?;
    let own = rustix::process::geteuid().as_raw();
    if (meta.uid() != 0 && meta.uid() != own) || meta.mode() & 0o022 != 0 {
        return Err(SiteError::Writable { path: path.to_owned() });
    }
    let mut bytes = Vec::new();
    file.take(ENROLMENT_BYTES as u64 + 1).read_to_end(&mut bytes).map_err(error)?;
    Ok(Some(qb_model::text_file::decode(&bytes).map_or(bytes, String::into_bytes)))
}
