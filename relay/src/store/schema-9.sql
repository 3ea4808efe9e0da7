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
