//! A relay that has lost its database reads archived entries and parts back from the sites.

use anyhow::{Result, ensure};
use qb_tests::relay::Relay;
use qb_tests::wait::eventually;

use super::history::{comes_back, with_dark_site};
use super::{Fleet, SOON};

/// An order whose waves are in its parts, from a computer that is then deleted.
const WITH_PARTS: &str = "new runner ci; at runner node label node-1 a=b --all-sites --waves 1,rest --canary lyon --soak 1s -y --no-wait";

impl Fleet {
    /// Waits until a site has so many files of the archive of one kind.
    fn await_files(&self, site: &str, kind: &str, count: usize) -> Result<()> {
        self.soon(&format!(
            "test $(ls {site}/node-*/fleet-log/archive/*.{kind} | sed 's,.*/,,' | sort -u | wc -l) = {count}"
        ))
    }
}

#[test]
fn a_dark_site_gets_orders_that_only_another_site_has_kept() {
    Fleet::test(156, |fleet| {
        with_dark_site(fleet)?;
        fleet.add_pipeline()?;
        fleet.on_computers(WITH_PARTS)?;
        fleet.deploy_versions("runner", 0..260)?;
        fleet.on_computers("qb fleet audit -o json >before; new late acme; rm -r runner")?;
        fleet.await_files("lyon", "entries", 4)?;
        fleet.await_files("lyon", "parts", 1)?;

        fleet.site("lyon")?.kill();
        fleet.lose_database()?;
        fleet.rejoin("acme", "acme")?;
        fleet.on_computers("fails 1 'lack archived entries' at late fleet repair --no-wait")?;
        fleet.site("lyon")?.start()?;
        fleet.soon("qb --config late/config.toml fleet audit -o json | cmp - before")?;
        comes_back(fleet)?;
        fleet.soon("qb --site nice node show node-1 | grep a=b")?;
        // The site that was dark gets the files, too, and one that leaves deletes them.
        fleet.await_files("nice", "entries", 4)?;
        fleet.shell("qb fleet leave lyon -y --confirm acme/lyon")?;
        fleet.soon("test ! -e lyon/node-1/fleet-log/archive")
    });
}

#[test]
fn a_second_relay_takes_the_archive_from_the_site_whose_files_are_intact() {
    Fleet::test(219, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.join("nice", 3, &[])?;
        crate::grown(fleet.site("nice")?)?;
        fleet.add_pipeline()?;
        let (second, new) = fleet.second_relay()?;
        let own = Relay::open(&fleet.dir.join("third"), 19_918, &fleet.binaries)?;
        let (url, key) = (own.url(), &own.key);
        // The owner of one site adds a relay of their own, which must not get the other's values.
        fleet.shell(&format!(
            r#"{new}; qb relay add $NEW --relay-key="$NEW_KEY" --all-sites -y --wait=60s
            echo {key} >own; qb --site lyon relay add {url} --relay-key={key} -y"#
        ))?;
        fleet.on_computers(WITH_PARTS)?;
        fleet.deploy_padded("runner", 0..200, 70)?;
        fleet.on_computers("qb fleet audit -o json >before; new late acme; rm -r runner")?;
        fleet.await_files("lyon", "entries", 3)?;
        fleet.await_files("lyon", "parts", 2)?;
        fleet.await_files("nice", "entries", 3)?;
        fleet.await_files("nice", "parts", 2)?;
        fleet.relay.kill();
        fleet.shell(
            r#"cd lyon/node-1/fleet-log/archive; test $(cat 127.*.entries | wc -c) -gt 262144
            if ls | grep -Fe "$(cat ../../../../own)"; then exit 1; fi
            cp 63.*.entries 127.*.entries; for file in *.parts; do printf damaged | dd of=$file bs=1 seek=50 conv=notrunc; done"#,
        )?;

        fleet.site("nice")?.kill();
        // No voter has all files, as after a change of voters.
        fleet.shell(
            r"mkdir all; cp nice/node-*/fleet-log/archive/* all; rm -r nice/node-*/fleet-log/archive
            cp -a $(ls -d nice/node-*/fleet-log | head -1) copy
            for n in 1 2 3; do rm -rf nice/node-$n/fleet-log; cp -a copy nice/node-$n/fleet-log; mkdir nice/node-$n/fleet-log/archive; done
            mv all/*.parts nice/node-1/fleet-log/archive; mv all/127.* nice/node-2/fleet-log/archive; mv all/* nice/node-3/fleet-log/archive",
        )?;
        fleet.on_computers(&format!(
            r#"{new}; fails 1 'lack archived entries' at late fleet repair --relay $NEW --relay-key="$NEW_KEY" --no-wait"#
        ))?;
        eventually(SOON, "the relay refuses the damaged file", || {
            ensure!(second.tail(1000).contains("its entries do not lead to entry"));
            Ok(())
        })?;
        fleet.site("nice")?.start()?;
        fleet.on_computers(
            "fails 0 'from 2 of 2' at late fleet repair --wait=90s; if grep lack said; then exit 1; fi
            at late fleet audit -o json | cmp - before",
        )
    });
}

#[test]
fn only_five_sites_get_the_files() {
    Fleet::test(216, |fleet| {
        for site in ["brest", "caen", "lyon", "metz", "nice", "pau"] {
            fleet.join(site, 1, &[])?;
        }
        fleet.shell(
            "qb heal pause --all-sites -y --wait=90s
            qb node label node-1 a=b --all-sites --waves 1,rest --soak 1s -y --wait=90s",
        )?;
        fleet.soon("test $(ls ./*/node-1/fleet-log/archive/*.parts | wc -l) = 5")
    });
}
