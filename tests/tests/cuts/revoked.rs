//! A voter that was revoked while it was cut off hears of it from the first member that it meets.

use std::time::Duration;

use anyhow::{Result, ensure};
use qb_tests::wait::eventually;

use super::{Fixture, GROWN, play};

#[test]
fn a_voter_revoked_while_it_was_cut_off_stops_at_the_first_hello() {
    play(4, revoked);
}

fn revoked(fixture: &mut Fixture) -> Result<()> {
    fixture.grow(4, 3)?;
    let voters = fixture.site.view()?.voters;
    let (away, host) = voters
        .iter()
        .filter(|v| !v.leader && v.host != "node-1")
        .find_map(|v| Some((v.host.strip_prefix("node-")?.parse::<u8>().ok()?, v.host.clone())))
        .expect("a voter that does not lead");
    fixture.segment.isolate(away)?;
    eventually(GROWN, "it is revoked", || {
        fixture.site.qb.ok(&["node", "revoke", &host, "--then", "isolate", "--confirm", &host]).map(drop)
    })?;
    eventually(GROWN, "another one votes in its place", || {
        let voters = fixture.site.view()?.voters;
        ensure!(voters.len() == 3 && voters.iter().all(|v| v.host != host && v.connected), "{voters:?}");
        Ok(())
    })?;
    let log = fixture.log(away)?;
    ensure!(!log.contains("was revoked"), "it cannot know yet");
    fixture.segment.heal()?;
    // Its dials are seconds apart by now; the first that succeeds is enough.
    fixture.says(away, "this node was revoked")?;
    // And it comes to nobody any more.
    let peers = |fixture: &mut Fixture| -> Result<usize> {
        let socket = fixture.site.agent(&host)?.socket();
        let view: qb_tests::views::Site = qb_tests::http::get(&socket, "/v1/sites/lyon")?;
        Ok(view.voters.iter().filter(|v| v.connected && v.host != host).count())
    };
    eventually(Duration::from_secs(10), "it has no connection", || {
        let there = peers(fixture)?;
        ensure!(there == 0, "{there}");
        Ok(())
    })
}
