//! A fleet's people at a site: audit, restart and stolen keys.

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
