//! What runs out over the years is announced, and has a way out.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use qb_model::attest::{CitedEnvelope, KeySignature, Link};
use qb_model::dsse::{Purpose, SecretKey, Signer as _};
use qb_model::key::Signature;
use qb_model::statement::{Statement as _, Voters};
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
fn a_long_history_of_voters_is_an_alert_until_the_site_begins_a_new_epoch() {
    Fleet::test(242, |fleet| {
        fleet.found("lyon", 3)?;
        let site = fleet.site("lyon")?;
        let states = Vec::from_iter(site.agents.iter().map(|agent| agent.state.clone()));
        let (mut chain, mut last) = eventually(3 * SOON, "the chain ends with three voters", || {
            let chain: (u8, Vec<u8>, Vec<Link>, Vec<CitedEnvelope>) =
                postcard::from_bytes(&std::fs::read(states[0].join("voters"))?)?;
            let last: Voters = postcard::from_bytes(&chain.2.last().context("it has no link")?.body)?;
            ensure!(last.set.len() == 3, "{last:?}");
            Ok((chain, last))
        })?;
        site.stop()?;
        // The voters hand over to themselves 450 times.
        let read = |state: &PathBuf| {
            Ok(SecretKey::from_bytes(std::fs::read(state.join("identity/node.key"))?.as_slice().try_into()?))
        };
        let keys = states.iter().map(read).collect::<Result<Vec<_>>>()?;
        for _ in 0..450 {
            last = Voters { seq: last.seq + 1, previous: last.digest(), ..last };
            let body = last.to_body();
            let sign = |key: &SecretKey| KeySignature {
                key: key.public_key(),
                sig: Signature(key.sign(Purpose::Voters, &body)),
            };
            chain.2.push(Link { signatures: keys.iter().map(sign).collect(), body });
        }
        let bytes = postcard::to_stdvec(&chain)?;
        states.iter().try_for_each(|state| std::fs::write(state.join("voters"), &bytes))?;
        site.start()?;
        firing(fleet, "voter-history-nearly-full", 1)?;

        let site = fleet.site("lyon")?;
        let leader = site.wait_for_leader()?;
        let others = ["node-1", "node-2", "node-3"].into_iter().filter(|name| *name != leader);
        others.clone().try_for_each(|name| site.agent(name)?.stop())?;
        fleet.shell("qb site recover --force --confirm lyon")?;
        let site = fleet.site("lyon")?;
        others.clone().try_for_each(|name| site.start_one(name))?;
        crate::grown(site)?;
        firing(fleet, "voter-history-nearly-full", 0)?;
        fleet.soon("qb site verify")
    });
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
