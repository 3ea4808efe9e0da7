//! A relay is rebuilt from its sites, by an owner whose computer has nothing but a key, or an old log.

use anyhow::{Context as _, Result, ensure};
use qb_model::attest::{Attestation, verify};
use qb_model::charter::Charter;
use qb_tests::releases;
use qb_tests::wait::eventually;

use super::history::{TOOLS, comes_back};
use super::{Fleet, SOON};

/// The command of a computer that does not know the fleet.
const REPAIR: &str =
    r#"fleet repair "$(cat id)" --relay "$RELAY" --relay-key="$RELAY_KEY" --org acme --key keys/acme.key"#;

impl Fleet {
    /// Lets a new site join, and writes its id to the file `NAME.id`.
    fn join_and_note(&mut self, name: &str, agents: u8) -> Result<()> {
        self.join(name, agents, &[])?;
        let status = self.qb.json(&["--site", name, "site", "status"])?;
        Ok(std::fs::write(
            self.dir.join(format!("{name}.id")),
            status["id"].as_str().context("it has no id")?,
        )?)
    }

    /// Adds the pipeline `ci`, and writes the fleet's id to the file `id`.
    pub(super) fn add_pipeline(&self) -> Result<()> {
        self.shell(
            r#"qb key new ci --no-passphrase; qb fleet show | sed -n 's/^id  *//p' >id
            qb fleet admin add ci --role operator --class automation --public-key="$(qb key export-public ci)" --expires 90d -y"#,
        )
    }

    /// Has the key `key` of the laptop accept an invitation to an org.
    pub(super) fn rejoin(&self, org: &str, key: &str) -> Result<()> {
        let link = self.relay.invite(org)?;
        self.on_computers(&format!("echo '{link}' | at none relay org join --key keys/{key}.key"))
    }

    /// Waits until a voter of a site has the entry that this computer has last.
    fn await_copy(&self, site: &str, computer: &str) -> Result<()> {
        self.soon(&format!(
            "grep -qF \"$(tail -1 {computer}/fleets/acme/log.jsonl)\" {site}/node-*/fleet-log/*.jsonl"
        ))
    }
}

#[test]
fn an_owner_with_only_a_key_rebuilds_the_fleet() {
    Fleet::test(194, |fleet| {
        fleet.join_and_note("lyon", 3)?;
        fleet.join_and_note("stolen", 1)?;
        fleet.add_pipeline()?;
        fleet.shell("qb fleet leave stolen --unlist-only -y --confirm acme/stolen")?;
        let lyon = fleet.site("lyon")?;
        crate::grown(lyon)?;
        eventually(SOON, "three voters can sign reports", || {
            let proof = lyon.get::<Attestation>("/attestation")?.decode()?;
            ensure!(verify(Charter::verify(&proof.charter)?.site_id(), &proof)?.voters.nodes.len() == 3);
            Ok(())
        })?;
        // The voter with the copy is lost, and another takes its place.
        let agents = &mut fleet.site("lyon")?.agents;
        let has_copy =
            |agent: &&mut qb_tests::agent::Agent| agent.state.join("fleet-log/copies.json").exists();
        agents.iter_mut().find(has_copy).context("no voter has a copy")?.kill();
        fleet.on_computers(
            "new runner ci; at runner node label node-1 a=b --all-sites -y --wait=90s; at runner fleet audit -o json >before",
        )?;
        fleet.await_copy("lyon", "runner")?;
        fleet.await_copy("stolen", "runner")?;
        fleet.shell(r#"rm -r runner fleets; sed -i -E '$ s/"sig":"..../"sig":"AAAA/' stolen/node-1/fleet-log/*.jsonl"#)?;

        fleet.lose_database()?;
        fleet.on_computers(&format!(
            "fails 2 'org ORG' at bare fleet repair; fails 3 'qb relay org join' at bare {REPAIR}"
        ))?;
        fleet.rejoin("acme", "acme")?;
        fleet.on_computers(&format!(
            r#"fails 1 'stolen is left out.*does not verify' at bare {REPAIR} --from "$(cat stolen.id)" -y
            fails 2 'from site lyon (id .*), with entries by ci, mira' at bare {REPAIR} --from "$(cat lyon.id)"
            fails 0 'from 1 of 1 site' at bare {REPAIR} --from "$(cat lyon.id)" -y
            at bare fleet audit -o json | cmp - before
            fails 0 'had to be sent' at bare {REPAIR}
            fails 0 'from 1 of 1 site' at other {REPAIR}
            new runner ci; fails 0 'confirmed by 1 site' at runner node label node-1 a=c --all-sites -y --wait=60s"#
        ))?;
        fleet.soon("qb --config bare/config.toml relay org list >orgs; grep lyon orgs; if grep stolen orgs; then exit 1; fi")
    });
}

#[test]
fn bundles_of_the_fleet_come_back_from_a_site_and_follow_a_move() {
    Fleet::test(160, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.join("nice", 1, &[])?;
        fleet.site("nice")?.kill();
        let k8s = super::bundles::build(fleet, 3)?;
        fleet.shell("qb cluster create prod --bundle k8s.qbb --all-sites -y --no-wait")?;
        fleet.soon(&format!("qb fleet status -o json | grep -Fe {k8s}"))?;
        fleet.shell(&format!(
            r#"{TOOLS}export HOME=$PWD
            manifest 1 60 >shop.yaml; put shop.yaml
            qb fleet bundle list -o name | grep -vFe {k8s} >replaced
            manifest 2 60 >shop.yaml; put shop.yaml
            qb fleet bundle list -o name | grep -vFf replaced >wanted; test $(wc -l <wanted) = 2
            qb --site lyon bundle build --driver kubeadm --version 1.36.3 --from files --allow-missing-images -o own.qbb >own
            qb --site lyon bundle push own.qbb; qb --site lyon cluster create test --bundle="$(cat own)" -y"#
        ))?;
        fleet.soon(
            r#"qb fleet status -o json >status; for id in $(cat wanted own); do grep -qFe "$id" status; done"#,
        )?;

        fleet.site("lyon")?.kill();
        fleet.lose_database()?;
        fleet.rejoin("acme", "acme")?;
        fleet.shell(&format!(
            "fails 0 'lacks bundle .* for order' qb fleet repair --no-wait
            printf damaged | dd of=lyon/node-1/blobs/{k8s}.qbb bs=1 seek=500000 conv=notrunc"
        ))?;
        fleet.site("lyon")?.start()?;
        eventually(3 * SOON, "the damaged file is refused", || {
            fleet.shell("fails 1 'not copied from site lyon.*does not match' qb fleet repair")
        })?;
        fleet.shell(r#"test -z "$(ls fleets/acme/downloads)""#)?;
        // An interrupted download continues behind the damage. What lyon's own admin has ordered stays away from the relay.
        fleet.shell(&format!(
            r#"test $(qb fleet bundle list -o name | wc -l) = 1
            head -c 1500000 k8s.qbb >fleets/acme/downloads/{k8s}.qbb
            fails 0 'Copied 1 bundle' qb fleet repair; if grep 'lacks bundle' said; then exit 1; fi
            qb fleet bundle list -o name | cmp - wanted; test -z "$(ls fleets/acme/downloads)""#
        ))?;
        comes_back(fleet)?;

        let (_second, new) = fleet.second_relay()?;
        fleet.shell(&format!(
            r#"{new}; qb fleet bundle push own.qbb; qb fleet bundle list -o name >all
            fails 0 'Copied 3 bundles' qb fleet move $NEW --relay-key="$NEW_KEY" -y
            qb fleet bundle list -o name | cmp - all; test $(qb fleet bundle list | grep -c ' complete ') = 3
            head -c 1000 k8s.qbb >fleets/acme/downloads/{k8s}.qbb
            qb fleet forget acme -y; test ! -e fleets/acme/downloads"#
        ))
    });
}

/// `just test-age` runs this on a log of ten years.
#[test]
fn a_fleet_of_any_age_is_rebuilt_from_a_site_that_joined_today() {
    Fleet::test(199, |fleet| {
        fleet.join_and_note("oslo", 1)?;
        fleet.shell("qb fleet show | sed -n 's/^id  *//p' >id; qb fleet admin list -o json >people")?;
        fleet.await_copy("oslo", ".")?;
        fleet.shell(
            "test $(cat oslo/node-1/fleet-log/*.jsonl | wc -c) -lt $((2 * $(wc -c <fleets/acme/log.jsonl)))",
        )?;
        let runs = fleet.qb.json(&["fleet", "show"])?["head"]["seq"].as_u64().context("it has no head")? / 64;
        eventually(10 * SOON, "the site has the archive", || {
            fleet.shell(&format!("test $(find oslo/node-1/fleet-log -name '*.entries' | wc -l) -ge {runs}"))
        })?;
        fleet.lose_database()?;
        fleet.rejoin("acme", "acme")?;
        fleet.on_computers(&format!(
            r#"fails 0 'from 1 of 1 site' at bare {REPAIR} --from "$(cat oslo.id)" -y
            if grep 'lack archived' said; then exit 1; fi
            at bare fleet admin list -o json | cmp - people
            fails 0 'confirmed by 1 site' at bare heal pause --all-sites -y --wait=60s"#
        ))
    });
}

#[test]
fn a_restored_relay_gets_what_only_the_sites_have() {
    Fleet::test(195, |fleet| {
        fleet.join_and_note("lyon", 1)?;
        fleet.add_pipeline()?;
        fleet.relay.kill();
        fleet.shell("cp -a relay backup")?;
        fleet.relay.start()?;
        fleet.on_computers(
            "new runner ci; at runner node label node-1 a=b --all-sites --waves 1,rest --soak 1s -y --wait=90s",
        )?;
        fleet.await_copy("lyon", "runner")?;
        fleet.relay.kill();
        fleet.shell("rm -r relay runner; mv backup relay")?;
        fleet.relay.start()?;
        fleet.soon("qb fleet status -o json | grep fleet-ahead")?;
        fleet.on_computers(
            "new runner ci; fails 3 'would fork the log' at runner node label node-1 a=c --all-sites -y
            fails 0 'from site lyon (id .*), with entries by ci' qb fleet repair -y
            fails 0 'confirmed by 1 site' at runner node label node-1 a=c --all-sites -y --wait=60s
            qb fleet leave lyon -y --confirm acme/lyon",
        )?;
        fleet.soon("test -z \"$(ls lyon/node-1/fleet-log)\"")
    });
}

#[test]
fn a_backup_from_before_the_sites_checkpoint_gives_way_to_their_copies() {
    Fleet::test(168, |fleet| {
        fleet.join_and_note("lyon", 1)?;
        fleet.add_pipeline()?;
        fleet.relay.kill();
        fleet.shell("cp -a relay backup")?;
        fleet.relay.start()?;
        fleet.on_computers("new runner ci")?;
        fleet.deploy_versions("runner", 0..640)?;
        fleet.await_copy("lyon", "runner")?;
        fleet.shell("qb fleet show")?;
        fleet.soon("test $(cat lyon/node-1/fleet-log/*.jsonl | wc -l) -lt 250")?;
        fleet.await_copy("lyon", "runner")?;

        fleet.relay.kill();
        fleet.shell("rm -r relay runner fleets; mv backup relay")?;
        fleet.relay.start()?;
        let repair = format!(r#"at bare {REPAIR} --from "$(cat lyon.id)" -y"#);
        eventually(SOON, "the repair names the way out", || {
            fleet.on_computers(&format!("fails 3 'qb-relay fleet remove .* --force' {repair}"))
        })?;
        fleet.on_computers(&format!(
            r#"{} fleet remove --force --state relay -- "$(cat id)"
            fails 0 'from 1 of 1 site' {repair}
            new next ci; fails 0 'confirmed by 1 site' at next node label node-1 a=b --all-sites -y --wait=60s"#,
            fleet.relay.program.display()
        ))
    });
}

#[test]
fn a_relay_of_the_previous_release_gets_the_log_of_this_computer() {
    let Some(release) = releases::previous().unwrap().filter(|it| it.feature_level() >= 3) else { return };
    Fleet::test(169, |fleet| {
        fleet.add_pipeline()?;
        fleet.relay.program.clone_from(&release.binaries.relay);
        fleet.lose_database()?;
        fleet.rejoin("acme", "acme")?;
        fleet.on_computers(
            "fails 0 'up to entry 1' qb fleet repair
            new runner ci; at runner fleet admin list -o name | grep -x ci",
        )
    });
}

#[test]
fn a_longer_copy_that_lacks_a_removal_is_not_taken() {
    Fleet::test(198, |fleet| {
        fleet.join_and_note("lyon", 1)?;
        fleet.join_and_note("nice", 1)?;
        fleet.add_pipeline()?;
        fleet.site("nice")?.kill();
        fleet.relay.kill();
        fleet.shell("cp -a relay backup")?;
        fleet.relay.start()?;
        fleet.shell("qb fleet admin remove ci --confirm ci --no-wait")?;
        fleet.await_copy("lyon", ".")?;
        fleet.soon("qb --site lyon admin list -o name >admins; if grep fleet-ci admins; then exit 1; fi")?;
        fleet.site("lyon")?.kill();
        // The removed key goes on at a relay from before its removal, until that entry's place is archived.
        fleet.relay.kill();
        fleet.shell("rm -r relay; mv backup relay")?;
        fleet.relay.start()?;
        fleet.site("nice")?.start()?;
        fleet.on_computers("new thief ci")?;
        fleet.deploy_versions("thief", 0..200)?;
        fleet.await_copy("nice", "thief")?;

        fleet.lose_database()?;
        fleet.site("lyon")?.start()?;
        fleet.rejoin("acme", "acme")?;
        let refused =
            format!("fails 3 'site nice .* lacks entries that 1 site (lyon, id' at bare {REPAIR} --wait=1s");
        eventually(3 * SOON, "both sites are compared", || fleet.on_computers(&refused))?;
        // The site's own verified people give away a relay that has written the fork into its copy.
        fleet.site("lyon")?.kill();
        fleet.shell("mv lyon/node-1/fleet-log own; cp -a nice/node-1/fleet-log lyon/node-1")?;
        fleet.site("lyon")?.start()?;
        fleet.on_computers(&format!(
            r#"fails 3 'site lyon .* lacks entries that 1 site (lyon, id' at bare {REPAIR} --from "$(cat lyon.id)" -y
            fails 1 'No site with the name or id lyom' at bare {REPAIR} --from lyom --wait=1s"#
        ))?;
        fleet.site("lyon")?.kill();
        fleet.shell("rm -r lyon/node-1/fleet-log; mv own lyon/node-1/fleet-log")?;
        fleet.site("lyon")?.start()?;
        fleet.on_computers(&format!(
            r#"fails 1 '1 site (nice) received' at bare {REPAIR} --from "$(cat lyon.id)" -y; test "$(at bare fleet admin list -o name)" = mira"#
        ))
    });
}

#[test]
fn a_copy_follows_what_is_in_force_and_rests_on_an_owners_checkpoint() {
    Fleet::test(196, |fleet| {
        fleet.join_and_note("lyon", 1)?;
        fleet.add_pipeline()?;
        fleet.on_computers("new old acme; new runner ci")?;
        fleet.deploy_versions("runner", 0..640)?;
        fleet.await_copy("lyon", "runner")?;
        // A pipeline's checkpoints do not count for an owner, so the copy has every entry until an owner signs one.
        fleet.shell("test $(cat lyon/node-1/fleet-log/*.jsonl | wc -l) -gt 640; qb fleet show")?;
        fleet.soon("test $(cat lyon/node-1/fleet-log/*.jsonl | wc -l) -lt 250")?;
        fleet.deploy_versions("runner", 640..650)?;
        fleet.await_copy("lyon", "runner")?;

        fleet.lose_database()?;
        fleet.rejoin("acme", "acme")?;
        fleet.on_computers(&format!(
            r#"copy=$(ls lyon/node-1/fleet-log/*.jsonl); cp $copy intact
            # An order is left out, and the file keeps its length.
            awk 'NR == 60 {{ gsub(/./, " "); blank = $0 " "; next }} NR == 61 {{ $0 = "{{" blank substr($0, 2) }} 1' intact >$copy
            fails 1 'checkpoint names other entries' at bare {REPAIR} --from "$(cat lyon.id)" -y
            cp intact $copy
            fails 0 'from 1 of 1 site' at old fleet repair -y
            cmp old/fleets/acme/log.jsonl runner/fleets/acme/log.jsonl
            new next ci; fails 0 'confirmed by 1 site' at next node label node-1 a=b --all-sites -y --wait=60s"#
        ))
    });
}

#[test]
fn only_its_owner_claims_a_site_outside_a_fleet_and_only_for_its_org() {
    Fleet::test(197, |fleet| {
        fleet.found("solo", 1)?;
        // Any site can list any key, so `listed` must not draw it into an org.
        fleet.shell(
            r#"qb --site solo relay add "$RELAY" --relay-key="$RELAY_KEY" --org solo -y; qb key new listed --no-passphrase
            qb --site solo admin add listed --role owner --public-key="$(qb key export-public listed)" -y"#,
        )?;
        fleet.site("solo")?.kill();
        fleet.lose_database()?;
        let claim = |org: &str, key: &str| {
            format!(
                r#"qb --config none/config.toml relay org claim-sites {org} --relay "$RELAY" --relay-key="$RELAY_KEY" --key keys/{key}.key --no-wait"#
            )
        };
        for (org, key) in [("solo", "acme"), ("solo", "listed"), ("acme", "solo")] {
            fleet.rejoin(org, key)?;
            fleet.shell(&claim(org, key))?;
        }
        fleet.site("solo")?.start()?;
        eventually(SOON, "the relay has read the site's log, and refuses it", || {
            ensure!(fleet.relay.tail(1000).contains("site is not registered"));
            Ok(())
        })?;
        fleet.rejoin("solo", "solo")?;
        fleet.soon(&format!("fails 0 'solo is registered' {}", claim("solo", "solo")))?;
        fleet.soon(r#"qb --site solo --door "relay:$RELAY" heal pause -y"#)
    });
}
