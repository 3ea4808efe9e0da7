//! The story of `../../story` on real Kubernetes. Each way has a laboratory of one host, a relay on loopback, and mirrors from
//! which the host downloads both versions.

mod browser;

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_model::basics::driver::KUBEADM;
use qb_tests::binaries::Binaries;
use qb_tests::fleet::{ADMIN, ENTER, Fleet, Id, LATE, Packages};
use qb_tests::kubernetes::{Mirror, Version, adapt};
use qb_tests::lab::{Host, Kind};
use qb_tests::relay::Relay;
use serde_json::Value;

use self::browser::Pages;
use crate::portal::{HOST, browser_of, empty_relay};
use crate::ways::{self, CLUSTER, Commands, Curl, Files, Machine, SITE, tell};

/// The `qb` that reads the site on its host.
const OBSERVER: [&str; 2] = ["/root/observer/qb", "--config=/root/observer/config.toml"];

type Tell = fn(&Relay, &mut RealHost<'_>) -> Result<Vec<String>>;

const WAYS: [(&str, Tell); 4] = [
    ("qb", |relay, host| tell(&mut host.commands(relay)?, host)),
    ("browser", |relay, host| {
        let mut pages = Pages::create_site(browser_of(host.fleet, ADMIN)?, relay)?;
        tell(&mut pages, host).map_err(|error| anyhow!("{error:#}\n{}", pages.describe()))
    }),
    ("curl", |relay, host| tell(&mut Curl::start(host.commands(relay)?)?, host)),
    ("apply", |relay, host| tell(&mut Files::new(host.commands(relay)?), host)),
];

struct RealHost<'a> {
    fleet: &'a Fleet,
    host: Host,
    mirrors: [Mirror; 2],
}

impl RealHost<'_> {
    fn commands(&self, relay: &Relay) -> Result<Commands> {
        Commands::create_site(self.fleet.qb.clone(), relay, KUBEADM)
    }
}

impl Machine for RealHost<'_> {
    fn name(&self) -> String {
        self.host.name()
    }

    fn driver(&self) -> &'static str {
        KUBEADM
    }

    fn install(&mut self, line: &str) -> Result<Id> {
        let printed = self.host.exec_within(ENTER, &["sh", "-c", line])?.ended(0)?.stdout;
        let id = self.host.id()?;
        ensure!(
            printed.contains(&id.words),
            "the installation does not print the machine's words: {printed}"
        );
        self.host.push(&self.fleet.qb.program, OBSERVER[0])?;
        self.host
            .ok(&[&OBSERVER[..], &["site", "use", "/usr/share/qb/site.enroll.json"]].concat())
            .map(|_| id)
    }

    /// Has the agent download from a mirror, as a company's image of its machines would.
    fn offer(&mut self, index: usize) -> Result<String> {
        let mirror = &self.mirrors[index];
        for file in ["releases.toml", "files.toml", "digests.toml"] {
            self.host.push(&mirror.catalogue.join(file), &format!("/etc/qb-catalogue/{file}"))?;
        }
        self.host.shell(&format!(
            "chmod -R a+rX /etc/qb-catalogue; mkdir -p /etc/systemd/system/qb-agent.service.d
             printf '[Service]\\nEnvironment=QB_RELEASE_MIRROR={} QB_RELEASE_CATALOGUE=/etc/qb-catalogue\\n' \
                 >/etc/systemd/system/qb-agent.service.d/mirror.conf
             systemctl daemon-reload; systemctl try-restart qb-agent 2>/dev/null || true",
            mirror.url
        ))?;
        if index > 0 {
            self.host.eventually(LATE, "the restarted agent is linked to the relay", |_| {
                let waits = &self.get("")?["waiting_on"];
                ensure!(
                    waits.as_array().is_some_and(|all| all.iter().all(|it| it["code"] != "relay.link")),
                    "{waits}"
                );
                Ok(())
            })?;
        }
        Ok(mirror.version.clone())
    }

    fn image(&self) -> Result<String> {
        let pause = self.mirrors[0].images.iter().find(|name| name.contains("/pause:"));
        pause.cloned().context("the mirror has no pause image")
    }

    fn get(&self, leaf: &str) -> Result<Value> {
        self.fleet.local(&self.host, leaf)
    }

    fn qb(&self, args: &[&str]) -> Result<Value> {
        self.host
            .ok(&[&OBSERVER[..], &["--door=unix:/run/qb/agent/agent.sock", "-o", "json"], args].concat())?
            .json()
    }

    fn kubectl(&self, args: &[&str]) -> Result<String> {
        Ok(self.host.kubectl(CLUSTER, args)?.ended(0)?.stdout)
    }
}

fn tell_by(name: &str, way: &Tell) -> Result<Vec<String>> {
    let binaries = Binaries::find()?.with_relay()?;
    let fleet = Fleet::without_relay(&format!("t-by-{name}"), SITE, Packages::find()?, binaries.qb.clone())?;
    let host = fleet.machines([HOST], &Kind::chosen_for_kubernetes()?)?.remove(0);
    adapt(&fleet.lab, &host)?;
    let mirrors = [Mirror::of(&fleet.lab, Version::first()?)?, Mirror::of(&fleet.lab, Version::second()?)?];
    let mut host = RealHost { fleet: &fleet, host, mirrors };
    // The relay, the server and the browser end with this thread.
    fleet.lab.in_net(|| {
        let relay = empty_relay(&fleet, &binaries)?;
        way(&relay, &mut host).map_err(|error| anyhow!("{error:#}\n{}\n{}", fleet.journals(), relay.tail(10)))
    })
}

#[test]
fn four_ways_leave_equal_sites() -> Result<()> {
    ways::compare(KUBEADM, &WAYS, tell_by)
}
