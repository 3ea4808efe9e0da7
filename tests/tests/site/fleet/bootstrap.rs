//! Sites from a template, and files that name their sites.

use anyhow::{Result, ensure};
use qb_tests::wait::eventually;

use super::{Fleet, SOON};

const TEMPLATE: &str = "template: shop
labels: {region: $(region)}
clusters:
  shop: {driver: rehearsal}
backups:
  schedule: {every: 1h}
  targets:
    nas: {address: FOLDER/nas}
";

/// Gives all machines of a site the enrolment file of its box, and these the token.
fn ship(fleet: &Fleet, site: &str, machines: &str) -> Result<()> {
    fleet.shell(&format!(
        "cp fleets/acme/boxes/{site}.*/site.enroll.json {site}
        for host in {machines}; do mkdir -p -m 700 {site}/$host; cp fleets/acme/boxes/{site}.*/join.token {site}/$host; done"
    ))
}

#[test]
fn a_row_becomes_a_site_with_its_cluster_and_backups() {
    Fleet::test(115, |fleet| {
        fleet.join("lyon", 1, &[])?;
        let address = fleet.machines("nice", 4)?.agents[0].spec.address;
        let folder = fleet.dir.join("shops");
        std::fs::create_dir(&folder)?;
        std::fs::write(
            folder.join("template.yaml"),
            TEMPLATE.replace("FOLDER", &fleet.dir.to_string_lossy()),
        )?;
        let rows = format!("Lyon;south;node-1;\r\nNice;south;node-1, node-2, node-9;{address}\r\n;;;\r\n");
        std::fs::write(
            folder.join("sites.csv"),
            format!("\u{feff}Name;Region;Machines;Addresses\r\n{rows}"),
        )?;
        fleet.shell(
            r"mkdir nas
            fails 1 'no bundle of rehearsal' qb apply -f shops --plan; grep 'build --driver rehearsal' said
            fails 0 'Next: qb --site lyon bundle push' qb --site lyon bundle build -o shop.qbb
            qb fleet bundle push shop.qbb
            fails 2 '2 sites: lyon, nice' qb apply -f shops --plan
            test $(grep -c 'create cluster shop' said) = 1; digest=$(sed -n 's/.*--expect //p' said)
            fails 1 'Nothing was sent' qb apply -f shops
            fails 3 'has changed' qb apply -f shops -y --expect other
            fails 3 'leave out --waves' qb apply -f shops -y --waves 1,rest
            test ! -e fleets/acme/boxes
            qb apply -f shops -y --expect $digest --no-wait
            fails 0 ' and [0-9]* more, at ' qb fleet audit; if grep 'own steps' said; then exit 1; fi
            fails 0 'nothing to sign' qb apply -f shops --site nice -y
            sed -i s/node-9/node-3/ shops/sites.csv
            fails 0 'rewrite the box' qb apply -f shops --site nice -y
            test $(ls fleets/acme/boxes | wc -l) = 1",
        )?;
        // The third machine has no token, and is let in by its words.
        ship(fleet, "nice", "node-1 node-2")?;
        fleet.shell("fails 0 'starts when node-1 has its box' qb apply -f shops --site nice --plan")?;
        for host in ["node-1", "node-2", "node-3"] {
            fleet.site("nice")?.start_one(host)?;
        }
        fleet.soon("fails 0 'node-3 to join' qb apply -f shops --site nice --plan")?;
        fleet.soon(
            "fails 0 'order [0-9]*: .* at ' qb fleet status; if grep 'own steps' said; then exit 1; fi",
        )?;
        fleet.soon("qb --site nice --door unix:$PWD/nice/node-1/agent.sock node authorize node-3 -y")?;
        fleet.soon("fails 0 ready qb --site nice cluster list")?;
        fleet.soon("fails 0 'Nothing to do' qb apply -f shops --plan")?;
        fleet.soon("find nas -type f | grep nice")?;
        fleet.shell(
            r#"qb --site nice audit verify
            test "$(qb --site nice admin list -o name)" = fleet-mira
            test ! -e nice/node-1/join.token; test ! -e nice/node-2/join.token
            fails 0 'node-.*node-.*node-' qb --site nice backup target list
            qb --site nice backup schedule --every 2h -y
            qb --site nice alert threshold memory-low --warning 70 -y"#,
        )?;
        fleet.soon(
            "fails 2 '120 -> 60' qb apply -f shops --plan; grep 'not in the template: threshold' said",
        )?;
        fleet.shell("qb apply -f shops -y; qb apply -f shops --plan")?;
        fleet.shell(
            r#"ana() { qb --config ana/config.toml "$@"; }; ana key new ana --no-passphrase
            fails 0 'ana types' qb fleet admin add ana --role operator --sites region=east --public-key="$(ana key export-public ana)" -y
            ana $(sed -n 's/.*ana types: qb //p' said)
            fails 2 'you have no role there' ana apply -f shops --plan"#,
        )?;
        // The token was used once of twice, but all machines of the row are members.
        ship(fleet, "nice", "node-4")?;
        let nice = fleet.site("nice")?;
        nice.start_one("node-4")?;
        eventually(SOON, "the token is refused", || {
            ensure!(nice.tails(100).contains("the join token is used up"));
            Ok(())
        })?;
        fleet.soon("fails 0 'qb node authorize --waiting --site nice' qb fleet status --problems -o csv")?;
        fleet.site("nice")?.kill();
        fleet.soon("fails 0 'compared as last known: nice' qb apply -f shops --plan")
    });
}

#[test]
fn apply_does_not_wait_for_a_site_that_has_not_started() {
    Fleet::test(118, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.shell(
            r"mkdir shops; printf 'template: shop\nlabels: {region: south}\n' >shops/template.yaml
            printf 'name,machines\nlyon,node-1\nnice,node-1\n' >shops/sites.csv
            fails 0 'waits for the machines of nice' qb apply -f shops -y; grep 'confirmed by 1 site' said",
        )
    });
}

#[test]
fn a_name_that_two_fleets_have_needs_its_fleet() {
    Fleet::test(119, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.shell(
            r#"qb fleet create beta --relay "$RELAY" --relay-key="$RELAY_KEY" --org acme --admin mira --key acme -y
            qb site rename lyon first; qb site create lyon --machines node-1 -y; qb site rename first lyon
            qb fleet use acme
            fails 2 'These fleets have one: acme.*beta' qb --site lyon node list
            fails 2 'These fleets have one' qb --site lyon heal pause -y
            fails 2 'a site of fleet acme, not of fleet beta' qb --site lyon node list --fleet beta
            fails 0 node-1 qb --site lyon node list --fleet acme"#,
        )
    });
}

#[test]
fn a_box_waits_for_the_relay_and_founds_its_site_once() {
    Fleet::test(116, |fleet| {
        let logs = |fleet: &mut Fleet, text: &str| {
            let site = fleet.site("oslo")?;
            eventually(SOON, text, || {
                ensure!(site.tails(100).contains(text));
                Ok(())
            })
        };
        fleet.machines("oslo", 1)?;
        fleet.shell("fails 0 'Next: qb fleet bundle push' qb bundle build -o shop.qbb")?;
        fleet.shell(
            "qb site create oslo --machines node-1.example.com --label region=north -y; test ! -e keys/oslo.key",
        )?;
        // Without the token, nobody can let the first machine in.
        ship(fleet, "oslo", "")?;
        fleet.site("oslo")?.start()?;
        fleet.soon("fails 3 'oslo has not started' qb --site oslo node authorize --waiting --plan")?;
        fleet.site("oslo")?.kill();
        ship(fleet, "oslo", "node-1")?;
        fleet.relay.kill();
        fleet.site("oslo")?.start()?;
        logs(fleet, "as soon as it reaches the relay")?;
        fleet.site("oslo")?.kill();
        fleet.relay.start()?;
        fleet.site("oslo")?.start()?;
        fleet.soon("fails 0 'node-1.example.com.*pool' qb node list --sites region=north")?;
        fleet.soon("fails 2 'has a site oslo already' qb site create oslo --machines node-1 -y")?;
        // The machine is reinstalled with the same files.
        fleet.site("oslo")?.kill();
        fleet.shell("rm -r oslo/node-1")?;
        ship(fleet, "oslo", "node-1")?;
        fleet.site("oslo")?.start()?;
        logs(fleet, "founded already")
    });
}

#[test]
fn files_go_to_the_sites_that_they_name() {
    Fleet::test(117, |fleet| {
        fleet.found("lyon", 1)?;
        fleet.found("nice", 1)?;
        fleet.shell(
            r#"mkdir all; for site in lyon nice; do echo "{site: $site, nodes: {node-1: {labels: {a: b}}}}" >all/$site.yaml; done
            fails 2 '2 sites: lyon, nice' qb apply -f all --plan; test $(grep -c 'qb node label' said) = 1
            fails 1 'describes site lyon' qb apply -f all/lyon.yaml --site nice -y
            qb site use nice; fails 2 '^qb --site lyon node label' qb apply -f all/lyon.yaml --plan
            qb apply -f all/lyon.yaml -y
            fails 0 'Nothing to do' qb apply -f all --site lyon --plan
            fails 2 '1 change for site nice' qb apply -f all --plan
            sed -i 's/a: b/a: c/' all/*; qb apply -f all -y; fails 0 'Nothing to do' qb apply -f all --plan
            echo 'nodes: {node-1: {}}' >all/any.yaml; fails 1 'needs `site:`' qb apply -f all --plan

            ls keys >before
            fails 2 'Invalid --seed' qb site create pau --key lyon --admin mira --seed x
            qb site create pau --key lyon --admin mira -o json | grep -F -- "$(qb key export-public lyon)"
            ls keys | cmp - before"#,
        )
    });
}
