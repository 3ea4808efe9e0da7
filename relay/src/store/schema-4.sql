-- Grows whenever the site's org, trust log, roster or links change: other instances find by it what they have missed.
ALTER TABLE sites ADD COLUMN revision INTEGER NOT NULL DEFAULT 0;

-- Whether the final receipt has come. Queries for what waits skip these rows, which are most.
ALTER TABLE outbox ADD COLUMN is_done INTEGER NOT NULL DEFAULT 0;
UPDATE outbox SET is_done = 1
WHERE EXISTS (SELECT 1 FROM receipts r WHERE r.site = outbox.site AND r.digest = outbox.digest AND r.is_final = 1);
CREATE INDEX outbox_open ON outbox (site, expires_ms) WHERE is_done = 0;

-- Keys that were there before roles have founded their orgs, or were named by the operator.
ALTER TABLE org_keys ADD COLUMN role TEXT NOT NULL DEFAULT 'owner';
ALTER TABLE invitations ADD COLUMN role TEXT NOT NULL DEFAULT 'owner';
CREATE INDEX org_keys_by_key ON org_keys (key);

-- Only the token's SHA-256 is stored. A session that somebody ended stays until it expires, so that all instances see why.
CREATE TABLE sessions (
    hash BLOB PRIMARY KEY,
    key BLOB NOT NULL,
    admin TEXT NOT NULL,
    role TEXT NOT NULL,
    address TEXT,
    opened_ms INTEGER NOT NULL,
    used_ms INTEGER NOT NULL,
    is_ended INTEGER NOT NULL
) STRICT, WITHOUT ROWID;
CREATE INDEX sessions_by_key ON sessions (key);

CREATE TABLE used_nonces (
    nonce BLOB PRIMARY KEY,
    expires_ms INTEGER NOT NULL
) STRICT, WITHOUT ROWID;

-- Channels on which a site has the relay send its own alerts. Both documents are JSON.
CREATE TABLE channels (
    site BLOB NOT NULL REFERENCES sites (id) ON DELETE CASCADE,
    name TEXT NOT NULL,
    channel BLOB NOT NULL,
    ledger BLOB,
    is_open INTEGER NOT NULL,
    PRIMARY KEY (site, name)
) STRICT, WITHOUT ROWID;
