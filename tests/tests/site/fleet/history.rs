//! A fleet that has deployed many times. The clusters have no nodes, so nothing is applied here.

use anyhow::{Result, ensure};
use qb_tests::wait::eventually;

use super::{Fleet, SOON};

/// `put FILE` deploys to all sites. `manifest VERSION KIB` prints one of about that size.
pub(super) const TOOLS: &str = r#"put() { qb cluster addon set prod shop -f $1 --all-sites -y --no-wait; }
    manifest() { printf 'apiVersion: v1\nkind: ConfigMap\nmetadata: {name: shop}\ndata:\n  version: "%s"\n  text: |\n' $1
        head -c $(($2 * 720)) /dev/urandom | base64 | sed 's/^/    /'; }
    "#;

/// Two sites with the cluster `prod`, of which `nice` is off.
pub(super) fn with_dark_site(fleet: &mut Fleet) -> Result<()> {
    fleet.join("lyon", 1, &[])?;
    fleet.join("nice", 1, &[])?;
    super::bundles::build(fleet, 0)?;
    fleet.shell("qb cluster create prod --bundle k8s.qbb --all-sites -y --wait=60s")?;
    fleet.site("nice")?.kill();
    Ok(())
}

/// Starts `nice`, and waits until it has the last order and runs the same as `lyon`.
pub(super) fn comes_back(fleet: &mut Fleet) -> Result<()> {
    fleet.site("nice")?.start()?;
    fleet.shell("qb fleet order show $(qb fleet order list -o name | sort -n | tail -n 1) --wait=120s")?;
    eventually(SOON, "both report the same version", || {
        let status = fleet.qb.json(&["fleet", "status"])?;
        let [one, other] =
            [0, 1].map(|site| &status["sites"][site]["report"]["clusters"][0]["addons"]["shop"]);
        ensure!(one.is_object() && one == other, "{status}");
        Ok(())
    })
}

#[test]
fn a_full_relay_loses_only_bundles_that_no_site_needs() {
    Fleet::test(240, |fleet| {
        fleet.relay.restart_with_settings("[quota]\nbundle_mib = 2\n")?;
        with_dark_site(fleet)?;
        fleet.shell(&format!(
            r#"{TOOLS}export HOME=$PWD
            for version in $(seq 24); do manifest $version 60 >shop.yaml; put shop.yaml 2>>puts || {{ cat puts >&2; exit 1; }}; done
            grep 'Deleted [0-9]* old bundles' puts
            qb fleet bundle list >list; cat list >&2
            test $(grep -c 'addon-shop .* order [0-9]' list) -ge 8; grep 'kubeadm .* 2 clusters' list"#
        ))?;
        comes_back(fleet)
    });
}

#[test]
fn a_site_that_missed_250_deployments_runs_the_newest() {
    Fleet::test(241, |fleet| {
        with_dark_site(fleet)?;
        fleet.shell(&format!(
            "{TOOLS}export HOME=$PWD; for version in $(seq 250); do manifest $version 26 >shop.yaml; put shop.yaml 2>/dev/null; done"
        ))?;
        comes_back(fleet)
    });
}
