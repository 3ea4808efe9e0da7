//! How a site begins, and that it begins once.

use anyhow::{Context as _, Result, ensure};
use qb_model::action::Action;
use qb_tests::kubernetes::sham_folder;
use qb_tests::wait::eventually;

use super::people::shell;
use super::{SOON, authorized, fresh, grown, made, or_logs, waiting};

#[test]
fn a_site_is_founded_once_whatever_door_is_asked() {
    let mut fixture = fresh(21).expect("a site starts");
    let result = founded_once(&mut fixture.site);
    or_logs(&fixture, result);
}

fn founded_once(site: &mut qb_tests::site::Site) -> Result<()> {
    waiting(site, 5)?;
    site.qb.ok(&["node", "authorize", "node-1", "-y"])?;
    // The door of a machine that is not let in knows at once that there is a site.
    let door = format!("unix:{}", site.agent("node-4")?.socket().display());
    eventually(SOON, "node-4 hears of the founding", || {
        let ran = site.qb.run(&["--door", &door, "node", "authorize", "node-4", "-y"])?;
        ensure!(ran.code != 0, "node-4 founded a second site");
        ensure!(ran.stderr.contains("to a member"), "{}", ran.stderr);
        Ok(())
    })?;
    site.qb.ok(&["node", "authorize", "--waiting", "-y"])?;
    eventually(SOON, "all are in one site", || {
        for agent in &site.agents {
            let nodes: Vec<qb_tests::views::Node> =
                qb_tests::http::get(&agent.socket(), "/v1/sites/lyon/nodes")?;
            let pool = nodes.iter().filter(|n| n.state == "pool").count();
            ensure!(pool == 5, "{} shows {pool} in the pool", agent.spec.name);
        }
        Ok(())
    })
}

#[test]
fn every_door_shows_the_same_and_takes_the_same() {
    let mut fixture = authorized(22).expect("a site starts");
    let result = doors_agree(&mut fixture.site);
    or_logs(&fixture, result);
}

fn doors_agree(site: &mut qb_tests::site::Site) -> Result<()> {
    // Through the one that follows and votes not, over TLS, with a login.
    let door = site.agent("node-5")?.url();
    site.qb.ok(&["--door", &door, "cluster", "create", "clus100", "-y"])?;
    eventually(SOON, "every door has the same head", || {
        let mut heads = Vec::new();
        for agent in &site.agents {
            let head: qb_tests::views::Head = qb_tests::http::get(&agent.socket(), "/v1/sites/lyon/head")?;
            heads.push(head.hash);
        }
        heads.dedup();
        ensure!(heads.len() == 1, "{heads:?}");
        Ok(())
    })
}

#[test]
fn an_order_that_raises_the_feature_level_waits_for_first_reports() {
    let mut fixture = made(23).expect("a site is created");
    let result = waits_for_first_reports(&mut fixture.site);
    or_logs(&fixture, result);
}

fn waits_for_first_reports(site: &mut qb_tests::site::Site) -> Result<()> {
    // Of two members only the founder votes, so it leads without the other.
    site.agents.truncate(2);
    site.start()?;
    waiting(site, 2)?;
    site.qb.ok(&["node", "authorize", "node-1", "-y"])?;
    waiting(site, 1)?;
    site.qb.ok(&["node", "authorize", "node-2", "-y"])?;
    let envelope = order_of_level_2(site)?;
    let head = site.head()?;

    site.kill();
    site.start_one("node-1")?;
    eventually(SOON, "node-1 leads again", || {
        ensure!(site.head()?.index >= head.index, "its log is not applied yet");
        site.leader()
    })?;
    let held = qb_tests::http::post(&site.door()?, &site.path("/intents?wait=5s"), &envelope)?;
    ensure!(held.text("state") == "held", "{}", held.json());
    ensure!(held.json().to_string().contains("not reported their version yet: node-2"), "{}", held.json());

    site.start_one("node-2")?;
    is_applied(site, &envelope)
}

#[test]
fn an_order_that_raises_the_feature_level_is_not_refused_for_lack_of_a_quorum() {
    let mut fixture = authorized(26).expect("a site starts");
    let result = waits_for_a_quorum(&mut fixture.site);
    or_logs(&fixture, result);
}

fn waits_for_a_quorum(site: &mut qb_tests::site::Site) -> Result<()> {
    grown(site)?;
    let envelope = order_of_level_2(site)?;
    let leader = site.wait_for_leader()?;
    let names = site.agents.iter().map(|agent| agent.spec.name.clone());
    let others = Vec::from_iter(names.filter(|name| *name != leader));
    for name in &others {
        site.agent(name)?.kill();
    }
    let answer = qb_tests::http::post(&site.door()?, &site.path("/intents?wait=5s"), &envelope)?;
    ensure!(answer.status == 503, "{}", answer.json());
    for name in &others {
        site.start_one(name)?;
    }
    is_applied(site, &envelope)
}

#[test]
fn the_feature_level_does_not_rise_during_an_upgrade_of_agents() {
    let mut fixture = authorized(27).expect("a site starts");
    let result = waits_for_the_upgrade(&mut fixture.site);
    or_logs(&fixture, result);
}

fn waits_for_the_upgrade(site: &mut qb_tests::site::Site) -> Result<()> {
    grown(site)?;
    sham_folder(&site.dir.join("files"), 1_000)?;
    let push = r#"qb bundle trust acme "$(qb key export-public lyon-publisher)" -y
        mkdir agent; head -c 200 files/bin/kubeadm | tee agent/qb-agent >agent/qb-exec
        qb bundle build --driver agent --version 9.0.0 --from agent -o agent.qbb >digest; qb bundle push agent.qbb"#;
    shell(site, push)?;
    // The upgrade waits for its first node.
    let first = if site.wait_for_leader()? == "node-5" { "node-4" } else { "node-5" };
    site.agent(first)?.stop()?;
    shell(site, &format!(r#"qb agent upgrade "$(cat digest)" --first {first} -y --no-wait"#))?;
    let envelope = order_of_level_2(site)?;
    let refusal = site.send(&envelope)?.json();
    ensure!(refusal.to_string().contains("cannot rise while agents are being upgraded"), "{refusal}");
    site.qb.ok(&["agent", "stop", "-y"])?;
    is_applied(site, &envelope)
}

fn order_of_level_2(site: &mut qb_tests::site::Site) -> Result<Vec<u8>> {
    let node = site.nodes()?.iter().find(|node| node.name == "node-1").context("node-1")?.id.parse()?;
    let (owner, rename) = (site.founder()?, Action::NodeRename { node, name: "web-1".parse()? });
    owner.sign(&owner.intent(site.view()?.id.parse()?, &site.head()?, rename)?)
}

fn is_applied(site: &mut qb_tests::site::Site, envelope: &[u8]) -> Result<()> {
    eventually(SOON, "the same intent is applied", || {
        let answer = site.send(envelope)?;
        ensure!(answer.text("state") == "done", "{}", answer.json());
        Ok(())
    })
}

#[test]
fn plans_and_preflight_wait_for_the_first_report_of_a_new_machine() {
    let mut fixture = made(24).expect("a site is created");
    let result = new_machine_counts(&mut fixture.site);
    or_logs(&fixture, result);
}

fn new_machine_counts(site: &mut qb_tests::site::Site) -> Result<()> {
    site.agents.truncate(2);
    site.start()?;
    waiting(site, 2)?;
    site.qb.ok(&["node", "authorize", "node-1", "-y"])?;
    site.qb.ok(&["cluster", "create", "shop", "-y"])?;
    waiting(site, 1)?;
    site.agent("node-2")?.kill();
    site.qb.ok(&["node", "authorize", "node-2", "-y"])?;
    let (door, path) = (site.door()?, site.path("/preflight"));
    let (qb, late) = (&site.qb, &mut site.agents[1]);
    std::thread::scope(|scope| {
        let plan = scope.spawn(|| qb.run(&["cluster", "attach", "shop", "-n", "2", "--plan"]));
        let run = scope.spawn(|| qb_tests::http::post(&door, &path, br#"{"driver":"rehearsal","nodes":[]}"#));
        late.start()?;
        let run = run.join().expect("the request ends")?.json();
        ensure!(run.to_string().contains("node-2"), "{run}");
        let plan = plan.join().expect("the command ends")?;
        ensure!(plan.stdout.contains("node-2"), "{}{}", plan.stdout, plan.stderr);
        Ok(())
    })
}

#[test]
fn preflight_refuses_a_named_machine_that_never_sent_its_first_report() {
    let mut fixture = made(25).expect("a site is created");
    let result = absent_machine_is_refused(&mut fixture.site);
    or_logs(&fixture, result);
}

fn absent_machine_is_refused(site: &mut qb_tests::site::Site) -> Result<()> {
    site.agents.truncate(2);
    site.start()?;
    waiting(site, 2)?;
    site.qb.ok(&["node", "authorize", "node-1", "-y"])?;
    waiting(site, 1)?;
    site.agent("node-2")?.kill();
    site.qb.ok(&["node", "authorize", "node-2", "-y"])?;
    let run = site.qb.run(&["preflight", "node-1", "node-2", "--driver", "rehearsal"])?;
    ensure!(run.stderr.contains("node-2 cannot be checked"), "{}{}", run.stdout, run.stderr);
    Ok(())
}
