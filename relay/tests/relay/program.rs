//! The program `qb-relay` as an operator has it: a configuration file, a process, signals, commands.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use qb_model::PublicKey;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::{Child, Command};

use crate::agent::FakeAgent;
use crate::client::{Client, Got, eventually, soon};
use crate::postgres::Postgres;
use crate::site::FakeSite;

const PROGRAM: &str = env!("CARGO_BIN_EXE_qb-relay");

/// A relay with its files. Its process is killed when this is dropped.
pub(crate) struct Program {
    pub(crate) url: String,
    pub(crate) listen: String,
    pub(crate) metrics: String,
    pub(crate) state: PathBuf,
    pub(crate) key: PublicKey,
    /// A client without a session.
    pub(crate) stranger: Client,
    /// None for SQLite.
    pub(crate) database: Option<Arc<Postgres>>,
    /// The words before the program's path, to run it in a namespace.
    pub(crate) launcher: Vec<&'static str>,
    peer: String,
    process: Option<Child>,
    dir: TempDir,
}

/// What a command printed.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

/// An address that no other test has: the id of this process is in it, and the system gives no port so low to anybody.
pub(crate) fn own_address() -> String {
    static PORT: AtomicU16 = AtomicU16::new(23_000);
    let [_, a, b, c] = std::process::id().to_be_bytes();
    format!("127.{}.{b}.{c}:{}", 128 + a, PORT.fetch_add(1, Ordering::SeqCst))
}

impl Program {
    /// A relay that is neither configured nor started.
    pub(crate) fn new() -> Self {
        Self::on(Postgres::if_asked().map(Arc::new))
    }

    /// The same with a store of its own choice.
    pub(crate) fn on(database: Option<Arc<Postgres>>) -> Self {
        let (dir, listen) = (tempfile::tempdir().unwrap(), own_address());
        Self {
            url: format!("http://{listen}"),
            stranger: Client::stranger(&listen),
            listen,
            metrics: own_address(),
            // Longer than the path of a socket may be.
            state: dir.path().join("state-".repeat(20)),
            key: PublicKey([0; 32]),
            process: None,
            database,
            launcher: Vec::new(),
            peer: own_address(),
            dir,
        }
    }

    /// A running relay with these options besides its addresses.
    pub(crate) async fn with(options: &str) -> Self {
        Self::new().started(options).await
    }

    pub(crate) async fn started(mut self, options: &str) -> Self {
        self.configure(options);
        self.start().await;
        self
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes the configuration file.
    pub(crate) fn configure(&self, options: &str) {
        let Self { listen, url, metrics, state, .. } = self;
        let packages = self.path("packages");
        let database = self
            .database
            .as_ref()
            .map(|server| format!("database = {:?}\npeer_listen = {:?}\n", server.url(), self.peer));
        let text = database.unwrap_or_default()
            + &format!(
                "listen = {listen:?}\nurl = {url:?}\nmetrics_listen = {metrics:?}\nstate = {state:?}\n\
             packages = {packages:?}\n{options}\n"
            );
        std::fs::write(self.path("relay.toml"), text).unwrap();
    }

    /// Starts the process and waits until it listens.
    pub(crate) async fn start(&mut self) {
        let log = File::create(self.path("log")).unwrap();
        let mut command = self.command(&["--log-format", "json"]);
        self.process = Some(command.env("QB_LOG", "qb_relay=debug").stderr(log).spawn().unwrap());
        self.key = self.logged("relay listens at").await["key"].as_str().unwrap().parse().unwrap();
    }

    fn command(&self, args: &[&str]) -> Command {
        let words = [&self.launcher[..], &[PROGRAM]].concat();
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).args(args).arg("--config").arg(self.path("relay.toml"));
        command.env_remove("NOTIFY_SOCKET").stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.path("log")).unwrap()
    }

    /// Waits for the first record of the log that contains a text.
    pub(crate) async fn logged(&self, text: &str) -> Value {
        let find = || async {
            let log = self.log();
            assert!(!log.contains("qb-relay: "), "the relay failed: {log}");
            serde_json::from_str(log.lines().find(|line| line.contains(text))?).ok()
        };
        eventually(text, find).await
    }

    pub(crate) fn signal(&self, signal: Signal) {
        let id = self.process.as_ref().unwrap().id().unwrap();
        kill_process(Pid::from_raw(id.try_into().unwrap()).unwrap(), signal).unwrap();
    }

    /// Waits for the end of the process.
    pub(crate) async fn ended(&mut self) -> ExitStatus {
        soon("the relay ends", self.process.take().unwrap().wait()).await.unwrap()
    }

    pub(crate) async fn kill(&mut self) {
        self.signal(Signal::KILL);
        self.ended().await;
    }

    /// Runs `qb-relay` with words that blanks separate.
    pub(crate) async fn run(&self, line: &str) -> Ran {
        let words: Vec<&str> = line.split_whitespace().collect();
        let output = soon(line, self.command(&words).output()).await.unwrap();
        let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        Ran { code: output.status.code(), out, err }
    }

    /// What a command prints that must succeed.
    pub(crate) async fn ok(&self, line: &str) -> String {
        let ran = self.run(line).await;
        assert_eq!(ran.code, Some(0), "{line}: {ran:?}");
        ran.out
    }

    pub(crate) async fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("{line} --output json")).await).unwrap()
    }

    /// Runs a command that must fail with a message that contains `said`.
    pub(crate) async fn fails(&self, line: &str, said: &str) {
        let ran = self.run(line).await;
        assert!(ran.code == Some(1) && ran.err.contains(said), "{line}: {ran:?}");
    }

    pub(crate) async fn scrape(&self) -> String {
        Client::stranger(&self.metrics).get("/metrics").await.text()
    }

    /// The value of a metric, whose name includes its labels.
    pub(crate) async fn metric(&self, name: &str) -> u64 {
        let text = self.scrape().await;
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.unwrap_or_else(|| panic!("no {name} in {text}")).parse().unwrap()
    }

    /// A founded site that trusts this relay.
    pub(crate) fn found(&self, base: u8, name: &str) -> Arc<FakeSite> {
        FakeSite::founded(base, name, "https://relay.example", self.key)
    }

    pub(crate) async fn register(&self, site: &FakeSite, org: &str) -> Got {
        self.stranger.post("/v1/register", serde_json::to_vec(&site.registration(org)).unwrap()).await
    }

    /// A founded site that is registered.
    pub(crate) async fn site(&self, base: u8, name: &str, org: &str) -> Arc<FakeSite> {
        let site = self.found(base, name);
        let got = self.register(&site, org).await;
        assert_eq!(got.status, 201, "{}", got.text());
        site
    }

    /// Starts an agent of a site, and waits until the relay has proved its node.
    pub(crate) async fn connect(&self, site: &Arc<FakeSite>) -> FakeAgent {
        let before = self.metric("qb_relay_links").await;
        let agent = FakeAgent::start(site, 101, &self.url).up().await;
        eventually("the link is proven", || async {
            (self.metric("qb_relay_links").await > before).then_some(())
        })
        .await;
        agent
    }

    pub(crate) async fn log_in(&self, base: u8, number: u8) -> Client {
        self.stranger.clone().logged_in(&self.url, base, number).await
    }
}

/// Writes `tls.crt` and `tls.key` for `localhost` into a directory, valid from 2020 until this many hours from now.
pub(crate) fn write_certificate(dir: &Path, hours: i64) -> rcgen::Certificate {
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    let until = (crate::site::now() / 1_000).checked_add_signed(hours * 3_600).unwrap();
    params.not_before = rcgen::date_time_ymd(2020, 1, 1);
    params.not_after = rcgen::date_time_ymd(1970, 1, 1) + std::time::Duration::from_secs(until);
    let certificate = params.self_signed(&key).unwrap();
    std::fs::write(dir.join("tls.crt"), certificate.pem()).unwrap();
    std::fs::write(dir.join("tls.key"), key.serialize_pem()).unwrap();
    certificate
}
