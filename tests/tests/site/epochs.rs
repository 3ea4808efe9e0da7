//! A majority of the voters is gone for good, or all state is: one signature, and the site goes on.

use anyhow::{Context as _, Result, ensure};
use qb_model::action::Action;
use qb_tests::site::Site;
use qb_tests::wait::eventually;
use serde_json::Value;

use super::{GROWN, SOON, authorized, grown, or_logs};

#[test]
fn a_site_goes_on_without_its_majority() {
    let mut fixture = authorized(81).expect("a site starts");
    let result = majority_gone(&mut fixture.site);
    or_logs(&fixture, result);
}

fn majority_gone(site: &mut Site) -> Result<()> {
    grown(site)?;
    site.qb.ok(&["cluster", "create", "clus100", "-y"])?;
    // Signed now, and kept by somebody until the site has forgotten what it judged.
    let founder = site.founder()?;
    let id = site.view()?.id.parse()?;
    let kept = founder.intent(id, &site.head()?, create("clus200")?)?;
    let voters: Vec<String> = site.view()?.voters.into_iter().map(|v| v.host).collect();
    let (left, gone) = voters.split_first().context("there are voters")?;
    site.agent(&gone[0])?.kill();
    let early = site.qb.run(&["site", "recover", "--force", "--confirm", "lyon"])?.ended(3)?;
    ensure!(early.stderr.contains("2 of 3 voters answer"), "{}", early.stderr);

    site.agent(&gone[1])?.kill();
    let door = format!("unix:{}", site.agent(left)?.socket().display());
    let remedy = eventually(SOON, "a person is asked to recover the site", || {
        let status = site.qb.run(&["--door", &door, "site", "status", "-o", "json"])?.json()?;
        let waits = &status["waiting_on"][0];
        ensure!(waits["code"] == "site.leader" && waits["clears"] == "person", "{waits}");
        waits["command"].as_str().map(str::to_owned).context("no command")
    })?;
    let follow = |advice: &str| {
        let (_, command) = advice.rsplit_once("qb ").context("no command")?;
        site.qb.run(&Vec::from_iter(command.split_whitespace().chain([
            "--door",
            door.as_str(),
            "--confirm",
            "lyon",
        ])))
    };
    let refused = follow(&remedy)?.ended(3)?;
    ensure!(
        refused.stderr.contains("may come back") && refused.stderr.contains("--force"),
        "{}",
        refused.stderr
    );
    let done = follow(&refused.stderr)?.ended(0)?;
    ensure!(done.stderr.contains("in epoch 1"), "{} {}", done.stdout, done.stderr);

    eventually(SOON, "orders are taken", || site.qb.ok(&["cluster", "create", "clus101", "-y"]).map(drop))?;
    let clusters: Vec<String> = site.clusters()?.into_iter().map(|c| c.name).collect();
    ensure!(clusters == ["clus100", "clus101"], "{clusters:?}");
    let answer = site.send(&founder.sign(&kept)?)?.json();
    ensure!(answer["reason"] == "issued_floor", "an order of before was taken: {answer}");

    // Those that were given up come back as followers, and vote again under other numbers.
    for voter in gone {
        site.start_one(voter)?;
    }
    all_in_epoch(site, 1, 5)?;
    grown(site)?;
    for voter in gone {
        let said = site.agent(voter)?.tail(400);
        ensure!(said.contains("entered epoch 1"), "{voter} does not say so: {said}");
    }
    // All at once, as after a loss of power: everybody knows its epoch.
    site.kill();
    site.start()?;
    eventually(SOON, "orders are taken again", || {
        site.qb.ok(&["cluster", "create", "clus102", "-y"]).map(drop)
    })?;
    all_in_epoch(site, 1, 5)
}

#[test]
fn a_follower_carries_on_when_all_voters_lost_their_disks() {
    let mut fixture = authorized(82).expect("a site starts");
    let result = voters_wiped(&mut fixture.site);
    or_logs(&fixture, result);
}

fn voters_wiped(site: &mut Site) -> Result<()> {
    grown(site)?;
    site.qb.ok(&["cluster", "create", "clus100", "-y"])?;
    let head = site.head()?;
    let voters: Vec<String> = site.view()?.voters.into_iter().map(|v| v.host).collect();
    let left = follower(site, &voters)?;
    followed(site, &left, head.index)?;
    for voter in &voters {
        let agent = site.agent(voter)?;
        agent.kill();
        std::fs::remove_dir_all(agent.state.join("raft"))?;
    }
    for voter in &voters {
        site.start_one(voter)?;
    }
    let door = format!("unix:{}", site.agent(&left)?.socket().display());
    eventually(SOON, "the site is recovered", || {
        site.qb.ok(&["--door", &door, "site", "recover", "--force", "--confirm", "lyon"]).map(drop)
    })?;
    all_in_epoch(site, 1, 5)?;
    has_its_cluster(site)?;
    grown(site)
}

#[test]
fn a_backup_brings_the_site_back_and_nobody_who_was_put_out() {
    let mut fixture = authorized(83).expect("a site starts");
    let result = restored(&mut fixture.site);
    or_logs(&fixture, result);
}

fn restored(site: &mut Site) -> Result<()> {
    grown(site)?;
    site.qb.ok(&["cluster", "create", "clus100", "-y"])?;
    let file = site.dir.join("lyon.backup");
    let path = file.to_string_lossy().into_owned();
    eventually(SOON, "a backup that the new voters signed", || {
        let taken = site.qb.ok(&["site", "backup", &path, "--no-passphrase", "-o", "json"])?.json()?;
        if taken["signed"].as_u64() < Some(2) {
            std::fs::remove_file(&file)?;
        }
        ensure!(taken["signed"].as_u64() >= Some(2) && taken["epoch"] == 0, "{taken}");
        Ok(())
    })?;

    let voters: Vec<String> = site.view()?.voters.into_iter().map(|v| v.host).collect();
    let left = follower(site, &voters)?;
    let mut out = site.agents.iter().map(|a| a.spec.name.clone());
    let out = out.rfind(|n| *n != left && !voters.contains(n)).context("five nodes")?;
    site.qb.ok(&["node", "revoke", &out, "--confirm", &out, "-y"])?;
    site.qb.ok(&["cluster", "create", "clus101", "-y"])?;
    let head = site.head()?;
    followed(site, &left, head.index)?;
    for voter in &voters {
        let agent = site.agent(voter)?;
        agent.kill();
        std::fs::remove_dir_all(agent.state.join("raft"))?;
    }
    for voter in &voters {
        site.start_one(voter)?;
    }
    let door = format!("unix:{}", site.agent(&voters[1])?.socket().display());
    eventually(SOON, "a restore says who still holds the state", || {
        let ran = site.qb.run(&["--door", &door, "site", "restore", &path, "--confirm", "lyon"])?.ended(3)?;
        ensure!(ran.stderr.contains(&left) && ran.stderr.contains("qb site recover"), "{}", ran.stderr);
        Ok(())
    })?;
    let done = site.qb.ok(&["--door", &door, "site", "restore", &path, "--force", "--confirm", "lyon"])?;
    ensure!(done.stderr.contains("- cluster clus101"), "what is undone is not said: {}", done.stderr);
    all_in_epoch(site, 1, 4)?;
    has_its_cluster(site)?;
    let revoked = site.nodes()?.into_iter().find(|n| n.name == out).context("it is shown")?;
    ensure!(revoked.state == "revoked", "{out} is {}", revoked.state);

    let status = site.qb.ok(&["--door", &door, "site", "status"])?;
    ensure!(status.stdout.contains("qb site resume"), "{}", status.stdout);
    site.qb.ok(&["--door", &door, "site", "resume", "-y"])?;
    site.qb.ok(&["cluster", "attach", "clus100", &left, "-y"])?;
    super::cluster_is(site, "clus100", "ready")
}

#[test]
fn new_machines_bring_a_site_back_of_which_nothing_is_left() {
    let mut fixture = authorized(85).expect("a site starts");
    let result = burnt(&mut fixture.site);
    or_logs(&fixture, result);
}

/// Every machine is lost with its keys. On new ones the site comes back from the backup, and takes orders again.
fn burnt(site: &mut Site) -> Result<()> {
    grown(site)?;
    site.qb.ok(&["cluster", "create", "clus100", "-y"])?;
    let path = site.dir.join("lyon.backup").to_string_lossy().into_owned();
    let taken = site.qb.ok(&["site", "backup", &path, "--no-passphrase", "-o", "json"])?.json()?;
    ensure!(taken["index"].as_u64() >= Some(site.head()?.index), "the last order is not in it: {taken}");
    for agent in &mut site.agents {
        agent.kill();
        std::fs::remove_dir_all(&agent.state)?;
    }
    let names: Vec<String> = site.agents.iter().map(|a| a.spec.name.clone()).collect();
    for name in &names[..2] {
        site.start_one(name)?;
    }
    let door = format!("unix:{}", site.agent(&names[0])?.socket().display());
    eventually(SOON, "a new machine restores the site", || {
        site.qb.ok(&["--door", &door, "site", "restore", &path, "--force", "--confirm", "lyon"]).map(drop)
    })?;
    eventually(SOON, "an owner lets it work", || {
        site.qb.ok(&["--door", &door, "site", "resume", "-y"]).map(drop)
    })?;
    site.qb.ok(&["--door", &door, "cluster", "create", "clus101", "-y"])?;
    eventually(SOON, "the other new machine comes in", || {
        site.qb.ok(&["--door", &door, "node", "authorize", "--waiting", "-y"]).map(drop)
    })?;
    let verified = site.qb.run(&["--door", &door, "site", "verify"])?;
    ensure!(verified.code == 0, "{} {}", verified.stdout, verified.stderr);
    Ok(())
}

#[test]
fn a_voter_whose_log_is_rotten_starts_by_itself_and_votes_under_another_number() {
    let mut fixture = authorized(84).expect("a site starts");
    let result = rotten(&mut fixture.site);
    or_logs(&fixture, result);
}

fn rotten(site: &mut Site) -> Result<()> {
    grown(site)?;
    // Until the change from two voters to three is committed, it needs both of the two. A write comes after it in the log.
    site.qb.ok(&["node", "label", "node-1", "rack=one", "-y"])?;
    let before = site.view()?.voters;
    let lost = before.iter().find(|v| !v.leader).context("a follower")?.clone();
    let agent = site.agent(&lost.host)?;
    agent.kill();
    let log = std::fs::read_dir(agent.state.join("raft"))?
        .flatten()
        .find(|e| e.file_name().to_string_lossy().starts_with("log-"))
        .context("a log")?;
    let segment = std::fs::read_dir(log.path())?.flatten().next().context("a segment")?.path();
    let mut bytes = std::fs::read(&segment)?;
    // In the middle of the first record: what follows it is whole, so this is no torn tail.
    bytes[100] ^= 1;
    std::fs::write(&segment, bytes)?;
    site.start_one(&lost.host)?;
    eventually(GROWN, "three vote, none under the lost number", || {
        let voters = site.view()?.voters;
        ensure!(voters.iter().all(|v| v.raft_id != lost.raft_id), "{} still votes: {voters:?}", lost.raft_id);
        ensure!(voters.len() == 3 && voters.iter().all(|v| v.connected), "{voters:?}");
        Ok(())
    })?;
    let said = site.agent(&lost.host)?.tail(400);
    ensure!(said.contains("this seat is given up"), "its log does not say why: {said}");
    Ok(())
}

fn create(cluster: &str) -> Result<Action> {
    Ok(Action::ClusterCreate {
        cluster: cluster.parse()?,
        driver: "rehearsal".parse()?,
        version: "1.0.0".parse()?,
        bundle: qb_model::Digest([7; 32]),
        settings: None,
    })
}

/// A node that does not vote.
fn follower(site: &Site, voters: &[String]) -> Result<String> {
    let mut all = site.agents.iter().map(|a| a.spec.name.clone());
    all.find(|n| !voters.contains(n)).context("somebody follows")
}

/// Waits until a node's own copy has so many records.
fn followed(site: &mut Site, host: &str, index: u64) -> Result<()> {
    let (socket, path) = (site.agent(host)?.socket(), site.path("/head"));
    eventually(SOON, "the follower has it", || {
        let head: qb_tests::views::Head = qb_tests::http::get(&socket, &path)?;
        ensure!(head.index >= index, "{} of {index}", head.index);
        Ok(())
    })
}

/// Waits until so many doors prove a state of this epoch.
fn all_in_epoch(site: &Site, epoch: u64, count: usize) -> Result<()> {
    eventually(SOON, &format!("{count} doors prove epoch {epoch}"), || {
        let ran = site.qb.run(&["site", "verify", "-o", "json"])?;
        let shown: Value = serde_json::from_str(&ran.stdout).with_context(|| ran.stderr.clone())?;
        let doors = shown["doors"].as_array().context("no doors")?;
        let proved = doors.iter().filter(|d| d["verified"] == true && d["epoch"] == epoch).count();
        ensure!(proved == count, "{proved} of {count}: {shown}");
        Ok(())
    })
}

/// A door knows of an epoch before it has that epoch's state.
fn has_its_cluster(site: &mut Site) -> Result<()> {
    eventually(SOON, "the first cluster is back, and no other", || {
        let clusters: Vec<String> = site.clusters()?.into_iter().map(|c| c.name).collect();
        ensure!(clusters == ["clus100"], "{clusters:?}");
        Ok(())
    })
}
