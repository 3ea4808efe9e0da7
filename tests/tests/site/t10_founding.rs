//! How a site begins, and that it begins once.

use anyhow::{Context as _, Result, ensure};
use qb_model::action::Action;
use qb_tests::wait::eventually;

use super::{SOON, authorized, fresh, made, or_logs, waiting};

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
    let node = site.nodes()?.iter().find(|node| node.name == "node-1").context("node-1")?.id.parse()?;
    let (owner, rename) = (site.founder()?, Action::NodeRename { node, name: "web-1".parse()? });
    let head = site.head()?;
    let envelope = owner.sign(&owner.intent(site.view()?.id.parse()?, &head, rename)?)?;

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
    eventually(SOON, "the same intent is applied", || {
        let answer = site.send(&envelope)?;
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
