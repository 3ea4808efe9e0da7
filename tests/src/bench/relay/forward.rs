//! Intents a second from clients through a relay to their sites, each until its receipt is back. Beside it, the same clients
//! send the same bytes through nats-server's WebSocket port to responders that sign the same receipt. The broker verifies and
//! stores nothing.

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use qb_link::ws::{WsIo, request_key};
use qb_link::{Stream, UplinkHandle};
use serde_json::json;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use super::super::idle::{tick_ms, ticks};
use super::super::site::Spread;
use super::site::Idle;
use super::{LIMIT, PORT, all_up, print, relay_with};
use crate::binaries::Binaries;
use crate::process::Process;
use crate::signing::Signatory;
use crate::wait::eventually;

/// Sites, each with one client that has one intent on its way.
const CLIENTS: u16 = 64;
/// Intents of a client in a round.
const EACH: u32 = 100;
const NATS: &str = "127.0.0.1:18404";

trait Wire: AsyncBufRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncBufRead + AsyncWrite + Unpin + Send> Wire for T {}

async fn send(wire: &mut impl Wire, parts: &[&[u8]]) -> Result<()> {
    wire.write_all(&parts.concat()).await?;
    Ok(wire.flush().await?)
}

async fn line(wire: &mut impl Wire) -> Result<String> {
    let mut line = String::new();
    ensure!(wire.read_line(&mut line).await? > 0, "the connection was closed");
    Ok(line.trim_end().to_owned())
}

async fn bytes(wire: &mut impl Wire, count: usize) -> Result<Vec<u8>> {
    let mut bytes = vec![0; count];
    wire.read_exact(&mut bytes).await?;
    Ok(bytes)
}

/// First line and body of an HTTP request or response.
async fn http_message(wire: &mut impl Wire) -> Result<(String, Vec<u8>)> {
    let (first, mut length) = (line(wire).await?, 0);
    while let Some((name, value)) = line(wire).await?.split_once(':') {
        if name.eq_ignore_ascii_case("content-length") {
            length = value.trim().parse()?;
        }
    }
    Ok((first, bytes(wire, length).await?))
}

/// Answers a delivery with a receipt and its record, serves the audit, and answers all else with 404.
async fn gateway(site: Arc<Idle>, link: UplinkHandle, stream: Stream) -> Result<()> {
    let mut wire = BufReader::new(stream);
    let (first, body) = http_message(&mut wire).await?;
    let (status, body) = if first.starts_with("POST") {
        let (receipt, record) = site.accept(&body)?;
        ensure!(link.receipt_with_record(receipt, record), "the link takes no receipt");
        ("200 OK", String::new())
    } else if let Some((from, _)) =
        first.split_once("/audit?from=").and_then(|(_, rest)| rest.split_once('&'))
    {
        ("200 OK", site.audit_from(from.parse()?))
    } else {
        ("404 Not Found", String::new())
    };
    let head = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n", body.len());
    send(&mut wire, &[head.as_bytes(), body.as_bytes()]).await
}

async fn through_relay(site: Arc<Idle>, token: String, intents: Vec<Vec<u8>>) -> Result<()> {
    let io = TcpStream::connect(("127.0.0.1", PORT)).await?;
    io.set_nodelay(true)?;
    let mut wire = BufReader::new(io);
    for intent in intents {
        let head = format!(
            "POST /v1/sites/{}/intents?wait=30s HTTP/1.1\r\nHost: localhost:{PORT}\r\nAuthorization: Bearer {token}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
            site.id(),
            intent.len()
        );
        send(&mut wire, &[head.as_bytes(), &intent]).await?;
        let answer = String::from_utf8(http_message(&mut wire).await?.1)?;
        ensure!(answer.contains(r#""says":"site""#), "no receipt: {answer}");
    }
    Ok(())
}

/// A WebSocket to the broker that is subscribed to a subject.
async fn subscribe(subject: &str) -> Result<impl Wire + use<>> {
    let io = TcpStream::connect(NATS).await?;
    io.set_nodelay(true)?;
    let (mut io, key) = (BufReader::new(io), request_key());
    let upgrade = format!(
        "GET / HTTP/1.1\r\nHost: {NATS}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: {key}\r\n\
         Sec-WebSocket-Version: 13\r\n\r\n"
    );
    send(&mut io, &[upgrade.as_bytes()]).await?;
    ensure!(http_message(&mut io).await?.0.contains("101"), "the broker refuses the WebSocket");
    let mut wire = BufReader::new(WsIo::client(io).await);
    send(&mut wire, &[format!("CONNECT {{\"verbose\":false}}\r\nSUB {subject} 1\r\nPING\r\n").as_bytes()])
        .await?;
    while line(&mut wire).await? != "PONG" {}
    Ok(wire)
}

async fn publish(wire: &mut impl Wire, subject: &str, payload: &[u8]) -> Result<()> {
    send(wire, &[format!("PUB {subject} {}\r\n", payload.len()).as_bytes(), payload, b"\r\n"]).await
}

async fn next_message(wire: &mut impl Wire) -> Result<Vec<u8>> {
    loop {
        match line(wire).await?.split(' ').collect::<Vec<_>>()[..] {
            ["MSG", .., length] => return bytes(wire, length.parse()?).await,
            ["PING"] => send(wire, &[b"PONG\r\n"]).await?,
            _ => {}
        }
    }
}

async fn through_broker(site: Arc<Idle>, intents: Vec<Vec<u8>>) -> Result<()> {
    let (there, back, count) =
        (format!("intents.{}", site.id()), format!("receipts.{}", site.id()), intents.len());
    let (mut responder, mut client) = (subscribe(&there).await?, subscribe(&back).await?);
    let respond = async {
        let mut audit = Vec::new();
        for _ in 0..count {
            let (receipt, record) = site.accept_into(&mut audit, &next_message(&mut responder).await?)?;
            publish(&mut responder, &back, &[receipt.to_bytes(), record.json].concat()).await?;
        }
        anyhow::Ok(())
    };
    let ask = async {
        for intent in intents {
            publish(&mut client, &there, &intent).await?;
            next_message(&mut client).await?;
        }
        Ok(())
    };
    tokio::try_join!(respond, ask).map(drop)
}

/// Intents a second of all clients, and the microseconds of processor time that the server and this program took for each.
fn rate<F>(runtime: &Runtime, server: u32, clients: impl Iterator<Item = F>) -> Result<[f64; 3]>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let used = || anyhow::Ok([ticks(&[server])?, ticks(&[std::process::id()])?]);
    let (began, before, count) = (Instant::now(), used()?, f64::from(u32::from(CLIENTS) * EACH));
    runtime.block_on(async {
        JoinSet::from_iter(clients).join_all().await.into_iter().collect::<Result<()>>()
    })?;
    let (took, after) = (began.elapsed(), used()?);
    let each = |at: usize| (after[at] - before[at]) as f64 * tick_ms() * 1e3 / count;
    Ok([count / took.as_secs_f64(), each(0), each(1)])
}

pub(super) fn measure(binaries: &Binaries, rounds: u32) -> Result<()> {
    let (dir, runtime) = (tempfile::Builder::new().prefix("qb-bench-").tempdir()?, Runtime::new()?);
    let (relay, sites) = relay_with(dir.path(), binaries, CLIENTS)?;
    let (mut links, mut tokens) = (Vec::new(), Vec::new());
    for site in &sites {
        let ((uplink, link), own) = (site.uplink(0, &relay)?, Arc::clone(site));
        links.push(link.clone());
        let accept = move |stream| drop(tokio::spawn(gateway(Arc::clone(&own), link.clone(), stream)));
        runtime.spawn(uplink.run(accept, std::future::pending()));
        tokens.push(
            relay.log_in(&Signatory::of_key("bench", site.owner_key())?)?.token().context("no session")?,
        );
    }
    runtime.block_on(all_up(&links))?;
    let config = dir.path().join("nats.conf");
    std::fs::write(
        &config,
        format!("listen: \"127.0.0.1:18405\"\nwebsocket {{ listen: \"{NATS}\", no_tls: true }}\n"),
    )?;
    let program = std::path::Path::new("/usr/sbin/nats-server");
    let broker = Process::spawn(program, ["-c".as_ref(), config.as_os_str()], &dir.path().join("nats.log"))?;
    eventually(LIMIT, "the broker listens", || Ok(std::net::TcpStream::connect(NATS).map(drop)?))?;

    let mut all = Vec::new();
    for round in 0..rounds {
        let signed =
            |site: &Arc<Idle>| (0..EACH).map(|number| site.label(2 + round * EACH + number)).collect();
        let intents: Vec<Vec<Vec<u8>>> = sites.iter().map(signed).collect::<Result<_>>()?;
        let each = || sites.iter().cloned().zip(intents.clone());
        let own =
            each().zip(tokens.clone()).map(|((site, intents), token)| through_relay(site, token, intents));
        let [own, own_us, sites_us] = rate(&runtime, relay.pid()?, own)?;
        let [other, other_us, _] =
            rate(&runtime, broker.id(), each().map(|(site, intents)| through_broker(site, intents)))?;
        all.push([own, other, own / other, own_us, other_us, sites_us, 1e6 / own_us]);
    }
    let mut line = json!({ "clients": CLIENTS, "rounds": rounds, "of": ["min", "median", "max"] });
    for (at, name) in
        ["per_s", "nats_per_s", "ratio", "cpu_us", "nats_cpu_us", "sites_cpu_us", "per_relay_core_s"]
            .into_iter()
            .enumerate()
    {
        let spread = Spread::new(all.iter().map(|round| round[at]).collect());
        line[name] = json!([0, 500, 1_000].map(|part| spread.at(part)));
    }
    print("relay_intents", &line)
}
