-- `fleet_entries` and `fleet_parts` are a fleet's archive: a relay that starts reads only the entries that `live` lists, and
-- those after `live_seq`. `live` holds their sequence numbers, and is null while nothing is archived. `archived` is the part
-- of `bytes` that those entries and their parts did not need.
ALTER TABLE fleets ADD COLUMN live BLOB;
ALTER TABLE fleets ADD COLUMN live_seq INTEGER NOT NULL DEFAULT 0;
ALTER TABLE fleets ADD COLUMN archived INTEGER NOT NULL DEFAULT 0;

-- The newest checkpoint of each key, with the sequence numbers of the entries that it names.
CREATE TABLE fleet_checkpoints (
    fleet BLOB NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    key BLOB NOT NULL,
    seq INTEGER NOT NULL,
    envelope BLOB NOT NULL,
    live BLOB NOT NULL,
    PRIMARY KEY (fleet, key)
) STRICT;

-- A result expires with its order, so this finds the results of one order.
CREATE INDEX fleet_results_by_expiry ON fleet_results (expires_ms);

-- A fleet's changes of people are in the trust log of each of its sites, and are stored once. `id` is the SHA-256 of
-- `previous`, `digest` and `envelope`, so it names a whole sequence. `number` counts from 0 along that sequence.
CREATE TABLE trust_shared (
    id BLOB PRIMARY KEY,
    previous BLOB REFERENCES trust_shared (id) DEFERRABLE INITIALLY DEFERRED,
    number INTEGER NOT NULL,
    digest BLOB NOT NULL,
    envelope BLOB NOT NULL
) STRICT;
CREATE INDEX trust_shared_by_previous ON trust_shared (previous);

-- The `entries` shared entries of a site, up to `newest`; they have no row in `trust`. `places` says where and when the site
-- applied each. `next_seq` is the `seq` that follows the newest.
CREATE TABLE trust_places (
    site BLOB PRIMARY KEY REFERENCES sites (id) ON DELETE CASCADE,
    newest BLOB NOT NULL REFERENCES trust_shared (id),
    entries INTEGER NOT NULL,
    next_seq INTEGER NOT NULL,
    places BLOB NOT NULL
) STRICT;
CREATE INDEX trust_places_by_newest ON trust_places (newest);
