//! Structs that have more fields than an earlier release knew, whatever crate they are in.

/// Up to feature level `level`, the struct `name` has its first `fields` fields.
struct Grown {
    name: &'static str,
    level: u32,
    fields: usize,
}

const fn until(level: u32, name: &'static str, fields: usize) -> Grown {
    Grown { name, level, fields }
}

/// One row for each struct and level at which it had fewer fields than now. Names are serde's: two structs of one
/// name that both grow need `#[serde(rename)]`, which changes no bytes.
const GROWN: [Grown; 23] = [
    until(2, "TrustState", 9),
    until(2, "TrustMembers", 10),
    until(3, "TrustMembers", 12),
    until(3, "People", 9),
    until(1, "SiteState", 26),
    until(2, "SiteState", 28),
    until(2, "Cluster", 22),
    until(3, "StoredReplay", 2),
    until(1, "Unit", 4),
    until(1, "Backup", 5),
    until(1, "NodeRecord", 18),
    until(1, "NodeReport", 20),
    until(1, "ReceivedReport", 2),
    until(1, "Beat", 1),
    until(1, "UnitHealth", 5),
    until(1, "Upkeep", 5),
    until(1, "Open", 25),
    until(1, "Privileged", 7),
    until(1, "BindingsRequest", 2),
    until(1, "CredentialRequest", 4),
    until(1, "RemovalRequest", 2),
    until(1, "BlobRequest", 2),
    until(1, "BlobAnswer", 5),
];

/// How many of its `all` fields a struct has at a feature level.
pub(super) fn fields_at(level: u32, name: &str, all: usize) -> usize {
    let rows = GROWN.iter().filter(|row| row.level >= level && row.name == name);
    rows.min_by_key(|row| row.level).map_or(all, |row| row.fields)
}
