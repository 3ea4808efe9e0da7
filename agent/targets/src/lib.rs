//! Places outside a site that hold sealed backups: S3, a folder over SSH, a mounted share. Agents write there, and `qb`
//! reads from there without any site.
//!
//! | file | what |
//! |---|---|
//! | `lib.rs` | one interface for all kinds; a copy counts when it was read back |
//! | `copies.rs` | what copies are called, and which of them are kept. Pure |
//! | `listing.rs` | the copies at a target, and their versions. Pure |
//! | `written.rs` | the copies that a writer has read back, and those that it may delete. Pure |
//! | `s3.rs`, `sftp.rs`, `folder.rs` | the kinds |
//! | `s3/upload.rs`, `s3/versions.rs`, `s3/xml.rs` | uploads in parts; versions and locks; the server's answers |
//! | `restic/` | the repositories that hold the contents of volumes |
//! | `stream.rs` | reads files at a limited rate, and hashes them |
//!
//! No error holds a secret or a signed address. A copy that was interrupted never has its final name. Memory does not
//! grow with the size of a copy.

mod copies;
mod folder;
mod listing;
pub mod restic;
mod s3;
mod sftp;
mod stream;
mod written;

use std::io::{self, Error};
use std::path::{Path, PathBuf};
use std::time::Duration;

use qb_fetch::reqwest::Url;
use qb_model::Millis;
use qb_model::standing::Target;
use sha2::Sha256;

pub use copies::StoredCopy;
pub use listing::{Kept, Listing, Version};
pub use s3::names_region;
use stream::{Output, WHOLE};
pub use written::Verified;

/// How long anything may take, besides moving its bytes.
const PATIENCE: Duration = Duration::from_secs(60);
/// The slowest line that is waited for, in KiB a second.
const SLOWEST_KIB: u64 = 32;
/// Bytes of a part, and so the most that an interruption costs at S3. Its 10,000 parts hold 156 GiB.
const PART_BYTES: u64 = 16 << 20;
/// How long an upload in parts, or a download that has begun, waits for a line that is down.
const OUTAGE: Duration = Duration::from_secs(300);
const NO_RIGHT_TO_RESUME: &str = "the server refuses to list unfinished uploads, so an interrupted one begins again and may leave its parts behind: allow s3:ListBucketMultipartUploads";
const NO_RIGHT_TO_ABORT: &str =
    "the parts of an abandoned upload cannot be deleted, and keep their space: allow s3:AbortMultipartUpload";

/// How copies are sent and read.
#[derive(Clone, Copy)]
struct Pace {
    /// The bandwidth limit; 0 for none.
    kib_per_s: u32,
    part_bytes: u64,
    outage: Duration,
}

impl Pace {
    /// How long moving this many bytes may take.
    fn limit(self, bytes: u64) -> Duration {
        // A size that a server claims must not overflow a deadline.
        let kib = bytes.min(1 << 40) >> 10;
        PATIENCE
            + Duration::from_secs(kib / SLOWEST_KIB + kib.checked_div(self.kib_per_s.into()).unwrap_or(0))
    }
}

/// A target that can be read and written.
pub struct Store {
    kind: Kind,
    pace: Pace,
}

enum Kind {
    S3(Box<s3::S3>),
    Sftp(sftp::Sftp),
    Folder(PathBuf),
}

impl Store {
    /// Checks a target's settings and its secret; nothing is connected to yet. The secret is access key and secret key
    /// for S3, a private key for SSH, and empty for a folder.
    ///
    /// # Errors
    /// What is wrong with them, and what would be right.
    pub fn open(target: &Target, secret: &str) -> io::Result<Self> {
        let forms = || {
            Error::other(
                "the address must be https://HOST/BUCKET/FOLDER, sftp://USER@HOST/FOLDER or an absolute path",
            )
        };
        let url = Url::parse(&target.url).map_err(|_| forms())?;
        if url.password().is_some() || url.query().is_some() || url.fragment().is_some() {
            return Err(Error::other(
                "the address is not kept secret, so it must not contain a password, ? or #: pass secrets with --secret-file",
            ));
        }
        let path = percent_encoding::percent_decode_str(url.path()).decode_utf8_lossy().into_owned();
        let kind = match url.scheme() {
            _ if path.contains(char::is_control) => return Err(forms()),
            "https" | "http" => Kind::S3(Box::new(s3::S3::new(url, &path, target, secret)?)),
            _ if target.lock_days > 0 => {
                return Err(Error::other("only S3 can lock copies: leave out --lock-days"));
            }
            "sftp" | "ssh" => Kind::Sftp(sftp::Sftp::new(&url, &path, target, secret)?),
            "file" if url.host().is_none() => Kind::Folder(path.into()),
            _ => return Err(forms()),
        };
        Ok(Self { kind, pace: Pace { kib_per_s: target.kib_per_s, part_bytes: PART_BYTES, outage: OUTAGE } })
    }

    /// A folder of this machine, which must exist.
    pub fn folder(path: PathBuf) -> Self {
        Self { kind: Kind::Folder(path), pace: Pace { kib_per_s: 0, part_bytes: PART_BYTES, outage: OUTAGE } }
    }

    /// Sets the size above which a copy is sent in parts, and that of each part. S3 takes none below 5 MiB.
    #[must_use]
    pub fn with_part_bytes(mut self, bytes: u64) -> Self {
        self.pace.part_bytes = bytes.max(1);
        self
    }

    /// Sets how long a transfer with S3 that has begun waits for a line that is down.
    #[must_use]
    pub fn with_outage(mut self, longest: Duration) -> Self {
        self.pace.outage = longest;
        self
    }

    /// The bytes that must be free beside a file of this size while it is stored: `sftp` can only read it back into a file.
    pub fn scratch_bytes(&self, bytes: u64) -> u64 {
        if matches!(self.kind, Kind::Sftp(_)) { bytes } else { 0 }
    }

    /// The backups that are there.
    ///
    /// # Errors
    /// The target refuses, or does not answer in time. The same holds for all other methods.
    pub async fn list(&self) -> io::Result<Listing> {
        self.list_beginning("").await
    }

    /// The backups whose names begin so. A bucket is asked only for these, however many other files it has.
    pub async fn list_beginning(&self, prefix: &str) -> io::Result<Listing> {
        if let Kind::S3(s3) = &self.kind {
            return s3.list(prefix).await;
        }
        let mut files = self.files().await?;
        files.retain(|(name, _)| name.starts_with(prefix));
        Ok(Listing::of_files(&files, None))
    }

    /// Names and sizes of all files in a folder. A bucket has listings of its own.
    async fn files(&self) -> io::Result<Vec<(String, u64)>> {
        match &self.kind {
            Kind::S3(_) => Ok(Vec::new()),
            Kind::Sftp(sftp) => within(PATIENCE, sftp.list()).await,
            Kind::Folder(at) => within(PATIENCE, folder::list(at)).await,
        }
    }

    /// Stores a file, reads it back, and compares both. It continues an upload that was interrupted, and only compares a
    /// copy that is `listed` already. Returns the id of its version, in a bucket with versions.
    pub async fn put(&self, listed: &Listing, copy: &StoredCopy, from: &Path) -> io::Result<Option<String>> {
        let (name, digest) = (copy.name(), stream::digest::<Sha256>(from, WHOLE).await?);
        match self.has(listed, copy, (from, &digest)).await {
            Ok(true) => return Ok(listed.versions(copy).last().map(|last| last.id.clone())),
            Err(error) if !s3::is_invalid(&error) => return Err(error),
            _ => {}
        }
        let (file, pace, limit) = ((from, copy.bytes), self.pace, self.pace.limit(copy.bytes));
        let is_large = copy.bytes > pace.part_bytes;
        let part = copies::part_name(&name, is_large);
        let mut version = None;
        // What an earlier attempt has left may be wrong, so it is compared before it gets its final name.
        match &self.kind {
            Kind::S3(s3) => version = within(limit, s3.put(copy, from, pace)).await?,
            Kind::Sftp(sftp) => {
                if within(limit, sftp.put(&part, file, is_large)).await? {
                    self.compare((&part, None), file, &digest).await?;
                }
                within(PATIENCE, sftp.rename(&part, &name)).await?;
            }
            Kind::Folder(at) => {
                if within(limit, folder::put(at, &part, file, pace)).await? {
                    self.compare((&part, None), file, &digest).await?;
                }
                within(PATIENCE, tokio::fs::rename(at.join(&part), at.join(&name))).await?;
            }
        }
        self.compare((&name, version.as_deref()), file, &digest).await?;
        Ok(version)
    }

    /// Reads back what was just stored. If it differs, it is deleted, so that it does not pass for the newest backup.
    async fn compare(
        &self,
        (name, version): (&str, Option<&str>),
        file: (&Path, u64),
        digest: &[u8],
    ) -> io::Result<()> {
        if self.read_back(name, file).await? == digest {
            return Ok(());
        }
        let left = self.remove(name, version).await.err();
        let left = left.map(|error| format!(", and cannot be deleted: {error}")).unwrap_or_default();
        Err(Error::other(format!("{name} had different content when it was read back{left}")))
    }

    /// Whether the target has a file's bytes as this copy, with the lock that is asked for. Sending them again would add
    /// a version, which takes space for as long as it is locked.
    async fn has(
        &self,
        listed: &Listing,
        copy: &StoredCopy,
        (from, digest): (&Path, &[u8]),
    ) -> io::Result<bool> {
        // A copy that was deleted or overwritten is stored again, since lifecycle rules expire earlier versions.
        if !listed.is_current(copy, None) {
            return Ok(false);
        }
        if let Kind::S3(s3) = &self.kind
            && s3.lock_of(copy).await? != s3::Lock::Enough
        {
            return Ok(false);
        }
        Ok(self.read_back(&copy.name(), (from, copy.bytes)).await? == digest)
    }

    /// The SHA-256 of a stored file of this many bytes. Over SSH it passes through a file `beside` this one.
    async fn read_back(&self, name: &str, (beside, bytes): (&Path, u64)) -> io::Result<Vec<u8>> {
        if !matches!(self.kind, Kind::Sftp(_)) {
            return self.read(name, &[], (None, bytes)).await;
        }
        let back = tempfile::NamedTempFile::new_in(beside.parent().unwrap_or(beside))?;
        self.read(name, &[], (Some(back.path()), bytes)).await?;
        stream::digest::<Sha256>(back.path(), WHOLE).await
    }

    /// Downloads a copy. Of several versions it takes the given one, or else the one that is a backup; it fails if
    /// several different ones are. Returns that version.
    pub async fn get<'a>(
        &self,
        listed: &'a Listing,
        copy: &StoredCopy,
        version: Option<&'a Version>,
        to: &Path,
    ) -> io::Result<Option<&'a Version>> {
        let name = copy.name();
        let version = match (&self.kind, version) {
            (Kind::S3(s3), None) => s3.original(&name, &listed.versions(copy)).await?,
            _ => version,
        };
        let (query, bytes) =
            version.map_or((Vec::new(), copy.bytes), |version| (version.query(), version.bytes));
        self.read(&name, &query, (Some(to), bytes)).await?;
        Ok(version)
    }

    /// Downloads at most this many bytes to a file. Without a file, it returns their SHA-256.
    async fn read(
        &self,
        name: &str,
        query: &[(&str, &str)],
        (to, bytes): (Option<&Path>, u64),
    ) -> io::Result<Vec<u8>> {
        let read = async {
            let file = match to {
                Some(path) => Some(tokio::fs::File::create(path).await?),
                None => None,
            };
            let mut output = Output::new(file, bytes);
            match (&self.kind, to) {
                (Kind::S3(s3), _) => s3.get(name, query, &mut output, self.pace).await?,
                (Kind::Sftp(sftp), Some(to)) => sftp.get(name, to).await?,
                (Kind::Sftp(_), None) => return Err(io::ErrorKind::Unsupported.into()),
                (Kind::Folder(at), _) => {
                    output.take(stream::read(&at.join(name), WHOLE, self.pace.kib_per_s).await?).await??;
                }
            }
            output.finish().await
        };
        within(self.pace.limit(bytes), read).await
    }

    /// Deletes a copy, in a bucket with all its versions that are backups. Returns why some of it stays, if it does.
    pub async fn delete(&self, listed: &Listing, copy: &StoredCopy, now: Millis) -> io::Result<Option<Kept>> {
        match (&self.kind, listed.entries(copy)) {
            (Kind::S3(s3), all @ [_, ..]) => s3.delete_versions(&copy.name(), all, now).await,
            _ => self.remove(&copy.name(), None).await.map(|()| None),
        }
    }

    async fn remove(&self, name: &str, version: Option<&str>) -> io::Result<()> {
        match &self.kind {
            Kind::S3(s3) => s3.delete(name, version).await,
            Kind::Sftp(sftp) => within(PATIENCE, sftp.delete(name)).await,
            Kind::Folder(at) => within(PATIENCE, tokio::fs::remove_file(at.join(name))).await,
        }
    }

    /// Deletes what interrupted uploads of a site's large copies have left, except for the copies that are still `wanted`,
    /// by name. Returns a note if the keys lack a right for that.
    pub async fn clean_up(&self, site: &str, wanted: &[String]) -> io::Result<Option<&'static str>> {
        let is_abandoned = |name: &str| {
            StoredCopy::parse(name, 0).is_some_and(|copy| copy.site == site)
                && wanted.iter().all(|one| one != name)
        };
        let Kind::S3(s3) = &self.kind else {
            for (file, _) in self.files().await? {
                if file.strip_suffix(".part").is_some_and(is_abandoned) {
                    self.remove(&file, None).await?;
                }
            }
            return Ok(None);
        };
        let Some(all) = s3.unfinished().await? else { return Ok(Some(NO_RIGHT_TO_RESUME)) };
        let mut note = None;
        for (name, id) in all {
            if is_abandoned(&name) && s3.abort(&name, &id).await.is_err() {
                note = Some(NO_RIGHT_TO_ABORT);
            }
        }
        Ok(note)
    }
}

async fn within<T>(limit: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(limit, work)
        .await
        .map_err(|_| Error::other(format!("the target did not answer within {} s", limit.as_secs())))?
}
