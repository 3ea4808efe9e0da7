//! What runs out over the years is announced, and has a way out.

use anyhow::{Result, ensure};
use qb_client::Context;
use qb_model::action::Role;
use qb_model::fleet::entry::{Binding, Body, Change};
use qb_tests::wait::eventually;
use serde_json::Value;

use super::{Fleet, SOON};

/// Waits until so many alerts of a rule fire at `lyon`, and returns their texts.
fn firing(fleet: &Fleet, rule: &str, count: usize) -> Result<String> {
    eventually(3 * SOON, rule, || {
        let all: Vec<Value> = serde_json::from_value(fleet.qb.json(&["--site", "lyon", "alert", "list"])?)?;
        let firing = Vec::from_iter(all.iter().filter(|it| it["rule"] == rule && it["resolved"].is_null()));
        ensure!(firing.len() == count, "{all:?}");
        Ok(firing.iter().map(|it| it["text"].to_string()).collect())
    })
}

#[test]
fn a_pipelines_key_is_announced_before_it_expires() {
    Fleet::test(243, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.shell(
            r#"for key in own next shared; do qb key new $key --no-passphrase; done
            qb --site lyon admin add ci --role operator --class automation --public-key="$(qb key export-public own)" --expires 20d -y
            qb fleet admin add deploy --role operator --class automation --public-key="$(qb key export-public shared)" --expires 10d -y
            fails 0 'key of deploy expires in' qb fleet status"#,
        )?;
        ensure!(firing(fleet, "key-expires", 1)?.contains("ci expires in 19 d"));
        fleet.shell(
            r#"qb --site lyon admin add-key ci --class automation --expires 90d -y -- "$(qb key export-public next)""#,
        )?;
        firing(fleet, "key-expires", 0).map(drop)
    });
}

/// Gives `bob` other roles, with selectors of 12 KiB, until so many percent of the room for people are used or a change is
/// refused.
fn change_roles(fleet: &Fleet, percent: u64) -> Result<()> {
    let context = Context::open(Some(&fleet.qb.config))?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let mut session = context.fleet().await?;
        while session.log.people().room_used() < percent {
            let values = Vec::from_iter((0..32).map(|value| format!("v{value:060}"))).join(",");
            let binding = |number: u8| {
                let sites = format!("k{}-{number} in ({values})", session.log.head().seq).parse()?;
                Ok(Binding { role: Role::Operator, sites })
            };
            let roles = (0..6).map(binding).collect::<Result<_>>()?;
            session.append(Body::People(Change::Roles { admin: "bob".parse()?, roles })).await?;
        }
        Ok(())
    })
}

#[test]
fn owners_compact_the_people_and_an_old_order_a_dark_site_and_a_new_computer_still_verify() {
    Fleet::test(159, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.join("nice", 1, &[])?;
        fleet.shell(
            r#"for name in bob eve; do
                qb key new $name --no-passphrase
                qb fleet admin add $name --role operator --public-key="$(qb key export-public $name)" -y --wait=60s
            done
            qb --site lyon bundle build --driver rehearsal --version 1.0.0 -o built.qbb >id
            qb cluster create first --bundle built.qbb --all-sites -y --wait=60s
            qb --key bob cluster create prod --bundle="$(cat id)" --all-sites -y --wait=60s"#,
        )?;
        fleet.site("nice")?.stop()?;
        fleet.shell(
            r#"qb fleet admin remove bob --confirm bob --no-wait
            fails 3 'role' qb --key eve fleet admin compact -y
            fails 0 'cannot follow the fleet' qb fleet admin compact --plan
            qb fleet admin compact -y --no-wait
            fails 3 'have not changed' qb fleet admin compact -y"#,
        )?;
        fleet.site("nice")?.start()?;
        fleet.join("metz", 1, &[])?;
        fleet.shell("fails 0 'confirmed by 3 sites' qb --key eve heal pause --all-sites -y --wait=120s")?;
        for site in ["lyon", "nice", "metz"] {
            fleet.shell(&format!(
                r#"export QB_SITE={site}
                qb admin list -o name >admins; grep -x fleet-eve admins; test -z "$(grep fleet-bob admins)"
                qb audit verify"#
            ))?;
        }
        // A computer without a copy, and then the executor, verify Bob's order under the shortened log.
        fleet.shell("rm -f known/lyon.verified; qb --site lyon cluster attach prod -n 1 -y")?;
        crate::cluster_is(fleet.site("lyon")?, "prod", "ready")
    });
}

#[test]
fn a_fleet_without_room_for_people_is_announced_and_its_site_joins_a_new_one() {
    Fleet::test(158, |fleet| {
        fleet.join("lyon", 3, &[])?;
        fleet.shell(
            r#"qb key new bob --no-passphrase
            qb fleet admin add bob --role operator --public-key="$(qb key export-public bob)" -y"#,
        )?;
        change_roles(fleet, 40)?;
        fleet.shell("fails 0 'an owner runs: qb fleet admin compact' qb fleet status")?;
        // These roles are as long in their short form, so two rounds use up all room.
        for _ in 0..2 {
            let refusal =
                change_roles(fleet, 101).err().map(|error| format!("{error:#}")).unwrap_or_default();
            ensure!(refusal.contains("changes to the fleet's people"), "{refusal}");
            fleet.shell("qb fleet admin compact -y --wait=120s")?;
        }
        fleet.shell("fails 0 'must join a new fleet' qb fleet status")?;
        // From a recovery on, the proof of the site's reports has its trust log.
        fleet.soon("qb --site lyon site status | grep '3 of 3 voters answer'")?;
        for node in ["node-2", "node-3"] {
            fleet.site("lyon")?.agent(node)?.kill();
        }
        fleet.soon("qb --site lyon site recover --force --confirm lyon")?;
        fleet.shell(
            r#"qb fleet admin remove bob --confirm bob --wait=120s
            qb fleet leave lyon --confirm lyon -y
            qb fleet create next --relay "$RELAY" --relay-key="$RELAY_KEY" --org acme --admin mira --key acme -y
            qb fleet join lyon -y
            qb fleet admin add bob --role operator --public-key="$(qb key export-public bob)" -y
            fails 0 'confirmed by 1 site' qb node policy --consent on --all-sites -y --wait=120s"#,
        )
    });
}

#[test]
fn a_founder_who_leaves_is_warned_of_what_depends_on_their_keys() {
    Fleet::test(244, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.shell(
            r#"qb --site lyon bundle build --driver rehearsal --version 1.0.0 -o old.qbb
            qb cluster create prod --bundle old.qbb --all-sites -y --wait=60s; qb --site lyon cluster attach prod -n 1 -y
            key=$(qb key export-public lyon-publisher)
            fails 0 'cluster prod' qb --site lyon bundle distrust --plan -- "$key"; grep -e --same-version said
            qb key new ben --no-passphrase
            qb --site lyon admin add ben --role owner --public-key="$(qb key export-public ben)" -y
            fails 0 'Backups taken so far' qb --site lyon admin remove ben --plan"#,
        )?;
        fleet.soon(r#"fails 0 'cluster prod at 1 site (lyon)' qb bundle distrust --all-sites --plan -- "$(qb key export-public lyon-publisher)""#)?;
        fleet.shell(
            r#"qb key new next --kind publisher --no-passphrase; export QB_SITE=lyon
            qb bundle trust -y -- next "$(qb key export-public next)"
            fails 0 publisher qb bundle distrust -y -- "$(qb key export-public next)"
            if grep Warning said; then exit 1; fi"#,
        )
    });
}

#[test]
fn another_publisher_signs_the_stored_bundle_and_a_machine_joins_without_the_founders_key() {
    Fleet::test(242, |fleet| {
        fleet.found("lyon", 2)?;
        fleet.shell(
            r#"export QB_SITE=lyon
            qb bundle build --driver rehearsal --version 1.0.0 -o built.qbb >old-id
            qb key export-public lyon-publisher >old-key; qb bundle trust -y -- lyon "$(cat old-key)"
            qb bundle push built.qbb; rm built.qbb keys/lyon-publisher.key
            qb cluster create prod --bundle="$(cat old-id)" -y; qb cluster attach prod node-1 -y

            # The steps are those that the warning prints.
            fails 0 'cluster prod' qb bundle distrust --plan -- "$(cat old-key)"
            sed -n 's/--site lyon //; s/^  qb /qb /p' said >steps
            step() { grep "^qb $1" steps | sed "$2" >step; test -s step; . ./step; }
            step 'key new' 's/$/ --no-passphrase/'
            next=$(step 'key export-public' '')
            step 'bundle trust' "s/KEY/-y -- $next/"
            step 'bundle export' "s/ID \(.*\)/\1 -- $(cat old-id)/"
            fails 3 old.qbb qb bundle sign old.qbb --signed-by "$(qb key export-public acme)" --publisher next
            fails 2 'same key' qb bundle sign old.qbb --signed-by "$next" --publisher next
            new=$(step 'bundle sign' '')
            qb bundle verify new.qbb --publisher "$next"
            step 'bundle push' ''
            # Only Kubernetes on hosts can be upgraded, so here a second cluster takes the copy.
            qb cluster create copy --bundle="$new" -y

            fails 0 'bundles of cluster prod\.' qb bundle distrust -y -- "$(cat old-key)"
            qb cluster attach copy node-2 -y"#,
        )?;
        crate::cluster_is(fleet.site("lyon")?, "copy", "ready")
    });
}
