//! A fleet compacts its people while one of its sites has agents of 0.3.

use anyhow::{Result, ensure};
use qb_tests::releases;
use qb_tests::wait::eventually;

use super::{LATE, Mixed, SOON, grow};

#[test]
fn a_site_that_a_forced_compaction_left_behind_follows_again_after_its_upgrade() -> Result<()> {
    let Some(release) = releases::previous()?.filter(|release| release.feature_level() == 3) else {
        return Ok(());
    };
    let mut mixed = Mixed::new(167, &release, 0)?;
    compact_and_upgrade(&mut mixed).map_err(|error| error.context(mixed.site.tails(25)))
}

fn compact_and_upgrade(mixed: &mut Mixed) -> Result<()> {
    grow::found(mixed)?;
    let (qb, url, key) = (mixed.qb(1), mixed.relay.url(), mixed.relay.key.to_string());
    let add = |name: &str, wait: &str| {
        qb.ok(&["key", "new", name, "--no-passphrase"])?;
        let public = format!("--public-key={}", qb.ok(&["key", "export-public", name])?.stdout.trim());
        qb.ok(&["fleet", "admin", "add", name, "--role=operator", &public, wait, "-y"])
    };
    let admins = || qb.ok(&["admin", "list", "-o", "name"]).map(|ran| ran.stdout);
    qb.ok(&["fleet", "create", "acme", "--relay", &url, "--relay-key", &key, "--admin", "mira", "-y"])?;
    qb.ok(&["fleet", "join", "lyon", "-y"])?;
    add("jon", "--wait=1m")?;

    eventually(SOON, "the compaction is refused", || {
        let said = qb.run(&["fleet", "admin", "compact", "--plan"])?.ended(3)?.stderr;
        ensure!(said.contains("lyon") && said.contains("--force"), "{said}");
        Ok(())
    })?;
    qb.ok(&["fleet", "admin", "compact", "--force", "--no-wait", "-y"])?;
    add("eve", "--no-wait")?;
    qb.ok(&["fleet", "admin", "remove", "jon", "--confirm", "jon", "--no-wait"])?;
    // The site still takes its own orders, such as the one that upgrades it.
    qb.ok(&["node", "label", "node-1", "behind=yes", "-y"])?;
    let before = admins()?;
    ensure!(before.contains("jon") && !before.contains("eve"), "{before}");

    let new = mixed.kinds[1].agent.clone();
    let founder = mixed.site.agent("node-1")?;
    founder.stop()?;
    founder.program = new;
    mixed.site.start_one("node-1")?;
    eventually(LATE, "the site has the changes after the compaction", || {
        let after = admins()?;
        ensure!(after.contains("eve") && !after.contains("jon"), "{after}");
        Ok(())
    })?;
    qb.ok(&["audit", "verify"]).map(drop)
}
