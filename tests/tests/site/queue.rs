//! `--queue`: orders wait at the site for the one that runs.

use anyhow::{Context as _, Result, ensure};
use qb_tests::site::Site;
use qb_tests::wait::eventually;

use super::people::shell;
use super::through_relay::Linked;
use super::{SOON, authorized, cluster_is, grown, or_logs};

/// Starts an attach that goes on only when its node is let go.
fn hold_attach(site: &mut Site, node: &str) -> Result<()> {
    site.qb.ok(&["cluster", "create", "shop", "-y"])?;
    site.agent(node)?.set_held(true)?;
    site.qb.ok(&["cluster", "attach", "shop", node, "-y", "--no-wait"]).map(drop)
}

fn await_members(site: &mut Site, count: usize) -> Result<()> {
    let are_there = format!("test $(qb node list --where cluster:shop -o name | wc -l) = {count}");
    eventually(SOON, "the queued attach has run", || shell(site, &are_there))?;
    cluster_is(site, "shop", "ready")
}

fn outlives_leader(site: &mut Site) -> Result<()> {
    grown(site)?;
    let leader = site.wait_for_leader()?;
    let others = Vec::from_iter(site.agents.iter().map(|it| it.spec.name.clone()).filter(|it| *it != leader));
    let [held, first, second, withdrawn] = <[String; 4]>::try_from(others).ok().context("five agents")?;
    hold_attach(site, &held)?;
    let script = format!(
        "fails 3 'repeat it with --queue' qb cluster attach shop {first} -y
        fails 0 'is queued, because cluster shop is attaching nodes' qb cluster attach shop {first} --queue --plan
        fails 5 'cluster shop is attaching nodes. It expires in' qb cluster attach shop {first} --queue -y --no-wait
        fails 5 'is ahead of it' qb cluster attach shop {withdrawn} --queue -y --no-wait
        id=$(sed -n 's/.*qb intent withdraw //p' said)
        fails 5 \"$id is ahead of it\" qb cluster attach shop {second} --queue -y --wait=1s
        test $(qb site queue | grep -c 'shop .*join .*queued') = 3
        fails 2 'cannot be queued' qb cluster delete shop --confirm shop --queue
        qb key new ana --no-passphrase
        qb admin add ana --role operator --public-key=\"$(qb key export-public ana)\" -y
        fails 3 'Only its author' qb --key ana intent withdraw $id -y
        qb intent withdraw $id -y"
    );
    shell(site, &script)?;
    site.agent(&leader)?.kill();
    site.agent(&held)?.set_held(false)?;
    site.start_one(&leader)?;
    await_members(site, 3)?;
    shell(site, &format!("qb node list --where state:pool -o name | grep -x {withdrawn}; qb audit verify"))
}

#[test]
fn queued_orders_outlive_the_leader_and_can_be_withdrawn() {
    let mut fixture = authorized(76).expect("a site starts");
    let result = outlives_leader(&mut fixture.site);
    or_logs(&fixture, result);
}

fn follows_through_relay(linked: &mut Linked) -> Result<()> {
    let door = format!("relay:{}", linked.relay.url());
    let site = &mut linked.site;
    hold_attach(site, "node-2")?;
    let log = site.dir.join("queued.log");
    let attach = ["--door", &door, "cluster", "attach", "shop", "node-3", "--queue", "-y"];
    eventually(SOON, "the relay knows the attach", || site.qb.ok(&[&attach[..], &["--plan"]].concat()))?;
    let mut waiting = site.qb.start(&attach, &log)?;
    eventually(SOON, "qb says that it waits", || {
        let said = std::fs::read_to_string(&log)?;
        ensure!(said.contains("it stays queued"), "{said}");
        Ok(())
    })?;
    site.agent("node-2")?.set_held(false)?;
    ensure!(waiting.wait(SOON * 2)?.success(), "{}", std::fs::read_to_string(&log)?);
    await_members(site, 2)
}

#[test]
fn a_queued_order_is_followed_to_its_end_through_a_relay() {
    let (mut linked, _) = Linked::founded(78, |_| {}).expect("a site starts");
    let result = follows_through_relay(&mut linked);
    linked.or_logs(result);
}
