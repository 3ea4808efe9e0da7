-- The table of schema-8.sql, which explains it.

CREATE TABLE fleet_removals (
    fleet BYTEA NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    site BYTEA NOT NULL,
    PRIMARY KEY (site, fleet)
);
