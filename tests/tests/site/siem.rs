//! Agents stream audit and alerts to a SIEM: by HTTPS with a token and the company's own authority, and by syslog over UDP.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, UdpSocket};
use std::os::unix::fs::PermissionsExt as _;

use anyhow::{Context as _, Result, ensure};
use qb_tests::site::Site;
use qb_tests::tls;
use qb_tests::wait::eventually;
use serde_json::Value;

use super::{GROWN, SOON, made, or_logs, pooled, started};

const TOKEN: &str = "Splunk 0123-4567";
/// Every machine uses one percent of its disk.
const RULE: &str = "disk-nearly-full";
/// More lines than an agent logs in this test.
const LINES: usize = 2_000;

/// The servers, which hold what arrives until the test asks for it.
struct Siem {
    http: TcpListener,
    udp: UdpSocket,
}

impl Siem {
    /// The first agent sends by HTTPS, the second by UDP. The third does not know the server's authority.
    fn of(site: &mut Site) -> Result<Self> {
        let (http, udp) = (TcpListener::bind("127.0.0.1:0")?, UdpSocket::bind("127.0.0.1:0")?);
        http.set_nonblocking(true)?;
        udp.set_nonblocking(true)?;
        let (authority, token) = (site.dir.join("siem.pem"), site.dir.join("siem.token"));
        let port = tls::in_front(http.local_addr()?, "127.0.0.1", &authority)?;
        std::fs::write(&token, format!("{TOKEN}\n"))?;
        std::fs::set_permissions(&token, std::fs::Permissions::from_mode(0o600))?;
        site.agents[0].options.extend([
            format!("--siem=https://127.0.0.1:{port}/ingest"),
            format!("--siem-token={}", token.display()),
            format!("--export-ca={}", authority.display()),
        ]);
        site.agents[1].options.push(format!("--siem=syslog+udp://{}", udp.local_addr()?));
        site.agents[2].options.push(format!("--siem=https://127.0.0.1:{port}/untrusted"));
        Ok(Self { http, udp })
    }

    /// Answers the next POST with this status, and returns its entries.
    fn answer(&self, status: &str) -> Result<Vec<Value>> {
        let (stream, _) = eventually(GROWN, "the agent posts", || Ok(self.http.accept()?))?;
        stream.set_read_timeout(Some(SOON))?;
        let (mut reader, mut head) = (BufReader::new(&stream), String::new());
        while !head.ends_with("\r\n\r\n") {
            ensure!(reader.read_line(&mut head)? > 0, "the request ends after {head:?}");
        }
        let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        ensure!(head.starts_with("POST /ingest "), "{head}");
        ensure!(header("authorization") == Some(TOKEN), "{head}");
        ensure!(header("content-type") == Some("application/x-ndjson"), "{head}");
        let mut body = vec![0; header("content-length").context("no length")?.parse()?];
        reader.read_exact(&mut body)?;
        write!(&stream, "HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")?;
        String::from_utf8(body)?.lines().map(|line| Ok(serde_json::from_str(line)?)).collect()
    }

    /// The entry in the next datagram, whose head must agree with it.
    fn datagram(&self) -> Result<Value> {
        let mut bytes = vec![0; 65_536];
        let length = eventually(GROWN, "a datagram arrives", || Ok(self.udp.recv(&mut bytes)?))?;
        let fields: Vec<&str> = std::str::from_utf8(&bytes[..length])?.splitn(8, ' ').collect();
        let ["<106>1" | "<108>1" | "<109>1", _time, "node-2", "qb", "-", kind, "-", text] = fields[..] else {
            anyhow::bail!("no message of syslog from node-2: {fields:?}");
        };
        let entry: Value = serde_json::from_str(text)?;
        ensure!(entry["kind"] == kind, "{fields:?}");
        Ok(entry)
    }
}

/// Takes entries until the alert is among them. Returns those of the audit, which must be complete and in order.
fn audit_until_alert(mut next: impl FnMut() -> Result<Vec<Value>>) -> Result<Vec<Value>> {
    let mut all: Vec<Value> = Vec::new();
    while !all.iter().any(|entry| entry["kind"] == "alert" && entry["rule"] == RULE) {
        all.extend(next()?);
    }
    all.retain(|entry| entry["kind"] == "audit");
    let numbers: Vec<u64> = all.iter().filter_map(|entry| entry["number"].as_u64()).collect();
    ensure!(!all.is_empty() && numbers.iter().copied().eq(1..=all.len() as u64), "{numbers:?}");
    Ok(all)
}

fn story(site: &Site, siem: &Siem) -> Result<()> {
    // What the server refuses comes again.
    let mut refused = Vec::new();
    while !site.tails(LINES).contains("cannot send alerts and audit to siem: the server answers 503") {
        refused = siem.answer("503 Service Unavailable")?;
    }
    site.qb.ok(&["alert", "threshold", RULE, "--warning", "1%", "-y"])?;
    let posted = audit_until_alert(|| siem.answer("200 OK"))?;
    ensure!(refused.first() == posted.first(), "{refused:?} and {posted:?}");
    let logged = audit_until_alert(|| Ok(vec![siem.datagram()?]))?;
    ensure!(posted.iter().zip(&logged).all(|(one, other)| one == other), "{posted:?} and {logged:?}");
    eventually(SOON, "the third agent tells of the unknown authority", || {
        let said = site.tails(LINES);
        ensure!(
            said.lines().any(|line| line.contains("to siem") && line.contains("certificate")),
            "no authority"
        );
        ensure!(!said.contains(TOKEN), "the token is in a log");
        Ok(())
    })
}

#[test]
fn a_siem_hears_by_https_and_by_udp() -> Result<()> {
    let mut fixture = made(177)?;
    let siem = Siem::of(&mut fixture.site)?;
    let fixture = pooled(started(fixture)?)?;
    or_logs(&fixture, story(&fixture.site, &siem));
    Ok(())
}
