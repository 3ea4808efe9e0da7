-- The changes of schema-10.sql, which explains them.

CREATE TABLE snapshots (
    site BYTEA PRIMARY KEY REFERENCES sites (id) ON DELETE CASCADE,
    level BIGINT NOT NULL,
    people BYTEA,
    checksum BYTEA NOT NULL,
    state BYTEA NOT NULL
);
CREATE INDEX snapshots_by_people ON snapshots (people);

CREATE TABLE snapshot_people (
    id BYTEA PRIMARY KEY,
    encoded BYTEA NOT NULL
);
