//! Five machines are looked into, updated and restarted under load, switched off and on, and healed.
//! `QB_STAGES=power,healing` chooses some stages, and `QB_HOSTS=3` fewer machines.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use qb_tests::fleet::ENTER;
use qb_tests::kubernetes::load::{self, SHOP};
use qb_tests::lab::{Host, Lab, State};

use super::shell::{SOURCE, run, until};

struct Site<'a> {
    lab: &'a Lab,
    first: &'a Host,
    workers: &'a [Host],
}

impl Site<'_> {
    fn serves(&self) -> Result<()> {
        let ready = format!(
            "k wait --for=condition=Ready node --all --timeout=1s; qb cluster show main -o json | grep '\"nodes_ready\": {}'",
            self.workers.len() + 1
        );
        until(
            self.first,
            "all nodes are ready",
            &format!("{ready}; k rollout status deployment/web --timeout=1s"),
        )?;
        load::await_service(self.lab, self.first)
    }

    fn under_load(&self, what: &str, work: impl FnOnce() -> Result<()>) -> Result<Vec<String>> {
        self.serves()?;
        load::during(self.lab, self.first, what, work)
    }

    fn is_off(host: &Host) -> Result<()> {
        host.eventually(ENTER, "the host shuts down", |host| {
            ensure!(host.state()? == State::Off, "it runs");
            Ok(())
        })
    }

    /// Plays the firmware of each worker in turn. No other one may be away meanwhile.
    fn restart(&self, hosts: &[Host]) -> Result<()> {
        for host in hosts {
            Self::is_off(host)?;
            let off =
                self.workers.iter().filter(|other| other.state().is_ok_and(|state| state == State::Off));
            ensure!(off.count() == 1, "two machines are away at once");
            self.lab.boot_again([host.index()])?;
        }
        Ok(())
    }

    fn rolls(&self, task: &str) -> Result<()> {
        self.restart(self.workers)?;
        let done = format!(
            "test $(qb node maintenance | grep -cE ' {task} .*done +restarted') = {}",
            self.workers.len()
        );
        until(self.first, "all machines are done", &done)
    }
}

fn questions(site: &Site<'_>) -> Result<()> {
    run(
        site.first,
        "logs and checks",
        r#"qb node logs h2 kubelet --since 1h -n 5 >/tmp/lines; test $(grep -c ' kubelet: ' /tmp/lines) -ge 1; cat /tmp/lines
        qb node logs h1 | grep -c qb-agent
        for pair in disks:Mounted links:RX routes:dev processes:kubelet packages:qb-agent services:qb-exec.service; do
            qb node run-check h3 ${pair%:*} >/tmp/lines; grep -m1 ${pair#*:} /tmp/lines
        done
        qb node run-check h3 kernel-log >/dev/null
        qb key new eve --no-passphrase; qb admin add eve --role viewer --public-key "$(qb key export-public eve)" -y
        fails 3 'is a viewer' qb --key eve node logs h2
        systemd-run --unit=follow -E HOME=/root -p StandardOutput=file:/tmp/followed $(command -v qb) node logs h2 theirs --follow"#,
    )?;
    until(
        site.first,
        "the audit has the question",
        "qb audit list -o json | grep 'asked for the log of theirs'",
    )?;
    site.workers[0]
        .shell("systemd-run --unit=theirs sh -c 'echo new token abcdef.0123456789abcdef; exec sleep 600'")?;
    until(
        site.first,
        "the new line follows",
        r"test $(grep -c 'new token \[redacted\]$' /tmp/followed) = 1; systemctl stop follow",
    )
}

fn update(site: &Site<'_>) -> Result<()> {
    site.workers.iter().try_for_each(|host| host.shell(SOURCE).map(drop))?;
    run(
        site.first,
        "an update is ordered",
        r#"qb node policy --window "$(date -ud '+3 days' +%a) 0-24 UTC" --consent on -y
        qb node update $(qb node list -o name | grep -vx h1) --window site --every 7d -y
        qb node maintenance -o json | grep -m1 'for the window'
        qb node policy --window "0-24 UTC" -y"#,
    )?;
    until(site.first, "it waits for consent", "qb node maintenance -o json | grep 'for consent on site'")?;
    let failed = site.under_load("qb node update", || {
        site.workers[1].shell("touch /etc/qb/consent")?;
        site.rolls("update")
    })?;
    site.workers.iter().try_for_each(|host| host.shell("dpkg-query -W theirs | grep -w 2").map(drop))?;
    site.first.shell("qb node halt m1 -y; qb node policy --consent off -y")?;
    ensure!(failed.is_empty(), "{failed:?}");
    Ok(())
}

fn reboot(site: &Site<'_>) -> Result<()> {
    let failed = site.under_load("qb node reboot", || {
        site.first.shell("qb node reboot $(qb node list -o name | grep -vx h1) -y --no-wait")?;
        site.rolls("reboot")
    })?;
    site.first.shell("qb node halt m1 -y")?;
    ensure!(failed.is_empty(), "{failed:?}");
    Ok(())
}

fn lost(site: &Site<'_>) -> Result<()> {
    site.first.shell("qb node reboot h2 h3 -y --no-wait")?;
    Site::is_off(&site.workers[0])?;
    // Kubernetes takes most of a minute to give a node up: long enough for the next one to begin, if it would.
    until(site.first, "the node is given up", "k get node h2 | grep NotReady")?;
    run(
        site.first,
        "a lost node halts the rest",
        r#"qb node maintenance | grep -E 'h3 .*waiting +for h2'; test -z "$(k get node h3 -o jsonpath={.spec.unschedulable})"
        qb node halt m1 -y"#,
    )?;
    site.lab.boot_again([site.workers[0].index()])?;
    until(site.first, "it takes pods again", "k get node h2 | grep ' Ready '")
}

fn power(site: &Site<'_>) -> Result<()> {
    // Workers came by a token, and have no vote. The last two get one: a majority then outlasts the stage `healing`.
    let voters = if site.workers.len() >= 4 { 3 } else { 1 };
    for worker in site.workers.iter().rev().take(voters - 1) {
        site.first.shell(&format!("qb node authorize {} -y", worker.name()))?;
    }
    let status = format!("qb site status | grep '{voters} of {voters} voters answer, leader'");
    let all_vote = || until(site.first, "all voters answer", &status);
    all_vote()?;
    let begun = Instant::now();
    site.first.shell("qb site power-off --confirm h1")?;
    Site::is_off(site.first)?;
    for worker in site.workers {
        ensure!(worker.state()? == State::Off, "{} outlives the control plane", worker.name());
    }
    eprintln!("{:>40}: {:5.1} s", "all machines are off", begun.elapsed().as_secs_f32());
    let begun = Instant::now();
    site.lab.boot_again(site.workers.iter().chain([site.first]).map(Host::index))?;
    until(
        site.first,
        "all have returned",
        &format!(
            "test $(qb node maintenance | grep -c 'done .*was switched off') = {}",
            site.workers.len() + 1
        ),
    )?;
    site.serves()?;
    eprintln!("{:>40}: {:5.1} s", "all machines are on, and serve", begun.elapsed().as_secs_f32());
    all_vote()
}

fn healing(site: &Site<'_>) -> Result<()> {
    let agents = |verb: &str, hosts: &[Host]| {
        hosts.iter().try_for_each(|host| host.ok(&["systemctl", verb, "qb-agent"]).map(drop))
    };
    let all = site.workers.len() + 1;
    let sick = (all * 3).div_ceil(5);
    agents("stop", &site.workers[..sick])?;
    until(site.first, "60 % are sick", &format!("test $(qb heal status | grep -c 'is silent') = {sick}"))?;
    site.first.shell("qb heal set --cordon-after 15s -y")?;
    until(
        site.first,
        "healing says why it does nothing",
        &format!("qb heal status | grep '{sick} of {all} nodes of main are unhealthy at once'"),
    )?;
    site.first.shell("qb heal pause -y; ! qb audit list -o json | grep 'healing cordons'")?;
    agents("start", &site.workers[1..sick])?;
    until(site.first, "one is sick", "test $(qb heal status | grep -c ' sick ') = 1; qb heal resume -y")?;
    until(
        site.first,
        "it is cordoned",
        "k get node h2 | grep SchedulingDisabled; qb heal status | grep -E 'h2 +cordoned'",
    )?;
    agents("start", &site.workers[..1])?;
    until(site.first, "it is released", "k get node h2 | grep ' Ready '")?;

    run(site.first, "a machine goes to the pool", "k delete deployment web; qb cluster detach main h3 -y")?;
    // Healing attaches no machine that is on probation.
    site.first.shell("qb node authorize h3 -y")?;
    let begun = Instant::now();
    site.first.shell("qb heal set --cordon-after 15s --replace-after 5s -y")?;
    site.workers[0].kill()?;
    until(
        site.first,
        "the dead node is replaced",
        "k get node h3 | grep ' Ready '; fails 1 NotFound k get node h2",
    )?;
    eprintln!("{:>40}: {:5.1} s", "a dead worker is replaced", begun.elapsed().as_secs_f32());
    until(
        site.first,
        "the budget is free",
        "qb audit list -o json | grep 'healing releases h2: it was replaced'",
    )?;
    run(
        site.first,
        "the audit has the causes",
        "qb audit list -o json | grep -o 'healing [^\"]*: it [^\"]*'; qb audit verify",
    )
}

type Stage = fn(&Site<'_>) -> Result<()>;

const STAGES: [(&str, Stage); 6] = [
    ("questions", questions),
    ("update", update),
    ("reboot", reboot),
    ("lost", lost),
    ("power", power),
    ("healing", healing),
];

fn story(lab: &Lab, hosts: &[Host]) -> Result<()> {
    let (first, workers) = hosts.split_first().context("no host")?;
    run(first, "a Service with two replicas", SHOP)?;
    let site = Site { lab, first, workers };
    let run_stage = |(name, stage): &(&str, Stage)| {
        stage(&site).inspect_err(|e| eprintln!("{name} FAILED: {e:#}")).is_err().then(|| name.to_string())
    };
    let failed: Vec<String> = qb_tests::stages::chosen(&STAGES)?.into_iter().filter_map(run_stage).collect();
    run(first, "the Service is deleted", "k delete --ignore-not-found deployment/web service/web pdb/web")?;
    ensure!(failed.is_empty(), "these stages failed: {failed:?}");
    Ok(())
}

#[test]
fn a_site_under_load_is_administered() -> Result<()> {
    let count = std::env::var("QB_HOSTS").map_or(Ok(5), |hosts| hosts.parse::<u8>())?.max(3);
    super::ready::on_machines("t-roll", count, story)
}
