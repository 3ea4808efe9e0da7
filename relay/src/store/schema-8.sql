-- Sites that were removed from the relay while a fleet listed them. The list does not register them again.
CREATE TABLE fleet_removals (
    fleet BLOB NOT NULL REFERENCES fleets (id) ON DELETE CASCADE,
    site BLOB NOT NULL,
    PRIMARY KEY (site, fleet)
) STRICT;
