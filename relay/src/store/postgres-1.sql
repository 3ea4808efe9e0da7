-- The tables of SQLite's schema, whose files explain them, and three that only instances need. Instances of two releases
-- share a database during an upgrade: later steps only add, and give every new column a default.

CREATE TABLE orgs (name TEXT COLLATE "C" PRIMARY KEY, made_ms BIGINT NOT NULL);

CREATE TABLE org_keys (
    org TEXT COLLATE "C" NOT NULL REFERENCES orgs (name) ON DELETE CASCADE,
    key BYTEA NOT NULL,
    from_file BIGINT NOT NULL DEFAULT 0,
    role TEXT NOT NULL,
    PRIMARY KEY (org, key)
);
CREATE INDEX org_keys_by_key ON org_keys (key);

CREATE TABLE invitations (hash BYTEA PRIMARY KEY, org TEXT NOT NULL, expires_ms BIGINT NOT NULL, role TEXT NOT NULL);

CREATE TABLE sites (
    id BYTEA PRIMARY KEY,
    org TEXT COLLATE "C" NOT NULL REFERENCES orgs (name),
    charter BYTEA NOT NULL,
    registration BYTEA NOT NULL,
    made_ms BIGINT NOT NULL,
    revision BIGINT NOT NULL DEFAULT 0
);

CREATE TABLE trust (
    site BYTEA NOT NULL REFERENCES sites (id) ON DELETE CASCADE,
    seq BIGINT NOT NULL,
    entry BYTEA NOT NULL,
    PRIMARY KEY (site, seq)
);

CREATE TABLE roster (
    site BYTEA NOT NULL REFERENCES sites (id) ON DELETE CASCADE,
    number BIGINT NOT NULL,
    log_time BIGINT NOT NULL,
    envelope BYTEA NOT NULL,
    PRIMARY KEY (site, number)
);

CREATE TABLE views (
    site BYTEA NOT NULL REFERENCES sites (id) ON DELETE CASCADE,
    part TEXT NOT NULL,
    json BYTEA NOT NULL,
    at_ms BIGINT NOT NULL,
    PRIMARY KEY (site, part)
);

CREATE TABLE outbox (
    org TEXT NOT NULL,
    site BYTEA NOT NULL REFERENCES sites (id) ON DELETE CASCADE,
    digest BYTEA NOT NULL,
    label TEXT NOT NULL,
    envelope BYTEA NOT NULL,
    queued_ms BIGINT NOT NULL,
    expires_ms BIGINT NOT NULL,
    gateway BYTEA,
    handed_ms BIGINT,
    said TEXT,
    is_done BIGINT NOT NULL DEFAULT 0,
    PRIMARY KEY (site, digest)
);
CREATE INDEX outbox_by_label ON outbox (site, label, queued_ms);
CREATE INDEX outbox_by_expiry ON outbox (expires_ms);
CREATE INDEX outbox_open ON outbox (site, expires_ms) WHERE is_done = 0;

CREATE TABLE receipts (
    site BYTEA NOT NULL REFERENCES sites (id) ON DELETE CASCADE,
    digest BYTEA NOT NULL,
    receipt BYTEA NOT NULL,
    at_ms BIGINT NOT NULL,
    is_final BIGINT NOT NULL,
    PRIMARY KEY (site, digest)
);
CREATE INDEX receipts_by_age ON receipts (site, at_ms);

CREATE TABLE sessions (
    hash BYTEA PRIMARY KEY,
    key BYTEA NOT NULL,
    admin TEXT NOT NULL,
    role TEXT NOT NULL,
    address TEXT,
    opened_ms BIGINT NOT NULL,
    used_ms BIGINT NOT NULL,
    is_ended BIGINT NOT NULL
);
CREATE INDEX sessions_by_key ON sessions (key);

CREATE TABLE used_nonces (nonce BYTEA PRIMARY KEY, expires_ms BIGINT NOT NULL);

CREATE TABLE channels (
    site BYTEA NOT NULL REFERENCES sites (id) ON DELETE CASCADE,
    name TEXT NOT NULL,
    channel BYTEA NOT NULL,
    ledger BYTEA,
    is_open BIGINT NOT NULL,
    PRIMARY KEY (site, name)
);

-- The relay's private key: one row.
CREATE TABLE relay_key (id BIGINT PRIMARY KEY CHECK (id = 1), seed BYTEA NOT NULL);

-- The running instances. Times are the database's, so their clocks need not agree.
CREATE TABLE instances (
    id BIGINT PRIMARY KEY,
    address TEXT NOT NULL,
    started TIMESTAMPTZ NOT NULL DEFAULT now(),
    seen TIMESTAMPTZ NOT NULL DEFAULT now()
);

-- What an instance holds of a site, as JSON: links, waiting nodes, incidents.
CREATE TABLE presence (
    site BYTEA NOT NULL REFERENCES sites (id) ON DELETE CASCADE,
    instance BIGINT NOT NULL REFERENCES instances (id) ON DELETE CASCADE,
    state BYTEA NOT NULL,
    PRIMARY KEY (site, instance)
);
CREATE INDEX presence_by_instance ON presence (instance);
