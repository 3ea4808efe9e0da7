-- Intents and receipts are ordered by their arrival instead of their digest. New ones then share a page, so a transaction
-- writes a few pages instead of several for each of them.
CREATE TABLE new_outbox (
    org TEXT NOT NULL,
    site BLOB NOT NULL REFERENCES sites (id) ON DELETE CASCADE,
    digest BLOB NOT NULL,
    label TEXT NOT NULL,
    queued_ms INTEGER NOT NULL,
    expires_ms INTEGER NOT NULL,
    is_done INTEGER NOT NULL DEFAULT 0,
    gateway BLOB,
    handed_ms INTEGER,
    said TEXT,
    envelope BLOB NOT NULL,
    PRIMARY KEY (site, digest)
) STRICT;
INSERT INTO new_outbox
SELECT org, site, digest, label, queued_ms, expires_ms, is_done, gateway, handed_ms, said, envelope FROM outbox;
DROP TABLE outbox;
ALTER TABLE new_outbox RENAME TO outbox;
CREATE INDEX outbox_by_label ON outbox (site, label, queued_ms);
CREATE INDEX outbox_by_expiry ON outbox (expires_ms);
CREATE INDEX outbox_open ON outbox (site, expires_ms) WHERE is_done = 0;

CREATE TABLE new_receipts (
    site BLOB NOT NULL REFERENCES sites (id) ON DELETE CASCADE,
    digest BLOB NOT NULL,
    at_ms INTEGER NOT NULL,
    is_final INTEGER NOT NULL DEFAULT 0,
    receipt BLOB NOT NULL,
    PRIMARY KEY (site, digest)
) STRICT;
INSERT INTO new_receipts SELECT site, digest, at_ms, is_final, receipt FROM receipts;
DROP TABLE receipts;
ALTER TABLE new_receipts RENAME TO receipts;
CREATE INDEX receipts_by_age ON receipts (site, at_ms);

-- The same for views and audit records. Without a rowid, each of more than 1,000 bytes also took a page of its own.
CREATE TABLE new_views (
    site BLOB NOT NULL REFERENCES sites (id) ON DELETE CASCADE,
    part TEXT NOT NULL,
    at_ms INTEGER NOT NULL,
    json BLOB NOT NULL,
    PRIMARY KEY (site, part)
) STRICT;
INSERT INTO new_views SELECT site, part, at_ms, json FROM views;
DROP TABLE views;
ALTER TABLE new_views RENAME TO views;
