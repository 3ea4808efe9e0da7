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

CREATE TABLE trust_shared (
    id BYTEA PRIMARY KEY,
    previous BYTEA REFERENCES trust_shared (id) DEFERRABLE INITIALLY DEFERRED,
    number BIGINT NOT NULL,
    digest BYTEA NOT NULL,
    envelope BYTEA NOT NULL
);
CREATE INDEX trust_shared_by_previous ON trust_shared (previous);

CREATE TABLE trust_places (
    site BYTEA PRIMARY KEY REFERENCES sites (id) ON DELETE CASCADE,
    newest BYTEA NOT NULL REFERENCES trust_shared (id),
    entries BIGINT NOT NULL,
    next_seq BIGINT NOT NULL,
    places BYTEA NOT NULL
);
CREATE INDEX trust_places_by_newest ON trust_places (newest);

-- 0 for an instance of release 0.3 or earlier, which reads only `trust`. While one runs, no entries are shared.
ALTER TABLE instances ADD COLUMN reads_shared BIGINT NOT NULL DEFAULT 0;
