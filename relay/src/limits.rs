//! All limits of the relay, with their reasons.

use std::num::NonZeroU32;
use std::time::Duration;

/// Bytes of a registration: charter, a whole trust log, the envelope, as JSON. That writes each byte of the log as a number.
pub const REGISTER_BYTES: usize = 4 * qb_model::limits::TRUST_BYTES;
/// Longest time for a registration to arrive: the largest at 1.5 Mbit/s.
pub const REGISTER_DEADLINE: Duration = Duration::from_secs(90);
/// Registrations that are verified at the same time: each may have thousands of signatures.
pub const REGISTERING: usize = 2;
/// Registrations that are received or wait to be verified: 128 MiB at worst.
pub const REGISTRATIONS: usize = 16;
/// Those of one address, so that a slow sender cannot keep others from registering.
pub const REGISTRATIONS_ADDRESS: usize = 2;
/// A site that no fleet lists is checked against claims only while fewer registrations run, so that listed ones come first.
pub const REGISTRATIONS_CLAIMED: usize = 4;
/// How long a claim lasts. Agents connect at least once a minute.
pub const CLAIM_LIFE: Duration = Duration::from_secs(120);
/// Claims of an org at a time.
pub const CLAIMS_ORG: usize = 8;
/// By how much the time in a claim's proof may differ from the relay's. Whoever has seen the proof can repeat it until then.
pub const CLAIM_PROOF_AGE: Duration = Duration::from_secs(900);
/// Bytes of a claim, as JSON.
pub const CLAIM_BYTES: usize = 16 * 1024;
/// How long an agent may take to send the trust log that registers its site. It ends a link after 45 s without a message.
pub const REGISTER_BY_LINK: Duration = Duration::from_secs(30);
/// Bytes of an accepted invitation: a token and a key.
pub const INVITATION_BYTES: usize = 1_024;
/// Sites of an org, unless its quota says otherwise.
pub const SITES_ORG: usize = 1_000;
/// Sites of a relay.
pub const SITES: usize = 20_000;
/// Proven links of a site: its gateway and its standby.
pub const LINKS_SITE: usize = 2;
/// Links of a site whose node is not on the roster yet.
pub const UNPROVEN_SITE: usize = 4;
/// Nodes of a site that wait to be authorized through the relay.
pub const KNOCKS_SITE: usize = 64;
/// Links of waiting nodes of a site: unauthorized ones, and as many that were authorized and do not know it yet.
pub const WAITING_SITE: usize = 2 * KNOCKS_SITE;
/// How long a link may take to prove its node, or to send a join request.
pub const PROVE: Duration = Duration::from_secs(10);
/// Handshakes of a relay that run at the same time. As many links as its sites can have may wait for their turn.
pub const GREETING: usize = 512;
/// How long a link waits for that turn. The rest of [`qb_link::limits::HANDSHAKE`], after which its agent gives up, must
/// be enough for the handshake.
pub const GREETING_WAIT: Duration = Duration::from_secs(8);
/// Connections that wait in the system's queue. Linux allows no more than `net.core.somaxconn`, by default 4,096.
pub const BACKLOG: u32 = 65_535;
/// How long a proxy's connection waits while the proxy has as many as one address may have.
pub const PROXY_WAIT: Duration = Duration::from_secs(5);
/// Connections of one proxy that wait like that. Further ones are closed.
pub const PROXY_QUEUE: usize = 8_192;
/// Milliseconds after a start in which handshakes go before the reading of views. Later, strangers could delay views that way.
pub const RUSH_MS: u64 = 5 * 60_000;
/// Time for each site over which the reads are spread that have waited for handshakes.
pub const RUSH_SPREAD: Duration = Duration::from_millis(3);
/// Unfinished handshakes of one address by default: as many as the machines of a site that may wait behind it.
pub const GREETING_ADDRESS: NonZeroU32 = NonZeroU32::new(64).expect("not zero");
/// Requests a second of one address by default: an office whose people all have the portal open.
pub const REQUESTS_ADDRESS: NonZeroU32 = NonZeroU32::new(200).expect("not zero");
/// Requests a second to the sites of one org by default: several offices and their pipelines.
pub const REQUESTS_ORG: NonZeroU32 = NonZeroU32::new(1_000).expect("not zero");
/// Seconds whose requests may come at once: a page loads many things together.
pub const BURST_SECONDS: u32 = 10;
/// Orgs that one address may create in an hour by default. A company needs one.
pub const SIGNUPS_ADDRESS: NonZeroU32 = NonZeroU32::new(10).expect("not zero");
/// Addresses or orgs that one rate limit remembers, at about 64 bytes each. When there are more, the quiet ones are forgotten.
pub const RATE_KEYS: usize = 8_192;
/// Bytes of a request's id that a proxy gives: a UUID has 36.
pub const REQUEST_ID_BYTES: usize = 64;
/// How long the database may take to answer a probe or a scrape.
pub const DATABASE_CHECK: Duration = Duration::from_secs(5);
/// Longest `drain_seconds`: load balancers notice a failing check within a minute.
pub const DRAIN: Duration = Duration::from_secs(300);
/// How long a request still waits for a receipt when the relay closes. It is then answered with the intent's present state,
/// before [`qb_portal::limits::GRACE`] ends its connection.
pub const CLOSING_WAIT: Duration = Duration::from_secs(2);
/// A certificate expires soon in the last quarter of its life, but no earlier than this: renewal is overdue by then.
pub const CERTIFICATE_WARNING: Duration = Duration::from_secs(14 * 24 * 3_600);
/// Open tunnels of a relay. Each needs a stream of a link and a connection.
pub const TUNNELS: usize = 1_024;
/// Open tunnels of one key.
pub const TUNNELS_KEY: usize = 16;
/// How long a site may take to accept a tunnel.
pub const TUNNEL_OPEN: Duration = Duration::from_secs(10);
/// How often the session of a tunnel is checked. A tunnel ends within 5 s after its key is revoked.
pub const TUNNEL_CHECK: Duration = Duration::from_secs(3);
/// Bytes of trust or roster entries that wait for the end of their batch: a whole trust log, 4 MiB and what
/// its 4,096 entries count besides. A roster may be longer, and is taken in parts of this size.
pub const BATCH_BYTES: usize = 6 * 1024 * 1024;
/// Roster entries of a site: authorized and revoked nodes, one intent each at worst.
pub const ROSTER: usize = 30_000;
/// Interval of keep-alive messages on an idle link, the same as at the agent.
pub const BEAT: Duration = qb_link::limits::BEAT;
/// How long the last message of a link may take, which says why it ends.
pub const LAST_WORD: Duration = Duration::from_secs(1);
/// How long an old link may take to answer when its node connects a second time.
pub const PROBE: Duration = Duration::from_secs(3);
/// How long a request over a link may take, in addition to the time that it waits for an outcome.
pub const ASK: Duration = Duration::from_secs(5);
/// How long a plan or a preflight may take.
pub const ASK_LONG: Duration = Duration::from_secs(60);
/// Bytes of a bundle that is uploaded through a relay: three times the size of the agent's two compressed programs. The relay
/// keeps it in memory. Larger bundles are uploaded at a door of the site.
pub const PUSH_BYTES: usize = 48 * 1024 * 1024;
/// Longest time for the transfer of a bundle to the site: 48 MiB at 2 Mbit/s.
pub const PUSH: Duration = Duration::from_secs(210);
/// Bytes of a response over a link: views of 1,000 nodes with their facts.
pub const ANSWER_BYTES: usize = 8 * 1024 * 1024;
/// Bytes of the copy of one site's audit records, as JSON: about as much as a site keeps itself. The oldest are deleted.
pub const AUDIT_COPY_BYTES: usize = 128 * 1024 * 1024;
/// Bytes of a site's signed state that are copied. It is in memory while it is verified.
pub const STATE_COPY_BYTES: usize = 32 * 1024 * 1024;
/// Pages of audit records that are copied between two reads of a site's views.
pub const AUDIT_COPY_PAGES: usize = 4;
/// Longest pause between two reads of a site's views.
pub const REFRESH: Duration = Duration::from_secs(30);
/// Shortest pause between two reads. Several events within this time count as one change.
pub const REFRESH_MIN: Duration = Duration::from_millis(500);
/// Time without a link after which a site raises the alert `site-dark`.
pub const DARK: Duration = Duration::from_secs(90);
/// Intents of a site that wait for a receipt.
pub const OUTBOX_SITE: usize = 4_096;
/// Intents of a site that are delivered at the same time.
pub const HANDING: usize = 8;
/// How long a gateway may take to answer a delivery. It waits for the outcome itself.
pub const HAND: Duration = Duration::from_secs(15);
/// How long the relay waits for a receipt before it stores that a gateway has the intent. A receipt saves that write.
pub const RECEIPT_SOON: Duration = Duration::from_millis(25);
/// Time without a receipt after which an intent is also delivered to the standby.
pub const STANDBY_AFTER: Duration = Duration::from_secs(10);
/// Longest pause between two deliveries of an intent.
pub const AGAIN_MAX: Duration = Duration::from_secs(600);
/// How long finished intents are stored.
pub const KEEP: Duration = Duration::from_secs(7 * 24 * 3_600);
/// Stored receipts of a site.
pub const RECEIPTS_SITE: usize = 10_000;
/// Intents in one list.
pub const LIST: usize = 100;
/// Open event streams of a relay, the door of many sites. A proxy in front is one address, which may have
/// [`qb_portal::limits::CONNECTIONS_ADDRESS`] connections: a quarter of them stays free for requests.
pub const EVENT_STREAMS: usize = 192;
/// Stored events of a site, for readers that connect again.
pub const EVENTS: usize = 256;
/// Bytes of an event's texts.
pub const EVENT_BYTES: usize = 4_096;
/// Incidents of a site: clones, forks.
pub const MARKS: usize = 32;
/// Bytes of a vendor's package, which the relay keeps in memory: three times the size of the agent's.
pub const PACKAGE_BYTES: u64 = 128 * 1024 * 1024;
/// Files that are read in the directory of packages, which has two to four.
pub const PACKAGE_FILES: usize = 256;
/// Bytes of a package that a connection copies at once.
pub const PACKAGE_CHUNK: usize = 64 * 1024;
/// Packages that are hashed at the same time: each has tens of megabytes.
pub const HASHING: usize = 2;
/// Bytes up to which a file of the repository does not count as a download: every machine reads several indexes each day.
pub const REPOSITORY_INDEX_BYTES: u64 = 256 * 1024;
/// Downloads that one address may start at once: the machines of some racks behind one address.
pub const DOWNLOADS: u32 = 256;
/// Time after which one address may start another download.
pub const DOWNLOAD_EVERY: Duration = Duration::from_millis(500);
/// Tunnels through which nodes download releases, in all: a node has six at a time.
pub const LENT: usize = 48;
/// How long a host may take to accept such a tunnel.
pub const LINE_OPEN: Duration = Duration::from_secs(10);
/// The longest life of such a tunnel: 150 MiB, the largest file of a release, at 128 kbit/s.
pub const LENT_FOR: Duration = Duration::from_secs(3 * 3_600);

/// Groups of sites that are read and verified at the same time when the relay starts.
pub const LOADING: usize = 16;
/// Sites of such a group. They share one job of the database and one thread.
pub const LOADING_GROUP: usize = 16;
/// Jobs that wait for the database. Whoever has another waits for room.
pub const DATABASE_QUEUE: usize = 4_096;
/// KiB of pages that SQLite keeps in memory at most.
pub const DATABASE_CACHE_KIB: i64 = 8 * 1024;
/// Pages in SQLite's write-ahead log, of 4 KiB each, before it copies them to the database's file.
pub const DATABASE_LOG_PAGES: i64 = 4_096;
/// Writes that share one transaction of SQLite. Reads wait for it.
pub const DATABASE_BATCH: usize = 256;
/// Connections of an instance to PostgreSQL, besides the one that listens: ten instances fit its default of 100.
pub const DATABASE_CONNECTIONS: usize = 8;
/// How long PostgreSQL may take for a connection or a statement before it counts as lost.
pub const DATABASE_DEADLINE: Duration = Duration::from_secs(15);
/// How long a host of PostgreSQL may take to connect before the next one is tried beside it.
pub const DATABASE_HEAD_START: Duration = Duration::from_millis(500);
/// How often old intents, sessions and nonces are deleted.
pub const SWEEP: Duration = Duration::from_secs(600);
/// How old the stored time of a session's last use may be. It spares a write for each request.
pub const SESSION_TOUCH: Duration = Duration::from_secs(60);
/// Open invitations that the owners of an org may make.
pub const INVITATIONS_ORG: usize = 100;
/// How long their invitations are valid.
pub const INVITATION_LIFE: Duration = Duration::from_secs(7 * 24 * 3_600);

/// How often an instance says that it runs, and looks for what notifications have missed. A key that was revoked at one
/// instance is out at all within 5 s.
pub const INSTANCE_CHECK: Duration = Duration::from_secs(2);
/// Time without a heartbeat after which others forget an instance and its links.
pub const INSTANCE_SILENCE: Duration = Duration::from_secs(10);
/// Notifications that wait to be sent or read. Further ones are dropped: the periodic check makes up for them.
pub const NOTES: usize = 8_192;
/// Bytes of one notification: PostgreSQL takes fewer than 8,000.
pub const NOTE_BYTES: usize = 7_900;
/// Sites whose links are stored in one transaction.
pub const PRESENCE_BATCH: usize = 128;
/// Connections of other instances whose handshake is not finished.
pub const PEER_GREETING: usize = 256;
/// How long another instance may take to open a stream.
pub const PEER_OPEN: Duration = Duration::from_secs(3);
/// How long a starting instance tries to reach itself at the address that the database sees.
pub const PEER_SELF_TEST: Duration = Duration::from_secs(1);

/// How often the relay looks whether one of its own alerts is due.
pub const NOTIFY_EVERY: Duration = Duration::from_secs(5);
/// Sites whose alerts are sent at the same time.
pub const NOTIFYING: usize = 64;
/// Channels of a site that the relay sends on.
pub const CHANNELS_SITE: usize = 16;

/// Pause after the first failure to get a certificate by ACME. It doubles up to an hour: Let's Encrypt allows five
/// failures an hour.
pub const ACME_RETRY: Duration = Duration::from_secs(120);
/// How often the certificate's age is looked at.
pub const ACME_CHECK: Duration = Duration::from_secs(3_600);
/// How long the authority may take to issue a certificate.
pub const ACME_DEADLINE: Duration = Duration::from_secs(180);

/// Fleets of an org.
pub const FLEETS_ORG: usize = 16;
/// MiB of a fleet's log and parts by default. Every instance keeps the log in memory.
pub const FLEET_MIB: u64 = 512;
/// How many times that quota a fleet may take with its archived entries and parts.
pub const FLEET_ARCHIVE_FACTOR: u64 = 64;
/// MiB by which changes of people, pauses and withdrawals may exceed that quota. Removals always fit.
pub const FLEET_RESERVE_MIB: u64 = 16;
/// MiB of the bundles of an org by default: about ten releases of Kubernetes.
pub const BUNDLE_MIB: u64 = 8_192;
/// Bytes of an entry with its parts: 16 KiB for each of 2,000 sites.
pub const FLEET_UPLOAD_BYTES: usize = 32 * 1024 * 1024;
/// Such uploads that are read at the same time. Requests below [`FLEET_SMALL_BYTES`] do not count.
pub const FLEET_UPLOADS: usize = 8;
/// Those of one org.
pub const FLEET_UPLOADS_ORG: usize = 2;
/// Bytes of an entry without parts, as JSON.
pub const FLEET_SMALL_BYTES: usize = 256 * 1024;
/// A page of a fleet log ends with the entry that takes it over this many bytes.
pub const FLEET_PAGE_BYTES: usize = 2 * 1024 * 1024;
/// Entries of one author that wait for approvals.
pub const PENDING_AUTHOR: usize = 16;
/// Orders of a fleet whose parts are kept in memory.
pub const CACHED_PARTS: usize = 8;
/// Bytes of the proof for a site's reports. A usual one has 3 KiB; after a restore it includes the trust log, as an attestation does.
pub const PROOF_BYTES: usize = qb_model::limits::ATTESTATION_BYTES;
/// Results of one response that are verified: more than a site has orders.
pub const RESULTS_SITE: usize = 512;
/// How long a site may take to receive and commit an offer.
pub const SYNC: Duration = Duration::from_secs(90);
/// A piece of a site's copy of the log ends with the entry that takes it over this many bytes.
pub const COPY_PIECE_BYTES: usize = 128 * 1024;
/// Sites of a fleet whose copies are filled at the same time, so that an upgrade of all does not delay orders.
pub const COPY_FILLS: usize = 8;
/// Shortest pause of a site that has to wait for those. Its id adds up to 25 s.
pub const COPY_WAIT: Duration = Duration::from_secs(10);
/// A copy begins anew once an owner's checkpoint is at least so many entries after its own.
pub const COPY_RENEWAL: u64 = 512;
/// For how long a site that does not store its copy gets no pieces.
pub const COPY_PAUSE: Duration = Duration::from_secs(3600);
/// How many sites of a fleet get the files of its archive.
pub const ARCHIVE_SITES: usize = 5;
/// For how long such a site may be offline before the next one takes its place.
pub const ARCHIVE_ABSENCE: Duration = Duration::from_hours(24);
/// How often it is asked for all files, of which it may have lost some.
pub const ARCHIVE_CHECK: Duration = Duration::from_hours(24);
/// Files of a fleet that are read from sites at the same time. Each is in memory, and one slow site must not stop the others.
pub const ARCHIVE_READS: usize = 2;
/// The pause of a site that has to wait for those. `qb fleet repair` gives up after three times as long.
pub const ARCHIVE_WAIT: Duration = Duration::from_secs(5);
/// How long one such read may take: the largest file at half a megabit a second.
pub const ARCHIVE_READ: Duration = Duration::from_mins(10);
/// First pause after an exchange with a site failed. It doubles each time.
pub const SYNC_RETRY: Duration = Duration::from_millis(500);
/// Longest such pause, so that a site which regains its leader soon gets a removal. On a fork it is [`SYNC_REST`].
pub const SYNC_RETRY_MAX: Duration = Duration::from_secs(30);
/// Longest pause between two exchanges with a site. Sites announce their changes, so this is only a fallback.
pub const SYNC_REST: Duration = Duration::from_secs(300);
/// Results that arrive within this time wake a waiting site once.
pub const RESULTS_GATHER: Duration = Duration::from_millis(200);
/// How far `?since=` reaches back, for writes that were not committed yet and for the clocks of other instances.
pub const REPORTS_OVERLAP: Duration = Duration::from_secs(2);
/// At rest, views of a fleet's sites are read this many times less often than [`REFRESH`]. That is longer than
/// the interval of their reports, each of which causes a read.
pub const FLEET_REFRESH_FACTOR: u32 = 30;
/// After a change, reads of views are spread over this time for each site of the fleet, since one order changes all.
pub const FLEET_REFRESH_SPREAD: Duration = Duration::from_millis(15);
/// Alerts are grouped until none was added for this fraction of [`DARK`]. That is one [`BEAT`], by which links that break
/// together are noticed apart.
pub const GROUP_DIVISOR: u32 = 6;

/// Sessions by single sign-on in one org, whose own provider can invent any number of people. When there are more, the one
/// that was idle longest ends.
pub const SSO_SESSIONS_ORG: usize = 10_000;
/// Clients of OpenID providers for which the relay remembers since when one org trusts them. A provider has two.
pub const SSO_CLIENTS_ORG: usize = 64;
/// Providers that `GET /v1/sso` lists: more than a person can choose from.
pub const SSO_PROVIDERS: usize = 16;
