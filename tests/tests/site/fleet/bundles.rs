//! Bundles reach the sites of a fleet through the relay or from a mirror.

use anyhow::{Context as _, Result, ensure};
use qb_tests::kubernetes::sham_folder;
use qb_tests::wait::eventually;

use super::{Fleet, SOON};

/// Builds `k8s.qbb` of about so many MiB, and returns its digest.
pub(super) fn build(fleet: &Fleet, mib: usize) -> Result<String> {
    sham_folder(&fleet.dir.join("files"), (mib << 20).max(1_000))?;
    fleet.shell(
        "qb --site lyon bundle build --driver kubeadm --version 1.36.2 --from files -o k8s.qbb >digest",
    )?;
    Ok(std::fs::read_to_string(fleet.dir.join("digest"))?.trim().to_owned())
}

#[test]
fn a_large_bundle_comes_from_the_relay_and_is_resumed_from_a_mirror() {
    Fleet::test(130, |fleet| {
        fleet.join("lyon", 1, &["line=slow"])?;
        fleet.join("nice", 1, &["line=fast"])?;
        let digest = build(fleet, 50)?;
        fleet.shell(
            "cp k8s.qbb bad.qbb; printf damaged | dd of=bad.qbb bs=1 seek=3000000 conv=notrunc
            if qb fleet bundle push bad.qbb; then exit 1; fi
            qb bundle push k8s.qbb --all-sites
            qb fleet bundle list | grep ' complete '
            qb cluster create prod --bundle k8s.qbb --sites line=fast -y --wait=60s",
        )?;
        let (file, mirror) = (fleet.dir.join("k8s.qbb"), fleet.dir.join("mirror"));
        let stored = fleet.site("nice")?.agents[0].state.join(format!("blobs/{digest}.qbb"));
        ensure!(std::fs::read(stored)? == std::fs::read(&file)?, "the copy of nice differs");

        // At its limit, lyon needs 21 s. It loses power in the middle, and then finds the bundle only on a mirror.
        fleet.shell(
            "qb cluster create prod --version 1.36.2 --sites line=slow --bandwidth 20mbit -y --no-wait",
        )?;
        let lyon = fleet.site("lyon")?;
        let map = lyon.agents[0].state.join(format!("blobs/{digest}.map"));
        let has_chunk = || std::fs::read(&map)?.into_iter().find(|bits| *bits != 0).context("it has none");
        eventually(2 * SOON, "lyon has a chunk", has_chunk)?;
        lyon.kill();
        fleet.shell(&format!(
            "qb cluster create next --version 1.36.2 --sites line=slow -y --no-wait
            qb fleet bundle remove {digest}; test -z \"$(qb fleet bundle list -o name)\"
            mkdir mirror; mv k8s.qbb mirror/{digest}.qbb"
        ))?;
        let lyon = fleet.site("lyon")?;
        lyon.agents[0].options.push(format!("--bundle-mirror={}", mirror.display()));
        lyon.start()?;
        eventually(2 * SOON, "lyon has the cluster", || lyon.cluster("prod"))?;
        let log = std::fs::read_to_string(&lyon.agents[0].log)?;
        let last = log.lines().rfind(|line| line.contains("downloading a bundle")).context("no download")?;
        ensure!(!last.contains("of which 0 of"), "the download started again: {last}");
        Ok(())
    });
}

#[test]
fn an_id_names_only_a_bundle_of_a_known_publisher() {
    Fleet::test(135, |fleet| {
        fleet.join("lyon", 1, &[])?;
        let digest = build(fleet, 1)?;
        let id = digest.parse::<qb_model::Digest>()?.short();
        fleet.shell(&format!(
            r#"qb fleet bundle push k8s.qbb
            create() {{ qb cluster create prod --bundle="$1" --all-sites -y --no-wait; }}
            fails 2 'has 8 digits' create $(echo {id} | cut -c1-4)
            mv keys/lyon-publisher.key .
            fails 3 'does not accept the publisher' create {id}
            mv lyon-publisher.key keys
            create {id}"#
        ))
    });
}

#[test]
fn a_large_push_to_one_site_goes_through_the_relay_and_is_resumed() {
    Fleet::test(131, |fleet| {
        fleet.join("lyon", 1, &[])?;
        let digest = build(fleet, 50)?;
        fleet.shell(
            r#"qb --site lyon bundle trust shop "$(qb key export-public lyon-publisher)" -y
            cp k8s.qbb bad.qbb; printf damaged | dd of=bad.qbb bs=1 seek=3000000 conv=notrunc
            push() { qb --site lyon --door "relay:$RELAY" bundle push "$@"; }
            if push bad.qbb --bandwidth 100mbit; then exit 1; fi
            fails 0 'Continuing an earlier upload' push k8s.qbb
            fails 0 'The site has bundle' push k8s.qbb"#,
        )?;
        let stored = fleet.site("lyon")?.agents[0].state.join(format!("blobs/{digest}.qbb"));
        ensure!(std::fs::read(stored)? == std::fs::read(fleet.dir.join("k8s.qbb"))?, "the copy differs");
        Ok(())
    });
}
