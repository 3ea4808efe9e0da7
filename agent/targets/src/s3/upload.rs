//! Uploads a copy: a small one in one request, a large one in parts. The server knows which parts it has, so an upload
//! continues after a restart, or on another machine, without any record here.

use std::collections::BTreeMap;
use std::io::{self, Error};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use base64::Engine as _;
use qb_fetch::reqwest::{Body, Response};
use qb_model::Millis;
use qb_model::limits::DAY_MS;
use rusty_s3::Method;

use super::{PAGE_ENTRIES, Refusal, S3, header, is_temporary, send, text, versions, xml};
use crate::listing::SKEW_MS;
use crate::stream::{self, Outage};
use crate::{Pace, StoredCopy};

/// The kind of lock that nobody can lift.
const MODE: &str = "COMPLIANCE";
/// How long the server may take to join the parts. Amazon documents several minutes.
const JOIN_LIMIT: Duration = Duration::from_secs(900);

/// A piece of a file with its MD5. Buckets with object lock take nothing without that checksum.
struct Part<'a> {
    file: &'a Path,
    range: Range<u64>,
    md5: Vec<u8>,
}

impl<'a> Part<'a> {
    async fn read(file: &'a Path, range: Range<u64>) -> io::Result<Self> {
        Ok(Self { md5: stream::digest::<md5::Md5>(file, range.clone()).await?, file, range })
    }

    /// Whether a stored part has these bytes. With some kinds of encryption its tag is no MD5, and it is sent again.
    fn has_tag(&self, tag: &str) -> bool {
        let hex: String = self.md5.iter().map(|byte| format!("{byte:02x}")).collect();
        tag.trim_matches('"').eq_ignore_ascii_case(&hex)
    }
}

/// A version that was just stored.
struct Uploaded {
    /// Empty in a bucket without versions.
    id: String,
    /// Whether its upload had begun before.
    is_continued: bool,
}

/// The lock on a stored copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lock {
    /// The server reports none. One that knows no locks ignores the request for one.
    Missing,
    /// It can be lifted, or ends too early.
    Weak,
    /// It is what the target asks for.
    Enough,
}

impl S3 {
    /// Stores a file as this copy. Returns the id of the new version; none in a bucket without versions.
    pub(crate) async fn put(&self, copy: &StoredCopy, from: &Path, pace: Pace) -> io::Result<Option<String>> {
        let mut version = self.upload(copy, from, true, pace).await?;
        let mut lock = self.lock_of(copy).await?;
        // An upload has the lock that it began with, which the server reports only when it is complete.
        if lock != Lock::Enough && version.is_continued {
            version = self.upload(copy, from, false, pace).await?;
            lock = self.lock_of(copy).await?;
        }
        match lock {
            Lock::Enough => Ok(Some(version.id).filter(|id| !id.is_empty())),
            Lock::Missing => Err(Error::other(
                "the server reports no object lock on the copy: allow s3:GetObjectRetention, or leave out --lock-days",
            )),
            Lock::Weak => Err(Error::other(
                "the copy's object lock has ended, or is weaker than the one that was asked for: raise --lock-days, or check the server",
            )),
        }
    }

    /// When the lock on a file that is stored now ends.
    fn lock_end(&self) -> String {
        let until = jiff::Timestamp::now() + jiff::SignedDuration::from_hours(24 * i64::from(self.lock_days));
        format!("{until:.0}")
    }

    /// Stores a file of this many bytes in one request, with the target's lock.
    pub(crate) async fn put_file(
        &self,
        name: &str,
        (from, bytes): (&Path, u64),
        pace: Pace,
    ) -> io::Result<()> {
        let until = self.lock_end();
        let lock = [("x-amz-object-lock-mode", MODE), ("x-amz-object-lock-retain-until-date", &until)];
        let lock = if self.lock_days > 0 { &lock[..] } else { &[] };
        self.send_part(name, &Part::read(from, 0..bytes).await?, &[], lock, pace).await.map(drop)
    }

    async fn upload(
        &self,
        copy: &StoredCopy,
        from: &Path,
        may_continue: bool,
        pace: Pace,
    ) -> io::Result<Uploaded> {
        let (name, until) = (copy.name(), self.lock_end());
        let lock = [("x-amz-object-lock-mode", MODE), ("x-amz-object-lock-retain-until-date", &until)];
        let lock = if self.lock_days > 0 { &lock[..] } else { &[] };
        if copy.bytes > pace.part_bytes {
            return self.put_in_parts(&name, (from, copy.bytes), lock, may_continue, pace).await;
        }
        let stored = self.send_part(&name, &Part::read(from, 0..copy.bytes).await?, &[], lock, pace).await?;
        Ok(Uploaded { id: header(&stored, "x-amz-version-id").to_owned(), is_continued: false })
    }

    /// Judges the lock on a copy's current version. It must still hold, and for the target's days from the time of the backup.
    pub(crate) async fn lock_of(&self, copy: &StoredCopy) -> io::Result<Lock> {
        if self.lock_days == 0 {
            return Ok(Lock::Enough);
        }
        let stored = send(self.request(Method::Head, Some(&copy.name()), &[], &[])).await?;
        let until =
            versions::time(header(&stored, "x-amz-object-lock-retain-until-date")).unwrap_or_default();
        let now = Millis(jiff::Timestamp::now().as_millisecond().try_into().unwrap_or_default());
        let least = copy.taken.min(now).plus(u64::from(self.lock_days) * DAY_MS - SKEW_MS);
        Ok(match header(&stored, "x-amz-object-lock-mode") {
            "" => Lock::Missing,
            MODE if until >= least.max(now) => Lock::Enough,
            _ => Lock::Weak,
        })
    }

    async fn send_part(
        &self,
        name: &str,
        part: &Part<'_>,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
        pace: Pace,
    ) -> io::Result<Response> {
        let md5 = base64::engine::general_purpose::STANDARD.encode(&part.md5);
        let (headers, bytes) =
            ([headers, &[("content-md5", &md5)]].concat(), part.range.end - part.range.start);
        let body = Body::wrap_stream(stream::read(part.file, part.range.clone(), pace.kib_per_s).await?);
        let request = self.request(Method::Put, Some(name), query, &headers);
        send(request.timeout(pace.limit(bytes)).header("content-length", bytes).body(body)).await
    }

    async fn put_in_parts(
        &self,
        name: &str,
        file: (&Path, u64),
        lock: &[(&str, &str)],
        may_continue: bool,
        pace: Pace,
    ) -> io::Result<Uploaded> {
        let begun = self.uploads(&format!("{}{name}", self.folder)).await?;
        let earlier = begun.iter().flatten().rfind(|(of, _)| may_continue && of == name);
        let (id, stored) = match earlier {
            Some((_, id)) => (id.clone(), self.parts(name, id).await?),
            None => {
                let request = self.request(Method::Post, Some(name), &[("uploads", "")], lock);
                let answer = text(send(request.header("content-length", 0)).await?).await?;
                (xml::text(&answer, "UploadId"), BTreeMap::new())
            }
        };
        let result = self.continue_upload((name, &id), file, &stored, pace).await;
        // Keys that may not list uploads would never find this one again, and a refused one cannot be continued.
        if result.as_ref().is_err_and(|error| begun.is_none() || !is_temporary(error)) {
            let _ = self.abort(name, &id).await;
        }
        Ok(Uploaded { id: result?, is_continued: earlier.is_some() })
    }

    async fn continue_upload(
        &self,
        (name, id): (&str, &str),
        (from, bytes): (&Path, u64),
        stored: &BTreeMap<u64, String>,
        pace: Pace,
    ) -> io::Result<String> {
        let mut list = String::new();
        for number in 1..=bytes.div_ceil(pace.part_bytes) {
            let part =
                Part::read(from, (number - 1) * pace.part_bytes..bytes.min(number * pace.part_bytes)).await?;
            let tag = match stored.get(&number).filter(|tag| part.has_tag(tag)) {
                Some(tag) => tag.clone(),
                None => self.upload_part((name, id), number, &part, pace).await?,
            };
            list +=
                &format!("<Part><PartNumber>{number}</PartNumber><ETag>{}</ETag></Part>", xml::escaped(&tag));
        }
        let request = self.request(Method::Post, Some(name), &[("uploadId", id)], &[]).timeout(JOIN_LIMIT);
        let body = format!(
            "<CompleteMultipartUpload xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">{list}</CompleteMultipartUpload>"
        );
        let response = send(request.header("content-type", "application/xml").body(body)).await?;
        let (status, version) = (response.status(), header(&response, "x-amz-version-id").to_owned());
        // The status is sent before the parts are joined, so a failure shows only in the body.
        let answer = text(response).await?;
        if answer.contains("<CompleteMultipartUploadResult") {
            Ok(version)
        } else {
            Err(Refusal::error(status, &answer))
        }
    }

    /// Returns the part's tag.
    async fn upload_part(
        &self,
        (name, id): (&str, &str),
        number: u64,
        part: &Part<'_>,
        pace: Pace,
    ) -> io::Result<String> {
        let (number, mut outage) = (number.to_string(), Outage::new(pace.outage));
        loop {
            let sent =
                self.send_part(name, part, &[("partNumber", &number), ("uploadId", id)], &[], pace).await;
            if !sent.as_ref().is_err_and(is_temporary) || !outage.wait().await {
                return Ok(header(&sent?, "etag").to_owned());
            }
        }
    }

    /// The tags of an upload's parts by their number. Keys that may not list them get none, and send all again.
    async fn parts(&self, name: &str, id: &str) -> io::Result<BTreeMap<u64, String>> {
        let mut all = BTreeMap::new();
        let read =
            |part: &str| Some((xml::text(part, "PartNumber").parse::<u64>().ok()?, xml::text(part, "ETag")));
        let listed = self
            .pages(
                Some(name),
                &[("uploadId", id)],
                &[("part-number-marker", "NextPartNumberMarker")],
                |page| {
                    all.extend(xml::all(page, "Part").into_iter().filter_map(read));
                },
            )
            .await;
        match listed {
            Err(error) if is_temporary(&error) => Err(error),
            _ => Ok(all),
        }
    }

    /// Name and id of the unfinished uploads in this folder whose key has a prefix; none if the server refuses to list them.
    async fn uploads(&self, prefix: &str) -> io::Result<Option<Vec<(String, String)>>> {
        let mut all = Vec::new();
        let read = |upload: &str| {
            Some((
                xml::text(upload, "Key").strip_prefix(&self.folder)?.to_owned(),
                xml::text(upload, "UploadId"),
            ))
        };
        let markers = [("key-marker", "NextKeyMarker"), ("upload-id-marker", "NextUploadIdMarker")];
        let most = PAGE_ENTRIES.to_string();
        let listed = self
            .pages(
                None,
                &[("uploads", ""), ("prefix", prefix), ("max-uploads", most.as_str())],
                &markers,
                |page| {
                    all.extend(xml::all(page, "Upload").into_iter().filter_map(read));
                },
            )
            .await;
        match listed {
            Ok(()) => Ok(Some(all)),
            Err(error) if is_temporary(&error) => Err(error),
            Err(_) => Ok(None),
        }
    }

    /// Name and id of all unfinished uploads in this folder; none if the server refuses to list them.
    pub(crate) async fn unfinished(&self) -> io::Result<Option<Vec<(String, String)>>> {
        match self.uploads(&self.folder).await? {
            // MinIO takes a prefix for a whole key, and lists all uploads only without one.
            Some(none) if none.is_empty() && !self.folder.is_empty() => {
                Ok(self.uploads("").await?.or(Some(none)))
            }
            found => Ok(found),
        }
    }

    /// Deletes the parts of an unfinished upload.
    pub(crate) async fn abort(&self, name: &str, id: &str) -> io::Result<()> {
        match send(self.request(Method::Delete, Some(name), &[("uploadId", id)], &[])).await {
            Err(error) if Refusal::of(&error).is_some_and(|refusal| refusal.code == "NoSuchUpload") => Ok(()),
            aborted => aborted.map(drop),
        }
    }
}
