//! A site with a history under an earlier release joins a fleet.

use anyhow::{Result, ensure};
use qb_tests::wait::eventually;

use super::change::CLUSTER;
use super::{Mixed, SOON};

/// Creates the fleet where the relay knows fleets. If the old agents do not, the site cannot join yet, and `qb` says why.
pub(super) fn before_upgrade(mixed: &mut Mixed) -> Result<()> {
    let knows_fleets = mixed.release.feature_level() >= 3;
    if mixed.old != 0 && !knows_fleets {
        return Ok(());
    }
    let (qb, url, key) = (mixed.qb(1 - mixed.old), mixed.relay.url(), mixed.relay.key.to_string());
    qb.ok(&["fleet", "create", "acme", "--relay", &url, "--relay-key", &key, "--admin", "mira", "-y"])?;
    if knows_fleets {
        return obeys_both(mixed);
    }
    let refusal = qb.run(&["fleet", "join", "lyon", "-y"])?.ended(3)?.stderr;
    ensure!(refusal.contains("are too old"), "{refusal}");
    Ok(())
}

/// The site joins with nodes of both releases. Each command line signs an order of the fleet, and the other verifies it.
fn obeys_both(mixed: &mut Mixed) -> Result<()> {
    mixed.qb(mixed.old).ok(&["fleet", "join", "lyon", "--label", "region=south", "-y"])?;
    for (kind, minutes) in [(0, 30), (1, 120)] {
        let every = format!("--every={minutes}m");
        mixed.qb(kind).ok(&["backup", "schedule", &every, "--all-sites", "--wait=1m", "-y"])?;
        mixed.settled()?;
        let other = mixed.qb(1 - kind);
        other.ok(&["fleet", "audit"])?;
        let shown = other.json(&["backup", "schedule"])?;
        ensure!(shown["schedule"]["every_minutes"] == minutes, "{shown}");
    }
    mixed.verified().map(drop)
}

/// The upgraded site joins with its nodes and its cluster, unless it has already. It obeys a person whom only the fleet has
/// added, and drops that person again.
pub(super) fn joins(mixed: &mut Mixed) -> Result<()> {
    let qb = mixed.qb(1 - mixed.old);
    if mixed.release.feature_level() < 3 {
        qb.ok(&["fleet", "join", "lyon", "--label", "region=south", "-y"])?;
    }

    qb.ok(&["key", "new", "jon", "--no-passphrase"])?;
    let public = qb.ok(&["key", "export-public", "jon"])?.stdout;
    qb.ok(&[
        "fleet",
        "admin",
        "add",
        "jon",
        "--role",
        "owner",
        "--public-key",
        public.trim(),
        "--wait=1m",
        "-y",
    ])?;
    mixed.serves(3)?;
    let confirm = format!("acme/{CLUSTER}");
    qb.ok(&[
        "--key",
        "jon",
        "cluster",
        "delete",
        CLUSTER,
        "--sites",
        "region=south",
        "--confirm",
        &confirm,
        "--wait=1m",
    ])?;
    eventually(SOON, "the nodes have carried out the fleet's order", || {
        let nodes = mixed.site.nodes()?;
        ensure!(nodes.iter().all(|node| node.state == "pool"), "{nodes:?}");
        Ok(())
    })?;

    qb.ok(&["fleet", "admin", "remove", "jon", "--confirm", "jon", "--wait=1m"])?;
    mixed.settled()?;
    let admins = qb.ok(&["admin", "list", "-o", "name"])?.stdout;
    ensure!(admins.contains("mira") && !admins.contains("jon"), "{admins}");
    qb.ok(&["audit", "verify"]).map(drop)
}
