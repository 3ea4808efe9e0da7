//! A relay that has lost its database, and a move to another one. The owner reaches the sites only through relays.

use anyhow::{Result, ensure};
use qb_tests::relay::Relay;
use qb_tests::releases;
use qb_tests::wait::eventually;

use super::{Fleet, SOON};

/// `afar` and `ana` are computers that know nothing but the fleet, and so no door of a site.
const COMPUTERS: &str =
    r#"afar() { qb --config afar/config.toml "$@"; }; ana() { qb --config ana/config.toml "$@"; }"#;

impl Fleet {
    /// Gives `afar` the owner's key and the fleet.
    fn go_afar(&self) -> Result<()> {
        self.remote(
            r#"qb fleet show | sed -n 's/^id  *//p' >id
            afar fleet use --relay "$RELAY" --key keys/acme.key -- "$(cat id)""#,
        )
    }

    /// Adds the owner `ana` on a computer of her own.
    fn add_ana(&self) -> Result<()> {
        self.remote(
            r#"ana key new ana --no-passphrase
            afar fleet admin add ana --role owner --public-key="$(ana key export-public ana)" -y
            ana fleet use --relay "$RELAY" -- "$(cat id)""#,
        )
    }

    fn remote(&self, script: &str) -> Result<()> {
        self.shell(&format!("{COMPUTERS}\n{script}"))
    }

    pub(super) fn lose_database(&mut self) -> Result<()> {
        self.relay.kill();
        self.shell("rm relay/relay.sqlite*")?;
        self.relay.start()
    }

    /// Starts another relay. Returns it with a line of shell that sets `$NEW` and `$NEW_KEY`.
    pub(super) fn second_relay(&self) -> Result<(Relay, String)> {
        let relay = Relay::open(&self.dir.join("second"), 19_700 + u16::from(self.net), &self.binaries)?;
        let variables = format!("NEW={} NEW_KEY={}", relay.url(), relay.key);
        Ok((relay, variables))
    }

    /// Starts the machine of a site from a template with its box.
    fn unbox(&mut self, site: &str) -> Result<()> {
        self.shell(&format!(
            "cp fleets/acme/boxes/{site}.*/site.enroll.json {site}
            mkdir -p -m 700 {site}/node-1; cp fleets/acme/boxes/{site}.*/join.token {site}/node-1"
        ))?;
        self.site(site)?.start()?;
        self.soon(&format!("qb --site {site} node list -o name | grep node-1"))
    }
}

#[test]
fn one_command_of_a_later_owner_rebuilds_a_lost_database() {
    Fleet::test(245, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.join("nice", 1, &[])?;
        fleet.machines("oslo", 1)?;
        fleet.machines("pau", 1)?;
        fleet.shell(
            r"mkdir shops; printf 'template: shop\nlabels: {region: south}\nbackups: {schedule: {every: 1h}}\n' >shops/template.yaml
            printf 'name,machines\noslo,node-1\npau,node-1\n' >shops/sites.csv; qb apply -f shops -y --no-wait",
        )?;
        fleet.unbox("oslo")?;
        fleet.go_afar()?;
        fleet.add_ana()?;
        fleet.remote(
            r#"qb key new bob --no-passphrase
            ana fleet admin add bob --role owner --public-key="$(qb key export-public bob)" -y
            cp -r fleets/acme/parts ana/fleets/acme
            qb fleet use acme --key bob
            ana fleet admin remove mira --confirm mira; qb fleet show"#,
        )?;
        fleet.site("nice")?.kill();
        fleet.remote("fails 5 nice ana node policy --consent on --all-sites -y; qb fleet show")?;
        fleet.lose_database()?;
        // The name is taken for whoever has the invitation.
        let link = fleet.relay.invite("acme")?;
        fleet.remote(&format!(
            r#"fails 3 'qb fleet repair' ana fleet status
            fails 3 'qb relay org join --key ana' ana fleet repair
            echo '{link}' | ana relay org join --key ana
            fails 0 'qb fleet bundle push' ana fleet repair --no-wait
            fails 3 Refused afar fleet status"#
        ))?;
        let back = r#"ana fleet repair -o json | tr -d ' \n' | grep -F '"absent":["nice","pau"]'"#;
        eventually(3 * SOON, "the connected sites are back", || fleet.remote(back))?;
        fleet.remote(
            "fails 5 'from 2 sites (nice, pau)' ana fleet repair --wait=1s; ana --site lyon audit verify",
        )?;
        fleet.site("nice")?.start()?;
        fleet.shell("qb apply -f shops -y --no-wait")?;
        fleet.unbox("pau")?;
        fleet.remote(
            "fails 0 'from 4 of 4 sites' ana fleet repair --wait=90s
            fails 0 'confirmed by 4 sites' ana heal pause --all-sites -y --wait=1m
            ana --site nice node policy | grep 'consent  *on'",
        )
    });
}

#[test]
fn a_repair_names_an_order_whose_waves_a_site_still_needs_until_it_is_withdrawn() {
    Fleet::test(250, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.go_afar()?;
        fleet.site("lyon")?.kill();
        fleet.remote("qb heal pause --all-sites --waves 1,rest --soak 1s -y --no-wait; afar fleet audit -o name >entries")?;
        fleet.lose_database()?;
        fleet.remote(
            r#"fails 1 "$(tail -1 entries) by mira" afar fleet repair --no-wait; grep 'qb fleet order withdraw' said
            afar fleet order withdraw "$(tail -1 entries)" -y --no-wait
            afar fleet repair --no-wait"#,
        )
    });
}

#[test]
fn a_fleet_moves_while_a_site_is_offline() {
    Fleet::test(246, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.join("nice", 1, &[])?;
        fleet.go_afar()?;
        fleet.add_ana()?;
        fleet.site("nice")?.kill();
        let (mut second, new) = fleet.second_relay()?;
        second.restart_with_settings("[quota]\nsites = 1\n")?;
        let new = format!(r#"{new}; move="fleet move $NEW --relay-key=$NEW_KEY --org shops -y""#);
        fleet.remote(&format!(
            r#"{new}; afar --site lyon node list; ana --site lyon node list
            ana heal pause --all-sites --waves 1,rest --canary lyon --soak 1s -y
            afar fleet audit -o name >before
            fails 3 'another key' afar fleet move $NEW --relay-key="$(ana key export-public ana)" -y
            fails 0 'Nothing was sent' afar $move --plan
            fails 3 'room for 1 of the 2 sites' afar $move
            afar fleet audit -o name | cmp - before"#
        ))?;
        second.restart_with_settings("")?;
        fleet.remote(&format!(
            r#"{new}; fails 5 'continues without this computer at 1 site (nice)' afar $move; grep 'from 1 of 2' said
            fails 5 '1 site (nice)' afar $move
            fails 3 'has moved' ana node policy --consent on --all-sites -y
            ana $(sed -n 's/.*qb \(fleet use .*\)/\1/p' said)
            fails 5 nice ana node policy --consent on --all-sites -y"#
        ))?;
        fleet.site("nice")?.start()?;
        fleet.remote(&format!(
            r#"{new}; fails 0 'from 2 of 2' afar $move --wait=90s
            fails 0 'confirmed by 2 sites' afar relay remove --all-sites --confirm acme/relay --wait=1m -- "$RELAY_KEY""#
        ))?;
        fleet.relay.kill();
        fleet.remote(
            "afar --site lyon node list; ana --site lyon node list
            afar --site nice node policy | grep 'consent  *on'
            afar fleet order show $(tail -1 before) -o csv | grep '^nice,'",
        )
    });
}

#[test]
fn a_second_relay_replaces_one_whose_key_is_lost() {
    Fleet::test(247, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.go_afar()?;
        let (_second, new) = fleet.second_relay()?;
        fleet.remote(&format!(r#"{new}; afar relay add $NEW --relay-key="$NEW_KEY" --all-sites -y"#))?;
        fleet.relay.kill();
        fleet.shell("rm -r relay")?;
        fleet.relay.start()?;
        fleet.remote(&format!(
            r#"{new}; fails 3 'relay.key' afar fleet repair
            fails 0 'from 1 of 1' afar fleet repair --relay $NEW --relay-key="$NEW_KEY"
            fails 0 'confirmed by 1 site' afar heal pause --all-sites -y"#
        ))?;
        // Back to the first address, where the site is registered before the move.
        let challenge: serde_json::Value = fleet.relay.door().get("/v1/login")?;
        fleet.remote(&format!(
            r#"key={}; afar relay add $RELAY --relay-key=$key --org acme --all-sites -y
            fails 0 'no longer needs' afar fleet move $RELAY --relay-key=$key -y
            afar fleet order show "$(afar fleet audit -o name | tail -1)" -o csv | grep '^lyon,.*done'
            afar --site lyon node list"#,
            challenge["server_key"]
        ))
    });
}

#[test]
fn an_old_copy_of_the_log_is_noticed_and_a_removed_site_stays_removed() {
    Fleet::test(248, |fleet| {
        fleet.join("lyon", 1, &[])?;
        // More than one request takes.
        fleet.shell(
            r#"qb fleet label lyon $(seq -f 'k%g=the-value-of-a-label-that-makes-each-entry-about-the-site-long' 16) -y
            while test $(wc -c <fleets/acme/log.jsonl) -lt 270000; do
                qb fleet rename lyon other -y; qb fleet rename other lyon -y
            done"#,
        )?;
        fleet.go_afar()?;
        fleet.shell("qb node policy --consent on --all-sites -y --wait=1m")?;
        fleet.lose_database()?;
        fleet.remote(
            "fails 1 'lacks entries that 1 site (lyon) received' afar fleet repair
            fails 3 'would fork the log' afar heal pause --all-sites -y
            fails 0 '1 change had to be sent' qb fleet repair
            fails 0 'confirmed by 1 site' afar heal pause --all-sites -y",
        )?;
        fleet.site("lyon")?.kill();
        eventually(SOON, "the site is removed", || {
            fleet.remote("afar relay org remove-site lyon --confirm lyon")
        })?;
        let lyon = fleet.site("lyon")?;
        let refusals = |site: &qb_tests::site::Site| site.tails(10_000).matches("unknown_site").count();
        let before = refusals(lyon);
        lyon.start()?;
        eventually(SOON, "its agent is refused", || {
            ensure!(refusals(lyon) > before);
            Ok(())
        })?;
        fleet.shell(r#"qb --site lyon relay register "$RELAY" --org acme -y"#)
    });
}

#[test]
fn agents_of_the_previous_release_return_and_move() {
    let Some(release) = releases::previous().unwrap().filter(|it| it.feature_level() >= 3) else { return };
    Fleet::test(249, |fleet| {
        fleet.binaries.agent.clone_from(&release.binaries.agent);
        fleet.join("lyon", 1, &[])?;
        fleet.go_afar()?;
        fleet.shell("qb node policy --consent on --all-sites -y --wait=1m")?;
        fleet.lose_database()?;
        let (_second, new) = fleet.second_relay()?;
        fleet.remote(&format!(
            r#"{new}; fails 1 'lacks entries that 1 site (lyon) received' afar fleet repair
            fails 0 'from 1 of 1' qb fleet repair
            fails 0 'no longer needs' afar fleet move $NEW --relay-key="$NEW_KEY" -y"#
        ))?;
        fleet.relay.kill();
        fleet.remote("fails 0 'confirmed by 1 site' afar heal pause --all-sites -y")
    });
}
