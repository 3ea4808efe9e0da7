//! A fleet of many sites, for `just test-fleet-sites` and `just bench fleet`.
//!
//! ```text
//!  qb ──────────────────────────┐             ┌─ qb-relay ─┐
//!  real agents (real.rs) ───────┼─ balancer ──┤            ├─ PostgreSQL     service.rs
//!  played.rs ── attacker.rs ────┘             └─ qb-relay ─┘
//!    └ machine.rs
//! ```

pub mod attacker;
mod crowd;
mod machine;
mod played;
mod real;
pub mod service;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use qb_link::{DialConfig, OuterTls, Proxy};
use qb_model::charter::CharterRelay;
use qb_model::fleet::entry::site_lists;
use qb_model::fleet::log::FleetLog;
use qb_model::fleet::sync::{Offer, Want};
use qb_model::plan::fleet::Observed;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::binaries::Binaries;
use crate::command::{Qb, Ran};
use crate::relay::Door;
use crate::signing::{Signatory, now};
use crate::site::{ADMIN, Layout, Site};
use crate::wait::eventually;
use attacker::Attacker;
pub use crowd::Crowd;
use played::Network;
use service::Service;

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What a test does to a site and reads from it, all without the relay. Methods fail if the site does not answer.
pub trait Member {
    /// Lets it connect to the relay.
    fn connect(&mut self) -> Result<()>;
    /// Cuts it off from the relay. It still answers the test.
    fn disconnect(&mut self) -> Result<()>;
    /// How far it has followed the fleet log.
    fn position(&mut self) -> Result<Want>;
    /// Hands it an offer, which it may refuse.
    fn deliver(&mut self, offer: Offer) -> Result<()>;
    /// The fleet order of each derived intent that its audit log shows as accepted, oldest first.
    fn applied(&mut self) -> Result<Vec<u64>>;
    /// Whether it accepts a person's key.
    fn admits(&mut self, person: &Signatory) -> Result<bool>;
    /// Sets what a played site observes after a change.
    fn set_health(&mut self, health: Observed) -> Result<()>;
    /// Its orders and logs, to explain a failure.
    fn diagnosis(&mut self) -> String;
}

/// A site of the fleet.
pub struct Shop {
    /// `site-0000` for played ones. Real ones are `city-00` and `town-01`, so that they sort into different waves.
    pub name: String,
    /// Its number among the real or the played sites.
    pub number: usize,
    /// Whether it has real agents.
    pub is_real: bool,
    /// The site.
    pub member: Box<dyn Member>,
}

/// The label `region` of the site with this number.
pub fn region(number: usize) -> &'static str {
    ["south", "north"][number % 2]
}

/// The fleet `acme`, its relay, and the laptop of its owner.
pub struct Company {
    /// The sites.
    pub shops: Vec<Shop>,
    runtime: Runtime,
    /// The relay.
    pub service: Service,
    /// Sees all that the played sites receive.
    pub attacker: Arc<Attacker>,
    /// `qb` on the laptop.
    pub qb: Qb,
    /// The programs.
    pub binaries: Binaries,
    /// The laptop's folder.
    pub dir: tempfile::TempDir,
    net: u8,
}

impl Company {
    /// Starts a relay and creates the fleet. Real sites will use the addresses 127.`net`.*.*.
    ///
    /// # Errors
    /// A program is missing or fails.
    pub fn create(net: u8) -> Result<Self> {
        let most = getrlimit(Resource::Nofile).maximum;
        setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most })?;
        let (dir, binaries) =
            (tempfile::Builder::new().prefix("qb").tempdir()?, Binaries::find()?.with_relay()?);
        let service = Service::start(&binaries.relay, 20_000 + 5 * u16::from(net))?;
        let qb = Qb {
            program: binaries.qb.clone(),
            config: dir.path().join("config.toml"),
            roots: None,
            kubectl: None,
        };
        let relay = format!("--relay {} --relay-key={}", service.url(), service.key);
        let (shops, attacker) = (Vec::new(), Arc::default());
        let company = Self { shops, runtime: Runtime::new()?, service, attacker, qb, binaries, dir, net };
        company.run("key new acme --no-passphrase")?;
        company.run(&format!("fleet create acme {relay} --org acme --admin {ADMIN} --key acme -y"))?;
        Ok(company)
    }

    /// Runs `qb` with the words of a line.
    ///
    /// # Errors
    /// Its exit code is not 0.
    pub fn run(&self, line: &str) -> Result<Ran> {
        self.qb.ok(&Vec::from_iter(line.split_whitespace()))
    }

    /// Signs an order without waiting for the sites, and returns its sequence number.
    ///
    /// # Errors
    /// `qb` refuses.
    pub fn order(&self, line: &str) -> Result<u64> {
        self.run(&format!("{line} -y --no-wait -o json"))?.json()?["order"]
            .as_u64()
            .context("qb names no order")
    }

    /// The document of `qb fleet status`, whatever the health of the sites.
    ///
    /// # Errors
    /// It prints none.
    pub fn status(&self) -> Result<Value> {
        let ran = self.qb.run(&["fleet", "status", "-o", "json"])?;
        ran.json().context(ran.stderr)
    }

    /// How long all sites together may take for one thing. Links come back within a minute.
    pub fn limit(&self) -> Duration {
        Duration::from_secs(150 + self.shops.len() as u64 / 3)
    }

    /// Waits until `holds` is true of every site in `qb fleet status`, and returns that document.
    ///
    /// # Errors
    /// Time is over; the error shows one of the other sites.
    pub fn await_status(&self, what: &str, holds: impl Fn(&Value) -> bool) -> Result<Value> {
        let mut last_run = Duration::ZERO;
        eventually(self.limit(), what, || {
            // Verifying thousands of reports takes all cores, so half of the time is left to the sites.
            std::thread::sleep(last_run);
            let begun = Instant::now();
            let status = self.status()?;
            last_run = begun.elapsed();
            let sites = status["sites"].as_array().context("the status has no sites")?;
            ensure!(sites.len() == self.shops.len(), "the status has {} sites", sites.len());
            let others = Vec::from_iter(sites.iter().filter(|site| !holds(site)));
            ensure!(others.is_empty(), "not so at {} sites, such as {}", others.len(), others[0]);
            Ok(status)
        })
    }

    /// Somebody with a key of the laptop.
    ///
    /// # Errors
    /// There is no such key.
    pub fn person(&self, name: &str, key: &str) -> Result<Signatory> {
        Signatory::of_file(name, &self.qb.keys().join(format!("{key}.key")))
    }

    fn log_in(&self) -> Result<Door> {
        self.service.door().log_in(&self.person(ADMIN, "acme")?)
    }

    /// The verified fleet log.
    ///
    /// # Errors
    /// The relay does not deliver it.
    pub fn log(&self) -> Result<FleetLog> {
        let (door, mut entries) = (self.log_in()?, Vec::new());
        let fleets: Value = door.get("/v1/fleets")?;
        let id = fleets[0]["id"].as_str().context("the relay has no fleet")?;
        loop {
            let mut page: Value = door.get(&format!("/v1/fleets/{id}/log?from={}", entries.len()))?;
            entries.extend(serde_json::from_value::<Vec<String>>(page["entries"].take())?);
            if page["length"] == entries.len() {
                return Ok(FleetLog::replay(id.parse()?, &entries)?);
            }
        }
    }

    /// The machines of the real site with this number. Nothing is created or started.
    ///
    /// # Errors
    /// Their ports are taken.
    pub fn machines(&self, name: &str, number: usize, agents: u8) -> Result<Site> {
        let net = [127, self.net, u8::try_from(number)?];
        let layout = Layout { dir: self.dir.path().join(name), name: name.to_owned(), net };
        let mut site = Site::open_of(&layout, &self.binaries, agents)?;
        site.qb = self.qb.clone();
        site.ports_free().map(|()| site)
    }

    /// Founds real sites and lets them join. The first has three agents, the others have one.
    ///
    /// # Errors
    /// An agent does not start, or `qb` refuses.
    pub fn add_real(&mut self, count: usize) -> Result<()> {
        for number in 0..count {
            let name = format!("{}-{number:02}", ["city", "town"][number % 2]);
            let mut site = self.machines(&name, number, if number == 0 { 3 } else { 1 })?;
            site.create()?;
            site.start()?;
            await_nodes(&mut site, "waiting", self.limit())?;
            self.run(&format!("--site {name} node authorize --waiting -y"))?;
            await_nodes(&mut site, "pool", self.limit())?;
            self.run(&format!("fleet join {name} --label region={} -y", region(number)))?;
            self.shops.push(Shop { name, number, is_real: true, member: Box::new(site) });
        }
        Ok(())
    }

    /// Founds played sites, lists them in the fleet log, and connects them.
    ///
    /// # Errors
    /// The relay refuses.
    pub fn add_played(&mut self, count: usize) -> Result<()> {
        let (url, key) = (self.service.url(), self.service.key);
        let found = |number| crowd::found(number, CharterRelay { url: url.clone(), key });
        let sites = (0..count).map(found).collect::<Result<Vec<_>>>()?;
        let (mut log, door, owner) = (self.log()?, self.log_in()?, self.person(ADMIN, "acme")?);
        for body in site_lists(sites.iter().map(|(listed, _)| listed.clone())) {
            let entry = log.next(owner.admin.clone(), now(), body).sign(&[owner.key()])?.to_bytes();
            log.append(&entry)?;
            let answer = door.post(
                &format!("/v1/fleets/{}/log", log.id()),
                json!({ "entry": String::from_utf8(entry)? }).to_string().as_bytes(),
            )?;
            ensure!(answer.status < 300, "the sites are not listed: {}", answer.text("detail"));
        }
        let proxy = Some(Proxy { host: "127.0.0.1".into(), port: self.service.port, authorization: None });
        let network = Arc::new(Network {
            runtime: self.runtime.handle().clone(),
            dial: DialConfig { url, proxy, outer: OuterTls::Any },
            relay: key,
            attacker: self.attacker.clone(),
            cores: tokio::sync::Semaphore::new(std::thread::available_parallelism()?.get()),
        });
        for (number, site) in sites.into_iter().enumerate() {
            let name = site.0.name.to_string();
            let member = Box::new(crowd::join(site, &log, (&door, "acme"), &network)?);
            self.shops.push(Shop { name, number, is_real: false, member });
        }
        self.await_status("all sites report", |site| site["stale"] == false).map(drop)
    }

    /// Gives every site the rehearsal cluster `till`, whose bundle the real ones download from the relay, and attaches their
    /// nodes. Returns the two orders. There must be a real site, whose publisher key signs.
    ///
    /// # Errors
    /// `qb` refuses, or a cluster does not become ready.
    pub fn create_clusters(&self) -> Result<[u64; 2]> {
        let file = self.dir.path().join("rehearsal.qbb").display().to_string();
        self.run(&format!("--site city-00 bundle build --driver rehearsal --version 1.0.0 -o {file}"))?;
        self.run(&format!("fleet bundle push {file}"))?;
        let key = self.run("key export-public city-00-publisher")?.stdout;
        let trust = self.order(&format!("bundle trust acme {key} --all-sites"))?;
        let create = self.order("cluster create till --driver rehearsal --version 1.0.0 --all-sites")?;
        self.await_status("all sites have the cluster", |site| {
            site["report"]["clusters"][0]["name"] == "till"
        })?;
        for shop in self.shops.iter().filter(|shop| shop.is_real) {
            let nodes = if shop.number == 0 { 3 } else { 1 };
            self.run(&format!("--site {} cluster attach till -n {nodes} -y", shop.name))?;
        }
        Ok([trust, create])
    }
}

/// Waits until all nodes of a site are in a state.
///
/// # Errors
/// Time is over.
pub fn await_nodes(site: &mut Site, state: &str, limit: Duration) -> Result<()> {
    eventually(limit, &format!("all nodes of {} are {state}", site.name), || {
        let nodes = site.nodes()?;
        let there = nodes
            .iter()
            .filter(|node| node.state == state && (state == "waiting" || node.waiting_on.is_none()));
        ensure!(there.count() == site.agents.len(), "{nodes:?}");
        Ok(())
    })
}
