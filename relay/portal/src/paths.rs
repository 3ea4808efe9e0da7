//! The paths of the API for its clients. A test compares them with the router.

use std::fmt::Write as _;
use std::time::Duration;

/// `/healthz`.
pub const HEALTHZ: &str = "/healthz";
/// Login: GET reads the challenge, POST sends the signed login, DELETE ends the session.
pub const LOGIN: &str = "/v1/login";
/// The sites that a door serves.
pub const SITES: &str = "/v1/sites";

/// How to log in by single sign-on: at a site by its id, at an org's sites, or at whatever the door serves.
pub fn sso_logins(site: Option<&str>) -> String {
    site.map_or_else(|| "/v1/sso".to_owned(), |site| format!("/v1/sso?site={}", segment(site)))
}

/// The site.
pub fn site(site: &str) -> String {
    format!("{SITES}/{}", segment(site))
}

macro_rules! below_site {
    ($($(#[$doc:meta])* $name:ident $leaf:literal;)*) => {$(
        $(#[$doc])*
        pub fn $name(site: &str) -> String {
            format!(concat!("{}/", $leaf), self::site(site))
        }
    )*};
}

/// The file of a bundle, named by its digest.
pub fn bundle_file(site: &str, digest: &str) -> String {
    format!("{}/{digest}", bundles(site))
}

below_site! {
    /// All nodes.
    nodes "nodes";
    /// All clusters.
    clusters "clusters";
    /// All admins.
    admins "admins";
    /// POST makes an invitation link for a person.
    person_invitations "invitations";
    /// The keys of invited people that wait for an owner.
    join_requests "join-requests";
    /// The join tokens.
    tokens "tokens";
    /// All bundles; POST uploads one.
    bundles "bundles";
    /// The signed manifests of bundles and backup copies.
    manifests "manifests";
    /// The signed state without its history.
    state "state";
    /// Releases that nodes download for publishers: POST.
    downloads "downloads";
    /// The latest intents; POST submits one.
    intents "intents";
    /// Plans: POST.
    plan "plan";
    /// The preflight runs; POST starts one.
    preflight "preflight";
    /// Measurements of the site in the last hour.
    history "history";
    /// Alerts.
    alerts "alerts";
    /// Metrics.
    metrics "metrics";
    /// The head.
    head "head";
    /// The checkpoint that the voters signed.
    attestation "attestation";
    /// The charter.
    charter "charter";
    /// A backup; POST uploads one to restore from.
    backup "backup";
    /// Copies of clusters' backups.
    backups "backups";
    /// Schedule and targets of backups.
    backup_targets "backups/targets";
    /// Backups of volumes.
    volume_backups "backups/volumes";
    /// The channels for alerts.
    alert_channels "alerts/channels";
    /// Rules and silences of alerts.
    alert_rules "alerts/rules";
    /// Policies for maintenance and healing.
    care "care";
    /// The clusters that the caller may use.
    access "access";
    /// What a recovery would do.
    recovery "recovery";
    /// The agent packages that the door offers.
    packages "packages";
    /// The exchange between a relay and a site of a fleet: POST.
    fleet_sync "fleet";
}

/// A page of a site's copy of its fleet's log.
pub fn fleet_copy(site: &str, offset: u64) -> String {
    format!("{}/log?offset={offset}", fleet_sync(site))
}

/// The file of a bundle that a site has from its fleet, from `offset` bytes on.
pub fn fleet_bundle_at_site(site: &str, digest: &str, offset: u64) -> String {
    format!("{}/bundles/{digest}?offset={offset}", fleet_sync(site))
}

/// The fleets of the session's key; POST creates one.
pub const FLEETS: &str = "/v1/fleets";

macro_rules! below_fleet {
    ($($(#[$doc:meta])* $name:ident $leaf:literal;)*) => {$(
        $(#[$doc])*
        pub fn $name(fleet: &str) -> String {
            format!(concat!("{}/{}/", $leaf), FLEETS, segment(fleet))
        }
    )*};
}

below_fleet! {
    /// Appends to a fleet log: POST.
    fleet_append "log";
    /// A checkpoint of a fleet log; POST stores one.
    fleet_checkpoint "checkpoint";
    /// The entries that wait for approvals; POST adds one, or signatures to one.
    fleet_pending "pending";
    /// The latest reports of a fleet's sites.
    fleet_reports "reports";
    /// Membership proofs: POST.
    fleet_proofs "proofs";
    /// Registers sites that are not founded yet: POST.
    fleet_sites "sites";
    /// The state of a fleet's channels.
    fleet_channels "channels";
}

/// A fleet log from a sequence number on.
pub fn fleet_log(fleet: &str, from: u64) -> String {
    format!("{}?from={from}", fleet_append(fleet))
}

/// The parts with this Merkle root.
pub fn fleet_parts(fleet: &str, root: &str) -> String {
    format!("{FLEETS}/{}/parts/{}", segment(fleet), segment(root))
}

/// An entry that waits for approvals: DELETE.
pub fn fleet_pending_entry(fleet: &str, id: &str) -> String {
    format!("{}/{}", fleet_pending(fleet), segment(id))
}

/// The enrolment file.
pub fn enrolment(site: &str) -> String {
    format!("/enroll/{}", segment(site))
}

/// The agent package of a site at a relay: `qb-agent.deb`, `qb-agent.rpm`.
pub fn package(site: &str, file: &str) -> String {
    format!("/packages/{}/{}", segment(site), segment(file))
}

/// The vendor's agent package, which contains no site.
pub fn vendor_package(file: &str) -> String {
    format!("/packages/{}", segment(file))
}

/// A node, by name, key, or the beginning of either.
pub fn node(site: &str, node: &str) -> String {
    format!("{}/{}", nodes(site), segment(node))
}

/// The last lines of a node's services.
pub fn node_logs(site: &str, name: &str) -> String {
    format!("{}/logs", node(site, name))
}

/// The workloads of a cluster.
pub fn workloads(site: &str, name: &str) -> String {
    format!("{}/workloads", cluster(site, name))
}

/// Measurements of a node in the last hour.
pub fn node_history(site: &str, name: &str) -> String {
    format!("{}/history", node(site, name))
}

/// A preflight run by its id; `latest` is the newest.
pub fn preflight_run(site: &str, run: &str) -> String {
    format!("{}/{}", preflight(site), segment(run))
}

/// A cluster.
pub fn cluster(site: &str, name: &str) -> String {
    format!("{}/{}", clusters(site), segment(name))
}

/// The tunnel to a cluster's API server.
pub fn tunnel(site: &str, name: &str) -> String {
    format!("{}/tunnel", cluster(site, name))
}

/// Submits an intent and waits up to `wait` for its outcome.
pub fn submit(site: &str, wait: Duration) -> String {
    format!("{}{}", intents(site), wait_query(wait))
}

/// An intent by digest or id. Waits up to `wait` for its outcome.
pub fn intent(site: &str, key: &str, wait: Duration) -> String {
    format!("{}/{}{}", intents(site), segment(key), wait_query(wait))
}

/// Events after a number, or new events only.
pub fn events(site: &str, after: Option<u64>) -> String {
    let query = after.map(|n| format!("?after={n}")).unwrap_or_default();
    format!("{}/events{query}", self::site(site))
}

/// Audit records from a number on.
pub fn audit(site: &str, from: u64, limit: u32) -> String {
    format!("{}/audit?from={from}&limit={limit}", self::site(site))
}

/// The same, with archived records. Doors before 0.4 refuse it as a bad field.
pub fn audit_archive(site: &str, from: u64, limit: u32) -> String {
    audit(site, from, limit) + "&archive=true"
}

/// The path of [`attestation`] or [`state`], for a client that has the trust log with this digest. Doors before 0.4 send
/// the log all the same.
pub fn without_log(path: &str, known: Option<qb_model::Digest>) -> String {
    known.map_or_else(|| path.to_owned(), |digest| format!("{path}?trust_log={digest}"))
}

/// `?wait=10s`; empty if `wait` is zero.
fn wait_query(wait: Duration) -> String {
    match wait.as_millis() {
        0 => String::new(),
        ms if ms % 1_000 == 0 => format!("?wait={}s", ms / 1_000),
        ms => format!("?wait={ms}ms"),
    }
}

/// One segment of a path. All special characters are escaped, so that no input can lead to another path.
fn segment(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        let plain = byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'~');
        // A dot is allowed, but `.` and `..` alone would change the path.
        if plain || (byte == b'.' && text.bytes().any(|b| b != b'.')) {
            out.push(byte as char);
        } else {
            // Writing to a String cannot fail.
            let _ = write!(out, "%{byte:02X}");
        }
    }
    out
}
