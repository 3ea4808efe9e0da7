//! Members find each other again after their addresses have changed. Loopback has no multicast.

use anyhow::{Result, ensure};
use qb_tests::command::Qb;
use qb_tests::site::Site;
use qb_tests::wait::eventually;
use serde_json::Value;

use super::through_relay::Linked;
use super::{GROWN, SOON, grown};

#[test]
fn members_find_each_other_at_new_addresses() -> Result<()> {
    let (mut linked, _) = Linked::founded(246, |_| ())?;
    let result = story(&mut linked);
    linked.or_logs(result);
    Ok(())
}

fn story(linked: &mut Linked) -> Result<()> {
    let site = &mut linked.site;
    grown(site)?;
    let laptop = laptop(site)?;
    restart_at(site, [21, 22, 23])?;
    together(site, "relay")?;
    has_doors(&laptop, "by the relay, which is none of its doors", &[21])?;

    linked.relay.kill();
    restart_at(site, [22, 21, 23])?;
    together(site, "swap")?;
    has_doors(&laptop, "of a swap, where another member serves its door", &[21])?;

    restart_at(site, [31, 32, 33])?;
    eventually(SOON, "the site names the command", || {
        let shown = qb_tests::http::get::<Value>(&site.agent("node-1")?.socket(), "/v1/sites/lyon")?;
        let waits = &shown["waiting_on"][0];
        ensure!(waits["command"] == "echo 127.0.246.31 >>/var/lib/qb/agent/peers", "{waits}");
        Ok(())
    })?;
    for agent in &site.agents[1..] {
        std::fs::write(agent.socket().with_file_name("peers"), "127.0.246.31\n")?;
    }
    together(site, "file")?;

    let lost = laptop.run(&["node", "list"])?.ended(4)?.stderr;
    ensure!(lost.contains("qb site use lyon --add-door https://ADDRESS:8443"), "{lost}");
    laptop.ok(&["site", "use", "lyon", "--add-door", &door(33)])?;
    has_doors(&laptop, "by the door that was typed", &[32, 33])
}

fn door(last: u8) -> String {
    format!("https://127.0.246.{last}:8443")
}

/// A `qb` whose only door is the address of node-1, and that has connected there.
fn laptop(site: &Site) -> Result<Qb> {
    let laptop = Qb { config: site.dir.join("laptop.toml"), ..site.qb.clone() };
    let (text, doors) = (std::fs::read_to_string(&site.qb.config)?, format!("doors = [{:?}]", door(11)));
    let lines = text.lines().map(|line| if line.starts_with("doors = ") { doors.as_str() } else { line });
    std::fs::write(&laptop.config, Vec::from_iter(lines).join("\n"))?;
    eventually(SOON, "the laptop connects", || laptop.ok(&["node", "list"]).map(drop))?;
    Ok(laptop)
}

/// Waits until a command works, and has left the doors with these last bytes in the configuration.
fn has_doors(laptop: &Qb, way: &str, lasts: &[u8]) -> Result<()> {
    let doors = Vec::from_iter(lasts.iter().map(|last| door(*last)));
    eventually(GROWN, &format!("qb finds the new addresses {way}"), || {
        laptop.ok(&["node", "list"])?;
        let text = std::fs::read_to_string(&laptop.config)?;
        ensure!(text.contains(&format!("doors = {doors:?}")), "{text}");
        Ok(())
    })
}

/// Cuts the power, and starts the agents with these last bytes of their addresses.
fn restart_at(site: &mut Site, lasts: [u8; 3]) -> Result<()> {
    site.kill();
    for (agent, last) in site.agents.iter_mut().zip(lasts) {
        agent.spec.address = [127, 0, 246, last].into();
    }
    site.start()
}

fn together(site: &mut Site, way: &str) -> Result<()> {
    eventually(GROWN * 2, &format!("{way}: all voters are connected, and take an order"), || {
        let voters = site.view()?.voters;
        ensure!(voters.len() == 3 && voters.iter().all(|voter| voter.connected), "{voters:?}");
        site.qb.ok(&["node", "label", "node-1", &format!("found={way}"), "-y"]).map(drop)
    })
}
