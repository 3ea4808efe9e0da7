//! A site whose only way out is tinyproxy. The servers are in a second network, to which the site has no route.

use std::fs::{self, File};
use std::net::TcpStream;
use std::os::fd::AsFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, anyhow, ensure};
use qb_tests::binaries::Binaries;
use qb_tests::fleet::Issuer;
use qb_tests::process::Process;
use qb_tests::servers::Server;
use qb_tests::site::{Layout, Site};
use qb_tests::wait::eventually;
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::services::{KEY, application, service_account};
use super::{SOON, ok, place, qb};

/// The proxy, at the far end of the site's only cable.
const PROXY: &str = "198.51.100.1:3128";
/// A server in the site's own network, which the proxy refuses.
const IN_HOUSE: [u8; 4] = [198, 51, 100, 2];
/// Addresses of the outside. A relay takes the second for a private one.
const PUBLIC: [u8; 4] = [192, 0, 2, 1];
const PRIVATE: [u8; 4] = [10, 77, 0, 1];

/// The network outside, which lives as long as its proxy.
struct Outside(Process);

fn sh(script: &str) -> Result<()> {
    let ran = Command::new("sh").args(["-euc", script]).output()?;
    ensure!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
    Ok(())
}

impl Outside {
    fn start(dir: &Path) -> Result<Self> {
        let ports =
            [2525, 2526, 2527, 2528, 9000, 2222, 8480].map(|port| format!("ConnectPort {port}\n")).concat();
        let (settings, log) = (dir.join("tinyproxy.conf"), dir.join("tinyproxy.log"));
        fs::write(
            &settings,
            format!("Port 3128\nTimeout 600\nLogLevel Connect\nBasicAuth mira hunter2\n{ports}"),
        )?;
        let args = ["--net", "tinyproxy", "-d", "-c", &settings.to_string_lossy()].map(String::from);
        let outside = Self(Process::spawn(Path::new("unshare"), args, &log)?);
        eventually(SOON, "the proxy has its network", || {
            ensure!(fs::read_link(outside.network())? != fs::read_link("/proc/thread-self/ns/net")?);
            Ok(())
        })?;
        sh(&format!(
            "ip link add site type veth peer name proxy netns {}; ip address add 198.51.100.2/30 dev site; ip link set site up",
            outside.0.id()
        ))?;
        outside.run(|| {
            sh("ip address add 198.51.100.1/30 dev proxy; ip link set proxy up; ip link set lo up
                ip address add 192.0.2.1/32 dev lo; ip address add 10.77.0.1/32 dev lo")
        })?;
        eventually(SOON, "the proxy listens", || Ok(TcpStream::connect(PROXY)?))?;
        Ok(outside)
    }

    fn network(&self) -> String {
        format!("/proc/{}/ns/net", self.0.id())
    }

    /// Does something outside. What is started there stays there.
    fn run<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        let enter = |net: &File| move_into_link_name_space(net.as_fd(), Some(LinkNameSpaceType::Network));
        let home = File::open("/proc/thread-self/ns/net")?;
        enter(&File::open(self.network())?)?;
        let done = work();
        enter(&home)?;
        done
    }
}

/// Starts a relay outside. Returns it with its certificate authority.
fn relay(dir: &Path) -> Result<(Process, String)> {
    let issuer = Issuer::new("relay")?;
    let issued = issuer.issue(&["192.0.2.1".to_owned()])?;
    fs::create_dir_all(dir)?;
    fs::write(dir.join("certificate"), issued.certificate)?;
    private(&dir.join("key"), issued.key.as_bytes())?;
    let paths = [
        ("state", "state"),
        ("tls-certificate", "certificate"),
        ("tls-key", "key"),
        ("packages", "packages"),
    ];
    let paths = paths.map(|(flag, name)| format!("--{flag}={}", dir.join(name).display()));
    let flags =
        ["--open-registration", "--listen=192.0.2.1:8480", "--url=https://192.0.2.1:8480"].map(String::from);
    let process = Process::spawn(&Binaries::find()?.relay, flags.iter().chain(&paths), &dir.join("log"))?;
    eventually(SOON, "the relay listens", || Ok(TcpStream::connect("192.0.2.1:8480")?))?;
    Ok((process, issuer.pem().to_owned()))
}

fn private(path: &Path, bytes: &[u8]) -> Result<()> {
    fs::write(path, bytes)?;
    Ok(fs::set_permissions(path, fs::Permissions::from_mode(0o600))?)
}

/// Starts all agents again with these settings.
fn configure(site: &mut Site, settings: &str) -> Result<()> {
    let file = site.dir.join("agent.toml");
    fs::write(&file, settings)?;
    site.stop()?;
    site.agents.iter_mut().for_each(|agent| agent.options = vec![format!("--config={}", file.display())]);
    site.start()?;
    eventually(SOON, "the site has a leader", || site.leader()).map(drop)
}

/// Adds a channel or a target, which ends with this code and these words.
fn add(
    site: &Site,
    words: &str,
    (url, secret, trust): (&str, &str, &str),
    code: i32,
    expected: &str,
) -> Result<()> {
    let said = qb(site, words, &place(site, url, secret, trust)?)?.ended(code)?.stderr;
    ensure!(said.contains(expected) && !said.contains("hunter2"), "{words}: {said}");
    Ok(())
}

fn logged(log: &Path, words: &str) -> Result<()> {
    eventually(SOON, words, || {
        let text = fs::read_to_string(log)?;
        ensure!(text.contains(words), "{}", qb_tests::process::tail(log, 10));
        Ok(())
    })
}

/// One machine is enough, and restarts quickly.
fn found(site: &mut Site) -> Result<()> {
    site.create()?;
    site.start()?;
    eventually(SOON, "the machine knocks", || {
        ensure!(site.nodes()?.len() == 1);
        Ok(())
    })?;
    ok(site, "node authorize --waiting -y").map(drop)
}

fn story(site: &mut Site) -> Result<()> {
    let dir = site.dir.clone();
    let outside = Outside::start(&dir)?;
    let (services, hidden, minio, ssh, (_relay, relay_trust)) = outside.run(|| {
        Ok((
            Server::services(&dir.join("services"), (PUBLIC, 2525).into())?,
            Server::services(&dir.join("hidden"), (PRIVATE, 2525).into())?,
            Server::minio(&dir.join("minio"), (PUBLIC, 9000).into())?,
            Server::ssh(&dir.join("ssh"), (PUBLIC, 2222).into())?,
            relay(&dir.join("relay"))?,
        ))
    })?;
    let in_house = Server::receiver(&dir.join("receiver"), (IN_HOUSE, 2625).into())?;
    let (slack, log) = (format!("{}/slack/{KEY}", services.url), dir.join("services/log"));
    let (chat, chat_place) = ("alert channel add chat slack", ("-y", &*slack, ""));
    let mail =
        |port| format!("alert channel add team mail --url smtp://192.0.2.1:{port} --to qb@example.com");
    let (microsoft, google) = (application(&services, "qb", KEY), service_account(&services, "qb"));

    // The proxy of the relay's link serves nothing else, as in earlier releases, and the direct way is closed.
    configure(site, &format!("relay_proxy = 'http://{PROXY}'"))?;
    add(site, chat, chat_place, 1, "unreachable")?;

    configure(site, &format!("proxy = 'http://{PROXY}'"))?;
    let login = format!("the proxy {PROXY} asks for a login");
    add(site, chat, chat_place, 1, &login)?;
    add(site, "alert channel add own webhook -y --url", ("http://192.0.2.1:9/", "", ""), 1, &login)?;
    add(site, "backup target add -y ssh", (&ssh.url, &ssh.secret, &ssh.trust), 1, &login)?;

    let (auth, authorities) = (dir.join("proxy.auth"), dir.join("company.pem"));
    private(&auth, &Vec::from_iter("\u{feff}mira:hunter2\r\n".encode_utf16().flat_map(u16::to_le_bytes)))?;
    fs::write(&authorities, [&*services.trust, &hidden.trust, &minio.trust, &relay_trust].concat())?;
    let settings = format!(
        "proxy = 'http://{PROXY}'\nproxy_auth = '{}'\nproxy_ca = '{}'\nno_proxy = ['.corp.example', '198.51.100.0/30']\n\
         siem = 'syslog+tls://192.0.2.1:2527'\nremote_write = '{}/write'\nrelease_mirror = '192.0.2.1:2528/mirror'\n",
        auth.display(),
        authorities.display(),
        services.url
    );
    configure(site, &settings)?;
    let refuses = format!("the proxy {PROXY} refuses to connect to 192.0.2.1:25");
    add(site, &mail(25), ("-y", "", ""), 1, &format!("{refuses} (status 403)"))?;
    add(site, chat, ("-y", "https://192.0.2.1:25/hunter2", ""), 1, &refuses)?;
    add(site, "backup target add -y s3", ("https://192.0.2.1:25/backups", &minio.secret, ""), 1, &refuses)?;

    add(site, chat, chat_place, 0, "accepted")?;
    add(site, &mail(2525), ("-y", &microsoft, ""), 0, "accepted")?;
    let own = format!("alert channel add own mail --url {} --to qb@example.com", in_house.url);
    add(site, &own, ("-y", &format!("qb\n{}", in_house.secret), &in_house.trust), 0, "accepted")?;
    add(site, "backup target add -y s3", (&minio.url, &minio.secret, ""), 0, "")?;
    add(site, "backup target add -y ssh", (&ssh.url, &ssh.secret, &ssh.trust), 0, "")?;
    ensure!(fs::read_dir(dir.join("ssh/our backups"))?.count() > 0, "no copy came over SSH");
    for words in
        ["slack shows [lyon] test", "microsoft delivers [lyon] test", "metrics arrive", r#""kind":"audit""#]
    {
        logged(&log, words)?;
    }

    // The stand-in has neither releases nor keys: what counts is that the requests reach it.
    ok(site, &format!("bundle trust ours -y {}", ok(site, "key export-public lyon-publisher")?))?;
    let built = qb(site, "bundle build --version 1.36 --arch amd64 --on-site", &[])?;
    ensure!(built.stderr.contains("the server does not have it"), "{}", built.stderr);
    ok(
        site,
        &format!("sso set --issuer {}/sso --cli-client qb --group ops:viewer --no-check -y", services.url),
    )?;
    logged(&log, "asked for /sso/.well-known/openid-configuration")?;

    // The administrator is outside, and reaches the site's doors by their sockets.
    site.qb.roots = Some(authorities);
    let key = outside.run(|| {
        let login = Command::new("curl")
            .args(["-fsSk", "--noproxy", "*", "https://192.0.2.1:8480/v1/login"])
            .output()?;
        let login: serde_json::Value = serde_json::from_slice(&login.stdout)?;
        login["server_key"].as_str().map(str::to_owned).context("the relay names no key")
    })?;
    outside.run(|| ok(site, &format!("relay add https://192.0.2.1:8480 --relay-key {key} --org acme -y")))?;
    logged(&dir.join("tinyproxy.log"), "CONNECT 192.0.2.1:8480")?;
    let relayed = format!("{} --relay", mail(2526));
    outside.run(|| add(site, &relayed, ("-y", &google, &services.trust), 0, "accepted"))?;
    logged(&log, "google delivers [lyon, from its relay] test")?;
    // The site can use a token server at a private address, so that the list shows the relay's refusal.
    fs::remove_file(dir.join("hidden/tokens"))?;
    std::os::unix::fs::symlink(dir.join("services/tokens"), dir.join("hidden/tokens"))?;
    let inside = service_account(&hidden, "qb");
    let trust = [&*services.trust, &hidden.trust].concat();
    qb(site, &relayed, &[place(site, "-y", &inside, &trust)?, vec!["--no-wait".into()]].concat())?
        .ended(0)?;
    eventually(SOON, "the relay refuses a private token server", || {
        let listed = outside.run(|| ok(site, "--door relay:https://192.0.2.1:8480 alert channel list"))?;
        listed
            .contains("the relay: cannot ask for an OAuth token")
            .then_some(())
            .ok_or_else(|| anyhow!("{listed}"))
    })?;
    ensure!(!site.tails(10_000).contains("hunter2"), "the proxy's password is in a log");
    Ok(())
}

#[test]
fn everything_leaves_through_the_proxy() -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb").tempdir()?;
    let layout = Layout { dir: dir.path().join("s"), name: "lyon".into(), net: [127, 0, 225] };
    let mut site = Site::open_of(&layout, &Binaries::find()?, 1)?;
    found(&mut site).and_then(|()| story(&mut site)).map_err(|e| anyhow!("{}\n{e:#}", site.tails(12)))
}
