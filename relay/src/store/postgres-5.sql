-- The changes of schema-9.sql, which explains them.

ALTER TABLE fleets ADD COLUMN live BYTEA;
ALTER TABLE fleets ADD COLUMN live_seq BIGINT NOT NULL DEFAULT 0;
ALTER TABLE fleets ADD COLUMN archived BIGINT NOT NULL DEFAULT 0;

CREATE TABLE fleet_checkpoints (
    fleet BYTEA NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    key BYTEA NOT NULL,
    seq BIGINT NOT NULL,
    envelope BYTEA NOT NULL,
    live BYTEA NOT NULL,
    PRIMARY KEY (fleet, key)
);

CREATE INDEX fleet_results_by_expiry ON fleet_results (expires_ms);
