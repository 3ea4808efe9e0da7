//! A fleet's people at a site: audit, restart, stolen keys and forks of the log.

use super::Fleet;

#[test]
fn what_a_stolen_fleet_key_ordered_is_reviewed_and_reverted() {
    Fleet::test(105, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.shell(
            r#"eve() { qb --config eve/config.toml "$@"; }
            eve key new eve --no-passphrase
            fails 0 'eve types' qb fleet admin add eve --role owner --public-key="$(eve key export-public eve)" -y
            eve $(sed -n 's/.*eve types: qb //p' said)
            eve node policy --window '2-5 UTC' --all-sites -y
            fails 3 'managed by' qb --site lyon admin role fleet-eve viewer -y
            qb fleet admin remove eve --compromised --confirm eve"#,
        )?;
        let site = fleet.site("lyon")?;
        site.stop()?;
        site.start()?;
        fleet.soon(
            r#"test "$(qb --site lyon admin list -o name | sort | xargs)" = 'fleet-mira mira'
            qb --site lyon audit verify
            qb --site lyon audit list -o json | grep 'remove eve from the fleet as compromised'
            qb --site lyon admin review -o json >review
            grep '"complete": *true' review
            grep fleet-eve review"#,
        )?;
        fleet.soon("qb --site lyon admin revert -y")?;
        fleet.shell("qb --site lyon node policy >policy; if grep '2-5 UTC' policy; then exit 1; fi")
    });
}

#[test]
fn a_removal_names_the_accounts_that_stay_at_sites() {
    Fleet::test(106, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.shell(
            r#"for name in eve old; do qb key new $name --no-passphrase; done
            qb --site lyon admin add evelyn --name E --role operator --public-key="$(qb key export-public eve)" -y
            qb --site lyon admin add eve --name E --role viewer --public-key="$(qb key export-public old)" -y
            qb fleet admin add eve --role viewer --public-key="$(qb key export-public eve)" --wait=1m -y
            fails 0 'account evelyn stays at 1 site (lyon), and it has a key of eve' qb fleet admin remove eve --confirm eve
            grep 'account eve stays.*the id of eve' said
            if grep 'account .*mira' said; then exit 1; fi"#,
        )
    });
}

#[test]
fn a_site_that_is_ahead_of_a_restored_relay_is_repaired_or_joins_again() {
    Fleet::test(107, |fleet| {
        let while_stopped = |fleet: &mut Fleet, script: &str| {
            fleet.relay.kill();
            fleet.shell(script)?;
            fleet.relay.start()
        };
        let restore = |fleet: &mut Fleet| {
            while_stopped(fleet, "rm -r relay; cp -a backup relay")?;
            fleet.shell(
                r#"qb fleet forget acme -y
                qb fleet use --relay "$RELAY" --relay-key="$RELAY_KEY" --key acme -- "$(cat id)""#,
            )
        };
        fleet.join("lyon", 1, &["region=south"])?;
        fleet.shell("qb fleet show | sed -n 's/^id  *//p' >id; qb key new ana --no-passphrase")?;
        while_stopped(fleet, "cp -a relay backup")?;
        fleet.shell(
            r#"qb fleet admin add ana --role viewer --public-key="$(qb key export-public ana)" --wait=1m -y"#,
        )?;

        restore(fleet)?;
        fleet.soon("qb fleet status -o json | grep fleet-ahead")?;
        fleet.shell(
            r#"fails 3 'beyond the end' qb fleet join lyon --again -y
            fails 3 'would fork the log' qb heal pause --all-sites -y
            qb heal pause --all-sites --plan --confirm acme/fork
            qb fleet repair --file fleets/acme/forgotten-1.jsonl
            test "$(qb fleet admin list -o name | xargs)" = 'ana mira'"#,
        )?;

        // This time another entry takes the place of the lost one.
        restore(fleet)?;
        fleet.shell(
            r#"qb fleet admin add bob --role viewer --public-key="$(qb key export-public ana)" --no-wait -y
            fails 3 'does not continue' qb fleet repair --file fleets/acme/forgotten-2.jsonl
            fails 3 'lyon --again' qb fleet join lyon -y
            qb fleet join lyon --again -y
            test "$(qb --site lyon admin list -o name | sort | xargs)" = 'fleet-bob fleet-mira mira'
            fails 0 'confirmed by 1 site' qb node policy --consent on --sites region=south -y
            qb --site lyon audit verify"#,
        )
    });
}
