//! A bucket of S3, addressed by path, as MinIO, Ceph, Garage and Amazon all take it.

mod upload;
mod versions;
mod xml;

use std::fmt;
use std::io::{self, Error};
use std::time::Duration;

use futures::TryStreamExt as _;
use qb_fetch::failure;
use qb_fetch::reqwest::{Client, RequestBuilder, Response, StatusCode, Url};
use qb_model::standing::Target;
use rusty_s3::actions::{ListObjectsV2, ListObjectsV2Response};
use rusty_s3::{Bucket, Credentials, Method, S3Action as _, UrlStyle};

pub(crate) use self::upload::Lock;
use crate::stream::{self, Outage, Output};
use crate::{PATIENCE, Pace};

/// How long a signed request is valid: as far as servers let clocks differ.
const VALID: Duration = Duration::from_secs(900);
/// The region of servers that have none.
const REGION: &str = "us-east-1";
/// Most bytes of an answer that is not an object.
const TEXT_BYTES: usize = 4 << 20;
/// Entries in a page of a listing. They fit [`TEXT_BYTES`] even with keys of 1,024 bytes that are all escaped.
const PAGE_ENTRIES: usize = 500;
/// Most pages of a listing: a million entries.
const PAGES: usize = 2_000;

pub(crate) struct S3 {
    client: Client,
    bucket: Bucket,
    credentials: Credentials,
    /// Empty, or ending with a slash.
    folder: String,
    lock_days: u16,
}

/// An answer with which the server refuses a request.
#[derive(Debug)]
struct Refusal {
    status: StatusCode,
    code: String,
    message: String,
}

impl Refusal {
    fn error(status: StatusCode, body: &str) -> Error {
        Error::other(Self { status, code: xml::text(body, "Code"), message: xml::text(body, "Message") })
    }

    /// None if the server did not answer.
    fn of(error: &Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }

    /// Servers have no common code for this. Amazon's message names the object lock, and MinIO's names WORM.
    fn is_lock(&self) -> bool {
        let text = format!("{} {}", self.code, self.message).to_lowercase().replace(' ', "");
        text.contains("objectlock") || text.contains("worm")
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let remedy = match self.code.as_str() {
            "AuthorizationHeaderMalformed" | "AuthorizationQueryParametersError" => "; check --region",
            "ExpiredToken" => "; get new keys",
            _ => "",
        };
        write!(f, "the server answers {}: {:.200}{remedy}", self.status, self.message)
    }
}

impl std::error::Error for Refusal {}

/// Whether the same request may succeed later: the line broke, or the server is busy.
fn is_temporary(error: &Error) -> bool {
    Refusal::of(error).is_none_or(|refusal| {
        matches!(refusal.status.as_u16(), 200 | 408 | 429 | 500 | 502..=504)
            || refusal.code == "RequestTimeout"
    })
}

/// Whether the server refuses to read a file as qb asks for it, as for one that was encrypted with a customer's own key.
/// The answer to a HEAD has no code.
pub(crate) fn is_invalid(error: &Error) -> bool {
    Refusal::of(error).is_some_and(|refusal| {
        refusal.status == StatusCode::BAD_REQUEST && matches!(refusal.code.as_str(), "InvalidRequest" | "")
    })
}

/// Whether the server says that there is no such file.
pub(crate) fn is_missing(error: &Error) -> bool {
    Refusal::of(error).is_some_and(|refusal| refusal.code == "NoSuchKey")
}

/// Reads a target's secret as it was sealed: access key and secret key, and for `qb backup fetch` a session token, in a line
/// each. Version 0.2.0 sealed users' files whole, so these are read as it read them; `qb` reads files before it seals.
fn credentials(text: &str) -> Option<Credentials> {
    let lines: Vec<&str> =
        text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    let named = |name: &str| {
        let mut pairs = lines.iter().filter_map(|line| line.split_once('='));
        pairs
            .find(|(key, _)| key.trim().to_lowercase().ends_with(name))
            .map(|(_, value)| value.trim().trim_matches(['"', '\'']))
    };
    let (key, secret) = match (named("aws_access_key_id"), &lines[..]) {
        (Some(key), _) => (key, named("aws_secret_access_key")?),
        (None, [head, row]) if head.starts_with("Access key ID,") => row.split_once(',')?,
        (None, [key, secret]) => (*key, *secret),
        (None, [key, secret, token]) => return Some(Credentials::new_with_token(*key, *secret, *token)),
        _ => return None,
    };
    Some(Credentials::new(key, secret))
}

/// The HTTP client for a target.
fn client(target: &Target) -> io::Result<Client> {
    qb_fetch::client(&target.trust.join("\n")).map_err(Error::other)
}

/// The region that one of Amazon's addresses names, such as `s3.eu-west-3.amazonaws.com`.
fn region_of(host: &str) -> Option<&str> {
    let (_, region) = host.trim_end_matches(".cn").strip_suffix(".amazonaws.com")?.rsplit_once('.')?;
    region
        .ends_with(|last: char| last.is_ascii_digit())
        .then_some(region)
        .filter(|region| region.contains('-'))
}

/// Whether an address is one of Amazon's that names its region.
pub fn names_region(address: &str) -> bool {
    Url::parse(address).is_ok_and(|url| url.host_str().and_then(region_of).is_some())
}

fn endless() -> Error {
    Error::other(format!(
        "the listing has more than {PAGES} pages: give the target a folder of its own, and fetch copies from this one by their whole name"
    ))
}

/// Reads one page of a listing of objects. Their times are left out: qb does not need them, and the library refuses a page
/// on which one has no offset from UTC.
fn parse_listing(page: &str) -> io::Result<ListObjectsV2Response> {
    ListObjectsV2::parse_response(&xml::without(page, "LastModified")).map_err(|_| {
        Error::other("the response is not an S3 listing: check that the address has the port of the S3 API")
    })
}

/// The value of a header; empty if there is none.
fn header<'a>(response: &'a Response, name: &str) -> &'a str {
    response.headers().get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

async fn text(mut response: Response) -> io::Result<String> {
    let mut bytes = Vec::new();
    while let Some(piece) = response.chunk().await.map_err(failure)? {
        if bytes.len() + piece.len() > TEXT_BYTES {
            return Err(Error::other(format!(
                "the server's answer has more than {} MiB: check that it is an S3 server",
                TEXT_BYTES >> 20
            )));
        }
        bytes.extend_from_slice(&piece);
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

async fn send(request: RequestBuilder) -> io::Result<Response> {
    let response = request.send().await.map_err(failure)?;
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    let (by_proxy, body) = (qb_fetch::outbound::proxy_refusal(&response), text(response).await?);
    match by_proxy.filter(|_| xml::text(&body, "Code").is_empty() && status.as_u16() != 404) {
        Some(why) => Err(Error::other(why)),
        None => Err(Refusal::error(status, &body)),
    }
}

impl S3 {
    pub(crate) fn new(mut url: Url, path: &str, target: &Target, secret: &str) -> io::Result<Self> {
        let mut parts = path.split('/').filter(|part| !part.is_empty());
        let name = parts
            .next()
            .ok_or_else(|| Error::other("the address names no bucket: https://HOST/BUCKET/FOLDER"))?;
        url.set_path("/");
        let usual = url.host_str().and_then(region_of).unwrap_or(REGION);
        let region = if target.region.is_empty() { usual } else { &target.region }.to_owned();
        Ok(Self {
            bucket: Bucket::new(url, UrlStyle::Path, name.to_owned(), region).map_err(Error::other)?,
            folder: parts.flat_map(|part| [part, "/"]).collect(),
            credentials: credentials(secret).ok_or_else(|| {
                Error::other("S3 needs an access key and a secret key: in two lines of --secret-file FILE, or in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
            })?,
            client: client(target)?,
            lock_days: target.lock_days,
        })
    }

    /// A signed request about the file of this name, or about the bucket. It may take [`PATIENCE`].
    fn request(
        &self,
        method: Method,
        name: Option<&str>,
        query: &[(&str, &str)],
        headers: &[(&str, &str)],
    ) -> RequestBuilder {
        let url = match name {
            Some(name) => self.bucket.object_url(&format!("{}{name}", self.folder)),
            None => self.bucket.base_url().clone(),
        };
        let (mut query, mut headers, keys) = (query.to_vec(), headers.to_vec(), &self.credentials);
        query.sort_unstable();
        headers.sort_unstable();
        let url = rusty_s3::signing::sign(
            &jiff::Timestamp::now(),
            method,
            url,
            keys.key(),
            keys.secret(),
            keys.token(),
            self.bucket.region(),
            VALID.as_secs(),
            query.iter().copied(),
            headers.iter().copied(),
        );
        let request = match method {
            Method::Head => self.client.head(url),
            Method::Get => self.client.get(url),
            Method::Post => self.client.post(url),
            Method::Put => self.client.put(url),
            Method::Delete => self.client.delete(url),
        };
        headers.iter().fold(request.timeout(PATIENCE), |request, (name, value)| request.header(*name, *value))
    }

    /// Passes each page of a listing to `read`. `markers` pair the parameters that ask for the next page with the elements
    /// that hold their values.
    async fn pages(
        &self,
        name: Option<&str>,
        query: &[(&str, &str)],
        markers: &[(&'static str, &str)],
        mut read: impl FnMut(&str),
    ) -> io::Result<()> {
        let mut next: Vec<(&'static str, String)> = Vec::new();
        for _ in 0..PAGES {
            let mut whole = query.to_vec();
            for (parameter, value) in &next {
                whole.extend((!value.is_empty()).then_some((*parameter, value.as_str())));
            }
            let page = text(send(self.request(Method::Get, name, &whole, &[])).await?).await?;
            read(&page);
            if xml::text(&page, "IsTruncated") != "true" {
                return Ok(());
            }
            let after: Vec<_> =
                markers.iter().map(|(parameter, element)| (*parameter, xml::text(&page, element))).collect();
            if after == next {
                return Err(Error::other(
                    "the server repeats a page of its listing: check that it is an S3 server",
                ));
            }
            next = after;
        }
        Err(endless())
    }

    async fn list_objects(&self, prefix: &str) -> io::Result<Vec<(String, u64)>> {
        let (mut all, mut action) = (Vec::new(), self.bucket.list_objects_v2(Some(&self.credentials)));
        action.with_prefix(prefix);
        action.with_max_keys(PAGE_ENTRIES);
        action.with_delimiter("/");
        for _ in 0..PAGES {
            let page = text(send(self.client.get(action.sign(VALID)).timeout(PATIENCE)).await?).await?;
            let page = parse_listing(&page)?;
            for object in page.contents {
                // Some servers escape keys in lists. The names of copies have nothing to escape.
                let key = percent_encoding::percent_decode_str(&object.key).decode_utf8_lossy();
                all.push((
                    key.rsplit('/').next().unwrap_or_default().to_owned(),
                    object.size.unwrap_or_default(),
                ));
            }
            match page.next_continuation_token.filter(|token| !token.is_empty()) {
                Some(token) => action.with_continuation_token(token),
                None => return Ok(all),
            }
        }
        Err(endless())
    }

    /// The last part of the `key` of each `element` in a listing, with its size.
    async fn names(
        &self,
        query: &[(&str, &str)],
        element: &str,
        key: &str,
    ) -> io::Result<Vec<(String, u64)>> {
        let (mut all, mut is_listing, most) = (Vec::new(), true, PAGE_ENTRIES.to_string());
        let query = [query, &[("list-type", "2"), ("max-keys", &most)]].concat();
        let read = |page: &str| {
            is_listing &= page.contains("<ListBucketResult");
            for entry in xml::all(page, element) {
                let path = xml::text(entry, key);
                let path = percent_encoding::percent_decode_str(&path).decode_utf8_lossy();
                let name = path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
                all.push((name.to_owned(), xml::text(entry, "Size").parse().unwrap_or_default()));
            }
        };
        self.pages(None, &query, &[("continuation-token", "NextContinuationToken")], read).await?;
        if is_listing {
            Ok(all)
        } else {
            Err(Error::other("the response is not an S3 listing: check the address"))
        }
    }

    /// The folders in the target's own.
    pub(crate) async fn folders(&self) -> io::Result<Vec<String>> {
        let query = [("delimiter", "/"), ("prefix", self.folder.as_str())];
        Ok(self.names(&query, "CommonPrefixes", "Prefix").await?.into_iter().map(|(name, _)| name).collect())
    }

    /// Names and sizes of all files below a folder, at any depth.
    pub(crate) async fn files_below(&self, folder: &str) -> io::Result<Vec<(String, u64)>> {
        self.names(&[("prefix", &format!("{}{folder}/", self.folder))], "Contents", "Key").await
    }

    /// Downloads a file, or the version that `query` names. After a break it continues, unless the line stays down.
    pub(crate) async fn get(
        &self,
        name: &str,
        query: &[(&str, &str)],
        to: &mut Output,
        pace: Pace,
    ) -> io::Result<()> {
        let (mut tag, mut outage) = (String::new(), Outage::new(pace.outage));
        loop {
            let from = to.written();
            let mut request =
                self.request(Method::Get, Some(name), query, &[]).timeout(pace.limit(to.most()));
            if from > 0 {
                request = request.header("range", format!("bytes={from}-")).header("if-match", &tag);
            }
            let sent = stream::soon(send(request)).await;
            if from > 0 && sent.as_ref().is_err_and(is_temporary) && outage.wait().await {
                continue;
            }
            let response = sent?;
            if from > 0 && response.status() != StatusCode::PARTIAL_CONTENT {
                return Err(Error::other(
                    "the download was interrupted, and the server cannot continue it: try again",
                ));
            }
            header(&response, "etag").clone_into(&mut tag);
            let pieces = stream::unstalled(response.bytes_stream().map_ok(Vec::from).map_err(failure));
            let Err(error) = to.take(stream::paced(pieces, pace.kib_per_s)).await? else { return Ok(()) };
            if to.written() > from {
                outage = Outage::new(pace.outage);
            } else if from == 0 || !outage.wait().await {
                return Err(error);
            }
        }
    }

    /// Deletes a version. Without one it deletes the file, or in a bucket with versions only hides it.
    pub(crate) async fn delete(&self, name: &str, version: Option<&str>) -> io::Result<()> {
        let query = Vec::from_iter(version.map(|id| ("versionId", id)));
        send(self.request(Method::Delete, Some(name), &query, &[])).await.map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amazons_addresses_name_their_region() {
        assert_eq!(region_of("s3.eu-west-3.amazonaws.com"), Some("eu-west-3"));
        assert_eq!(region_of("s3.dualstack.cn-north-1.amazonaws.com.cn"), Some("cn-north-1"));
        for other in ["s3.amazonaws.com", "bucket.s3.amazonaws.com", "s3.eu-1.example.com"] {
            assert_eq!(region_of(other), None, "{other}");
        }
    }

    #[test]
    fn a_listing_is_read_whatever_form_its_times_have() {
        let page = "<ListBucketResult xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\">\
             <Contents><Key>a</Key><LastModified>2026-12-25T03:15:00.000</LastModified><Size>1</Size></Contents>\
             <Contents><Key>b</Key><LastModified>2026-12-25T03:15:00.000Z</LastModified><Size>2</Size></Contents>\
             </ListBucketResult>";
        let objects = parse_listing(page).unwrap().contents;
        let read = Vec::from_iter(objects.iter().map(|object| (object.key.as_str(), object.size)));
        assert_eq!(read, [("a", Some(1)), ("b", Some(2))]);
        assert!(parse_listing("<html></html>").is_err());
    }

    #[test]
    fn what_was_sealed_before_is_still_read() {
        for text in [
            "id\ns/e=\n",
            "\r\n id \r\ns/e=",
            "[default]\naws_access_key_id = id\naws_secret_access_key = s/e=\n",
            "# backups\nexport AWS_SECRET_ACCESS_KEY='s/e='\nexport AWS_ACCESS_KEY_ID=\"id\"",
            "Access key ID,Secret access key\r\nid,s/e=\r\n",
        ] {
            assert!(
                credentials(text).is_some_and(|read| (read.key(), read.secret()) == ("id", "s/e=")),
                "{text}"
            );
        }
        assert!(credentials("id").is_none() && credentials("[default]\naws_access_key_id = id").is_none());
    }
}
