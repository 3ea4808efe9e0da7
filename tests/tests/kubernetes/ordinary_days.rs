//! Things that went wrong on ordinary days, one stage each, on one cluster of three. `QB_STAGES` chooses some.

use std::time::Instant;

use anyhow::{Context as _, Result};

use super::{
    addon_hosts, addon_manifests, by_hand, drain_choices, drain_plans, members, signed_addresses,
    signed_options,
};

#[test]
fn each_stage_leaves_the_cluster_as_it_was() -> Result<()> {
    // The first stage needs a site below feature level 3. The upgrade comes last, since it cannot be undone.
    let stages = [
        signed_addresses::STAGES,
        addon_manifests::STAGES,
        drain_plans::STAGES,
        drain_choices::STAGES,
        members::STAGES,
        addon_hosts::STAGES,
        signed_options::STAGES,
        by_hand::STAGES,
    ]
    .concat();
    let chosen = qb_tests::stages::chosen(&stages)?;
    super::ready::on_machines("t-days", 3, |lab, hosts| {
        for (name, stage) in chosen {
            let begun = Instant::now();
            stage(lab, hosts).with_context(|| format!("stage {name}"))?;
            eprintln!("stage {name} passed in {} s", begun.elapsed().as_secs());
        }
        Ok(())
    })
}
