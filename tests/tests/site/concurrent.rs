//! Two changes at once: each command has read the site and signed before the other's intent arrives.

use std::io::{self, Read as _, Write as _};
use std::net::Shutdown;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::thread;

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::command::{Qb, Ran};
use qb_tests::kubernetes::sham_folder;
use qb_tests::site::Site;

use super::{authorized, or_logs};

/// The exit code of a change that the site refuses.
const REFUSED: i32 = 3;

/// An add-on of the catalogue that needs no download.
const ADDON: &str = r#"meaning = "a test"
release = [{ version = "1.0.0", kubernetes = "1.20-", images = [] }]
option = [
    { name = "a", meaning = "one", default = "1", form = { number = [1, 9] } },
    { name = "b", meaning = "another", default = "1", form = { number = [1, 9] } },
]
"#;

/// Two runs of one command.
struct Race {
    command: &'static str,
    /// The arguments of the run whose intent arrives first, and of the other one.
    arguments: [&'static str; 2],
    /// The exit code of the later run.
    exit: i32,
    /// A command, and texts that its JSON contains afterwards.
    shows: (&'static str, &'static [&'static str]),
}

const RACES: [Race; 18] = [
    Race {
        command: "cluster set prod",
        arguments: ["encrypt-secrets=on", "kubelet.maxPods=120"],
        exit: 0,
        shows: ("cluster show prod", &["encrypt-secrets=on", "kubelet.maxPods=120"]),
    },
    Race {
        command: "cluster set prod",
        arguments: ["kubelet.maxPods=130", "kubelet.maxPods=140"],
        exit: REFUSED,
        shows: ("cluster show prod", &["encrypt-secrets=on", "kubelet.maxPods=130"]),
    },
    Race {
        command: "cluster set prod",
        arguments: ["kubelet.maxPods=150", "kubelet.maxPods-"],
        exit: REFUSED,
        shows: ("cluster show prod", &["kubelet.maxPods=150"]),
    },
    Race {
        command: "backup schedule",
        arguments: ["--hourly 48", "--daily 30"],
        exit: 0,
        shows: ("backup schedule", &[r#""hourly":48"#, r#""daily":30"#]),
    },
    Race {
        command: "backup schedule",
        arguments: ["--daily 31", "--daily 32"],
        exit: REFUSED,
        shows: ("backup schedule", &[r#""daily":31"#]),
    },
    Race {
        command: "node policy",
        arguments: ["--consent on", "--drain-upgrades off"],
        exit: 0,
        shows: ("node policy", &[r#""consent":true"#, r#""drain_upgrades":false"#]),
    },
    Race {
        command: "node drain-policy",
        arguments: ["--force", "--timeout 77s"],
        exit: 0,
        shows: ("node drain-policy", &[r#""force":true"#, r#""timeout_s":77"#]),
    },
    Race {
        command: "node label node-2",
        arguments: ["rack=r1", "disk=ssd"],
        exit: 0,
        shows: ("node list", &["rack=r1", "disk=ssd"]),
    },
    Race {
        command: "node label node-2",
        arguments: ["rack=r2", "rack=r3"],
        exit: REFUSED,
        shows: ("node list", &["rack=r2"]),
    },
    Race {
        command: "alert threshold memory-low",
        arguments: ["--warning 71", "--critical 98"],
        exit: 0,
        shows: ("alert rules", &[r#""warning":71"#, r#""critical":98"#]),
    },
    Race {
        command: "alert threshold memory-low",
        arguments: ["--warning 72", "--warning 73"],
        exit: REFUSED,
        shows: ("alert rules", &[r#""warning":72"#]),
    },
    Race {
        command: "policy set",
        arguments: ["--anchor-max-age 2h", "--cosigned node.revoke"],
        exit: 0,
        shows: ("policy show", &[r#""anchor_max_age_ms":7200000"#, r#""cosigned":["node.revoke"]"#]),
    },
    Race {
        command: "policy set",
        arguments: ["--anchor-max-age 3h", "--anchor-max-age 4h"],
        exit: REFUSED,
        shows: ("policy show", &[r#""anchor_max_age_ms":10800000"#]),
    },
    Race {
        command: "heal set",
        arguments: ["--budget 2", "--budget 3"],
        exit: REFUSED,
        shows: ("heal status", &[r#""budget":2"#]),
    },
    Race {
        command: "cluster addon set prod own -f",
        arguments: ["DIR/short.yaml", "DIR/long.yaml"],
        exit: REFUSED,
        shows: ("cluster addon list prod", &[r#""lines":3"#]),
    },
    Race {
        command: "cluster addon set prod demo",
        arguments: ["a=2", "b=3"],
        exit: 0,
        shows: ("cluster addon list prod", &["a=2", "b=3"]),
    },
    Race {
        command: "cluster addon set prod demo",
        arguments: ["a=4", "a=5"],
        exit: REFUSED,
        shows: ("cluster addon list prod", &["a=4", "b=3"]),
    },
    Race {
        command: "node reboot",
        arguments: ["node-4", "node-5"],
        exit: 0,
        shows: ("node maintenance", &[r#""m1""#, r#""m2""#, r#""node":"node-4""#, r#""node":"node-5""#]),
    },
];

#[test]
fn changes_of_different_fields_both_hold_and_the_later_of_the_same_field_is_refused() {
    let mut fixture = authorized(71).expect("a site starts");
    let result = run_all(&mut fixture.site);
    or_logs(&fixture, result);
}

/// Runs command lines at a door.
#[derive(Clone)]
struct Client {
    qb: Qb,
    door: PathBuf,
    /// What `DIR` stands for in a command line.
    dir: PathBuf,
}

impl Client {
    fn run(&self, line: &str) -> Result<Ran> {
        let mut words = vec![format!("--door=unix:{}", self.door.display())];
        words.extend(line.split_whitespace().map(|word| word.replace("DIR", &self.dir.to_string_lossy())));
        self.qb.run(&Vec::from_iter(words.iter().map(String::as_str)))
    }
}

fn run_all(site: &mut Site) -> Result<()> {
    let client = Client { door: site.door()?, qb: site.qb.clone(), dir: site.dir.clone() };
    sham_folder(&site.dir.join("files"), 1_000)?;
    let manifest = "apiVersion: v1\nkind: Namespace\nmetadata: {name: own}\n";
    std::fs::write(site.dir.join("short.yaml"), manifest)?;
    std::fs::write(site.dir.join("long.yaml"), format!("{manifest}spec: {{}}\n"))?;
    client.run("bundle build --driver kubeadm --version 1.36.2 --from DIR/files -o DIR/k8s.qbb")?.ended(0)?;
    let key = site.qb.ok(&["key", "export-public", "lyon-publisher"])?.stdout;
    site.qb.ok(&["bundle", "trust", "acme", key.trim(), "-y"])?;
    client.run("bundle push DIR/k8s.qbb")?.ended(0)?;
    client.run("cluster create prod --driver kubeadm -y")?.ended(0)?;
    std::fs::create_dir(site.dir.join("addons"))?;
    std::fs::write(site.dir.join("addons/demo.toml"), ADDON)?;
    client.run("cluster addon set prod demo --catalogue DIR -y")?.ended(0)?;
    let mut faults = Vec::new();
    for (number, race) in RACES.iter().enumerate() {
        if let Err(fault) = race.check(&client, site.dir.join(format!("{number}.sock"))) {
            faults.push(format!("{} {:?}: {fault:#}", race.command, race.arguments));
        }
    }
    let again = client.run("cluster set prod encrypt-secrets=on -y")?;
    if again.code != 0 || !again.stderr.contains("set already") {
        faults.push(format!("an option that is set was signed again: {}", again.stderr));
    }
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    Ok(())
}

impl Race {
    /// Runs the later command through a proxy at `socket`, which holds its intent back until the earlier one has ended.
    fn check(&self, client: &Client, socket: PathBuf) -> Result<()> {
        let [earlier, later] = self.arguments.map(|words| format!("{} {words} -y --no-wait", self.command));
        let proxy = Arc::new(Proxy { client: client.clone(), earlier, result: OnceLock::new() });
        let (listener, server) = (UnixListener::bind(&socket)?, Arc::clone(&proxy));
        thread::spawn(move || {
            for connection in listener.incoming().map_while(Result::ok) {
                let server = Arc::clone(&server);
                thread::spawn(move || server.forward(connection));
            }
        });
        let later = Client { door: socket, ..client.clone() }.run(&later)?;
        let earlier = proxy.result.get().with_context(|| format!("nothing was signed: {}", later.stderr))?;
        earlier.as_ref().map_err(|e| anyhow!("{e:#}"))?.clone().ended(0)?;
        later.ended(self.exit)?;
        let (command, expected) = self.shows;
        let shown = client.run(&format!("{command} -o json"))?.ended(0)?.json()?.to_string();
        ensure!(expected.iter().all(|text| shown.contains(text)), "expected {expected:?} in {shown}");
        Ok(())
    }
}

/// Forwards connections to a door, and runs the `earlier` command before the first intent passes.
struct Proxy {
    client: Client,
    earlier: String,
    result: OnceLock<Result<Ran>>,
}

impl Proxy {
    fn forward(&self, mut from: UnixStream) -> io::Result<()> {
        let mut door = UnixStream::connect(&self.client.door)?;
        let (mut answers, mut back) = (door.try_clone()?, from.try_clone()?);
        thread::spawn(move || io::copy(&mut answers, &mut back).and(back.shutdown(Shutdown::Both)));
        let mut buffer = vec![0; 1 << 16];
        loop {
            let count = from.read(&mut buffer)?;
            if count == 0 {
                return door.shutdown(Shutdown::Both);
            }
            let text = String::from_utf8_lossy(&buffer[..count]);
            if text.lines().next().is_some_and(|line| line.starts_with("POST ") && line.contains("/intents"))
            {
                self.result.get_or_init(|| self.client.run(&self.earlier));
            }
            door.write_all(&buffer[..count])?;
        }
    }
}
