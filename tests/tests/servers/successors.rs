//! The last machine of a target and of a channel is revoked: once while it runs, and once after it has died.

use std::fs;

use anyhow::{Result, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::servers::Server;
use qb_tests::site::{Layout, Site};
use qb_tests::wait::eventually;

use super::{SOON, ok, place, qb};

/// Starts machines and authorizes them, so that the site has `count`.
fn grow(site: &mut Site, names: &[&str], count: usize) -> Result<()> {
    names.iter().try_for_each(|name| site.start_one(name))?;
    eventually(SOON, "the machines knock", || {
        ensure!(site.nodes()?.len() == count);
        Ok(())
    })?;
    ok(site, "node authorize --waiting -y").map(drop)
}

/// Waits until a command succeeds and prints all of these.
fn prints(site: &Site, words: &str, all: &[&str]) -> Result<()> {
    eventually(SOON, &format!("{words} prints {all:?}"), || {
        let ran = qb(site, words, &[])?;
        let said = (ran.stdout + &ran.stderr).split_whitespace().collect::<Vec<_>>().join(" ");
        ensure!(all.iter().all(|text| said.contains(text)), "{said}");
        Ok(())
    })
}

fn revoke(site: &Site, name: &str) -> Result<()> {
    // A voter can be revoked only when the one before it has lost its seat.
    eventually(SOON, "the revocation is accepted", || {
        ok(site, &format!("node revoke {name} --confirm {name}")).map(drop)
    })
}

fn has_secrets(site: &mut Site, name: &str) -> Result<bool> {
    Ok(fs::read_dir(site.agent(name)?.state.join("inherited")).is_ok_and(|mut files| files.next().is_some()))
}

fn story(site: &mut Site) -> Result<()> {
    let garage = Server::garage(&site.dir.join("garage"), ([127, 0, 221, 1], 3900).into())?;
    let receiver = Server::receiver(&site.dir.join("receiver"), ([127, 0, 221, 1], 2525).into())?;
    site.create()?;
    grow(site, &["node-1", "node-2", "node-3", "node-4"], 4)?;
    let add = |site: &Site, words: &str, url: &str, secret: &str| {
        eventually(SOON, words, || qb(site, words, &place(site, url, secret, "")?)?.ended(0).map(drop))
    };
    add(site, "backup target add -y --from node-4 far", &garage.url, &garage.secret)?;
    add(
        site,
        "backup target add -y --from node-1,node-4 both",
        &format!("{}/both", garage.url),
        &garage.secret,
    )?;
    let channel = "alert channel add own webhook --url http://127.0.221.1:2527/signed --from node-4";
    add(site, channel, "-y", &receiver.secret)?;
    grow(site, &["node-5"], 5)?;

    let planned = [
        "! target far node-4 is the last machine that writes to it: node-5 gets the secret and takes over",
        "! channel own node-4 is the last machine that sends to it: node-5 gets the secret and takes over",
        "~ target both node-5 gets the secret and takes over from node-4",
    ];
    prints(site, "node revoke node-4 --plan", &planned)?;
    ensure!(!has_secrets(site, "node-5")?, "a plan has handed over a secret");
    revoke(site, "node-4")?;
    site.agent("node-4")?.kill();
    site.agent("node-5")?.stop()?;
    site.start_one("node-5")?;
    prints(site, "backup target list", &["/backups, from node-5 newest of", "from node-1, node-5"])?;
    prints(site, "alert channel test own -y", &["accepted the test message"])?;
    for name in ["node-1", "node-2", "node-3"] {
        ensure!(!has_secrets(site, name)?, "{name} is not a successor");
    }

    site.agent("node-5")?.kill();
    prints(
        site,
        "node revoke node-5 --plan",
        &["! target far no machine with its secret answers", "add the channel again"],
    )?;
    revoke(site, "node-5")?;
    prints(site, "backup target list", &["was not sealed or handed to this machine: add the target again"])?;
    eventually(SOON, "the machine that stays hands over the secret of the other target", || {
        ensure!(has_secrets(site, "node-2")? != has_secrets(site, "node-3")?);
        Ok(())
    })?;
    add(site, "backup target add -y --from node-1 far", &garage.url, &garage.secret)
}

/// The only machine with a secret ceases to be the successor. Later, a machine is upgraded after a revocation.
fn other_successors(site: &mut Site) -> Result<()> {
    let garage = Server::garage(&site.dir.join("garage"), ([127, 0, 224, 1], 3900).into())?;
    site.create()?;
    grow(site, &["node-1", "node-2", "node-3", "node-4"], 4)?;
    let add = |site: &Site, words: &str| {
        let place = place(site, &garage.url, &garage.secret, "")?;
        eventually(SOON, words, || {
            qb(site, &format!("backup target add -y {words}"), &place)?.ended(0).map(drop)
        })
    };
    let secrets = |site: &Site| -> usize {
        let folders = site.agents[..3].iter().flat_map(|agent| fs::read_dir(agent.state.join("inherited")));
        folders.flatten().flatten().count()
    };
    add(site, "--from node-4 far")?;
    grow(site, &["node-5"], 5)?;
    prints(site, "node revoke node-4 --plan", &["node-5 gets the secret and takes over"])?;
    revoke(site, "node-4")?;
    site.agent("node-4")?.kill();

    let policy = "policy set --voters node-1,node-2,node-3";
    prints(
        site,
        &format!("{policy} --plan"),
        &["! target far", "may get the secret and take over from node-5"],
    )?;
    eventually(SOON, "the policy is signed", || ok(site, &format!("{policy} -y")))?;
    eventually(SOON, "the former successor hands over the secret", || {
        ensure!(secrets(site) == 1);
        Ok(())
    })?;

    add(site, "--from node-2,node-5 late")?;
    fs::write(site.agent("node-2")?.state.join("successors-since"), u64::MAX.to_string())?;
    prints(site, "node revoke node-5 --plan", &["~ target late"])?;
    revoke(site, "node-5")?;
    eventually(SOON, "the machine that was upgraded later keeps the secret to itself", || {
        ensure!(site.tails(200).contains("the secret of target late is not handed over"));
        Ok(())
    })?;
    ensure!(secrets(site) == 1);
    Ok(())
}

fn with_five(net: u8, story: fn(&mut Site) -> Result<()>) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let layout = Layout { dir: dir.path().join("s"), name: "lyon".into(), net: [127, 0, net] };
    let mut site = Site::open_of(&layout, &Binaries::find()?, 5)?;
    story(&mut site).map_err(|e| anyhow::anyhow!("{}\n{e:#}", site.tails(12)))
}

#[test]
fn a_successor_takes_over_targets_and_channels() -> Result<()> {
    with_five(221, story)
}

#[test]
fn a_secret_goes_only_where_a_plan_could_say() -> Result<()> {
    with_five(224, other_successors)
}
