//! Runners without state, plans that know what would fail, and a shop's life from opening to closing.

use super::Fleet;

/// A template, a table with a new shop, and the command that adds the fleet to a computer.
const SHOPS: &str = r#"mkdir -p shops; printf 'template: shop\nlabels: {region: south}\n' >shops/template.yaml
    printf 'name,machines\nnice,node-1\n' >shops/sites.csv
    use="fleet use $(qb fleet show | sed -n 's/^id  *//p') --relay $RELAY""#;

#[test]
fn a_runner_needs_one_secret_and_its_plan_knows_what_it_may_not_sign() {
    Fleet::test(183, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.shell(&format!(
            r#"{SHOPS}
            qb key new ci --no-passphrase
            qb fleet admin add ci --role owner --class automation --public-key="$(qb key export-public ci)" -y
            cat keys/ci.key keys/acme-publisher.key >secret; chmod 644 secret
            runner() {{ qb --config runner/config.toml "$@"; }}
            fails 2 'QB_KEY_DATA' runner $use
            fails 3 'chmod 600 ./secret' runner $use --key ./secret
            (export QB_KEY="$(cat secret)"; fails 2 'not its content' runner $use); test -z "$(grep -v '^+' said | grep seed)"
            (export QB_KEY_DATA=; fails 3 'holds no key' runner $use)
            export QB_KEY_DATA="$(cat secret)"
            runner $use
            runner node label node-1 by=ci --all-sites -y
            fails 0 'may not sign this change' runner --site lyon heal pause --plan
            runner --site lyon node label node-1 a=b --plan 2>said; test -z "$(grep 'may not' said)"
            runner bundle build -o shop.qbb; runner bundle verify shop.qbb --publisher="$(qb key export-public acme-publisher)"
            fails 2 '! A key of class automation may not sign' runner apply -f shops --plan
            fails 3 'Site nice .*automation may not sign' runner apply -f shops -y
            test ! -e runner/keys; test ! -e runner/fleets/acme/boxes; test -z "$(grep -rl seed runner)"
            unset QB_KEY_DATA; chmod 600 secret
            fails 3 'give it again' runner fleet status
            (export QB_KEY=./secret; runner --site lyon node list -o json | grep by=ci)

            laptop() {{ qb --config laptop/config.toml "$@"; }}
            cat keys/acme.key keys/acme-publisher.key >mira.key; chmod 600 mira.key
            laptop $use --key mira.key; laptop $use --key mira.key; rm mira.key
            test "$(ls laptop/keys | sort | xargs)" = 'mira-publisher.key mira.key'
            laptop bundle build -o other.qbb; laptop heal pause --all-sites -y"#
        ))
    });
}

#[test]
fn a_table_that_exceeds_the_quota_is_refused_whole_and_a_closed_shop_makes_room() {
    Fleet::test(184, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.relay.restart_with_settings("[quota]\nsites = 2\n")?;
        fleet.shell(&format!(
            "{SHOPS}; echo oslo,node-1 >>shops/sites.csv
            fails 3 'Cannot create 2 sites: org acme at the relay has room for 1' qb apply -f shops --plan
            fails 3 'has room for 1' qb apply -f shops -y
            test ! -e fleets/acme/boxes; qb fleet show | grep 'sites  *1$'
            qb fleet rename lyon centre --plan | grep 'rename site .* to centre'
            qb fleet rename lyon centre -y
            test $(qb site list -o name) = centre"
        ))?;
        fleet.soon("qb --site centre node list; fails 3 'it is online' qb fleet close centre --plan")?;
        fleet.site("lyon")?.kill();
        fleet.soon("qb fleet close centre --plan")?;
        fleet.shell(
            "fails 2 'confirm acme/centre' qb fleet close centre -y
            qb fleet close centre --confirm acme/centre
            qb site list -o json >sites; grep -x '\\[]' sites; test -e keys/lyon.key
            qb apply -f shops -y --no-wait
            fails 3 'has a site oslo already' qb fleet rename nice oslo -y
            qb fleet rename nice coast -y; test -e fleets/acme/boxes/coast.*/join.token
            qb fleet close oslo --confirm acme/oslo; test $(ls fleets/acme/boxes | wc -l) = 1; qb fleet show | grep 'sites  *1$'",
        )
    });
}

#[test]
fn an_interrupted_rename_continues_and_a_shop_that_the_relay_lacks_is_closed() {
    Fleet::test(227, |fleet| {
        fleet.found("lyon", 1)?;
        fleet.shell(&format!(
            r#"{SHOPS}; qb fleet join lyon -y; qb apply -f shops -y --no-wait
            entries() {{ qb fleet audit -o csv | wc -l; }}

            # A file in the way stops each rename after it has signed.
            mkdir -p charters/centre.charter.json/in-the-way
            fails 1 centre.charter.json qb fleet rename lyon centre -y; rm -r charters/centre.charter.json
            box=$(echo fleets/acme/boxes/nice.* | sed 's/nice/coast/'); touch $box
            fails 1 'Cannot rename' qb fleet rename nice coast -y; rm $box
            signed=$(entries)
            fails 0 'only this computer' qb fleet rename lyon centre --plan; qb site list -o name | grep -x lyon
            qb fleet rename lyon centre -y; test $(qb site list -o name) = centre
            qb fleet rename nice coast -y; test -e $box/join.token; test $(entries) = $signed
            fails 2 'has no site other' qb fleet rename other centre -y

            id=$(echo $box | cut -d. -f2); qb relay org remove-site $id --confirm $id
            fails 0 'The relay deleted nothing' qb fleet close coast --confirm acme/coast
            test ! -e $box; qb fleet show | grep 'sites  *1$'"#
        ))
    });
}

#[test]
fn a_configuration_that_was_made_by_a_relative_path_works_from_any_folder() {
    Fleet::test(228, |fleet| {
        fleet.shell(
            "qb --config own/config.toml site create lyon --admin mira --no-passphrase
            cd own; qb --config config.toml site enroll -o again.json",
        )
    });
}

#[test]
fn a_kubeconfig_that_is_merged_into_an_empty_file_is_its_current_context() {
    Fleet::test(193, |fleet| {
        fleet.found("lyon", 1)?;
        fleet.shell(
            "qb cluster create shop --driver rehearsal -y; qb cluster attach shop -n 1 -y
            export KUBECONFIG=$PWD/kubeconfig; : >kubeconfig
            qb cluster kubeconfig shop --merge; grep -x 'current-context: shop@lyon' kubeconfig
            sed -i 's/^current-context: .*/current-context: theirs/' kubeconfig
            qb cluster kubeconfig shop --merge; grep -x 'current-context: theirs' kubeconfig",
        )
    });
}

#[test]
fn on_a_terminal_new_sites_get_the_fleets_keys() {
    Fleet::test(185, |fleet| {
        fleet.shell(
            r#"for site in lyon nice oslo; do script -qec "$0 site create $site --admin mira" /dev/null </dev/null; done
            test "$(ls keys | sort | xargs)" = 'acme-publisher.key acme.key'
            qb site create metz --admin mira --no-passphrase; test -e keys/metz.key"#,
        )
    });
}

#[test]
fn a_file_with_a_change_that_the_key_may_not_sign_is_refused_whole() {
    Fleet::test(239, |fleet| {
        fleet.found("lyon", 1)?;
        fleet.shell(
            r#"qb key new ci --no-passphrase
            qb admin add ci --role operator --class automation --public-key="$(qb key export-public ci)" -y
            printf 'nodes: {node-1: {labels: {shelf: a}}}\nbackups: {schedule: {every: 2h}}\n' >site.yaml
            fails 2 'may not sign' qb apply -f site.yaml --key ci --plan
            fails 3 'Nothing was signed' qb apply -f site.yaml --key ci -y
            printf 'nodes: {node-1: {labels: {shelf: a}}}\nclusters: {shop: {}}\n' >cluster.yaml
            fails 3 'publisher.add' qb apply -f cluster.yaml --key ci -y
            qb node show node-1 -o json >node; fails 1 ^0$ grep -c shelf node
            qb apply -f site.yaml -y"#,
        )
    });
}
