//! Of a new release, only what a site lacks crosses its line, and that is compressed.

use std::ops::Range;

use anyhow::{Result, ensure};
use qb_tests::kubernetes::sham_folder;
use qb_tests::meter::Meter;
use qb_tests::small_release::noise;

use super::Fleet;

const MIB: usize = 1 << 20;
/// MiB to a site without bundles: all but the kubelet, which shrinks to nothing.
const ALL: Range<u64> = 13..14;
/// MiB to a site with an earlier release: the new layer, and the chunks that it and the kubelet share with others.
const CHANGES: Range<u64> = 1..5;

/// Builds `PATCH.qbb`. Its kubelet of 8 MiB and a layer of 1 MiB are new. A layer in the same archive and another file,
/// of 6 MiB each, are those of every release, but at other offsets.
fn build(fleet: &Fleet, patch: u8) -> Result<()> {
    let files = fleet.dir.join("files");
    sham_folder(&files, 1_000)?;
    let mut kubelet = std::fs::read(files.join("bin/kubelet"))?;
    kubelet.extend(vec![patch; 8 * MIB + 1_000 * usize::from(patch)]);
    std::fs::write(files.join("bin/kubelet"), kubelet)?;
    let mut archive = tar::Builder::new(Vec::new());
    for (seed, size) in [(100, 6 * MIB), (patch, MIB)] {
        let mut header = tar::Header::new_gnu();
        header.set_size(size as u64);
        archive.append_data(&mut header, format!("blobs/{seed}"), noise(seed, size).as_slice())?;
    }
    std::fs::write(files.join("images/app.tar"), archive.into_inner()?)?;
    std::fs::write(files.join("images/same.tar"), noise(101, 6 * MIB))?;
    fleet.shell(&format!(
        "qb --site lyon bundle build --driver kubeadm --version 1.36.{patch} --from files --allow-missing-images \
            -o {patch}.qbb >{patch}.digest"
    ))
}

/// Runs a script, and checks how many MiB the relay sends meanwhile.
fn sends(fleet: &Fleet, meter: &Meter, expected: Range<u64>, script: &str) -> Result<()> {
    let sent = meter.count(|| fleet.shell(script))?;
    ensure!(expected.contains(&(sent >> 20)), "{sent} bytes, not {expected:?} MiB: {script}");
    Ok(())
}

#[test]
fn a_patch_release_is_pushed_and_downloaded_without_what_the_site_has() {
    Fleet::test(155, |fleet| {
        fleet.relay.kill();
        fleet.relay.address.set_port(19_556);
        let meter = Meter::start(fleet.relay.public, fleet.relay.address)?;
        fleet.relay.start()?;
        fleet.join("lyon", 1, &["way=download"])?;
        fleet.join("nice", 2, &["way=push"])?;
        (1..=3).try_for_each(|patch| build(fleet, patch))?;

        // The relay gets the new layer with its archive, and the pieces that `same.tar` shares with others.
        let create = |patch: u8| {
            let uploaded = if patch == 1 { "13" } else { r"[789]\.[0-9]" };
            format!(
                "fails 0 'Uploaded {uploaded} MiB for a bundle of 21 MiB' qb fleet bundle push {patch}.qbb
                qb cluster create c{patch} --bundle {patch}.qbb --sites way=download -y --wait=60s
                cmp {patch}.qbb $(find lyon -name \"$(cat {patch}.digest).qbb\")"
            )
        };
        sends(fleet, &meter, ALL, &create(1))?;
        sends(fleet, &meter, CHANGES, &create(2))?;

        fleet.shell(
            r#"qb --site nice bundle trust shop "$(qb --site lyon key export-public lyon-publisher)" -y"#,
        )?;
        let push = r#"qb --site nice --door "relay:$RELAY" bundle push"#;
        sends(fleet, &meter, ALL, &format!("fails 0 'Sent 13 MiB for a bundle of 21 MiB.$' {push} 1.qbb"))?;
        sends(fleet, &meter, CHANGES, &format!("fails 0 'of which the site had' {push} 2.qbb"))?;
        sends(fleet, &meter, 0..1, &format!("fails 0 'the site had 21 MiB' {push} 2.qbb"))?;
        fleet.shell(&format!("head -c 9000000 3.qbb >cut.qbb; fails 3 truncated {push} cut.qbb"))?;

        // The node that the relay did not push to copies from the other one.
        let name = format!("blobs/{}.qbb", std::fs::read_to_string(fleet.dir.join("2.digest"))?.trim());
        let agents = &fleet.site("nice")?.agents;
        let door = agents[usize::from(agents[0].state.join(name).exists())].url();
        let qb = format!("qb --site nice --door {door} bundle");
        fleet.soon(&format!("{qb} list | grep -F 1.36.2"))?;
        fleet.shell(&format!(
            "fails 0 'of which the site had' {qb} push 3.qbb
            {qb} export $(cat 3.digest) -o back.qbb; cmp 3.qbb back.qbb"
        ))
    });
}
