-- The tables of schema-5.sql, which explains them.

CREATE TABLE fleets (
    id BYTEA PRIMARY KEY,
    org TEXT COLLATE "C" NOT NULL REFERENCES orgs (name) ON DELETE CASCADE,
    made_ms BIGINT NOT NULL,
    entries BIGINT NOT NULL,
    results BIGINT NOT NULL,
    bytes BIGINT NOT NULL,
    alerts BYTEA
);

CREATE TABLE fleet_entries (
    fleet BYTEA NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    seq BIGINT NOT NULL,
    envelope BYTEA NOT NULL,
    PRIMARY KEY (fleet, seq)
);

CREATE TABLE fleet_parts (
    fleet BYTEA NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    root BYTEA NOT NULL,
    parts BYTEA NOT NULL,
    PRIMARY KEY (fleet, root)
);

CREATE TABLE fleet_pending (
    fleet BYTEA NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    digest BYTEA NOT NULL,
    envelope BYTEA NOT NULL,
    PRIMARY KEY (fleet, digest)
);

CREATE TABLE fleet_results (
    fleet BYTEA NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    number BIGINT NOT NULL,
    result BYTEA NOT NULL,
    expires_ms BIGINT NOT NULL,
    PRIMARY KEY (fleet, number)
);

CREATE TABLE fleet_ledgers (
    fleet BYTEA NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    name TEXT NOT NULL,
    ledger BYTEA NOT NULL,
    PRIMARY KEY (fleet, name)
);

CREATE TABLE fleet_reports (
    site BYTEA PRIMARY KEY REFERENCES sites (id) ON DELETE CASCADE,
    fleet BYTEA NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    at_ms BIGINT NOT NULL,
    alerts BYTEA,
    no_voter_ms BIGINT,
    proof_digest BYTEA NOT NULL,
    report TEXT NOT NULL,
    proof TEXT NOT NULL
);
CREATE INDEX fleet_reports_by_fleet ON fleet_reports (fleet);

CREATE TABLE metrics_tokens (
    org TEXT COLLATE "C" PRIMARY KEY REFERENCES orgs (name) ON DELETE CASCADE,
    hash BYTEA NOT NULL UNIQUE,
    key BYTEA NOT NULL
);

CREATE TABLE bundles (
    fleet BYTEA NOT NULL,
    digest BYTEA NOT NULL,
    org TEXT COLLATE "C" NOT NULL REFERENCES orgs (name) ON DELETE CASCADE,
    size BIGINT NOT NULL,
    received BIGINT NOT NULL,
    sha256 BYTEA NOT NULL,
    PRIMARY KEY (fleet, digest)
);

CREATE TABLE bundle_pieces (
    fleet BYTEA NOT NULL,
    digest BYTEA NOT NULL,
    number BIGINT NOT NULL,
    bytes BYTEA NOT NULL,
    PRIMARY KEY (fleet, digest, number),
    FOREIGN KEY (fleet, digest) REFERENCES bundles (fleet, digest) ON DELETE CASCADE
);
