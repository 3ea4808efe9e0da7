//! Figures of a fleet: one signature for all sites, the views, and the traffic at rest. One site has real agents. The others
//! are played by this program, on the same cores as the relay, its database and `qb`.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::idle::{leave_alone, pss_kib, tick_ms, ticks};
use super::{LIMIT, cores, ms, print};
use crate::browser::Browser;
use crate::many_sites::Company;
use crate::site::ADMIN;
use crate::wait::eventually;

/// Notes when the first page shows its first verified rows, and when it has verified all sites and offers its filters.
const SHOWN: &str = "new MutationObserver(() => {
    const now = performance.now() - (window.__clicked ?? 0);
    if (document.querySelector('[data-row]')) window.__rows ??= now;
    if (document.querySelector('.filters') && document.querySelector('[data-row] .t-ok')) window.__all ??= now;
}).observe(document, { childList: true, subtree: true, attributes: true });";

/// Measures fleets of these sizes, each figure `rounds` times. `rest` should be a multiple of the ten minutes between reports.
///
/// # Errors
/// Something that is measured does not happen at all.
pub fn run(sizes: &[u16], rounds: u8, rest: Duration) -> Result<()> {
    for sites in sizes {
        let mut company = Company::create(133)?;
        print("setup", &json!({ "sites": sites, "cores": cores(), "bin_dir": company.binaries.dir }))?;
        measure(&mut company, usize::from(*sites), rounds, rest)
            .inspect_err(|_| eprintln!("{}", company.service.tails(15)))?;
    }
    Ok(())
}

fn measure(company: &mut Company, sites: usize, rounds: u8, rest: Duration) -> Result<()> {
    company.add_real(1)?;
    company.add_played(sites - 1)?;
    company.create_clusters()?;
    for round in 0..rounds {
        settle(company)?;
        order(company, round)?;
    }
    settle(company)?;
    status(company, rounds)?;
    if !rest.is_zero() {
        at_rest(company, rest)?;
    }
    first_page(company, rounds)
}

/// Lets the relay read the views that the last order changed. It takes 15 ms for each site, and 30 s at most.
fn settle(company: &Company) -> Result<()> {
    leave_alone(Duration::from_millis(7_000 + 15 * company.shops.len().min(2_000) as u64))
}

/// The processor time so far of the relay's instances and of the played sites, in milliseconds.
fn cpu_ms(company: &Company) -> Result<[f64; 2]> {
    Ok([ticks(&company.service.pids())?, ticks(&[std::process::id()])?].map(|ticks| ticks as f64 * tick_ms()))
}

/// The bytes so far of the real site with `qb`, and of one played site on average.
fn bytes(company: &Company) -> [u64; 2] {
    let (traffic, played) = (&company.service.traffic, company.shops.len() as u64 - 1);
    [traffic.real.load(Ordering::Relaxed), traffic.played.load(Ordering::Relaxed) / played]
}

/// From the start of `qb` until it has verified every site's report that the order is done.
fn order(company: &Company, round: u8) -> Result<()> {
    let (cpu, sent, begun) = (cpu_ms(company)?, bytes(company), Instant::now());
    company.run(&format!(
        "alert threshold store-slow --warning {} --critical 500 --all-sites -y --wait=80s",
        101 + round
    ))?;
    let (took, used) = (begun.elapsed(), cpu_ms(company)?);
    print(
        "fleet_order_proved",
        &json!({ "sites": company.shops.len(), "ms": ms(took), "relay_cpu_ms": used[0] - cpu[0],
            "played_cpu_ms": used[1] - cpu[1], "bytes_per_played_site": bytes(company)[1] - sent[1] }),
    )
}

fn status(company: &Company, rounds: u8) -> Result<()> {
    let time = || -> Result<f64> {
        let begun = Instant::now();
        let ran = company.qb.run(&["fleet", "status", "-o", "json"])?;
        let took = ms(begun.elapsed());
        let counts = ran.json().context(ran.stderr)?["counts"].take();
        let has_all = ["unverified", "offline", "pending"].iter().all(|health| counts[*health].is_null());
        ensure!(counts.is_object() && has_all, "not all sites have a verified report: {counts}");
        Ok(took)
    };
    for _ in 0..rounds {
        let mut files =
            std::fs::read_dir(company.dir.path().join("cache"))?.flatten().map(|entry| entry.path());
        let cache = files.find(|path| path.extension().is_some_and(|end| end == "reports"));
        std::fs::remove_file(cache.context("qb has no cache of reports")?)?;
        let (first, again) = (time()?, time()?);
        print(
            "fleet_status",
            &json!({ "sites": company.shops.len(), "without_cache_ms": first, "ms": again }),
        )?;
    }
    Ok(())
}

fn at_rest(company: &Company, span: Duration) -> Result<()> {
    let (cpu, before) = (cpu_ms(company)?, bytes(company));
    leave_alone(span)?;
    let after = bytes(company);
    let [real, played] = [0, 1].map(|at| (after[at] - before[at]) * 86_400 / span.as_secs());
    let memory = company.service.pids().into_iter().map(pss_kib).collect::<Result<Vec<_>>>()?;
    print(
        "fleet_rest",
        &json!({ "sites": company.shops.len(), "seconds": span.as_secs(), "real_site_bytes_per_day": real,
            "played_site_bytes_per_day": played, "relay_cores": (cpu_ms(company)?[0] - cpu[0]) / ms(span), "relay_kib": memory }),
    )
}

/// The first time runs from the click on "Log in", the others from loading the page again.
fn first_page(company: &Company, rounds: u8) -> Result<()> {
    let url = company.service.url();
    let mut browser = Browser::open(company.dir.path(), "https://127.133.0.11:8443")?;
    browser.on_every_page(SHOWN)?;
    browser.go(&url)?;
    browser.choose_login(LIMIT, "Make a key for this browser")?;
    let command = browser.text_of(&browser.find(LIMIT, "code", "qb fleet admin add-key")?)?;
    // The flags come first: before a key that begins with a dash, the command has `--`.
    company.run(&format!("-y --wait=80s {}", command.trim_start_matches("qb ").replace("ADMIN", ADMIN)))?;
    settle(company)?;
    browser.js("addEventListener('click', () => { window.__clicked = performance.now(); }, true)", &[])?;
    browser.click(LIMIT, "button", "Log in")?;
    for visit in 1..=rounds + 1 {
        let (rows, took) = eventually(LIMIT, "the first page shows the sites", || {
            let shown = browser.js("return [window.__rows ?? null, window.__all ?? null]", &[])?;
            shown[0].as_f64().zip(shown[1].as_f64()).context("it shows no healthy site")
        })?;
        print(
            "fleet_first_page",
            &json!({ "sites": company.shops.len(), "visit": visit, "first_rows_ms": rows.round(), "ms": took.round() }),
        )?;
        browser.go(&url)?;
    }
    Ok(())
}
