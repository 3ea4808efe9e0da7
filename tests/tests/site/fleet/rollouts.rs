//! A rollout on real agents, while the canary loses its leader.

use anyhow::ensure;
use qb_tests::kubernetes::sham_folder;
use qb_tests::wait::eventually;

use super::Fleet;
use crate::GROWN;

/// A script that succeeds if the rollout's row of a site has these words.
fn row(site: &str, words: &str) -> String {
    format!(
        r#"qb fleet order show "$(cat order)" -o csv >rows || true; cat rows >&2; grep '^{site},.*{words}' rows"#
    )
}

#[test]
fn a_wave_waits_for_the_window_and_the_health_of_its_canary() {
    Fleet::test(110, |fleet| {
        fleet.join("lyon", 3, &[])?;
        fleet.join("nice", 1, &[])?;
        fleet.shell(
            r#"qb --site lyon node policy --window "$(date -ud '+3 days' +%a) 0-24 UTC" -y
            qb heal pause --all-sites --waves 1 --canary lyon --soak 1s -y
            qb fleet order list -o name >order"#,
        )?;
        fleet.soon(&row("lyon", "waits for the window"))?;
        fleet.soon("fails 0 '^  at nice: .*waits for the waves before' qb fleet status")?;

        let lyon = fleet.site("lyon")?;
        crate::grown(lyon)?;
        eventually(GROWN, "the new voters can sign reports", || {
            let attestation: serde_json::Value = lyon.get("/attestation")?;
            ensure!(attestation["voters"].as_array().is_some_and(|links| !links.is_empty()), "{attestation}");
            Ok(())
        })?;
        let leader = lyon.wait_for_leader()?;
        lyon.agent(&leader)?.kill();
        eventually(GROWN, "the others miss the old leader", || {
            ensure!(lyon.leader()? != leader, "it still leads");
            ensure!(lyon.nodes()?.iter().any(|node| node.waiting_on.is_some()), "all nodes answer");
            Ok(())
        })?;
        // This order overtakes the rollout.
        fleet.shell("qb node policy --window '0-24 UTC' --all-sites --no-wait -y")?;
        fleet.soon(&row("lyon", &format!("{leader} does not answer")))?;
        fleet.shell(&row("nice", "waits for the waves before"))?;

        fleet.site("lyon")?.start_one(&leader)?;
        fleet.soon(&row("nice", "done"))?;
        fleet.shell("qb --site lyon audit verify")
    });
}

#[test]
fn a_resume_that_would_leave_a_rollout_halted_is_not_signed() {
    Fleet::test(179, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.join("nice", 1, &[])?;
        sham_folder(&fleet.dir.join("files"), 1_000)?;
        fleet.shell(
            "qb --site lyon bundle build --driver kubeadm --version 1.24.9 --from files --allow-missing-images -o old.qbb
            qb cluster create prod --bundle old.qbb --all-sites -y --wait=60s
            # While an order is open there, qb does not judge by the report, and the site itself refuses.
            qb node label absent a=b --all-sites -y --no-wait
            qb cluster set prod pod-security=baseline --all-sites --waves 1 --canary lyon --soak 1s -y
            qb fleet order list --in-force -o name | sort -n | tail -n 1 >order",
        )?;
        fleet.soon(&row("lyon", "failed"))?;
        fleet.shell(r#"fails 3 'every site of wave 1 has failed' qb fleet order resume "$(cat order)" --max-failures 1 -y"#)
    });
}

#[test]
fn a_repaired_canary_is_tried_again_and_the_rollout_goes_on() {
    Fleet::test(186, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.join("nice", 1, &[])?;
        let newest = "qb fleet order list --in-force -o name | sort -n | tail -n 1";
        fleet.shell(&format!(
            "qb fleet limit lyon --refuse heal.pause -y
            qb heal pause --all-sites --waves 1 --canary lyon --soak 1s -y; {newest} >order"
        ))?;
        fleet.soon(&row("lyon", "failed"))?;
        fleet.shell(&format!(
            r#"qb fleet limit lyon --allow heal.pause -y; first=$(cat order)
            fails 0 'wave 1: 1 site (lyon)' qb fleet order retry $first --plan; grep 'wave 2: 1 site (nice)' said
            qb fleet order retry $first -y --wait=90s; {newest} >order
            fails 3 'it was withdrawn' qb fleet order retry $first -y
            fails 3 'no site reports that it has failed' qb fleet order retry "$(cat order)" -y
            qb --site nice heal status -o json | grep '"paused": true'

            qb fleet limit lyon --refuse heal.pause -y
            fails 1 'did not succeed at lyon' qb heal resume --all-sites -y; {newest} >order
            qb fleet limit lyon --allow heal.pause -y
            fails 0 '1 site (lyon)' qb fleet order retry "$(cat order)" --plan
            qb fleet order retry "$(cat order)" -y
            fails 3 'a later order has replaced it' qb fleet order retry "$(cat order)" -y"#
        ))
    });
}

#[test]
fn a_retry_leaves_a_running_site_alone_and_reads_only_the_parts_that_concern_it() {
    Fleet::test(229, |fleet| {
        fleet.join("lyon", 1, &[])?;
        fleet.join("nice", 1, &["region=south"])?;
        fleet.shell(
            "qb fleet limit lyon --refuse heal.pause -y
            qb heal pause --all-sites --waves 2 --soak 1h -y; qb fleet order list -o name >order",
        )?;
        fleet.soon(&format!("{}; {}", row("lyon", "failed"), row("nice", "running")))?;
        fleet
            .soon(r#"fails 3 'while it runs at 1 site (nice)' qb fleet order retry "$(cat order)" --plan"#)?;
        fleet.shell(
            r#"qb fleet limit lyon --allow heal.pause -y; qb fleet order resume "$(cat order)" --max-failures 1 -y
            qb node label node-1 a=b --sites region=south --waves 1 --soak 1s -y"#,
        )?;
        // Once lyon has reported that the later order is not for it.
        fleet.soon(
            r#"fails 0 '1 site (lyon)' qb fleet order retry "$(cat order)" --plan -v
            test "$(grep -c 'GET .*/parts/' said)" = 1"#,
        )?;
        fleet.shell(r#"qb fleet order retry "$(cat order)" -y"#)?;
        fleet.soon(r#"qb --site lyon heal status -o json | grep '"paused": true'"#)?;
        fleet.shell(&row("nice", "running"))?;

        // A later order in parts has replaced it at lyon.
        fleet.shell(r#"fails 3 'replaced it at 1 site (lyon)' qb fleet order retry "$(cat order)" --plan"#)
    });
}
