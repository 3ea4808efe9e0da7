-- `entries` and `results` count rows of the tables below: other instances find by them what they have missed.
-- `bytes` is the size of entries and parts. `alerts` holds the groups of firing alerts, as JSON.
CREATE TABLE fleets (
    id BLOB PRIMARY KEY,
    org TEXT NOT NULL REFERENCES orgs (name) ON DELETE CASCADE,
    made_ms INTEGER NOT NULL,
    entries INTEGER NOT NULL,
    results INTEGER NOT NULL,
    bytes INTEGER NOT NULL,
    alerts BLOB
) STRICT;

CREATE TABLE fleet_entries (
    fleet BLOB NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    seq INTEGER NOT NULL,
    envelope BLOB NOT NULL,
    PRIMARY KEY (fleet, seq)
) STRICT;

CREATE TABLE fleet_parts (
    fleet BLOB NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    root BLOB NOT NULL,
    parts BLOB NOT NULL,
    PRIMARY KEY (fleet, root)
) STRICT;

-- Entries that wait for approvals.
CREATE TABLE fleet_pending (
    fleet BLOB NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    digest BLOB NOT NULL,
    envelope BLOB NOT NULL,
    PRIMARY KEY (fleet, digest)
) STRICT;

-- Signed results of rollouts, numbered from 1 as they arrived. They are deleted when their order expires.
CREATE TABLE fleet_results (
    fleet BLOB NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    number INTEGER NOT NULL,
    result BLOB NOT NULL,
    expires_ms INTEGER NOT NULL,
    PRIMARY KEY (fleet, number)
) STRICT;

-- What was sent on each channel of a fleet, as JSON.
CREATE TABLE fleet_ledgers (
    fleet BLOB NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    name TEXT NOT NULL,
    ledger BLOB NOT NULL,
    PRIMARY KEY (fleet, name)
) STRICT;

-- The latest report of each site. `alerts` repeats its alerts as JSON, and is null if there are none.
-- `no_voter_ms` says since when its gateways have reached no voter.
CREATE TABLE fleet_reports (
    site BLOB PRIMARY KEY REFERENCES sites (id) ON DELETE CASCADE,
    fleet BLOB NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    at_ms INTEGER NOT NULL,
    alerts BLOB,
    no_voter_ms INTEGER,
    proof_digest BLOB NOT NULL,
    report TEXT NOT NULL,
    proof TEXT NOT NULL
) STRICT;
CREATE INDEX fleet_reports_by_fleet ON fleet_reports (fleet);

-- Only the token's SHA-256 is stored, with the key of the owner who created it.
CREATE TABLE metrics_tokens (
    org TEXT PRIMARY KEY REFERENCES orgs (name) ON DELETE CASCADE,
    hash BLOB NOT NULL UNIQUE,
    key BLOB NOT NULL
) STRICT;

-- Bundles that sites of a fleet download. An upload is complete when `received` equals `size`.
CREATE TABLE bundles (
    fleet BLOB NOT NULL,
    digest BLOB NOT NULL,
    org TEXT NOT NULL REFERENCES orgs (name) ON DELETE CASCADE,
    size INTEGER NOT NULL,
    received INTEGER NOT NULL,
    sha256 BLOB NOT NULL,
    PRIMARY KEY (fleet, digest)
) STRICT;

CREATE TABLE bundle_pieces (
    fleet BLOB NOT NULL,
    digest BLOB NOT NULL,
    number INTEGER NOT NULL,
    bytes BLOB NOT NULL,
    PRIMARY KEY (fleet, digest, number),
    FOREIGN KEY (fleet, digest) REFERENCES bundles (fleet, digest) ON DELETE CASCADE
) STRICT;
