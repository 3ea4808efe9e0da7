//! All limits of the API, with their reasons.

use std::time::Duration;

/// Bytes of an intent's envelope: what the signed format allows.
pub const ENVELOPE_BYTES: usize = 96 * 1024;
/// Bytes of a login's envelope: the payload has about 400 bytes, and a signature with the largest ID token 22 KiB.
pub const LOGIN_BYTES: usize = 32 * 1024;
/// Bytes of a request that names a role in an org.
pub const ROLE_BYTES: usize = 8 * 1024;
/// Bytes of a plan request: 64 KiB of payload, with each byte escaped in a JSON string.
pub const PLAN_BYTES: usize = 132 * 1024;
/// Bytes of a request for a download: two envelopes, of which a manifest has 64 KiB, each as base64 in a JSON string.
pub const DOWNLOAD_BYTES: usize = 128 * 1024;
/// Bytes of a preflight request: 1,000 node ids have 46 KiB.
pub const PREFLIGHT_BYTES: usize = 64 * 1024;
/// Nodes in a preflight request: the largest site.
pub const PREFLIGHT_NODES: usize = 1_000;
/// Bytes of an uploaded bundle: 2 GiB of artifacts, and the manifest with its table.
pub const BUNDLE_BYTES: u64 = (2 << 30) + 256 * 1024;
/// Bytes of a backup that is restored from.
pub const BACKUP_BYTES: usize = qb_model::backup::MAX_BYTES;
/// Longest time for the upload of a backup: 265 MiB at 10 Mbit/s.
pub const BACKUP_DEADLINE: Duration = Duration::from_secs(225);
/// Bytes of one delivery to a site of a fleet: entries with their parts, and the results of earlier waves.
pub const FLEET_SYNC_BYTES: usize = 4 * 1024 * 1024;
/// Longest time for such a delivery to arrive: 4 MiB at 512 kbit/s.
pub const FLEET_SYNC_DEADLINE: Duration = Duration::from_secs(70);
/// Sites in one request for proofs or registrations.
pub const FLEET_BATCH: usize = 200;
/// Bytes of a list of that many site ids.
pub const FLEET_BATCH_BYTES: usize = 16 * 1024;
/// An answer with proofs ends with the one that takes it to so many bytes. That of a restored site has its trust log.
pub const FLEET_PROOFS_BYTES: usize = 24 * 1024 * 1024;
/// Uploads at the same time: each needs one MiB of memory and writes to the disk.
pub const UPLOADS: usize = 2;
/// Bytes of one file of the web portal after decompression: three times the largest, the WebAssembly module.
pub const PAGE_FILE_BYTES: u64 = 8 * 1024 * 1024;
/// Bytes of a name, prefix or id in a path: the longest is a host name.
pub const SEGMENT_BYTES: usize = 64;
/// Characters of a value from a request that an error repeats: one line.
pub const SHOWN_CHARS: usize = 80;
/// Characters of a parser's message that an error repeats. It may contain a value.
pub const MESSAGE_CHARS: usize = 300;
/// Known names that are compared for a suggestion.
pub const SUGGEST_FROM: usize = 4_096;

/// Longest `?wait=` that is accepted.
pub const WAIT_MAX: Duration = Duration::from_secs(60);
/// Longest time that a request really waits: common proxies give up after 60 s.
pub const WAIT_LONGEST: Duration = Duration::from_secs(50);
/// Records in one response of the audit log: about 1 MiB of usual records.
pub const AUDIT_RECORDS: u32 = 500;
/// Records in one response of the audit log without `limit`.
pub const AUDIT_DEFAULT: u32 = 200;
/// Bytes after which a page of audit records ends early. The links of a relay carry answers of up to 8 MiB.
pub const AUDIT_LINK_BYTES: usize = 7 * 1024 * 1024;
/// Open event streams of a door. Each page has one, and half of the connections remain for other requests.
pub const EVENT_STREAMS: usize = 128;
/// Open event streams of one key or person: one for each of its sessions.
pub const EVENT_STREAMS_KEY: usize = SESSIONS_KEY;
/// How often an event stream checks its session. After a key is revoked, its streams end within 5 s, including the time
/// that the site needs to replicate the change.
pub const SESSION_CHECK: Duration = Duration::from_secs(2);
/// Interval of keep-alive comments in an event stream.
pub const EVENT_KEEP_ALIVE: Duration = Duration::from_secs(15);
/// How long clients of the event stream wait before they connect again.
pub const EVENT_RETRY: Duration = Duration::from_secs(2);

/// Longest time for a small body to arrive: 64 KiB at the speed of a bad mobile line.
pub const BODY_DEADLINE: Duration = Duration::from_secs(15);
/// Longest time for a bundle to arrive: 2 GiB at 2 Mbit/s.
pub const UPLOAD_DEADLINE: Duration = Duration::from_secs(9_000);
/// Longest pause between two pieces of a bundle. After that, the upload ends and its place is free.
pub const UPLOAD_STALL: Duration = Duration::from_secs(60);
/// Longest time until a response begins, including the longest `?wait=`.
pub const ANSWER_DEADLINE: Duration = Duration::from_secs(230);
/// The same for the upload of a bundle, which is received and verified first.
pub const UPLOAD_ANSWER: Duration = Duration::from_secs(9_300);

/// Started logins: more than a site has people. When there are more, the oldest becomes invalid.
pub const NONCES: usize = 1_024;
/// How long a login may take: what `login.v1` allows.
pub const NONCE_LIFE: Duration = Duration::from_secs(120);
/// Sessions of a door. When there are more, the one that was idle longest ends.
pub const SESSIONS: usize = 1_024;
/// Sessions of one key, or of one person who logs in by single sign-on: one for each computer and browser. When there are
/// more, the one that was idle longest ends.
pub const SESSIONS_KEY: usize = 16;
/// A session ends after this long without a request.
pub const SESSION_IDLE: Duration = Duration::from_secs(3_600);
/// A session ends after this long in any case: a working day.
pub const SESSION_MAX: Duration = Duration::from_secs(8 * 3_600);

/// Connections of a door: 512 at 64 KiB of buffers each are 32 MiB.
pub const CONNECTIONS: usize = 512;
/// Connections of one address, or of one /64 network of IPv6: half of all, so that one client cannot keep others out. A
/// proxy counts as one address. This is enough for all event streams and as many requests.
pub const CONNECTIONS_ADDRESS: usize = 256;
/// Longest time for a TLS handshake.
pub const TLS_DEADLINE: Duration = Duration::from_secs(10);
/// Longest time for a request's head to arrive, and longest idle time between two requests.
pub const HEAD_DEADLINE: Duration = Duration::from_secs(10);
/// Bytes of a request's head and of the write buffer.
pub const HEAD_BYTES: usize = 32 * 1024;
/// Headers of a request: browsers send about 20.
pub const HEADERS: usize = 64;
/// Longest time without one written byte while there is something to write.
pub const WRITE_STALL: Duration = Duration::from_secs(30);
/// How long connections have to finish when a door closes.
pub const GRACE: Duration = Duration::from_secs(5);
/// Pause after a failed accept, which is lack of file descriptors as a rule.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Bytes of a request about an invitation link. Token and key take fewer than 400.
pub const JOIN_BYTES: usize = 1_024;
/// The life of an invitation link in milliseconds. It is short, because a link cannot be withdrawn.
pub const JOIN_LINK_MS: std::ops::RangeInclusive<u64> = 60_000..=7 * 86_400_000;
/// Keys that wait with one link: a person can start again on another device, and a leaked link cannot crowd out others.
pub const JOIN_KEYS_LINK: usize = 4;
/// Keys that wait for one site at a door, at about 250 bytes each.
pub const JOIN_REQUESTS_SITE: usize = 128;
/// Milliseconds after which a repeated request is passed on to a relay's other instances again.
pub const JOIN_SHARE_MS: u64 = 10_000;
