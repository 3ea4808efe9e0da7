//! What a relay costs and carries: memory and processor time of idle links, their return after a restart, and intents beside
//! a message broker. The sites are played by this program, on the same cores.
//!
//! All links share one source address. Linux searches long for a port once half of `net.ipv4.ip_local_port_range` is in use,
//! so `just bench relay` widens that range in the network that it makes.

mod forward;
pub(super) mod site;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use qb_link::limits::STEADY;
use qb_link::{LinkState, UplinkHandle};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use serde_json::json;
use tokio::runtime::Runtime;

use super::idle::{leave_alone, pss_kib, tick_ms, ticks};
use super::{ms, print};
use crate::binaries::Binaries;
use crate::relay::{Relay, TlsFiles};
use crate::wait::eventually;
use site::Idle;

/// How long the links stay idle: one whole period of the relay's reads, and two of its keep-alives.
const IDLE: Duration = Duration::from_secs(30);
/// How long all links may take to come up.
const LIMIT: Duration = Duration::from_secs(300);
/// Port of the relay.
const PORT: u16 = 18_402;
/// Open files that a process needs besides its links.
const SPARE_FILES: u64 = 600;

/// Measures with so many links, or as many as this process may have files open.
///
/// # Errors
/// Something that is measured does not happen at all.
pub fn run(links: u16, rounds: u32) -> Result<()> {
    let binaries = Binaries::find()?.with_relay()?;
    let most = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: most, maximum: most })?;
    let links = u64::from(links).min(most.unwrap_or(u64::MAX).saturating_sub(SPARE_FILES));
    forward::measure(&binaries, rounds)?;
    idle_links(&binaries, u16::try_from(links / 2)?, rounds)
}

/// Starts a relay and registers sites at it.
fn relay_with(dir: &std::path::Path, binaries: &Binaries, count: u16) -> Result<(Relay, Vec<Arc<Idle>>)> {
    let relay = Relay::open(dir, PORT, binaries)?;
    let register = |number| {
        let site = Arc::new(Idle::found(number, &relay.url(), relay.key)?);
        relay.take(&site.registration()?).map(|()| site)
    };
    let sites = (0..count).map(register).collect::<Result<_>>()?;
    Ok((relay, sites))
}

/// Once without TLS and once with it, on the same sites. Each has a gateway and a standby.
fn idle_links(binaries: &Binaries, count: u16, rounds: u32) -> Result<()> {
    let dir = tempfile::Builder::new().prefix("qb-bench-").tempdir()?;
    let empty = pss_kib(Relay::open(&dir.path().join("empty"), PORT, binaries)?.pid()?)?;
    let (mut relay, sites) = relay_with(dir.path(), binaries, count)?;
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()])?;
    let files = TlsFiles { certificate: dir.path().join("certificate.pem"), key: dir.path().join("key.pem") };
    std::fs::write(&files.certificate, made.cert.pem())?;
    std::fs::write(&files.key, made.signing_key.serialize_pem())?;
    // Both begin with a relay that has read the sites from its store.
    relay.kill();
    relay.start()?;
    one(&mut relay, &sites, (empty, false), rounds).inspect_err(|_| eprintln!("{}", relay.tail(15)))?;
    relay.restart_with_tls(files)?;
    answers(&relay)?;
    one(&mut relay, &sites, (empty, true), rounds).inspect_err(|_| eprintln!("{}", relay.tail(15)))
}

fn one(relay: &mut Relay, sites: &[Arc<Idle>], (empty, tls): (u64, bool), rounds: u32) -> Result<()> {
    let (pid, runtime, mut links) = (relay.pid()?, Runtime::new()?, Vec::new());
    let with_sites = pss_kib(pid)?;
    for some in sites.chunks(100) {
        let from = links.len();
        for (site, node) in some.iter().flat_map(|site| [(site, 0), (site, 1)]) {
            let (uplink, handle) = site.uplink(node, relay)?;
            // Whatever the relay asks is closed at once: an idle site has nothing to show.
            runtime.spawn(uplink.run(drop, std::future::pending()));
            links.push(handle);
        }
        runtime.block_on(all_up(&links[from..]))?;
    }
    let before = ticks(&[pid])?;
    leave_alone(IDLE)?;
    let cores = (ticks(&[pid])? - before) as f64 * tick_ms() / IDLE.as_millis() as f64;
    let (full, still) = (pss_kib(pid)?, links.iter().filter(|link| is_up(link)).count());
    ensure!(still == links.len(), "{still} of {} links are up", links.len());
    let each = |kib: u64, count: usize| (kib as f64 / count as f64 * 10.0).round() / 10.0;
    print(
        "relay_idle_links",
        &json!({ "tls": tls, "links": links.len(), "sites": sites.len(), "cores": (cores * 1e3).round() / 1e3,
                 "kib_per_site": each(with_sites.saturating_sub(empty), sites.len()),
                 "kib_per_link": each(full.saturating_sub(with_sites), links.len()), "relay_kib": full }),
    )?;
    for round in 0..rounds {
        // A link that is younger waits longer before its next attempt.
        leave_alone(if round == 0 { STEADY - IDLE } else { STEADY })?;
        restart(relay, &links, tls)?;
    }
    Ok(())
}

/// Kills the relay, starts it again, and prints how soon the links are back.
fn restart(relay: &mut Relay, links: &[UplinkHandle], tls: bool) -> Result<()> {
    let played = ticks(&[std::process::id()])?;
    relay.kill();
    let began = Instant::now();
    relay.start()?;
    if tls {
        answers(relay)?;
    }
    let (listens, start_ticks, mut half) = (began.elapsed(), ticks(&[relay.pid()?])?, None);
    let states = Vec::from_iter(links.iter().map(UplinkHandle::state));
    loop {
        let up = states.iter().filter(|state| matches!(*state.borrow(), LinkState::Up { .. })).count();
        half = half.or((up * 2 >= links.len()).then(|| began.elapsed()));
        if up == links.len() {
            break;
        }
        ensure!(began.elapsed() < LIMIT, "{up} of {} links are back", links.len());
        leave_alone(Duration::from_millis(100))?;
    }
    print(
        "relay_restart",
        &json!({ "tls": tls, "links": links.len(), "listens_ms": ms(listens), "half_back_ms": half.map(ms),
                 "all_back_ms": ms(began.elapsed()), "relay_cpu_ms": ticks(&[relay.pid()?])? as f64 * tick_ms(),
                 "relay_start_cpu_ms": start_ticks as f64 * tick_ms(),
                 "sites_cpu_ms": (ticks(&[std::process::id()])? - played) as f64 * tick_ms() }),
    )
}

/// Waits for an answer over TLS: a relay accepts connections before it has read its sites.
fn answers(relay: &Relay) -> Result<()> {
    eventually(LIMIT, "the relay answers", || relay.door().status("/healthz").map(drop))
}

fn is_up(link: &UplinkHandle) -> bool {
    matches!(*link.state().borrow(), LinkState::Up { .. })
}

async fn all_up(links: &[UplinkHandle]) -> Result<()> {
    let wait = async {
        for link in links {
            link.state()
                .wait_for(|state| matches!(state, LinkState::Up { .. }))
                .await
                .context("an uplink ended")?;
        }
        Ok(())
    };
    tokio::time::timeout(LIMIT, wait).await.context("not all links come up")?
}
