//! What `-o json` prints of every command that has it, and how commands end: seen at a site of its own, which is
//! taken through its life.

mod since_0_3;

use std::net::TcpListener;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::record::{Promise, Record};
use super::routes::Schemas;
use crate::binaries::Binaries;
use crate::command::Qb;
use crate::http;
use crate::packages;
use crate::relay::Relay;
use crate::releases::{feature_level, version_of};
use crate::site::{Layout, Site};
use crate::wait::eventually;

/// Agents of the site: three for a cluster, and one that stays in the pool.
const AGENTS: u8 = 4;
/// How long anything may take that should take some seconds.
const SOON: Duration = Duration::from_secs(60);
/// The port that every node of a cluster needs.
const NODE_PORT: u16 = 10250;
/// Bytes of a package that holds no program.
const PACKAGE: usize = 20_000;

/// A site that is asked, with its relay.
pub struct Recorder {
    /// The site.
    pub site: Site,
    /// Its relay.
    pub relay: Relay,
    /// What was seen.
    seen: Record,
    schemas: Schemas,
}

impl Recorder {
    /// Starts a site and its relay, with addresses 127.0.`net`.*. The machines knock.
    ///
    /// # Errors
    /// They do not come up.
    pub fn open(dir: &Path, net: u8, binaries: &Binaries) -> Result<Self> {
        packages::stock(&dir.join("relay.packages"), PACKAGE)?;
        let relay = Relay::open(dir, 18_400 + u16::from(net), binaries)?;
        let layout = Layout { dir: dir.join("s"), name: "lyon".into(), net: [127, 0, net] };
        let mut site = Site::open_of(&layout, binaries, AGENTS)?;
        site.ports_free()?;
        site.create_at(&relay)?;
        site.start()?;
        let schemas = Schemas::of(&http::get(&site.door()?, "/v1/openapi.json")?)?;
        Ok(Self { site, relay, seen: Record::default(), schemas })
    }

    /// Takes the site through its life, and gives the documents of all commands.
    ///
    /// # Errors
    /// A command ends otherwise than it did in its release, or what it should bring about does not come.
    pub fn documents(&mut self) -> Result<Record> {
        self.begin()?;
        self.grow()?;
        self.cluster()?;
        let level = feature_level(&version_of(&self.site.qb.program)?);
        if level >= 2 {
            self.since_0_2()?;
        }
        self.owners()?;
        self.read_everything()?;
        if level >= 3 {
            self.since_0_3()?;
        }
        self.end()?;
        Ok(std::mem::take(&mut self.seen))
    }

    /// `qb` in the site's directory: some commands write a file where they are run.
    fn there(&self) -> Qb {
        Qb { program: "/usr/bin/env".into(), ..self.site.qb.clone() }
    }

    /// A command line for [`Self::there`].
    fn line(&self, command: &str, args: &str) -> Vec<String> {
        let path = |path: &Path| path.to_string_lossy().into_owned();
        let begin = ["-C".to_owned(), path(&self.site.dir), path(&self.site.qb.program)];
        let words = command.split(' ').chain(args.split(' ')).filter(|word| !word.is_empty());
        begin.into_iter().chain(words.chain(["-o", "json"]).map(str::to_owned)).collect()
    }

    /// Runs `qb COMMAND ARGS -o json`, expects its exit code, and keeps the form of what it prints.
    fn run(&mut self, command: &str, args: &str, code: i32) -> Result<Value> {
        let line = self.line(command, args);
        let ran = self.there().run(&line.iter().map(String::as_str).collect::<Vec<_>>())?.ended(code)?;
        if !ran.stdout.is_empty() {
            let document = ran.json()?;
            self.record(command, &document);
            return Ok(document);
        }
        // What went wrong is a document, too; above it may stand what was said meanwhile.
        if let Some(problem) = document(&ran.stderr) {
            self.record("(error)", &problem);
        }
        Ok(Value::Null)
    }

    /// The same for a command that goes on until it is ended: waits for its first document, and changes something
    /// again and again meanwhile.
    fn run_until_output(&mut self, command: &str, args: &str) -> Result<()> {
        let (line, log) = (self.line(command, args), self.site.dir.join("running.log"));
        let running = self.there().start(&line.iter().map(String::as_str).collect::<Vec<_>>(), &log)?;
        let mut times = 0;
        let first = eventually(SOON, &format!("qb {command} prints something"), || {
            times += 1;
            self.site.qb.ok(&["node", "label", "node-2", &format!("times={times}"), "-y"])?;
            document(&std::fs::read_to_string(&log)?).context("nothing yet")
        })?;
        drop(running);
        std::fs::remove_file(&log)?;
        self.record(command, &first);
        Ok(())
    }

    fn run_all(&mut self, all: &[(&str, &str, i32)]) -> Result<()> {
        all.iter().try_for_each(|(command, args, code)| self.run(command, args, *code).map(drop))
    }

    fn record(&mut self, command: &str, document: &Value) {
        let name = format!("qb {command}").trim_end().to_owned();
        record_value(&mut self.seen, &self.schemas, (&name, ""), document);
    }

    /// Before anybody was let in.
    fn begin(&mut self) -> Result<()> {
        eventually(SOON, "machines knock", || {
            let waiting = self.site.nodes()?.iter().filter(|n| n.state == "waiting").count();
            ensure!(waiting == usize::from(AGENTS), "{waiting}");
            Ok(())
        })?;
        let register = format!("{} --org acme -y", self.relay.url());
        self.run_all(&[
            ("site create", "spare --admin mira --no-passphrase", 0),
            ("site use", "lyon", 0),
            ("site list", "", 0),
            ("relay register", &register, 0),
            // The door shows no plan of a founding.
            ("node authorize", "--waiting", 2),
            ("node authorize", "--waiting -y", 0),
        ])
    }

    /// Everybody in the pool, and one voter for good: while others come in, a door may prove nothing for a moment.
    fn grow(&mut self) -> Result<()> {
        self.run_all(&[("policy show", "", 0), ("policy set", "--voters node-1 -y", 0)])?;
        eventually(SOON, "everybody in the pool", || {
            let pool =
                self.site.nodes()?.iter().filter(|n| n.state == "pool" && n.report_age_ms.is_some()).count();
            ensure!(pool == usize::from(AGENTS), "{pool} in the pool");
            Ok(())
        })
    }

    /// A cluster, from nothing to one node less; another that finds a port taken.
    fn cluster(&mut self) -> Result<()> {
        self.run_all(&[
            ("node label", "node-2 row=7 -y", 0),
            ("node label", "node-9 row=7 -y", 2),
            ("node list", "--door unix:/nonexistent", 4),
            ("cluster create", "clus100 -y", 0),
            ("cluster create", "clus100 -y", 3),
            ("cluster attach", "clus100 -n 2 --plan", 0),
            ("cluster attach", "clus100 -n 9 -y", 1),
            ("cluster attach", "clus100 node-1 node-2 node-3 -y --wait=1ms", 5),
        ])?;
        eventually(SOON, "clus100 serves", || {
            let cluster = self.site.cluster("clus100")?;
            ensure!(cluster.state == "ready", "it is {}", cluster.state);
            Ok(())
        })?;
        self.run("cluster create", "clus101 -y", 0)?;
        let taken = TcpListener::bind((self.site.agent("node-4")?.spec.address, NODE_PORT))?;
        self.run("cluster attach", "clus101 node-4 -y", 6)?;
        drop(taken);
        self.run_all(&[
            ("cluster list", "", 0),
            ("cluster show", "clus100", 0),
            ("cluster addon list", "clus100", 0),
            ("cluster credential", "clus100", 0),
            ("preflight", "clus100", 0),
            ("release list", "--all", 0),
            ("preflight list", "", 0),
            ("preflight show", "", 0),
            ("preflight explain", "", 0),
            ("cluster detach", "clus100 node-3 -y", 0),
            ("cluster attach", "clus100 node-3 -y", 0),
        ])
    }

    /// The commands that came with 0.2.0, as far as they answer without real Kubernetes.
    fn since_0_2(&mut self) -> Result<()> {
        let share = self.site.dir.join("share");
        std::fs::create_dir(&share)?;
        let share = share.display().to_string();
        // A port of the first machine on which nothing listens.
        let hook =
            format!("hook webhook --url http://{}:9/qb -y --no-wait", self.site.agents[0].spec.address);
        self.run_all(&[
            ("node policy", "--drain-upgrades off -y", 0),
            ("node policy", "", 0),
            ("node maintenance", "", 0),
            ("node reboot", "node-4 --plan", 0),
            ("heal set", "--cordon-after 5m --replace-after 30m -y", 0),
            ("heal pause", "-y", 0),
            ("heal status", "", 0),
            ("heal resume", "-y", 0),
            ("cluster options", "clus100", 0),
            ("cluster addon catalogue", "", 0),
            ("cluster addon catalogue", "metallb", 0),
            ("alert silence", "unit-failed --on node-2 --for 2h --reason ticket -y", 0),
            ("alert threshold", "store-slow --warning 50 -y", 0),
            ("alert rules", "", 0),
            ("alert unsilence", "unit-failed --on node-2 -y", 0),
            ("alert test", "store-slow 20 150 150 150 150 150 150 150", 0),
            ("alert channel add", &hook, 0),
            ("alert channel list", "", 0),
            ("alert channel remove", "hook -y", 0),
            ("backup list", "", 0),
            ("backup schedule", "--every 15m -y", 0),
            ("backup schedule", "", 0),
            ("backup target add", &format!("share {share} -y"), 0),
            ("backup target list", "", 0),
            ("backup fetch", &share, 0),
            ("backup target remove", "share -y", 0),
            ("relay org invite", "acme -y", 0),
            ("relay org list", "", 0),
            ("session list", &format!("--door relay:{}", self.relay.url()), 0),
        ])?;
        let (fetched, file) = (format!("{share}.backup"), format!("{share}.yaml"));
        self.site.qb.ok(&["backup", "fetch", &share, "lyon", "-o", &fetched])?;
        self.site.qb.ok(&["site", "export", "-o", &file])?;
        self.run_all(&[
            ("backup show", &fetched, 0),
            ("backup drill", &format!("{fetched} --with lyon"), 0),
            ("site export", "", 0),
            ("apply", &format!("-f {file} --plan"), 0),
        ])?;
        // Its exit code also tells of this machine's own disk.
        let health = self.site.qb.run(&["cluster", "health", "clus100", "-o", "json"])?.json()?;
        self.record("cluster health", &health);
        Ok(())
    }

    /// Owners, keys, and an intent that waits for a second signature.
    fn owners(&mut self) -> Result<()> {
        let mut key = |name: &str, kind: &str| -> Result<String> {
            let made = self.run("key new", &format!("{name} --kind {kind} --no-passphrase"), 0)?;
            Ok(made["public"].as_str().context("a key has a public half")?.to_owned())
        };
        let (ana, more, bob) = (key("ana", "admin")?, key("more", "admin")?, key("bob", "admin")?);
        let (vault, other) = (key("vault", "recovery")?, key("other", "recovery")?);
        let press = key("press", "publisher")?;
        self.run_all(&[
            ("admin add", &format!("ana --role operator -y --public-key {ana}"), 0),
            ("admin role", "ana owner -y", 0),
            ("admin add-key", &format!("ana {more} -y"), 0),
            ("admin add", &format!("bob --role viewer -y --public-key {bob}"), 0),
            ("admin remove", "bob --confirm bob", 0),
            ("admin list", "", 0),
            ("admin revoke-key", &format!("ana {more} -y"), 0),
            ("recovery set", &format!("{vault} -y"), 0),
            // The one before stands for some days more, which is an alert.
            ("recovery set", &format!("{other} -y"), 0),
            ("recovery show", "", 0),
            ("bundle trust", &format!("press {press} -y"), 0),
            ("bundle distrust", &format!("{press} -y"), 0),
            ("policy set", "--cosigned node.label -y", 0),
        ])?;
        let shown = self.run("policy show", "", 0)?;
        ensure!(shown["cosigned"][0] == "node.label", "{shown}");
        // A rule for two is made by two.
        self.run("policy set", "--owners-needed 2 -y", 7)?;
        let waits = self.pending()?;
        self.run_all(&[("intent show", &waits, 0), ("intent withdraw", &format!("{waits} -y"), 0)])?;
        eventually(SOON, "an alert about recovery keys", || {
            let alerts: Vec<Value> = self.site.get("/alerts")?;
            ensure!(!alerts.is_empty());
            Ok(())
        })
    }

    /// The digest of an intent that waits for signatures.
    fn pending(&mut self) -> Result<String> {
        let all = self.run("intent list", "", 0)?;
        let waits = all.as_array().into_iter().flatten().find(|one| one["state"] == "pending");
        let digest =
            waits.and_then(|one| one["digest"].as_str()).context("no intent waits for signatures")?;
        Ok(digest.to_owned())
    }

    /// Everything that only shows, or is shown afterwards.
    fn read_everything(&mut self) -> Result<()> {
        self.run_all(&[
            ("", "", 0),
            ("site status", "", 0),
            ("site verify", "", 0),
            ("site backup", "lyon.backup --no-passphrase", 0),
            ("site recover", "--plan", 0),
            ("node list", "", 0),
            ("node show", "node-2", 0),
            ("agent list", "", 0),
            ("key list", "", 0),
            ("key show", "", 0),
            ("token mint", "-y --label rack=r7", 0),
            ("token list", "", 0),
            ("relay list", "", 0),
            ("alert list", "", 0),
            ("audit list", "", 0),
            ("audit verify", "", 0),
            ("audit export", "", 0),
            ("intent list", "", 0),
            ("bundle list", "", 0),
            ("bundle floor", "rehearsal 0.1.0 -y", 0),
            ("bundle floor", "", 0),
            ("package line", "", 0),
            ("doctor", "", 0),
        ])?;
        let built = self.run("bundle build", "", 0)?["file"].as_str().context("a file")?.to_owned();
        self.run_all(&[("bundle verify", &built, 0), ("bundle push", &built, 0)])?;
        let vendor = super::packages::debs(&self.relay.packages())?.remove(0);
        let package = self.run("package build", &format!("--vendor {}", vendor.display()), 0)?;
        let package = package["file"].as_str().context("a file")?.to_owned();
        self.run("package verify", &format!("{package} --vendor {}", vendor.display()), 0)?;
        self.run_until_output("events", "")?;
        self.run_until_output("portal", "--no-browser")?;
        self.run_until_output("cluster proxy", "clus100")
    }

    /// What takes something away.
    fn end(&mut self) -> Result<()> {
        let token = self.run("token list", "", 0)?[0]["token"].as_str().context("a token")?.to_owned();
        self.run_all(&[
            ("token revoke", &format!("{token} -y"), 0),
            ("cluster delete", "clus100 --confirm clus100", 0),
            ("cluster delete", "clus101 --confirm clus101", 0),
            ("node revoke", "node-4 --confirm node-4", 0),
        ])?;
        self.run("policy set", "--owners-needed 2 -y", 7)?;
        let waits = self.pending()?;
        self.run("intent approve", &format!("{waits} --key ana -y"), 0).map(drop)
    }
}

/// The last line of a text that is a document.
fn document(text: &str) -> Option<Value> {
    text.lines().rev().find_map(|line| serde_json::from_str(line).ok().filter(Value::is_object))
}

/// Keeps the form of a value: whole where it is a document of the API, else field by field.
fn record_value(seen: &mut Record, schemas: &Schemas, (command, path): (&str, &str), value: &Value) {
    let name = if path.is_empty() { command.to_owned() } else { format!("{command} {path}") };
    let below = |key: &str| if path.is_empty() { key.to_owned() } else { format!("{path}.{key}") };
    let kind = match value {
        Value::Null => None,
        Value::Bool(_) => Some("boolean"),
        Value::Number(n) if n.is_f64() => Some("number"),
        Value::Number(_) => Some("integer"),
        Value::String(_) => Some("string"),
        Value::Array(all) => {
            for one in all {
                record_value(seen, schemas, (command, &format!("{path}[]")), one);
            }
            Some("array")
        }
        Value::Object(all) => match schemas.name_of(all) {
            Some(schema) => Some(schema),
            None => {
                for (key, one) in all {
                    record_value(seen, schemas, (command, &below(key)), one);
                }
                Some("object")
            }
        },
    };
    let promise: &mut Promise = seen.0.entry(name).or_default();
    promise.gives.extend(kind.map(str::to_owned));
}
