-- What the relay has verified of each site, so that a start need not replay its logs. `state` is encoded at the feature level
-- `level`. `checksum` covers the row, and the trust log and roster that it follows from. Rows of both tables can be deleted
-- at any time.
CREATE TABLE snapshots (
    site BLOB PRIMARY KEY REFERENCES sites (id) ON DELETE CASCADE,
    level INTEGER NOT NULL,
    people BLOB,
    checksum BLOB NOT NULL,
    state BLOB NOT NULL
) STRICT;
CREATE INDEX snapshots_by_people ON snapshots (people);

-- The people of a fleet, once for all sites that have the same. `id` is the SHA-256 of `encoded`. No foreign key refers to it,
-- since a missing row only costs a replay, and must not fail a write.
CREATE TABLE snapshot_people (
    id BLOB PRIMARY KEY,
    encoded BLOB NOT NULL
) STRICT;
