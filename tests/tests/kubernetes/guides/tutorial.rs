//! Types the tutorial's commands on two hosts. Each must succeed.

use anyhow::{Context as _, Result, anyhow};
use qb_tests::fleet::{ENTER, Packages};
use qb_tests::kubernetes::TOOLS;
use qb_tests::lab::{Host, Lab};
use qb_tests::relay::Relay;

use super::super::{shell, up};
use super::pages::replaced;

/// The reader of the tutorial.
pub(super) struct Reader<'a> {
    lab: &'a Lab,
    hosts: [&'a Host; 2],
    relay: &'a Relay,
    /// What `qb up` needs without the internet.
    up: String,
    /// On how many machines qb is installed.
    installed: usize,
    invitation: String,
}

impl<'a> Reader<'a> {
    pub(super) fn new(lab: &'a Lab, hosts: [&'a Host; 2], relay: &'a Relay) -> Self {
        Self { lab, hosts, relay, up: String::new(), installed: 0, invitation: String::new() }
    }

    /// The command with this laboratory's names, and with the answers to its questions.
    fn script(&self, command: &str) -> String {
        let (url, key) = (self.relay.url(), format!("--relay-key={}", self.relay.key));
        let rules = [
            ("qb up", self.up.as_str()),
            ("--image=nginx", "--image=$(image) -- busybox sleep 3600"),
            ("INVITATION", self.invitation.as_str()),
            ("NODE", "h2"),
            ("https://relay.example", url.as_str()),
            ("relay:https://relay.example", &format!("relay:{url}")),
            ("--relay-key KEY", key.as_str()),
            ("qb node revoke", "qb --confirm h2 node revoke"),
            ("qb down", "qb --confirm h1 down"),
        ];
        format!(
            r#"{TOOLS}sudo() {{ "$@"; }}; qb() {{ command qb --yes "$@"; }}; {}"#,
            replaced(command, &rules)
        )
    }

    /// Types one line, and does what the text around it says.
    pub(super) fn type_in(&mut self, command: &str) -> Result<()> {
        eprintln!("$ {command}");
        let ([first, second], lab) = (self.hosts, self.lab);
        let run = |host: &Host, script: &str| host.exec_within(ENTER * 2, &["sh", "-euc", script])?.ended(0);
        if command.contains("/install.sh") {
            // The script has tests of its own.
            let host = self.hosts.get(self.installed).context("the tutorial has a third machine")?;
            self.installed += 1;
            return up::install(host, &Packages::find()?, &["qb-agent", "qb"]);
        }
        if command.ends_with("qb up") {
            let mirror = up::mirror(lab, first)?;
            self.up = format!("qb up --mirror {} --catalogue /root/catalogue", mirror.url);
            let said = run(first, &self.script(command))?.stdout;
            let line = said.lines().find(|line| line.contains("qb-agent join"));
            let invitation = line.and_then(|line| line.split_whitespace().nth(1)).context("no invitation")?;
            invitation.clone_into(&mut self.invitation);
            return Ok(());
        }
        let script = self.script(command);
        if command.contains("qb-agent join") {
            run(second, &script)?;
            return shell::until(first, "the new node has reported", "qb cluster attach main -n 1 --plan");
        }
        if command.contains("qb node reboot") {
            // The laboratory has to start a host again.
            return std::thread::scope(|scope| {
                let typed = scope.spawn(|| run(first, &script));
                let back = shell::comes_back(lab, second);
                typed.join().map_err(|_| anyhow!("a thread panicked"))?.and(back)
            });
        }
        if command.contains("qb cluster health") {
            // Its exit code says whether the cluster is healthy yet.
            return shell::until(first, "the cluster is healthy", &script);
        }
        if command.contains("qb relay add") {
            [1, 2].into_iter().try_for_each(|host| lab.forward_from(host, self.relay.address.port()))?;
        }
        run(first, &script).map(drop)
    }
}
