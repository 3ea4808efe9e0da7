//! What one voter alone does not see moves nothing.

use anyhow::{Result, ensure};

use super::{Fixture, play};

#[test]
fn a_node_that_one_voter_lost_stays() {
    play(5, one_way);
}

fn one_way(fixture: &mut Fixture) -> Result<()> {
    fixture.grow(5, 3)?;
    let voters = fixture.site.view()?.voters;
    let number = |host: &str| host.strip_prefix("node-").and_then(|n| n.parse::<u8>().ok());
    let blind = voters.iter().find(|v| !v.leader).and_then(|v| number(&v.host)).expect("a voter");
    let others = || (1..=5u8).filter(|n| voters.iter().all(|v| number(&v.host) != Some(*n)));
    let (lost, dies) = (others().next().expect("a follower"), others().nth(1).expect("another one"));
    // What the one says no longer reaches the other; the way back is open.
    fixture.segment.change(|faults| faults.cut(lost, blind, true))?;
    fixture.says(blind, &format!("lost contact with node-{lost}"))?;
    // A node that is really gone is seen to be by all, and by then the other one would have been, too.
    fixture.site.agent(&format!("node-{dies}"))?.kill();
    for machine in (1..=5).filter(|m| *m != dies) {
        fixture.says(machine, &format!("node-{dies} is gone"))?;
    }
    for machine in (1..=5).filter(|m| *m != dies) {
        let log = fixture.log(machine)?;
        ensure!(!log.contains(&format!("node-{lost} is gone")), "node-{machine} gave it up");
    }
    fixture.segment.heal()?;
    fixture.says(blind, &format!("has contact with node-{lost} again"))
}
